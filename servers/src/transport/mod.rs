//! Sending and receiving frames between nodes, with a separate connection for each kind of traffic.
//! Must never look into a frame (the gate does that), and never block: a frame that cannot leave is
//! dropped, and Raft repeats its content.
//!
//! Guarantees of every transport, which `unit_tests/tests/transport` checks:
//! - Frames of one lane arrive in the order in which a process sent them, or not at all, and none
//!   arrives twice.
//! - A full lane does not delay another lane.
//! - Frames that were sent while a peer was away do not reach it when it comes back.
//! - Memory is bounded, whatever a peer does.

mod connection_events;
mod failure;
pub mod lanes;
#[cfg(feature = "libzmq")]
pub mod libzmq;
pub mod memory;
mod network;
pub mod tcp;
#[cfg(feature = "zeromq")]
pub mod zeromq;

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::{fmt, io};

use bytes::Bytes;
use messages::NodeId;
/// Maximum size of a frame in bytes. The sender refuses a larger one, and the receiver closes the
/// connection that carries one.
pub use messages::frame::MAX_FRAME;

use self::connection_events::Changes;
pub use self::failure::LinkFailure;
pub use self::network::Network;
use crate::net::ephemeral_ports;

/// The connection to a peer that carries a frame. Separate ones keep heartbeats from waiting behind
/// large frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lane {
    /// Heartbeats, votes and acknowledgements.
    Control,
    /// Appends, all of them in order; forwarded batches, and short replies to them.
    Log,
    /// Parts of snapshots, and of long replies to forwarded batches.
    Bulk,
}

/// Result of sending a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use = "a dropped frame certainly stays here, which its sender may want to know"]
pub enum SendResult {
    /// The frame may arrive, or be lost on the way.
    Queued,
    /// No part of the frame left this node, and none ever will.
    Dropped,
}

/// A change of the connection over which this node sends to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// The connection was lost: the peer ended, or the network failed.
    Lost(NodeId),
    /// The connection was established, for the first time or again.
    Found(NodeId),
}

/// A connection from a node that has proved the secret or a certificate, but expected a different
/// node at this node's address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StrayCall {
    /// The caller.
    pub from: NodeId,
    /// The node that the caller expected.
    pub to: NodeId,
    /// The caller's cluster has a leader, and counts that node as a member.
    pub is_led: bool,
}

/// A callback for each [`StrayCall`]. It must not block.
pub type StrayCallListener = Arc<dyn Fn(StrayCall) + Send + Sync>;

/// Sends and receives whole frames. Used by one task, and by another thread while that
/// task is busy; no call blocks.
///
/// A turn of that task: wait until something is readable, receive frames until there are none (or
/// as many as a turn should have), act, send, [`flush`](Transport::flush).
pub trait Transport: Send {
    /// Sends a frame, without a guarantee that it arrives. Frames of one lane leave in the order of
    /// these calls.
    ///
    /// Drops a frame that is larger than [`MAX_FRAME`], that is for an unknown or unconnected peer,
    /// or for which there is no space.
    fn send(&mut self, to: NodeId, lane: Lane, frame: Vec<u8>) -> SendResult;

    /// Returns the next frame that has arrived, from any peer.
    fn receive(&mut self) -> Option<Bytes>;

    /// Returns the next change of a peer's control lane, in order. Call it after
    /// [`receive`](Transport::receive) has returned `None`, since frames that arrived before a loss
    /// still count. Later changes are only returned after the next such call.
    fn change(&mut self) -> Option<Change>;

    /// Tries again to send what could not leave at once, control lane first. Must be called once a
    /// turn. Returns whether frames are left; the caller should then come back after about a
    /// millisecond.
    fn flush(&mut self) -> bool;

