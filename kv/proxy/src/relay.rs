//! One client's connection, without sockets or clocks: keeps its input until that is answered, and
//! passes on only whole frames of replies. So the connection can continue at another node from the
//! last answered request. Parses nothing while all goes well.

mod queue;
mod unanswered;

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::{Buf, BytesMut};
use redis_server::proxy_protocol::{self, Decoder, End, Header, Kind, Open, Piece, Setup};

use self::queue::Queue;
pub use self::unanswered::{Cause, MAX_ERROR_BYTES};

/// Maximum size of the input that a connection keeps for a move, and of a frame that it holds back
/// until that is complete, in bytes. It exceeds the largest request and the largest reply.
pub const MAX_HELD_BYTES: usize = 96 << 20;

/// Maximum size of a frame of input, in bytes.
const INPUT_FRAME_BYTES: usize = 64 << 10;

/// The name under which the store records the writes of one connection after another.
#[derive(Clone, Copy, Debug)]
pub struct Lane {
    token: [u8; 16],
    epoch: u64,
    /// The offset of the next byte from a client.
    end: u64,
}

impl Lane {
    /// Creates a lane with a secret token.
    pub fn new(token: [u8; 16]) -> Lane {
        // A node counts the bytes of a setup backwards from the connection's offset.
        Lane { token, epoch: 0, end: 1 << 32 }
    }
}

/// The state of a client's connection.
pub struct Relay {
    client: SocketAddr,
    lane: Lane,
    /// The last bytes from the client.
    input: Queue,
    has_input_ended: bool,
    /// The offset up to which requests have replies.
    answered: u64,
    /// The offset up to which a node may have executed requests.
    in_doubt: u64,
    /// A stamp from before any unanswered request could take effect.
    doubt_stamp: u64,
    /// Whether more of the client's pipeline had arrived when it was last answered.
    is_continued: bool,
    setup: Setup,
    /// Whether the store records the writes; `None` until the first stay.
    is_recorded: Option<bool>,
    is_pinned: bool,
    stay: Option<Stay>,
    /// The bytes to write to the node.
    pub to_node: BytesMut,
    to_client: Queue,
    /// Number of bytes at the end of `to_client` that belong to an incomplete frame.
    held_back: usize,
    /// The limit on what is kept for a move, in bytes.
    pub max_held: usize,
}

/// The connection's time at one node.
#[derive(Default)]
struct Stay {
    decoder: Decoder,
    sent: u64,
    limit: u64,
    acknowledged: u64,
    /// The offset up to which the requests were in doubt when the stay began.
    resent: u64,
    has_sent_end: bool,
    /// Whether the node is to learn that the client still reads.
    is_progress_unsent: bool,
    /// Whether the node has recreated the connection's state.
    is_established: bool,
    message: Vec<u8>,
    next_setup: Option<Setup>,
}

impl Relay {
    /// Creates the state of a new connection.
    pub fn new(client: SocketAddr, lane: Lane) -> Relay {
        Relay {
            client,
            lane,
            input: Queue::default(),
            has_input_ended: false,
            answered: lane.end,
            in_doubt: lane.end,
            doubt_stamp: 0,
            is_continued: false,
            setup: Setup::default(),
            is_recorded: None,
            is_pinned: false,
            stay: None,
            to_node: BytesMut::new(),
            to_client: Queue::default(),
            held_back: 0,
            max_held: MAX_HELD_BYTES,
        }
    }

    /// Returns the lane, for the next connection.
    pub fn lane(&self) -> Lane {
        self.lane
    }

    /// Returns the offset up to which requests have replies.
    pub fn answered(&self) -> u64 {
        self.answered
    }

    /// Returns whether the client has sent something that has no reply.
    pub fn is_waiting(&self) -> bool {
        // Empty lines get no reply.
        let mut unanswered =
            self.input_between(self.answered.max(self.kept()), self.lane.end).iter();
        self.answered < self.kept() || unanswered.any(|byte| !b"\r\n".contains(byte))
    }

    /// Returns whether a node serves the connection.
    pub fn is_established(&self) -> bool {
        self.stay.as_ref().is_some_and(|stay| stay.is_established)
    }

