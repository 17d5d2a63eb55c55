//! The comparison of one key, as a state machine: what to ask both servers next, and what their
//! replies mean. It does no I/O, so that many keys can share one round trip. No step asks for more
//! than a chunk of a large value.

use std::fmt::Display;
use std::time::Instant;

use client::{Client, Reply};
use store::commands::hyperloglog_registers;

use super::DataOrigin;
use super::members::MemberCheck;
use super::streams::Stream;
use crate::quoting::quote_word;
use crate::requests::{self, Request, bytes, items, number, request};

/// Size of the first chunk of a string, in bytes. It is large enough for a whole HyperLogLog.
const FIRST_CHUNK_BYTES: usize = 20 << 10;
/// Size of a later chunk of a string, and estimated size of a chunk of a collection, in bytes.
const CHUNK_BYTES: usize = 256 << 10;
/// Maximum number of elements in a chunk.
const MAX_CHUNK_ELEMENTS: usize = 1000;
/// Minimum size that a step counts as, in bytes. This limits a round trip to about a thousand
/// steps.
const MIN_STEP_BYTES: usize = 8 << 10;

/// The properties of both servers that affect how keys are compared.
pub struct CompareRules {
    pub origin: DataOrigin,
    addresses: [String; 2],
    /// Whether both servers report absolute expiry times. Redis 6 reports only the time left, and
    /// replicates that, so its replicas' expiry times are later. In that case only the presence of
    /// an expiry time is compared.
    has_deadlines: bool,
    pub has_field_deadlines: [bool; 2],
    /// An instant, and the later of both servers' wall clocks at that instant, in milliseconds.
    clock: (Instant, i64),
}

/// The result of one step of a comparison.
pub enum Step {
    Next,
    /// The next step reads another chunk of a large value.
    NextChunk,
    Equal,
    Differs(String),
}

/// The result of a comparison step. The error describes the difference.
pub type StepResult<T = Step> = Result<T, String>;

/// The replies of both servers to one step.
pub type Replies<'a> = [&'a [Reply]; 2];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    List,
    SortedSet,
    Set,
    Hash,
    Stream,
}

enum CheckStage {
    /// The key's type and expiry time.
    Outline,
    /// The bytes of a string, from this offset on.
    Text(usize),
    Length(Kind),
    /// The elements of a list or a sorted set, from this index on.
    Range(Kind, usize),
    Members(MemberCheck),
    Stream(Stream),
}

/// The state of the comparison of one key.
pub struct KeyCheck<'a> {
    pub key: &'a [u8],
    stage: CheckStage,
    /// The number of elements in a chunk.
    count: usize,
    /// The estimated size of a chunk, in bytes.
    weight: usize,
}

/// Returns whether the comparison can do without a request that a server refuses.
pub fn is_optional(request: &Request) -> bool {
    request[0] == b"MEMORY"
}

impl CompareRules {
    pub fn find(
        clients: &mut [&mut Client; 2],
        origin: DataOrigin,
    ) -> anyhow::Result<CompareRules> {
        let addresses = clients.each_ref().map(|client| client.address().to_owned());
        let (mut has_deadlines, mut has_field_deadlines) = (true, [false; 2]);
        let mut clock = (Instant::now(), 0);
        for (client, has_field_deadlines) in clients.iter_mut().zip(&mut has_field_deadlines) {
            let absent = "no key: does the command exist?";
            has_deadlines &=
                requests::ask_if_known(client, request!["PEXPIRETIME", absent])?.is_some();
            let of_field = request!["HPEXPIRETIME", absent, "FIELDS", "1", absent];
            *has_field_deadlines = requests::ask_if_known(client, of_field)?.is_some();
            let time = requests::ask(client, request!["TIME"])?;
            let part = |at| items(&time).get(at).and_then(number).unwrap_or(0);
            clock.1 = clock.1.max(part(0).saturating_mul(1000).saturating_add(part(1) / 1000));
        }
        Ok(CompareRules { origin, addresses, has_deadlines, has_field_deadlines, clock })
    }

    pub fn missing_at(&self, what: &str, side: usize) -> String {
        format!("{what} is missing at {}", self.addresses[side])
    }

    /// Fails unless both servers have the same value. `what` names the value in the error.
    pub fn require_equal<T: PartialEq + Display>(&self, what: &str, both: [T; 2]) -> StepResult<T> {
        let ([one, other], [first, second]) = (both, &self.addresses);
        match one == other {
            true => Ok(one),
            false => Err(format!("{what} is {one} at {first}, and {other} at {second}")),
        }
    }

