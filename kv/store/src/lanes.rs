//! The fences and records by which a proxied connection outlives its node, from level 15 on ("The
//! proxy" in `docs/internals/design.md`).
//!
//! A connection borrows a *lane* from its proxy, and raises the lane's *epoch* for each stay at a
//! node. The store refuses the writes of earlier epochs, and records the replies to the last batch.
//! Requests are named by the offsets of their ends in the lane's input, which never restart.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use messages::{LogIndex, LogTime};

use crate::memory::hasher::{fold, hash_key};
use crate::memory::sorted_map::{decode_numbers, encode_numbers};
use crate::protocol::arguments::{self, Arguments};

/// Marks a chunk of a snapshot that holds lanes.
pub const MARK: &[u8] = b"lanes";

/// Maximum size of a recorded reply, in bytes. Once a batch has recorded as much, its other requests
/// are deferred.
pub const MAX_RECORDED_REPLY: usize = 1 << 20;
/// Maximum size of all recorded replies, in bytes.
const MAX_REPLY_BYTES: usize = 32 << 20;
/// Maximum size of the lanes without their replies, in bytes.
const MAX_LANE_BYTES: usize = 16 << 20;
const LANE_OVERHEAD_BYTES: usize = 256;
/// Size of a request's offset and of the length of its reply.
const INDEX_ENTRY_BYTES: usize = 12;

/// Time for which an unused lane is kept. Its replies may hold values that were deleted.
const RETENTION_MICROS: u64 = 600_000_000;
/// Lanes expire only at multiples of this, since that takes a log entry in an idle cluster.
const EXPIRY_STEP_MICROS: u64 = 60_000_000;

/// The hash of a lane's secret token.
pub type LaneId = [u8; 16];

/// A connection's stay at one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ticket {
    /// The lane that the connection has borrowed.
    pub lane: LaneId,
    /// Rises with each stay.
    pub epoch: u64,
    /// An index that was committed before the proxy left this stay, so any fence against the stay
    /// has a higher one.
    pub stamp: LogIndex,
}

/// The offset of a request that has taken effect, and its reply if that was kept.
pub type AppliedRequest<'a> = (u64, Option<&'a [u8]>);

/// The replies to the requests of a lane's last batch that have taken effect.
#[derive(Clone, Debug, Default)]
pub struct Record {
    /// For each request, its offset and the length of its reply.
    index: Arc<[u8]>,
    /// Empty once the replies have been evicted.
    replies: Arc<[u8]>,
}

impl Record {
    pub fn requests(&self) -> impl Iterator<Item = AppliedRequest<'_>> {
        let mut rest = &self.replies[..];
        self.index.as_chunks::<INDEX_ENTRY_BYTES>().0.iter().map(
            move |&[offset @ .., a, b, c, d]| {
                let reply = rest.split_off(..u32::from_le_bytes([a, b, c, d]) as usize);
                (u64::from_le_bytes(offset), reply.filter(|it| !it.is_empty()))
            },
        )
    }

    pub(crate) fn parts(&self) -> [&[u8]; 2] {
        [&self.index, &self.replies]
    }

    pub(crate) fn take(parts: &mut Arguments) -> Option<Record> {
        Some(Record { index: parts.next()?.into(), replies: parts.next()?.into() })
    }
}

/// The record of the batch that is being applied.
#[derive(Debug)]
pub struct Recording {
    pub lane: LaneId,
    /// The offsets of the requests that have not run yet, last first.
    pub remaining: Vec<u64>,
    pub is_fenced: bool,
    /// Whether a request has had no effect, so that it and all later ones must run again.
    pub is_cut_short: bool,
    index: Vec<u8>,
    replies: Vec<u8>,
}

impl Recording {
    pub fn new(lane: LaneId, remaining: Vec<u64>, is_fenced: bool) -> Recording {
        let (index, replies) = Default::default();
        Recording { lane, remaining, is_fenced, is_cut_short: false, index, replies }
    }

    pub fn add(&mut self, offset: u64, reply: &[u8]) {
        let kept = if reply.len() <= MAX_RECORDED_REPLY { reply } else { &[] };
        self.index.extend(offset.to_le_bytes());
        self.index.extend((kept.len() as u32).to_le_bytes());
        self.replies.extend_from_slice(kept);
    }

    pub fn is_full(&self) -> bool {
        self.replies.len() >= MAX_RECORDED_REPLY
    }
}

#[derive(Clone, Debug, Default)]
pub struct Lane {
    epoch: u64,
    /// The table's horizon when the lane was added. What happened to the lane up to this index may
    /// have been forgotten.
    pub horizon: LogIndex,
    used_at: (LogIndex, LogTime),
    pub record: Record,
}

impl Lane {
    fn head(&self) -> Vec<u8> {
        let (LogIndex(index), LogTime(time)) = self.used_at;
        encode_numbers(&[self.epoch, self.horizon.0, index, time])
    }

    fn bytes_without_replies(&self) -> usize {
        LANE_OVERHEAD_BYTES + self.record.index.len()
    }
}

