//! A segment, that is, one file of the log: its name and its head. Must never decide what a missing
//! or damaged segment means: that is up to recovery.
//!
//! A segment gets its name when all its bytes are durable. They are zeros, or what an older file
//! held that is used again. The name contains the segment's number and salt, so that its headers
//! can be told from older ones even if the head is lost. The head repeats term, vote and end of the
//! log at that point, so that older segments can be removed.

use messages::{ClusterId, LogIndex, LogPosition, NodeId, Term};
use states::HardState;

use crate::storage::Owner;
use crate::storage::files::disk::InitialContent;
use crate::storage::format::record::{
    ALIGNMENT, HEADER_BYTES, Header, encode_vote, get_u32, get_u64, put_u32, put_u64,
    read_hard_state, salted_crc,
};
use crate::storage::write_buffer::PAGE;

/// Size of a segment's head, in bytes: one sector.
pub(crate) const HEAD_BYTES: usize = 512;
/// Flag of a segment that reuses an old file. It shares a field with the flag of a vote.
const HAS_LEFTOVERS: u32 = 2;
/// The only version of the format that this program writes and reads.
pub(crate) const VERSION: u32 = 2;

const MAGIC: [u8; 4] = *b"RSEG";
const SUFFIX: &str = ".log";

/// The content of a segment's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SegmentId {
    /// Number of the segment in the log, from one.
    pub(crate) sequence: u64,
    /// Random number of this segment.
    pub(crate) salt: u64,
}

/// The decoded head of a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) owner: Owner,
    /// Offset of the head in the log.
    pub(crate) base: u64,
    /// Offset up to which a sync had returned when the segment was begun.
    pub(crate) synced: u64,
    /// Hash over all batches before the segment.
    pub(crate) chain: u64,
    /// Size of the file, in bytes.
    pub(crate) length: u64,
    /// Term and vote after all batches before the segment.
    pub(crate) hard_state: HardState,
    /// Last position of the log when the segment was begun.
    pub(crate) last: LogPosition,
    /// What the file held when it was created.
    pub(crate) blank: InitialContent,
}

/// Reason why a head cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HeadFault {
    /// The bytes were changed.
    Changed,
    /// The head is intact, but has this version, which the program does not read.
    Unsupported(u32),
}

impl SegmentId {
    /// Returns the name of the segment's file.
    pub(crate) fn name(self) -> String {
        format!("{:010}-{:016x}{SUFFIX}", self.sequence, self.salt)
    }

    /// Parses a file's name. Returns `None` if the file is not a segment.
    pub(crate) fn parse(name: &str) -> Option<SegmentId> {
        let (sequence, salt) = name.strip_suffix(SUFFIX)?.split_once('-')?;
        let sequence = sequence.parse().ok()?;
        let id = SegmentId { sequence, salt: u64::from_str_radix(salt, 16).ok()? };
        (id.name() == name).then_some(id)
    }
}

impl Head {
    /// Returns whether the head repeats this state. After a downgrade, it lacks the flags that
    /// programs before 0.3.0 do not know.
    pub(crate) fn repeats_state(&self, state: HardState) -> bool {
        [state, HardState { cluster_established: false, halted_by_split_brain: false, ..state }]
            .contains(&self.hard_state)
    }

    /// Encodes the head.
    pub(crate) fn encode(&self, id: SegmentId) -> [u8; HEAD_BYTES] {
        let mut bytes = [0; HEAD_BYTES];
        let (vote, flags) = encode_vote(self.hard_state);
        bytes[0..4].copy_from_slice(&MAGIC);
        put_u32(&mut bytes, 8, VERSION);
        let leftovers = if self.blank == InitialContent::Leftovers { HAS_LEFTOVERS } else { 0 };
        put_u32(&mut bytes, 12, flags | leftovers);
        let numbers = [
            id.sequence,
            self.owner.cluster.0,
            self.owner.node.0,
            self.base,
            self.synced,
            self.chain,
            self.length,
            self.hard_state.term.0,
            vote,
            self.last.term.0,
            self.last.index.0,
            self.hard_state.data_directory_generation.0,
        ];
        for (place, number) in numbers.into_iter().enumerate() {
            put_u64(&mut bytes, 16 + 8 * place, number);
        }
        let checksum = salted_crc(id.salt, &bytes[8..]);
        put_u32(&mut bytes, 4, checksum);
        bytes
    }

