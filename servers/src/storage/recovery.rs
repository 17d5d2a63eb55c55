//! Recovery of the log: distinguishes the torn writes of a crash from damage. [`examine`] only
//! reads; [`Wal`](crate::storage::Wal) makes the changes.
//!
//! Each batch records how far the log was synced when it was written. So bad bytes at X are damage
//! if the superblock or any header after X, wherever it is found, says that X was synced. Otherwise
//! they look like a torn write, and everything from X on is truncated. This includes complete
//! batches, since sectors that were not synced reach the disk in any order. See "The log's tail" in
//! `docs/internals/design.md`.

mod base_snapshot;
mod entries;

use std::collections::VecDeque;

use messages::{Entry, LogIndex, LogPosition, SnapshotMeta, Term};
use states::HardState;

pub use self::base_snapshot::ReadExtent;
pub(crate) use self::base_snapshot::examine;
use self::entries::Entries;
use crate::storage::files::disk::InitialContent;
use crate::storage::format::record::{HEADER_BYTES, Header, RecordFault, decode_records};
use crate::storage::format::segment::{
    HEAD_BYTES, Head, HeadFault, SegmentId, VERSION, headers, padded_end, written_end,
};
use crate::storage::format::snapshot;
use crate::storage::write_buffer::PAGE;
use crate::storage::{Damage, Disk, OpenError, Owner, TruncatedTail, WalError};

/// The state of a log on disk.
#[derive(Clone, Debug)]
pub(crate) struct ExaminedLog {
    /// The log's owner according to the first segment.
    pub(crate) owner: Option<Owner>,
    /// The segments that stay, in order.
    pub(crate) segments: Vec<Segment>,
    /// Segments to remove, since no acknowledgement or vote depends on them.
    pub(crate) superfluous: Vec<String>,
    /// Term and vote after the last batch that stays.
    pub(crate) hard_state: HardState,
    /// The newest snapshot that is intact.
    pub(crate) snapshot: Option<SnapshotMeta>,
    /// Descriptions of damaged snapshots.
    pub(crate) lost: Vec<String>,
    /// The entries of the log; only those after the snapshot once that was found.
    pub(crate) entries: Entries,
    /// Position before the first of these entries, as far as the log says.
    pub(crate) before: LogPosition,
    /// The index up to which a leader's snapshot has last replaced the log.
    pub(crate) gap: LogIndex,
    /// Last position of the log on disk.
    pub(crate) last: LogPosition,
    /// The log does not have the entry at which the snapshot ends, so the snapshot replaces it.
    pub(crate) contradicted: bool,
    /// The segments, oldest first, each with the highest index of an entry in it.
    pub(crate) segments_with_max_index: VecDeque<(SegmentId, LogIndex)>,
    /// Hash over all batches that stay.
    pub(crate) chain: u64,
    /// Offset in the log at which the last batch ends.
    pub(crate) end: u64,
    /// Offset up to which a sync has returned according to any header.
    pub(crate) proven: u64,
    /// Number of bytes after the end of the log that were written to its last file, as far as that
    /// can be told.
    pub(crate) trailing: u64,
    /// Set if bytes that were known to be durable are missing. All other fields then only describe
    /// what lies before the damage.
    pub(crate) damage: Option<Damage>,
}

impl ExaminedLog {
    /// Returns what must be cut off before the log can be used, or `None` if the log ends cleanly.
    pub(crate) fn tail_to_truncate(&self, disk: &impl Disk) -> Option<TruncatedTail> {
        let last = self.segments.last()?;
        (self.trailing > 0 || !self.superfluous.is_empty()).then(|| TruncatedTail {
            file: disk.describe(&last.id.name()),
            offset: last.end,
            bytes: self.trailing,
            removed: self.superfluous.clone(),
        })
    }
}

/// A segment with a valid head.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Segment {
    pub(crate) id: SegmentId,
    pub(crate) base: u64,
    /// Size of the file in bytes.
    pub(crate) length: u64,
    /// Offset in the file at which the last batch ends.
    pub(crate) end: u64,
    /// What the file held when it was created.
    pub(crate) blank: InitialContent,
}

impl Segment {
    /// Returns the offset in the file up to which zeros follow bytes that end at `end`.
    pub(crate) fn padded_end(&self, end: u64) -> u64 {
        padded_end(end, self.length, self.blank)
    }
}

