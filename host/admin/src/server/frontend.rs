//! What the dispatcher needs of the server that has received a command: the Redis server, or the
//! administrative port of an embedded node.

use config::limits::Files;

use crate::protocol::resp::Reply;
use crate::server::audit::Actor;
use crate::server::commands::View;
use crate::server::forwarding::Caller;
use crate::server::node::Present;

/// A server and the client that has sent it a command. The server has checked the client's
/// permission for the command.
pub trait Frontend {
    /// Returns the node's view of its cluster at this moment.
    fn view(&self) -> View;

    /// Returns the node's state at this moment. `segment` is the maximum size of a file of the log.
    fn present(&self, files: Option<Files>, segment: u64) -> Present;

    /// Waits until the node has applied all that was acknowledged before the call.
    fn catch_up(&self) -> impl Future<Output = Result<(), NotCaughtUp>>;

    /// Encodes the users, if the server has such a thing.
    fn export_users(&self) -> Option<Vec<u8>>;

    /// Returns who the client is, for the audit trail.
    fn actor(&self) -> Actor;

    /// Returns how the client has logged in.
    fn caller(&self) -> Caller;

    /// Returns whether a request may go to the leader, who trusts this node to have checked it.
    fn check_forwarding(&self, words: &[Vec<u8>]) -> impl Future<Output = Forwarding>;
}

/// Why a node may lack acknowledged writes.
pub struct NotCaughtUp {
    /// The error for a client that wants a backup.
    pub error: Reply,
    /// The node is a witness, so it will never have them.
    pub is_witness: bool,
}

/// Whether a client's request may go to the leader.
pub enum Forwarding {
    /// It may.
    Allowed,
    /// The client gets this error.
    Denied(Reply),
    /// No leader has confirmed the client's permissions.
    NoLeader,
}
