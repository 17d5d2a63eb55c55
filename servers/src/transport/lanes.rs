//! Frames between nodes over TCP connections, on the caller's thread and without a task of its own.
//! What is sent on a connection depends on the [protocol](Protocol): a plain one, or ZeroMQ's. Must
//! never queue frames for a peer that has not accepted the connection.
//!
//! **Simplex lanes.** A node listens at one address, where it only receives. For each peer and lane
//! it opens one connection, on which it only sends. So only the sender is affected by a full lane.
//! A connection begins with a hello, which the receiver answers when it accepts the connection.
//! After that it carries frames. Anything that breaks the protocol closes it.
//!
//! **Order.** Each connection has a name that consists of its node and lane. The connections of one
//! process are numbered. A later one replaces an earlier one of the same name, of which nothing
//! more is delivered. Those of different processes [stay side by side](admission). The name is no
//! proof of identity: without encryption, anybody can use any name.
//!
//! **Sending** takes one system call for each frame, at once. What the kernel does not accept waits
//! in a bounded backlog, which is dropped with its connection.
//!
//! **Wake-ups.** Every socket rings a `WakeFlag`, which wakes the task that last waited, so each
//! call can continue whatever is ready. Waiting ends when a whole frame or a change of a connection
//! is there.
//!
//! **Lost peers.** When a peer's process ends, its connections close, which this node notices at
//! once because it also reads from them. A host that falls silent is given up when it acknowledges
//! nothing for the limit in `connect_attempt`, or no keep-alive. A process that hangs takes nothing
//! from a backlog, and answers no PING if the protocol has one. Until it is given up, frames for it
//! wait in its kernel. It reads them when it continues: late, but in order.
//!
//! **Host names** are looked up again when a connection has failed, never on the caller's thread.
//! All addresses of a name are tried, and all of this node's own are listened at. A lookup or a
//! connection that is slow counts as failed, but continues, so that a later attempt succeeds.
//!
//! **Limits**, whatever a peer does: outbound `BACKLOG_BYTES` and the kernel's buffer for each
//! lane; inbound one frame and one read for each connection, and few connections of unknown nodes.

pub mod admission;
mod connect_attempt;
mod handshake;
mod inbound;
mod outbound;
mod peer_address;
pub mod preamble;
pub mod protocol;
mod security;
mod wake_flag;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use messages::NodeId;
use rand::Rng;
use rustix::net::sockopt;
use tokio::net::TcpStream;

use self::inbound::Inbound;
use self::outbound::Link;
use self::peer_address::RecentAddresses;
use self::preamble::Preamble;
use self::protocol::Protocol;
use self::security::Security;
use self::wake_flag::WakeFlag;
use super::{
    Change, DropCounts, Lane, LinkFailure, MAX_FRAME, Network, OpenError, Record, SendResult,
    StrayCallListener, Transport,
};
use crate::net::dns;
use crate::net::listen::{BoundAddress, Listeners};
use crate::net::socket::Encryption;
use crate::os::lazy_timer;

/// All lanes, the most urgent first.
const LANES: [Lane; 3] = [Lane::Control, Lane::Log, Lane::Bulk];

/// The transport of one node. Must be opened within a tokio runtime with I/O and time, and be
/// used within that runtime.
pub struct Lanes<P> {
    node: NodeId,
    /// Random number in the preambles of this transport's connections.
    start: u64,
    /// Whether this node knows a leader.
    has_leader: bool,
    /// The addresses of each peer.
    addresses: BTreeMap<NodeId, RecentAddresses>,
    security: Security,
    inbound: Inbound<P>,
    links: BTreeMap<(Lane, NodeId), Link<P>>,
    /// Fires when peers must be pinged to check that they still respond.
    beat: Option<Timer>,
    record: Record,
    /// Whether any link had unsent frames when the links were last polled.
    has_backlog: bool,
    /// Signalled by every event except incoming frames.
    wake_flag: WakeFlag,
}

