//! Reports the progress of replication on stderr: events as lines, and the state as a line that is
//! updated in place on a terminal, and repeated periodically in a log.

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
use super::lag::{Lag, format_duration};
use super::position::Position;
use super::spool::Spool;
use crate::source_server::Server;

/// Time between two checks of the state.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Interval between status lines in a log: while catching up, and once caught up.
const LOG_INTERVALS: [Duration; 2] = [Duration::from_secs(5), Duration::from_secs(60)];
/// After this time, a log gets status lines only at the longer of the `LOG_INTERVALS`.
const VERBOSE_PERIOD: Duration = Duration::from_secs(600);
/// Interval at which the master is asked for its offset.
const OFFSET_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A handle through which all threads report progress.
#[derive(Clone, Default)]
pub struct Reporter(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    line: Progress,
    is_over: bool,
    work: Weak<StepProgress>,
    stream: Weak<Spool>,
    lag: Lag,
    writes: u64,
    dropped: u64,
    /// The replication ID and offset that the master last reported.
    master: Option<(String, u64)>,
    must_withhold_ack: bool,
    /// When the master last reported them, unless it is a replica that has lost its own master.
    confirmed: Option<Instant>,
    /// Since when the master has not been sending, and why.
    problem: Option<(Instant, String)>,
}

/// The progress of a step that processes a full copy. It is shown until it is dropped.
pub struct StepProgress {
    name: &'static str,
    began: Instant,
    done: AtomicU64,
    size: Option<u64>,
}

/// A reader that adds the bytes read to a step's progress.
pub struct CountingReader<'a, R>(&'a StepProgress, R);

impl Reporter {
    /// Starts the threads, which run until the process ends.
    pub fn start(server: &Server) -> Reporter {
        let report = Reporter::default();
        let (quote_word, told, server) = (report.clone(), report.clone(), server.clone());
        thread::spawn(move || quote_word.show());
        thread::spawn(move || {
            loop {
                let _ = told.watch_master(&server); // the receiver reports any failure
                thread::sleep(OFFSET_POLL_INTERVAL);
            }
        });
        report
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("a panic ends the process")
    }

    pub fn print(&self, line: impl AsRef<str>) {
        self.state().say(line.as_ref());
    }

    /// Clears the status line, and stops all further output.
    pub fn end(&self) {
        let mut state = self.state();
        (state.line, state.is_over) = (Progress::default(), true);
    }

    /// Records why the master is not sending, or with `None` that it is sending again.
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

    pub fn begin(&self, name: &'static str, size: Option<u64>) -> Arc<StepProgress> {
        let work =
            Arc::new(StepProgress { name, began: Instant::now(), done: AtomicU64::new(0), size });
        self.state().work = Arc::downgrade(&work);
        work
    }

    /// Starts to report the lag of this stream.
    pub fn track_stream(&self, spool: &Arc<Spool>) {
        let mut state = self.state();
        (state.stream, state.lag) = (Arc::downgrade(spool), Lag::default());
        (state.writes, state.dropped) = (0, 0);
    }

    /// Records how many commands of the stream were fed, and how many were dropped.
    pub fn count(&self, writes: u64, dropped: u64) {
        let mut state = self.state();
        if state.dropped == 0 && dropped > 0 {
            state.say("skipping some replicated commands, as --drop allows");
        }
        (state.writes, state.dropped) = (writes, dropped);
    }

    /// Returns what [`failover::must_withhold_ack`] has last found.
    pub fn must_withhold_ack(&self) -> bool {
        self.state().must_withhold_ack
    }

    /// Returns whether the master has recently confirmed that its stream ends at this position.
    pub fn is_current(&self, Position { id, offset, .. }: &Position) -> bool {
        let state = self.state();
        state.confirmed.is_some_and(|at| at.elapsed() < 2 * OFFSET_POLL_INTERVAL)
            && state.master.as_ref().is_some_and(|told| (&told.0, told.1) == (id, *offset))
    }

