//! Sends key changes to the Redis replicas of this node. Every changed key is put on a list. The
//! code that changed it may describe the change as a short command. Otherwise the key's full value
//! is sent, so no change can be missed.
//!
//! Nothing here is replicated state, so it must never charge the meter or count as a read. Without
//! replicas, a change only checks a flag.

use crate::events::replica_output::{CloseReason, ReplicaOutput};
use crate::keyspace::database::Database;
use crate::keyspace::pair::Pair;
use crate::keyspace::replica_writer::{ReplicaWriter, unix_millis};
use crate::keyspace::store::Store;
use crate::protocol::arguments::Arguments;
use crate::types::export_target::Target;

/// Milliseconds by which the wall clocks may drift from the log time before a replica must receive
/// all deadlines again.
const MAX_CLOCK_DRIFT_MILLIS: u64 = 1000;

/// How the effect of a command is sent to replicas.
pub enum ReplicaEffect<'a> {
    /// Send this command, if any key has changed.
    Verbatim(&'a str, Arguments<'a>),
    /// Send the current state of these hash fields. No other field has changed.
    Fields(&'a [u8], Arguments<'a>),
    /// Send this command, which changes no key, to replicas of at least this version.
    Message(&'a str, Arguments<'a>, Target),
}

/// Command arguments that are saved for replicas. They are opaque, because they are empty on a node
/// without replicas, and so handlers must not depend on them.
pub struct ReplicatedWords(Vec<Box<[u8]>>);

impl Store {
    #[inline]
    pub(super) fn has_replicas(&self) -> bool {
        !self.local.effects.writers.is_empty()
    }

    /// Returns the pair of a key even if it has expired, since a replica still has it then.
    fn stored(&self, key: &[u8]) -> Option<&Pair> {
        self.view().database().pairs.find(self.state.hasher.hash(key), |pair| pair.key() == key)
    }

    /// Calls `write` for each replica, with the selected database and the current time set.
    #[cold]
    fn write_to_replicas(&mut self, write: impl Fn(&mut ReplicaWriter, &Store)) {
        let mut writers = std::mem::take(&mut self.local.effects.writers);
        for writer in &mut writers {
            (writer.now, writer.database) = (self.state.now, self.request.scope.database);
            write(writer, self);
        }
        self.local.effects.writers = writers;
    }

    /// Writes one command, if there are replicas.
    #[inline]
    pub(super) fn send_command(&mut self, words: &[&[u8]]) {
        if self.has_replicas() {
            self.write_to_replicas(|writer, _| writer.put(words));
        }
    }

    /// Attaches a replica if this node has the output buffer that `ticket` identifies, and `fill`
    /// returns true for that buffer.
    pub(crate) fn attach_replica(
        &mut self,
        ticket: u64,
        fill: fn(&mut Store, &ReplicaOutput) -> bool,
    ) {
        if let Some(outlet) = self.local.events.outlet(ticket).filter(|it| fill(self, it)) {
            let libraries = self.state.scripts.libraries.clone();
            self.local.effects.writers.push(ReplicaWriter::new(outlet, self.state.now, libraries));
        }
    }

