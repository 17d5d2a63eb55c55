//! One lane to one peer: a DEALER that sends, and the monitor that reports the state of its
//! connection. Must never queue for a peer that is not connected. Must never leave its monitor
//! unread, since unread events would block ZeroMQ's I/O thread.

use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::task::{Context, Poll};

use messages::NodeId;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use zmq::{DONTWAIT, POLLOUT, Socket, SocketEvent, SocketType};

use crate::transport::{Change, MAX_FRAME, Record, SendResult};

/// Maximum number of frames that ZeroMQ holds for one outbound connection.
const HIGH_WATER: i32 = 64;
/// Maximum size of the frames that wait for one lane in addition to that, in bytes.
const BACKLOG_BYTES: usize = MAX_FRAME;
/// Number of dropped frames after which a lane that ZeroMQ has given up is opened again.
const REOPEN_AFTER: u32 = 16;
const HANDSHAKE_MILLIS: i32 = 2_000;
const CONNECT_MILLIS: i32 = 1_000;
const RECONNECT_MILLIS: i32 = 50;
const RECONNECT_MAX_MILLIS: i32 = 500;
const HEARTBEAT_MILLIS: i32 = 250;
const HEARTBEAT_TIMEOUT_MILLIS: i32 = 750;
/// Size of the kernel's send buffer. It is small, because ZeroMQ's PING waits behind it, and ZeroMQ
/// closes the connection if the PING is late.
const SEND_BUFFER: i32 = 256 << 10;

/// One lane to one peer.
// The socket is dropped before the monitor's receiving end, and that after its registration.
pub(super) struct Link {
    dealer: Socket,
    /// The monitor's readiness, if its changes are reported at once.
    watch: Option<AsyncFd<Descriptor>>,
    monitor: Socket,
    state: ConnectionState,
    backlog: VecDeque<Vec<u8>>,
    backlog_bytes: usize,
    context: zmq::Context,
    names: Names,
    /// Number of times that the link was opened again.
    reopened: u32,
}

/// The names of a link's sockets.
#[derive(Clone)]
pub(super) struct Names {
    /// The peer whose changes this link reports. Only one lane to each peer has it.
    pub watched: Option<NodeId>,
    /// Name at the peer: this node and the lane.
    pub own: String,
    /// Name in this process: the peer and the lane.
    pub peer: String,
    /// The peer's address, `host:port`.
    pub address: String,
}

/// State of a link's connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ConnectionState {
    /// ZeroMQ is trying to connect.
    Connecting,
    Connected,
    /// The connection was lost, and ZeroMQ is not known to try again. `dropped` counts the frames
    /// dropped since.
    Lost {
        dropped: u32,
    },
}

impl Link {
    pub fn open(context: &zmq::Context, names: Names, reopened: u32) -> io::Result<Link> {
        if names.address.contains('\0') {
            return Err(zmq::Error::EINVAL.into()); // the binding would panic
        }
        let dealer = context.socket(SocketType::DEALER)?;
        let monitor = context.socket(SocketType::PAIR)?;
        let endpoint = format!("inproc://{} {reopened}", names.peer);
        let events = [
            SocketEvent::HANDSHAKE_SUCCEEDED,
            SocketEvent::DISCONNECTED,
            SocketEvent::CONNECT_RETRIED,
        ];
        let events = events.into_iter().fold(0, |all, event| all | i32::from(event.to_raw()));
        dealer.monitor(&endpoint, events)?;
        monitor.set_linger(0)?;
        // No limit: at a limit, ZeroMQ would block its own I/O thread.
        monitor.set_rcvhwm(0)?;
        monitor.connect(&endpoint)?;

        dealer_options(&dealer, &names)?;
        let watch = names.watched.map(|_| watch(&monitor)).transpose()?;
        // ZeroMQ only signals a socket on which a receive has already found nothing.
        let _ = monitor.recv_msg(DONTWAIT);
        dealer.connect(&format!("tcp://{}", names.address))?;
        Ok(Link {
            dealer,
            watch,
            monitor,
            state: ConnectionState::Connecting,
            backlog: VecDeque::new(),
            backlog_bytes: 0,
            context: context.clone(),
            names,
            reopened,
        })
    }

    pub fn send(&mut self, frame: Vec<u8>, record: &mut Record) -> SendResult {
        if !self.backlog.is_empty() {
            self.flush(record);
        }
        if self.backlog.is_empty() && self.has_room() {
            return self.send_now(frame, record);
        }
        self.read_monitor(record);
        if self.state != ConnectionState::Connected {
            record.counts.unconnected += 1;
            self.missed();
            return SendResult::Dropped;
        }
        if self.backlog_bytes + frame.len() > BACKLOG_BYTES {
            record.counts.full += 1;
            return SendResult::Dropped;
        }
        self.backlog_bytes += frame.len();
        self.backlog.push_back(frame);
        SendResult::Queued
    }

    /// Sends as much of the backlog as there is space for.
    pub fn flush(&mut self, record: &mut Record) {
        self.read_monitor(record);
        while !self.backlog.is_empty() && self.has_room() {
            if let Some(frame) = self.backlog.pop_front() {
                self.backlog_bytes -= frame.len();
                let lost = self.send_now(frame, record) == SendResult::Dropped;
                record.counts.lost += u64::from(lost);
            }
        }
    }

    fn has_room(&self) -> bool {
        self.dealer.get_events().is_ok_and(|events| events.contains(POLLOUT))
    }

