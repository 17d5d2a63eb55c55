//! Transactions: several commands that are executed as one, if the watched keys are unchanged. The
//! server encodes a client's whole transaction as one command, so the client's own `EXEC` never
//! gets here.

use messages::Level;

use crate::commands::row::Row;
use crate::commands::table;
use crate::keyspace::meter::OUT_OF_MEMORY;
use crate::keyspace::pair::Pair;
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::protocol::arguments::{self, Arguments};
use crate::protocol::categories::{FAST, TRANSACTION};
use crate::protocol::error::Error;
use crate::protocol::key_uses::WATCHED;
use crate::protocol::reply;
use crate::protocol::scope::{DATABASES, Scope};
use crate::protocol::user_id::UserId;
use crate::users::checks::{AccessRequest, Refusal};
use crate::users::rule::Access;

/// Name of an encoded transaction.
const EXEC: &[u8] = b"exec";
/// Name of a query for the versions of keys, which follow it.
pub(crate) const WATCH: &[u8] = b"watch";
/// Prefix in the version of an absent key. The store's revision at that moment follows.
const ABSENT: u8 = b'!';
/// Prefix in the version of a key outside database 0. A byte with the database's number follows.
const DATABASE: u8 = b'@';
/// In the version of a hash with expiring fields, precedes the number of deadlines that have not
/// passed. When a field expires, only that number changes.
const DEADLINES: u8 = b'+';

/// The reply to a transaction if a watched key has changed.
pub const CHANGED: &[u8] = b"*-1\r\n";

/// Encodes a transaction: the watched keys, each followed by its version, and the commands, encoded
/// as in the log. Without watched keys and writing commands, it may be executed as a query. Its
/// reply is an array of the commands' replies, or [`CHANGED`].
pub fn encode<'a>(watched: Vec<&'a [u8]>, commands: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    let watched = if watched.is_empty() { Vec::new() } else { arguments::encode(watched) };
    let mut parts = vec![EXEC, &watched];
    for command in commands {
        parts.push(command);
    }
    arguments::encode(parts)
}

/// Commands that are executed as one, unless a watched key has changed.
pub struct Transaction<'a> {
    watched: &'a [u8],
    commands: Arguments<'a>,
}

impl<'a> Transaction<'a> {
    /// Parses a request as a transaction. The request must not include a scope, and each of its
    /// commands has its own.
    #[inline]
    pub fn of(request: &Arguments<'a>) -> Option<Transaction<'a>> {
        let mut commands = request.strip_name(EXEC)?;
        let watched = commands.next()?;
        Some(Transaction { watched, commands })
    }

    /// The watched keys.
    pub fn watched(&self) -> impl Iterator<Item = &'a [u8]> {
        Arguments::decode(self.watched).into_iter().flatten().step_by(2)
    }

    /// The commands, encoded as in the log.
    pub fn commands(&self) -> impl Iterator<Item = &'a [u8]> {
        self.commands.clone()
    }

    /// Executes all commands, or none if a watched key has changed. From level 10 on, also none if
    /// one meets a limit.
    pub fn apply(self, store: &mut Store, reply: &mut Vec<u8>) {
        let (begin, held) = (reply.len(), store.meter().held());
        if store.is_full() && self.calls(store.view()).any(|(_, row, _)| row.needs_memory()) {
            return discard(&OUT_OF_MEMORY.into(), begin, reply);
        }
        if self.begin(store.view(), reply) {
            store.atomically(|store| {
                for command in self.commands {
                    let Some((scope, request)) = store.decode(command, reply) else { continue };
                    store.request.scope = scope;
                    store.execute(request, reply);
                    if abort_if_over_limit(store.view(), held, begin, reply) {
                        return;
                    }
                }
            });
        }
    }

    /// Executes a transaction that only reads.
    pub(crate) fn query(self, view: View, reply: &mut Vec<u8>) {
        let (begin, held) = (reply.len(), view.store.meter().held());
        if self.begin(view, reply) {
            for command in self.commands {
                let Some((scope, request)) = view.store.decode(command, reply) else { continue };
                View { scope, ..view }.execute(request, reply);
                if abort_if_over_limit(view, held, begin, reply) {
                    return;
                }
            }
        }
    }

    /// Checks all permissions beforehand, so that a user who has lost one gets no part of the
    /// transaction.
    fn check(&self, view: View) -> Result<(), Refusal<'a>> {
        if !view.store.restricts(view.scope) {
            return Ok(());
        }
        let user = view.store.effective_user(view.scope.user);
        let user = view.store.state.users.get(user).ok_or(Refusal::Unauthenticated)?;
        let may_watch =
            |key| user.permissions().any(|permissions| permissions.may_access(key, Access::NONE));
        if let Some(key) = self.watched().find(|key| !may_watch(key)) {
            return Err(Refusal::Key(key));
        }
        self.calls(view).try_for_each(|(scope, row, arguments)| {
            view.store.authorize(scope, row.claim(arguments, view.store.state.level))
        })
    }

    /// The valid commands, each with its scope and its arguments.
    pub(super) fn calls(
        &self,
        view: View,
    ) -> impl Iterator<Item = (Scope, &'static Row, Arguments<'a>)> {
        let level = view.store.state.level;
        self.commands().filter_map(Arguments::decode).filter_map(move |mut request| {
            let scope = Scope::take(&mut request).unwrap_or_default();
            table::resolve(request, level).ok().map(|(row, arguments)| (scope, row, arguments))
        })
    }

    /// Begins the reply. Returns false if no command is to be executed, and the reply is complete.
    fn begin(&self, view: View, reply: &mut Vec<u8>) -> bool {
        if let Err(denial) = self.check(view) {
            denial.put(reply);
            return false;
        }
        let link = &view.store.state.link;
        if link.is_open()
            && let Err(refusal) =
                self.calls(view).try_for_each(|(_, row, _)| link.status.admit(row.categories()))
        {
            discard(&refusal, reply.len(), reply);
            return false;
        }
        let unchanged = are_unchanged(view, self.watched);
        match unchanged {
            Some(true) => reply::array(reply, self.commands.len()),
            Some(false) => reply.extend_from_slice(CHANGED),
            None => reply::error(reply, "ERR what is watched is not a list of keys and versions"),
        }
        unchanged == Some(true)
    }
}

