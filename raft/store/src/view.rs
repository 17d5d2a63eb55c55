//! The store as seen at a moment: keys that have expired by then are absent, even if they are not
//! removed yet.

use super::commands::Action;
use super::deadline::Clock;
use super::pair::Pair;
use super::transactions::{self, Transaction};
use super::{MAX_REPLY, Store, is_due, parse_command, reply};

/// A store at a time, which may be later than that of the last entry.
#[derive(Clone, Copy, Debug)]
pub struct View<'a> {
    pub store: &'a Store,
    /// The time at which keys count as expired or not.
    pub now: Clock,
}

impl<'a> View<'a> {
    /// Returns all keys that `wanted` accepts, sorted.
    pub fn sorted_keys(self, wanted: impl Fn(&[u8]) -> bool) -> Vec<&'a [u8]> {
        let there = self.store.pairs.iter().filter(|pair| !is_due(pair, self.now));
        let mut keys: Vec<&[u8]> = there.map(Pair::key).filter(|key| wanted(key)).collect();
        keys.sort_unstable();
        keys
    }

    pub fn pair(self, key: &[u8]) -> Option<&'a Pair> {
        let hash = self.store.hasher.hash_one(key);
        let pair = self.store.pairs.find(hash, |pair| pair.key() == key)?;
        (!is_due(pair, self.now)).then_some(pair)
    }

    pub fn get(self, key: &[u8]) -> Option<&'a [u8]> {
        self.pair(key).map(Pair::string)
    }

    pub fn contains(self, key: &[u8]) -> bool {
        self.pair(key).is_some()
    }

    /// Answers a query.
    pub fn ask(self, query: &[u8], reply: &mut Vec<u8>) {
        if let Some(transaction) = Transaction::decode(query) {
            transaction.query_in(self, reply);
        } else if let Some(keys) = transactions::watched_keys(query) {
            transactions::put_versions_in(self, keys, reply);
        } else {
            self.execute(query, reply);
        }
    }

    /// Executes one command that only reads.
    pub fn execute(self, request: &[u8], reply: &mut Vec<u8>) {
        if reply.len() > MAX_REPLY {
            return reply::error(reply, "ERR replies exceed 64 MiB: ask for less at a time");
        }
        let Some((command, mut arguments)) = parse_command(request, reply) else { return };
        match command.action {
            Action::Write(_) => reply::error(reply, "ERR a query must not write"),
            Action::Read(handler) => handler(self, &mut arguments, reply),
        }
    }
}
