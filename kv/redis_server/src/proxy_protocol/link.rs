//! Carries all connections of a proxy over one socket, so that both ends read and write many requests
//! with one system call. Each connection has a *channel*, which behaves like a socket of its own.
//!
//! Must always read the socket: a channel that nobody reads may stop only its own sender.

use std::cell::RefCell;
use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::future::poll_fn;
use std::io;
use std::mem::{self, MaybeUninit};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker, ready};

use bytes::Buf;
use servers::net::socket::Socket;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{Decoder, Header, Kind, Piece, violation};

/// Number of bytes that may be sent on a channel beyond what its receiver has read.
pub const CHANNEL_WINDOW_BYTES: u64 = 256 << 10;
/// Maximum size of a read from the socket, and of a channel's share of one write to it, in bytes.
const PIECE_BYTES: usize = 64 << 10;
/// Size up to which a channel's write does not wait behind those of large transfers, in bytes.
const SMALL_WRITE_BYTES: usize = 4 << 10;
/// Size of the unsent frames from which large writes wait, and from which all do, in bytes.
const LARGE_WRITE_LIMIT_BYTES: usize = 128 << 10;
const SMALL_WRITE_LIMIT_BYTES: usize = 1 << 20;
/// Size of the unsent frames at which the link fails, in bytes. Only a peer that sends without
/// reading can cause that many.
const MAX_UNSENT_BYTES: usize = 4 << 20;
/// Capacity of a channel's input that is kept while it is empty, in bytes.
const RETAINED_INPUT_BYTES: usize = 256;

/// One end of a link. Dropping it ends the link as soon as its last channel has closed.
pub struct Link(Rc<RefCell<LinkState>>);

/// One connection on a link. Dropping it closes it, after what was written has been sent.
pub struct Channel {
    link: Rc<RefCell<LinkState>>,
    state: Rc<RefCell<ChannelState>>,
    number: u32,
}

#[derive(Default)]
struct LinkState {
    channels: HashMap<u32, Rc<RefCell<ChannelState>>>,
    last_opened: u32,
    /// The frames for the socket, of which the first `written` bytes have been written.
    output: Vec<u8>,
    written: usize,
    /// Rises whenever all output has been written.
    round: u64,
    /// The writers that wait for the next round: first those that had no share of this one.
    waiting: [Vec<Waker>; 2],
    driver: Option<Waker>,
    is_retired: bool,
    has_ended: bool,
}

#[derive(Default)]
struct ChannelState {
    input: VecDeque<u8>,
    /// Number of bytes that were read, and that number as the peer last learned it.
    read: u64,
    reported: u64,
    /// Number of bytes that were sent, and how many of them the peer has read.
    sent: u64,
    acknowledged: u64,
    /// The round in which a large write has last had its share.
    served_in: Option<u64>,
    /// The round for whose end a write has last waited.
    waits_in: Option<u64>,
    is_closed: bool,
    task: Option<Waker>,
}

impl Link {
    /// Returns a link, and the future that moves its frames until it ends. `accept` gets each
    /// channel that the peer opens.
    pub fn new(
        mut socket: Socket,
        mut accept: impl FnMut(Channel, &Socket),
    ) -> (Link, impl Future<Output = io::Result<()>>) {
        let state = Rc::<RefCell<LinkState>>::default();
        let (driver, mut decoder) = (Driver(Rc::clone(&state)), None);
        let run = poll_fn(move |cx| {
            driver.0.borrow_mut().driver = None; // it writes below what is added meanwhile
            if driver.poll_receive(cx, &mut socket, &mut decoder, &mut accept)?.is_ready() {
                return Poll::Ready(Ok(()));
            }
            let link = &mut *driver.0.borrow_mut();
            link.driver = Some(cx.waker().clone());
            ready!(link.poll_send(cx, &mut socket))?;
            if link.is_retired && link.channels.is_empty() {
                Poll::Ready(Ok(()))
            } else {
                Poll::Pending
            }
        });
        (Link(state), run)
    }