/// A place where the sequence of whole batches ends early.
struct Break {
    file: String,
    offset: u64,
    what: &'static str,
}

/// Reason why a segment cannot follow the ones before it.
enum Refused {
    /// The sequence ends here. The rest of the disk decides whether that is damage.
    Break(Break),
    /// Damage that no crash can cause, whatever the rest of the disk says.
    Damage(Damage),
    /// Another version of this program wrote the segment.
    Unsupported(OpenError),
}

fn examine_log(disk: &impl Disk, resident: usize) -> Result<ExaminedLog, OpenError> {
    let ids = segment_ids(disk)?;
    let mut reader = Reader::new(resident);
    let mut broken: Option<Break> = None;
    let first = ids.first().map_or(0, |id| id.sequence);
    if first == 0 || (first > 1 && snapshot::all(disk)?.is_empty()) {
        let what = "the log's first segment is missing";
        reader.log.damage =
            Some(Damage { file: disk.describe("0000000001-*.log"), offset: 0, what });
        return Ok(reader.log);
    }
    for (place, id) in ids.iter().enumerate() {
        let file = disk.describe(&id.name());
        let (bytes, unreadable) = read_file(disk, &id.name())?;
        if unreadable.is_some() {
            if broken.is_none() {
                // For `raft recover`, which saves the entries before the damage.
                drop(reader.read_segment(*id, first + place as u64, &file, &bytes));
            }
            reader.log.damage = unreadable;
            return Ok(reader.log);
        }
        let mut unread = 0; // from here on, only search for headers
        if broken.is_none() {
            match reader.read_segment(*id, first + place as u64, &file, &bytes) {
                Ok(end) => unread = end,
                Err(Refused::Break(found)) => broken = Some(found),
                Err(Refused::Damage(damage)) => {
                    reader.log.damage = Some(damage);
                    return Ok(reader.log);
                }
                Err(Refused::Unsupported(error)) => return Err(error),
            }
        }
        if broken.is_some() {
            reader.log.superfluous.push(id.name());
        }
        reader.note_sync_claims(&ids, &bytes, unread);
    }
    Ok(reader.conclude(broken))
}

/// Reads a segment's file. If a page is unreadable, the rest of the result is filled with zeros,
/// and the damage is returned too. Such damage never counts as a torn write, since the page may
/// have held synced entries.
fn read_file(disk: &impl Disk, name: &str) -> Result<(Vec<u8>, Option<Damage>), WalError> {
    let error = match disk.read(name) {
        Ok(bytes) => return Ok((bytes, None)),
        Err(error) => WalError::new(disk.describe(name), "read", error),
    };
    let damage = error.damage().ok_or(error)?;
    let size = disk.size(name).unwrap_or(0);
    let pages = (0..size).step_by(PAGE as usize);
    let read = |offset| disk.read_at(name, offset, PAGE as usize).ok();
    let mut bytes: Vec<u8> = pages.map_while(read).flatten().collect();
    let offset = bytes.len() as u64;
    bytes.resize(size as usize, 0);
    Ok((bytes, Some(Damage { offset, ..damage })))
}

pub(super) fn segment_ids(disk: &impl Disk) -> Result<Vec<SegmentId>, OpenError> {
    let names = disk.list().map_err(|error| WalError::new(disk.describe(""), "list", error))?;
    let mut ids: Vec<SegmentId> = names.iter().filter_map(|name| SegmentId::parse(name)).collect();
    ids.sort_unstable();
    for pair in ids.windows(2) {
        if pair[0].sequence == pair[1].sequence {
            let what = "another segment has the same number";
            return Err(Damage { file: disk.describe(&pair[1].name()), offset: 0, what }.into());
        }
    }
    Ok(ids)
}

/// The state of reading a log.
struct Reader {
    log: ExaminedLog,
    /// The end of the last batch, and the reason why no other follows it there.
    stopped: Option<Break>,
}

