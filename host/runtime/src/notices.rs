//! The file and the calls by which a successor proves itself to a cluster whose secret or
//! certificates it no longer accepts.

use std::fs;
use std::path::Path;
use std::time::Duration;

use admin::client::dialer;
use messages::Mandate;
use servers::lifecycle::Notices;
use servers::os::log;
use succession::Lineage;
use tls::{Keyring, NodeTls};

use crate::security::Successions;
use crate::takeover;

/// The node's keyring. It outlasts a quarantine, and as a hidden file it prevents no bootstrap.
const FILE: &str = ".succession-keys";
/// Maximum time to connect, and for the answer.
const TIMEOUT: Duration = Duration::from_secs(2);

impl Successions for NodeTls {
    fn announce(&self, data: &Path, Notices { cluster, audience, mandate }: &Notices) {
        let stored = fs::read(data.join(FILE)).ok().and_then(|bytes| Keyring::read(&bytes));
        let mut keyring = stored.clone().unwrap_or_else(Keyring::generate);
        NodeTls::announce(self, &mut keyring, *cluster, audience, *mandate);
        // A node with a full disk must keep running. The next call tries again.
        if stored.as_ref() != Some(&keyring)
            && let Err(error) = takeover::replace_file(data, FILE, &keyring.bytes())
        {
            log::warn!("cannot write {}: {error}", data.join(FILE).display());
        }
    }

    fn find(&self, name: &str, peer: &str, own: &Lineage) -> Option<Mandate> {
        let connect = || {
            let socket = dialer::connect(peer, TIMEOUT).ok()?;
            dialer::set_timeout(&socket, TIMEOUT).ok().map(|()| socket)
        };
        self.ask_for_mandate(connect, name, [own.cluster, own.mandate.service])
    }
}
