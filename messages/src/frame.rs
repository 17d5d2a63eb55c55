//! Frames, the packets that nodes exchange: a fixed-size header that names the sender and receiver,
//! followed by a list of envelopes. The body must not be interpreted until the checksum has been
//! verified.

use bytes::Bytes;

use crate::{Boot, ClusterId, DecodeError, Envelope, NodeId, wire};

/// The size of a frame's header, in bytes.
pub const HEADER_SIZE: usize = 48;

/// The maximum size of a frame in bytes, including the header. Receivers reject larger frames, so
/// senders stay below it. Versions that do not support [`Level::NINTH`](crate::Level::NINTH) accept
/// only 8 MiB.
pub const MAX_FRAME: usize = 20 << 20;

/// The maximum ratio of a frame's size to the size of its commands for zero-copy decoding. Above it
/// the commands are copied, so that small commands do not keep a large frame in memory.
const MAX_ZERO_COPY_OVERHEAD_RATIO: usize = 4;

/// Version of the frame format. The header has the same layout in all versions; the body may
/// change.
pub const VERSION: u8 = 1;

/// The bytes with which every frame begins.
const MAGIC: [u8; 4] = *b"RFT1";

/// The byte offset of the checksum in the header. The checksum covers all other bytes of the frame.
const CHECKSUM_OFFSET: usize = 44;

/// The decoded header of a frame, which identifies its sender and receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// Which of the three connections to a peer carries the frame: 0 for control messages, 1 for
    /// log entries, 2 for bulk data such as snapshots.
    pub lane: u8,
    /// The cluster of sender and receiver.
    pub cluster: ClusterId,
    /// The sender.
    pub from: NodeId,
    /// The sender's incarnation number, which increases each time its process starts.
    pub incarnation: Boot,
    /// The receiver.
    pub to: NodeId,
}

/// Encodes a header and envelopes into a frame, and fills in the length and checksum.
pub fn encode(header: &Header, envelopes: &[Envelope]) -> Vec<u8> {
    let size: usize = envelopes.iter().map(|envelope| envelope.content.size()).sum();
    let mut frame = Vec::with_capacity(HEADER_SIZE + size);
    frame.extend_from_slice(&MAGIC);
    frame.extend_from_slice(&[VERSION, header.lane, 0, 0]);
    for number in [header.cluster.0, header.from.0, header.incarnation.0, header.to.0] {
        frame.extend_from_slice(&number.to_le_bytes());
    }
    frame.resize(HEADER_SIZE, 0);
    wire::encode(envelopes, &mut frame);
    // Saturating is safe: such a body is far above `MAX_FRAME`, so receivers reject it anyway.
    let body_length = u32::try_from(frame.len() - HEADER_SIZE).unwrap_or(u32::MAX);
    frame[CHECKSUM_OFFSET - 4..CHECKSUM_OFFSET].copy_from_slice(&body_length.to_le_bytes());
    let checksum = checksum(&frame);
    frame[CHECKSUM_OFFSET..HEADER_SIZE].copy_from_slice(&checksum.to_le_bytes());
    frame
}

/// Validates a frame's header, verifies its checksum, and then decodes its envelopes.
pub fn decode(frame: &[u8]) -> Result<(Header, Vec<Envelope>), DecodeError> {
    let (header, body) = verify_and_split(frame)?;
    Ok((header, wire::decode(body)?))
}

/// Decodes only the header, and validates the magic bytes, version and length. The checksum is
/// *not* verified, so the caller may use the header to reject the frame but must not store anything
/// from it.
pub fn decode_header(frame: &[u8]) -> Result<Header, DecodeError> {
    if frame.len() < HEADER_SIZE {
        return Err(DecodeError::FrameTooShort { length: frame.len() });
    }
    if frame[..4] != MAGIC {
        return Err(DecodeError::BadMagic);
    }
    if frame[4] != VERSION {
        return Err(DecodeError::UnsupportedVersion(frame[4]));
    }
    if frame.len() > MAX_FRAME {
        return Err(DecodeError::FrameTooLong { length: frame.len() });
    }
    let (claimed, actual) = (u32_at(frame, CHECKSUM_OFFSET - 4), frame.len() - HEADER_SIZE);
    if claimed as usize != actual {
        return Err(DecodeError::LengthMismatch { claimed, actual });
    }
    Ok(Header {
        lane: frame[5],
        cluster: ClusterId(u64_at(frame, 8)),
        from: NodeId(u64_at(frame, 16)),
        incarnation: Boot(u64_at(frame, 24)),
        to: NodeId(u64_at(frame, 32)),
    })
}

/// Decodes the header and verifies the checksum. Returns the header and the undecoded body. Use
/// [`decode_envelopes`] to decode the body.
pub fn verify_and_split(frame: &[u8]) -> Result<(Header, &[u8]), DecodeError> {
    let header = decode_header(frame)?;
    if u32_at(frame, CHECKSUM_OFFSET) != checksum(frame) {
        return Err(DecodeError::ChecksumMismatch);
    }
    Ok((header, &frame[HEADER_SIZE..]))
}

/// Decodes the envelopes of a frame whose checksum [`verify_and_split`] has already verified. Commands share
/// the frame's buffer without copying, unless the frame is much larger than they are.
pub fn decode_envelopes(frame: &Bytes) -> Result<Vec<Envelope>, DecodeError> {
    let envelopes: Vec<Envelope> = wire::decode_zero_copy(frame, HEADER_SIZE)?;
    let commands: usize =
        envelopes.iter().map(|envelope| envelope.content.log_payload_bytes()).sum();
    if commands == 0 || commands * MAX_ZERO_COPY_OVERHEAD_RATIO >= frame.len() {
        return Ok(envelopes);
    }
    wire::decode(&frame[HEADER_SIZE..])
}

/// Computes the CRC-32C of a frame, excluding the checksum field itself.
fn checksum(frame: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&frame[..CHECKSUM_OFFSET]), &frame[HEADER_SIZE..])
}

/// Reads the little-endian `u32` at byte offset `at`.
fn u32_at(frame: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(frame[at..at + 4].try_into().expect("four bytes"))
}

/// Reads the little-endian `u64` at byte offset `at`.
fn u64_at(frame: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(frame[at..at + 8].try_into().expect("eight bytes"))
}