    /// Decodes the head at the beginning of a segment.
    pub(crate) fn decode(bytes: &[u8], id: SegmentId) -> Result<Head, HeadFault> {
        let bytes: &[u8; HEAD_BYTES] = bytes.first_chunk().ok_or(HeadFault::Changed)?;
        if bytes[0..4] != MAGIC || get_u32(bytes, 4) != salted_crc(id.salt, &bytes[8..]) {
            return Err(HeadFault::Changed);
        }
        match get_u32(bytes, 8) {
            VERSION => {}
            version => return Err(HeadFault::Unsupported(version)),
        }
        let number = |place: usize| get_u64(bytes, 16 + 8 * place);
        if number(0) != id.sequence {
            return Err(HeadFault::Changed); // the file was renamed
        }
        Ok(Head {
            owner: Owner { cluster: ClusterId(number(1)), node: NodeId(number(2)) },
            base: number(3),
            synced: number(4),
            chain: number(5),
            length: number(6),
            hard_state: HardState {
                data_directory_generation: LogIndex(number(11)),
                ..read_hard_state(Term(number(7)), number(8), get_u32(bytes, 12))
            },
            last: LogPosition { term: Term(number(9)), index: LogIndex(number(10)) },
            blank: match get_u32(bytes, 12) & HAS_LEFTOVERS {
                0 => InitialContent::Zeros,
                _ => InitialContent::Leftovers,
            },
        })
    }
}

/// Returns all headers from offset `from` on, with their offsets. Searches every possible place,
/// since the sequence of batches may be broken before a header, and also accepts the salts of other
/// segments in `ids`, since a file may have been renamed. What a header says about syncs stays true
/// forever, so it does not matter whether the header belongs to the sequence or is a copy inside an
/// entry.
pub(crate) fn headers(
    bytes: &[u8],
    from: usize,
    ids: &[SegmentId],
) -> impl Iterator<Item = (usize, Header)> {
    // A header may end with zeros, but never begins with them.
    (from.next_multiple_of(ALIGNMENT)..nonzero_end(bytes))
        .step_by(ALIGNMENT)
        .filter(|at| Header::may_begin(&bytes[*at..]))
        .filter_map(|at| {
            ids.iter().find_map(|id| Some((at, Header::decode(&bytes[at..], id.salt)?.0)))
        })
}

/// Returns the offset up to which zeros are written after a batch that ends at `end`, in a file of
/// `length` bytes. A reused file always gets some zeros, since only they show that the log ends
/// here.
pub(crate) fn padded_end(end: u64, length: u64, blank: InitialContent) -> u64 {
    (end + u64::from(blank == InitialContent::Leftovers)).next_multiple_of(PAGE).min(length)
}

/// Returns the offset at which the written bytes of a segment end, as far as that can be told. Its
/// batches end at `from`. In a reused file, a later write is recognized by an intact header, or by
/// having overwritten the zeros after the last batch.
pub(crate) fn written_end(
    bytes: &[u8],
    from: usize,
    id: SegmentId,
    blank: InitialContent,
) -> usize {
    match blank {
        InitialContent::Zeros => nonzero_end(bytes),
        InitialContent::Leftovers => {
            let padding = padded_end(from as u64, bytes.len() as u64, blank) as usize;
            headers(bytes, from, &[id])
                .map(|(at, header)| at + HEADER_BYTES + header.records.length as usize)
                .fold(nonzero_end(&bytes[..padding]), usize::max)
                .min(bytes.len())
        }
    }
}

/// Returns the offset after the last byte that is not zero.
pub(crate) fn nonzero_end(bytes: &[u8]) -> usize {
    const ZEROS: [u8; 4096] = [0; 4096];
    let mut end = bytes.len();
    while let Some(chunk) = end.checked_sub(ZEROS.len()).map(|from| &bytes[from..end]) {
        if chunk != ZEROS {
            break;
        }
        end -= ZEROS.len();
    }
    bytes[..end].iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
}

/// Returns the size of a segment with space for a batch of `batch` bytes.
pub(crate) fn segment_length(wished: u64, batch: u64) -> u64 {
    let needed = HEAD_BYTES as u64 + batch.max(HEADER_BYTES as u64);
    wished.max(needed).next_multiple_of(ALIGNMENT as u64)
}
