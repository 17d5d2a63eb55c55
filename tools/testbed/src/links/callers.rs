//! Finds the node that has opened a connection. A membership change or a lease writes the leader's
//! addresses of its peers into the log, and from then on all nodes call the leader's proxies.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use messages::NodeId;
use tokio::net::TcpStream;

/// The numbers of the nodes whose ids were told.
#[derive(Clone, Debug, Default)]
pub struct Callers(Arc<Mutex<BTreeMap<NodeId, usize>>>);

impl Callers {
    pub fn known(&self) -> MutexGuard<'_, BTreeMap<NodeId, usize>> {
        self.0.lock().expect("no holder panics")
    }

    /// Returns the opener of a connection without TLS. Each transport begins with a preamble, in
    /// which the opener's id comes first.
    pub async fn of(&self, accepted: &TcpStream) -> Option<usize> {
        if self.known().is_empty() {
            return None;
        }
        let mut hello = [0; 256];
        let length = accepted.peek(&mut hello).await.ok()?;
        let known = self.known();
        let node = |bytes: &[u8]| known.get(&NodeId(u64::from_le_bytes(bytes.try_into().ok()?)));
        hello[..length].windows(8).find_map(node).copied()
    }
}
