//! TLS at the ports of a node. Files are read, and handshakes accepted, on a thread of their own: a
//! thousand clients that connect at once must not delay a heartbeat.

use std::collections::BTreeSet;
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use config::Config;
use config::tls::Mode;
use messages::{ClusterId, Mandate};
use servers::net::socket::Encryption;
use servers::os::log;
use servers::os::threads::Threads;
use tokio::runtime;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use crate::credentials::{Credentials, Files};
use crate::expiry::{self, End};
use crate::port::Port;
use crate::secret::Key;
use crate::succession::{Credential, Form, Keyring, Notices};
use crate::{ANY_NODE, Connector};

/// Interval at which the files are read again.
const RENEWAL: Duration = Duration::from_secs(1);

/// The TLS of a running node. Its thread ends when it and its ports are dropped, or is stopped.
#[derive(Clone)]
pub struct NodeTls {
    clients: Port,
    peers: Port,
    /// The keys of `cluster.secret` and `cluster.second_secret`.
    keys: [Option<Key>; 2],
    stop: Arc<Notify>,
    threads: Threads,
}

impl NodeTls {
    /// Reads the files of a node, now and whenever they change. Returns `None` if the node has
    /// neither a certificate nor a secret. The error names the file and the cause.
    pub fn watch_credentials(config: &Config) -> Result<Option<NodeTls>, String> {
        let keys = [&config.secret, &config.second_secret].map(|secret| secret.get().map(Key::of));
        let files = config.tls.is_on().then(|| Files::read(config)).transpose()?;
        if files.is_none() && keys.iter().all(Option::is_none) {
            return Ok(None);
        }
        let first = files.as_ref().map(|files| files.credentials(config)).transpose()?;
        let (renewed, credentials) = watch::channel(first);
        let failed = |error| format!("cannot start a thread for TLS: {error}");
        let runtime =
            runtime::Builder::new_current_thread().enable_time().build().map_err(failed)?;
        let thread = runtime.handle().clone();
        let renewal = renew(config.clone(), files, renewed);
        let (stop, threads) = (Arc::new(Notify::new()), Threads::default());
        let stopped = Arc::clone(&stop).notified_owned();
        let work = async {
            tokio::select! {
                () = renewal => {}
                () = stopped => {}
            }
        };
        threads.spawn("tls", move || runtime.block_on(work)).map_err(failed)?;

        let proofs = |port| keys.each_ref().map(|key| key.as_ref().map(|key| key.proof(port)));
        let [secret, second_secret] = proofs(Connector::PORT);
        let clients = Port {
            credentials,
            thread,
            mode: config.tls.clients,
            settings: |all, name| match &all.for_public {
                Some(public) if name != Some(ANY_NODE) => public,
                _ => &all.for_clients,
            },
            refusal: b"-DENIED this node accepts only TLS.\r\n",
            secret,
            second_secret,
            needs_secret: false,
            notices: None,
        };
        let [secret, second_secret] = proofs("peers");
        let peers = Port {
            mode: config.tls.peers,
            settings: |all, _| &all.for_peers,
            refusal: b"",
            secret,
            second_secret,
            needs_secret: config.needs_secret(),
            notices: Some(Notices::default()),
            ..clients.clone()
        };
        Ok(Some(NodeTls { clients, peers, keys, stop, threads }))
    }

    /// Ends the thread, and waits for that. No handshakes are accepted afterwards.
    pub fn stop(&self) {
        self.stop.notify_one();
        self.threads.join();
    }

    /// Returns the encryption of the ports for clients, if they have any.
    pub fn for_clients(&self) -> Option<Arc<dyn Encryption>> {
        encryption(&self.clients)
    }

    /// Returns the encryption between nodes, if there is any.
    pub fn for_peers(&self) -> Option<Arc<dyn Encryption>> {
        encryption(&self.peers)
    }

    /// Returns how the node connects to the others' ports for clients.
    pub fn connector(&self) -> Connector {
        let Port { credentials, mode, secret, .. } = &self.clients;
        let certified = credentials.borrow().as_ref().map(|all| all.outgoing.clone());
        Connector {
            certified: certified.filter(|_| *mode >= Mode::Preferred),
            secret: secret.as_ref().map(|proof| Arc::clone(&proof.outgoing)),
        }
    }

    /// Endorses a keyring with the node's present credentials, and from now on proves the mandate with
    /// it to the clusters in `audience`.
    pub fn announce(
        &self,
        keyring: &mut Keyring,
        own: ClusterId,
        audience: &BTreeSet<ClusterId>,
        mandate: Option<Mandate>,
    ) {
        let secrets = self.keys.iter().flatten().cloned().map(Credential::Secret);
        for credential in secrets.chain(self.certificate()) {
            keyring.endorse(&credential, own, audience);
        }
        self.peers.notices.iter().for_each(|notices| notices.set(keyring, audience, mandate));
    }

    /// Asks a member's port for peers for the mandate that concerns this node's cluster, or else its
    /// service. Returns an answer only if the host has once had this node's secret, or without one,
    /// that member's certificate.
    pub fn ask_for_mandate(
        &self,
        connect: impl Fn() -> Option<TcpStream>,
        member: &str,
        [own, service]: [ClusterId; 2],
    ) -> Option<Mandate> {
        let credential =
            self.keys[0].clone().map(Credential::Secret).or_else(|| self.certificate())?;
        let of_service = (service != own).then_some((service, Form::Mandate));
        for (known, form) in
            [(own, Form::Mandate)].into_iter().chain(of_service).chain([(own, Form::Successor)])
        {
            if let Some(mandate) = credential.ask(connect()?, member, known, form) {
                return Some(mandate);
            }
        }
        None
    }

    fn certificate(&self) -> Option<Credential> {
        let credentials = self.peers.credentials.borrow();
        let all = credentials.as_ref().filter(|_| self.peers.mode != Mode::Off)?;
        Some(Credential::Certificate(Arc::clone(&all.own), all.outgoing.clone()))
    }

    /// Returns when the certificates end that are in use.
    pub fn ends(&self) -> Vec<End> {
        self.peers.credentials.borrow().as_ref().map(|all| all.ends.clone()).unwrap_or_default()
    }
}

fn encryption(port: &Port) -> Option<Arc<dyn Encryption>> {
    (!port.is_plain()).then(|| Arc::new(port.clone()) as _)
}

/// Takes changed files as soon as they are valid. Warns while those in place are not, and once a
/// day while a certificate is about to end.
async fn renew(config: Config, used: Option<Files>, renewed: watch::Sender<Option<Credentials>>) {
    let Some(mut used) = used else { return renewed.closed().await };
    let mut told = [None, None];
    while timeout(RENEWAL, renewed.closed()).await.is_err() {
        let checked = Files::read(&config).and_then(|files| {
            let credentials = files.credentials(&config)?;
            if files != used {
                used = files;
                renewed.send_replace(Some(credentials));
                log::info!("reloaded the TLS files; new connections will use them");
            }
            Ok(())
        });
        let goes_on = |why| format!("{why}; TLS keeps using the last valid files");
        let ending = renewed.borrow().as_ref().and_then(|all| expiry::warning(&all.ends));
        let warnings = [checked.err().map(goes_on), ending.map(|problem| problem.text)];
        for warning in warnings.iter().filter(|warning| !told.contains(*warning)).flatten() {
            log::warn!("{warning}");
        }
        told = warnings;
    }
}
