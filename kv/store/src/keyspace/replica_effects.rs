//! Tells the replicas of this node how keys change. Every change of a key is listed; whoever made it
//! may state it briefly, and else all that the key holds goes out. So none can be missed.
//!
//! Nothing here is replicated state, so it must never touch the meter or count as a read. While
//! there is no replica, a change pays for no more than a flag.

use crate::events::replica_output::{CloseReason, Outlet};
use crate::keyspace::database::Database;
use crate::keyspace::pair::Pair;
use crate::keyspace::replica_writer::{Tap, time_of};
use crate::keyspace::store::Store;
use crate::protocol::arguments::Arguments;
use crate::types::export_target::Target;

/// Milliseconds by which the wall clocks may move against the log time before a replica needs its
/// deadlines anew.
const MOST_DRIFT: u64 = 1000;

/// How replicas learn what a command has done.
pub enum Statement<'a> {
    /// By this command, if any key has changed.
    Verbatim(&'a str, Arguments<'a>),
    /// At most these fields of a hash have changed.
    Fields(&'a [u8], Arguments<'a>),
    /// By this command, which changes no key, from this version of Redis on.
    Message(&'a str, Arguments<'a>, Target),
}

/// Words for replicas. Opaque, since they are there only if this node has any.
pub struct ReplicatedWords(Vec<Box<[u8]>>);

impl Store {
    #[inline]
    pub(super) fn has_replicas(&self) -> bool {
        !self.local.effects.taps.is_empty()
    }

    /// Returns the pair of a key as a replica has it: also if it has expired.
    fn stored(&self, key: &[u8]) -> Option<&Pair> {
        self.view().database().pairs.find(self.state.hasher.hash(key), |pair| pair.key() == key)
    }

    /// Writes effects in the selected database, for each replica.
    #[cold]
    fn send_out(&mut self, write: impl Fn(&mut Tap, &Store)) {
        let mut taps = std::mem::take(&mut self.local.effects.taps);
        for tap in &mut taps {
            (tap.now, tap.database) = (self.state.now, self.request.scope.database);
            write(tap, self);
        }
        self.local.effects.taps = taps;
    }

    /// Writes one command, if there are replicas.
    #[inline]
    pub(super) fn send_command(&mut self, words: &[&[u8]]) {
        if self.has_replicas() {
            self.send_out(|tap, _| tap.put(words));
        }
    }

    /// Adds a replica if this node has the outlet with this ticket, and `fill` accepts it.
    pub(crate) fn open_tap(&mut self, ticket: u64, fill: fn(&mut Store, &Outlet) -> bool) {
        if let Some(outlet) = self.local.events.outlet(ticket).filter(|it| fill(self, it)) {
            let libraries = self.state.scripts.libraries.clone();
            self.local.effects.taps.push(Tap::new(outlet, self.state.now, libraries));
        }
    }

