//! The key-value store: the state machine that the program `raft` replicates. Commands and queries
//! are lists of arguments ([`arguments`]), replies are RESP2. Nothing may depend on a clock, on
//! random numbers or on the order of the hash table, or the replicas would diverge.
//!
//! - [`arguments`]: encoding of requests in the log;
//! - [`command`]: a row in a table of commands;
//! - [`strings`], [`keys`], [`expiry`]: commands and their functions, with a file for each type of
//!   data and one for times to live;
//! - [`commands`]: all commands by name;
//! - [`view`]: the store as seen at a moment;
//! - [`deadline`]: deadlines of keys, by log time or wall clocks;
//! - [`reply`]: replies in RESP2, with the error messages of Redis;
//! - [`transactions`]: several commands as one, and the versions of watched keys;
//! - [`table`]: the hash table, which can be copied for snapshots while it changes;
//! - [`pair`]: a key with its string; [`removals`]: versions of removed keys; [`chunks`]:
//!   snapshots; [`dump`]: the store as Redis commands; [`glob`]: patterns of `KEYS`.

pub mod arguments;
mod chunks;
mod command;
pub mod commands;
mod deadline;
pub mod dump;
mod expiry;
pub mod glob;
mod keys;
mod pair;
mod removals;
pub mod reply;
mod strings;
pub mod table;
pub mod transactions;
mod view;

use std::hint::black_box;

use ahash::RandomState;
use messages::{Level, LogTime};
use servers::machine::{Applied, Chunks, MAX_PREFETCH, StateMachine, Unreadable};

use arguments::Arguments;
use chunks::StoreChunks;
use commands::{Action, Command};
use deadline::{Clock, Deadline, Deadlines};
use pair::Pair;
use removals::Removals;
use table::Table;
use transactions::Transaction;
use view::View;

/// Maximum size of a string, in bytes. Must be the same on all nodes and in all versions, as it
/// decides what a command does.
pub const MAX_VALUE: usize = 4 << 20;

/// Maximum size of the reply to one query, in bytes: `MGET` of one long value ten thousand times is
/// refused. Once the replies to a pipeline exceed this, further queries in it are refused, too.
pub const MAX_REPLY: usize = 64 << 20;

/// Maximum number of expired keys that one log entry removes.
pub const EXPIRED_AN_ENTRY: usize = 64;

/// Keys and their values. A key whose deadline has passed by the log's time counts as absent, even
/// if it is not removed yet; only [`len`](Store::len) still counts it.
///
/// The table's hasher has a random seed, so that clients cannot pick keys that collide. The order
/// of the table therefore differs between nodes, and no reply and no digest may depend on it.
#[derive(Debug, Default)]
pub struct Store {
    pairs: Table<Pair>,
    hasher: RandomState,
    /// The level by whose rules commands are applied.
    level: Level,
    /// The deadlines of all pairs that have one.
    deadlines: Deadlines,
    /// The time of the last entry.
    now: Clock,
    /// Microseconds by which the wall clocks are ahead of the log time, as the log recorded it
    /// last. `now` adopts it in `follow_wall`.
    logged_ahead: i64,
    /// Versions of removed keys, for `WATCH` of absent keys.
    removals: Removals,
    /// Revision of the command that is being applied or was applied last. No key has a higher
    /// version.
    revision: u64,
}

impl Store {
    /// A store without keys.
    pub fn new() -> Store {
        Store::default()
    }

    /// Number of keys, including expired ones that no entry has removed yet.
    pub fn len(&self) -> usize {
        self.pairs.len()
    }

    /// Returns whether the store has no keys.
    pub fn is_empty(&self) -> bool {
        self.pairs.is_empty()
    }

    /// Removes all keys that do not match a pattern of `KEYS`.
    pub fn keep_only(&mut self, pattern: &[u8]) {
        let keys = self.pairs.iter().map(Pair::key);
        let others: Vec<Vec<u8>> =
            keys.filter(|key| !glob::matches(pattern, key)).map(<[u8]>::to_vec).collect();
        for key in others {
            self.remove(&key);
        }
    }

