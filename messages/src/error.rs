//! The error type for decoding frames and log entries.

use std::fmt;

/// The reason why a frame or a log entry could not be decoded. The input is rejected as a whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DecodeError {
    /// The frame is shorter than a header.
    FrameTooShort {
        /// Size of the frame, in bytes.
        length: usize,
    },
    /// The frame does not begin with the magic bytes.
    BadMagic,
    /// The frame has a format version that this program does not support.
    UnsupportedVersion(u8),
    /// The frame is longer than `MAX_FRAME`.
    FrameTooLong {
        /// Size of the frame, in bytes.
        length: usize,
    },
    /// The length in the header is not that of the body.
    LengthMismatch {
        /// Length of the body according to the header.
        claimed: u32,
        /// Number of bytes after the header.
        actual: usize,
    },
    /// The checksum does not match: the frame was corrupted in transit.
    ChecksumMismatch,
    /// The input is well-formed, but has an enum variant that only newer versions know. The string
    /// names the type and the variant's number. A node halts rather than skip such a log entry.
    UnknownEnumVariant(String),
    /// The input is not valid MessagePack for the expected type. The string describes the problem.
    InvalidBody(String),
    /// The input has extra bytes after the decoded value.
    TrailingBytes,
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DecodeError::FrameTooShort { length } => {
                write!(f, "{length} bytes are too few for the header of a frame")
            }
            DecodeError::BadMagic => f.write_str("not a frame: wrong magic bytes"),
            DecodeError::UnsupportedVersion(version) => {
                write!(f, "unsupported frame format {version}")
            }
            DecodeError::FrameTooLong { length } => {
                write!(f, "{length} bytes are too many for a frame")
            }
            DecodeError::LengthMismatch { claimed, actual } => {
                write!(
                    f,
                    "the frame's header gives {claimed} bytes of body, but there are {actual}"
                )
            }
            DecodeError::ChecksumMismatch => {
                f.write_str("wrong checksum: the frame was damaged in transit")
            }
            DecodeError::UnknownEnumVariant(what) => {
                write!(f, "{what}: made by a newer version of this program; upgrade this node")
            }
            DecodeError::InvalidBody(what) => {
                write!(f, "unexpected MessagePack: {what}")
            }
            DecodeError::TrailingBytes => f.write_str("unexpected bytes after the value"),
        }
    }
}

impl std::error::Error for DecodeError {}
