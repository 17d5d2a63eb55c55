//! Encodes the effects of a request for one replica, as commands that depend on neither randomness
//! nor a clock. They are passed to the replica's output buffer together, once the request can no
//! longer be rolled back.

use std::sync::Arc;

use crate::events::replica_output::{CloseReason, ReplicaOutput};
use crate::keyspace::pair::Pair;
use crate::memory::deadline::{Clock, Deadline};
use crate::protocol::reply;
use crate::scripts::libraries::{Libraries, Library};
use crate::types::expiring_hash::on_wall;
use crate::types::export_target::{Target, Unsupported};

/// The buffer capacity that is kept for the next request, in bytes.
const RETAINED_CAPACITY: usize = 16 << 10;

/// The state that a store keeps for the Redis replicas of its node. It is node-local.
#[derive(Debug, Default)]
pub struct Effects {
    pub writers: Vec<ReplicaWriter>,
    /// The keys, with their databases, whose changes are not written yet.
    pub changed: Vec<(u8, Box<[u8]>)>,
}

/// Collects the effects of the current request for one replica's output buffer.
#[derive(Debug)]
pub struct ReplicaWriter {
    outlet: Arc<ReplicaOutput>,
    /// The time of the current request.
    pub now: Clock,
    /// The database of the next effect.
    pub(super) database: u8,
    /// The [wall-clock offset](Clock::wall_offset_millis) with which the replica's deadlines were
    /// computed.
    pub(super) lead: i64,
    /// The libraries that the replica has received.
    libraries: Libraries,
    bytes: Vec<u8>,
    written: Written,
}

/// A position in a writer's output, to which a rollback returns.
pub(super) struct Position(usize, Written);

#[derive(Clone, Debug, Default)]
struct Written {
    commands: usize,
    selected: Option<u8>,
    close_reason: Option<CloseReason>,
}

/// Returns a deadline in milliseconds since the UNIX epoch. It is at least 1, because 0 means no
/// deadline to `RESTORE`.
pub fn unix_millis(deadline: Deadline, now: Clock) -> i64 {
    deadline.moment().on_wall(now).max(1)
}

/// Appends the number of a type and the value, as [`Target::dump`] does.
pub fn dump(pair: &Pair, target: Target, now: Clock, payload: &mut Vec<u8>) {
    match pair.full_value() {
        Some(value) => target.dump(value, now, payload),
        None => pair.value().dump(now, payload),
    }
}

impl ReplicaWriter {
    pub fn new(outlet: Arc<ReplicaOutput>, now: Clock, libraries: Libraries) -> ReplicaWriter {
        let (bytes, written) = Default::default();
        ReplicaWriter {
            outlet,
            now,
            database: 0,
            lead: now.wall_offset_millis(),
            libraries,
            bytes,
            written,
        }
    }

    pub fn target(&self) -> Target {
        self.outlet.terms.target
    }

    /// Writes a command.
    pub fn put(&mut self, words: &[&[u8]]) {
        let size = self.bytes.len() + words.iter().map(|word| word.len()).sum::<usize>();
        if size > self.outlet.terms.max_buffered_bytes {
            return self.close(CloseReason::Full);
        }
        if self.written.selected.replace(self.database) != Some(self.database) {
            reply::request(&mut self.bytes, &[b"SELECT", self.database.to_string().as_bytes()]);
        }
        reply::request(&mut self.bytes, words);
        self.written.commands += 1;
    }