impl Reader {
    fn new(resident: usize) -> Reader {
        Reader {
            log: ExaminedLog {
                owner: None,
                segments: Vec::new(),
                superfluous: Vec::new(),
                hard_state: HardState::default(),
                snapshot: None,
                lost: Vec::new(),
                entries: Entries::new(resident),
                before: LogPosition::ZERO,
                last: LogPosition::ZERO,
                contradicted: false,
                gap: LogIndex(0),
                segments_with_max_index: VecDeque::new(),
                chain: 0,
                end: 0,
                proven: 0,
                trailing: 0,
                damage: None,
            },
            stopped: None,
        }
    }

    /// Reads a segment that should continue the sequence. Returns the offset at which its batches
    /// end.
    fn read_segment(
        &mut self,
        id: SegmentId,
        sequence: u64,
        file: &str,
        bytes: &[u8],
    ) -> Result<usize, Refused> {
        let head = match Head::decode(bytes, id) {
            Ok(head) => head,
            Err(HeadFault::Unsupported(version)) => {
                let (file, known) = (file.to_owned(), VERSION);
                return Err(Refused::Unsupported(OpenError::Unsupported { file, version, known }));
            }
            Err(HeadFault::Changed) if self.log.segments.is_empty() || bytes.len() < HEAD_BYTES => {
                // The first head is always durable: the node got its identity, or lost the older
                // segments, only after that. And a file has its full length before it gets its
                // name.
                return Err(damage(file, 0, "the segment's header is corrupt"));
            }
            Err(HeadFault::Changed) => {
                return Err(self.stop(file, "the segment's header is corrupt", false));
            }
        };
        if self.log.segments.is_empty() {
            self.begin(&head);
        }
        self.check_head(&head, id, sequence, file, bytes)?;
        self.log.segments_with_max_index.push_back((id, LogIndex(0)));
        self.log.owner.get_or_insert(head.owner);
        self.log.proven = self.log.proven.max(head.synced);
        self.log.end = head.base + HEAD_BYTES as u64;
        let (end, what) = self
            .read_batches(&head, id, bytes)
            .map_err(|(offset, what)| damage(file, offset, what))?;
        self.log.trailing = written_end(bytes, end, id, head.blank).saturating_sub(end) as u64;
        self.log.segments.push(Segment {
            id,
            base: head.base,
            length: head.length,
            end: end as u64,
            blank: head.blank,
        });
        self.stopped = Some(Break { file: file.to_owned(), offset: end as u64, what });
        Ok(end)
    }

    /// Starts the sequence with this segment. Its head describes what came before.
    fn begin(&mut self, head: &Head) {
        self.log.end = head.base;
        self.log.chain = head.chain;
        self.log.hard_state = head.hard_state;
        (self.log.before, self.log.last) = (head.last, head.last);
    }

    /// Checks whether the segment continues the sequence.
    fn check_head(
        &mut self,
        head: &Head,
        id: SegmentId,
        sequence: u64,
        file: &str,
        bytes: &[u8],
    ) -> Result<(), Refused> {
        if bytes.len() as u64 != head.length {
            return Err(damage(file, bytes.len() as u64, "the file's length has changed"));
        }
        if self.log.owner.is_some_and(|owner| owner != head.owner) {
            return Err(damage(file, 0, "the segment belongs to another node"));
        }
        if head.base < self.log.end {
            return Err(damage(file, 0, "the segment begins before the one before it ends"));
        }
        let follows = id.sequence == sequence
            && head.base == self.log.end
            && head.chain == self.log.chain
            && head.repeats_state(self.log.hard_state)
            && head.last == self.log.last;
        if follows {
            Ok(())
        } else {
            let missing = head.base > self.log.end;
            Err(self.stop(file, "the segment does not follow the one before it", missing))
        }
    }

    /// Returns the break at this segment's head. If something follows the last batch of the segment
    /// before, or is `missing` there, returns the break at that batch's end instead.
    fn stop(&mut self, file: &str, what: &'static str, missing: bool) -> Refused {
        let here = Break { file: file.to_owned(), offset: 0, what };
        let before = self.stopped.take().filter(|_| self.log.trailing > 0 || missing);
        Refused::Break(before.unwrap_or(here))
    }

