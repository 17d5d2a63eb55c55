//! Proxied connections, which move between the simulated nodes at random moments. A node that a
//! connection has left keeps executing what it was sent. Each connection has keys of its own, so every
//! reply is known in advance.
//!
//! The store's fences and records are the real ones. Sockets are left out: a request's offset is its
//! number, and replies reach the proxy, or do not, some turns later.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use library::simulation::{Chance, Inside, Violation};
use messages::{LogIndex, NodeId, Operation};
use servers::group::api::{Batch, Outcome};
use states::Time;
use store::arguments::{self, Arguments};
use store::blocking_queries::{self, BlockingRequest};
use store::lane_commands::{FENCED, Fence, Ticket};
use store::scope::Scope;
use store::{Deferral, Store};

const LANES: usize = 3;
/// Number of waiting stays at which a node gets no further one. Each move logs a fence, which causes
/// turns and so more moves. Without a bound, that floods a slow cluster for good.
const MAX_WAITING: usize = 2 * LANES;
const MAX_PIPELINE: u64 = 5;
const NIL: &[u8] = b"*-1\r\n";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Request {
    Count,
    Read,
    Push,
    Pop,
}

/// A lane, and the connection that has borrowed it.
#[derive(Debug, Default)]
struct Lane {
    epoch: u64,
    /// Names the connection's keys.
    connection: u64,
    answered: u64,
    unanswered: VecDeque<Request>,
    /// The stamp with which the unanswered requests were first sent.
    doubt: Option<LogIndex>,
    /// Whether the stay of the current epoch is known to have ended.
    needs_stay: bool,
    count: u64,
    /// The offsets of the pushes whose elements are in the list.
    list: VecDeque<u64>,
}

#[derive(Debug)]
struct Stay {
    lane: usize,
    ticket: Ticket,
    node: (usize, u32),
    connection: u64,
    /// The requests without a reply, with their offsets.
    input: VecDeque<(u64, Request)>,
    /// The replies that are on their way to the proxy. Until they arrive, nothing is logged.
    output: Vec<Bytes>,
    /// Set until the fence has been applied.
    doubt: Option<LogIndex>,
    /// Whether the first request is a pop that has found nothing.
    is_blocked: bool,
    is_busy: bool,
}

#[derive(Debug, Default)]
pub struct Proxied {
    lanes: [Lane; LANES],
    stays: BTreeMap<u64, Stay>,
    /// The stay of each batch that is under way.
    batches: BTreeMap<u64, u64>,
    stamp: LogIndex,
    /// Rises with each connection, stay and batch.
    last: u64,
}

impl Proxied {
    pub fn on_turn(&mut self, inside: Inside<'_, Store>) -> Result<Vec<(u64, Batch)>, Violation> {
        let Inside { node, server, now, is_asked, mut chance } = inside;
        self.stamp = self.stamp.max(server.status().applied_index);
        self.stays.retain(|_, stay| stay.node.0 != node.0 || stay.node == node);
        if !is_asked {
            return Ok(Vec::new());
        }
        let lane = chance.below(LANES as u64) as usize;
        let waiting = self.stays.values().filter(|stay| stay.node == node && stay.is_busy).count();
        if waiting < MAX_WAITING && chance.percent(if self.lanes[lane].needs_stay { 30 } else { 6 })
        {
            self.begin_stay(lane, node, &mut chance);
        }
        let here = self.stays.iter().filter(|(_, stay)| stay.node == node && !stay.is_busy);
        let mut batches = Vec::new();
        for number in Vec::from_iter(here.map(|(number, _)| *number)) {
            let stay = &self.stays[&number];
            let is_current = self.lanes[stay.lane].epoch == stay.ticket.epoch;
            if chance.percent(if is_current { 60 } else { 15 }) {
                let batch = self.step(number, (server.replica().id, now), &mut chance)?;
                batches.extend(batch.map(|batch| (self.last, batch)));
            }
        }
        Ok(batches)
    }

    /// Moves a connection to this node. Now and then its client has left, and another has the lane.
    fn begin_stay(&mut self, index: usize, node: (usize, u32), chance: &mut Chance) {
        self.last += 1;
        let lane = &mut self.lanes[index];
        if lane.connection == 0 || chance.percent(5) {
            let answered = lane.answered + lane.unanswered.len() as u64;
            *lane = Lane { epoch: lane.epoch, connection: self.last, answered, ..Lane::default() };
        }
        (lane.epoch, lane.needs_stay) = (lane.epoch + 1, false);
        let stay = Stay {
            lane: index,
            ticket: Ticket { lane: [index as u8; 16], epoch: lane.epoch, stamp: self.stamp },
            node,
            connection: lane.connection,
            input: (lane.answered + 1..).zip(lane.unanswered.iter().copied()).collect(),
            output: Vec::new(),
            doubt: lane.doubt,
            is_blocked: false,
            is_busy: false,
        };
        self.stays.insert(self.last, stay);
    }

