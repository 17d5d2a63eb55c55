//! The encoding of a batch: one atomic write of the Raft core. Must never trust a length or a
//! count before its checksum was verified.
//!
//! ```text
//! header, 72 bytes, little-endian, at a multiple of 8:
//!    0 magic u32 · 4 CRC32C of the segment's salt and of bytes 8..72
//!    8 offset u64: where in the log the batch begins
//!   16 synced u64: up to where a sync had returned when the batch was written
//!   24 chain  u64: hash over all batches before this one
//!   32 run    u64: random, one for each opening of the log
//!   40 term   u64 · 48 voted for u64 · 56 length of the records u32 · 60 their number u32
//!   64 CRC32C of the records' heads · 68 flags u32 (bit 0: there is a vote, bit 1: a reset,
//!   bit 2: the node may have forgotten something, bit 3: its cluster is established,
//!   bit 4: it is halted, bit 5: there is a generation)
//! records, one for each entry: length u32 · CRC32C u32 · the entry · zeros up to a multiple of 8;
//!   with a reset the first of them is a position instead: the log begins after it;
//!   a generation other than zero, which needs level 11, is one more record at the end
//! ```
//!
//! The header has a checksum over the heads of the records, and each head has one over its entry.
//! So every byte is checked, and none twice.

use crc32c::{crc32c, crc32c_append};
use messages::wire::{decode, decode_entry, encode, encode_entry};
use messages::{Entry, LogIndex, LogPosition, NodeId, Term};
use states::HardState;

/// Size of a batch's header, in bytes.
pub(crate) const HEADER_BYTES: usize = 72;
/// Alignment of headers and records, in bytes.
pub const ALIGNMENT: usize = 8;

const MAGIC: [u8; 4] = *b"RBCH";
const RECORD_HEAD: usize = 8;
const HAS_VOTE: u32 = 1;
const HAS_RESET: u32 = 2;
const IS_RECOVERING: u32 = 4;
const IS_ESTABLISHED: u32 = 8;
const IS_HALTED: u32 = 16;
const HAS_GENERATION: u32 = 32;

/// The decoded header of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) offset: u64,
    pub(crate) synced: u64,
    pub(crate) chain: u64,
    pub(crate) run: u64,
    /// Without the generation, which is among the records.
    pub(crate) hard_state: HardState,
    pub(crate) records: Records,
}

/// A header's description of its records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Records {
    /// Size of all records, in bytes.
    pub(crate) length: u32,
    /// Number of records: one for each entry, for a reset, and for a generation.
    pub(crate) count: u32,
    /// Whether the first record is a reset.
    pub(crate) resets: bool,
    /// Whether the last record is a generation.
    pub(crate) has_generation: bool,
    /// CRC32C of the records' heads.
    pub(crate) checksum: u32,
}

impl Header {
    /// Encodes the header. Returns it with the chain value after this batch.
    pub(crate) fn encode(&self, salt: u64) -> ([u8; HEADER_BYTES], u64) {
        let mut bytes = [0; HEADER_BYTES];
        let (vote, flags) = encode_vote(self.hard_state);
        bytes[0..4].copy_from_slice(&MAGIC);
        put_u64(&mut bytes, 8, self.offset);
        put_u64(&mut bytes, 16, self.synced);
        put_u64(&mut bytes, 24, self.chain);
        put_u64(&mut bytes, 32, self.run);
        put_u64(&mut bytes, 40, self.hard_state.term.0);
        put_u64(&mut bytes, 48, vote);
        put_u32(&mut bytes, 56, self.records.length);
        put_u32(&mut bytes, 60, self.records.count);
        put_u32(&mut bytes, 64, self.records.checksum);
        let reset = flag(self.records.resets, HAS_RESET);
        let generation = flag(self.records.has_generation, HAS_GENERATION);
        put_u32(&mut bytes, 68, flags | reset | generation);
        let checksum = salted_crc(salt, &bytes[8..]);
        put_u32(&mut bytes, 4, checksum);
        let chain = chain_after(&bytes);
        (bytes, chain)
    }

