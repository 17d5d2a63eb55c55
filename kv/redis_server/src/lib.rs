//! Server for Redis clients, RESP2 and RESP3. Runs on the node thread, with one task for the
//! listener and one for each connection. Must never block, never close a connection because an
//! outcome is unknown, and never allocate memory for a length that a client only claims.
//!
//! A module imports only those listed before it:
//!
//! - `prefetch`: CPU cache hints; `protocol`: RESP versions and protocol errors;
//! - [`proxy_protocol`]: the frames between `raft proxy` and a node;
//! - `server`: the state that all connections share; `client_quota`: the limits on clients;
//! - [`replies`]: encodes the store's replies; `backend`: the interface to the node;
//! - `background`: the background tasks;
//! - `fetch`: what must be fetched for a command; `connection_state`: the state of a connection;
//! - `handlers`: the commands that the server answers itself; `commands`: their table;
//!   `alternative_commands`: the errors for commands that are deliberately missing;
//! - [`parser`]: turns bytes into requests; `session_request`: exactly-once commands;
//!   `route_target`: which part of the server answers a request;
//! - `catalog`: the commands that describe commands; `execute`: runs a command from the table;
//! - `connection`: reads, submits and answers one batch at a time; `listener`: accepts clients;
//! - [`http`]: metrics and health probes; [`sentinel`]: leader discovery. Each has its own port.

mod alternative_commands;
mod backend;
mod background;
mod catalog;
mod client_quota;
mod commands;
mod connection;
mod connection_state;
mod execute;
mod fetch;
mod handlers;
pub mod http;
mod listener;
pub mod parser;
mod prefetch;
mod protocol;
pub mod proxy_protocol;
pub mod replies;
mod route_target;
pub mod sentinel;
mod server;
mod session_request;

use std::collections::BTreeSet;

use store::categories::ADMIN;
use store::commands::Keys;

pub use crate::background::memory_limit::keep_memory_limit;
pub use backend::{Backend, Batching};
pub use catalog::missing_commands::absent_commands;
pub use commands::runnable as runnable_commands;
use commands::{Kind, SessionCommand};
pub use listener::on_memory_sample;
pub use listener::serve;
use route_target::RouteTarget;
pub use server::RedisServer;
pub use server::access::mismatch::{AccessMismatch, DefaultUser};
pub use server::access::{Access, hash_password};
pub use server::memory_pressure::MemorySample;
pub use server::settings::{Member, Settings};
pub use server::shared_parameters::ProcessHooks;

/// Returns the names of all commands that clients can use, in alphabetical order.
pub fn commands() -> BTreeSet<&'static str> {
    let of_the_store = store::rows::all().map(|command| command.name);
    of_the_store.chain(commands::COMMANDS.iter().map(|command| command.name)).collect()
}

/// Checks an `ACL SETUSER` as the server does, and hashes its passwords. The error is the reply.
pub fn rewrite_acl_setuser(request: &[u8]) -> Result<Vec<u8>, Vec<u8>> {
    connection::acl_rules::rewrite_for_log(route_target::classify(request), request, None)
}

/// Returns whether the server executes this command without changing a key.
pub fn changes_no_key(name: &[u8]) -> bool {
    match store::rows::find(name) {
        Some(command) => !command.is_write() || command.keys.places == Keys::None,
        None => commands::find(name)
            .is_some_and(|command| !matches!(command.kind, Kind::Session(SessionCommand::Do))),
    }
}

/// Returns whether a request, encoded as in the log, may change more than its own connection.
pub fn may_have_effect(request: &[u8]) -> bool {
    match route_target::classify(request) {
        RouteTarget::Store(row) => row.is_write(),
        RouteTarget::Server(command) => {
            matches!(command.kind, Kind::Exec) || command.categories.intersects(ADMIN)
        }
        RouteTarget::Invalid => false,
        _ => true,
    }
}
