//! The thread that reads from the master as fast as it sends, and reconnects when necessary. It
//! waits for the cluster only when the spool is full, or an earlier copy is still unused.

use std::convert::Infallible;
use std::fs::File;
use std::sync::Arc;
use std::sync::mpsc::SyncSender;
use std::thread;
use std::time::{Duration, Instant};

use console::exit::{self, Failure};

use super::master::{Master, PsyncReply};
use super::reporter::Reporter;
use super::spool::{Spool, SpoolDirectory, StreamProgress};
use crate::source_server::Server;

/// The minimum and maximum delay before reconnecting. The delay doubles after each failure.
const RETRY_DELAYS: [Duration; 2] = [Duration::from_millis(50), Duration::from_secs(2)];

/// A complete copy of the master's data, and the stream that follows it.
pub struct FullCopy {
    pub file: File,
    /// The offset at which the stream begins.
    pub offset: u64,
    pub spool: Arc<Spool>,
}

/// The state of the receiving thread.
pub struct Receiver {
    pub server: Server,
    pub directory: SpoolDirectory,
    pub report: Reporter,
    /// The spool that currently receives the stream.
    pub spool: Option<Arc<Spool>>,
    /// Receives each full copy, and finally the failure that retrying cannot fix.
    pub copies: SyncSender<Result<FullCopy, Failure>>,
}

impl Receiver {
    pub fn run(mut self) {
        let mut pause = RETRY_DELAYS[0];
        loop {
            let began = Instant::now();
            let Err(failure) = self.receive();
            if failure.code() != exit::UNAVAILABLE {
                return self.deliver(Err(failure));
            }
            self.report.note_problem(Some(failure.to_string()));
            pause = if began.elapsed() > RETRY_DELAYS[1] {
                RETRY_DELAYS[0]
            } else {
                RETRY_DELAYS[1].min(pause * 2)
            };
            thread::sleep(pause);
        }
    }

    fn receive(&mut self) -> Result<Infallible, Failure> {
        let (server, known) = (self.server.clone(), self.spool.as_deref().map(Spool::progress));
        let (mut master, answer) = Master::request_sync(&server, known.as_ref())?;
        self.report.note_problem(None);
        match (answer, &self.spool) {
            (PsyncReply::Stream(id), Some(spool)) => {
                id.into_iter().for_each(|id| spool.set_replication_id(id));
                self.report
                    .print(format!("{server} resumes at offset {}", spool.progress().received));
                master.stream(spool, &self.report)
            }
            (PsyncReply::Stream(_), None) => unreachable!("`ask` takes that only with a position"),
            (PsyncReply::FullCopy { id, offset }, _) => {
                self.report.print(match known {
                    None => format!("{server} is sending a full copy"),
                    Some(known) => format!(
                        "{server} no longer has offset {} in its replication backlog, and is \
                         sending a full copy: it has restarted, or its repl-backlog-size is too \
                         small",
                        known.received
                    ),
                });
                let file = master.copy(&self.directory, &self.report)?;
                self.server = server.as_followed();
                let progress = StreamProgress { id, received: offset, committed: None };
                let spool = Arc::new(Spool::new(&self.directory, progress)?);
                self.deliver(Ok(FullCopy { file, offset, spool: Arc::clone(&spool) }));
                master.stream(self.spool.insert(spool), &self.report)
            }
        }
    }

    /// Sends the next copy or a final failure to the feeding thread, and closes the current stream.
    fn deliver(&mut self, next: Result<FullCopy, Failure>) {
        let _ = self.copies.send(next); // nobody listens when the process is about to end
        if let Some(spool) = self.spool.take() {
            spool.close();
        }
    }
}