    /// Sends the effect of a command to replicas. `describe` runs only if there are any.
    #[inline]
    pub(crate) fn replicate_command<'a>(
        &mut self,
        describe: impl Fn() -> Option<ReplicaEffect<'a>>,
    ) {
        if let Some(statement) = self.has_replicas().then(describe).flatten() {
            self.send_effect(statement);
        }
    }

    #[cold]
    fn send_effect(&mut self, statement: ReplicaEffect) {
        let (name, arguments, oldest) = match statement {
            ReplicaEffect::Fields(key, fields) => return self.replicate_fields(key, fields),
            ReplicaEffect::Message(name, arguments, oldest) => (name, arguments, oldest),
            ReplicaEffect::Verbatim(..) if self.local.effects.changed.is_empty() => return,
            ReplicaEffect::Verbatim(name, arguments) => (name, arguments, Target::Redis62),
        };
        self.local.effects.changed.clear();
        let (name, arguments) = (name.to_uppercase(), arguments.map(|word| word as &[u8]));
        let words = Vec::from_iter(name.split('|').map(str::as_bytes).chain(arguments));
        self.write_to_replicas(|writer, _| {
            if writer.target() >= oldest {
                writer.put(&words);
            }
        });
    }

    /// Saves arguments that a handler needs only to describe its change to replicas.
    pub(crate) fn for_replicas<'a>(
        &self,
        words: impl Iterator<Item = &'a [u8]>,
    ) -> ReplicatedWords {
        ReplicatedWords(words.take_while(|_| self.has_replicas()).map(Box::from).collect())
    }

    /// Replicates the last change of a key as the command `name key words...`.
    pub(crate) fn replicate_words(
        &mut self,
        name: &[u8],
        key: &[u8],
        ReplicatedWords(words): &ReplicatedWords,
    ) {
        self.replicate_change(key, |writer, _| {
            writer.put_list(&[name, key], words.iter().map(|it| &**it))
        });
    }

    /// Replicates the change that was just made to a key as the commands that `write` produces.
    /// Does nothing if there was no change, or if the key is gone.
    #[inline]
    pub(crate) fn replicate_change(
        &mut self,
        key: &[u8],
        write: impl Fn(&mut ReplicaWriter, &Pair),
    ) {
        if self.has_replicas() && self.take_last_change(key) {
            self.write_to_replicas(|writer, store| {
                store.stored(key).into_iter().for_each(|it| write(writer, it))
            });
        }
    }

    #[cold]
    fn take_last_change(&mut self, key: &[u8]) -> bool {
        let (database, is_there) = (self.request.scope.database, self.stored(key).is_some());
        let is_match =
            |last: &mut (u8, Box<[u8]>)| is_there && (last.0, &*last.1) == (database, key);
        self.local.effects.changed.pop_if(is_match).is_some()
    }

    #[cold]
    pub(super) fn mark_changed_for_replicas(&mut self, key: &[u8]) {
        self.local.effects.changed.push((self.request.scope.database, key.into()));
    }

    /// Replicates a write of `bytes` into a string. If `bytes` is empty, the string can only have
    /// been extended.
    pub(super) fn replicate_string_range(&mut self, key: &[u8], offset: usize, bytes: &[u8]) {
        self.replicate_change(key, |writer, pair| {
            let start = offset.saturating_sub(bytes.is_empty().into());
            match pair.as_string().and_then(|string| string.get(start..offset + bytes.len())) {
                Some([]) | None => writer.put(&[b"APPEND", key, b""]),
                Some(part) => writer.put(&[b"SETRANGE", key, start.to_string().as_bytes(), part]),
            }
        });
    }

    pub(super) fn replicate_deadline(&mut self, key: &[u8]) {
        self.replicate_change(key, |writer, pair| match pair.deadline() {
            Some(it) => {
                writer.put(&[b"PEXPIREAT", key, unix_millis(it, writer.now).to_string().as_bytes()])
            }
            None => writer.put(&[b"PERSIST", key]),
        });
    }

    /// Replicates a change that affects only these fields of a hash.
    #[inline]
    pub(crate) fn replicate_fields<'a>(
        &mut self,
        key: &[u8],
        fields: impl Iterator<Item = &'a [u8]> + Clone,
    ) {
        self.replicate_change(key, |writer, pair| {
            writer.put_fields(pair, &Vec::from_iter(fields.clone()))
        });
    }

    /// Sends the full value of each changed key for which no shorter command was sent.
    #[inline]
    pub(crate) fn send_changes_to_redis_replicas(&mut self) {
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
                store.write_to_replicas(|writer, store| {
                    writer.put_full_value(&key, store.stored(&key))
                });
            });
        }
    }

    /// Flushes the effects to replicas after a request, or after an entry's own expiry and
    /// eviction.
    #[inline]
    pub(crate) fn end_effects(&mut self) {
        if self.has_replicas() {
            self.flush_effects();
        }
    }

    #[cold]
    fn flush_effects(&mut self) {
        self.send_changes_to_redis_replicas();
        self.write_to_replicas(|writer, store| {
            if store.state.link.status.is_partial {
                writer.close(CloseReason::Loading);
            }
            writer.put_libraries(&store.state.scripts.libraries);
            let expires = |it: &Database| it.deadlines.count() + it.field_deadlines.count() > 0;
            if writer.lead.abs_diff(store.state.now.wall_offset_millis()) > MAX_CLOCK_DRIFT_MILLIS {
                writer.lead = store.state.now.wall_offset_millis();
                if store.state.databases.iter().any(expires) {
                    writer.close(CloseReason::ClocksMoved);
                }
            }
        });
        self.local.effects.writers.retain_mut(ReplicaWriter::flush);
    }
}
