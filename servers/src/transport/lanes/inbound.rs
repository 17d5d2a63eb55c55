//! Connections from other nodes: accepting them, naming them by their hellos, and reading from
//! them. Must never hold more for a peer than one frame and one read of its socket, nor continue to
//! read while nobody takes the peer's frames.

use std::collections::{BTreeSet, VecDeque};
use std::future::Future;
use std::io;
use std::marker::PhantomData;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use messages::NodeId;
use rustix::net::{Shutdown, shutdown};
use tokio::time::{Sleep, sleep};

use super::admission::{Admission, Caller};
use super::handshake::{HelloResult, PendingConnection};
use super::protocol::{ControlItem, Hello, NextItem, Protocol};
use super::security::Security;
use super::wake_flag::WakeFlag;
use super::{LANES, Record, keep_alive, preamble};
use crate::net::listen::Listeners;
use crate::net::socket::Socket;
use crate::os::log::{debug, warn};

/// Maximum number of connections without a hello. One more replaces the oldest.
const MAX_UNNAMED: usize = 64;
/// Maximum number of connections of nodes that this one does not know. One more is refused.
const MAX_UNKNOWN: usize = 16;
/// Maximum number of reasons for refusals that are logged as warnings.
const MAX_LOGGED_REASONS: usize = 64;
/// Maximum number of connections that are accepted at once.
const ACCEPTED_AT_ONCE: usize = 16;
/// Pause after accepting a connection has failed, for example because there was no file descriptor.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Maximum number of frames, and of their bytes, that are taken from a connection before it is the
/// next one's turn.
const TAKEN_AT_ONCE: (u32, usize) = (64, 256 << 10);
/// Number of bytes that are read from a connection before it is the next one's turn.
const READ_AT_ONCE: usize = 1 << 20;
/// Usual size of a buffer, in bytes, and minimum space for a read.
const BUFFER: usize = 64 << 10;
const MIN_READ_SPACE: usize = 16 << 10;
/// Size below which a received frame is copied, in bytes. A larger one shares the buffer and keeps
/// it in memory.
const COPIED_BELOW: usize = 4096;

/// All connections from other nodes.
pub struct Inbound<P> {
    own: NodeId,
    /// Names of the connections of known nodes.
    known: BTreeSet<Vec<u8>>,
    listeners: Listeners,
    security: Security,
    pause: Option<Pin<Box<Sleep>>>,
    /// Number of connections accepted so far.
    accepted: u64,
    unnamed: VecDeque<PendingConnection>,
    named: Vec<Connection<P>>,
    /// Index of the named connection whose turn it is, and the frames and bytes taken from it in
    /// this turn.
    turn: usize,
    taken: (u32, usize),
    /// Reasons for refusals that were logged as warnings.
    logged_reasons: BTreeSet<String>,
}

/// A connection that carries a lane from a node.
struct Connection<P> {
    protocol: PhantomData<P>,
    stream: Socket,
    /// Signalled when there may be a frame, or something to read.
    wake_flag: WakeFlag,
    caller: Caller,
    buffer: BytesMut,
    /// Whether the buffer is larger than usual.
    has_grown: bool,
    /// Size of the longest frame that has arrived whole.
    longest: usize,
    /// Whether a message of several parts has begun.
    within: bool,
    /// Number of ping intervals since something was read. After `max_silent_intervals`, if the other end
    /// has announced one, the connection is closed.
    silent: u32,
    max_silent_intervals: Option<u32>,
    /// Whether a frame was taken since the last ping interval ended, or was waiting then.
    has_sent_frame: bool,
    /// Nothing more will be read, and no whole frame is left: the other end has closed the
    /// connection, or has broken the protocol.
    ended: bool,
}

/// Result of a read.
enum ReadResult {
    /// A whole frame is there: the number of bytes before it, and its size.
    Frame(usize, usize),
    /// There is no frame, and the socket is empty or closed.
    Drained,
    /// There is no frame yet, but it is another connection's turn.
    Yield,
}

impl<P: Protocol> Inbound<P> {
    /// Creates the inbound side of node `own`, which knows no other node yet.
    pub fn new(own: NodeId, listeners: Listeners, security: Security) -> Inbound<P> {
        Inbound {
            own,
            known: BTreeSet::new(),
            listeners,
            security,
            pause: None,
            accepted: 0,
            unnamed: VecDeque::new(),
            named: Vec::new(),
            turn: 0,
            taken: (0, 0),
            logged_reasons: BTreeSet::new(),
        }
    }