    /// Opens a channel, unless the link has ended.
    pub fn open(&self) -> Option<Channel> {
        let link = &mut *self.0.borrow_mut();
        if link.has_ended {
            return None;
        }
        loop {
            link.last_opened = link.last_opened.wrapping_add(1);
            if let Some(channel) = link.add_channel(&self.0, link.last_opened) {
                link.put(Kind::Begin, channel.number, 0, &[]);
                return Some(channel);
            }
        }
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        let link = &mut *self.0.borrow_mut();
        link.is_retired = true;
        wake(&mut link.driver);
    }
}

/// The part of a link that has the socket. Dropping it closes all channels.
struct Driver(Rc<RefCell<LinkState>>);

impl Driver {
    /// Passes on all frames that have arrived. Is ready once the peer has closed the socket.
    fn poll_receive(
        &self,
        cx: &mut Context,
        socket: &mut Socket,
        decoder: &mut Option<Decoder>,
        accept: &mut impl FnMut(Channel, &Socket),
    ) -> Poll<io::Result<()>> {
        let mut memory = [MaybeUninit::uninit(); PIECE_BYTES];
        loop {
            let mut buffer = ReadBuf::uninit(&mut memory);
            ready!(Pin::new(&mut *socket).poll_read(cx, &mut buffer))?;
            let mut bytes = buffer.filled();
            // A node that refuses the socket sends a plain error, which is meant for every channel.
            if bytes.is_empty() || (decoder.is_none() && bytes[0] == b'-') {
                self.0
                    .borrow()
                    .channels
                    .values()
                    .for_each(|it| it.borrow_mut().input.extend(bytes));
                return Poll::Ready(Ok(()));
            }
            while let Some(piece) = decoder.get_or_insert_default().next(&mut bytes)? {
                let opened = self.0.borrow_mut().on_piece(&self.0, piece)?;
                opened.into_iter().for_each(|channel| accept(channel, socket));
            }
        }
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        let link = &mut *self.0.borrow_mut();
        (link.has_ended, link.output, link.written) = (true, Vec::new(), 0);
        link.channels.drain().for_each(|(_, channel)| channel.borrow_mut().on_closed());
    }
}

impl LinkState {
    /// Adds a channel to the link `shared`, whose state this is, unless the number is in use.
    fn add_channel(&mut self, shared: &Rc<RefCell<LinkState>>, number: u32) -> Option<Channel> {
        let Entry::Vacant(entry) = self.channels.entry(number) else { return None };
        let state = Rc::clone(entry.insert(Rc::default()));
        Some(Channel { link: Rc::clone(shared), state, number })
    }

    /// Handles a part of a frame. Returns the channel that it opens, if any.
    fn on_piece(
        &mut self,
        shared: &Rc<RefCell<LinkState>>,
        Piece { header, bytes, .. }: Piece,
    ) -> io::Result<Option<Channel>> {
        let Header { kind, channel: number, offset, length, .. } = header;
        match kind {
            _ if self.unsent_bytes() > MAX_UNSENT_BYTES => return Err(violation()),
            Kind::Begin if length == 0 && self.is_retired => self.put(Kind::Close, number, 0, &[]),
            Kind::Begin if length == 0 => {
                return self.add_channel(shared, number).map(Some).ok_or_else(violation);
            }
            // This end may have closed the channel, and the peer did not know that yet.
            Kind::Data | Kind::Close if !self.channels.contains_key(&number) => {}
            Kind::Data => self.channels[&number].borrow_mut().on_data(offset, bytes)?,
            Kind::Close => {
                self.channels.remove(&number).inspect(|it| it.borrow_mut().on_closed());
            }
            _ => return Err(violation()),
        }
        Ok(None)
    }

    fn unsent_bytes(&self) -> usize {
        self.output.len() - self.written
    }

    /// Adds a frame. The driver runs after the tasks that are ready now, and writes theirs too.
    fn put(&mut self, kind: Kind, channel: u32, offset: u64, bytes: &[u8]) {
        Header { kind, channel, length: bytes.len(), offset, number: 0 }.encode(&mut self.output);
        self.output.extend_from_slice(bytes);
        wake(&mut self.driver);
    }

    fn poll_send(&mut self, cx: &mut Context, socket: &mut Socket) -> Poll<io::Result<()>> {
        while self.unsent_bytes() > 0 {
            let rest = &self.output[self.written..];
            self.written += ready!(Pin::new(&mut *socket).poll_write(cx, rest))?;
        }
        self.output.clear();
        self.output.shrink_to(2 * LARGE_WRITE_LIMIT_BYTES);
        (self.written, self.round) = (0, self.round + 1);
        self.waiting.iter_mut().flat_map(|it| it.drain(..)).for_each(Waker::wake);
        Pin::new(socket).poll_flush(cx)
    }
}

