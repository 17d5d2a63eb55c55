//! The key-value store: the state machine that the program `raft` replicates. Commands and queries
//! are lists of arguments ([`arguments`]), replies are RESP ([`reply`]). Nothing may depend on a
//! clock, on random numbers or on the size of a hash table, or the replicas would diverge.
//!
//! - [`arguments`], [`scope`]: encoding of requests in the log;
//! - `command`: a row in a table of commands; [`commands`]: all commands by name;
//! - `strings`, `ranges`, `bits`, `bitfield`, `floats`, `lcs`: commands on strings;
//! - `hashes`, `lists`, `sets`, `sorted_sets`, `sort`, `geo`, `hyperloglog`: commands on these;
//!   `elements`, `algebra`, `scores`, `draws`, `work`: what they share;
//! - `collection`: the four types in memory; `typed`: a key's value as one of them;
//! - `keys`, `expiry`, `scan`, `serialized`, [`databases`]: commands on keys of any type;
//! - [`users`], [`categories`]: who may run which commands;
//! - `view`: the store as seen at a moment;
//! - `deadline`: deadlines of keys, by log time or wall clocks;
//! - [`reply`]: replies, with the error messages of Redis;
//! - `scripts`: Lua scripts and functions;
//! - [`transactions`]: several commands as one, and the versions of watched keys;
//! - `database`, [`table`], `hasher`: the hash tables, which can be copied for snapshots while
//!   they change; `prefetch`: reads their memory for several commands at once;
//! - `pair`: a key with its value; `removals`: versions of removed keys; `chunks`:
//!   snapshots; [`dump`]: the store as Redis commands; [`glob`]: patterns of `KEYS`.

mod algebra;
pub mod arguments;
mod bitfield;
mod bits;
pub mod categories;
mod chunks;
mod collection;
mod command;
pub mod commands;
mod database;
pub mod databases;
mod deadline;
mod draws;
pub mod dump;
mod elements;
mod expiry;
mod floats;
mod geo;
pub mod glob;
mod hasher;
mod hashes;
mod hyperloglog;
mod keys;
mod lcs;
mod lists;
mod pair;
mod prefetch;
mod ranges;
mod removals;
pub mod reply;
mod scan;
pub mod scope;
mod scores;
mod scripts;
mod serialized;
mod sets;
mod sort;
mod sorted_sets;
mod strings;
pub mod table;
mod thin;
pub mod transactions;
mod typed;
pub mod users;
mod view;
mod work;

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use machine::{Applied, Chunks, StateMachine, Unreadable};
use messages::{Level, LogTime};

use arguments::Arguments;
use chunks::StoreChunks;
use commands::{Action, Command};
use database::Database;
use deadline::{Clock, Deadline, Deadlines};
use draws::Draws;
use hasher::Hasher;
use pair::Pair;
use removals::Removals;
use scope::Scope;
use scripts::Scripts;
use transactions::Transaction;
use users::Users;
use users::mirror::{self, Mirror};
use view::View;

/// Maximum size of a string, in bytes. It decides what a command does, so it changes only with the level.
pub const MAX_VALUE: usize = 64 << 20;
/// The same below [`Level::EIGHTH`].
const FIRST_MAX_VALUE: usize = 4 << 20;

/// Maximum size of the reply to one query, in bytes: `MGET` of one long value ten thousand times is
/// refused. Once the replies to a pipeline exceed this, further queries in it are refused, too.
pub const MAX_REPLY: usize = 64 << 20;

/// Maximum number of expired keys that one log entry removes.
pub const EXPIRED_AN_ENTRY: usize = 64;

/// Keys and their values. A key whose deadline has passed by the log's time counts as absent, even
/// if it is not removed yet; only [`len`](Store::len) still counts it.
#[derive(Debug, Default)]
pub struct Store {
    /// The databases up to the highest that was used.
    databases: Vec<Database>,
    scripts: Scripts,
    /// The scope of the command that is being applied.
    scope: Scope,
    /// Below [`Level::EIGHTH`], each node has a hasher of its own, and so its own order of keys.
    hasher: Hasher,
    users: Arc<Users>,
    /// Shows the users to this node's server.
    mirror: Mirror,
    /// The level by whose rules commands are applied.
    level: Level,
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
    draws: Draws,
    /// The [`work`] of commands, until a script pays for it.
    work: AtomicUsize,
}

