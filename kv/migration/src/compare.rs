//! Compares two servers key by key, using ordinary reads: types, contents, expiry times, streams
//! with their groups, and functions. Must never compare bytes that may differ for equal data, such
//! as those of `DUMP`, and never change anything, as even `PFCOUNT` would.

mod key_check;
mod members;
mod streams;

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::time::Instant;

use client::{Client, Reply};
use console::text;
use store::scope::DATABASES;

use self::key_check::{CompareRules, KeyCheck, Step};
use crate::quoting::quote_word;
use crate::requests::{self, Request, Scan, bytes, field, items, request};

/// Estimated size of the replies that one server is asked for at a time.
const ROUND_TRIP_BYTES: usize = 8 << 20;
/// Number of differences at which a comparison ends.
pub(crate) const MAX_DIFFERENCES: usize = 1000;
/// The errors that indicate that a key has changed between two requests.
const KEY_CHANGED_ERRORS: [&str; 3] = ["WRONGTYPE", "NOGROUP", "ERR no such key"];

/// A key's database and name.
pub(crate) type Key = (u8, Vec<u8>);

/// A difference between two servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The database and name of the key, or `None` for a function library.
    pub key: Option<(u8, Vec<u8>)>,
    what: String,
}

/// The result of a comparison.
#[derive(Debug, Default)]
pub struct DataComparison {
    /// The number of keys that were compared.
    pub keys: u64,
    /// The differences found, up to about a thousand.
    pub differences: Vec<Difference>,
}

/// The result of comparing some keys. Keys that are not listed are equal.
#[derive(Default)]
pub(crate) struct Findings {
    pub differences: Vec<Difference>,
    /// Large keys that were equal as far as they could be compared in time.
    pub unfinished: Vec<Key>,
}

/// How the second server got its data.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum DataOrigin {
    Copy,
    /// Through a master's replication stream, which omits some effects of consumer group reads.
    Replica,
}

/// Connections to the two servers that are compared.
pub(crate) struct ServerPair<'a> {
    pub clients: [&'a mut Client; 2],
    rules: CompareRules,
    /// The selected database, and whether each server has it.
    selected: Option<(u8, [bool; 2])>,
}

/// A scan of one database on both servers.
pub(crate) struct DatabaseScan {
    database: u8,
    scans: [Scan; 2],
}

/// Compares two servers that nobody writes to. Afterwards, any database may be selected on the
/// connections.
pub fn compare_servers(first: &mut Client, second: &mut Client) -> anyhow::Result<DataComparison> {
    ServerPair::new([first, second], DataOrigin::Copy)?.compare_all(|_| true, |_| Ok(()))
}

impl Findings {
    fn note(&mut self, key: Key, what: String) {
        self.differences.push(Difference { key: Some(key), what });
    }
}

impl DatabaseScan {
    pub fn new(database: u8) -> DatabaseScan {
        DatabaseScan { database, scans: [Scan::new(), Scan::new()] }
    }

    /// Returns the next keys: first those of the first server, then those that only the second has.
    pub fn next_keys(&mut self, pair: &mut ServerPair) -> anyhow::Result<Option<Vec<Key>>> {
        let has = pair.select(self.database)?;
        let describe_key =
            |keys: Vec<Vec<u8>>| keys.into_iter().map(|key| (self.database, key)).collect();
        if has[0]
            && let Some(keys) = self.scans[0].next_keys(pair.clients[0])?
        {
            return Ok(Some(describe_key(keys)));
        }
        if has[1]
            && let Some(mut keys) = self.scans[1].next_keys(pair.clients[1])?
        {
            if has[0] {
                let requests = Vec::from_iter(keys.iter().map(|key| request!["EXISTS", key]));
                let mut found = requests::ask_all(pair.clients[0], &requests)?.into_iter();
                keys.retain(|_| found.next() == Some(Reply::Integer(0)));
            }
            return Ok(Some(describe_key(keys)));
        }
        Ok(None)
    }
}

impl<'a> ServerPair<'a> {
    pub fn new(
        mut clients: [&'a mut Client; 2],
        origin: DataOrigin,
    ) -> anyhow::Result<ServerPair<'a>> {
        let rules = CompareRules::find(&mut clients, origin)?;
        Ok(ServerPair { clients, rules, selected: None })
    }

    /// Compares all `wanted` keys of two servers that take no writes. Reports the number of keys so
    /// far after each step.
    pub fn compare_all(
        &mut self,
        wanted: impl Fn(&[u8]) -> bool,
        mut report_progress: impl FnMut(u64) -> anyhow::Result<()>,
    ) -> anyhow::Result<DataComparison> {
        let mut outcome = DataComparison { keys: 0, differences: self.compare_functions()? };
        for mut walk in (0..DATABASES).map(DatabaseScan::new) {
            while outcome.differences.len() < MAX_DIFFERENCES
                && let Some(mut keys) = walk.next_keys(self)?
            {
                keys.retain(|(_, name)| wanted(name));
                outcome.keys += keys.len() as u64;
                let suspects = self.compare_keys(keys, None, || Ok(()))?.differences;
                // A key may have expired between two requests.
                let suspects = Vec::from_iter(suspects.into_iter().filter_map(|it| it.key));
                outcome
                    .differences
                    .extend(self.compare_keys(suspects, None, || Ok(()))?.differences);
                report_progress(outcome.keys)?;
            }
        }
        Ok(outcome)
    }