    /// Returns the tolerance for expiry times, in milliseconds. The cluster's relative TTLs do not
    /// follow the wall clock, so the expiry times that it reports drift a little.
    fn deadline_tolerance(&self) -> u64 {
        if self.origin == DataOrigin::Copy { 50 } else { 1000 }
    }

    pub fn require_equal_deadline(
        &self,
        what: impl FnOnce() -> String,
        both: [i64; 2],
    ) -> StepResult<()> {
        let is_near = !self.has_deadlines || both[0].abs_diff(both[1]) <= self.deadline_tolerance();
        if is_near && (both[0] < 0) == (both[1] < 0) {
            return Ok(());
        }
        let told = |millis: i64| if millis < 0 { "none".to_owned() } else { millis.to_string() };
        self.require_equal(&what(), both.map(told)).map(drop)
    }

    /// Returns whether a deadline has passed by either server's clock.
    pub fn has_expired(&self, deadline: i64) -> bool {
        let now = self.clock.1.saturating_add(self.clock.0.elapsed().as_millis() as i64);
        let now = if self.has_deadlines { now } else { 0 };
        (0..=now.saturating_add_unsigned(self.deadline_tolerance())).contains(&deadline)
    }
}

impl<'a> KeyCheck<'a> {
    pub fn new(key: &'a [u8]) -> KeyCheck<'a> {
        KeyCheck { key, stage: CheckStage::Outline, count: 1, weight: 0 }
    }

    /// Adds the requests of the next step. Returns the estimated size of one server's replies.
    pub fn add_requests(&self, rules: &CompareRules, requests: &mut [Vec<Request>; 2]) -> usize {
        let (key, count) = (self.key, self.count.to_string());
        let ends = |from: usize, count: usize| [from, from + count - 1].map(|end| end.to_string());
        let mut weight = self.weight;
        let of_both = match &self.stage {
            CheckStage::Outline => {
                let deadline = if rules.has_deadlines { "PEXPIRETIME" } else { "PTTL" };
                vec![request!["TYPE", key], request![deadline, key]]
            }
            &CheckStage::Text(from) => {
                weight = string_chunk_size(from);
                let [from, to] = ends(from, weight);
                let length = (weight == CHUNK_BYTES).then(|| request!["STRLEN", key]);
                Vec::from_iter([request!["GETRANGE", key, from, to]].into_iter().chain(length))
            }
            CheckStage::Length(kind) => {
                vec![request![kind.length(), key], request!["MEMORY", "USAGE", key]]
            }
            &CheckStage::Range(kind, from) => match (kind, ends(from, self.count)) {
                (Kind::List, [from, to]) => vec![request!["LRANGE", key, from, to]],
                (_, [from, to]) => vec![request!["ZRANGE", key, from, to, "WITHSCORES"]],
            },
            CheckStage::Members(members) => {
                members.add_requests(key, &count, rules, requests);
                Vec::new()
            }
            CheckStage::Stream(stream) => stream.next_requests(key, &count),
        };
        requests[0].extend_from_slice(&of_both);
        requests[1].extend(of_both);
        weight.max(MIN_STEP_BYTES) + 2 * key.len()
    }

    /// Compares the replies to the requests of [`add_requests`](KeyCheck::add_requests).
    pub fn compare_replies(&mut self, rules: &CompareRules, replies: Replies) -> StepResult {
        match &mut self.stage {
            CheckStage::Outline => self.compare_outline(rules, replies),
            CheckStage::Text(from) => compare_string_chunk(from, rules, replies),
            &mut CheckStage::Length(kind) => self.compare_length(kind, rules, replies),
            CheckStage::Range(kind, from) => compare_range(*kind, from, self.count, replies),
            CheckStage::Members(members) => members.compare_replies(rules, replies),
            CheckStage::Stream(stream) => stream.compare_replies(rules, self.count, replies),
        }
    }

    /// Stops before the last chunk. Fails unless type, expiry time and length are equal.
    pub fn stop_early(&self, rules: &CompareRules) -> StepResult<()> {
        match &self.stage {
            CheckStage::Members(members) => members.require_equal_lengths(rules),
            _ => Ok(()),
        }
    }

    /// Makes the next step ask for fewer elements. Returns false if it already asks for only one.
    pub fn shrink_chunk(&mut self) -> bool {
        if let CheckStage::Members(members) = &mut self.stage {
            members.discard_chunk();
        }
        let count = self.count;
        self.count = count.div_ceil(8);
        count > 1
    }

    fn compare_outline(&mut self, rules: &CompareRules, replies: Replies) -> StepResult {
        let types = replies.map(|replies| bytes(&replies[0]).escape_ascii().to_string());
        let deadlines = replies.map(|replies| number(&replies[1]).unwrap_or(-1));
        if let Some(side) = types.iter().position(|name| name == "none") {
            return match &*types[1 - side] {
                "none" => Ok(Step::Equal),
                _ if rules.has_expired(deadlines[1 - side]) => Ok(Step::Equal),
                // All its fields may have expired.
                "hash" => {
                    self.stage = CheckStage::Length(Kind::Hash);
                    Ok(Step::Next)
                }
                _ => Err(rules.missing_at("it", side)),
            };
        }
        self.stage = match &*rules.require_equal("its type", types)? {
            "string" => CheckStage::Text(0),
            "list" => CheckStage::Length(Kind::List),
            "zset" => CheckStage::Length(Kind::SortedSet),
            "set" => CheckStage::Length(Kind::Set),
            "hash" => CheckStage::Length(Kind::Hash),
            "stream" => CheckStage::Length(Kind::Stream),
            other => return Err(format!("its type {other} cannot be compared")),
        };
        rules.require_equal_deadline(|| "its expiry time".to_owned(), deadlines)?;
        Ok(Step::Next)
    }

    fn compare_length(&mut self, kind: Kind, rules: &CompareRules, replies: Replies) -> StepResult {
        let of = |at: usize| replies.map(|replies| number(&replies[at]).unwrap_or(0) as usize);
        let (lengths, [one, other]) = (of(0), of(1));
        if kind != Kind::Hash {
            rules.require_equal("its length", lengths)?;
        }
        let length = lengths[0].max(lengths[1]).max(1);
        let each = (one.max(other) / length).max(1);
        self.count = (CHUNK_BYTES / each).clamp(1, MAX_CHUNK_ELEMENTS);
        self.weight = self.count.min(length) * each;
        self.stage = match kind {
            Kind::List | Kind::SortedSet => CheckStage::Range(kind, 0),
            Kind::Set | Kind::Hash => {
                CheckStage::Members(MemberCheck::new(kind == Kind::Hash, lengths))
            }
            Kind::Stream => CheckStage::Stream(Stream::Outline),
        };
        Ok(Step::Next)
    }
}

impl Kind {
    fn length(self) -> &'static str {
        match self {
            Kind::List => "LLEN",
            Kind::SortedSet => "ZCARD",
            Kind::Set => "SCARD",
            Kind::Hash => "HLEN",
            Kind::Stream => "XLEN",
        }
    }
}

