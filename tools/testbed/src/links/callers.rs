//! Finds the node that has opened a connection. A membership change or a lease writes the leader's
//! addresses of its peers into the log, and from then on all nodes call the leader's proxies.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use messages::NodeId;
use tokio::net::TcpStream;

use crate::os;

/// The first bytes of a TLS handshake.
const TLS: [u8; 2] = [22, 3];

#[derive(Clone, Debug, Default)]
pub struct Callers(Arc<Mutex<Known>>);

/// What was told about the nodes, with their numbers.
#[derive(Debug, Default)]
pub struct Known {
    pub ids: BTreeMap<NodeId, usize>,
    pub processes: BTreeMap<usize, u32>,
}

impl Callers {
    pub fn known(&self) -> MutexGuard<'_, Known> {
        self.0.lock().expect("no holder panics")
    }

    /// Returns the opener of a connection. Without TLS, each transport begins with a preamble, in
    /// which the opener's id comes first.
    pub async fn of(&self, accepted: &TcpStream) -> Option<usize> {
        if self.known().ids.is_empty() {
            return None;
        }
        let mut hello = [0; 256];
        let length = accepted.peek(&mut hello).await.ok()?;
        if hello.starts_with(&TLS) {
            let socket = os::other_end(accepted.local_addr().ok()?, accepted.peer_addr().ok()?)?;
            let mut processes = self.known().processes.clone().into_iter();
            return processes.find_map(|(node, pid)| os::holds_socket(pid, socket).then_some(node));
        }
        let ids = &self.known().ids;
        let node = |bytes: &[u8]| ids.get(&NodeId(u64::from_le_bytes(bytes.try_into().ok()?)));
        hello[..length].windows(8).find_map(node).copied()
    }
}