    /// Registers the name of a known node's connection.
    pub fn add_known(&mut self, name: Vec<u8>) {
        self.known.insert(name);
    }

    /// Returns the address at which the node listens.
    pub fn local_address(&self) -> io::Result<SocketAddr> {
        self.listeners.local_address()
    }

    /// Returns the next received frame.
    pub fn receive(&mut self, record: &mut Record) -> Option<Bytes> {
        // Visits all connections, and the first one twice, since it may have used up its turn.
        for _ in 0..self.named.len() + 2 {
            let Some(connection) = self.named.get_mut(self.turn) else {
                self.turn = 0;
                continue;
            };
            let (frames, bytes) = self.taken;
            let has_more = frames < TAKEN_AT_ONCE.0 && bytes < TAKEN_AT_ONCE.1;
            if has_more && let Some(frame) = connection.take(record) {
                self.taken = (frames + 1, bytes + frame.len());
                return Some(frame);
            }
            self.taken = (0, 0);
            if connection.ended {
                self.named.remove(self.turn);
            } else {
                self.turn += 1;
            }
        }
        None
    }

    /// Accepts connections and reads their hellos.
    pub fn poll_new(&mut self, context: &mut Context<'_>, record: &mut Record) {
        self.accept(context);
        let mut place = 0;
        while let Some(unnamed) = self.unnamed.get_mut(place) {
            let Poll::Ready(arrived) = unnamed.hello.as_mut().poll(context) else {
                place += 1;
                continue;
            };
            let Some(unnamed) = self.unnamed.remove(place) else { return };
            let named = match arrived {
                HelloResult::Hello(stream, hello) => {
                    self.name(stream, unnamed.accepted, hello, record).map_err(str::to_owned)
                }
                HelloResult::Silent => Ok(()),
                HelloResult::Invalid => Err("it uses a different protocol".to_owned()),
                HelloResult::Insecure(error) => Err(error.to_string()),
            };
            if let Err(why) = named {
                record.counts.unnamed += 1;
                self.warn(&why, unnamed.from);
            }
        }
    }

    /// Returns whether a whole frame is there. Otherwise the task is woken when there may be one.
    pub fn poll_frame(&mut self, context: &Context<'_>, record: &mut Record) -> bool {
        let mut is_there = false;
        for connection in &mut self.named {
            is_there |= connection.poll_frame(context, record);
        }
        self.named.retain(|connection| !connection.ended);
        is_there
    }

    /// Closes connections that were silent for longer than the timeout that their other end has
    /// announced.
    pub fn on_ping_interval(&mut self) {
        self.named.iter_mut().for_each(Connection::beat);
    }

    /// Returns whether the connection of this name has delivered a frame in the current ping
    /// interval. A PING does not count: ZeroMQ's library sends them even for a node that hangs.
    pub fn hears(&self, name: &[u8]) -> bool {
        self.named.iter().any(|each| each.caller.name == name && each.has_sent_frame)
    }

    /// Resets the silence counter of the connection with this name.
    pub fn reset_silence(&mut self, name: &[u8]) {
        self.named
            .iter_mut()
            .filter(|each| each.caller.name == name)
            .for_each(|each| each.silent = 0);
    }

    fn accept(&mut self, context: &mut Context<'_>) {
        if let Some(pause) = &mut self.pause {
            if pause.as_mut().poll(context).is_pending() {
                return;
            }
            self.pause = None;
        }
        for _ in 0..ACCEPTED_AT_ONCE {
            match self.listeners.poll_accept(context) {
                Poll::Ready(Ok(stream)) => {
                    self.accepted += 1;
                    if self.unnamed.len() == MAX_UNNAMED {
                        self.unnamed.pop_front();
                    }
                    self.unnamed.push_back(PendingConnection::new::<P>(
                        stream,
                        &self.security,
                        self.accepted,
                    ));
                }
                Poll::Ready(Err(error)) => {
                    debug!("a connection could not be accepted: {error}");
                    let mut pause = Box::pin(sleep(ACCEPT_BACKOFF));
                    if pause.as_mut().poll(context).is_pending() {
                        self.pause = Some(pause);
                    }
                    return;
                }
                Poll::Pending => return,
            }
        }
        context.waker().wake_by_ref();
    }