    /// Polls the master's offset, since data that has not arrived yet also counts as lag. Also
    /// guards against failovers.
    fn watch_master(&self, server: &Server) -> Result<(), Failure> {
        let mut client = server.connect()?;
        loop {
            let info = server.info(&mut client, "default")?;
            self.state().must_withhold_ack = failover::must_withhold_ack(&info);
            if let Some(warning) = failover::abort_if_chosen(server, &mut client, &info)? {
                self.print(warning);
            }
            let id = info.text("master_replid").map(str::to_owned);
            let mut state = self.state();
            state.master = id.zip(info.number("master_repl_offset"));
            state.confirmed = (info.text("master_link_status") != Some("down")).then(Instant::now);
            drop(state);
            thread::sleep(OFFSET_POLL_INTERVAL);
        }
    }

    /// Keeps the status line or the log up to date. Never returns.
    fn show(&self) {
        let (is_terminal, began) = (io::stderr().is_terminal(), Instant::now());
        let (mut logged, mut was_caught_up) = (Instant::now(), false);
        loop {
            thread::sleep(POLL_INTERVAL);
            let mut state = self.state();
            let Some((mut text, is_caught_up)) = state.sample() else { continue };
            if state.stream.upgrade().is_some_and(|spool| spool.is_full()) {
                text += "; --spool-limit is reached";
            }
            let is_news = is_caught_up != was_caught_up
                || !is_caught_up && logged.elapsed() > LOG_INTERVALS[0];
            if is_terminal {
                state.line.begin(&text);
            } else if logged.elapsed() > LOG_INTERVALS[1]
                || is_news && began.elapsed() < VERBOSE_PERIOD
            {
                state.say(&text);
                logged = Instant::now();
            }
            was_caught_up = is_caught_up;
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

    /// Takes a sample. Returns a description of the state, and whether the cluster has caught up.
    fn sample(&mut self) -> Option<(String, bool)> {
        if self.is_over {
            return None;
        }
        let now = Instant::now();
        let progress = self.stream.upgrade().map(|spool| spool.progress());
        if let Some(progress) = &progress {
            let told = self.master.as_ref().filter(|(id, _)| *id == progress.id);
            let sent = told.map_or(0, |(_, offset)| *offset).max(progress.received);
            self.lag.record(now, sent, progress.committed, self.writes);
        }
        if let Some(work) = self.work.upgrade() {
            return Some((work.text(work.began.elapsed()), false));
        }
        if let Some((since, _)) = self.problem {
            return Some((
                format!("no connection to the old server for {}", format_duration(now - since)),
                false,
            ));
        }
        progress?.committed?;
        let (mut text, is_caught_up) = self.lag.text()?;
        if self.dropped > 0 {
            text += &format!("; {} skipped", self.dropped);
        }
        Some((text, is_caught_up))
    }
}

impl StepProgress {
    pub fn done(&self) -> u64 {
        self.done.load(Ordering::Relaxed)
    }

    pub fn counting<R>(&self, input: R) -> CountingReader<'_, R> {
        CountingReader(self, input)
    }

    fn text(&self, spent: Duration) -> String {
        let (name, done) = (self.name, self.done());
        match self.size {
            _ if done == 0 => format!("{name}, for {}", format_duration(spent)),
            None => format!("{name}: {}", rounded_size(done)),
            Some(size) => {
                let left = spent.mul_f64(size.saturating_sub(done) as f64 / done as f64);
                let (done, size) = (rounded_size(done), rounded_size(size));
                format!("{name}: {done} of {size}, about {} left", format_duration(left))
            }
        }
    }
}

impl<R: Read> Read for CountingReader<'_, R> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let length = self.1.read(bytes)?;
        self.0.done.fetch_add(length as u64, Ordering::Relaxed);
        Ok(length)
    }
}