/// Returns whether the transaction has exceeded a limit, and if so replaces its reply, which starts
/// at `begin`, with an error. `held` is the request's memory apart from that reply.
fn abort_if_over_limit(view: View, held: usize, begin: usize, reply: &mut Vec<u8>) -> bool {
    let (meter, size) = (view.store.meter(), reply.len() - begin);
    meter.hold(held);
    if let Err(error) = view.check_reply(size, "send fewer commands at a time") {
        view.record_limit_error(&error);
    }
    meter.hold(held + size);
    meter.refusal().map(|error| discard(&error, begin, reply)).is_some()
}

fn discard(reason: &Error, begin: usize, reply: &mut Vec<u8>) {
    reply.truncate(begin);
    let text = [b"EXECABORT Transaction discarded because of: ", reason.text()].concat();
    reply::error_bytes(reply, &text);
}

/// Returns a query for the versions of keys.
pub fn versions_query(keys: &[&[u8]]) -> Vec<u8> {
    arguments::encode([&[WATCH], keys].concat())
}

/// Returns the store's revision when the version of an absent key was asked for; `None` for the
/// version of a key that exists.
pub fn revision_of_absent(version: &[u8]) -> Option<u64> {
    str::from_utf8(version.strip_prefix(&[ABSENT])?).ok()?.parse().ok()
}

/// Replies with an array of the keys' versions, as [`encode`] expects them.
pub(crate) fn put_versions(view: View, keys: Arguments, reply: &mut Vec<u8>) {
    if let Err(denial) = check_watch(view, keys.clone()) {
        return denial.put(reply);
    }
    reply::array(reply, keys.len());
    for key in keys {
        let version = match view.pair(key) {
            Some(pair) => {
                format!("{}{}", pair.version.max(view.database().swap_revision), suffix(view, pair))
            }
            None => format!("{}{}", char::from(ABSENT), view.store.state.revision),
        };
        match view.scope.database {
            0 => reply::bulk(reply, version.as_bytes()),
            number => reply::bulk(reply, &[&[DATABASE, number], version.as_bytes()].concat()),
        }
    }
}

/// Returns the suffix of a pair's version, which counts the unexpired field deadlines of a hash.
fn suffix(view: View, pair: &Pair) -> String {
    let left = pair.expiring_hash().map(|it| it.count_deadlines() - it.count_expired(view.now));
    let left = left.filter(|left| *left > 0);
    left.map_or_else(String::new, |left| format!("{}{left}", char::from(DEADLINES)))
}

/// Checks a query for the versions of keys. A backup begins with one, so operators may always ask.
fn check_watch<'a>(view: View, arguments: Arguments<'a>) -> Result<(), Refusal<'a>> {
    if !view.store.restricts(view.scope) || view.scope.user == UserId::OPERATOR {
        return Ok(());
    }
    let claim = AccessRequest::new("watch", TRANSACTION.union(FAST), &WATCHED, arguments);
    view.store.authorize(view.scope, claim)
}

/// Returns whether each key still has its version; `None` if `watched` is not a list of keys and
/// versions.
fn are_unchanged(view: View, watched: &[u8]) -> Option<bool> {
    if watched.is_empty() {
        return Some(true);
    }
    let mut watched = Arguments::decode(watched)?;
    let mut unchanged = true;
    while let Some(key) = watched.next() {
        unchanged &= is_unchanged(view, key, watched.next()?)?;
    }
    Some(unchanged)
}

/// Returns whether a key still has this version. An absent key has changed if it exists, and also
/// if it existed in between.
fn is_unchanged(view: View, key: &[u8], version: &[u8]) -> Option<bool> {
    let revision = |digits: &[u8]| str::from_utf8(digits).ok()?.parse::<u64>().ok();
    let (view, version) = match version {
        [DATABASE, number @ 0..DATABASES, version @ ..]
            if view.store.state.level >= Level::NINTH =>
        {
            (view.of_database(*number), version)
        }
        version => (view.of_database(0), version),
    };
    let (pair, swap_revision) = (view.pair(key), view.database().swap_revision);
    let end =
        version.iter().position(|byte| *byte == DEADLINES).filter(|_| view.store.is_metered());
    let (version, behind) = version.split_at(end.unwrap_or(version.len()));
    let pair = pair
        .filter(|pair| version.first() == Some(&ABSENT) || suffix(view, pair).as_bytes() == behind);
    Some(match version {
        [ABSENT, since @ ..] => {
            let since = revision(since)?;
            pair.is_none()
                && swap_revision <= since
                && !view.store.state.removals.may_have_existed_since(key, since)
        }
        version => {
            let version = revision(version)?;
            pair.is_some_and(|pair| pair.version.max(swap_revision) == version)
        }
    })
}
