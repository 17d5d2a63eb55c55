//! What `raft proxy` and a node say to each other at the node's port for clients ("Between a proxy
//! and a node" in `docs/internals/wire.md`). The proxy sends [`GREETING`], and then both send frames.
//! Those of a client's connection travel in a channel of a [`link`].
//!
//! A node trusts a proxy no more than a client: nothing in a frame may grant a permission.

pub mod link;

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::{Buf, BufMut};
use messages::{ClusterId, Mandate};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use succession::Lineage;

/// The first bytes from a proxy. No Redis request begins with the first of them.
pub const GREETING: &[u8] = b"\xferaft proxy 1\r\n";

/// Size of a frame's header, in bytes.
pub const HEADER_BYTES: usize = 25;
/// Maximum size of a frame that holds a message and not a client's bytes.
pub const MAX_MESSAGE_BYTES: usize = 256 << 10;

/// Number of bytes that a proxy may send beyond what the node has parsed. The node can always read
/// that many, so an acknowledgement never waits behind input.
pub const WINDOW_BYTES: u64 = 512 << 10;

/// Time between two pulses of a node.
pub const PULSE_INTERVAL: Duration = Duration::from_millis(100);

/// The kind of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Kind {
    /// From a proxy, as its only frame: asks for pulses.
    Watch = 1,
    /// From a proxy, as its first frame: the socket is a [`link`], and has only the next three kinds.
    Link,
    /// From a proxy: opens a channel.
    Begin,
    /// Bytes of a channel, or none. The header's offset says how many its sender has read.
    Data,
    /// Closes a channel in both directions.
    Close,
    /// From a proxy, as the first frame in a channel: an [`Open`].
    Open,
    /// From a proxy: a client's bytes, or none. The header's offset acknowledges replies, and its
    /// number is a stamp, or 0 if the writes are not to be recorded.
    Input,
    /// Like `Input`, after the client has closed its side.
    LastInput,
    /// From a node: a [`Pulse`].
    Pulse,
    /// From a node: the [`Setup`] that holds once the next replies have arrived.
    Setup,
    /// From a node: the whole replies to the requests up to the header's offset. Its number is the
    /// offset up to which the proxy may send.
    Replies,
    /// Like `Replies`, while the connection has state that cannot move to another node.
    PinnedReplies,
    /// From a node, as its last frame: an [`End`].
    End,
}

/// The header of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// What the frame holds.
    pub kind: Kind,
    /// The channel that a frame of a link belongs to, and otherwise 0.
    pub channel: u32,
    /// Number of bytes after the header.
    pub length: usize,
    /// An offset in the connection's input.
    pub offset: u64,
    /// See [`Kind`].
    pub number: u64,
}

impl Header {
    /// Returns a header whose other fields are 0.
    pub fn new(kind: Kind, length: usize) -> Header {
        Header { kind, channel: 0, length, offset: 0, number: 0 }
    }

    /// Appends the header.
    pub fn encode(&self, out: &mut impl BufMut) {
        out.put_u8(self.kind as u8);
        out.put_u32_le(self.channel);
        out.put_u32_le(self.length as u32);
        out.put_u64_le(self.offset);
        out.put_u64_le(self.number);
    }

    /// Decodes a header. Fails if its kind is unknown, or if it announces too large a message.
    pub fn decode(bytes: &[u8; HEADER_BYTES]) -> io::Result<Header> {
        use Kind::*;
        let mut rest = &bytes[1..];
        let all = [
            Watch,
            Link,
            Begin,
            Data,
            Close,
            Open,
            Input,
            LastInput,
            Pulse,
            Setup,
            Replies,
            PinnedReplies,
            End,
        ];
        let kind = all.into_iter().find(|kind| *kind as u8 == bytes[0]).ok_or_else(violation)?;
        let (channel, length) = (rest.get_u32_le(), rest.get_u32_le() as usize);
        let is_message = !matches!(kind, Data | Input | LastInput | Replies | PinnedReplies);
        if is_message && length > MAX_MESSAGE_BYTES {
            return Err(violation());
        }
        Ok(Header { kind, channel, length, offset: rest.get_u64_le(), number: rest.get_u64_le() })
    }
}

/// Returns the error for a frame that breaks the protocol.
pub fn violation() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "an invalid frame")
}

/// Returns what a proxy sends first on a socket for this purpose.
pub fn greeting(purpose: Kind) -> Vec<u8> {
    let mut bytes = GREETING.to_vec();
    Header::new(purpose, 0).encode(&mut bytes);
    bytes
}

/// Appends a frame that holds a message.
pub fn put_message(kind: Kind, message: &impl Serialize, out: &mut impl BufMut) {
    let payload = rmp_serde::to_vec(message).expect("messages hold nothing that MessagePack lacks");
    Header::new(kind, payload.len()).encode(out);
    out.put_slice(&payload);
}

/// Decodes the message of a frame.
pub fn decode_message<T: DeserializeOwned>(payload: &[u8]) -> io::Result<T> {
    rmp_serde::from_slice(payload).map_err(|_| violation())
}

/// Splits a stream into frames, without buffering their payloads.
#[derive(Default)]
pub struct Decoder {
    head: [u8; HEADER_BYTES],
    filled: usize,
    /// The current frame, and the number of its bytes that have not arrived.
    current: Option<(Header, usize)>,
}

/// A part of a frame's payload.
pub struct Piece<'a> {
    /// The frame's header.
    pub header: Header,
    /// The bytes of the payload that follow those of the previous piece.
    pub bytes: &'a [u8],
    /// Whether the frame is complete.
    pub is_last: bool,
}

