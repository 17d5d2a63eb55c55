//! A connection to a server, with its requests that wait to be sent or answered.

use std::io;
use std::net::SocketAddr;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

use benchmark::connection as full;

use super::replies::Outcome;
use super::requests::Requests;

pub use full::Lost;

/// A connection with up to `pipeline` requests in flight. Its socket is the field `stream`.
#[derive(Debug)]
pub struct Connection {
    full: full::Connection,
    requests: Requests,
}

impl Connection {
    /// Connects to a server, and opens a session if the requests need one.
    pub fn open(
        address: SocketAddr,
        pipeline: usize,
        requests: &Requests,
        timeout: Duration,
    ) -> io::Result<Connection> {
        let full = full::Connection::open(address, pipeline, &requests.full, timeout)?;
        Ok(Connection { full, requests: requests.clone() })
    }

    /// Returns whether another request can be added now.
    pub fn has_room(&self) -> bool {
        self.full.has_room(&self.requests.full)
    }

    /// Adds a request that was due at `due`.
    pub fn add(&mut self, requests: &mut Requests, due: u64) {
        self.full.add(&mut requests.full, due);
    }

    /// Sends the added requests, as far as the socket accepts them.
    pub fn flush(&mut self) -> Result<(), Lost> {
        self.full.flush()
    }

    /// Reads what has arrived, and calls `answered` for each reply with its request's due time.
    pub fn read(
        &mut self,
        buffer: &mut [u8],
        answered: impl FnMut(u64, Outcome<'_>),
    ) -> Result<(), Lost> {
        self.full.read(buffer, answered)
    }

    /// Returns the due times of the unanswered requests.
    pub fn unanswered(&self) -> impl ExactSizeIterator<Item = u64> + '_ {
        self.full.unanswered()
    }
}

impl Deref for Connection {
    type Target = full::Connection;

    fn deref(&self) -> &full::Connection {
        &self.full
    }
}

impl DerefMut for Connection {
    fn deref_mut(&mut self) -> &mut full::Connection {
        &mut self.full
    }
}
