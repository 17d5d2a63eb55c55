//! The table of sessions in chunks of a snapshot. All numbers are little-endian. The first chunk
//! holds the clock: 1, passed, time, term. The others begin with 2 and hold sessions in the order
//! of their ids. A session is its id, the time of its last use, its highest number, the number of
//! slots (one byte), and the slots as they are in memory: the kind (0 unseen, 1 answered, 2 reply
//! not kept, 3 closed), and for an answered one the length (two bytes) and the bytes of its reply.
//! After them comes the table of origins, unless it is empty, and then 4 and the application's
//! version (four bytes), if the log has stated one.
//! Must never accept a table that no log can lead to.

use std::collections::vec_deque;
use std::sync::Arc;

use messages::{LogTime, SessionId, Term};

use super::applied_batches::{self, AppliedBatches};
use super::slots::{Slot, Slots};
use super::{Clock, Session, Sessions, WINDOW};
use crate::machine::{Chunks, Unreadable};

const CLOCK: u8 = 1;
const SESSIONS: u8 = 2;
const VERSION: u8 = 4;

/// Size of a chunk after which the next one begins, in bytes.
const CHUNK_BYTES: usize = 64 << 10;

pub(super) const UNREADABLE: Unreadable = Unreadable("sessions");

/// A point-in-time copy of the session table, which yields it as snapshot chunks.
struct TableChunks {
    clock: Option<Clock>,
    sessions: vec_deque::IntoIter<(SessionId, Arc<Session>)>,
    origins: AppliedBatches,
    version: u32,
    omits_replies: bool,
}

impl Chunks for TableChunks {
    fn next(&mut self) -> Option<Vec<u8>> {
        if let Some(clock) = self.clock.take() {
            return Some(clock_chunk(clock));
        }
        let mut chunk = vec![SESSIONS];
        while chunk.len() < CHUNK_BYTES {
            let Some((id, session)) = self.sessions.next() else { break };
            match self.omits_replies {
                true => put_session_without_replies(id, &session, &mut chunk),
                false => put_session(id, &session, &mut chunk),
            }
        }
        if chunk.len() > 1 {
            return Some(chunk);
        }
        let origins = std::mem::take(&mut self.origins);
        if !origins.is_empty() {
            return Some(origins_chunk(&origins));
        }
        version_chunk(std::mem::take(&mut self.version))
    }
}

impl Sessions {
    /// Returns a copy of the table at this moment, which can be written while the table changes.
    pub fn snapshot(&self) -> Box<dyn Chunks> {
        self.chunks(false)
    }

    /// Like [`snapshot`](Self::snapshot). Without the replies, the chunks are only good for a
    /// digest.
    fn chunks(&self, omits_replies: bool) -> Box<dyn Chunks> {
        let sessions = self.table.clone().into_iter();
        let (origins, version) = (self.origins.clone(), self.version);
        Box::new(TableChunks { clock: Some(self.clock), sessions, origins, version, omits_replies })
    }

    /// Returns the table's share of a deep digest, which is the wrapping sum of all steps.
    pub fn digest_steps(&self, omits_replies: bool) -> impl Iterator<Item = u64> + Send + use<> {
        let mut chunks = self.chunks(omits_replies);
        std::iter::from_fn(move || chunks.next()).map(|chunk| crc32c::crc32c(&chunk).into())
    }

    /// Restores the next chunk of a snapshot. Before the first chunk the table must be
    /// [`fresh`](Sessions::fresh).
    ///
    /// # Errors
    /// If the bytes are not such a chunk.
    pub fn restore(&mut self, chunk: &[u8]) -> Result<(), Unreadable> {
        let (kind, mut rest) = chunk.split_first().ok_or(UNREADABLE)?;
        match *kind {
            CLOCK => {
                let [passed, time, term] = [(); 3].map(|()| take_u64(&mut rest));
                self.clock = Clock { passed: passed?, time: LogTime(time?), term: Term(term?) };
                if rest.is_empty() && self.is_empty() { Ok(()) } else { Err(UNREADABLE) }
            }
            SESSIONS => {
                while !rest.is_empty() {
                    let (id, session) = take_session(&mut rest)?;
                    self.add_restored(id, session)?;
                }
                Ok(())
            }
            applied_batches::KIND if self.origins.is_empty() => {
                self.origins = AppliedBatches::read(rest)?;
                Ok(())
            }
            VERSION => {
                self.version = u32::from_le_bytes(rest.try_into().map_err(|_| UNREADABLE)?);
                Ok(())
            }
            _ => Err(UNREADABLE),
        }
    }

