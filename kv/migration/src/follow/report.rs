//! Tells how far following is, on stderr: events as lines, and the state as a line that is renewed
//! on a terminal, and repeated now and then in a log.

use std::io::{self, IsTerminal, Read};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::thread;
use std::time::{Duration, Instant};

use console::exit::Failure;
use console::logging;
use console::progress::Progress;
use console::units::rounded_size;

use super::failover;
use super::lag::{Lag, span};
use super::position::Position;
use super::spool::Spool;
use crate::source_server::Server;

/// Time between two checks of the state.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Time between two lines of a log, and the same when there is nothing to wait for.
const LOG: [Duration; 2] = [Duration::from_secs(5), Duration::from_secs(60)];
/// After this time, a log gets the state only at the longer of these intervals.
const ATTENDED: Duration = Duration::from_secs(600);
/// Time between two questions for the master's offset.
const ASK: Duration = Duration::from_secs(1);

/// What all threads tell to.
#[derive(Clone, Default)]
pub struct Report(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    line: Progress,
    is_over: bool,
    work: Weak<Work>,
    stream: Weak<Spool>,
    lag: Lag,
    writes: u64,
    dropped: u64,
    /// The master's id and offset, as it has told them.
    master: Option<(String, u64)>,
    must_yield: bool,
    /// When it has told them, unless it is a replica that has lost its own master.
    confirmed: Option<Instant>,
    /// Since when the master does not send, and why.
    problem: Option<(Instant, String)>,
}

/// A step that takes a copy byte by byte. It is shown until it is dropped.
pub struct Work {
    name: &'static str,
    began: Instant,
    done: AtomicU64,
    size: Option<u64>,
}

/// A reader whose bytes count as done.
pub struct Counting<'a, R>(&'a Work, R);

impl Report {
    /// Starts the threads, which run until the process ends.
    pub fn start(server: &Server) -> Report {
        let report = Report::default();
        let (shown, told, server) = (report.clone(), report.clone(), server.clone());
        thread::spawn(move || shown.show());
        thread::spawn(move || {
            loop {
                let _ = told.watch(&server); // the receiver tells what is wrong
                thread::sleep(ASK);
            }
        });
        report
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("a panic ends the process")
    }

    pub fn say(&self, line: impl AsRef<str>) {
        self.state().say(line.as_ref());
    }

    /// Removes the line, and tells nothing more.
    pub fn end(&self) {
        let mut state = self.state();
        (state.line, state.is_over) = (Progress::default(), true);
    }

    /// Notes why the master does not send, or that it does.
    pub fn note_problem(&self, reason: Option<String>) {
        let mut state = self.state();
        let (since, before) = state.problem.take().unzip();
        if let Some(reason) = reason {
            if before.as_ref() != Some(&reason) {
                state.say(&format!("{reason}; retrying"));
            }
            state.problem = Some((since.unwrap_or_else(Instant::now), reason));
        }
    }

    pub fn begin(&self, name: &'static str, size: Option<u64>) -> Arc<Work> {
        let work = Arc::new(Work { name, began: Instant::now(), done: AtomicU64::new(0), size });
        self.state().work = Arc::downgrade(&work);
        work
    }

    /// Shows how far this stream is committed.
    pub fn follow(&self, spool: &Arc<Spool>) {
        let mut state = self.state();
        (state.stream, state.lag) = (Arc::downgrade(spool), Lag::default());
        (state.writes, state.dropped) = (0, 0);
    }

    /// Notes how many commands of the stream were handed on, and how many dropped.
    pub fn count(&self, writes: u64, dropped: u64) {
        let mut state = self.state();
        if state.dropped == 0 && dropped > 0 {
            state.say("skipping some replicated commands, as --drop allows");
        }
        (state.writes, state.dropped) = (writes, dropped);
    }

    /// Returns what [`failover::must_yield`] has last found.
    pub fn must_yield(&self) -> bool {
        self.state().must_yield
    }

