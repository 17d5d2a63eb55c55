//! The comparison of one key, step by step: what to ask both servers next, and what their replies
//! mean. It has no connection, so that many keys can share one exchange. No step asks for more than
//! a part of a large value.

use std::fmt::Display;
use std::time::Instant;

use client::{Client, Reply};
use store::commands::hyperloglog_registers;

use super::Kinship;
use super::members::Members;
use super::streams::Stream;
use crate::quoting::shown;
use crate::requests::{self, Request, bytes, items, number, request};

/// Size of the first part of a string. A HyperLogLog fits.
const FIRST_BYTES: usize = 20 << 10;
/// Size of a later part of a string, and estimated size of a part of a collection.
const PART_BYTES: usize = 256 << 10;
/// Maximum number of elements in a part.
const PART_ELEMENTS: usize = 1000;
/// What a step with short replies counts as, so that an exchange has at most some thousand.
const LEAST_BYTES: usize = 8 << 10;

/// What is known of both servers.
pub struct Rules {
    pub kinship: Kinship,
    addresses: [String; 2],
    /// Redis 6 tells only how much time is left, and hands that on to its replicas, so that their
    /// deadlines are later. Then it only counts whether there is one.
    has_deadlines: bool,
    pub has_field_deadlines: [bool; 2],
    /// A moment, and the later of both servers' times of day at it, in milliseconds.
    clock: (Instant, i64),
}

/// What follows from the replies to a step.
pub enum Step {
    Next,
    /// The next step reads on in a large value.
    NextPart,
    Equal,
    Differs(String),
}

/// The error says what differs.
pub type Verdict<T = Step> = Result<T, String>;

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
    /// Type and deadline.
    Outline,
    /// The bytes of a string from this one on.
    Text(usize),
    Length(Kind),
    /// The elements of a list or a sorted set from this one on.
    Range(Kind, usize),
    Members(Members),
    Stream(Stream),
}

pub struct Check<'a> {
    pub key: &'a [u8],
    stage: CheckStage,
    /// The number of elements in a part, and their estimated size.
    count: usize,
    weight: usize,
}

/// Returns whether the comparison can do without a request that a server refuses.
pub fn is_optional(request: &Request) -> bool {
    request[0] == b"MEMORY"
}

impl Rules {
    pub fn find(clients: &mut [&mut Client; 2], kinship: Kinship) -> anyhow::Result<Rules> {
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
        Ok(Rules { kinship, addresses, has_deadlines, has_field_deadlines, clock })
    }

    pub fn missing_at(&self, what: &str, side: usize) -> String {
        format!("{what} is missing at {}", self.addresses[side])
    }

    /// Fails unless both servers have the same.
    pub fn same<T: PartialEq + Display>(&self, what: &str, both: [T; 2]) -> Verdict<T> {
        let ([one, other], [first, second]) = (both, &self.addresses);
        match one == other {
            true => Ok(one),
            false => Err(format!("{what} is {one} at {first}, and {other} at {second}")),
        }
    }

    /// Our relative times to live follow no time of day, so what we tell of them drifts a little.
    fn slack(&self) -> u64 {
        if self.kinship == Kinship::Copy { 50 } else { 1000 }
    }

    pub fn same_deadline(&self, what: impl FnOnce() -> String, both: [i64; 2]) -> Verdict<()> {
        let is_near = !self.has_deadlines || both[0].abs_diff(both[1]) <= self.slack();
        if is_near && (both[0] < 0) == (both[1] < 0) {
            return Ok(());
        }
        let told = |millis: i64| if millis < 0 { "none".to_owned() } else { millis.to_string() };
        self.same(&what(), both.map(told)).map(drop)
    }

    /// Returns whether a deadline has passed by either server's clock.
    pub fn is_due(&self, deadline: i64) -> bool {
        let now = self.clock.1.saturating_add(self.clock.0.elapsed().as_millis() as i64);
        let now = if self.has_deadlines { now } else { 0 };
        (0..=now.saturating_add_unsigned(self.slack())).contains(&deadline)
    }
}

