//! Frames between nodes over libzmq, ZeroMQ's own library. Only this module and `link` (one lane to
//! one peer) use it. It is for users who want the library itself, and for comparison with
//! [`zeromq`](super::zeromq). Must never send on the ROUTER, which loses messages without an error,
//! and never queue for a peer that is not connected.
//!
//! **Simplex lanes.** One ROUTER receives; one DEALER for each peer and lane sends. So two nodes
//! have two connections for each lane, one in each direction. Only the sender is affected by a full
//! lane, and nothing ever arrives on a socket that sends.
//!
//! **Order.** Each DEALER has a name (routing id) that consists of its node and lane. When it
//! connects again, the ROUTER gives the name to the new connection. The old one, of which frames
//! may still be unread, gets a number. Frames from numbered connections are dropped: they are
//! outdated, or do not come from a node. So the order is kept when a node reconnects. The name is
//! no proof of identity: anybody can use any name.
//!
//! **Wake-ups.** The ROUTER's descriptor only signals once that something has happened, and any
//! call on the socket may consume that signal. So [`poll_readable`](Transport::poll_readable) only
//! sleeps if `ZMQ_EVENTS` shows nothing after the descriptor's readiness was cleared. DEALERs are
//! not polled: each send reads `ZMQ_EVENTS` first, which also updates the socket.
//!
//! **Full or not connected.** ZeroMQ returns EAGAIN in both cases. But frames that a connected peer
//! cannot take yet wait in a bounded backlog, while nothing may wait for a peer that is away: it
//! would get outdated frames when it comes back. A monitor distinguishes the two cases. It is read
//! when a lane has no space, and for one further lane in each turn, so that events never pile up.
//! When a connection is lost, its backlog is dropped, and so is what ZeroMQ itself still held
//! (`ZMQ_IMMEDIATE`).
//!
//! **Lost and found.** The monitors of the control lanes are polled like the ROUTER, so that a node
//! learns at once that a peer's process has ended. A change is only reported after the ROUTER was
//! found empty: by then ZeroMQ's I/O thread has passed on everything that it had read before. A
//! lane that is opened again is only reported as found once it is connected.
//!
//! **Reopened lanes.** ZeroMQ reconnects after a connection was lost, but never after a peer has
//! broken the protocol; another service on that port for a moment is enough. The monitor then shows
//! a lost connection without a retry. Such a lane is opened again after a number of frames were
//! dropped. Counting frames limits the rate without a clock.
//!
//! **Host names** of peers are looked up by ZeroMQ's only I/O thread, which does nothing else
//! meanwhile. If a name server may fall silent, give peers as numeric addresses.
//!
//! **Limits**, whatever a peer does: outbound `HIGH_WATER` frames and `BACKLOG_BYTES` for each
//! lane; inbound `INBOUND_HIGH_WATER` frames for each connection, none larger than [`MAX_FRAME`]. A
//! connection that is full and not read for about a second is closed by ZeroMQ's own heartbeats.
//! ZeroMQ limits neither the number of connections nor the number of *parts* in a message. So a
//! firewall must make sure that only nodes can reach the port.
//!
//! **A known crash.** ZeroMQ (4.3.4) aborts the process when a PING or PONG is to leave on a
//! connection that was reset after its frames found no space (`Assertion failed: !_io_error`). They
//! find none if a node was suspended, or on an old connection whose name a new one has taken. So
//! only DEALERs send PINGs, which also tell the ROUTER when to give up; and there is space for more
//! frames than correct peers send before they notice that nobody answers. One case is left: a peer
//! that fills a connection faster than it is read, adds a PING, and resets the connection.

#![allow(clippy::disallowed_types, reason = "the library is used here")]

mod link;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use messages::NodeId;
use tokio::io::unix::AsyncFd;
use zmq::{DONTWAIT, Message, POLLIN, Socket, SocketType};

