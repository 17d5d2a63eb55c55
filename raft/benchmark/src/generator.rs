//! Keeps up a load and records the replies, on a single thread that waits for its sockets.
//!
//! **Closed loop**: a connection sends its next request when one is answered, so that a slow server
//! receives fewer. **Open loop**: requests are due at a fixed rate, whatever the servers do. A
//! request that finds no connection free waits, and its latency counts from when it was *due*: if a
//! server stalls, this shows in all requests that were due meanwhile.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use console::exit::{self, Failure};
use mio::event::Event;
use mio::{Events, Interest, Poll, Token};

use crate::connection::{Connection, ConnectionLost};
use crate::machine::{OtherProcessTimes, Reading};
use crate::open_files;
use crate::options::Load;
use crate::os::Timer;
use crate::requests::Requests;
use crate::results::LoadResults;

/// Time limit for a server to accept a connection.
const CONNECT: Duration = Duration::from_secs(5);
/// Time to wait for missing replies after the end. Nodes reply within 2.5 s.
const GRACE: Duration = Duration::from_secs(4);
/// Time that a load runs before something happens to the servers, and after they have recovered.
const AROUND: Duration = Duration::from_millis(100);
/// Maximum interval between two checks whether to stop.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Maximum size of one read, in bytes.
const BUFFER: usize = 64 << 10;
/// Token of the timer of an open loop. Connections have the tokens from 0.
const TIMER: Token = Token(usize::MAX);

/// Connects, keeps up the load for its time, and returns the results. Fails if a server cannot be
/// reached. Connections that are lost later are among the results.
pub fn run(load: &Load) -> Result<LoadResults, Failure> {
    run_until(load, &AtomicBool::new(false))
}

/// Like [`run`], but ends early soon after `stop` is set.
pub fn run_until(load: &Load, stop: &AtomicBool) -> Result<LoadResults, Failure> {
    let mut generator = Generator::new(load)?;
    generator.run(stop).map_err(failed)?;
    Ok(generator.results)
}

fn failed(error: io::Error) -> Failure {
    Failure::new(exit::FAILED, format!("the load generator stopped: {error}"))
}

/// A load with open connections.
#[derive(Debug)]
pub struct Generator {
    load: Load,
    began: Instant,
    requests: Requests,
    /// The connections. `None` if one was lost.
    connections: Vec<Option<Connection>>,
    /// Indexes of the connections with room for another request, the one that has been free longest
    /// first.
    free: VecDeque<usize>,
    /// Indexes of the connections that may have requests to send.
    filled: Vec<usize>,
    /// Number of connections that are not lost.
    alive: usize,
    /// Number of requests so far.
    issued: u64,
    timer: Timer,
    /// Time to which `timer` was last set, in nanoseconds since `began`.
    timer_at: u64,
    poll: Poll,
    buffer: Box<[u8]>,
    results: LoadResults,
}

impl Generator {
    /// Opens the connections, distributed evenly over the addresses.
    pub fn new(load: &Load) -> Result<Generator, Failure> {
        open_files::raise_limit(load.clients, || format!("--clients {}", load.clients))?;
        let requests = Requests::new(load);
        let poll = Poll::new().map_err(failed)?;
        let mut connections = Vec::with_capacity(load.clients);
        for (address, number) in load.addresses.iter().cycle().zip(0..load.clients) {
            let mut connection = Connection::open(*address, load.pipeline, &requests, CONNECT)
                .map_err(|error| unreachable(load, *address, &error))?;
            let both = Interest::READABLE | Interest::WRITABLE;
            let registered = poll.registry().register(&mut connection.stream, Token(number), both);
            registered.map_err(failed)?;
            connections.push(Some(connection));
        }
        let timer = Timer::new(&poll, TIMER).map_err(failed)?;
        Ok(Generator {
            load: load.clone(),
            began: Instant::now(),
            requests,
            connections,
            free: (0..load.clients).collect(),
            filled: Vec::new(),
            alive: load.clients,
            issued: 0,
            timer,
            timer_at: u64::MAX,
            poll,
            buffer: vec![0; BUFFER].into_boxed_slice(),
            results: LoadResults::default(),
        })
    }

    /// Keeps up the load while `strike` does something to the servers. Returns how long it took
    /// from then until a request succeeded that was due later, or `None` if none does within
    /// `timeout`. The results also have what became of all others.
    pub fn measure_outage(
        mut self,
        strike: impl FnOnce() -> anyhow::Result<()>,
        timeout: Duration,
    ) -> anyhow::Result<(Option<Duration>, LoadResults)> {
        self.began = Instant::now();
        self.keep_up(nanos(AROUND), |_| false)?;
        let struck = self.now();
        strike()?;
        let begin = self.now();
        self.results.window = begin..begin + nanos(timeout);
        // A request that was given up has a latency, too.
        let is_over = |results: &LoadResults| results.latencies.len() > results.unanswered;
        self.keep_up(self.results.window.end, is_over)?;
        let after = Duration::from_nanos(self.now() - struck);
        let succeeded = is_over(&self.results).then_some(after);
        self.results.window.end = self.now() + nanos(AROUND);
        self.keep_up(self.results.window.end, |_| false)?;
        self.finish()?;
        Ok((succeeded, self.results))
    }

