//! Encryption between nodes, and the names that their certificates must have.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::{Arc, Mutex};

use messages::NodeId;
use tokio::net::TcpStream;

use crate::net::socket::{Encryption, Handshake, Socket};

/// Sets up the connections of one transport. Its clones share the names.
#[derive(Clone)]
pub struct Security {
    encryption: Option<Arc<dyn Encryption>>,
    names: Arc<Mutex<BTreeMap<NodeId, String>>>,
}

impl Security {
    pub fn new(encryption: Option<Arc<dyn Encryption>>) -> Security {
        Security { encryption, names: Arc::default() }
    }

    pub fn learn_name(&self, node: NodeId, name: &str) {
        self.names.lock().expect("not poisoned").insert(node, name.to_owned());
    }

    pub fn accept(&self, stream: TcpStream) -> Handshake {
        match &self.encryption {
            Some(encryption) => encryption.accept(stream),
            None => Box::pin(ready(Ok(stream.into()))),
        }
    }

    pub fn connect(&self, stream: TcpStream, to: NodeId) -> Handshake {
        match &self.encryption {
            Some(encryption) => encryption.connect(stream, self.name(to).as_deref()),
            None => Box::pin(ready(Ok(stream.into()))),
        }
    }

    /// Returns whether the other end may be the node that it claims to be. An unknown node only has
    /// to prove that it is a node: it may have joined, and become leader, since this node was last
    /// up to date.
    pub fn accepts_identity(&self, socket: &Socket, claimed: Option<NodeId>) -> bool {
        socket.may_be_member(claimed.and_then(|node| self.name(node)).as_deref())
    }

    fn name(&self, node: NodeId) -> Option<String> {
        self.names.lock().expect("not poisoned").get(&node).cloned()
    }
}
