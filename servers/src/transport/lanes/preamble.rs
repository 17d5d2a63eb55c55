//! The beginning of a connection between nodes: the node that opens it, the node and lane that it
//! is for, and its number; and the answer of the node that accepts it. Specified in
//! `docs/internals/wire.md`. Must never be taken as proof of an identity.

use messages::NodeId;

use crate::transport::{Lane, StrayCall};

/// Size of a preamble, in bytes.
pub const LENGTH: usize = 40;
/// Size of the answer to a preamble, in bytes.
pub const ANSWER_LENGTH: usize = 16;

/// Magic bytes and version. ZeroMQ, HTTP and Redis never begin with a zero, and ZeroMQ closes a
/// connection that does.
const MAGIC: [u8; 5] = [0, b'R', b'F', b'T', 1];

/// The first bytes on a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Preamble {
    /// The lane that the connection carries.
    pub lane: Lane,
    /// The node that opens the connection.
    pub from: NodeId,
    /// The node that the connection is for.
    pub to: NodeId,
    /// A random number that identifies the opener's transport, generated when it was opened.
    pub start: u64,
    /// Number of connections of this lane that the transport has tried before.
    pub number: u64,
    /// The opener knows a leader, and counts the other node as a member.
    pub is_led: bool,
}

impl Preamble {
    /// Encodes the preamble.
    pub fn bytes(&self) -> [u8; LENGTH] {
        let mut bytes = [0; LENGTH];
        bytes[..5].copy_from_slice(&MAGIC);
        bytes[5] = match self.lane {
            Lane::Control => 0,
            Lane::Log => 1,
            Lane::Bulk => 2,
        };
        bytes[6] = u8::from(self.is_led);
        let numbers = [self.from.0, self.to.0, self.start, self.number];
        for (place, number) in bytes[8..].as_chunks_mut().0.iter_mut().zip(numbers) {
            *place = number.to_le_bytes();
        }
        bytes
    }

    /// Decodes a preamble. Returns `None` if the bytes belong to another protocol or version.
    pub fn read(bytes: &[u8; LENGTH]) -> Option<Preamble> {
        let lane = match bytes[5] {
            0 => Lane::Control,
            1 => Lane::Log,
            2 => Lane::Bulk,
            _ => return None,
        };
        let mut numbers = bytes[8..].as_chunks().0.iter();
        let mut number = || numbers.next().map(|bytes| u64::from_le_bytes(*bytes));
        let (from, to) = (NodeId(number()?), NodeId(number()?));
        let (start, number) = (number()?, number()?);
        let is_led = bytes[6] & 1 == 1;
        may_begin(bytes).then_some(Preamble { lane, from, to, start, number, is_led })
    }

    /// Returns the connection's name, which consists of node and lane.
    pub fn name(&self) -> Vec<u8> {
        name(self.from, self.lane)
    }
}

impl From<Preamble> for StrayCall {
    fn from(Preamble { from, to, is_led, .. }: Preamble) -> StrayCall {
        StrayCall { from, to, is_led }
    }
}

/// Returns the name of a node's connections for a lane.
pub fn name(node: NodeId, lane: Lane) -> Vec<u8> {
    format!("{node} {lane:?}").into_bytes()
}

/// Returns the answer of a node to a preamble.
pub fn answer(node: NodeId) -> [u8; ANSWER_LENGTH] {
    let mut bytes = [0; ANSWER_LENGTH];
    bytes[..5].copy_from_slice(&MAGIC);
    bytes[8..].copy_from_slice(&node.0.to_le_bytes());
    bytes
}

/// Decodes an answer. Returns the node that has sent it, or `None` if the bytes are invalid.
pub fn decode_answer(bytes: &[u8; ANSWER_LENGTH]) -> Option<NodeId> {
    let node = NodeId(u64::from_le_bytes(*bytes[8..].first_chunk()?));
    (*bytes == answer(node)).then_some(node)
}

/// Returns whether a preamble may begin with these bytes.
pub fn may_begin(bytes: &[u8]) -> bool {
    bytes.iter().zip(MAGIC).all(|(byte, expected)| *byte == expected)
}
