//! The part of the server that answers a request.

use messages::Level;
use store::commands;
use store::scope::Scope;

use super::commands::Command;
use super::once::Once;

/// Part that answers a request of a batch.
#[derive(Clone, Copy, Debug)]
pub enum Slot {
    /// The store, with the batch's next reply.
    Store(&'static commands::Command),
    /// A session, with the batch's next reply.
    Once(Once),
    /// The server itself, by executing this command.
    Own(&'static Command),
    /// None, since the request is invalid. `routing::refuse` appends the error.
    Invalid,
    /// The server itself, with this reply, whatever happens to the other requests.
    Said(&'static [u8]),
    /// The store, for `WATCH`. The batch's next reply contains the versions of the keys.
    Watch,
    /// The store, for a `SELECT` while this node does not know that the cluster has databases. The
    /// batch's next reply tells.
    Select,
    /// The next transaction, for `EXEC`. It uses the batch's next reply if the store has a part in
    /// it.
    Exec,
}

impl Slot {
    /// Returns the scope if the request must state it. A new command always does, so that a cluster
    /// whose level is too low refuses it in a way that is recognized.
    pub fn stated(self, scope: Scope) -> Option<Scope> {
        let level = match self {
            Slot::Store(command) | Slot::Once(Once::Do { command, .. }) => command.level,
            _ => Level::FIRST,
        };
        (level > Level::FIRST || scope != Scope::default()).then_some(scope)
    }
}