    /// Returns whether a header may begin here. A quick test that rules out most places.
    pub(crate) fn may_begin(bytes: &[u8]) -> bool {
        bytes.starts_with(&MAGIC)
    }

    /// Decodes the header at the beginning of `bytes`. Returns it with the chain value after it, or
    /// `None` if this is no header of the segment with this salt.
    pub(crate) fn decode(bytes: &[u8], salt: u64) -> Option<(Header, u64)> {
        let bytes: &[u8; HEADER_BYTES] = bytes.first_chunk()?;
        if bytes[0..4] != MAGIC || get_u32(bytes, 4) != salted_crc(salt, &bytes[8..]) {
            return None;
        }
        let header = Header {
            offset: get_u64(bytes, 8),
            synced: get_u64(bytes, 16),
            chain: get_u64(bytes, 24),
            run: get_u64(bytes, 32),
            hard_state: read_hard_state(
                Term(get_u64(bytes, 40)),
                get_u64(bytes, 48),
                get_u32(bytes, 68),
            ),
            records: Records {
                length: get_u32(bytes, 56),
                count: get_u32(bytes, 60),
                checksum: get_u32(bytes, 64),
                resets: get_u32(bytes, 68) & HAS_RESET != 0,
                has_generation: get_u32(bytes, 68) & HAS_GENERATION != 0,
            },
        };
        Some((header, chain_after(bytes)))
    }
}

/// Appends the records of a reset, of entries and of a generation to `buffer`.
pub fn encode_records(
    buffer: &mut Vec<u8>,
    reset: Option<LogPosition>,
    entries: &[Entry],
    generation: LogIndex,
) -> Records {
    let start = buffer.len();
    let mut checksum = 0;
    if let Some(position) = reset {
        checksum = encode_record(buffer, checksum, |bytes| encode(&position, bytes));
    }
    for entry in entries {
        checksum = encode_record(buffer, checksum, |bytes| encode_entry(entry, bytes));
    }
    let has_generation = generation > LogIndex(0);
    if has_generation {
        checksum = encode_record(buffer, checksum, |bytes| encode(&generation, bytes));
    }
    let count = entries.len() + usize::from(reset.is_some()) + usize::from(has_generation);
    Records {
        length: u32::try_from(buffer.len() - start).expect("a batch is below 4 GiB"),
        count: u32::try_from(count).expect("a batch has below 2^32 entries"),
        checksum,
        resets: reset.is_some(),
        has_generation,
    }
}

/// Appends one record. Returns the checksum over all heads including this one.
fn encode_record(buffer: &mut Vec<u8>, checksum: u32, encode: impl FnOnce(&mut Vec<u8>)) -> u32 {
    let head = buffer.len();
    buffer.extend_from_slice(&[0; RECORD_HEAD]);
    encode(buffer);
    let bytes = &buffer[head + RECORD_HEAD..];
    let length = u32::try_from(bytes.len()).expect("an entry is below 4 GiB");
    let own_checksum = crc32c(bytes);
    put_u32(buffer, head, length);
    put_u32(buffer, head + 4, own_checksum);
    let checksum = crc32c_append(checksum, &buffer[head..head + RECORD_HEAD]);
    buffer.resize(head + (buffer.len() - head).next_multiple_of(ALIGNMENT), 0);
    checksum
}

/// Reason why records cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecordFault {
    /// The bytes were changed.
    Changed,
    /// The bytes are as they were written, but this version does not know such an entry.
    Unknown,
}

/// Decodes the records that follow a header: a reset, entries, and the generation. `bytes` may be
/// longer or shorter than the records.
pub(crate) fn decode_records(
    bytes: &[u8],
    records: Records,
) -> Result<(Option<LogPosition>, Vec<Entry>, LogIndex), RecordFault> {
    let bytes = bytes.get(..records.length as usize).ok_or(RecordFault::Changed)?;
    let mut encoded = split_records(bytes, records).ok_or(RecordFault::Changed)?.into_iter();
    let mut reset = None;
    if records.resets {
        let position = encoded.next().ok_or(RecordFault::Unknown)?;
        reset = Some(decode(position).map_err(|_| RecordFault::Unknown)?);
    }
    let mut generation = LogIndex(0);
    if records.has_generation {
        let number = encoded.next_back().ok_or(RecordFault::Unknown)?;
        generation = decode(number).map_err(|_| RecordFault::Unknown)?;
    }
    let entries = encoded.map(|entry| decode_entry(entry).map_err(|_| RecordFault::Unknown));
    Ok((reset, entries.collect::<Result<_, _>>()?, generation))
}

