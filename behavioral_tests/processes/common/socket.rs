//! A connection for tests that write and read the protocol's bytes themselves.

use std::io::{self, Read, Write};

use client::Client;

use super::TIMEOUT;

/// It is encrypted and logged in if the cluster's shape needs that.
pub struct Socket(tls::Stream);

impl Socket {
    pub fn connect(address: &str) -> Socket {
        Socket(Client::socket(address.parse().expect("an address"), TIMEOUT).expect("it listens"))
    }
}

impl Read for Socket {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.0.read(bytes)
    }
}

/// Sends each write at once, as a plain socket does.
impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.0.write(bytes)?;
        self.flush().map(|()| written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}
