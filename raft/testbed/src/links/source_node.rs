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
pub struct Callers(Arc<Mutex<KnownNodes>>);

/// What is known about the nodes, with their numbers.
#[derive(Debug, Default)]
pub struct KnownNodes {
    pub ids: BTreeMap<NodeId, usize>,
    pub processes: BTreeMap<usize, u32>,
    /// By inode. One scan serves all connections that wait, or a busy machine would never catch up.
    sockets: BTreeMap<u32, usize>,
}

impl KnownNodes {
    fn owner(&mut self, socket: u32) -> Option<usize> {
        if !self.sockets.contains_key(&socket) {
            let of_node = |(&node, &pid)| os::sockets(pid).map(move |socket| (socket, node));
            self.sockets = self.processes.iter().flat_map(of_node).collect();
        }
        self.sockets.get(&socket).copied()
    }
}

impl Callers {
    pub fn known(&self) -> MutexGuard<'_, KnownNodes> {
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
            let socket =
                os::peer_socket_inode(accepted.local_addr().ok()?, accepted.peer_addr().ok()?)?;
            return self.known().owner(socket);
        }
        let ids = &self.known().ids;
        let node = |bytes: &[u8]| ids.get(&NodeId(u64::from_le_bytes(bytes.try_into().ok()?)));
        hello[..length].windows(8).find_map(node).copied()
    }
}
