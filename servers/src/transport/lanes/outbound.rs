//! The connection that carries one lane to one peer. Must never send a frame over a later
//! connection than the one that existed when it was passed in, and never wait for the peer.

use std::collections::{BTreeMap, VecDeque};
use std::future::Future;
use std::io::{self, IoSlice};
use std::marker::PhantomData;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::{Sleep, sleep};

use super::Record;
use super::connect_attempt::{self, Attempt, FailedAttempt, Probe};
use super::peer_address::{self, SharedAddress};
use super::preamble::Preamble;
use super::protocol::{ControlItem, InlineBytes, NextItem, Protocol};
use super::security::Security;
use crate::net::socket::Socket;
use crate::os::log::debug;
use crate::transport::{Change, Lane, LinkFailure, MAX_FRAME, SendResult};

/// Maximum size of the frames that wait for a connection in addition to the kernel's buffer, in
/// bytes.
const BACKLOG_BYTES: usize = MAX_FRAME;
/// Memory that a waiting frame takes in addition to its bytes.
const FRAME_OVERHEAD: usize = 64;
/// Maximum number of frames that are passed to the kernel at once.
const MAX_FRAMES_PER_WRITE: usize = 32;

/// Pause before the first reconnect. It doubles with each failure.
const INITIAL_BACKOFF: Duration = Duration::from_millis(50);
/// Maximum pause between two attempts to connect.
const MAX_BACKOFF: Duration = Duration::from_millis(500);
/// Time after which a peer that takes nothing from a backlog is given up.
const STALL_TIMEOUT: Duration = Duration::from_millis(5_000);
/// Number of unanswered pings after which the connection is closed.
const MAX_UNANSWERED_PINGS: u32 = 3;
/// Maximum size of an incomplete item that a peer may send here, in bytes.
const MAX_ASIDE_BYTES: usize = 256;

/// One lane to one peer.
pub struct Link<P> {
    /// The peer's address.
    target: SharedAddress,
    security: Security,
    /// The preamble of the present or next connection.
    preamble: Preamble,
    state: State<P>,
    /// The oldest overdue step at each IP address, which shows whether that is merely slow.
    probes: BTreeMap<SocketAddr, Probe>,
    /// Pause after the next attempt that fails.
    backoff: Duration,
    /// Reason why there is no connection.
    failure: Option<LinkFailure>,
    /// Whether no attempt has ended since the address was set, or was found to be slow.
    is_untried: bool,
    /// Whether the peer is a member, and so is connected to even if there is nothing to send.
    pub is_member: bool,
    /// Whether this node knows a leader.
    pub has_leader: bool,
    /// Whether a frame was dropped since the last attempt began or succeeded.
    is_wanted: bool,
}

enum State<P> {
    /// Waiting for the next attempt.
    BackingOff(Pin<Box<Sleep>>),
    Connecting(Attempt),
    Connected(Connection<P>),
}

/// A connection that the peer has accepted.
struct Connection<P> {
    protocol: PhantomData<P>,
    stream: Socket,
    /// The peer's address, for messages.
    address: String,
    /// The bytes of an incomplete item that the peer has sent.
    received: Vec<u8>,
    /// Number of ping intervals since the peer last sent anything.
    silent: u32,
    backlog: VecDeque<QueuedFrame>,
    /// Size of the backlog in bytes, overhead included.
    bytes: usize,
    /// Number of bytes of the first waiting frame, head included, that were written.
    written: usize,
    /// Runs while there is a backlog, and restarts whenever the kernel has taken some of it.
    stall: Option<Pin<Box<Sleep>>>,
}

struct QueuedFrame {
    head: InlineBytes,
    frame: Vec<u8>,
}

impl<P: Protocol> Link<P> {
    /// Creates a link to the peer that the preamble names, at the address in `target`.
    pub fn new(target: SharedAddress, security: Security, preamble: Preamble) -> Link<P> {
        Link {
            state: State::Connecting(connect_attempt::begin::<P>(&target, &security, preamble)),
            target,
            security,
            preamble,
            probes: BTreeMap::new(),
            backoff: INITIAL_BACKOFF,
            failure: None,
            is_untried: true,
            is_member: true,
            has_leader: preamble.is_led,
            is_wanted: false,
        }
    }

    /// Gives up the present connection, and connects at this address. If that is the present one,
    /// an attempt in progress continues. A known failure stays until a connection is established.
    pub fn reconnect(&mut self, target: &SharedAddress) {
        self.is_member = true;
        if !Arc::ptr_eq(&self.target, target) || matches!(self.state, State::Connected(_)) {
            (self.target, self.backoff, self.is_untried) =
                (Arc::clone(target), INITIAL_BACKOFF, true);
            self.begin_attempt();
        }
    }

    /// Returns whether an attempt is in progress about which earlier failures say nothing.
    pub fn is_connecting(&self) -> bool {
        self.is_untried
    }

    /// Returns the reason why the peer cannot be reached, as far as is known.
    pub fn failure(&self) -> Option<&LinkFailure> {
        self.failure.as_ref()
    }

