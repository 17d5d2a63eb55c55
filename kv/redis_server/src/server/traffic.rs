//! Remembers for each of the last seconds the slowest command, the largest value, the hottest key and
//! the busiest client.

use std::cell::RefMut;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use admin::protocol::traffic::{BusyClient, KEPT_SECONDS, LargeValues};
use admin::server::record::ClientLatency;
use messages::Level;
use states::{Micros, Time};
use store::arguments::Arguments;
use store::events::command_timer::SlowCommand;
use store::events::hot_keys::{MAX_NAME, Usage};
use store::rows;

use super::RedisServer;
use super::client_list::Client;
use super::runtime_config::{SLOWLOG_LENGTH, SLOWLOG_THRESHOLD};
use super::slowlog::{HeavyCommands, Sender, SlowLog};

/// Size from which a request can be slow although its command is quick, in bytes.
pub const LARGE_VALUE_BYTES: usize = 64 << 10;
/// Commands that take at least this many microseconds are timed even if the slow log's threshold is
/// higher.
const ALWAYS_TIMED_MICROS: u64 = 10_000;
/// Number of bytes of traffic that count as much as one command when clients are ranked.
const BYTES_PER_COMMAND: u64 = 256;

/// The traffic of one second.
#[derive(Default)]
pub struct Sample {
    pub ended: Time,
    pub span: Micros,
    pub commands: u64,
    pub accesses: u64,
    pub key: Option<Usage>,
    pub client: Option<BusyClient>,
    pub heavy: HeavyCommands,
    pub large: Option<LargeTraffic>,
}

/// The large requests and replies of a second.
#[derive(Default)]
pub struct LargeTraffic {
    pub values: LargeValues,
    /// The first key of the request with the largest size or reply.
    pub key: Option<Box<[u8]>>,
}

/// The traffic samples of the last seconds, newest first.
pub type Samples = VecDeque<Sample>;

impl RedisServer {
    /// Returns how long clients have waited since the last call.
    pub fn take_client_latency(&self) -> ClientLatency {
        self.client_latency.take()
    }

    /// Sets when the thread should next poll its sockets. Requests that are read later count as
    /// having waited since then.
    pub fn expect_poll_by(&self, due: Time) {
        self.poll_due.set(due);
    }

    /// Records a request that reaches [`LARGE_VALUE_BYTES`], or whose reply of `sent` bytes does.
    /// `name` is the executed command, and `is_for_store` says whether the store executes it.
    #[cold]
    pub(crate) fn record_large_value(
        &self,
        client: &Client,
        name: Option<&str>,
        is_for_store: bool,
        request: &[u8],
        sent: usize,
    ) {
        if client.is_replica_or_tool() {
            return;
        }
        let mut large = self.large.borrow_mut();
        let LargeTraffic { values, key } = large.get_or_insert_default();
        values.received += request.len() as u64;
        values.sent += sent as u64;
        let size = request.len().max(sent) as u64;
        if size > values.largest {
            let found = is_for_store
                .then(|| rows::resolve(Arguments::decode_unchecked(request), Level::NEWEST));
            let first = found.and_then(Result::ok).and_then(|(row, it)| row.keys.named(it).next());
            *key = first.filter(|name| name.len() <= MAX_NAME).map(Box::from);
            name.unwrap_or("multi").clone_into(&mut values.command);
            (values.largest, values.client) = (size, Some(client.sender().label()));
        }
    }

    /// Returns the execution time from which a command is logged. At 0, connections log all
    /// requests instead.
    pub(crate) fn slow_threshold(&self) -> u64 {
        match self.runtime_config.get(SLOWLOG_THRESHOLD) {
            threshold @ 1.. => threshold.unsigned_abs(),
            _ => u64::MAX,
        }
    }

    /// Returns the slow log, with all that the store has timed so far.
    pub(crate) fn slowlog(&self) -> RefMut<'_, SlowLog> {
        let (mut log, threshold) = (self.slowlog.borrow_mut(), self.slow_threshold());
        if let Some(stopwatch) = self.shared_hub.as_ref().map(|it| it.events.command_timer()) {
            stopwatch.set_threshold(threshold.min(ALWAYS_TIMED_MICROS));
            for command in stopwatch.take() {
                let capacity = (command.took >= threshold).then(|| self.slowlog_capacity());
                let at = self.unix_seconds() - command.ended.elapsed().as_secs() as i64;
                log.add(command, at, None, capacity);
            }
        }
        log
    }

    /// Logs a command that a connection has timed.
    pub(crate) fn log_slow(&self, command: SlowCommand, sender: Sender) {
        self.slowlog().add(
            command,
            self.unix_seconds(),
            Some(sender),
            Some(self.slowlog_capacity()),
        );
    }

    fn slowlog_capacity(&self) -> usize {
        self.runtime_config.get(SLOWLOG_LENGTH) as usize
    }

    /// Completes the traffic sample of the second that has just ended. The first call makes the
    /// store start measuring.
    pub(crate) fn sample_traffic(&self, ended: Time) {
        let mut samples = self.traffic.borrow_mut();
        let span = ended - samples.front().map_or(self.started, |last| last.ended);
        let (commands, client) = busiest(&self.clients.all());
        let keys = self.shared_hub.as_ref().map(|it| it.events.hot_keys().end_second());
        let (accesses, key) = keys.unwrap_or_default();
        let heavy = std::mem::take(&mut self.slowlog().heavy);
        let large = self.large.take();
        samples.truncate(KEPT_SECONDS - 1);
        samples.push_front(Sample { ended, span, commands, accesses, key, client, heavy, large });
    }
}

/// Takes the new traffic of all connections. Returns their commands, and the busiest client.
fn busiest(clients: &[Rc<Client>]) -> (u64, Option<BusyClient>) {
    let weight = |it: &BusyClient| it.commands * BYTES_PER_COMMAND + it.received + it.sent;
    let names = Vec::from_iter(clients.iter().map(|client| client.name.borrow()));
    let (mut commands, mut groups) = (0, BTreeMap::new());
    for (client, name) in clients.iter().zip(&names) {
        let new = client.traffic.borrow_mut().take_since_last_sample();
        commands += new.commands;
        if new.commands == 0 || client.is_replica_or_tool() {
            continue;
        }
        let group = (client.login.peer_address.map(|it| it.ip()), name.as_str(), new.pipelines());
        let (sum, first, most) = groups.entry(group).or_insert((BusyClient::default(), client, 0));
        sum.add(&new);
        if weight(&new) > *most {
            (*first, *most) = (client, weight(&new));
        }
    }
    let busiest = groups.into_values().max_by_key(|(sum, ..)| weight(sum));
    (
        commands,
        busiest.map(|(sum, it, _)| BusyClient {
            id: it.id,
            label: Some(it.sender().label()),
            ..sum
        }),
    )
}
