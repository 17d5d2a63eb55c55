//! Classifies a request by the part of the server that answers it.

use messages::Level;
use store::arguments::Arguments;
use store::rows::{self as stored, ResolveError};
use store::scope::Scope;
use store::users::AccessRequest;

use crate::alternative_commands;
use crate::commands::{Command, Kind, find};
use crate::session_request::SessionRequest;

/// Commands whose arguments may be passwords, or requests with passwords.
const COMMANDS_WITH_PASSWORDS: [&str; 5] =
    ["auth", "hello", "acl|", "config|set", "command|getkeys"];

/// The part of the server that answers a request.
#[derive(Clone, Copy, Debug)]
pub enum RouteTarget {
    /// The store, with the batch's next reply.
    Store(&'static stored::Row),
    /// An exactly-once session, with the batch's next reply.
    Session(SessionRequest),
    /// The server itself, by executing this command.
    Server(&'static Command),
    /// The request is invalid. [`refuse`] appends the error.
    Invalid,
    /// The client may not make this request. The connection has stored the error reply in place of
    /// the request's bytes.
    Denied {
        /// Whether the connection closes after the error, as when its login is no longer valid.
        should_close: bool,
        /// The command that was asked for.
        name: Option<&'static str>,
    },
    /// The server itself, with this reply, whatever happens to the other requests.
    FixedReply(&'static [u8]),
    /// The store, for `WATCH`. The batch's next reply contains the versions of the keys.
    Watch,
    /// The next transaction, for `EXEC`. It consumes the batch's next reply if it involves the
    /// store.
    Exec,
}

impl RouteTarget {
    /// Returns the name of the command that is executed; `None` if the request is refused or
    /// queued.
    pub fn name(self) -> Option<&'static str> {
        Some(match self {
            RouteTarget::Store(command) => command.name,
            RouteTarget::Server(command) => command.name,
            RouteTarget::Session(SessionRequest::Open) => "raft.session|open",
            RouteTarget::Session(SessionRequest::Close(_)) => "raft.session|close",
            RouteTarget::Session(SessionRequest::Do { .. }) => "raft.do",
            RouteTarget::Session(SessionRequest::Outcome { .. }) => "raft.outcome",
            RouteTarget::Watch => "watch",
            RouteTarget::Exec => "exec",
            RouteTarget::Invalid | RouteTarget::Denied { .. } | RouteTarget::FixedReply(_) => {
                return None;
            }
        })
    }

    /// Iterates over the permissions that a request needs: for its command, and for the command
    /// inside a `RAFT.DO`.
    pub fn required_claims(self, request: &[u8]) -> impl Iterator<Item = AccessRequest<'_>> {
        let all = Arguments::decode_unchecked(request);
        let (own, stored) = match self {
            RouteTarget::Server(command) => (Some(command), None),
            RouteTarget::Store(_) => (None, Some(all.clone())),
            RouteTarget::Session(session_request) => (
                find(all.clone().shift()).and_then(|command| command.resolve(&all)),
                session_request.command(request),
            ),
            _ => (None, None),
        };
        let stored = stored.and_then(|request| stored::resolve(request, Level::NEWEST).ok());
        let stored = stored.map(|(command, arguments)| command.claim(arguments, Level::NEWEST));
        own.and_then(|command| command.claim(all)).into_iter().chain(stored)
    }

    /// Returns how many leading words of the request are certain not to be a password.
    pub fn non_secret_word_count(self) -> usize {
        let name = self.name().unwrap_or_default();
        let is_secret = self.changes_users()
            || COMMANDS_WITH_PASSWORDS.iter().any(|secret| name.starts_with(secret));
        if is_secret { name.split('|').count() } else { usize::MAX }
    }

    /// Returns whether the request subscribes or unsubscribes.
    #[inline]
    pub fn changes_subscriptions(self) -> bool {
        matches!(self, RouteTarget::Server(Command { kind: Kind::Subscription(..), .. }))
    }

    /// Returns whether the request changes users.
    pub fn changes_users(self) -> bool {
        matches!(
            self,
            RouteTarget::Store(command) | RouteTarget::Session(SessionRequest::Do { command, .. })
                if command.changes_users()
        )
    }

    /// Returns whether the request may exceed the size of a log entry, because it can be staged or
    /// needs no other node. Hub and admin requests cannot be staged.
    pub fn may_be_large(self) -> bool {
        match self {
            RouteTarget::Store(command) => !command.may_block(),
            RouteTarget::Server(command) => matches!(command.name, "echo" | "ping"),
            _ => true,
        }
    }

    /// Returns whether the request is refused under memory pressure. A session command may be a
    /// retry of one that was applied, so only the store can refuse it.
    pub fn needs_memory(self) -> bool {
        matches!(self, RouteTarget::Store(command) if command.needs_memory())
    }

    /// Returns the scope if the request must state it explicitly. Newer commands always do, so that
    /// a cluster whose level is too low refuses them with a recognizable error.
    pub fn explicit_scope(self, scope: Scope) -> Option<Scope> {
        let level = match self {
            RouteTarget::Store(command)
            | RouteTarget::Session(SessionRequest::Do { command, .. }) => command.level,
            _ => Level::FIRST,
        };
        let in_session = matches!(self, RouteTarget::Session(_));
        (level > Level::FIRST || scope != Scope::default()).then_some(Scope {
            in_session,
            level,
            ..scope
        })
    }
}

/// Returns the route target of a request, ignoring any open transaction or other connection state.
pub fn classify(request: &[u8]) -> RouteTarget {
    let all = Arguments::decode_unchecked(request);
    if let Ok((command, _)) = stored::resolve(all.clone(), Level::NEWEST) {
        return RouteTarget::Store(command);
    }
    match find(all.clone().shift()).and_then(|command| command.resolve(&all)) {
        Some(command) => match SessionRequest::read(command, &all) {
            None => RouteTarget::Server(command),
            Some(session_request) => {
                session_request.map_or(RouteTarget::Invalid, RouteTarget::Session)
            }
        },
        None => RouteTarget::Invalid,
    }
}

/// Appends the error for an invalid request.
pub fn refuse(request: &[u8], out: &mut Vec<u8>) {
    let Some(all) = Arguments::decode(request) else { return };
    let name = all.clone().shift();
    if alternative_commands::put_error_with_alternative(name, out) {
        return;
    }
    let invalid = match stored::resolve(all.clone(), Level::NEWEST) {
        Ok((command, _)) => ResolveError::For(command),
        Err(invalid) => invalid,
    };
    // The store and the server each have some subcommands of `ACL` and `MEMORY`.
    let is_stored = matches!(invalid, ResolveError::For(command) if command.name.contains('|'));
    let Some(command) = find(name).filter(|_| !is_stored) else {
        return invalid.put(all, out);
    };
    match command.resolve(&all).and_then(|command| SessionRequest::read(command, &all)) {
        Some(Err(refusal)) => out.extend_from_slice(&refusal),
        Some(Ok(_)) | None => command.refuse(&all, out),
    }
}
