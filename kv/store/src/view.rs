//! The store as seen at a moment: keys that have expired by then are absent, even if they are not
//! removed yet.

use std::sync::LazyLock;

use super::arguments::Arguments;
use super::commands::{Action, Command};
use super::database::Database;
use super::deadline::Clock;
use super::pair::Pair;
use super::scope::Scope;
use super::transactions::{self, Transaction};
use super::users::mirror;
use super::{MAX_REPLY, Store, databases, is_due, reply};

/// A store at a time, which may be later than that of the last entry.
#[derive(Clone, Copy, Debug)]
pub struct View<'a> {
    pub store: &'a Store,
    /// The scope of the request that looks.
    pub scope: Scope,
    /// The time at which keys count as expired or not.
    pub now: Clock,
}

impl<'a> View<'a> {
    /// The selected database.
    pub fn database(self) -> &'a Database {
        static UNUSED: LazyLock<Database> = LazyLock::new(Database::default);
        match self.store.databases.get(usize::from(self.scope.database)) {
            Some(database) => database,
            None => &UNUSED,
        }
    }

    /// Returns a view of another database.
    pub fn of_database(mut self, number: u8) -> View<'a> {
        self.scope.database = number;
        self
    }

    /// Returns all keys that `wanted` accepts, sorted.
    pub fn sorted_keys(self, wanted: impl Fn(&[u8]) -> bool) -> Vec<&'a [u8]> {
        let there = self.database().pairs.iter().filter(|pair| !is_due(pair, self.now));
        let mut keys: Vec<&[u8]> = there.map(Pair::key).filter(|key| wanted(key)).collect();
        keys.sort_unstable();
        keys
    }

    #[inline]
    pub fn pair(self, key: &[u8]) -> Option<&'a Pair> {
        let hash = self.store.hasher.hash(key);
        let pair = self.database().pairs.find(hash, |pair| pair.key() == key)?;
        (!is_due(pair, self.now)).then_some(pair)
    }

    /// Returns the string of a key; `None` also if it holds another type.
    pub fn get(self, key: &[u8]) -> Option<&'a [u8]> {
        self.pair(key)?.as_string()
    }

    pub fn contains(self, key: &[u8]) -> bool {
        self.pair(key).is_some()
    }

    /// Answers a query.
    pub fn ask(self, query: &[u8], reply: &mut Vec<u8>) {
        let Some((scope, request)) = self.store.decode(query, reply) else { return };
        let view = View { scope, ..self };
        if let Some(transaction) = Transaction::of(&request) {
            transaction.query_in(view, reply);
        } else if let Some(keys) = request.behind_name(transactions::WATCH) {
            transactions::put_versions_in(view, keys, reply);
        } else if let Some(version) = mirror::known_version(&request) {
            self.store.put_users(version, reply);
        } else if query == databases::KEYSPACE {
            databases::put_keyspace(self.store, reply);
        } else {
            view.execute(request, reply);
        }
    }

    /// Executes one command that only reads.
    #[inline]
    pub fn execute(self, request: Arguments, reply: &mut Vec<u8>) {
        if let Some((command, mut arguments)) = self.store.command(request, reply) {
            self.run(command, &mut arguments, reply);
        }
    }

    /// Executes a command that only reads, with the arguments after its name.
    #[inline]
    pub fn run(self, command: &Command, arguments: &mut Arguments, reply: &mut Vec<u8>) {
        if reply.len() > MAX_REPLY {
            return reply::error(reply, "ERR replies exceed 64 MiB: ask for less at a time");
        }
        if let Err(denial) = self.check(command, arguments) {
            return denial.put(reply);
        }
        match command.action {
            Action::Write(_) => reply::error(reply, "ERR a query must not write"),
            Action::Read(handler) => handler(self, arguments, reply),
        }
    }
}