    /// Returns whether the client will send nothing more.
    pub fn has_input_ended(&self) -> bool {
        self.has_input_ended
    }

    /// Returns the number of bytes from the client that the current node has not been sent.
    pub fn unsent_bytes(&self) -> usize {
        (self.lane.end - self.stay.as_ref().map_or(self.answered, |stay| stay.sent)) as usize
    }

    /// Returns the size of all buffers, in bytes.
    pub fn buffered_bytes(&self) -> usize {
        self.input.memory_bytes() + self.to_node.len() + self.to_client.memory_bytes()
    }

    /// Returns the bytes to write to the client.
    pub fn output(&self) -> &[u8] {
        &self.to_client[..self.to_client.len() - self.held_back]
    }

    /// Notes that the client has been sent so many bytes.
    pub fn consume_output(&mut self, count: usize) {
        self.to_client.consume(count);
    }

    /// Notes that a slow client has read some of its replies. Its node may be waiting until the
    /// proxy takes the rest.
    pub fn report_progress(&mut self) {
        self.stay.iter_mut().for_each(|stay| stay.is_progress_unsent = true);
    }

    /// Notes that the node has been sent so many bytes.
    pub fn consume_frames(&mut self, count: usize) {
        self.to_node.advance(count);
        if self.to_node.is_empty() {
            self.to_node = BytesMut::new(); // an idle connection holds no memory
        }
    }

    /// Takes bytes from the client, or none once it has closed its side.
    pub fn on_input(&mut self, bytes: &[u8]) {
        self.input.push(bytes);
        self.lane.end += bytes.len() as u64;
        self.has_input_ended |= bytes.is_empty();
    }

    /// Returns the offset of the first byte that another node would need.
    fn restart(&self) -> u64 {
        self.setup.transaction_start.unwrap_or(self.answered)
    }

    /// Returns the offset of the first byte that is kept.
    fn kept(&self) -> u64 {
        self.lane.end - self.input.len() as u64
    }

    fn input_between(&self, start: u64, end: u64) -> &[u8] {
        &self.input[(start - self.kept()) as usize..(end - self.kept()) as usize]
    }

    fn forget_input_before(&mut self, offset: u64) {
        let count = offset.saturating_sub(self.kept());
        self.input.consume(count as usize);
    }

    /// Begins a stay on a new channel. `stamp` is that of the pulses, and the first unanswered request
    /// has `waited` at earlier nodes.
    pub fn begin_stay(&mut self, stamp: u64, waited: Duration) {
        self.lane.epoch += 1;
        self.is_recorded.get_or_insert(stamp > 0);
        let mut setup = self.setup.clone();
        let mut commands = std::mem::take(&mut setup.commands);
        commands.extend_from_slice(self.input_between(self.restart(), self.answered));
        let open = Open {
            client: self.client,
            token: self.lane.token,
            epoch: self.lane.epoch,
            answered: self.answered,
            setup,
            setup_bytes: commands.len() as u64,
            stamp: self.stamp(stamp),
            doubt: self.may_have_had_effect().then_some(self.doubt_stamp),
            waited,
        };
        proxy_protocol::put_message(Kind::Open, &open, &mut self.to_node);
        if !commands.is_empty() {
            self.input_header(Kind::Input, commands.len(), stamp).encode(&mut self.to_node);
            self.to_node.extend_from_slice(&commands);
        }
        self.stay = Some(Stay {
            sent: self.answered,
            limit: open.first_limit(),
            acknowledged: self.answered,
            resent: self.in_doubt,
            is_established: open.first_limit() > self.answered,
            ..Stay::default()
        });
    }

    fn stamp(&self, stamp: u64) -> u64 {
        if self.is_recorded == Some(true) { stamp } else { 0 }
    }

    fn input_header(&self, kind: Kind, length: usize, stamp: u64) -> Header {
        Header { offset: self.answered, number: self.stamp(stamp), ..Header::new(kind, length) }
    }