    fn add_restored(&mut self, id: SessionId, session: Session) -> Result<(), Unreadable> {
        let follows = self.table.back().is_none_or(|(last, _)| *last < id);
        if !follows || session.used > self.clock.passed {
            return Err(UNREADABLE);
        }
        self.bytes += session.long_bytes();
        self.by_use.insert((session.used, id));
        self.table.push_back((id, Arc::new(session)));
        Ok(())
    }
}

/// Returns a hash of the whole table.
pub fn digest(sessions: &Sessions) -> u64 {
    let mut bytes = clock_chunk(sessions.clock);
    let mut digest = mix(0, &bytes);
    for (id, session) in &sessions.table {
        bytes.clear();
        put_session(*id, session, &mut bytes);
        digest = mix(digest, &bytes);
    }
    if !sessions.origins.is_empty() {
        digest = mix(digest, &origins_chunk(&sessions.origins));
    }
    version_chunk(sessions.version).map_or(digest, |chunk| mix(digest, &chunk))
}

fn version_chunk(version: u32) -> Option<Vec<u8>> {
    (version > 0).then(|| [&[VERSION][..], &version.to_le_bytes()].concat())
}

fn origins_chunk(origins: &AppliedBatches) -> Vec<u8> {
    let mut chunk = vec![applied_batches::KIND];
    origins.write(&mut chunk);
    chunk
}

/// Mixes `bytes` and their length into a hash.
fn mix(seed: u64, bytes: &[u8]) -> u64 {
    const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;
    let fold = |hash: u64, word: u64| (hash ^ word).wrapping_mul(MULTIPLIER).rotate_left(29);
    let words = bytes.chunks(8).map(|chunk| {
        let mut word = [0; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        u64::from_le_bytes(word)
    });
    words.fold(fold(seed, bytes.len() as u64), fold)
}

fn clock_chunk(clock: Clock) -> Vec<u8> {
    let mut chunk = vec![CLOCK];
    for number in [clock.passed, clock.time.0, clock.term.0] {
        chunk.extend_from_slice(&number.to_le_bytes());
    }
    chunk
}

fn put_session(id: SessionId, session: &Session, chunk: &mut Vec<u8>) {
    for number in [id.0, session.used, session.highest] {
        chunk.extend_from_slice(&number.to_le_bytes());
    }
    chunk.push(session.slots.len());
    chunk.extend_from_slice(session.slots.bytes());
}

/// Like `put_session`, but writes only whether each number is unseen, closed or applied.
fn put_session_without_replies(id: SessionId, session: &Session, chunk: &mut Vec<u8>) {
    chunk.extend([id.0, session.used, session.highest].map(u64::to_le_bytes).as_flattened());
    chunk.extend(session.slots.iter().map(|slot| match slot {
        Slot::Unseen => 0,
        Slot::Closed => 1,
        Slot::Answered(_) | Slot::NotKept => 2,
    }));
}

fn take_session(rest: &mut &[u8]) -> Result<(SessionId, Session), Unreadable> {
    let id = SessionId(take_u64(rest)?);
    let (used, highest) = (take_u64(rest)?, take_u64(rest)?);
    let [count] = take(rest)?;
    let (slots, after) = Slots::read(rest, count).ok_or(UNREADABLE)?;
    *rest = after;
    // There is a slot for each remembered number, and the highest number was seen.
    let last = usize::from(count).checked_sub(1).map(|last| slots.get(last));
    if u64::from(count) != highest.min(WINDOW) || last == Some(Slot::Unseen) {
        return Err(UNREADABLE);
    }
    Ok((id, Session { used, highest, slots }))
}

pub(super) fn take_u64(rest: &mut &[u8]) -> Result<u64, Unreadable> {
    take(rest).map(u64::from_le_bytes)
}

fn take<const N: usize>(rest: &mut &[u8]) -> Result<[u8; N], Unreadable> {
    let (bytes, after) = rest.split_first_chunk().ok_or(UNREADABLE)?;
    *rest = after;
    Ok(*bytes)
}