impl Store {
    /// A store without keys.
    pub fn new() -> Store {
        Store::default()
    }

    /// Number of keys in all databases, including expired ones that no entry has removed yet.
    pub fn len(&self) -> usize {
        self.databases.iter().map(|database| database.pairs.len()).sum()
    }

    /// Returns whether the store has no keys.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Removes all keys that do not match a pattern of `KEYS`.
    pub fn keep_only(&mut self, pattern: &[u8]) {
        self.in_each_database(|store| {
            let keys = store.database().pairs.iter().map(Pair::key);
            let others: Vec<Vec<u8>> =
                keys.filter(|key| !glob::matches(pattern, key)).map(<[u8]>::to_vec).collect();
            for key in others {
                store.remove(&key);
            }
        });
    }

    /// The selected database at the time of the last entry, as commands see it.
    fn view(&self) -> View<'_> {
        View { store: self, scope: self.scope, now: self.now }
    }

    /// The selected database, for a change.
    fn database(&mut self) -> &mut Database {
        let number = usize::from(self.scope.database);
        if number >= self.databases.len() {
            self.databases.resize_with(number + 1, Database::default);
        }
        &mut self.databases[number]
    }

    /// Does something while another database is selected.
    fn in_database<T>(&mut self, number: u8, act: impl FnOnce(&mut Store) -> T) -> T {
        let selected = std::mem::replace(&mut self.scope.database, number);
        let result = act(self);
        self.scope.database = selected;
        result
    }

    fn in_each_database(&mut self, act: impl Fn(&mut Store)) {
        (0..self.databases.len() as u8).for_each(|number| self.in_database(number, &act));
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

    /// Changes the pair of `key`, or a new one with an empty string.
    fn change(&mut self, key: &[u8], change: impl FnOnce(&mut Pair)) {
        self.write(key, None, change);
    }

    /// Gives `key` a new string, if there is one, and then changes its pair. All changes of pairs go
    /// through here or [`edit`](Store::edit), since these update deadlines and versions.
    fn write(&mut self, key: &[u8], string: Option<&[u8]>, change: impl FnOnce(&mut Pair)) {
        let Store { hasher, now, revision, .. } = *self;
        let Database { pairs, deadlines, .. } = self.database();
        let new = || Pair::new(key, string.unwrap_or_default());
        let hash = hasher.hash(key);
        let mut before = None;
        let pair = match pairs.find_mut(hash, |pair| pair.key() == key) {
            Some(pair) => {
                before = pair.deadline();
                if is_due(pair, now) {
                    *pair = new();
                } else if let Some(string) = string {
                    pair.set(string);
                }
                pair
            }
            None => pairs.insert(hash, new(), |pair| hasher.hash(pair.key())),
        };
        change(pair);
        pair.version = revision;
        deadlines.change(key, before, pair.deadline());
    }

    /// Sets the string of `key`. If the deadline has already passed, the key is removed at once,
    /// but counts as changed for `WATCH`.
    fn set(&mut self, key: &[u8], string: &[u8], lifetime: Lifetime) {
        self.write(key, Some(string), |pair| match lifetime {
            Lifetime::Endless => pair.set_deadline(None),
            Lifetime::AsBefore => {}
            Lifetime::Until(deadline) => pair.set_deadline(Some(deadline)),
        });
        if matches!(lifetime, Lifetime::Until(deadline) if deadline.is_over(self.now)) {
            self.remove(key);
        }
    }

    /// Gives `key` the value and the deadline of another pair.
    fn set_like(&mut self, key: &[u8], other: &Pair) {
        match other.collection() {
            Some(all) => _ = self.set_collection(key, all.renamed(key), other.deadline()),
            None => {
                self.write(key, Some(other.string()), |pair| pair.set_deadline(other.deadline()))
            }
        }
    }

    /// Removes a key. Returns its pair, unless that had expired.
    fn remove(&mut self, key: &[u8]) -> Option<Pair> {
        let hasher = self.hasher;
        let Database { pairs, deadlines, .. } = self.database();
        let is_it = |pair: &Pair| pair.key() == key;
        let pair = pairs.remove(hasher.hash(key), is_it, |pair| hasher.hash(pair.key()))?;
        deadlines.change(key, pair.deadline(), None);
        self.removals.note(&pair);
        (!is_due(&pair, self.now)).then_some(pair)
    }

    /// Returns the deadline that passes first, with its database and its key.
    fn first_deadline(&self) -> Option<(Deadline, u8, &[u8])> {
        let expiring =
            self.databases.iter().zip(0..).filter(|(each, _)| each.deadlines.count() > 0);
        let firsts = expiring.filter_map(|(database, number)| {
            let (deadline, key) = database.deadlines.first(self.now)?;
            Some((deadline, number, key))
        });
        firsts.min_by_key(|(deadline, ..)| deadline.over_at(self.now))
    }

    /// Removes up to [`EXPIRED_AN_ENTRY`] expired keys, the same ones on every node.
    fn remove_due(&mut self) {
        for _ in 0..EXPIRED_AN_ENTRY {
            let Some((deadline, database, key)) = self.first_deadline() else { return };
            if !deadline.is_over(self.now) {
                return;
            }
            let key = key.to_vec();
            self.in_database(database, |store| store.remove(&key));
        }
    }

    /// Adopts the wall clocks' time as the log recorded it last. If they were set back, it waits
    /// until all expired keys are removed, so that none comes back.
    fn follow_wall(&mut self) {
        let Some(ahead) = self.now.ahead else { return };
        let is_behind = |database: &Database| database.deadlines.is_behind_wall(self.now);
        if self.logged_ahead > ahead || !self.databases.iter().any(is_behind) {
            self.now.ahead = Some(self.logged_ahead);
        }
    }

    /// Gives all nodes the same order of keys, once, at the entry that raises the level. Outsiders do
    /// not know its microsecond.
    fn agree_on_hasher(&mut self, at: Applied) {
        if self.level >= Level::EIGHTH && self.hasher.replicated_seed().is_none() {
            self.hasher = Hasher::replicated(pair::fold(at.time.0, at.revision()));
            self.databases.iter_mut().for_each(|database| database.rehash(self.hasher));
        }
    }

    /// Removes all keys of the selected database.
    fn clear(&mut self) {
        self.database().deadlines = Deadlines::default();
        let pairs = std::mem::take(&mut self.database().pairs);
        pairs.iter().for_each(|pair| self.removals.note(pair));
    }

    /// Returns the scope and the arguments of a request. Appends an error and returns `None` if the
    /// bytes are none.
    #[inline]
    fn decode<'a>(&self, bytes: &'a [u8], reply: &mut Vec<u8>) -> Option<(Scope, Arguments<'a>)> {
        let Some(request) = Arguments::decode(bytes) else {
            reply::error(reply, "ERR the request is not a list of arguments");
            return None;
        };
        let mut within = request.clone();
        let scope =
            Scope::take(&mut within).filter(|scope| self.level >= scope.level.max(Level::EIGHTH));
        Some(scope.map_or((Scope::default(), request), |scope| (scope, within)))
    }

    /// Executes one command in the present scope.
    fn execute(&mut self, request: Arguments, reply: &mut Vec<u8>) {
        if let Some((command, mut arguments)) = self.command(request, reply) {
            self.run(command, &mut arguments, reply);
        }
    }

    /// Executes a command with the arguments after its name.
    fn run(&mut self, command: &Command, arguments: &mut Arguments, reply: &mut Vec<u8>) {
        match command.action {
            Action::Write(handler) => match self.view().check(command, arguments) {
                Ok(()) => {
                    let was_writing = std::mem::replace(&mut self.draws.is_writing, true);
                    handler(self, arguments, reply);
                    self.draws.is_writing = was_writing;
                }
                Err(denial) => denial.put(reply),
            },
            Action::Read(_) => self.view().run(command, arguments, reply),
        }
    }

    /// Returns the command that `request` names at this level, and its arguments. Appends an error and
    /// returns `None` if the request cannot be executed.
    #[inline]
    fn command<'a>(
        &self,
        request: Arguments<'a>,
        reply: &mut Vec<u8>,
    ) -> Option<(&'static Command, Arguments<'a>)> {
        let resolved = commands::resolve(request.clone(), self.level);
        resolved.map_err(|invalid| invalid.put(request, reply)).ok()
    }
}