    /// Sends a frame, which must not exceed the size limit.
    pub fn send(&mut self, frame: Vec<u8>, record: &mut Record) -> SendResult {
        let State::Connected(connection) = &mut self.state else {
            record.counts.unconnected += 1;
            self.is_wanted = true;
            return SendResult::Dropped;
        };
        match connection.send(frame) {
            Ok(sent) => {
                record.counts.full += u64::from(sent == SendResult::Dropped);
                sent
            }
            Err(error) => {
                record.counts.unconnected += 1;
                self.lose(&error, record);
                SendResult::Dropped
            }
        }
    }

    /// Makes progress on everything that is ready, and arranges for the task to be woken when more
    /// is.
    pub fn poll(&mut self, context: &mut Context<'_>, record: &mut Record) {
        self.poll_state(context, record);
        if self.poll_probes(context) {
            self.is_untried = true;
            self.begin_attempt();
            context.waker().wake_by_ref();
        }
    }

    /// Returns whether a probe has just found the present address to be slow.
    fn poll_probes(&mut self, context: &mut Context<'_>) -> bool {
        let mut is_slow = false;
        self.probes.retain(|_, probe| {
            let Poll::Ready(slow) = probe.as_mut().poll(context) else { return true };
            is_slow |= slow.is_some_and(|slow| Arc::ptr_eq(&slow, &self.target));
            false
        });
        is_slow
    }

    fn begin_attempt(&mut self) {
        self.preamble.number += 1;
        self.preamble.is_led = self.has_leader && self.is_member;
        self.is_wanted = false;
        let attempt = connect_attempt::begin::<P>(&self.target, &self.security, self.preamble);
        self.state = State::Connecting(attempt);
    }

    fn poll_state(&mut self, context: &mut Context<'_>, record: &mut Record) {
        loop {
            match &mut self.state {
                State::BackingOff(_) if !self.is_member && !self.is_wanted => return,
                State::BackingOff(backoff) => match backoff.as_mut().poll(context) {
                    Poll::Ready(()) => self.begin_attempt(),
                    Poll::Pending => return,
                },
                State::Connecting(attempt) => match attempt.as_mut().poll(context) {
                    Poll::Ready(Ok((stream, address))) => {
                        self.state = State::Connected(Connection::new(stream, address));
                        self.backoff = INITIAL_BACKOFF;
                        (self.failure, self.is_wanted, self.is_untried) = (None, false, false);
                        self.probes.clear();
                        self.report(Change::Found(self.preamble.to), record);
                    }
                    Poll::Ready(Err(FailedAttempt { failure, probes })) => {
                        for (address, probe) in probes {
                            self.probes.entry(address).or_insert(probe);
                        }
                        self.is_untried = false;
                        self.back_off(failure);
                    }
                    Poll::Pending => return,
                },
                State::Connected(connection) => match connection.poll(context) {
                    Ok(()) => return,
                    Err(error) => self.lose(&error, record),
                },
            }
        }
    }

    /// Asks the peer whether it still responds, if the protocol can do that.
    pub fn ping(&mut self, record: &mut Record) {
        if let State::Connected(connection) = &mut self.state
            && let Err(error) = connection.ping_or_time_out()
        {
            self.lose(&error, record);
        }
    }

    /// Resets the silence counter, as if the peer had answered a ping.
    pub fn reset_silence(&mut self) {
        if let State::Connected(connection) = &mut self.state {
            connection.silent = 0;
        }
    }

    /// Returns whether frames wait.
    pub fn has_backlog(&self) -> bool {
        matches!(&self.state, State::Connected(connection) if !connection.backlog.is_empty())
    }

    fn lose(&mut self, error: &io::Error, record: &mut Record) {
        if let State::Connected(connection) = &mut self.state {
            record.counts.lost += connection.backlog.len() as u64;
            let failure = peer_address::failure(std::mem::take(&mut connection.address), error);
            self.report(Change::Lost(self.preamble.to), record);
            self.back_off(failure);
        }
    }

    fn back_off(&mut self, failure: LinkFailure) {
        let (peer, lane, backoff) = (self.preamble.to, self.preamble.lane, self.backoff);
        debug!("no connection to {peer} for {lane:?}: {failure}");
        self.failure = Some(failure);
        self.state = State::BackingOff(Box::pin(sleep(backoff)));
        self.backoff = (backoff * 2).min(MAX_BACKOFF);
    }

    /// Reports a change if this is the control lane, whose state represents the whole peer.
    fn report(&self, change: Change, record: &mut Record) {
        if self.preamble.lane == Lane::Control {
            record.changes.report(change);
        }
    }
}

impl<P: Protocol> Connection<P> {
    fn new(stream: Socket, address: String) -> Connection<P> {
        Connection {
            protocol: PhantomData,
            stream,
            address,
            received: Vec::new(),
            silent: 0,
            backlog: VecDeque::new(),
            bytes: 0,
            written: 0,
            stall: None,
        }
    }