    /// Passes a frame to ZeroMQ, which had space a moment ago. If it has none now, the connection
    /// is gone, and the frame with it.
    fn send_now(&self, frame: Vec<u8>, record: &mut Record) -> SendResult {
        match self.dealer.send(frame, DONTWAIT) {
            Ok(()) => SendResult::Queued,
            Err(_) => {
                record.counts.unconnected += 1;
                SendResult::Dropped
            }
        }
    }

    /// Reads the monitor and updates the state of the connection.
    pub fn read_monitor(&mut self, record: &mut Record) {
        while let Ok(event) = self.monitor.recv_msg(DONTWAIT) {
            if !event.get_more() {
                continue; // the endpoint, which is the second part of each event
            }
            let Some(kind) = event.first_chunk().map(|kind| u16::from_ne_bytes(*kind)) else {
                continue;
            };
            if kind == SocketEvent::HANDSHAKE_SUCCEEDED.to_raw() {
                self.state = ConnectionState::Connected;
                self.report(Change::Found, record);
            } else if kind == SocketEvent::CONNECT_RETRIED.to_raw() {
                self.state = ConnectionState::Connecting;
            } else {
                if self.state == ConnectionState::Connected {
                    self.report(Change::Lost, record);
                }
                self.state = ConnectionState::Lost { dropped: 0 };
                record.counts.lost += self.backlog.len() as u64;
                self.backlog.clear();
                self.backlog_bytes = 0;
            }
        }
    }

    /// Updates the state of the connection as soon as it changes, if this link reports changes;
    /// otherwise the task is woken later.
    pub fn poll_changes(&mut self, context: &mut Context<'_>, record: &mut Record) {
        while let Some(watch) = &self.watch
            && let Poll::Ready(Ok(mut guard)) = watch.poll_read_ready(context)
        {
            guard.clear_ready(); // before `read_monitor`: later events signal again
            drop(guard);
            self.read_monitor(record);
        }
    }

    fn report(&self, change: fn(NodeId) -> Change, record: &mut Record) {
        if let Some(peer) = self.names.watched {
            record.changes.report(change(peer));
        }
    }

    /// Returns whether frames wait for space.
    pub fn holds_frames(&self) -> bool {
        !self.backlog.is_empty()
    }

    /// Counts a frame that found no connection. If ZeroMQ no longer tries to connect, opens the
    /// link again after a number of them.
    fn missed(&mut self) {
        let ConnectionState::Lost { dropped } = &mut self.state else { return };
        *dropped += 1;
        if *dropped < REOPEN_AFTER {
            return;
        }
        *dropped = 0;
        // If there are no file descriptors, the old link stays, and this is tried again.
        let reopened = self.reopened.wrapping_add(1);
        if let Ok(link) = Link::open(&self.context, self.names.clone(), reopened) {
            *self = link;
        }
    }
}

impl Drop for Link {
    /// Turns the monitor off before its receiving end is dropped: an event that nobody can receive
    /// would block ZeroMQ's I/O thread. A second call of `monitor` ends the first monitor; zero
    /// asks for no events.
    fn drop(&mut self) {
        let nowhere = format!("inproc://{} {} end", self.names.peer, self.reopened);
        let _ = self.dealer.monitor(&nowhere, 0);
    }
}

/// The descriptor of a socket. ZeroMQ owns it.
pub(super) struct Descriptor(RawFd);

impl AsRawFd for Descriptor {
    fn as_raw_fd(&self) -> RawFd {
        self.0
    }
}

/// Registers a socket's descriptor with the runtime.
#[expect(
    deprecated,
    reason = "its successor is an unsafe function, for whose condition (the descriptor outlives \
              the registration) the order of the fields of `LibZmq` and `Link` stands here"
)]
pub(super) fn watch(socket: &Socket) -> io::Result<AsyncFd<Descriptor>> {
    AsyncFd::with_interest(Descriptor(socket.get_fd()?), Interest::READABLE)
}

fn dealer_options(dealer: &Socket, names: &Names) -> zmq::Result<()> {
    set_common_options(dealer)?;
    dealer.set_identity(names.own.as_bytes())?;
    dealer.set_immediate(true)?;
    dealer.set_heartbeat_ivl(HEARTBEAT_MILLIS)?;
    dealer.set_heartbeat_timeout(HEARTBEAT_TIMEOUT_MILLIS)?;
    dealer.set_heartbeat_ttl(HEARTBEAT_TIMEOUT_MILLIS)?;
    dealer.set_sndhwm(HIGH_WATER)?;
    dealer.set_rcvhwm(1)?;
    dealer.set_sndbuf(SEND_BUFFER)?;
    dealer.set_sndtimeo(0)?;
    dealer.set_rcvtimeo(0)?;
    dealer.set_reconnect_ivl(RECONNECT_MILLIS)?;
    dealer.set_reconnect_ivl_max(RECONNECT_MAX_MILLIS)?;
    dealer.set_connect_timeout(CONNECT_MILLIS)?;
    dealer.set_ipv6(names.address.starts_with('['))
}

/// Sets the options of both kinds of sockets. Must be called before they bind or connect.
pub(super) fn set_common_options(socket: &Socket) -> zmq::Result<()> {
    socket.set_linger(0)?;
    socket.set_maxmsgsize(MAX_FRAME as i64)?;
    socket.set_handshake_ivl(HANDSHAKE_MILLIS)
}