fn is_due(pair: &Pair, now: Clock) -> bool {
    pair.deadline().is_some_and(|deadline| deadline.is_over(now))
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
        let Some((scope, request)) = self.decode(command, reply) else { return };
        self.scope = scope;
        self.draws = Draws::default();
        users::owner::put(self.view(), reply);
        match Transaction::of(&request) {
            Some(transaction) => {
                self.scripts.allowance.is_in_transaction = true;
                transaction.apply(self, reply);
                self.scripts.allowance.is_in_transaction = false;
            }
            None => self.execute(request, reply),
        }
        self.scope = Scope::default();
    }

    fn on_recovered(&self, command: &[u8]) {
        self.mirror.presume(command);
    }

    fn raise_level(&mut self, level: Level) {
        self.level = level;
        self.mirror.on_level(level);
        if level >= Level::SECOND {
            self.now.ahead.get_or_insert(0);
        }
    }

    fn prefetch(&self, commands: &[&[u8]]) {
        prefetch::first_keys(self.view(), commands);
    }

    fn query(&self, query: &[u8], reply: &mut Vec<u8>) {
        self.view().ask(query, reply);
    }

    fn query_at(&self, query: &[u8], now: LogTime, reply: &mut Vec<u8>) {
        View { now: self.now.at(now), ..self.view() }.ask(query, reply);
    }

    fn advance(&mut self, at: Applied) {
        self.now.time = at.time;
        self.agree_on_hasher(at);
        self.remove_due();
        self.follow_wall();
        self.scripts.allowance.begin_entry();
    }

    fn on_wall_time(&mut self, at: Applied, wall: u64) {
        self.logged_ahead = at.time.to_wall(wall);
        self.follow_wall();
    }

    fn next_due(&self) -> Option<LogTime> {
        self.first_deadline().map(|(deadline, ..)| deadline.over_at(self.now))
    }

    fn is_due(&self, query: &[u8], now: LogTime) -> bool {
        let due = self.next_due().is_some_and(|due| due <= now) && !mirror::is_question(query);
        let now = self.now.at(now);
        due && commands::keys_of(query).is_none_or(|mut keys| {
            let scope = Scope::take(&mut Arguments::again(query)).unwrap_or_default();
            let view = View { scope, ..self.view() };
            keys.any(|key| view.pair(key).is_some_and(|pair| is_due(pair, now)))
        })
    }

    fn may_change(&self, command: &[u8], query: &[u8]) -> bool {
        commands::may_share_keys(command, query)
    }

    fn fresh(&self) -> Store {
        Store::mirrored(self.mirror.clone())
    }

    fn snapshot(&mut self) -> Box<dyn Chunks> {
        Box::new(StoreChunks::of(self))
    }

    fn restore(&mut self, chunk: &[u8]) -> Result<(), Unreadable> {
        chunks::read(self, chunk).ok_or(Unreadable("a chunk of a store"))
    }

    /// Visits every pair.
    fn digest(&self) -> u64 {
        let databases = self.databases.iter().enumerate().map(|(number, each)| each.digest(number));
        let pairs = databases.chain(self.hasher.replicated_seed()).fold(0, u64::wrapping_add);
        let pairs = pairs.wrapping_add(self.users.digest());
        let all = pair::fold(pairs.wrapping_add(self.removals.digest()), self.revision);
        let all = all.wrapping_add(self.scripts.digest());
        match (self.now.ahead.unwrap_or(0), self.logged_ahead) {
            (0, 0) => all,
            (ahead, told) => pair::fold(pair::fold(all, ahead as u64), told as u64),
        }
    }
}