/// Verifies all checksums, and returns the encoded entries.
fn split_records(mut bytes: &[u8], records: Records) -> Option<Vec<&[u8]>> {
    let mut encoded = Vec::new();
    let mut checksum = 0;
    while !bytes.is_empty() {
        let (head, rest) = bytes.split_at_checked(RECORD_HEAD)?;
        let length = get_u32(head, 0) as usize;
        let (entry, rest) = rest.split_at_checked(length)?;
        let (padding, rest) = rest.split_at_checked(length.next_multiple_of(ALIGNMENT) - length)?;
        if crc32c(entry) != get_u32(head, 4) || padding.iter().any(|byte| *byte != 0) {
            return None;
        }
        checksum = crc32c_append(checksum, head);
        encoded.push(entry);
        bytes = rest;
    }
    (checksum == records.checksum && encoded.len() == records.count as usize).then_some(encoded)
}

/// Returns the CRC32C of the bytes with a segment's salt. So bytes of another segment, or older
/// content of the same blocks, do not match.
pub(crate) fn salted_crc(salt: u64, bytes: &[u8]) -> u32 {
    crc32c_append(crc32c(&salt.to_le_bytes()), bytes)
}

/// Returns the chain value after a header. The header contains the chain before it, so its own
/// bytes are enough.
fn chain_after(header: &[u8; HEADER_BYTES]) -> u64 {
    // Each step is reversible, so that every word has an effect.
    (0..HEADER_BYTES).step_by(8).fold(0, |chain, at| mix(chain ^ get_u64(header, at)))
}

/// Encodes all but term and generation: the vote as a number, and flags. They share a field with
/// others, which have bits 1 and 5.
pub(crate) fn encode_vote(state: HardState) -> (u64, u32) {
    let (vote, has_vote) = state.voted_for.map_or((0, 0), |node| (node.0, HAS_VOTE));
    let flags = flag(state.recovering_from_data_loss, IS_RECOVERING)
        | flag(state.cluster_established, IS_ESTABLISHED)
        | flag(state.halted_by_split_brain, IS_HALTED);
    (vote, has_vote | flags)
}

fn flag(is_set: bool, bit: u32) -> u32 {
    if is_set { bit } else { 0 }
}

/// Decodes what [`encode_vote`] has encoded.
pub(crate) fn read_hard_state(term: Term, vote: u64, flags: u32) -> HardState {
    let voted_for = (flags & HAS_VOTE != 0).then_some(NodeId(vote));
    HardState {
        term,
        voted_for,
        recovering_from_data_loss: flags & IS_RECOVERING != 0,
        cluster_established: flags & IS_ESTABLISHED != 0,
        data_directory_generation: LogIndex(0),
        halted_by_split_brain: flags & IS_HALTED != 0,
    }
}

pub(crate) fn put_u32(bytes: &mut [u8], at: usize, number: u32) {
    bytes[at..at + 4].copy_from_slice(&number.to_le_bytes());
}

pub(crate) fn put_u64(bytes: &mut [u8], at: usize, number: u64) {
    bytes[at..at + 8].copy_from_slice(&number.to_le_bytes());
}

/// Decodes the number at `at`. The bytes must exist.
pub(crate) fn get_u32(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(*bytes[at..].first_chunk().expect("four bytes"))
}

/// Decodes the number at `at`. The bytes must exist.
pub(crate) fn get_u64(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(*bytes[at..].first_chunk().expect("eight bytes"))
}

/// Spreads a number over all bits, reversibly (the last step of SplitMix64).
pub(crate) fn mix(number: u64) -> u64 {
    let mut mixed = number.wrapping_add(0x9E37_79B9_7F4A_7C15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    mixed ^ (mixed >> 31)
}
