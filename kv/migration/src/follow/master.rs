//! A connection on which this process acts as a replica: the handshake, the full copy, and the
//! stream. Must never acknowledge what the cluster has not committed, since `WAIT` on the master
//! relies on that.

use std::fs::File;
use std::io::{self, BufRead, Read, Seek, Write};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use client::{Client, Reply};
use console::exit::{self, Failure};
use console::text;

use super::reporter::Reporter;
use super::spool::{Spool, SpoolDirectory, StreamProgress};
use crate::source_server::{Info, Server, TIMEOUT};

/// Maximum number of bytes that are read at once.
const CHUNK_BYTES: usize = 256 << 10;
/// Maximum size of a line before the copy.
const MAX_LINE: u64 = 1024;
/// Length of the marker that ends a copy of unknown size.
const EOF_MARKER_BYTES: usize = 40;
/// The socket's read timeout, which bounds the delay until a commit is acknowledged.
const READ_TIMEOUT: Duration = Duration::from_millis(10);
/// Maximum time between two acknowledgements. After a copy, the master waits for one.
const ACK_INTERVAL: Duration = Duration::from_millis(200);
/// The Valkey version that this process claims, whose files it can read. Valkey 9 sends hash fields
/// with expiry times to no older replica.
const CLAIMED_VALKEY_VERSION: &str = "9.0.0";

/// A replication connection to the master.
pub struct Master<'a> {
    server: &'a Server,
    client: Client,
    /// The server says that it is older than Redis 7.
    is_before_7: bool,
}

/// The answer to `PSYNC`.
pub enum PsyncReply {
    /// The stream resumes, possibly under a new replication ID.
    Stream(Option<String>),
    /// A full copy follows, and then the stream from this offset.
    FullCopy { id: String, offset: u64 },
}