    /// States what a command has done. `describe` runs only if there are replicas.
    #[inline]
    pub(crate) fn state_command<'a>(&mut self, describe: impl Fn() -> Option<Statement<'a>>) {
        if let Some(statement) = self.has_replicas().then(describe).flatten() {
            self.send_statement(statement);
        }
    }

    #[cold]
    fn send_statement(&mut self, statement: Statement) {
        let (name, arguments, oldest) = match statement {
            Statement::Fields(key, fields) => return self.state_fields(key, fields),
            Statement::Message(name, arguments, oldest) => (name, arguments, oldest),
            Statement::Verbatim(..) if self.local.effects.changed.is_empty() => return,
            Statement::Verbatim(name, arguments) => (name, arguments, Target::Redis62),
        };
        self.local.effects.changed.clear();
        let (name, arguments) = (name.to_uppercase(), arguments.map(|word| word as &[u8]));
        let words = Vec::from_iter(name.split('|').map(str::as_bytes).chain(arguments));
        self.send_out(|tap, _| {
            if tap.target() >= oldest {
                tap.put(&words);
            }
        });
    }

    /// Prepares words that a handler needs only to state its change.
    pub(crate) fn for_replicas<'a>(
        &self,
        words: impl Iterator<Item = &'a [u8]>,
    ) -> ReplicatedWords {
        ReplicatedWords(words.take_while(|_| self.has_replicas()).map(Box::from).collect())
    }

    /// States the change of a key by a command that takes it and these words.
    pub(crate) fn state_words(
        &mut self,
        name: &[u8],
        key: &[u8],
        ReplicatedWords(words): &ReplicatedWords,
    ) {
        self.state_change(key, |tap, _| tap.put_list(&[name, key], words.iter().map(|it| &**it)));
    }

    /// States the change that was just made to a key. Does nothing if there was none, or if the key
    /// is gone.
    #[inline]
    pub(crate) fn state_change(&mut self, key: &[u8], write: impl Fn(&mut Tap, &Pair)) {
        if self.has_replicas() && self.strike_last_change(key) {
            self.send_out(|tap, store| store.stored(key).into_iter().for_each(|it| write(tap, it)));
        }
    }

    #[cold]
    fn strike_last_change(&mut self, key: &[u8]) -> bool {
        let (database, is_there) = (self.request.scope.database, self.stored(key).is_some());
        let is_it = |last: &mut (u8, Box<[u8]>)| is_there && (last.0, &*last.1) == (database, key);
        self.local.effects.changed.pop_if(is_it).is_some()
    }

    #[cold]
    pub(super) fn list_change(&mut self, key: &[u8]) {
        self.local.effects.changed.push((self.request.scope.database, key.into()));
    }

    /// States that bytes were written into a string. Without any, it may only have got longer.
    pub(super) fn state_part(&mut self, key: &[u8], offset: usize, bytes: &[u8]) {
        self.state_change(key, |tap, pair| {
            let start = offset.saturating_sub(bytes.is_empty().into());
            match pair.as_string().and_then(|string| string.get(start..offset + bytes.len())) {
                Some([]) | None => tap.put(&[b"APPEND", key, b""]),
                Some(part) => tap.put(&[b"SETRANGE", key, start.to_string().as_bytes(), part]),
            }
        });
    }

    pub(super) fn state_deadline(&mut self, key: &[u8]) {
        self.state_change(key, |tap, pair| match pair.deadline() {
            Some(it) => tap.put(&[b"PEXPIREAT", key, time_of(it, tap.now).to_string().as_bytes()]),
            None => tap.put(&[b"PERSIST", key]),
        });
    }

    /// States that at most these fields of a hash have changed.
    #[inline]
    pub(crate) fn state_fields<'a>(
        &mut self,
        key: &[u8],
        fields: impl Iterator<Item = &'a [u8]> + Clone,
    ) {
        self.state_change(key, |tap, pair| tap.put_fields(pair, &Vec::from_iter(fields.clone())));
    }

    /// Sends all of each key whose change nobody has stated.
    #[inline]
    pub(crate) fn send_unstated(&mut self) {
        if !self.local.effects.changed.is_empty() {
            self.send_changed_keys();
        }
    }

    #[cold]
    fn send_changed_keys(&mut self) {
        let mut changed = std::mem::take(&mut self.local.effects.changed);
        changed.sort_unstable();
        changed.dedup();
        for (database, key) in changed {
            self.in_database(database, |store| {
                store.send_out(|tap, store| tap.put_whole(&key, store.stored(&key)));
            });
        }
    }

    /// Ends a request, or what an entry does before its requests.
    #[inline]
    pub(crate) fn end_effects(&mut self) {
        if self.has_replicas() {
            self.flush_effects();
        }
    }

    #[cold]
    fn flush_effects(&mut self) {
        self.send_unstated();
        self.send_out(|tap, store| {
            if store.state.link.status.is_partial {
                tap.close(CloseReason::Loading);
            }
            tap.put_libraries(&store.state.scripts.libraries);
            let expires = |it: &Database| it.deadlines.count() + it.field_deadlines.count() > 0;
            if tap.lead.abs_diff(store.state.now.lead()) > MOST_DRIFT {
                tap.lead = store.state.now.lead();
                if store.state.databases.iter().any(expires) {
                    tap.close(CloseReason::ClocksMoved);
                }
            }
        });
        self.local.effects.taps.retain_mut(Tap::flush);
    }
}