    /// Accepts a connection under the name that it claims, or returns the reason why not.
    fn name(
        &mut self,
        mut stream: Socket,
        accepted: u64,
        hello: Hello,
        record: &mut Record,
    ) -> Result<(), &'static str> {
        if !self.security.accepts_identity(&stream, hello.preamble.map(|preamble| preamble.from)) {
            return Err("its certificate does not name the member that it claims to be");
        }
        if let Some(preamble) = hello.preamble.filter(|preamble| preamble.to != self.own) {
            if let Some(listener) = record.stray_calls.as_ref().filter(|_| stream.is_member()) {
                listener(preamble.into());
            }
            stream.write_short(&P::answer(self.own)); // tells the other end whom it has reached
            return Err("it is meant for another node");
        }
        if LANES.iter().any(|lane| hello.name == preamble::name(self.own, *lane)) {
            return Err("it claims to come from this node itself");
        }
        if hello.name.first().is_none_or(|byte| *byte == 0) {
            return Err("it has no name");
        }
        let mut connection = Connection::new(stream, accepted, hello);
        let place = match connection.caller.admission(self.named.iter().map(|it| &it.caller)) {
            Admission::Outdated => return Err("a newer connection from the same node replaces it"),
            Admission::Added if self.is_crowded(&connection.caller.name) => {
                return Err("too many unknown nodes are connected");
            }
            Admission::Added => None,
            Admission::Replaces(place) => Some(place),
        };
        if !connection.send_acceptance(self.own) {
            return Err("the reply to it could not be sent");
        }
        match place {
            Some(place) => {
                let old = std::mem::replace(&mut self.named[place], connection);
                old.discard(record);
            }
            None => self.named.push(connection),
        }
        Ok(())
    }

    /// Returns whether a connection must be refused because too many unknown nodes are connected.
    fn is_crowded(&self, name: &[u8]) -> bool {
        let is_unknown = |name: &[u8]| !self.known.contains(name);
        let unknown = self.named.iter().filter(|other| is_unknown(&other.caller.name));
        is_unknown(name) && unknown.count() >= MAX_UNKNOWN
    }

    /// Logs the first refusal for each reason as a warning. Anybody could cause any number of
    /// further ones.
    fn warn(&mut self, why: &str, from: Option<SocketAddr>) {
        let from = from.map_or("a peer".to_owned(), |from| from.ip().to_canonical().to_string());
        match self.logged_reasons.len() < MAX_LOGGED_REASONS
            && self.logged_reasons.insert(why.to_owned())
        {
            true => warn!(
                "refused a connection from {from}: {why}; similar refusals are counted \
                 but not logged"
            ),
            false => debug!("refused a connection from {from}: {why}"),
        }
    }
}

impl<P: Protocol> Connection<P> {
    fn new(stream: Socket, accepted: u64, hello: Hello) -> Connection<P> {
        let origin = hello.preamble.map(|preamble| (preamble.start, preamble.number));
        Connection {
            protocol: PhantomData,
            stream,
            wake_flag: WakeFlag::default(),
            caller: Caller { name: hello.name, origin, accepted },
            buffer: BytesMut::new(),
            has_grown: false,
            longest: 0,
            within: false,
            silent: 0,
            max_silent_intervals: None,
            has_sent_frame: false,
            ended: false,
        }
    }

    /// Tells the other end that the connection is accepted.
    fn send_acceptance(&mut self, own: NodeId) -> bool {
        self.stream.write_short(&P::answer(own)) && keep_alive(self.stream.tcp()).is_ok()
    }

    /// Returns the next frame, and reads if necessary.
    fn take(&mut self, record: &mut Record) -> Option<Bytes> {
        if !self.wake_flag.is_set() {
            return None;
        }
        let ReadResult::Frame(head, length) = self.read(record) else { return None };
        self.has_sent_frame = true;
        self.longest = self.longest.max(length);
        self.buffer.advance(head);
        Some(if length < COPIED_BELOW {
            let frame = Bytes::copy_from_slice(&self.buffer[..length]);
            self.buffer.advance(length);
            frame
        } else {
            self.buffer.split_to(length).freeze()
        })
    }

    /// Counts the whole frames in the buffer as dropped, because a later connection has the name.
    /// Those still in the kernel are not counted.
    fn discard(mut self, record: &mut Record) {
        while let NextItem::Frame { head, length } = self.next(record) {
            self.buffer.advance(head + length);
            record.counts.unnamed += 1;
        }
    }