use self::link::{Descriptor, Link, Names, set_common_options, watch};
use super::{
    Change, DropCounts, Lane, MAX_FRAME, Network, OpenError, Record, SendResult, Transport,
};
use crate::net::dns;

/// Maximum number of frames that ZeroMQ holds for one inbound connection.
const INBOUND_HIGH_WATER: i32 = 1_024;
/// Maximum number of malformed messages that one call of `receive` skips, so that a flood of them
/// cannot block a turn.
const MAX_SKIPPED_MESSAGES: u32 = 64;
/// Size below which a received frame is copied, in bytes. A larger one shares ZeroMQ's buffer and
/// keeps it in memory.
const COPIED_BELOW: usize = 4096;

/// Returns a network over ZeroMQ's library. It listens at `listen`, `host:port`, and reaches each
/// member at its address in `peers`.
pub fn network(listen: String, peers: BTreeMap<String, String>) -> Network {
    Network::of_addresses(peers, move |own, peers| LibZmq::open(own, &listen, peers))
}

/// The transport of one node. Must be opened within a tokio runtime with I/O, and stay on the
/// thread of that runtime.
// Fields are dropped in this order: the descriptor's registration before its socket, and the
// sockets before the context, whose drop waits for them.
pub struct LibZmq {
    readiness: AsyncFd<Descriptor>,
    router: Socket,
    links: BTreeMap<(Lane, NodeId), Link>,
    /// Index of the link whose monitor is read at the next flush.
    next_monitored: usize,
    record: Record,
    _context: zmq::Context,
}

impl LibZmq {
    /// Opens the transport of `node`: listens for peers at `listen` and connects to `peers`, each
    /// `host:port`.
    ///
    /// # Errors
    /// If the process cannot listen at the address, a peer's address is invalid, or there are no
    /// more file descriptors. A peer that does not answer is no error.
    ///
    /// # Panics
    /// Outside a tokio runtime with I/O enabled.
    pub fn open(
        node: NodeId,
        listen: &str,
        peers: impl IntoIterator<Item = (NodeId, String)>,
    ) -> Result<LibZmq, OpenError> {
        let context = zmq::Context::new();
        context.set_io_threads(1).map_err(sockets)?;
        let router = open_router(&context, listen)?;
        let mut links = BTreeMap::new();
        for (peer, address) in peers {
            for lane in [Lane::Control, Lane::Log, Lane::Bulk] {
                let names = Names {
                    watched: (lane == Lane::Control).then_some(peer),
                    own: format!("{node} {lane:?}"),
                    peer: format!("{peer} {lane:?}"),
                    address: address.clone(),
                };
                let link = Link::open(&context, names, 0).map_err(|error| {
                    let address = address.clone();
                    OpenError::Peer { peer, address, error }
                })?;
                links.insert((lane, peer), link);
            }
        }
        let readiness = watch(&router).map_err(OpenError::Sockets)?;
        let record = Record::default();
        Ok(LibZmq { readiness, router, links, next_monitored: 0, record, _context: context })
    }

    /// Returns the address at which the node listens.
    ///
    /// # Errors
    /// If ZeroMQ does not tell it.
    pub fn local_address(&self) -> io::Result<SocketAddr> {
        let endpoint = self.router.get_last_endpoint()?.unwrap_or_default();
        let address = endpoint.strip_prefix("tcp://").unwrap_or(&endpoint);
        address.parse().map_err(|_| io::Error::other(format!("no address: {endpoint:?}")))
    }

    /// Returns the next part of a message, if there is one.
    fn receive_part(&self) -> Option<Message> {
        loop {
            match self.router.recv_msg(DONTWAIT) {
                Ok(part) => return Some(part),
                Err(zmq::Error::EINTR) => {}
                Err(_) => return None,
            }
        }
    }
}

impl Transport for LibZmq {
    fn send(&mut self, to: NodeId, lane: Lane, frame: Vec<u8>) -> SendResult {
        if frame.len() > MAX_FRAME {
            self.record.counts.oversize += 1;
            return SendResult::Dropped;
        }
        match self.links.get_mut(&(lane, to)) {
            Some(link) => link.send(frame, &mut self.record),
            None => {
                self.record.counts.unconnected += 1;
                SendResult::Dropped
            }
        }
    }

