//! Sessions make a command take effect once, however often it is in the log, and let its client ask
//! for the outcome. The table is replicated state: it changes only as entries are applied. It must
//! never read a clock, and must not be asked whether a number was used before the log says so.
//!
//! A client opens a session and numbers its commands in it from one. A session remembers the 64
//! numbers up to the highest one seen: 1 ≤ `floor` ≤ `highest`, `highest - floor` < 64.
//!
//! | number | a command | its outcome |
//! |---|---|---|
//! | below the floor | never applied; may have been | unknown |
//! | seen before | gets its first reply again | applied |
//! | closed | never applied, and never was | not applied |
//! | unseen, up to the highest + 64 | applied; its reply is remembered | not applied: closes it |
//! | above that | refused, no effect | refused, no effect |
//!
//! A session ends when it is closed, when it was not used for [`Limits::idle`], or, the one unused
//! for longest first, when there are too many. Its outcomes are then unknown forever. Idle time is
//! log time as far as it passes within a term. Nothing counts between the last entry of a term and
//! the first of the next, so a step of the log's clock at an election ends no session.
//!
//! - [`answer`]: what a session answers, and its encoding;
//! - `slots`: what is remembered of each number; `chunks`: the table in a snapshot;
//! - `applied_batches`: which batches have taken effect, for those that several leaders got.

pub mod answer;
pub mod applied_batches;
mod chunks;
mod slots;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use messages::{BatchOrigin, Boot, CommandNumber, LogPosition, LogTime, NodeId, SessionId, Term};
use states::Micros;

pub use self::answer::SessionAnswer;
use self::applied_batches::AppliedBatches;
use self::slots::{Slot, Slots};

/// Number of command numbers that a session remembers, up to its highest. A new number may be at
/// most this much above the highest.
pub const WINDOW: u64 = 64;

/// Maximum size of a remembered reply, in bytes.
pub const MAX_REPLY_BYTES: usize = 4096;

/// Maximum size of a batch's replies, in bytes. Above it, further session commands are answered
/// `NotKept`; the limit is needed because reads, too, may be session commands. It does not affect
/// what the table remembers, which must be the same on all nodes, also on those where nobody waits
/// for replies.
const MAX_BATCH_REPLY_BYTES: usize = 64 << 20;

/// Maximum number of idle sessions that end with one entry.
const MAX_EXPIRED_PER_ENTRY: usize = 64;

/// Limits that decide when sessions end. They decide what a command does, so they must be the same
/// on every node of every version; only tests change the defaults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Time without use after which a session ends, in log time.
    pub idle: Micros,
    /// Maximum number of sessions.
    pub sessions: usize,
    /// Maximum size of the remembered replies that are longer than 22 bytes, in bytes. Everything
    /// else in a session takes less than 2 KiB.
    pub bytes: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { idle: Micros(3_600_000_000), sessions: 10_000, bytes: 64 << 20 }
    }
}

/// The table of all sessions.
#[derive(Debug, Default)]
pub struct Sessions {
    limits: Limits,
    clock: Clock,
    /// Sessions in the order of their ids, which is the order in which they were opened. Shared
    /// with snapshots that are being written.
    table: VecDeque<(SessionId, Arc<Session>)>,
    /// Cached index in `table` of the session used last; may be outdated. A batch often has many
    /// commands of one session.
    recent: usize,
    /// Sessions by the time of their last use, oldest first.
    by_use: BTreeSet<(u64, SessionId)>,
    /// Size of the remembered replies, as [`Limits::bytes`] counts it.
    bytes: usize,
    origins: AppliedBatches,
    /// The version of the application; zero until the log has stated one.
    version: u32,
}

/// The sessions' clock: log time, excluding its jumps between terms.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Clock {
    /// Microseconds that have passed within terms.
    passed: u64,
    /// Time of the last entry.
    time: LogTime,
    term: Term,
}