    /// Writes a frame at once, as far as the kernel accepts it. The frames of one turn for a peer
    /// and lane are already combined, so collecting more of them would cost more time than it
    /// saves.
    fn send(&mut self, frame: Vec<u8>) -> io::Result<SendResult> {
        self.write_backlog()?;
        self.write_or_keep(QueuedFrame { head: P::head(frame.len()), frame })
    }

    fn write_or_keep(&mut self, waiting: QueuedFrame) -> io::Result<SendResult> {
        if self.backlog.is_empty() {
            let written = write(
                &mut self.stream,
                &[IoSlice::new(&waiting.head), IoSlice::new(&waiting.frame)],
            )?;
            if written == waiting.length() {
                return Ok(SendResult::Queued);
            }
            self.written = written;
            self.stall = Some(Box::pin(sleep(STALL_TIMEOUT)));
        } else if self.bytes + waiting.cost() > BACKLOG_BYTES {
            return Ok(SendResult::Dropped);
        }
        self.bytes += waiting.cost();
        self.backlog.push_back(waiting);
        Ok(SendResult::Queued)
    }

    /// Writes the backlog as far as the kernel accepts it.
    fn write_backlog(&mut self) -> io::Result<()> {
        while !self.backlog.is_empty() {
            let first = self.backlog.iter().take(MAX_FRAMES_PER_WRITE);
            let mut slices: Vec<IoSlice<'_>> = first
                .flat_map(|waiting| [IoSlice::new(&waiting.head), IoSlice::new(&waiting.frame)])
                .collect();
            let mut slices = &mut slices[..];
            IoSlice::advance_slices(&mut slices, self.written);
            let written = write(&mut self.stream, slices)?;
            if written == 0 {
                return Ok(());
            }
            self.consume_written(written);
        }
        Ok(())
    }

    /// Removes the next `bytes` bytes from the backlog, since they are written.
    fn consume_written(&mut self, bytes: usize) {
        self.written += bytes;
        while let Some(first) = self.backlog.front().filter(|first| first.length() <= self.written)
        {
            self.written -= first.length();
            self.bytes -= first.cost();
            self.backlog.pop_front();
        }
        let left = !self.backlog.is_empty();
        self.stall = left.then(|| Box::pin(sleep(STALL_TIMEOUT)));
    }

    /// Asks whether the peer still responds. Fails if it has not answered for too long. Does
    /// nothing while there is a backlog, as `stall` then shows whether the peer still reads.
    fn ping_or_time_out(&mut self) -> io::Result<()> {
        if !self.backlog.is_empty() {
            return Ok(());
        }
        if self.silent >= MAX_UNANSWERED_PINGS {
            return Err(io::Error::new(io::ErrorKind::TimedOut, "the peer does not respond"));
        }
        self.silent += 1;
        self.send_short(P::ping())
    }

    fn send_short(&mut self, words: InlineBytes) -> io::Result<()> {
        self.write_or_keep(QueuedFrame { head: words, frame: Vec::new() }).map(|_| ())
    }

    /// Reads what the peer sends. It is little, since a peer only receives on this connection.
    fn read_from_peer(&mut self) -> io::Result<()> {
        let mut bytes = [0; MAX_ASIDE_BYTES];
        let count = match self.stream.try_read(&mut bytes) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
            result => result?,
        };
        self.silent = 0;
        self.received.extend_from_slice(&bytes[..count]);
        loop {
            match P::next(&self.received, false) {
                NextItem::Missing(_)
                    if P::BEAT.is_some() && self.received.len() < MAX_ASIDE_BYTES =>
                {
                    return Ok(());
                }
                NextItem::Aside(
                    length,
                    aside @ (ControlItem::Ping { .. } | ControlItem::Other),
                ) => {
                    self.received.drain(..length);
                    if let ControlItem::Ping { pong, .. } = aside {
                        self.send_short(pong)?;
                    }
                }
                _ => return Err(io::Error::other("the peer sent unexpected data")),
            }
        }
    }

    /// Makes progress on the connection. Fails once it has ended.
    fn poll(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        while let Poll::Ready(ready) = self.stream.poll_read_ready(context) {
            ready?;
            self.read_from_peer()?;
        }
        while !self.backlog.is_empty() {
            match self.stream.poll_write_ready(context) {
                Poll::Ready(ready) => ready?,
                Poll::Pending => break,
            }
            self.write_backlog()?;
        }
        let stalled = |stall: &mut Pin<Box<Sleep>>| stall.as_mut().poll(context).is_ready();
        match self.stall.as_mut().is_some_and(stalled) {
            true => Err(io::Error::new(io::ErrorKind::TimedOut, "the peer is not reading")),
            false => Ok(()),
        }
    }
}

impl QueuedFrame {
    /// Returns the size on the wire, in bytes.
    fn length(&self) -> usize {
        self.head.len() + self.frame.len()
    }

    /// Returns the size in memory, in bytes.
    fn cost(&self) -> usize {
        self.frame.len() + FRAME_OVERHEAD
    }
}

/// Writes without blocking. Returns the number of bytes that the kernel accepted.
fn write(stream: &mut Socket, slices: &[IoSlice<'_>]) -> io::Result<usize> {
    match stream.try_write_vectored(slices) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(0),
        result => result,
    }
}