    /// Counts a ping interval without bytes from the other end, unless a frame is waiting for this
    /// node to take it.
    fn beat(&mut self) {
        let waits = matches!(P::next(&self.buffer, self.within), NextItem::Frame { .. });
        self.has_sent_frame = waits;
        self.silent = if waits { 0 } else { self.silent + 1 };
        self.ended |= self.max_silent_intervals.is_some_and(|max| self.silent > max);
    }

    fn poll_frame(&mut self, context: &Context<'_>, record: &mut Record) -> bool {
        self.wake_flag.register(context);
        let Some(waker) = self.wake_flag.take_waker() else { return false };
        let context = &mut Context::from_waker(&waker);
        loop {
            match self.read(record) {
                ReadResult::Frame(..) => {
                    self.wake_flag.set();
                    return true;
                }
                ReadResult::Yield => {
                    waker.wake();
                    return false;
                }
                ReadResult::Drained => {
                    if self.ended || self.stream.poll_read_ready(context).is_pending() {
                        return false;
                    }
                }
            }
        }
    }

    /// Returns the first item in the buffer that is a frame or incomplete, and handles all others
    /// before it.
    fn next(&mut self, record: &mut Record) -> NextItem {
        loop {
            match P::next(&self.buffer, self.within) {
                NextItem::Aside(length, aside) => {
                    self.buffer.advance(length);
                    self.handle_aside(aside, record);
                }
                next => return next,
            }
        }
    }

    fn handle_aside(&mut self, aside: ControlItem, record: &mut Record) {
        match aside {
            ControlItem::Part { is_last } => {
                self.within = !is_last;
                record.counts.malformed += u64::from(is_last);
            }
            ControlItem::Ping { silence, pong } => {
                self.max_silent_intervals = P::BEAT
                    .filter(|_| !silence.is_zero())
                    .map(|beat| silence.as_millis().div_ceil(beat.as_millis()) as u32);
                if !self.stream.write_short(&pong) {
                    // The other end does not read the answers that it asks for. What it has sent is
                    // still read, but no more.
                    let _ = shutdown(self.stream.tcp(), Shutdown::Both);
                }
            }
            ControlItem::Other => {}
        }
    }

    /// Reads until a whole frame is there or the socket is empty.
    fn read(&mut self, record: &mut Record) -> ReadResult {
        let mut left = READ_AT_ONCE;
        loop {
            let missing = match self.next(record) {
                NextItem::Frame { head, length } => return ReadResult::Frame(head, length),
                NextItem::Missing(missing) => missing,
                NextItem::Aside(..) | NextItem::Broken => {
                    record.counts.malformed += 1;
                    self.buffer = BytesMut::new();
                    self.ended = true;
                    return ReadResult::Drained;
                }
            };
            if self.ended {
                return ReadResult::Drained;
            }
            if left == 0 {
                return ReadResult::Yield;
            }
            match self.read_once(missing) {
                Ok(0) => self.ended = true,
                Ok(count) => left = left.saturating_sub(count),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    return ReadResult::Drained;
                }
                Err(_) => self.ended = true,
            }
        }
    }

    fn read_once(&mut self, missing: usize) -> io::Result<usize> {
        self.make_room(missing);
        let count = self.stream.try_read_buf(&mut self.buffer)?;
        self.silent = 0;
        Ok(count)
    }

    /// Reserves space for the rest of a frame. Never reserves more than has already arrived, of
    /// this frame or an earlier one, plus the usual size of a buffer, whatever length the other end
    /// claims. A long frame ends in a buffer of just its size, since the log will keep that.
    fn make_room(&mut self, missing: usize) {
        if self.buffer.is_empty() && self.has_grown {
            self.buffer = BytesMut::new();
            self.has_grown = false;
        }
        let (arrived, capacity) = (self.buffer.len(), self.buffer.capacity());
        let whole = arrived + missing;
        if whole <= BUFFER {
            return self.buffer.reserve(if capacity == 0 {
                BUFFER
            } else {
                missing.max(MIN_READ_SPACE)
            });
        }
        let is_credible = missing <= arrived.max(self.longest) + BUFFER;
        let size = if is_credible { whole } else { BUFFER.max(2 * arrived) };
        if capacity < size && (size == whole || capacity == arrived) {
            let mut own = BytesMut::with_capacity(size);
            own.extend_from_slice(&self.buffer);
            (self.buffer, self.has_grown) = (own, true);
        }
    }
}