impl Master<'_> {
    /// Connects, and sends `PSYNC` for the bytes after those already received.
    pub fn request_sync<'a>(
        server: &'a Server,
        known: Option<&StreamProgress>,
    ) -> Result<(Master<'a>, PsyncReply), Failure> {
        let mut client = server.connect()?;
        let info = Info::of(&server.call(&mut client, &["INFO", "server"])?);
        let major =
            info.and_then(|it| it.text("redis_version")?.split('.').next()?.parse::<u32>().ok());
        let mut master = Master { server, client, is_before_7: major.is_some_and(|it| it < 7) };
        let capabilities = ["REPLCONF", "capa", "eof", "capa", "psync2"];
        if let Reply::Error(error) = server.call(&mut master.client, &capabilities)? {
            return Err(master.refusal_with_advice("REPLCONF", &error));
        }
        server.call(&mut master.client, &["REPLCONF", "version", CLAIMED_VALKEY_VERSION])?; // Redis refuses it
        let (id, next) = match known {
            Some(known) => (known.id.as_str(), (known.received + 1).to_string()),
            None => ("?", "-1".to_owned()),
        };
        master
            .client
            .send(&["PSYNC", id, &next])
            .map_err(|error| server.connection_failure(&error))?;
        let line = master.line()?;
        let is_id = |id: &str| id.bytes().all(|byte| byte.is_ascii_alphanumeric());
        let answer = match Vec::from_iter(line.split(' '))[..] {
            ["+CONTINUE"] if known.is_some() => PsyncReply::Stream(None),
            ["+CONTINUE", id] if known.is_some() && is_id(id) => {
                PsyncReply::Stream(Some(id.into()))
            }
            ["+FULLRESYNC", id, offset] if is_id(id) => PsyncReply::FullCopy {
                id: id.into(),
                offset: offset.parse().map_err(|_| master.unexpected_reply(&line))?,
            },
            _ => return Err(master.unexpected_reply(&line)),
        };
        Ok((master, answer))
    }

    /// Receives the full copy into a temporary file, and returns the file rewound to its start.
    pub fn copy(&mut self, directory: &SpoolDirectory, report: &Reporter) -> Result<File, Failure> {
        let waiting = report.begin("waiting for the copy", None);
        let line = self.line()?;
        let (size, mark) = match (line.strip_prefix("$EOF:"), line.strip_prefix('$')) {
            (Some(mark), _) if mark.len() == EOF_MARKER_BYTES => (None, mark.as_bytes()),
            (_, Some(size)) => {
                (Some(size.parse().map_err(|_| self.unexpected_reply(&line))?), &[][..])
            }
            _ => return Err(self.unexpected_reply(&line)),
        };
        drop(waiting);
        let work = report.begin("receiving the copy", size);
        let mut input = work.counting(self.client.incoming().take(size.unwrap_or(u64::MAX)));
        let (mut file, mut chunk, mut tail) = (directory.file()?, vec![0; CHUNK_BYTES], Vec::new());
        // Checking the tail is enough, since nothing follows the marker until it is acknowledged.
        while size.map_or(tail != mark, |size| work.done() < size) {
            let length = read(&mut input, &mut chunk)
                .map_err(|error| self.server.connection_failure(&error))?;
            file.write_all(&chunk[..length]).map_err(|error| directory.io_failure(&error))?;
            tail.extend_from_slice(&chunk[length.saturating_sub(EOF_MARKER_BYTES)..length]);
            tail.drain(..tail.len().saturating_sub(EOF_MARKER_BYTES));
        }
        let cut = file.set_len(work.done() - mark.len() as u64).and_then(|()| file.rewind());
        cut.map(|()| file).map_err(|error| directory.io_failure(&error))
    }

    /// Adds the stream to the spool until something fails.
    pub fn stream(
        &mut self,
        spool: &Spool,
        report: &Reporter,
    ) -> Result<std::convert::Infallible, Failure> {
        spool.is_before_7.store(self.is_before_7, Ordering::Relaxed);
        let lost = |error| self.server.connection_failure(&error);
        self.client.set_timeout(READ_TIMEOUT).map_err(lost)?;
        let (mut chunk, mut last_received, mut last_ack) =
            (vec![0; CHUNK_BYTES], Instant::now(), None);
        loop {
            let committed = spool.progress().committed.unwrap_or(0);
            let committed = committed.saturating_sub(report.must_withhold_ack().into());
            let is_acknowledged =
                |(offset, at): (u64, Instant)| offset == committed && at.elapsed() < ACK_INTERVAL;
            if !last_ack.is_some_and(is_acknowledged) {
                self.client.send(&["REPLCONF", "ACK", &committed.to_string()]).map_err(lost)?;
                last_ack = Some((committed, Instant::now()));
            }
            match read(self.client.incoming(), &mut chunk) {
                Ok(length) => {
                    spool.add(&chunk[..length])?;
                    last_received = Instant::now();
                }
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(lost(error)),
                Err(error) if last_received.elapsed() > TIMEOUT => return Err(lost(error)),
                Err(_) => {}
            }
        }
    }

    /// Reads the next non-empty line, and fails if it is an error. A master sends empty lines while
    /// it prepares a copy.
    fn line(&mut self) -> Result<String, Failure> {
        let mut line = Vec::new();
        while line.trim_ascii().is_empty() {
            line.clear();
            let read = self.client.incoming().take(MAX_LINE).read_until(b'\n', &mut line);
            let length = read.map_err(|error| self.server.connection_failure(&error))?;
            if !line.ends_with(b"\n") && length < MAX_LINE as usize {
                return Err(self.server.connection_failure(&closed()));
            }
        }
        let line = String::from_utf8_lossy(line.trim_ascii()).into_owned();
        match line.strip_prefix('-') {
            Some(error) => Err(self.refusal_with_advice("PSYNC", error)),
            None => Ok(line),
        }
    }

    fn refusal_with_advice(&self, command: &str, error: &str) -> Failure {
        let refusal = self.server.refusal(command, error);
        let advice = match error.split(' ').next() {
            _ if refusal.code() == exit::UNAVAILABLE => return refusal,
            Some("NOPERM") => "Give that user +psync +replconf +info",
            _ => "If it does not allow replicas, export an RDB file there, and use raft import",
        };
        Failure::new(refusal.code(), format!("{}. {advice}", refusal.to_string().trim_end()))
    }

    fn unexpected_reply(&self, line: &str) -> Failure {
        let line = text::quoted(line.as_bytes());
        self.server.invalid_reply(format!("PSYNC: {line}"))
    }
}

/// Reads at least one byte.
fn read(input: &mut impl Read, chunk: &mut [u8]) -> io::Result<usize> {
    loop {
        return match input.read(chunk) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Ok(0) => Err(closed()),
            other => other,
        };
    }
}

fn closed() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "it closed the connection")
}
