//! The audit trail: a line in the server log for each change to users, settings or members, and for
//! each flush, import and restore. Must never contain a password or a value.

use std::fmt::{self, Write};
use std::net::SocketAddr;

use console::log_format::AUDIT_TARGET;
use console::text::quoted;
use messages::LogIndex;

use crate::protocol::resp::Reply;
use crate::protocol::takeover::transfer::Transfer;

/// Maximum number of arguments in a line, and of the bytes that are shown of each.
const MAX_ARGUMENTS: usize = 16;
const MAX_LENGTH: usize = 256;

/// The identity under which a change is made.
#[derive(Clone)]
pub enum User {
    /// An ACL user.
    Named(Vec<u8>),
    /// A node or a subcommand that has proved the cluster's secret.
    Secret,
    /// A client of an embedded node, which has no users.
    Anonymous,
    /// Somebody with access to the node's files.
    Local,
}

/// Who makes a change.
#[derive(Clone)]
pub struct Actor {
    /// The identity.
    pub user: User,
    /// The address of the client, if there is one.
    pub address: Option<SocketAddr>,
}

/// Only the names of ACL users are in quotes, so that none can pass for another identity.
impl fmt::Display for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.user {
            User::Named(name) => write!(f, "user={}", shown(name))?,
            User::Secret => f.write_str("user=secret")?,
            User::Anonymous => f.write_str("user=anonymous")?,
            User::Local => f.write_str("user=local")?,
        }
        match self.address {
            Some(at) => write!(f, " client={}", SocketAddr::new(at.ip().to_canonical(), at.port())),
            None => f.write_str(" client=-"),
        }
    }
}

/// A change that is under way. Unless it is [done](Change::done) or [failed](Change::failed), it is
/// logged with an unknown outcome when it is dropped, so that a client cannot hide it by leaving.
pub struct Change {
    actor: Actor,
    /// `None` once the outcome is known.
    command: Option<String>,
}

impl Change {
    /// Begins a change by a command such as `acl|setuser`. The arguments must hold no secret.
    pub fn new<'a>(
        actor: Actor,
        command: &str,
        arguments: impl IntoIterator<Item = &'a [u8]>,
    ) -> Change {
        let (mut text, mut arguments) = (command.to_owned(), arguments.into_iter());
        for argument in arguments.by_ref().take(MAX_ARGUMENTS) {
            _ = write!(text, " {}", shown(argument));
        }
        if let more @ 1.. = arguments.count() {
            _ = write!(text, " and {more} more");
        }
        Change { actor, command: Some(text) }
    }

    /// Returns whether the change is made by this command.
    pub fn is(&self, command: &str) -> bool {
        self.command.as_ref().is_some_and(|text| text.split(' ').next() == Some(command))
    }

    /// Logs that the change was made, by the entry with this index if that is known.
    pub fn done(mut self, index: Option<LogIndex>) {
        self.log("done", index);
    }

    /// Logs nothing, since nothing has changed.
    pub fn failed(mut self) {
        self.command = None;
    }

    fn log(&mut self, outcome: &str, index: Option<LogIndex>) {
        let Some(command) = self.command.take() else { return };
        let (actor, index) = (&self.actor, index.map_or("-".to_owned(), |it| it.0.to_string()));
        log::info!(target: AUDIT_TARGET, "audit {actor} index={index} outcome={outcome} command={command}");
    }
}

impl Drop for Change {
    fn drop(&mut self) {
        self.log("unknown", None);
    }
}

fn shown(word: &[u8]) -> String {
    quoted(&word[..word.len().min(MAX_LENGTH)])
}

/// Executes an admin request such as `raft.member|add`, and logs it if it changes the cluster.
pub async fn admin_request(
    actor: Actor,
    name: &str,
    arguments: &[&[u8]],
    execute: impl Future<Output = Reply>,
) -> Reply {
    let logged = match name {
        "raft.verify" => return execute.await,
        "raft.takeover" if arguments.is_empty() || Transfer::read(arguments).is_some() => {
            return execute.await;
        }
        "raft.takeover" => &arguments[..1], // the name of the step, without its plan
        _ => arguments,
    };
    let change = Change::new(actor, name, logged.iter().copied());
    let reply = execute.await;
    match &reply {
        Reply::Error(error) if error.starts_with("UNCERTAIN") => drop(change),
        Reply::Error(_) => change.failed(),
        Reply::Bulk(position) => change.done(index_of(position)),
        _ => change.done(None),
    }
    reply
}

/// Returns the index of a position such as `238@3`.
fn index_of(position: &[u8]) -> Option<LogIndex> {
    str::from_utf8(position).ok()?.split_once('@')?.0.parse().ok().map(LogIndex)
}

/// Logs that this node begins with the state of a backup, which ends at `index`.
pub fn restored(index: LogIndex) {
    Change::new(Actor { user: User::Local, address: None }, "restore", []).done(Some(index));
}