impl<P: Protocol> Lanes<P> {
    /// Opens the transport of `node`: listens for peers at `listen` and connects to `peers`, each
    /// `host:port`.
    ///
    /// # Errors
    /// If the process cannot listen at the address, a peer's address is invalid, or there are no
    /// more file descriptors. A peer that does not answer is no error, nor is a name that cannot be
    /// looked up yet.
    ///
    /// # Panics
    /// Outside a tokio runtime with I/O and time enabled.
    pub fn open(
        node: NodeId,
        listen: &str,
        peers: impl IntoIterator<Item = (NodeId, String)>,
    ) -> Result<Lanes<P>, OpenError> {
        Lanes::open_with(node, listen, peers, None)
    }

    /// Returns a network that listens at `listen`, `host:port`, and reaches each member at its
    /// address in `peers`.
    pub fn network(
        listen: String,
        peers: BTreeMap<String, String>,
        encryption: Option<Arc<dyn Encryption>>,
    ) -> Network {
        Network::of_addresses(peers, move |own, peers| {
            Self::open_with(own, &listen, peers, encryption)
        })
    }

    /// Like [`open`](Lanes::open), with connections that `encryption` sets up.
    pub fn open_with(
        node: NodeId,
        listen: &str,
        peers: impl IntoIterator<Item = (NodeId, String)>,
        encryption: Option<Arc<dyn Encryption>>,
    ) -> Result<Lanes<P>, OpenError> {
        let listeners = open_listeners(listen)?;
        let security = Security::new(encryption);
        let start = rand::rng().next_u64();
        let inbound = Inbound::new(node, listeners, security.clone());
        let beat = P::BEAT.map(timer);
        let mut lanes = Lanes {
            node,
            start,
            has_leader: false,
            addresses: BTreeMap::new(),
            security,
            inbound,
            links: BTreeMap::new(),
            beat,
            record: Record::default(),
            has_backlog: false,
            wake_flag: WakeFlag::default(),
        };
        for (peer, address) in peers {
            if !is_connectable(&address) {
                let error = io::ErrorKind::InvalidInput.into();
                return Err(OpenError::Peer { peer, address, error });
            }
            lanes.connect(peer, &address);
        }
        Ok(lanes)
    }

    /// Returns the address at which the node listens.
    ///
    /// # Errors
    /// If the system fails, or the name could not be looked up yet.
    pub fn local_address(&self) -> io::Result<SocketAddr> {
        self.inbound.local_address()
    }

    /// Makes progress on everything except receiving frames.
    fn progress(&mut self) {
        let Some(waker) = self.wake_flag.take_waker() else { return };
        let context = &mut Context::from_waker(&waker);
        self.inbound.poll_new(context, &mut self.record);
        for link in self.links.values_mut() {
            link.poll(context, &mut self.record);
        }
        while self.beat.as_mut().is_some_and(|beat| beat.as_mut().poll(context).is_ready()) {
            self.beat = P::BEAT.map(timer);
            self.reset_silence_of_busy_peers();
            self.inbound.on_ping_interval();
            for link in self.links.values_mut() {
                link.ping(&mut self.record);
                link.poll(context, &mut self.record);
            }
        }
        self.has_backlog = self.links.values().any(Link::has_backlog);
    }

    /// Counts what a peer has sent on its control lane as an answer on all its connections. A busy
    /// node answers no PING, but sends keep-alive messages on that lane.
    fn reset_silence_of_busy_peers(&mut self) {
        for ((lane, peer), link) in &mut self.links {
            if self.inbound.hears(&preamble::name(*peer, Lane::Control)) {
                link.reset_silence();
                self.inbound.reset_silence(&preamble::name(*peer, *lane));
            }
        }
    }
}

impl<P: Protocol> Transport for Lanes<P> {
    fn send(&mut self, to: NodeId, lane: Lane, frame: Vec<u8>) -> SendResult {
        let counts = &mut self.record.counts;
        if frame.len() > MAX_FRAME {
            counts.oversize += 1;
            return SendResult::Dropped;
        }
        match self.links.get_mut(&(lane, to)) {
            Some(link) => {
                let sent = link.send(frame, &mut self.record);
                if sent == SendResult::Dropped || self.has_backlog || link.has_backlog() {
                    self.wake_flag.set();
                }
                sent
            }
            None => {
                counts.unconnected += 1;
                SendResult::Dropped
            }
        }
    }