/// The lanes of all proxies.
#[derive(Clone, Debug, Default)]
pub struct Lanes {
    all: BTreeMap<LaneId, Lane>,
    by_last_use: BTreeSet<(LogIndex, LaneId)>,
    /// The last index at which any lane that is now forgotten was used.
    horizon: LogIndex,
    lane_bytes: usize,
    reply_bytes: usize,
    /// No lane that was last used before this index has replies. This only saves a search.
    evicted_before: LogIndex,
}

impl Lanes {
    /// Fences all earlier stays of the ticket's lane, and returns the lane. Returns `None` if the
    /// stay has itself been fenced, or if such a fence may have been forgotten.
    pub fn enter(&mut self, ticket: Ticket, now: (LogIndex, LogTime)) -> Option<&Lane> {
        self.make_room();
        let (epoch, horizon) =
            self.all.get(&ticket.lane).map_or((0, self.horizon), |it| (it.epoch, it.horizon));
        if ticket.epoch < epoch || ticket.stamp < horizon {
            return None;
        }
        let lane = self.all.entry(ticket.lane).or_insert_with(|| {
            self.lane_bytes += LANE_OVERHEAD_BYTES;
            Lane { horizon, ..Lane::default() }
        });
        self.by_last_use.remove(&(lane.used_at.0, ticket.lane));
        self.by_last_use.insert((now.0, ticket.lane));
        (lane.epoch, lane.used_at) = (ticket.epoch, now);
        Some(lane)
    }

    /// Replaces the record of a lane that has just been entered.
    pub fn record(&mut self, Recording { lane, index, replies, .. }: Recording) {
        let Some(lane) = self.all.get_mut(&lane) else { return };
        self.lane_bytes = self.lane_bytes - lane.record.index.len() + index.len();
        self.reply_bytes = self.reply_bytes - lane.record.replies.len() + replies.len();
        lane.record = Record { index: index.into(), replies: replies.into() };
    }

    /// Forgets the oldest lanes, and the oldest replies, that exceed their limits.
    fn make_room(&mut self) {
        while self.lane_bytes > MAX_LANE_BYTES {
            self.forget_oldest();
        }
        if self.reply_bytes > MAX_REPLY_BYTES {
            for (index, id) in self.by_last_use.range((self.evicted_before, LaneId::default())..) {
                let Some(lane) = self.all.get_mut(id) else { continue };
                self.reply_bytes -= std::mem::take(&mut lane.record.replies).len();
                self.evicted_before = *index;
                if self.reply_bytes <= MAX_REPLY_BYTES {
                    break;
                }
            }
        }
    }

    fn forget_oldest(&mut self) {
        let oldest = self.by_last_use.pop_first();
        let Some(lane) = oldest.and_then(|(_, id)| self.all.remove(&id)) else { return };
        self.lane_bytes -= lane.bytes_without_replies();
        self.reply_bytes -= lane.record.replies.len();
        self.horizon = self.horizon.max(lane.used_at.0);
    }

    #[inline]
    pub fn first_deadline(&self) -> Option<LogTime> {
        let LogTime(used) = self.all.get(&self.by_last_use.first()?.1)?.used_at.1;
        let latest = used.saturating_add(RETENTION_MICROS + EXPIRY_STEP_MICROS);
        Some(LogTime(latest - latest % EXPIRY_STEP_MICROS))
    }

    #[inline]
    pub fn expire(&mut self, now: LogTime) {
        while self.first_deadline().is_some_and(|deadline| deadline <= now) {
            self.forget_oldest();
        }
    }

    /// Returns 0 if there has never been a lane. Omits the records, since the reply to a read may
    /// describe the node that runs it.
    pub fn digest(&self) -> u64 {
        let all = self.all.iter().map(|(id, lane)| fold(hash_key(id), hash_key(&lane.head())));
        all.fold(self.horizon.0, u64::wrapping_add)
    }

    /// Returns a chunk with the horizon, and one for each lane.
    pub fn into_chunks(self) -> impl Iterator<Item = Vec<u8>> {
        let LogIndex(horizon) = self.horizon;
        let first = (horizon > 0).then(|| arguments::encode([MARK, &horizon.to_le_bytes()]));
        first.into_iter().chain(self.all.into_iter().map(|(id, lane)| {
            let [index, replies] = lane.record.parts();
            arguments::encode([MARK, &id, &lane.head(), index, replies])
        }))
    }

    /// Restores what follows the mark; `None` if it is invalid.
    pub fn read(&mut self, mut parts: Arguments) -> Option<()> {
        let first = parts.next()?;
        let Some(head) = parts.next() else {
            self.horizon = LogIndex(u64::from_le_bytes(first.try_into().ok()?));
            return Some(());
        };
        let id = LaneId::try_from(first).ok().filter(|id| !self.all.contains_key(id))?;
        let [epoch, horizon, index, time] = decode_numbers(head);
        let (horizon, used_at) = (LogIndex(horizon), (LogIndex(index), LogTime(time)));
        let lane = Lane { epoch, horizon, used_at, record: Record::take(&mut parts)? };
        self.lane_bytes += lane.bytes_without_replies();
        self.reply_bytes += lane.record.replies.len();
        self.by_last_use.insert((used_at.0, id));
        self.all.insert(id, lane);
        Some(())
    }
}
