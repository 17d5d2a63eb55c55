//! A node's secret and certificates. Without the feature `tls`, a configuration that has any must
//! never start.

use std::path::Path;
use std::sync::Arc;

use admin::{Certificates, Dialer};
use config::Config;
use console::exit::{self, Failure};
use messages::Mandate;
use servers::lifecycle::Notices;
use servers::net::socket::Encryption;
use servers::os::pool::Pool;
use servers::transport::StrayCallListener;
use succession::Lineage;

/// How a node protects its connections.
#[derive(Clone)]
pub struct Security {
    /// The encryption of the port for clients and tools.
    pub clients: Option<Arc<dyn Encryption>>,
    /// The encryption between nodes.
    pub peers: Option<Arc<dyn Encryption>>,
    /// How the node connects to the others' ports for clients.
    pub dialer: Dialer,
    /// Runs those calls, and other work that blocks.
    pub(crate) pool: Pool,
    pub(crate) certificates: Arc<dyn Fn() -> Certificates + Send + Sync>,
    stop_tls: Arc<dyn Fn() + Send + Sync>,
    /// Gets the authenticated calls that are meant for another node.
    pub(crate) stray_calls: StrayCallListener,
    pub(crate) successions: Option<Arc<dyn Successions>>,
}

/// Proves a takeover between nodes that refuse each other's credentials. Its methods block.
pub(crate) trait Successions: Send + Sync {
    /// Prepares the proof in a data directory, and gives it to the clusters that ask.
    fn announce(&self, data: &Path, notices: &Notices);

    /// Returns the mandate of this service that the host with this name and address for peers proves.
    fn find(&self, name: &str, peer: &str, own: &Lineage) -> Option<Mandate>;
}

impl Security {
    /// No encryption.
    pub fn plain() -> Security {
        Security {
            clients: None,
            peers: None,
            dialer: Dialer::plain(),
            pool: Pool::start(),
            certificates: Arc::new(Certificates::default),
            stop_tls: Arc::new(|| ()),
            successions: None,
            stray_calls: Arc::new(drop),
        }
    }

    /// Ends the node's calls, and waits for all threads of its connections.
    pub(crate) fn close(&self) {
        self.dialer.close();
        self.pool.close();
        (self.stop_tls)();
    }

    #[cfg(feature = "tls")]
    pub(crate) fn from_config(config: &Config) -> Result<Security, Failure> {
        let tls = tls::NodeTls::watch_credentials(config)
            .map_err(|why| Failure::new(exit::CONFIGURATION, why))?;
        Ok(tls.map_or_else(Security::plain, Security::from))
    }

    #[cfg(not(feature = "tls"))]
    pub(crate) fn from_config(config: &Config) -> Result<Security, Failure> {
        if config.tls.is_on() || config.secret.get().or(config.second_secret.get()).is_some() {
            let why = "cluster.secret and certificates need the Cargo feature `tls`";
            return Err(Failure::new(exit::CONFIGURATION, why));
        }
        Ok(Security::plain())
    }
}

#[cfg(feature = "tls")]
impl From<tls::NodeTls> for Security {
    fn from(tls: tls::NodeTls) -> Security {
        let (caller, stopped) = (tls.clone(), tls.clone());
        Security {
            clients: tls.for_clients(),
            peers: tls.for_peers(),
            dialer: Dialer::encrypted(move |to, socket| caller.connector().connect_to(to, socket)),
            pool: Pool::start(),
            stop_tls: Arc::new(move || stopped.stop()),
            successions: Some(Arc::new(tls.clone())),
            stray_calls: Arc::new(drop),
            certificates: Arc::new(move || {
                let ends = tls.ends();
                let warning = tls::expiry::warning(&ends);
                Certificates { ends: ends.iter().map(|end| (end.key, end.at)).collect(), warning }
            }),
        }
    }
}