    fn receive(&mut self) -> Option<Bytes> {
        let frame = self.inbound.receive(&mut self.record);
        if frame.is_none() {
            self.record.changes.mark_reportable();
        }
        frame
    }

    fn change(&mut self) -> Option<Change> {
        self.record.changes.next()
    }

    fn flush(&mut self) -> bool {
        self.progress();
        self.has_backlog
    }

    fn poll_readable(&mut self, context: &mut Context<'_>) -> Poll<()> {
        self.wake_flag.register(context);
        self.progress();
        let is_frame = self.inbound.poll_frame(context, &mut self.record);
        let is_news = self.record.changes.take_changed();
        if is_frame || is_news { Poll::Ready(()) } else { Poll::Pending }
    }

    fn connect(&mut self, peer: NodeId, address: &str) {
        if !self.addresses.get(&peer).is_some_and(|recent| recent.is_current(address)) {
            self.reconnect(peer, address);
        }
    }

    fn reconnect(&mut self, peer: NodeId, address: &str) {
        if peer == self.node || !is_connectable(address) {
            return;
        }
        let target = self.addresses.entry(peer).or_default().select(address);
        // The preferred address may be that of a replaced host. The lock is only taken while a
        // connection is being attempted, and the caller repeats this if it does not help.
        if let Ok(mut target) = target.try_lock() {
            target.prefer(None);
        }
        self.wake_flag.set();
        for lane in LANES {
            let (from, start, is_led) = (self.node, self.start, self.has_leader);
            let preamble = Preamble { lane, from, to: peer, start, number: 0, is_led };
            self.links
                .entry((lane, peer))
                .and_modify(|link| link.reconnect(&target))
                .or_insert_with(|| Link::new(Arc::clone(&target), self.security.clone(), preamble));
            self.inbound.add_known(preamble::name(peer, lane));
        }
    }

    fn learn_members(&mut self, members: &[NodeId]) {
        self.links.iter_mut().for_each(|((_, peer), link)| link.is_member = members.contains(peer));
        self.wake_flag.set();
    }

    fn learn_leader(&mut self, has_leader: bool) {
        self.has_leader = has_leader;
        self.links.values_mut().for_each(|link| link.has_leader = has_leader);
    }

    fn report_stray_calls(&mut self, listener: StrayCallListener) {
        self.record.stray_calls = Some(listener);
    }

    fn learn_name(&mut self, peer: NodeId, name: &str) {
        self.security.learn_name(peer, name);
    }

    fn link_failure(&self, peer: NodeId) -> Option<LinkFailure> {
        self.links.get(&(Lane::Control, peer))?.failure().cloned()
    }

    fn is_trying(&self, peer: NodeId) -> bool {
        self.links.get(&(Lane::Control, peer)).is_some_and(Link::is_connecting)
    }

    fn counts(&self) -> DropCounts {
        self.record.counts
    }
}

/// Returns whether this is a valid address to connect to.
fn is_connectable(address: &str) -> bool {
    dns::is_address(address) && !address.ends_with(":0")
}

fn open_listeners(listen: &str) -> Result<Listeners, OpenError> {
    let address = listen.to_owned();
    let claimed = BoundAddress::bind(listen, |_| Ok(())).map_err(|error| match error.kind() {
        io::ErrorKind::InvalidInput => OpenError::Resolve { address, error },
        _ => OpenError::Listen { address, error },
    })?;
    claimed.listen().map_err(OpenError::Sockets)
}

/// Enables TCP keep-alive, so that the kernel detects a dead host while nothing is sent.
fn keep_alive(stream: &TcpStream) -> io::Result<()> {
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, Duration::from_secs(5))?;
    sockopt::set_tcp_keepintvl(stream, Duration::from_secs(1))?;
    sockopt::set_tcp_keepcnt(stream, 5)?;
    Ok(())
}

type Timer = Pin<Box<dyn Future<Output = ()> + Send>>;

fn timer(duration: Duration) -> Timer {
    Box::pin(lazy_timer::sleep(duration))
}