    fn receive(&mut self) -> Option<Bytes> {
        for _ in 0..MAX_SKIPPED_MESSAGES {
            let Some(routing_id) = self.receive_part() else {
                self.record.changes.mark_reportable();
                return None;
            };
            // A routing id that ZeroMQ generates begins with a zero byte; a peer's own never does.
            let is_named = routing_id.first().is_some_and(|byte| *byte != 0);
            let mut more = routing_id.get_more();
            let mut frame = None;
            let mut parts = 0_u32;
            while more {
                let part = self.receive_part()?;
                more = part.get_more();
                parts = parts.saturating_add(1);
                frame = Some(part);
            }
            match frame {
                _ if !is_named => self.record.counts.unnamed += 1,
                Some(frame) if parts == 1 => return Some(into_bytes(frame)),
                _ => self.record.counts.malformed += 1,
            }
        }
        None
    }

    fn change(&mut self) -> Option<Change> {
        self.record.changes.next()
    }

    fn flush(&mut self) -> bool {
        let record = &mut self.record;
        let mut left = false;
        for link in self.links.values_mut().filter(|link| link.holds_frames()) {
            link.flush(record);
            left |= link.holds_frames();
        }
        if !self.links.is_empty() {
            self.next_monitored = (self.next_monitored + 1) % self.links.len();
            if let Some(link) = self.links.values_mut().nth(self.next_monitored) {
                link.read_monitor(record);
            }
        }
        left
    }

    fn poll_readable(&mut self, context: &mut Context<'_>) -> Poll<()> {
        for link in self.links.values_mut() {
            link.poll_changes(context, &mut self.record);
        }
        if self.record.changes.take_changed() {
            return Poll::Ready(());
        }
        // Errors are left to `receive`. Waiting after one could last forever.
        while self.router.get_events().is_ok_and(|events| !events.contains(POLLIN)) {
            match ready!(self.readiness.poll_read_ready(context)) {
                Ok(mut guard) => guard.clear_ready(),
                Err(_) => break,
            }
        }
        Poll::Ready(())
    }

    fn counts(&self) -> DropCounts {
        self.record.counts
    }
}

fn open_router(context: &zmq::Context, listen: &str) -> Result<Socket, OpenError> {
    let resolve = |error| OpenError::Resolve { address: listen.to_owned(), error };
    let addresses = dns::resolve_within(listen, dns::LOOKUP_TIMEOUT).map_err(resolve)?;
    let router = context.socket(SocketType::ROUTER).map_err(sockets)?;
    router_options(&router).map_err(sockets)?;
    for address in addresses {
        router.set_ipv6(address.is_ipv6()).map_err(sockets)?;
        router.bind(&format!("tcp://{address}")).map_err(|error| {
            let address = listen.to_owned();
            OpenError::Listen { address, error: error.into() }
        })?;
    }
    Ok(router)
}

fn router_options(router: &Socket) -> zmq::Result<()> {
    set_common_options(router)?;
    router.set_rcvhwm(INBOUND_HIGH_WATER)?;
    router.set_sndhwm(1)?;
    // The latest connection with a name gets the name.
    router.set_router_handover(true)?;
    router.set_router_mandatory(true)?;
    router.set_backlog(128)
}

fn sockets(error: zmq::Error) -> OpenError {
    OpenError::Sockets(error.into())
}

/// Returns the bytes of a received part.
fn into_bytes(part: Message) -> Bytes {
    struct Part(Message);
    impl AsRef<[u8]> for Part {
        fn as_ref(&self) -> &[u8] {
            &self.0
        }
    }
    if part.len() < COPIED_BELOW {
        Bytes::copy_from_slice(&part)
    } else {
        Bytes::from_owner(Part(part))
    }
}