fn string_chunk_size(from: usize) -> usize {
    if from == 0 { FIRST_CHUNK_BYTES } else { CHUNK_BYTES }
}

fn compare_string_chunk(from: &mut usize, rules: &CompareRules, replies: Replies) -> StepResult {
    let lengths = replies.map(|replies| replies.get(1).and_then(number).unwrap_or(0));
    rules.require_equal("its length", lengths)?;
    let [one, other] = replies.map(|replies| bytes(&replies[0]));
    if one != other {
        let registers = [one, other].map(|part| hyperloglog_registers(part).filter(|_| *from == 0));
        if let [Some(one), Some(other)] = registers {
            return if one == other {
                Ok(Step::Equal)
            } else {
                Err("its HyperLogLog registers differ".into())
            };
        }
        let equal = one.iter().zip(other).take_while(|(one, other)| one == other).count();
        return Err(format!("its value differs starting at byte {}", *from + equal));
    }
    let (is_first, is_last) = (*from == 0, one.len() < string_chunk_size(*from));
    *from += one.len();
    Ok(match is_last {
        true => Step::Equal,
        // Not `NextChunk`, since the second step must run in any case to compare the lengths.
        false if is_first => Step::Next,
        false => Step::NextChunk,
    })
}

fn compare_range(kind: Kind, from: &mut usize, count: usize, replies: Replies) -> StepResult {
    // Compare scores as numbers, since versions format them differently.
    let score = |text: &Reply| str::from_utf8(bytes(text)).ok()?.parse::<f64>().ok();
    let width = if kind == Kind::SortedSet { 2 } else { 1 };
    let [mut one, mut other] = replies.map(|replies| items(&replies[0]).chunks_exact(width));
    for _ in 0..count {
        match (one.next(), other.next()) {
            (None, None) => return Ok(Step::Equal),
            (Some([one]), Some([other])) if one == other => {}
            (Some([member, one]), Some([same, other])) if member == same => {
                if one != other && score(one) != score(other) {
                    return Err(format!("the score of {} differs", quote_word(bytes(member))));
                }
            }
            _ => return Err(format!("its element at index {from} differs")),
        }
        *from += 1;
    }
    Ok(Step::NextChunk)
}