    fn run(&mut self, stop: &AtomicBool) -> io::Result<()> {
        let processes = &self.load.processes.clone();
        let is_stopped = |_: &LoadResults| stop.load(Ordering::Relaxed);
        self.began = Instant::now();
        self.keep_up(nanos(self.load.warm_up()), is_stopped)?;
        let others = OtherProcessTimes::take(processes);
        let reading = Reading::take(processes)?;
        let begin = self.now();
        self.results.window = begin..begin + nanos(self.load.time);
        // Short work beside the load can end before the first reply.
        let timeout = self.results.window.end.min(begin + nanos(GRACE));
        self.keep_up(timeout, |results| results.operations > 0)?;
        self.keep_up(self.results.window.end, is_stopped)?;
        self.results.window.end = self.now().min(self.results.window.end);
        let reading_at_end = Reading::take(processes)?;
        self.results.time = Duration::from_nanos(self.results.window.end - begin);
        self.finish()?;
        let others = OtherProcessTimes::take(processes).since(&others);
        self.results.usage = Some(reading_at_end.since(&reading, others));
        Ok(())
    }

    fn now(&self) -> u64 {
        nanos(self.began.elapsed())
    }

    /// Keeps up the load until `end`, or until `is_done` is true or all connections are lost.
    fn keep_up(&mut self, end: u64, is_done: impl Fn(&LoadResults) -> bool) -> io::Result<()> {
        let mut events = Events::with_capacity(1_024);
        loop {
            let now = self.now();
            if now >= end || self.alive == 0 || is_done(&self.results) {
                return Ok(());
            }
            self.issue(now);
            self.wait(&mut events, (end - now).min(nanos(POLL_INTERVAL)))?;
        }
    }

    /// Waits for missing replies, and sends requests that were due but found no connection free.
    /// Gives up what is still unanswered after [`GRACE`].
    fn finish(&mut self) -> io::Result<()> {
        let end = self.results.window.end;
        let is_owed = |generator: &Generator| generator.next_due(end) < end;
        let mut events = Events::with_capacity(1_024);
        loop {
            let now = self.now();
            self.issue(now);
            let waits = self.connections.iter().flatten().any(|one| one.unanswered().len() > 0);
            if now >= end + nanos(GRACE) || self.alive == 0 || !(waits || is_owed(self)) {
                break;
            }
            self.wait(&mut events, end + nanos(GRACE) - now)?;
        }
        let now = self.now();
        for due in self.connections.iter().flatten().flat_map(Connection::unanswered) {
            self.results.record_unanswered(due, now);
        }
        while is_owed(self) {
            self.results.record_unanswered(self.next_due(end), now);
            self.issued += 1;
        }
        Ok(())
    }

    /// Waits for events for at most this many nanoseconds, and handles them.
    fn wait(&mut self, events: &mut Events, most: u64) -> io::Result<()> {
        match self.poll.poll(events, Some(self.timer.timeout(Duration::from_nanos(most)))) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Ok(()),
            polled => polled?,
        }
        events.iter().filter(|event| event.token() != TIMER).for_each(|event| self.on_event(event));
        Ok(())
    }

    fn on_event(&mut self, event: &Event) {
        let number = event.token().0;
        let Some(connection) = &mut self.connections[number] else { return };
        let mut read_at = None;
        let (results, began) = (&mut self.results, self.began);
        let read = connection.read(&mut self.buffer, |due, outcome| {
            let now = *read_at.get_or_insert_with(|| nanos(began.elapsed()));
            results.record_reply(due, now, outcome);
        });
        match read {
            Ok(()) => {
                self.filled.push(number); // the socket may accept the rest now
                self.issue(read_at.unwrap_or_else(|| self.now()));
            }
            Err(lost) => self.lose(number, &lost),
        }
    }

    /// Returns when the next request is due. In a closed loop, that is always now.
    fn next_due(&self, now: u64) -> u64 {
        self.load.rate.map_or(now, |rate| (self.issued as f64 * (1e9 / rate)) as u64)
    }

    /// Sends the requests that are due, on the free connections in turn, and sets the timer for the
    /// next one.
    fn issue(&mut self, now: u64) {
        loop {
            while let Some(number) = self.free.front().copied() {
                let due = self.next_due(now);
                if due >= self.results.window.end {
                    break;
                }
                if due > now {
                    self.set_timer(due, now);
                    break;
                }
                self.free.pop_front();
                let Some(connection) = &mut self.connections[number] else { continue };
                connection.add(&mut self.requests, due);
                connection.is_free = connection.has_room(&self.requests);
                self.free.extend(connection.is_free.then_some(number));
                self.filled.push(number);
                self.issued += 1;
            }
            let Some(number) = self.filled.pop() else { return };
            let Some(connection) = &mut self.connections[number] else { continue };
            if let Err(lost) = connection.flush() {
                self.lose(number, &lost);
            } else if !connection.is_free && connection.has_room(&self.requests) {
                connection.is_free = true;
                self.free.push_back(number);
            }
        }
    }

    fn set_timer(&mut self, at: u64, now: u64) {
        if at == self.timer_at {
            return;
        }
        self.timer_at = at;
        self.timer.set(Duration::from_nanos(at - now));
    }

    fn lose(&mut self, number: usize, lost: &ConnectionLost) {
        let Some(mut connection) = self.connections[number].take() else { return };
        let now = self.now();
        for due in connection.unanswered() {
            self.results.record_unanswered(due, now);
        }
        // An error does not matter: the socket is closed on return, which deregisters it, too.
        let _ = self.poll.registry().deregister(&mut connection.stream);
        self.results.record_lost_connection(&lost.0);
        self.alive -= 1;
    }
}

fn unreachable(load: &Load, address: SocketAddr, error: &io::Error) -> Failure {
    let mut text = format!("{address}: {}", client::reason(error));
    if error.kind() == io::ErrorKind::AddrNotAvailable {
        let clients = load.clients;
        text.push_str(&format!(
            "; {clients} connections need that many local ports per address in --at: use fewer \
             clients, or more addresses"
        ));
    }
    Failure::new(exit::UNAVAILABLE, text)
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
