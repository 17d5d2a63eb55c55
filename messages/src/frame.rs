//! Frames: a fixed header with sender and receiver, then the envelopes. No byte of the body may be
//! interpreted before the checksum was verified.

use bytes::Bytes;

use crate::{Boot, ClusterId, DecodeError, Envelope, NodeId, wire};

/// Size of the header, in bytes.
pub const HEADER: usize = 48;

/// Maximum size of a frame in bytes, header included. Receivers refuse longer frames, so senders
/// put less than this into each. Programs that do not know [`Level::NINTH`](crate::Level::NINTH)
/// take 8 MiB.
pub const MAX_FRAME: usize = 20 << 20;

/// A frame stays in memory for the commands in it if it is at most this many times larger than they
/// are; otherwise the commands are copied.
const MAX_FRAME_TO_COMMANDS: usize = 4;

/// Version of the frame format. The header has the same layout in all versions; the body may
/// change.
pub const VERSION: u8 = 1;

const MAGIC: [u8; 4] = *b"RFT1";

/// Offset of the checksum, which covers everything before and after it.
const CHECKSUM: usize = 44;

/// Sender and receiver of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// The connection that carries the frame: 0 control, 1 log, 2 bulk.
    pub lane: u8,
    /// The cluster of sender and receiver.
    pub cluster: ClusterId,
    /// The sender.
    pub from: NodeId,
    /// The sender's incarnation.
    pub incarnation: Boot,
    /// The receiver.
    pub to: NodeId,
}

/// Encodes a frame.
pub fn encode(header: &Header, envelopes: &[Envelope]) -> Vec<u8> {
    let size: usize = envelopes.iter().map(|envelope| envelope.content.size()).sum();
    let mut frame = Vec::with_capacity(HEADER + size);
    frame.extend_from_slice(&MAGIC);
    frame.extend_from_slice(&[VERSION, header.lane, 0, 0]);
    for number in [header.cluster.0, header.from.0, header.incarnation.0, header.to.0] {
        frame.extend_from_slice(&number.to_le_bytes());
    }
    frame.resize(HEADER, 0);
    wire::encode(envelopes, &mut frame);
    // Beyond u32 it is far beyond MAX_FRAME, and refused in any case.
    let body = u32::try_from(frame.len() - HEADER).unwrap_or(u32::MAX);
    frame[CHECKSUM - 4..CHECKSUM].copy_from_slice(&body.to_le_bytes());
    let checksum = checksum(&frame);
    frame[CHECKSUM..HEADER].copy_from_slice(&checksum.to_le_bytes());
    frame
}

/// Decodes a frame: header, checksum, body, in this order.
pub fn decode(frame: &[u8]) -> Result<(Header, Vec<Envelope>), DecodeError> {
    let (header, body) = open(frame)?;
    Ok((header, wire::decode(body)?))
}

/// Decodes the header alone and checks magic, version and length. The checksum is *not* verified
/// yet: the header may be used to refuse the frame, but must not be remembered.
pub fn header(frame: &[u8]) -> Result<Header, DecodeError> {
    if frame.len() < HEADER {
        return Err(DecodeError::Short { length: frame.len() });
    }
    if frame[..4] != MAGIC {
        return Err(DecodeError::Magic);
    }
    if frame[4] != VERSION {
        return Err(DecodeError::Version(frame[4]));
    }
    if frame.len() > MAX_FRAME {
        return Err(DecodeError::Long { length: frame.len() });
    }
    let (claimed, actual) = (u32_at(frame, CHECKSUM - 4), frame.len() - HEADER);
    if claimed as usize != actual {
        return Err(DecodeError::Length { claimed, actual });
    }
    Ok(Header {
        lane: frame[5],
        cluster: ClusterId(u64_at(frame, 8)),
        from: NodeId(u64_at(frame, 16)),
        incarnation: Boot(u64_at(frame, 24)),
        to: NodeId(u64_at(frame, 32)),
    })
}

/// Decodes the header, verifies the checksum, and returns the body, which [`envelopes`] decodes.
pub fn open(frame: &[u8]) -> Result<(Header, &[u8]), DecodeError> {
    let header = header(frame)?;
    if u32_at(frame, CHECKSUM) != checksum(frame) {
        return Err(DecodeError::Checksum);
    }
    Ok((header, &frame[HEADER..]))
}

/// Decodes the body of a frame whose checksum [`open`] has verified. The commands share the frame's
/// memory, unless the frame is much larger than they are: then they are copied.
pub fn envelopes(frame: &Bytes) -> Result<Vec<Envelope>, DecodeError> {
    let envelopes: Vec<Envelope> = wire::decode_parts(frame, HEADER)?;
    let commands: usize = envelopes.iter().map(|envelope| envelope.content.commands_size()).sum();
    if commands == 0 || commands * MAX_FRAME_TO_COMMANDS >= frame.len() {
        return Ok(envelopes);
    }
    wire::decode(&frame[HEADER..])
}

fn checksum(frame: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&frame[..CHECKSUM]), &frame[HEADER..])
}

fn u32_at(frame: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(frame[at..at + 4].try_into().expect("four bytes"))
}

fn u64_at(frame: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(frame[at..at + 8].try_into().expect("eight bytes"))
}