    /// Writes a command that ends with a list, unless that is empty.
    pub fn put_list<'a>(&mut self, head: &[&'a [u8]], list: impl IntoIterator<Item = &'a [u8]>) {
        let words = Vec::from_iter(head.iter().copied().chain(list));
        if words.len() > head.len() {
            self.put(&words);
        }
    }

    /// Writes a command that sets the key's full value and deadline, or `DEL` if the key is absent.
    pub(super) fn put_full_value(&mut self, key: &[u8], pair: Option<&Pair>) {
        let Some(pair) = pair else { return self.put(&[b"DEL", key]) };
        let until = pair.deadline().map(|deadline| unix_millis(deadline, self.now).to_string());
        match (pair.as_string(), until.as_ref().map(String::as_bytes)) {
            (Some(string), None) => self.put(&[b"SET", key, string]),
            (Some(string), Some(until)) => self.put(&[b"SET", key, string, b"PXAT", until]),
            (None, until) => {
                if pair.expiring_hash().is_some() {
                    self.check_field_deadline_support(key);
                }
                let mut payload = Vec::new();
                dump(pair, self.target(), self.now, &mut payload);
                if payload.is_empty() {
                    return self.put(&[b"DEL", key]);
                }
                self.target().seal(&mut payload);
                let until = until.unwrap_or(b"0");
                self.put(&[b"RESTORE", key, until, &payload, b"REPLACE", b"ABSTTL"]);
            }
        }
    }

    /// Writes the current values and deadlines of some hash fields. `HSET` also removes their old
    /// deadlines.
    pub(super) fn put_fields(&mut self, pair: &Pair, fields: &[&[u8]]) {
        let fields = fields.iter().copied();
        let (key, expiring) = (pair.key(), pair.expiring_hash());
        let hash = pair.collection().or(expiring.map(|hash| &hash.fields));
        let value = |field: &[u8]| hash.and_then(|hash| hash.value(field));
        let pairs = fields.clone().filter_map(|field| Some([field, value(field)?]));
        self.put_list(&[b"HSET", key], pairs.flatten());
        self.put_list(&[b"HDEL", key], fields.clone().filter(|field| value(field).is_none()));
        for field in fields {
            if let Some(deadline) = expiring.and_then(|hash| hash.deadline(field))
                && self.check_field_deadline_support(key)
            {
                let until = on_wall(deadline, self.now).to_string();
                self.put(&[b"HPEXPIREAT", key, until.as_bytes(), b"FIELDS", b"1", field]);
            }
        }
    }

    fn check_field_deadline_support(&mut self, key: &[u8]) -> bool {
        if !self.target().has_field_deadlines() {
            self.reject_unsupported(Unsupported::FieldDeadlines(self.database, key.into()));
        }
        self.target().has_field_deadlines()
    }

    /// Writes the commands that bring the replica's function libraries up to date.
    pub(super) fn put_libraries(&mut self, libraries: &Libraries) {
        let addresses = |all: &Libraries| Vec::from_iter(all.all().map(std::ptr::from_ref));
        if libraries.all().map(std::ptr::from_ref).eq(self.libraries.all().map(std::ptr::from_ref))
        {
            return;
        }
        let told = std::mem::replace(&mut self.libraries, libraries.clone());
        let (old, new) = (addresses(&told), addresses(libraries));
        let is_among = |all: &[_], library: &Library| all.contains(&std::ptr::from_ref(library));
        let mut added = libraries.all().filter(|library| !is_among(&old, library));
        if !self.target().has_functions() {
            added
                .next()
                .inspect(|it| self.reject_unsupported(Unsupported::Library(it.name.clone())));
            return;
        }
        for gone in told.all().filter(|library| !is_among(&new, library)) {
            self.put(&[b"FUNCTION", b"DELETE", gone.name.as_bytes()]);
        }
        added.for_each(|library| self.put(&[b"FUNCTION", b"LOAD", &library.source.text]));
    }

    fn reject_unsupported(&mut self, what: Unsupported) {
        if !self.outlet.terms.skips_unsupported {
            self.close(CloseReason::Unsupported(what));
        }
    }

    /// Closes the output buffer at the end of the request, unless the request is rolled back.
    pub(super) fn close(&mut self, why: CloseReason) {
        self.written.close_reason.get_or_insert(why);
    }

    pub(super) fn position(&self) -> Position {
        Position(self.bytes.len(), self.written.clone())
    }

    pub(super) fn truncate(&mut self, Position(length, written): Position) {
        self.bytes.truncate(length);
        self.written = written;
    }

    /// Passes the request's effects to the output buffer as one atomic unit. Returns whether the
    /// buffer is still open.
    pub(super) fn flush(&mut self) -> bool {
        if let Some(why) = self.written.close_reason.take() {
            self.outlet.close(why);
        }
        let is_open = match std::mem::take(&mut self.written.commands) {
            0 | 1 => self.outlet.push(&[&self.bytes]),
            _ => {
                self.outlet.push(&[b"*1\r\n$5\r\nMULTI\r\n", &self.bytes, b"*1\r\n$4\r\nEXEC\r\n"])
            }
        };
        self.bytes.clear();
        self.bytes.shrink_to(RETAINED_CAPACITY);
        is_open
    }
}
