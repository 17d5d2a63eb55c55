//! Compares two servers key by key, by ordinary reads: types, contents, deadlines, streams with their
//! groups, and functions. Must never compare bytes that may differ for equal data, such as those of
//! `DUMP`, and never change anything: even `PFCOUNT` would.

mod check;
mod members;
mod streams;

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::time::Instant;

use client::{Client, Reply};
use console::text;
use store::scope::DATABASES;

use self::check::{Check, Rules, Step};
use crate::quoting::shown;
use crate::requests::{self, Request, Scan, bytes, field, items, request};

/// Estimated size of the replies that one server is asked for at a time.
const EXCHANGE_BYTES: usize = 8 << 20;
/// Number of differences at which a comparison ends.
pub(crate) const MOST_DIFFERENCES: usize = 1000;
/// The errors for a key that has changed between two requests.
const CHANGED: [&str; 3] = ["WRONGTYPE", "NOGROUP", "ERR no such key"];

/// A key's database and name.
pub(crate) type Key = (u8, Vec<u8>);

/// Something that two servers do not have alike.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// `None` for a library of functions.
    pub key: Option<(u8, Vec<u8>)>,
    what: String,
}

/// The result of a comparison.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The number of keys that were compared.
    pub keys: u64,
    /// About the first thousand.
    pub differences: Vec<Difference>,
}

/// What is found out about some keys. Those that it does not name are equal.
#[derive(Default)]
pub(crate) struct Findings {
    pub differences: Vec<Difference>,
    /// Large keys that are equal as far as there was time.
    pub unfinished: Vec<Key>,
}

/// How the second server has got its data.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kinship {
    Copy,
    /// By a master's stream, which lacks some of what reads of groups change.
    Replica,
}

/// Two servers.
pub(crate) struct Pair<'a> {
    pub clients: [&'a mut Client; 2],
    rules: Rules,
    /// The selected database, and whether each server has it.
    selected: Option<(u8, [bool; 2])>,
}

/// A walk through one database of both servers.
pub(crate) struct Walk {
    database: u8,
    scans: [Scan; 2],
}

/// Compares two servers that nobody writes to. Afterwards the connections are in any database.
pub fn servers(first: &mut Client, second: &mut Client) -> anyhow::Result<Outcome> {
    Pair::new([first, second], Kinship::Copy)?.at_rest(|_| true, |_| Ok(()))
}

impl Findings {
    fn note(&mut self, key: Key, what: String) {
        self.differences.push(Difference { key: Some(key), what });
    }
}

impl Walk {
    pub fn new(database: u8) -> Walk {
        Walk { database, scans: [Scan::new(), Scan::new()] }
    }

    /// Returns more keys: those of the first server, then those that only the second has.
    pub fn more(&mut self, pair: &mut Pair) -> anyhow::Result<Option<Vec<Key>>> {
        let has = pair.select(self.database)?;
        let named = |keys: Vec<Vec<u8>>| keys.into_iter().map(|key| (self.database, key)).collect();
        if has[0]
            && let Some(keys) = self.scans[0].more(pair.clients[0])?
        {
            return Ok(Some(named(keys)));
        }
        if has[1]
            && let Some(mut keys) = self.scans[1].more(pair.clients[1])?
        {
            if has[0] {
                let requests = Vec::from_iter(keys.iter().map(|key| request!["EXISTS", key]));
                let mut found = requests::ask_all(pair.clients[0], &requests)?.into_iter();
                keys.retain(|_| found.next() == Some(Reply::Integer(0)));
            }
            return Ok(Some(named(keys)));
        }
        Ok(None)
    }
}

