//! Classifies a request by the part of the server that answers it.

use messages::Level;
use store::arguments::Arguments;
use store::rows::{self as stored, Invalid};
use store::scope::Scope;
use store::users::Claim;

use crate::alternative_commands;
use crate::commands::{Command, Kind, find};
use crate::exactly_once::Once;

/// Commands whose arguments may be passwords, or requests with passwords.
const SECRET: [&str; 5] = ["auth", "hello", "acl|", "config|set", "command|getkeys"];

/// The part of the server that answers a request.
#[derive(Clone, Copy, Debug)]
pub enum Slot {
    /// The store, with the batch's next reply.
    Store(&'static stored::Row),
    /// An exactly-once session, with the batch's next reply.
    Once(Once),
    /// The server itself, by executing this command.
    Own(&'static Command),
    /// The request is invalid. [`refuse`] appends the error.
    Invalid,
    /// The client may not make this request. The connection has stored the error reply in place of
    /// the request's bytes.
    Denied {
        /// Whether the connection closes after the error, as when its login is no longer valid.
        ends: bool,
        /// The command that was asked for.
        name: Option<&'static str>,
    },
    /// The server itself, with this reply, whatever happens to the other requests.
    Said(&'static [u8]),
    /// The store, for `WATCH`. The batch's next reply contains the versions of the keys.
    Watch,
    /// The next transaction, for `EXEC`. It consumes the batch's next reply if it involves the
    /// store.
    Exec,
}

impl Slot {
    /// Returns the name of the command that is executed; `None` if the request is refused or
    /// queued.
    pub fn name(self) -> Option<&'static str> {
        Some(match self {
            Slot::Store(command) => command.name,
            Slot::Own(command) => command.name,
            Slot::Once(Once::Open) => "raft.session|open",
            Slot::Once(Once::Close(_)) => "raft.session|close",
            Slot::Once(Once::Do { .. }) => "raft.do",
            Slot::Once(Once::Outcome { .. }) => "raft.outcome",
            Slot::Watch => "watch",
            Slot::Exec => "exec",
            Slot::Invalid | Slot::Denied { .. } | Slot::Said(_) => return None,
        })
    }

    /// Iterates over the permissions that a request needs: for its command, and for the command
    /// inside a `RAFT.DO`.
    pub fn attempts(self, request: &[u8]) -> impl Iterator<Item = Claim<'_>> {
        let all = Arguments::again(request);
        let (own, stored) = match self {
            Slot::Own(command) => (Some(command), None),
            Slot::Store(_) => (None, Some(all.clone())),
            Slot::Once(once) => (
                find(all.clone().shift()).and_then(|command| command.resolve(&all)),
                once.command(request),
            ),
            _ => (None, None),
        };
        let stored = stored.and_then(|request| stored::resolve(request, Level::NEWEST).ok());
        let stored = stored.map(|(command, arguments)| command.claim(arguments, Level::NEWEST));
        own.and_then(|command| command.claim(all)).into_iter().chain(stored)
    }

    /// Returns how many leading words of the request are certain not to be a password.
    pub fn harmless_words(self) -> usize {
        let name = self.name().unwrap_or_default();
        let is_secret =
            self.changes_users() || SECRET.iter().any(|secret| name.starts_with(secret));
        if is_secret { name.split('|').count() } else { usize::MAX }
    }

    /// Returns whether the request subscribes or unsubscribes.
    #[inline]
    pub fn changes_subscriptions(self) -> bool {
        matches!(self, Slot::Own(Command { kind: Kind::Listen(..), .. }))
    }

    /// Returns whether the request changes users.
    pub fn changes_users(self) -> bool {
        matches!(self, Slot::Store(command) | Slot::Once(Once::Do { command, .. }) if command.changes_users())
    }

    /// Returns whether the request may exceed the size of a log entry, because it can be staged or
    /// needs no other node. Hub and admin requests cannot be staged.
    pub fn may_be_large(self) -> bool {
        match self {
            Slot::Store(command) => !command.may_wait(),
            Slot::Own(command) => matches!(command.name, "echo" | "ping"),
            _ => true,
        }
    }

    /// Returns whether the request is refused under memory pressure. A session command may be a
    /// retry of one that was applied, so only the store can refuse it.
    pub fn needs_memory(self) -> bool {
        matches!(self, Slot::Store(command) if command.needs_memory())
    }

    /// Returns the scope if the request must state it explicitly. Newer commands always do, so that
    /// a cluster whose level is too low refuses them with a recognizable error.
    pub fn stated(self, scope: Scope) -> Option<Scope> {
        let level = match self {
            Slot::Store(command) | Slot::Once(Once::Do { command, .. }) => command.level,
            _ => Level::FIRST,
        };
        let level = level.max(scope.level);
        let in_session = matches!(self, Slot::Once(_));
        (level > Level::FIRST || scope != Scope::default()).then_some(Scope {
            in_session,
            level,
            ..scope
        })
    }
}

/// Returns the route target of a request, ignoring any open transaction or other connection state.
pub fn classify(request: &[u8]) -> Slot {
    let all = Arguments::again(request);
    if let Ok((command, _)) = stored::resolve(all.clone(), Level::NEWEST) {
        return Slot::Store(command);
    }
    match find(all.clone().shift()).and_then(|command| command.resolve(&all)) {
        Some(command) => match Once::read(command, &all) {
            None => Slot::Own(command),
            Some(once) => once.map_or(Slot::Invalid, Slot::Once),
        },
        None => Slot::Invalid,
    }
}

/// Appends the error for an invalid request.
pub fn refuse(request: &[u8], out: &mut Vec<u8>) {
    let Some(all) = Arguments::decode(request) else { return };
    let name = all.clone().shift();
    if alternative_commands::refuse(name, out) {
        return;
    }
    let invalid = match stored::resolve(all.clone(), Level::NEWEST) {
        Ok((command, _)) => Invalid::For(command),
        Err(invalid) => invalid,
    };
    // The store and the server each have some subcommands of `ACL` and `MEMORY`.
    let is_stored = matches!(invalid, Invalid::For(command) if command.name.contains('|'));
    let Some(command) = find(name).filter(|_| !is_stored) else {
        return invalid.put(all, out);
    };
    match command.resolve(&all).and_then(|command| Once::read(command, &all)) {
        Some(Err(refusal)) => out.extend_from_slice(&refusal),
        Some(Ok(_)) | None => command.refuse(&all, out),
    }
}
