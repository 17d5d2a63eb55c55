//! The thread that takes from the master as fast as that sends, and connects again when it must.
//! It waits for our cluster only when the spool is full, or an earlier copy is still unused.

use std::convert::Infallible;
use std::fs::File;
use std::sync::Arc;
use std::sync::mpsc::SyncSender;
use std::thread;
use std::time::{Duration, Instant};

use console::exit::{self, Failure};

use super::master::{Master, PsyncReply};
use super::report::Report;
use super::spool::{Reach, Spool, SpoolDirectory};
use crate::source_server::Server;

/// The pause before the next try doubles from the first of these to the second.
const PAUSES: [Duration; 2] = [Duration::from_millis(50), Duration::from_secs(2)];

/// A whole copy, and the stream behind it.
pub struct Copy {
    pub file: File,
    /// The offset at which the stream begins.
    pub offset: u64,
    pub spool: Arc<Spool>,
}

/// What the thread needs.
pub struct Receiver {
    pub server: Server,
    pub directory: SpoolDirectory,
    pub report: Report,
    /// Where the stream goes now.
    pub spool: Option<Arc<Spool>>,
    /// Gets each copy, and at last the failure that no other try would mend.
    pub copies: SyncSender<Result<Copy, Failure>>,
}

impl Receiver {
    pub fn run(mut self) {
        let mut pause = PAUSES[0];
        loop {
            let began = Instant::now();
            let Err(failure) = self.receive();
            if failure.code() != exit::UNAVAILABLE {
                return self.deliver(Err(failure));
            }
            self.report.note_problem(Some(failure.to_string()));
            pause = if began.elapsed() > PAUSES[1] { PAUSES[0] } else { PAUSES[1].min(pause * 2) };
            thread::sleep(pause);
        }
    }

    fn receive(&mut self) -> Result<Infallible, Failure> {
        let (server, known) = (self.server.clone(), self.spool.as_deref().map(Spool::reach));
        let (mut master, answer) = Master::ask(&server, known.as_ref())?;
        self.report.note_problem(None);
        match (answer, &self.spool) {
            (PsyncReply::Stream(id), Some(spool)) => {
                id.into_iter().for_each(|id| spool.rename(id));
                self.report.say(format!("{server} resumes at offset {}", spool.reach().received));
                master.stream(spool, &self.report)
            }
            (PsyncReply::Stream(_), None) => unreachable!("`ask` takes that only with a position"),
            (PsyncReply::Copy { id, offset }, _) => {
                self.report.say(match known {
                    None => format!("{server} is sending a full copy"),
                    Some(known) => format!(
                        "{server} no longer has offset {} in its replication backlog, and is \
                         sending a full copy: it has restarted, or its repl-backlog-size is too \
                         small",
                        known.received
                    ),
                });
                let file = master.copy(&self.directory, &self.report)?;
                self.server = server.followed();
                let reach = Reach { id, received: offset, committed: None };
                let spool = Arc::new(Spool::new(&self.directory, reach)?);
                self.deliver(Ok(Copy { file, offset, spool: Arc::clone(&spool) }));
                master.stream(self.spool.insert(spool), &self.report)
            }
        }
    }

    /// Ends the present stream with what follows it.
    fn deliver(&mut self, next: Result<Copy, Failure>) {
        let _ = self.copies.send(next); // nobody listens when the process is about to end
        if let Some(spool) = self.spool.take() {
            spool.close();
        }
    }
}