impl ChannelState {
    fn on_data(&mut self, acknowledged: u64, bytes: &[u8]) -> io::Result<()> {
        let is_valid = (self.acknowledged..=self.sent).contains(&acknowledged);
        if !is_valid || (self.input.len() + bytes.len()) as u64 > CHANNEL_WINDOW_BYTES {
            return Err(violation());
        }
        self.acknowledged = acknowledged;
        self.input.extend(bytes);
        wake(&mut self.task);
        Ok(())
    }

    fn on_closed(&mut self) {
        self.is_closed = true;
        wake(&mut self.task);
    }

    fn window(&self) -> usize {
        (self.acknowledged + CHANNEL_WINDOW_BYTES - self.sent) as usize
    }

    fn wait<T>(&mut self, cx: &Context) -> Poll<T> {
        if !self.task.as_ref().is_some_and(|it| it.will_wake(cx.waker())) {
            self.task = Some(cx.waker().clone());
        }
        Poll::Pending
    }

    fn send(&mut self, link: &mut LinkState, number: u32, bytes: &[u8]) {
        (self.sent, self.reported) = (self.sent + bytes.len() as u64, self.read);
        link.put(Kind::Data, number, self.read, bytes);
    }
}

fn wake(task: &mut Option<Waker>) {
    task.take().into_iter().for_each(Waker::wake);
}

impl Channel {
    /// Writes a few bytes without waiting. Returns whether there was room for all of them.
    pub fn write_short(&mut self, bytes: &[u8]) -> bool {
        let state = &mut *self.state.borrow_mut();
        let has_room = !state.is_closed && bytes.len() <= state.window();
        if has_room {
            state.send(&mut self.link.borrow_mut(), self.number, bytes);
        }
        has_room
    }

    fn close(&mut self) {
        if !mem::replace(&mut self.state.borrow_mut().is_closed, true) {
            let link = &mut *self.link.borrow_mut();
            link.channels.remove(&self.number);
            link.put(Kind::Close, self.number, 0, &[]);
        }
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        self.close();
    }
}

impl AsyncRead for Channel {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context,
        buffer: &mut ReadBuf,
    ) -> Poll<io::Result<()>> {
        let state = &mut *self.state.borrow_mut();
        if state.input.is_empty() && !state.is_closed {
            return state.wait(cx);
        }
        let count = state.input.chunk().len().min(buffer.remaining());
        buffer.put_slice(&state.input.chunk()[..count]);
        state.input.advance(count);
        if state.input.is_empty() {
            state.input.clear(); // so that the next bytes do not wrap around
            state.input.shrink_to(RETAINED_INPUT_BYTES);
        }
        state.read += count as u64;
        if state.read - state.reported >= CHANNEL_WINDOW_BYTES / 4 && !state.is_closed {
            state.send(&mut self.link.borrow_mut(), self.number, &[]);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Channel {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let (state, link) = (&mut *self.state.borrow_mut(), &mut *self.link.borrow_mut());
        if state.is_closed {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let count = bytes.len().min(state.window()).min(PIECE_BYTES);
        let is_large = bytes.len() > SMALL_WRITE_BYTES;
        let limit = if is_large { LARGE_WRITE_LIMIT_BYTES } else { SMALL_WRITE_LIMIT_BYTES };
        let has_had_share = is_large && state.served_in == Some(link.round);
        if count == 0 && !bytes.is_empty() {
            return state.wait(cx);
        }
        // What was written counts too, or a round on a slow link might never end.
        if has_had_share || link.output.len() >= limit {
            if state.waits_in.replace(link.round) != Some(link.round) {
                link.waiting[usize::from(has_had_share)].push(cx.waker().clone());
            }
            return state.wait(cx);
        }
        state.served_in = is_large.then_some(link.round).or(state.served_in);
        state.send(link, self.number, &bytes[..count]);
        Poll::Ready(Ok(count))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    /// Closes both directions.
    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context) -> Poll<io::Result<()>> {
        self.get_mut().close();
        Poll::Ready(Ok(()))
    }
}