    /// Adds the next frame of input to [`to_node`](Relay::to_node), if there is one to send.
    pub fn frame_input(&mut self, stamp: u64) {
        let Some(stay) = self.stay.as_mut().filter(|stay| stay.is_established) else { return };
        let (start, end) = (stay.sent, self.lane.end.min(stay.limit));
        let end = end.clamp(start, start + INPUT_FRAME_BYTES as u64);
        let is_last = self.has_input_ended && end == self.lane.end && !stay.has_sent_end;
        // Otherwise the acknowledgement travels with the next request.
        let is_acknowledgement_due = stay.acknowledged < self.answered && self.answered < start;
        let is_progress_due = std::mem::take(&mut stay.is_progress_unsent);
        if start == end && !is_last && !is_acknowledgement_due && !is_progress_due {
            return;
        }
        (stay.sent, stay.acknowledged) = (end, self.answered);
        stay.has_sent_end |= is_last;
        if self.in_doubt <= self.answered {
            self.doubt_stamp = stamp;
            self.is_recorded = Some(stamp > 0);
        }
        self.in_doubt = self.in_doubt.max(end);
        let kind = if is_last { Kind::LastInput } else { Kind::Input };
        let header = self.input_header(kind, (end - start) as usize, stamp);
        let mut frames = std::mem::take(&mut self.to_node);
        frames.reserve(proxy_protocol::HEADER_BYTES + header.length);
        header.encode(&mut frames);
        frames.extend_from_slice(self.input_between(start, end));
        self.to_node = frames;
        if (end - self.kept()) as usize > self.max_held {
            self.forget_input_before(end);
        }
    }

    /// Takes bytes from the node. Returns why it has ended the stay, if it has.
    ///
    /// # Errors
    /// If the node breaks the protocol.
    pub fn on_frames(&mut self, mut bytes: &[u8], stamp: u64) -> io::Result<Option<End>> {
        while let Some(stay) = &mut self.stay
            && let Some(piece) = stay.decoder.next(&mut bytes)?
        {
            match piece.header.kind {
                Kind::Replies | Kind::PinnedReplies => self.on_replies(piece, stamp)?,
                _ if !piece.is_last => stay.message.extend_from_slice(piece.bytes),
                kind => {
                    let message = [&std::mem::take(&mut stay.message), piece.bytes].concat();
                    if kind == Kind::End {
                        let end = proxy_protocol::decode_message(&message)?;
                        if matches!(end, End::Refused(_)) {
                            self.in_doubt = self.answered;
                        }
                        return Ok(Some(end));
                    }
                    stay.next_setup = Some(proxy_protocol::decode_message(&message)?);
                }
            }
        }
        Ok(None)
    }

    fn on_replies(
        &mut self,
        Piece { header, bytes, is_last }: Piece,
        stamp: u64,
    ) -> io::Result<()> {
        self.to_client.push(bytes);
        self.held_back += bytes.len();
        if self.is_pinned || self.held_back > self.max_held {
            (self.is_pinned, self.held_back) = (true, 0);
        }
        let Some(stay) = self.stay.as_mut().filter(|_| is_last) else { return Ok(()) };
        let setup = stay.next_setup.take();
        let start = setup.as_ref().and_then(|it| it.transaction_start).unwrap_or(header.offset);
        if !(self.answered..=stay.sent).contains(&header.offset) || start > header.offset {
            return Err(proxy_protocol::violation());
        }
        (stay.limit, stay.is_established) = (header.number, true);
        (self.is_pinned, self.held_back) = (header.kind == Kind::PinnedReplies, 0);
        if let Some(setup) = setup {
            self.setup = setup;
        }
        if header.offset > self.answered {
            (self.answered, self.is_continued) = (header.offset, header.offset < self.lane.end);
            // The node logs nothing more until it learns that these replies have arrived.
            if self.answered >= stay.resent {
                self.doubt_stamp = stamp;
            }
            self.forget_input_before(self.restart());
        }
        Ok(())
    }

    /// Ends the stay, and returns whether the connection can continue at another node.
    #[must_use]
    pub fn end_stay(&mut self) -> bool {
        (self.stay, self.to_node) = (None, BytesMut::new());
        self.to_client.retract(std::mem::take(&mut self.held_back));
        !self.is_pinned && self.is_recorded != Some(false) && self.kept() <= self.restart()
    }
}