    /// The store at the time of the last entry, as commands see it.
    fn view(&self) -> View<'_> {
        View { store: self, now: self.now }
    }

    fn pair(&self, key: &[u8]) -> Option<&Pair> {
        self.view().pair(key)
    }

    fn get(&self, key: &[u8]) -> Option<&[u8]> {
        self.view().get(key)
    }

    fn contains(&self, key: &[u8]) -> bool {
        self.view().contains(key)
    }

    /// Changes the pair of `key`, or a new one with an empty string and capacity for `room` bytes.
    /// All changes of pairs go through here, since this updates deadlines and versions.
    fn change(&mut self, key: &[u8], room: usize, change: impl FnOnce(&mut Pair)) {
        let hash = self.hasher.hash_one(key);
        let mut before = None;
        let pair = match self.pairs.find_mut(hash, |pair| pair.key() == key) {
            Some(pair) => {
                before = pair.deadline;
                if is_due(pair, self.now) {
                    pair.set(b"");
                    pair.deadline = None;
                }
                pair
            }
            None => self
                .pairs
                .insert(hash, Pair::new(key, room), |pair| self.hasher.hash_one(pair.key())),
        };
        change(pair);
        pair.version = self.revision;
        self.deadlines.change(key, before, pair.deadline);
    }

    /// Sets the string of `key`. If the deadline has already passed, the key is removed at once,
    /// but counts as changed for `WATCH`.
    fn set(&mut self, key: &[u8], string: &[u8], lifetime: Lifetime) {
        self.change(key, string.len(), |pair| {
            pair.set(string);
            match lifetime {
                Lifetime::Endless => pair.deadline = None,
                Lifetime::AsBefore => {}
                Lifetime::Until(deadline) => pair.deadline = Some(deadline),
            }
        });
        if matches!(lifetime, Lifetime::Until(deadline) if deadline.is_over(self.now)) {
            self.remove(key);
        }
    }

    /// Removes a key. Returns its pair, unless that had expired.
    fn remove(&mut self, key: &[u8]) -> Option<Pair> {
        let hash = |key: &[u8]| self.hasher.hash_one(key);
        let is_it = |pair: &Pair| pair.key() == key;
        let pair = self.pairs.remove(hash(key), is_it, |pair| hash(pair.key()))?;
        self.removals.note(&pair);
        self.deadlines.change(key, pair.deadline, None);
        (!is_due(&pair, self.now)).then_some(pair)
    }

    /// Removes up to [`EXPIRED_AN_ENTRY`] expired keys, the same ones on every node.
    fn remove_due(&mut self) {
        for _ in 0..EXPIRED_AN_ENTRY {
            let Some((deadline, key)) = self.deadlines.first(self.now) else { return };
            if !deadline.is_over(self.now) {
                return;
            }
            let key = key.to_vec();
            self.remove(&key);
        }
    }

    /// Adopts the wall clocks' time as the log recorded it last. If they were set back, it waits
    /// until all expired keys are removed, so that none comes back.
    fn follow_wall(&mut self) {
        let Some(ahead) = self.now.ahead else { return };
        if self.logged_ahead > ahead || !self.deadlines.is_behind_wall(self.now) {
            self.now.ahead = Some(self.logged_ahead);
        }
    }

    fn clear(&mut self) {
        self.pairs.iter().for_each(|pair| self.removals.note(pair));
        self.pairs.clear();
        self.deadlines = Deadlines::default();
    }

    /// Executes one command.
    fn execute(&mut self, request: &[u8], reply: &mut Vec<u8>) {
        let Some((command, mut arguments)) = parse_command(request, reply) else { return };
        match command.action {
            Action::Write(handler) => handler(self, &mut arguments, reply),
            Action::Read(_) => self.view().execute(request, reply),
        }
    }
}

fn is_due(pair: &Pair, now: Clock) -> bool {
    pair.deadline.is_some_and(|deadline| deadline.is_over(now))
}

/// The deadline of a key after its string was set.
#[derive(Clone, Copy, Debug)]
enum Lifetime {
    /// No deadline.
    Endless,
    /// The same deadline as before.
    AsBefore,
    /// This deadline.
    Until(Deadline),
}