    /// Returns whether the master has just said that its stream ends here.
    pub fn is_current(&self, Position { id, offset, .. }: &Position) -> bool {
        let state = self.state();
        state.confirmed.is_some_and(|at| at.elapsed() < 2 * ASK)
            && state.master.as_ref().is_some_and(|told| (&told.0, told.1) == (id, *offset))
    }

    /// What has not arrived counts for the lag, too.
    fn watch(&self, server: &Server) -> Result<(), Failure> {
        let mut client = server.connect()?;
        loop {
            let info = server.info(&mut client, "default")?;
            self.state().must_yield = failover::must_yield(&info);
            if let Some(warning) = failover::abort_if_chosen(server, &mut client, &info)? {
                self.say(warning);
            }
            let id = info.text("master_replid").map(str::to_owned);
            let mut state = self.state();
            state.master = id.zip(info.number("master_repl_offset"));
            state.confirmed = (info.text("master_link_status") != Some("down")).then(Instant::now);
            drop(state);
            thread::sleep(ASK);
        }
    }

    fn show(&self) {
        let (is_terminal, began) = (io::stderr().is_terminal(), Instant::now());
        let (mut logged, mut was_level) = (Instant::now(), false);
        loop {
            thread::sleep(POLL_INTERVAL);
            let mut state = self.state();
            let Some((mut text, is_level)) = state.look() else { continue };
            if state.stream.upgrade().is_some_and(|spool| spool.is_full()) {
                text += "; --spool-limit is reached";
            }
            let is_news = is_level != was_level || !is_level && logged.elapsed() > LOG[0];
            if is_terminal {
                state.line.begin(&text);
            } else if logged.elapsed() > LOG[1] || is_news && began.elapsed() < ATTENDED {
                state.say(&text);
                logged = Instant::now();
            }
            was_level = is_level;
        }
    }
}

impl State {
    fn say(&mut self, line: &str) {
        if !self.is_over {
            self.line = Progress::default();
            logging::say(line);
        }
    }

    /// Returns the state in words, and whether following has caught up.
    fn look(&mut self) -> Option<(String, bool)> {
        if self.is_over {
            return None;
        }
        let now = Instant::now();
        let reach = self.stream.upgrade().map(|spool| spool.reach());
        if let Some(reach) = &reach {
            let told = self.master.as_ref().filter(|(id, _)| *id == reach.id);
            let sent = told.map_or(0, |(_, offset)| *offset).max(reach.received);
            self.lag.note(now, sent, reach.committed, self.writes);
        }
        if let Some(work) = self.work.upgrade() {
            return Some((work.text(work.began.elapsed()), false));
        }
        if let Some((since, _)) = self.problem {
            return Some((
                format!("no connection to the old server for {}", span(now - since)),
                false,
            ));
        }
        reach?.committed?;
        let (mut text, is_level) = self.lag.text()?;
        if self.dropped > 0 {
            text += &format!("; {} skipped", self.dropped);
        }
        Some((text, is_level))
    }
}

impl Work {
    pub fn done(&self) -> u64 {
        self.done.load(Ordering::Relaxed)
    }

    pub fn counting<R>(&self, input: R) -> Counting<'_, R> {
        Counting(self, input)
    }

    fn text(&self, spent: Duration) -> String {
        let (name, done) = (self.name, self.done());
        match self.size {
            _ if done == 0 => format!("{name}, for {}", span(spent)),
            None => format!("{name}: {}", rounded_size(done)),
            Some(size) => {
                let left = spent.mul_f64(size.saturating_sub(done) as f64 / done as f64);
                let (done, size) = (rounded_size(done), rounded_size(size));
                format!("{name}: {done} of {size}, about {} left", span(left))
            }
        }
    }
}

impl<R: Read> Read for Counting<'_, R> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let length = self.1.read(bytes)?;
        self.0.done.fetch_add(length as u64, Ordering::Relaxed);
        Ok(length)
    }
}
