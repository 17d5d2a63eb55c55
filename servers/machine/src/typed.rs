//! What a node knows of the library's typed machines beyond the trait on bytes.

use messages::LogTime;

/// Begins a reply that would not be decoded as it was made, below level 12. The rest is the reply as
/// older programs compute it, which sessions must remember. The client gets only this error.
pub const ALTERED: &[u8] =
    b"\xc1the reply would change on its way. Values such as Some(None) need \
    level 12: upgrade all nodes, then call `Handle::raise_level` or run `raft upgrade`";

/// A command that the leader proposes when its time has come.
#[derive(Debug)]
pub struct Timer {
    /// The earliest log time for the command.
    pub due: LogTime,
    /// The command, or why it cannot be proposed.
    pub command: Result<Vec<u8>, String>,
}