impl StateMachine for Store {
    fn apply(&mut self, at: Applied, command: &[u8], reply: &mut Vec<u8>) {
        self.now.time = at.time;
        self.revision = at.revision();
        match Transaction::decode(command) {
            Some(transaction) => transaction.apply(self, reply),
            None => self.execute(command, reply),
        }
    }

    fn raise_level(&mut self, level: Level) {
        self.level = level;
        if level >= Level::SECOND {
            self.now.ahead.get_or_insert(0);
        }
    }

    /// Prefetches only the first key of each command: most commands have one key, as their first
    /// argument.
    fn prefetch(&self, commands: &[&[u8]]) {
        let mut hashes = [0; MAX_PREFETCH];
        for (hash, command) in hashes.iter_mut().zip(commands) {
            let key = Arguments::first_behind_name(command).unwrap_or_default();
            *hash = self.hasher.hash_one(key);
        }
        let pairs = self.pairs.likely(hashes).into_iter().flatten();
        // Reads a byte of each key and string, so that their memory is fetched, too. `black_box`
        // keeps the compiler from removing the reads.
        let ends = |pair: &Pair| [pair.key().first().copied(), pair.string().last().copied()];
        black_box(pairs.flat_map(ends).flatten().fold(0, |all, byte| all ^ byte));
    }

    fn query(&self, query: &[u8], reply: &mut Vec<u8>) {
        self.view().ask(query, reply);
    }

    fn query_at(&self, query: &[u8], now: LogTime, reply: &mut Vec<u8>) {
        View { store: self, now: self.now.at(now) }.ask(query, reply);
    }

    fn advance(&mut self, at: Applied) {
        self.now.time = at.time;
        self.remove_due();
        self.follow_wall();
    }

    fn on_wall_time(&mut self, at: Applied, wall: u64) {
        self.logged_ahead = at.time.to_wall(wall);
        self.follow_wall();
    }

    fn next_due(&self) -> Option<LogTime> {
        self.deadlines.first(self.now).map(|(deadline, _)| deadline.over_at(self.now))
    }

    fn is_due(&self, query: &[u8], now: LogTime) -> bool {
        let due = self.next_due().is_some_and(|due| due <= now);
        let now = self.now.at(now);
        due && commands::keys_of(query).is_none_or(|mut keys| {
            keys.any(|key| self.pair(key).is_some_and(|pair| is_due(pair, now)))
        })
    }

    fn may_change(&self, command: &[u8], query: &[u8]) -> bool {
        commands::may_share_keys(command, query)
    }

    fn fresh(&self) -> Store {
        Store::new()
    }

    fn snapshot(&mut self) -> Box<dyn Chunks> {
        Box::new(StoreChunks::of(self))
    }

    fn restore(&mut self, chunk: &[u8]) -> Result<(), Unreadable> {
        chunks::read(self, chunk).ok_or(Unreadable("a chunk of a store"))
    }

    /// Visits every pair. Their digests are added, so their order does not matter.
    fn digest(&self) -> u64 {
        let pairs = self.pairs.iter().map(Pair::digest).fold(0, u64::wrapping_add);
        let all = pair::fold(pairs.wrapping_add(self.removals.digest()), self.revision);
        match (self.now.ahead.unwrap_or(0), self.logged_ahead) {
            (0, 0) => all,
            (ahead, told) => pair::fold(pair::fold(all, ahead as u64), told as u64),
        }
    }
}

/// Returns the command that `request` names, and its arguments. Appends an error and returns `None`
/// if the request cannot be executed.
fn parse_command<'a>(
    request: &'a [u8],
    reply: &mut Vec<u8>,
) -> Option<(&'static Command, Arguments<'a>)> {
    let Some(mut arguments) = Arguments::decode(request) else {
        reply::error(reply, "ERR the request is not a list of arguments");
        return None;
    };
    let Some(command) = arguments.clone().next().and_then(commands::find) else {
        reply::unknown_command(reply, arguments);
        return None;
    };
    if !command.takes(arguments.len()) {
        reply::wrong_arity(reply, command.name);
        return None;
    }
    arguments.next();
    Some((command, arguments))
}