impl<'a> Pair<'a> {
    pub fn new(mut clients: [&'a mut Client; 2], kinship: Kinship) -> anyhow::Result<Pair<'a>> {
        let rules = Rules::find(&mut clients, kinship)?;
        Ok(Pair { clients, rules, selected: None })
    }

    /// Compares all that is `wanted`, and tells after each step how many keys that were.
    pub fn at_rest(
        &mut self,
        wanted: impl Fn(&[u8]) -> bool,
        mut tell: impl FnMut(u64) -> anyhow::Result<()>,
    ) -> anyhow::Result<Outcome> {
        let mut outcome = Outcome { keys: 0, differences: self.functions()? };
        for mut walk in (0..DATABASES).map(Walk::new) {
            while outcome.differences.len() < MOST_DIFFERENCES
                && let Some(mut keys) = walk.more(self)?
            {
                keys.retain(|(_, name)| wanted(name));
                outcome.keys += keys.len() as u64;
                let suspects = self.keys(keys, None, || Ok(()))?.differences;
                // A key may have expired between two requests.
                let suspects = Vec::from_iter(suspects.into_iter().filter_map(|it| it.key));
                outcome.differences.extend(self.keys(suspects, None, || Ok(()))?.differences);
                tell(outcome.keys)?;
            }
        }
        Ok(outcome)
    }

    /// Compares the libraries of functions.
    pub fn functions(&mut self) -> anyhow::Result<Vec<Difference>> {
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

    /// Compares keys, which should be sorted by database. After `until`, it goes on only to the end
    /// of the first part of each. Calls `between` now and then.
    pub fn keys(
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
            let mut checks = VecDeque::from_iter(keys.iter().map(|(_, name)| Check::new(name)));
            while !checks.is_empty() {
                // What has begun goes first, so that few checks hold data.
                for (check, step) in self.advance(&mut checks)?.into_iter().rev() {
                    let key = || (database, check.key.to_vec());
                    match step {
                        Step::Equal => {}
                        Step::Differs(what) => findings.note(key(), what),
                        Step::NextPart if until.is_some_and(|until| Instant::now() >= until) => {
                            match check.break_off(&self.rules) {
                                Ok(()) => findings.unfinished.push(key()),
                                Err(what) => findings.note(key(), what),
                            }
                        }
                        Step::Next | Step::NextPart => checks.push_front(check),
                    }
                }
                between()?;
            }
        }
        Ok(findings)
    }

    /// Takes the first checks one step further, in one exchange with both servers.
    fn advance<'k>(
        &mut self,
        checks: &mut VecDeque<Check<'k>>,
    ) -> anyhow::Result<Vec<(Check<'k>, Step)>> {
        let (mut taken, mut requests, mut weight) = (Vec::new(), [Vec::new(), Vec::new()], 0);
        while weight < EXCHANGE_BYTES
            && let Some(check) = checks.pop_front()
        {
            let starts = requests.each_ref().map(Vec::len);
            weight += check.ask(&self.rules, &mut requests);
            taken.push((check, [0, 1].map(|side| starts[side]..requests[side].len())));
        }
        let replies = self.exchange(&requests)?;
        let mut steps = Vec::new();
        for (mut check, ranges) in taken {
            let mut all = (0..2).flat_map(|side| ranges[side].clone().map(move |at| (side, at)));
            let error = all.find_map(|(side, at)| match &replies[side][at] {
                Reply::Error(error) if !check::is_optional(&requests[side][at]) => {
                    Some((side, at, error))
                }
                _ => None,
            });
            let step = match error {
                None => {
                    let own = [0, 1].map(|side| &replies[side][ranges[side].clone()]);
                    check.take(&self.rules, own).unwrap_or_else(Step::Differs)
                }
                Some((.., error)) if CHANGED.iter().any(|start| error.starts_with(start)) => {
                    Step::Differs("it changed while it was being read".to_owned())
                }
                // The reply may have been too large.
                Some((.., error)) if error.starts_with("ERR") && check.shorten() => Step::Next,
                Some((side, at, error)) => {
                    let refusal = requests::refusal(self.clients[side], &requests[side][at], error);
                    return Err(refusal.context(format!("key {}", shown(check.key))));
                }
            };
            steps.push((check, step));
        }
        Ok(steps)
    }

    /// Lets both servers work at the same time.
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

/// Names a key in a sentence.
pub(crate) fn named((database, name): &Key) -> String {
    format!("key {} in database {database}", shown(name))
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.key {
            Some(key) => write!(f, "{}: {}", named(key), self.what),
            None => f.write_str(&self.what),
        }
    }
}
