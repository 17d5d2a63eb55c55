//! A connection to a server, with its requests that wait to be sent or answered. Once open, it must
//! never block, nor allocate memory for a request.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::time::Duration;

use client::Client;
use console::text;

use crate::replies::{ReplyOutcome, ReplyParser};
use crate::requests::{Requests, Session};

/// Maximum size of requests that are sent together, in bytes, unless a single one is larger.
const MOST_BYTES: usize = 64 << 10;

/// A connection with up to `pipeline` requests in flight.
#[derive(Debug)]
pub struct Connection {
    /// The socket, to be registered for events.
    pub stream: mio::net::TcpStream,
    /// The same socket, if it is read and written through TLS.
    encrypted: Option<tls::Stream>,
    /// Whether the generator has listed this connection as one with room for another request.
    pub is_free: bool,
    pipeline: usize,
    session: Option<Session>,
    replies: ReplyParser,
    /// Encoded requests, of which the first `sent` bytes are sent.
    out: Vec<u8>,
    sent: usize,
    /// Due times of the unanswered requests, the oldest first.
    due: VecDeque<u64>,
}

/// Reason why a connection can no longer be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectionLost(pub String);

impl Connection {
    /// Connects to a server, and opens a session if the requests need one. Blocks until that is
    /// done.
    pub fn open(
        address: SocketAddr,
        pipeline: usize,
        requests: &Requests,
        timeout: Duration,
    ) -> io::Result<Connection> {
        let session = requests.in_sessions.then(|| Session::open(address, timeout)).transpose()?;
        let stream = Client::socket(address, timeout)?;
        stream.socket().set_nonblocking(true)?;
        Ok(Connection {
            stream: mio::net::TcpStream::from_std(stream.socket().try_clone()?),
            encrypted: stream.is_encrypted().then_some(stream),
            is_free: true,
            pipeline,
            session,
            replies: ReplyParser::default(),
            out: Vec::new(),
            sent: 0,
            due: VecDeque::with_capacity(pipeline),
        })
    }

    /// Returns whether another request can be added now.
    pub fn has_room(&self, requests: &Requests) -> bool {
        let fits = self.out.is_empty() || self.out.len() + requests.length() <= MOST_BYTES;
        self.due.len() < self.pipeline && fits
    }

    /// Adds a request that was due at `due`. [`Connection::flush`] sends it.
    pub fn add(&mut self, requests: &mut Requests, due: u64) {
        if let Some(session) = &mut self.session {
            session.write(&mut self.out);
        }
        requests.write(&mut self.out);
        self.due.push_back(due);
    }

    /// Sends the added requests, as far as the socket accepts them.
    pub fn flush(&mut self) -> Result<(), ConnectionLost> {
        let stream: &mut dyn Write = self.encrypted.as_mut().map_or(&mut self.stream, |tls| tls);
        while self.sent < self.out.len() {
            match stream.write(&self.out[self.sent..]) {
                Ok(count) => self.sent += count,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == ErrorKind::Interrupted => (),
                Err(error) => return Err(ConnectionLost(client::reason(&error))),
            }
        }
        self.out.clear();
        self.sent = 0;
        match stream.flush() {
            Err(error) if error.kind() != ErrorKind::WouldBlock => {
                Err(ConnectionLost(client::reason(&error)))
            }
            _ => Ok(()),
        }
    }

    /// Reads what has arrived, using `buffer`, and calls `answered` for each reply with the due
    /// time of its request.
    pub fn read(
        &mut self,
        buffer: &mut [u8],
        mut answered: impl FnMut(u64, ReplyOutcome<'_>),
    ) -> Result<(), ConnectionLost> {
        loop {
            let stream: &mut dyn Read = self.encrypted.as_mut().map_or(&mut self.stream, |tls| tls);
            let count = match stream.read(buffer) {
                Ok(0) => return Err(ConnectionLost("closed by the server".into())),
                Ok(count) => count,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => return Err(ConnectionLost(client::reason(&error))),
            };
            let mut unasked = None;
            let fed = self.replies.feed(&buffer[..count], |outcome| match self.due.pop_front() {
                Some(due) => answered(due, outcome),
                None => unasked = Some(unasked_text(outcome)),
            });
            fed.map_err(|_| ConnectionLost("it sent a reply that is not valid RESP".into()))?;
            if let Some(text) = unasked {
                return Err(ConnectionLost(text));
            }
            // The buffer was not filled, so the socket is empty. An event will tell when more
            // arrives.
            if count < buffer.len() && self.encrypted.is_none() {
                return Ok(());
            }
        }
    }

    /// Returns the due times of the unanswered requests.
    pub fn unanswered(&self) -> impl ExactSizeIterator<Item = u64> + '_ {
        self.due.iter().copied()
    }
}

fn unasked_text(outcome: ReplyOutcome<'_>) -> String {
    match outcome {
        ReplyOutcome::Refused(text) => text::plain(&String::from_utf8_lossy(text)),
        ReplyOutcome::Done | ReplyOutcome::Nothing => "it sent an unsolicited reply".into(),
    }
}
