//! The differences between the protocols on TCP connections: how a connection begins, and what
//! surrounds a frame. An implementation only encodes and decodes. Must never allocate memory
//! because the other end claims a length.

use std::time::Duration;

use messages::NodeId;

use super::preamble::Preamble;

/// A wire protocol. Implemented by unit structs.
pub trait Protocol: Send + 'static {
    /// Interval at which each end asks whether the other still responds, if the protocol can do
    /// that.
    const BEAT: Option<Duration>;
    /// Bytes that a receiver sends as soon as the other end has begun correctly.
    const GREETING: &'static [u8];

    /// Returns the bytes that the opener of a connection sends first.
    fn hello(preamble: &Preamble) -> Vec<u8>;
    /// Decodes what the opener of a connection has sent.
    fn decode_hello(received: &[u8]) -> Decoded<Hello>;

    /// Returns the bytes that a receiver sends after its greeting when it accepts a connection, or
    /// before it closes one that was meant for another node.
    fn answer(own: NodeId) -> Vec<u8>;
    /// Decodes greeting and answer. Returns the node that has answered, if it has told its id.
    fn decode_answer(received: &[u8]) -> Decoded<Option<NodeId>>;

    /// Returns the bytes before a frame of this length, which must not exceed the limit.
    fn head(length: usize) -> InlineBytes;
    /// Returns the bytes that ask the other end whether it still responds.
    fn ping() -> InlineBytes;
    /// Decodes the first item in these bytes. `within` says whether a message of several parts has
    /// begun.
    fn next(bytes: &[u8], within: bool) -> NextItem;
}

/// Result of decoding bytes that may be incomplete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decoded<T> {
    /// The bytes are valid so far, and at least this many more will follow.
    Missing(usize),
    /// The bytes are complete.
    Whole(T),
    /// The bytes are invalid.
    Invalid,
}

/// The beginning of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// Name of the connection. Each process has only one connection with a name.
    pub name: Vec<u8>,
    /// The preamble, if the other end is a node that sends one.
    pub preamble: Option<Preamble>,
}

/// The first item in received bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NextItem {
    /// A whole frame.
    Frame {
        /// Number of bytes before the frame.
        head: usize,
        /// Size of the frame, in bytes.
        length: usize,
    },
    /// A complete item that is not a frame, with its size in bytes.
    Aside(usize, ControlItem),
    /// An incomplete item. At least this many bytes are missing, as far as is known.
    Missing(usize),
    /// Bytes that break the protocol or announce too large a frame.
    Broken,
}

/// An item between frames.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControlItem {
    /// A part of a message of several parts, which is never a frame.
    Part {
        /// Whether this is the last part.
        is_last: bool,
    },
    /// The other end asks whether this one still responds.
    Ping {
        /// Time after which the other end is to be given up if it sends nothing; zero for no limit.
        silence: Duration,
        /// The bytes to answer.
        pong: InlineBytes,
    },
    /// Something that can be ignored.
    Other,
}

/// A few bytes, stored inline without an allocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InlineBytes {
    bytes: [u8; 23],
    length: u8,
}

impl InlineBytes {
    /// Joins these bytes.
    ///
    /// # Panics
    /// If there are more than 23 bytes.
    pub fn of(parts: &[&[u8]]) -> InlineBytes {
        let mut short = InlineBytes { bytes: [0; 23], length: 0 };
        for part in parts {
            let begin = usize::from(short.length);
            short.bytes[begin..begin + part.len()].copy_from_slice(part);
            short.length += part.len() as u8;
        }
        short
    }
}

impl std::ops::Deref for InlineBytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes[..usize::from(self.length)]
    }
}