impl<'a> Check<'a> {
    pub fn new(key: &'a [u8]) -> Check<'a> {
        Check { key, stage: CheckStage::Outline, count: 1, weight: 0 }
    }

    /// Adds the requests of the next step. Returns the estimated size of one server's replies.
    pub fn ask(&self, rules: &Rules, requests: &mut [Vec<Request>; 2]) -> usize {
        let (key, count) = (self.key, self.count.to_string());
        let ends = |from: usize, count: usize| [from, from + count - 1].map(|end| end.to_string());
        let mut weight = self.weight;
        let of_both = match &self.stage {
            CheckStage::Outline => {
                let deadline = if rules.has_deadlines { "PEXPIRETIME" } else { "PTTL" };
                vec![request!["TYPE", key], request![deadline, key]]
            }
            &CheckStage::Text(from) => {
                weight = text_part(from);
                let [from, to] = ends(from, weight);
                let length = (weight == PART_BYTES).then(|| request!["STRLEN", key]);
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
                members.ask(key, &count, rules, requests);
                Vec::new()
            }
            CheckStage::Stream(stream) => stream.ask(key, &count),
        };
        requests[0].extend_from_slice(&of_both);
        requests[1].extend(of_both);
        weight.max(LEAST_BYTES) + 2 * key.len()
    }

    /// Takes the replies to the requests of [`ask`](Check::ask).
    pub fn take(&mut self, rules: &Rules, replies: Replies) -> Verdict {
        match &mut self.stage {
            CheckStage::Outline => self.take_outline(rules, replies),
            CheckStage::Text(from) => take_text(from, rules, replies),
            &mut CheckStage::Length(kind) => self.take_length(kind, rules, replies),
            CheckStage::Range(kind, from) => take_range(*kind, from, self.count, replies),
            CheckStage::Members(members) => members.take(rules, replies),
            CheckStage::Stream(stream) => stream.take(rules, self.count, replies),
        }
    }

    /// Ends before the last part. Fails unless type, deadline and length are equal.
    pub fn break_off(&self, rules: &Rules) -> Verdict<()> {
        match &self.stage {
            CheckStage::Members(members) => members.same_lengths(rules),
            _ => Ok(()),
        }
    }

    /// Lets the next step ask for fewer elements. Returns false if it cannot.
    pub fn shorten(&mut self) -> bool {
        if let CheckStage::Members(members) = &mut self.stage {
            members.forget_part();
        }
        let count = self.count;
        self.count = count.div_ceil(8);
        count > 1
    }

    fn take_outline(&mut self, rules: &Rules, replies: Replies) -> Verdict {
        let types = replies.map(|replies| bytes(&replies[0]).escape_ascii().to_string());
        let deadlines = replies.map(|replies| number(&replies[1]).unwrap_or(-1));
        if let Some(side) = types.iter().position(|name| name == "none") {
            return match &*types[1 - side] {
                "none" => Ok(Step::Equal),
                _ if rules.is_due(deadlines[1 - side]) => Ok(Step::Equal),
                // All its fields may have expired.
                "hash" => {
                    self.stage = CheckStage::Length(Kind::Hash);
                    Ok(Step::Next)
                }
                _ => Err(rules.missing_at("it", side)),
            };
        }
        self.stage = match &*rules.same("its type", types)? {
            "string" => CheckStage::Text(0),
            "list" => CheckStage::Length(Kind::List),
            "zset" => CheckStage::Length(Kind::SortedSet),
            "set" => CheckStage::Length(Kind::Set),
            "hash" => CheckStage::Length(Kind::Hash),
            "stream" => CheckStage::Length(Kind::Stream),
            other => return Err(format!("its type {other} cannot be compared")),
        };
        rules.same_deadline(|| "its expiry time".to_owned(), deadlines)?;
        Ok(Step::Next)
    }

    fn take_length(&mut self, kind: Kind, rules: &Rules, replies: Replies) -> Verdict {
        let of = |at: usize| replies.map(|replies| number(&replies[at]).unwrap_or(0) as usize);
        let (lengths, [one, other]) = (of(0), of(1));
        if kind != Kind::Hash {
            rules.same("its length", lengths)?;
        }
        let length = lengths[0].max(lengths[1]).max(1);
        let each = (one.max(other) / length).max(1);
        self.count = (PART_BYTES / each).clamp(1, PART_ELEMENTS);
        self.weight = self.count.min(length) * each;
        self.stage = match kind {
            Kind::List | Kind::SortedSet => CheckStage::Range(kind, 0),
            Kind::Set | Kind::Hash => {
                CheckStage::Members(Members::new(kind == Kind::Hash, lengths))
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

fn text_part(from: usize) -> usize {
    if from == 0 { FIRST_BYTES } else { PART_BYTES }
}

fn take_text(from: &mut usize, rules: &Rules, replies: Replies) -> Verdict {
    let lengths = replies.map(|replies| replies.get(1).and_then(number).unwrap_or(0));
    rules.same("its length", lengths)?;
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
    let (is_first, is_last) = (*from == 0, one.len() < text_part(*from));
    *from += one.len();
    Ok(match is_last {
        true => Step::Equal,
        // The second step brings the length.
        false if is_first => Step::Next,
        false => Step::NextPart,
    })
}

fn take_range(kind: Kind, from: &mut usize, count: usize, replies: Replies) -> Verdict {
    // Versions spell a score differently.
    let score = |text: &Reply| str::from_utf8(bytes(text)).ok()?.parse::<f64>().ok();
    let width = if kind == Kind::SortedSet { 2 } else { 1 };
    let [mut one, mut other] = replies.map(|replies| items(&replies[0]).chunks_exact(width));
    for _ in 0..count {
        match (one.next(), other.next()) {
            (None, None) => return Ok(Step::Equal),
            (Some([one]), Some([other])) if one == other => {}
            (Some([member, one]), Some([same, other])) if member == same => {
                if one != other && score(one) != score(other) {
                    return Err(format!("the score of {} differs", shown(bytes(member))));
                }
            }
            _ => return Err(format!("its element at index {from} differs")),
        }
        *from += 1;
    }
    Ok(Step::NextPart)
}