/// One session.
#[derive(Clone, Debug, Default)]
struct Session {
    /// Time of the last use, by [`Clock::passed`].
    used: u64,
    /// The highest number seen; zero before the first.
    highest: u64,
    /// The state of each command number from the lowest remembered to the highest.
    slots: Slots,
}

impl Sessions {
    /// Creates an empty table.
    pub fn new(limits: Limits) -> Sessions {
        Sessions { limits, ..Sessions::default() }
    }

    /// Returns an empty table with the same limits.
    pub fn fresh(&self) -> Sessions {
        Sessions::new(self.limits)
    }

    /// Returns the number of open sessions.
    pub fn len(&self) -> usize {
        self.table.len()
    }

    /// Returns whether no session is open.
    pub fn is_empty(&self) -> bool {
        self.table.is_empty()
    }

    /// Returns the size of the remembered replies, as [`Limits::bytes`] counts it.
    pub fn answer_bytes(&self) -> usize {
        self.bytes
    }

    /// Advances the time to that of a committed entry, before the entry is applied, and ends idle
    /// sessions.
    pub fn advance(&mut self, position: LogPosition, time: LogTime) {
        if position.term == self.clock.term {
            let since = time.0.saturating_sub(self.clock.time.0);
            self.clock.passed = self.clock.passed.saturating_add(since);
        }
        self.clock = Clock { time, term: position.term, ..self.clock };
        for _ in 0..MAX_EXPIRED_PER_ENTRY {
            match self.by_use.first() {
                Some(&(used, _)) if self.has_expired(used) => self.evict_least_recently_used(),
                _ => break,
            }
        }
    }

    /// Returns whether a batch takes effect. It does not if another copy of it has done so before.
    pub fn admit(&mut self, origin: &BatchOrigin) -> bool {
        self.origins.admit(origin)
    }

    /// Returns the newest incarnation of a node whose writes were applied.
    pub(crate) fn newest_incarnation(&self, node: NodeId) -> Option<Boot> {
        self.origins.newest_incarnation(node)
    }

    /// Returns the version of the application that the log has reached.
    pub fn version(&self) -> u32 {
        self.version.max(1)
    }

    /// Raises the version of the application, unless that version is higher already.
    pub fn raise_version(&mut self, version: u32) {
        self.version = self.version.max(version);
    }

    /// Opens the session `id` and appends the answer.
    pub fn open(&mut self, id: SessionId, reply: &mut Vec<u8>) {
        // Two sessions with one id would be indistinguishable, so an id that is taken is refused.
        let Err(place) = self.find(id) else { return SessionAnswer::NoSession.write(reply) };
        let used = self.clock.passed;
        self.table.insert(place, (id, Arc::new(Session { used, ..Session::default() })));
        self.by_use.insert((used, id));
        self.enforce_limits();
        SessionAnswer::Opened(id).write(reply);
    }

    /// Ends a session, whatever is under way in it, and appends the answer. Does nothing if the
    /// session has ended before or never existed.
    pub fn close(&mut self, id: SessionId, reply: &mut Vec<u8>) {
        if let Ok(place) = self.find(id) {
            self.by_use.remove(&(self.table[place].1.used, id));
            self.end(place);
        }
        SessionAnswer::Ended.write(reply);
    }

    /// Lets `apply` execute a command and append its reply, unless the command's number was seen
    /// before or is refused. Appends the answer.
    pub fn execute(
        &mut self,
        id: SessionId,
        number: CommandNumber,
        reply: &mut Vec<u8>,
        apply: impl FnOnce(&mut Vec<u8>),
    ) {
        let (slots, place) = match self.slots(id, number) {
            Ok(found) => found,
            Err(refusal) => return refusal.write(reply),
        };
        let slot = slots.get(place);
        if slot != Slot::Unseen {
            return slot.answer().write(reply);
        }
        let begin = reply.len();
        SessionAnswer::Reply(&[]).write(reply);
        let own = reply.len();
        if own > MAX_BATCH_REPLY_BYTES / 2 {
            // A machine may refuse to add to long replies, and only the node that answers has those
            // replies.
            let mut alone = Vec::new();
            apply(&mut alone);
            reply.append(&mut alone);
        } else {
            apply(reply);
        }
        let slot = Slot::of_answer(&reply[own..]);
        slots.fill(place, slot);
        self.bytes += slot.long_bytes();
        self.enforce_limits();
        if reply.len() > MAX_BATCH_REPLY_BYTES {
            reply.truncate(begin);
            SessionAnswer::NotKept.write(reply);
        }
    }