impl Decoder {
    /// Takes the next piece from the front of `input`. Returns `None` once that is used up.
    pub fn next<'a>(&mut self, input: &mut &'a [u8]) -> io::Result<Option<Piece<'a>>> {
        if input.is_empty() {
            return Ok(None);
        }
        let (header, remaining) = match self.current {
            Some(current) => current,
            None => {
                let count = input.len().min(HEADER_BYTES - self.filled);
                input.copy_to_slice(&mut self.head[self.filled..][..count]);
                self.filled = (self.filled + count) % HEADER_BYTES;
                if self.filled > 0 {
                    return Ok(None);
                }
                Header::decode(&self.head).map(|header| (header, header.length))?
            }
        };
        let (bytes, rest) = input.split_at(input.len().min(remaining));
        let is_last = bytes.len() == remaining;
        (*input, self.current) = (rest, (!is_last).then_some((header, remaining - bytes.len())));
        Ok(Some(Piece { header, bytes, is_last }))
    }
}

/// Begins a connection's stay at a node.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Open {
    /// The client's address. It can only cause refusals.
    pub client: SocketAddr,
    /// The secret that names the connection's lane.
    pub token: [u8; 16],
    /// The number of this stay in its lane.
    pub epoch: u64,
    /// The offset up to which requests have been answered.
    pub answered: u64,
    /// The connection's state at that offset, without its commands.
    pub setup: Setup,
    /// Number of bytes of input that only recreate that state, and whose replies are dropped.
    pub setup_bytes: u64,
    /// The current stamp.
    pub stamp: u64,
    /// If an earlier stay may have applied an unanswered write, the stamp with which it was sent.
    pub doubt: Option<u64>,
    /// How long the first unanswered request has waited in earlier stays.
    pub waited: Duration,
}

impl Open {
    /// Returns the offset up to which the proxy may send before it hears from the node.
    pub fn first_limit(&self) -> u64 {
        let is_fresh = self.setup_bytes == 0 && self.doubt.is_none();
        self.answered.saturating_add(if is_fresh { WINDOW_BYTES } else { 0 })
    }
}

/// What recreates a connection's state at another node.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
pub struct Setup {
    /// Requests such as `AUTH` and `SELECT`. The other node checks them like any others.
    pub commands: Vec<u8>,
    /// Whether the first of them is a login.
    pub has_login: bool,
    /// The state that commands cannot recreate.
    pub modes: Modes,
    /// The keys that the next `EXEC` checks.
    pub watched: Vec<WatchedKey>,
    /// The offset of an open transaction's `MULTI`. The other fields describe that point.
    pub transaction_start: Option<u64>,
}

/// The database, the name and the version of a watched key.
pub type WatchedKey = (u8, Vec<u8>, Vec<u8>);

/// The state that decides what a request means.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct Modes {
    /// The selected database.
    pub database: u8,
    /// Whether the last `SELECT` was refused.
    pub has_invalid_database: bool,
    /// The state of `WATCH`. `Failed` makes the next `EXEC` reply nil.
    pub watch: Phase,
    /// The state of `MULTI`. `Failed` makes the next `EXEC` reply `EXECABORT`.
    pub transaction: Phase,
}

/// The state of `WATCH` or `MULTI`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub enum Phase {
    /// Not in use.
    #[default]
    Off,
    /// In use.
    On,
    /// In use, but a request was refused.
    Failed,
}

/// Why a node ends a stay. A stay that ends without a reason counts as `Interrupted`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub enum End {
    /// The client's connection is over, as after `QUIT`.
    Finished,
    /// The node disconnects the client, as for `CLIENT KILL`.
    Killed,
    /// The node cannot serve for this reason. No unanswered request has taken effect, or ever will.
    Refused(String),
    /// The node cannot go on. Only a fence tells what became of the unanswered requests.
    Interrupted,
    /// The same, after they have waited for the whole of `client.timeout`.
    TimedOut,
    /// The record of the unanswered requests may have been forgotten.
    Forgotten,
}

/// A node's sign of life.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
pub struct Pulse {
    /// The ID of the node's cluster.
    pub cluster: u64,
    /// The epoch, the cluster and the service of the latest mandate that the node knows.
    pub mandate: [u64; 3],
    /// The clusters that have given way to the node's.
    pub predecessors: Vec<u64>,
    /// The node's ID.
    pub node: u64,
    /// One more than a committed index, or 0 while the cluster's level records no writes.
    pub stamp: u64,
    /// Whether the node has a leader that answers it, has caught up, and serves clients.
    pub is_ready: bool,
    /// Whether the node leads.
    pub is_leader: bool,
    /// Whether the node votes.
    pub is_voter: bool,
    /// Whether the node is no witness.
    pub holds_data: bool,
    /// Whether the node accepts another client.
    pub has_room: bool,
    /// The node's `client.timeout`.
    pub client_timeout: Duration,
    /// The node's `client.stall`.
    pub stall_timeout: Duration,
    /// The IDs of the data nodes, and their addresses for clients.
    pub members: Vec<(u64, String)>,
}

impl Pulse {
    /// Returns the place of the node's cluster among those of its service.
    pub fn lineage(&self) -> Lineage {
        let [epoch, chosen, service] = self.mandate;
        Lineage {
            cluster: ClusterId(self.cluster),
            mandate: Mandate { epoch, cluster: ClusterId(chosen), service: ClusterId(service) },
            predecessors: self.predecessors.iter().copied().map(ClusterId).collect(),
            ..Lineage::default()
        }
    }
}