    /// Returns ready as soon as [`receive`](Transport::receive) may have a frame, and once for each
    /// new result of [`change`](Transport::change); otherwise wakes the task later. Costs nothing
    /// while nothing arrives. Even if it is ready, only `receive` can tell whether there is a
    /// frame.
    fn poll_readable(&mut self, context: &mut Context<'_>) -> Poll<()>;

    /// Connects to a peer that was not there when the transport was opened, or that has moved to
    /// another address, `host:port`. Does nothing if the peer is reached there already, or if the
    /// transport needs no addresses.
    fn connect(&mut self, peer: NodeId, address: &str) {
        let _ = (peer, address);
    }

    /// Like [`connect`](Transport::connect), but also gives up connections to the same address, and
    /// looks its name up again. A lookup in progress continues, and a known
    /// [failure](Transport::link_failure) stays until a connection is established.
    fn reconnect(&mut self, peer: NodeId, address: &str) {
        self.connect(peer, address);
    }

    /// Sets the current members. Other peers are probably gone, so they need only be dialled again
    /// after a frame for them was dropped.
    fn learn_members(&mut self, members: &[NodeId]) {
        let _ = members;
    }

    /// Learns whether this node knows a leader, for [`StrayCall::is_led`] at the other end.
    fn learn_leader(&mut self, has_leader: bool) {
        let _ = has_leader;
    }

    /// Tells a listener of all later stray calls, if the transport can authenticate callers.
    fn report_stray_calls(&mut self, listener: StrayCallListener) {
        let _ = listener;
    }

    /// Learns a member's name, which its certificate must have if the transport asks for one.
    fn learn_name(&mut self, peer: NodeId, name: &str) {
        let _ = (peer, name);
    }

    /// Returns the reason why this peer cannot be reached. Returns `None` if it can be, before the
    /// first attempt to reach it has failed, or if the transport does not know.
    fn link_failure(&self, peer: NodeId) -> Option<LinkFailure> {
        let _ = peer;
        None
    }

    /// Returns whether an attempt to reach this peer is in progress about which earlier failures say
    /// nothing: the first at its present address, or one that waits longer for a slow address. It is
    /// then too early to try another address.
    fn is_trying(&self, peer: NodeId) -> bool {
        let _ = peer;
        false
    }

    /// Returns the numbers of frames dropped so far.
    fn counts(&self) -> DropCounts;
}

/// What a socket transport reports to its node, apart from frames.
#[derive(Default)]
struct Record {
    counts: DropCounts,
    changes: Changes,
    stray_calls: Option<StrayCallListener>,
}

/// Waits until `transport` may have a frame. Can be cancelled at any time without losing one.
pub async fn readable<T: Transport + ?Sized>(transport: &mut T) {
    poll_fn(|context| transport.poll_readable(context)).await;
}

/// Numbers of frames dropped since the transport was opened, by reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DropCounts {
    /// Frames to send that were larger than [`MAX_FRAME`].
    pub oversize: u64,
    /// Frames to send to an unknown or unconnected peer.
    pub unconnected: u64,
    /// Frames to send to a peer that receives more slowly than this node sends.
    pub full: u64,
    /// Frames that were accepted for sending, then dropped because the connection was lost.
    pub lost: u64,
    /// Received messages that do not have the form of a frame.
    pub malformed: u64,
    /// Frames received over a connection that has no name, or whose name a newer connection has
    /// taken. If connections begin with a hello, refused connections count, too.
    pub unnamed: u64,
}

/// Reason why a transport could not be opened.
#[derive(Debug)]
pub enum OpenError {
    /// The address to listen at is not `host:port`.
    Resolve {
        /// The address as it was given.
        address: String,
        /// The system's error.
        error: io::Error,
    },
    /// The address to listen at is in use, or does not belong to this machine.
    Listen {
        /// The address as it was given.
        address: String,
        /// The system's error.
        error: io::Error,
    },
    /// The address of a peer is not `host:port`.
    Peer {
        /// The peer.
        peer: NodeId,
        /// The address as it was given.
        address: String,
        /// The transport's error.
        error: io::Error,
    },
    /// A member has no address.
    NoAddress {
        /// The member's name.
        member: String,
    },
    /// The system refused sockets or file descriptors.
    Sockets(io::Error),
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OpenError::Resolve { address, error } => write!(
                f,
                "cannot resolve the peer listen address {address:?}: {error}; use host:port"
            ),
            OpenError::Listen { address, error } if error.kind() == io::ErrorKind::AddrInUse => {
                write!(
                    f,
                    "cannot listen for peers on {address}: the port is in use{}; stop the process \
                     that is using it, or choose another port",
                    ephemeral_ports::port_in_use_hint(address)
                )
            }
            OpenError::Listen { address, error } => write!(
                f,
                "cannot listen for peers on {address}: {error}; use an address of this machine"
            ),
            OpenError::Peer { peer, address, error } => write!(
                f,
                "cannot use {address:?} as the address of peer {peer}: {error}; use host:port"
            ),
            OpenError::NoAddress { member } => {
                write!(f, "the configuration gives no peer address for member {member}; add it")
            }
            OpenError::Sockets(error) => write!(
                f,
                "cannot create sockets for peers: {error}; raise the limit of open files (ulimit \
                 -n)"
            ),
        }
    }
}

impl std::error::Error for OpenError {}