    /// Compares the libraries of functions.
    pub fn compare_functions(&mut self) -> anyhow::Result<Vec<Difference>> {
        let mut codes = BTreeMap::<Vec<u8>, [Option<Reply>; 2]>::new();
        for (side, client) in self.clients.iter_mut().enumerate() {
            let list = requests::ask_if_known(client, request!["FUNCTION", "LIST", "WITHCODE"])?;
            for library in list.iter().flat_map(items) {
                let name = field(library, "library_name").map(bytes).unwrap_or_default();
                codes.entry(name.to_vec()).or_default()[side] =
                    field(library, "library_code").cloned();
            }
        }
        let differing = codes.into_iter().filter(|(_, [one, other])| one != other);
        let described = differing.map(|(name, codes)| {
            let how = match codes.iter().position(Option::is_none) {
                Some(side) => self.rules.missing_at("it", side),
                None => "its code differs".to_owned(),
            };
            Difference { key: None, what: format!("library {}: {how}", text::quoted(&name)) }
        });
        Ok(described.collect())
    }

    /// Compares keys, which should be sorted by database. After `until`, only the first chunk of
    /// each large key is compared. Calls `between` after each round trip.
    pub fn compare_keys(
        &mut self,
        keys: Vec<Key>,
        until: Option<Instant>,
        mut between: impl FnMut() -> anyhow::Result<()>,
    ) -> anyhow::Result<Findings> {
        let mut findings = Findings::default();
        for keys in keys.chunk_by(|one, next| one.0 == next.0) {
            let database = keys[0].0;
            if let Some(side) = self.select(database)?.iter().position(|has| !has) {
                let what = format!("{} has no such database", self.clients[side].address());
                keys.iter().for_each(|key| findings.note(key.clone(), what.clone()));
                continue;
            }
            let mut checks = VecDeque::from_iter(keys.iter().map(|(_, name)| KeyCheck::new(name)));
            while !checks.is_empty() {
                // Continue started checks first, so that few of them hold data at once.
                for (check, step) in self.advance(&mut checks)?.into_iter().rev() {
                    let key = || (database, check.key.to_vec());
                    match step {
                        Step::Equal => {}
                        Step::Differs(what) => findings.note(key(), what),
                        Step::NextChunk if until.is_some_and(|until| Instant::now() >= until) => {
                            match check.stop_early(&self.rules) {
                                Ok(()) => findings.unfinished.push(key()),
                                Err(what) => findings.note(key(), what),
                            }
                        }
                        Step::Next | Step::NextChunk => checks.push_front(check),
                    }
                }
                between()?;
            }
        }
        Ok(findings)
    }

    /// Advances the checks at the front by one step, in one round trip to both servers.
    fn advance<'k>(
        &mut self,
        checks: &mut VecDeque<KeyCheck<'k>>,
    ) -> anyhow::Result<Vec<(KeyCheck<'k>, Step)>> {
        let (mut taken, mut requests, mut weight) = (Vec::new(), [Vec::new(), Vec::new()], 0);
        while weight < ROUND_TRIP_BYTES
            && let Some(check) = checks.pop_front()
        {
            let starts = requests.each_ref().map(Vec::len);
            weight += check.add_requests(&self.rules, &mut requests);
            taken.push((check, [0, 1].map(|side| starts[side]..requests[side].len())));
        }
        let replies = self.exchange(&requests)?;
        let mut steps = Vec::new();
        for (mut check, ranges) in taken {
            let mut all = (0..2).flat_map(|side| ranges[side].clone().map(move |at| (side, at)));
            let error = all.find_map(|(side, at)| match &replies[side][at] {
                Reply::Error(error) if !key_check::is_optional(&requests[side][at]) => {
                    Some((side, at, error))
                }
                _ => None,
            });
            let step = match error {
                None => {
                    let own = [0, 1].map(|side| &replies[side][ranges[side].clone()]);
                    check.compare_replies(&self.rules, own).unwrap_or_else(Step::Differs)
                }
                Some((.., error))
                    if KEY_CHANGED_ERRORS.iter().any(|start| error.starts_with(start)) =>
                {
                    Step::Differs("it changed while it was being read".to_owned())
                }
                // The reply may have been too large.
                Some((.., error)) if error.starts_with("ERR") && check.shrink_chunk() => Step::Next,
                Some((side, at, error)) => {
                    let refusal = requests::refusal(self.clients[side], &requests[side][at], error);
                    return Err(refusal.context(format!("key {}", quote_word(check.key))));
                }
            };
            steps.push((check, step));
        }
        Ok(steps)
    }

    /// Sends the requests to both servers before reading any reply, so that they work in parallel.
    fn exchange(&mut self, requests: &[Vec<Request>; 2]) -> anyhow::Result<[Vec<Reply>; 2]> {
        let [first, second] = &mut self.clients;
        requests::send(first, &requests[0])?;
        requests::send(second, &requests[1])?;
        let replies = requests::receive(first, requests[0].len())?;
        Ok([replies, requests::receive(second, requests[1].len())?])
    }

    fn select(&mut self, database: u8) -> anyhow::Result<[bool; 2]> {
        if let Some((_, has)) = self.selected.filter(|(selected, _)| *selected == database) {
            return Ok(has);
        }
        let [first, second] = &mut self.clients;
        let has = [requests::select(first, database)?, requests::select(second, database)?];
        self.selected = Some((database, has));
        Ok(has)
    }
}

/// Describes a key for a message.
pub(crate) fn describe_key((database, name): &Key) -> String {
    format!("key {} in database {database}", quote_word(name))
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.key {
            Some(key) => write!(f, "{}: {}", describe_key(key), self.what),
            None => f.write_str(&self.what),
        }
    }
}