    /// Appends the outcome of a command. If the command was not applied, closes its number, so that
    /// it never will be.
    pub fn outcome(&mut self, id: SessionId, number: CommandNumber, reply: &mut Vec<u8>) {
        let (slots, place) = match self.slots(id, number) {
            Ok(found) => found,
            Err(refusal) => return refusal.write(reply),
        };
        if slots.get(place) == Slot::Unseen {
            slots.fill(place, Slot::Closed);
        }
        slots.get(place).answer().write(reply);
    }

    /// Returns a hash of the whole table and its clock. The cost grows with the number of sessions.
    pub fn digest(&self) -> u64 {
        chunks::digest(self)
    }

    /// Marks the session as used, and finds the slot of command `number` in it. Returns all its
    /// slots and that slot's index. If the command is new, the caller must fill the slot.
    fn slots(
        &mut self,
        id: SessionId,
        number: CommandNumber,
    ) -> Result<(&mut Slots, usize), SessionAnswer<'static>> {
        let (now, idle) = (self.clock.passed, self.limits.idle.0);
        let Ok(place) = self.find(id) else { return Err(SessionAnswer::NoSession) };
        self.recent = place;
        let session = &mut self.table[place].1;
        let used = session.used;
        if now - used > idle {
            return Err(SessionAnswer::NoSession);
        }
        if number.0 < session.floor() {
            return Err(SessionAnswer::Forgotten);
        }
        if number.0 > session.highest.saturating_add(WINDOW) {
            return Err(SessionAnswer::TooHigh { highest: CommandNumber(session.highest) });
        }
        let session = Arc::make_mut(session);
        if used != now {
            session.used = now;
            self.by_use.remove(&(used, id));
            self.by_use.insert((now, id));
        }
        self.bytes -= session.raise(number.0);
        let place = number.0 - session.floor();
        Ok((&mut session.slots, place as usize))
    }

    fn has_expired(&self, used: u64) -> bool {
        self.clock.passed - used > self.limits.idle.0
    }

    fn enforce_limits(&mut self) {
        while self.table.len() > self.limits.sessions || self.bytes > self.limits.bytes {
            self.evict_least_recently_used();
        }
    }

    fn evict_least_recently_used(&mut self) {
        let (_, id) = self.by_use.pop_first().expect("there is one");
        self.end(self.find(id).expect("both know the same sessions"));
    }

    fn end(&mut self, place: usize) {
        let (_, session) = self.table.remove(place).expect("a session");
        self.bytes -= session.long_bytes();
    }

    /// Returns the index of a session in the table, or the index where it would be inserted.
    fn find(&self, id: SessionId) -> Result<usize, usize> {
        match self.table.get(self.recent) {
            Some((recent, _)) if *recent == id => Ok(self.recent),
            _ => self.table.binary_search_by_key(&id, |(id, _)| *id),
        }
    }
}

impl Session {
    /// Returns the lowest number that is remembered.
    fn floor(&self) -> u64 {
        self.highest.saturating_sub(WINDOW - 1).max(1)
    }

    /// Makes room for `number`, which must not be below the floor. Returns the size of the replies
    /// that are forgotten for it, as [`Limits::bytes`] counts it.
    fn raise(&mut self, number: u64) -> usize {
        let mut forgotten = 0;
        while self.highest < number {
            self.highest += 1;
            if u64::from(self.slots.len()) == WINDOW {
                forgotten += self.slots.forget_first();
            }
            self.slots.push_unseen();
        }
        forgotten
    }

    fn long_bytes(&self) -> usize {
        self.slots.iter().map(Slot::long_bytes).sum()
    }
}