    /// Reads batches as long as they are whole. Returns the offset at which they end, and a
    /// description of what follows.
    fn read_batches(
        &mut self,
        head: &Head,
        id: SegmentId,
        bytes: &[u8],
    ) -> Result<(usize, &'static str), (u64, &'static str)> {
        let mut at = HEAD_BYTES;
        loop {
            let rest = &bytes[at..];
            let Some((mut header, chain)) = Header::decode(rest, id.salt) else {
                return Ok((at, "a batch is missing"));
            };
            if header.offset != head.base + at as u64 || header.chain != self.log.chain {
                return Ok((at, "a batch does not follow the one before it"));
            }
            let (reset, entries, generation) =
                match decode_records(&rest[HEADER_BYTES..], header.records) {
                    Ok(records) => records,
                    Err(RecordFault::Changed) => return Ok((at, "a batch is corrupt")),
                    Err(RecordFault::Unknown) => {
                        return Err((at as u64, "it holds an entry that this version cannot read"));
                    }
                };
            header.hard_state.data_directory_generation = generation;
            self.take(&header, reset, entries).map_err(|what| (at as u64, what))?;
            at += HEADER_BYTES + header.records.length as usize;
            self.log.chain = chain;
            self.log.end = head.base + at as u64;
        }
    }

    /// Adds a batch to the log, unless it violates an invariant of Raft.
    fn take(
        &mut self,
        header: &Header,
        reset: Option<LogPosition>,
        entries: Vec<Entry>,
    ) -> Result<(), &'static str> {
        let (old, new) = (self.log.hard_state, header.hard_state);
        if new.term < old.term {
            return Err("the term decreases");
        }
        if new.term == old.term && old.voted_for.is_some() && new.voted_for != old.voted_for {
            return Err("there are two votes in one term");
        }
        if let Some(position) = reset {
            self.log.entries.clear();
            self.log.gap = position.index;
            (self.log.before, self.log.last) = (position, position);
        }
        splice(&mut self.log, entries)?;
        if self.log.last.term > new.term {
            return Err("an entry is of a term above the node's");
        }
        if let Some((_, highest)) = self.log.segments_with_max_index.back_mut() {
            *highest = self.log.last.index.max(*highest);
        }
        self.log.hard_state = new;
        self.log.proven = self.log.proven.max(header.synced);
        Ok(())
    }

    /// Takes into account what headers outside the sequence say about syncs. A renamed file may
    /// contain headers of another segment, which are just as valid.
    fn note_sync_claims(&mut self, ids: &[SegmentId], bytes: &[u8], unread: usize) {
        let heads = ids.iter().filter_map(|id| Head::decode(bytes, *id).ok());
        let begun = heads.map(|head| head.synced).max().unwrap_or(0);
        let said = headers(bytes, unread, ids).map(|(_, header)| header.synced).max().unwrap_or(0);
        self.log.proven = self.log.proven.max(said).max(begun);
    }

    /// Decides between cutting off and damage ("The log's tail" in `docs/internals/design.md`).
    fn conclude(mut self, broken: Option<Break>) -> ExaminedLog {
        if self.log.proven > self.log.end {
            let at = broken.or(self.stopped).expect("a first segment was read");
            self.log.damage = Some(Damage { file: at.file, offset: at.offset, what: at.what });
        }
        self.log
    }
}

fn damage(file: &str, offset: u64, what: &'static str) -> Refused {
    Refused::Damage(Damage { file: file.to_owned(), offset, what })
}

/// Adds entries, which replace everything from the first one's index on (paper, section 5.3). They
/// may replace entries before the first segment that is left; only the last of those is known.
fn splice(log: &mut ExaminedLog, entries: Vec<Entry>) -> Result<(), &'static str> {
    let Some(first) = entries.first().map(|entry| entry.position) else { return Ok(()) };
    if first.index == LogIndex(0) || first.index > log.last.index.next() {
        return Err("there is a gap in the log");
    }
    let kept = LogIndex(first.index.0 - 1);
    log.entries.forget_after(kept);
    if kept < log.before.index {
        // The term of the entry before was removed with its segment. It is at most that of the
        // next entry.
        log.before = LogPosition { term: Term(0), index: kept };
    }
    log.last = log.entries.last().unwrap_or(log.before);
    for entry in entries {
        if entry.position.index != log.last.index.next() {
            return Err("there is a gap in the log");
        }
        if log.last.term > entry.position.term {
            return Err("terms decrease along the log");
        }
        log.last = entry.position;
        log.entries.push(entry);
    }
    Ok(())
}