    /// Lets a stay do one thing. Returns the batch that it submits, whose tag is `self.last`.
    fn step(
        &mut self,
        number: u64,
        (node, now): (NodeId, Time),
        chance: &mut Chance,
    ) -> Result<Option<Batch>, Violation> {
        let stay = self.stays.get_mut(&number).expect("it was listed");
        let lane = &mut self.lanes[stay.lane];
        if !stay.output.is_empty() || stay.input.is_empty() {
            if lane.epoch != stay.ticket.epoch {
                self.stays.remove(&number);
                return Ok(None);
            }
            stay.output.drain(..).try_for_each(|reply| lane.on_reply(&reply))?;
            if lane.unanswered.is_empty() {
                let all = [Request::Count, Request::Read, Request::Push, Request::Pop];
                lane.unanswered
                    .extend((0..=chance.below(MAX_PIPELINE)).map(|_| *chance.one_of(&all)));
                stay.input = (lane.answered + 1..).zip(lane.unanswered.iter().copied()).collect();
                (lane.doubt, stay.ticket.stamp) = (Some(self.stamp), self.stamp);
            }
            return Ok(None);
        }
        let operations = match stay.doubt {
            Some(_) => vec![stay.ticket.fence()],
            None if stay.is_blocked && chance.percent(50) => {
                stay.answer(Bytes::from_static(NIL));
                return Ok(None);
            }
            None => stay.next_batch(node, chance),
        };
        (stay.is_busy, self.last) = (true, self.last + 1);
        self.batches.insert(self.last, number);
        Ok(Some(Batch { arrived: now, operations, stale: None }))
    }

    pub fn on_outcome(&mut self, tag: u64, outcome: Outcome) -> Result<(), Violation> {
        let number = self.batches.remove(&tag).ok_or("proxy: an outcome without a batch")?;
        let Some(stay) = self.stays.get_mut(&number) else { return Ok(()) };
        stay.is_busy = false;
        let goes_on = match outcome {
            Outcome::Done { replies, .. } if replies[0] != FENCED => stay.on_replies(replies)?,
            _ => false,
        };
        if !goes_on {
            let lane = &mut self.lanes[stay.lane];
            lane.needs_stay |= lane.epoch == stay.ticket.epoch;
            self.stays.remove(&number);
        }
        Ok(())
    }
}

impl Stay {
    fn next_batch(&self, node: NodeId, chance: &mut Chance) -> Vec<Operation> {
        let scope = Scope { database: 3, ..Scope::default() };
        let encode = |(offset, request): &(u64, Request)| {
            let line = match request {
                Request::Count => format!("incr n{}", self.connection),
                Request::Read => format!("get n{}", self.connection),
                Request::Push => format!("rpush q{} {offset}", self.connection),
                Request::Pop => format!("blpop q{} 1", self.connection),
            };
            arguments::encode(Vec::from_iter(line.split(' ').map(str::as_bytes)))
        };
        if self.is_blocked {
            let request = encode(&self.input[0]);
            let mut wait = BlockingRequest::of(scope, Arguments::decode_unchecked(&request))
                .expect("a blocking request");
            wait.lane_header = Some(self.ticket.header([self.input[0].0]));
            return vec![Operation::Command(wait.attempt(node, true).into())];
        }
        let batch = self.input.iter().take(1 + chance.below(MAX_PIPELINE) as usize);
        let mut operations = Vec::from_iter(batch.clone().map(|each| match each.1 {
            Request::Read => Operation::Query(scope.wrap(&encode(each)).into()),
            Request::Pop => {
                let request = encode(each);
                let request = Arguments::decode_unchecked(&request);
                Operation::Command(
                    blocking_queries::attempt_in_pipeline(node, scope, request).into(),
                )
            }
            _ => Operation::Command(scope.wrap(&encode(each)).into()),
        }));
        self.ticket.record(&mut operations, batch.map(|(offset, _)| *offset));
        operations
    }

    /// Returns whether the stay goes on.
    fn on_replies(&mut self, replies: Vec<Bytes>) -> Result<bool, Violation> {
        if let Some(sent) = self.doubt.take() {
            let Some(fence) = Fence::decode(&replies[0]) else { return Ok(false) };
            let applied = fence.applied_after(self.input[0].0 - 1, sent);
            for (offset, reply) in applied.ok_or("proxy: a record was forgotten")? {
                // A stay that the proxy has left may find the record of a later one.
                if self.input.front().is_none_or(|(next, _)| *next != offset) {
                    self.input.clear();
                    self.output.push(Bytes::from_static(b"a record with a gap"));
                    break;
                }
                self.answer(Bytes::copy_from_slice(reply.ok_or("proxy: a reply was not kept")?));
            }
            return Ok(true);
        }
        for reply in replies {
            self.is_blocked = self.input[0].1 == Request::Pop && blocking_queries::is_nil(&reply);
            if self.is_blocked || Deferral::of(&reply).is_some() {
                break;
            }
            self.answer(reply);
        }
        Ok(true)
    }

    fn answer(&mut self, reply: Bytes) {
        self.input.pop_front();
        self.output.push(reply);
        self.is_blocked = false;
    }
}

impl Lane {
    /// Checks the reply to the first unanswered request.
    fn on_reply(&mut self, reply: &[u8]) -> Result<(), Violation> {
        let request = self.unanswered.pop_front().ok_or("proxy: a reply without a request")?;
        self.answered += 1;
        let bulk = |text: String| format!("${}\r\n{text}\r\n", text.len());
        let expected = match request {
            Request::Count => {
                self.count += 1;
                format!(":{}\r\n", self.count)
            }
            Request::Read if self.count == 0 => "$-1\r\n".to_owned(),
            Request::Read => bulk(self.count.to_string()),
            Request::Push => {
                self.list.push_back(self.answered);
                format!(":{}\r\n", self.list.len())
            }
            Request::Pop => self.list.pop_front().map_or("*-1\r\n".to_owned(), |element| {
                let key = format!("q{}", self.connection);
                format!("*2\r\n{}{}", bulk(key), bulk(element.to_string()))
            }),
        };
        if reply == expected.as_bytes() {
            return Ok(());
        }
        Err(format!("proxy: {request:?} got \"{}\", not {expected:?}", reply.escape_ascii()))
    }
}
