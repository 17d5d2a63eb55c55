//! Simulated clients. Each sends one batch to some node, waits for its outcome, which is checked,
//! and sends the next a while later. A client must never repeat a command, except in a session.

use bytes::Bytes;
use messages::Operation;
use rand::RngExt;
use servers::group::api::{ANY_STALENESS, Outcome};
use states::Micros;
use states::random::SplitMix64;

use crate::checks::{SafetyChecker, Violation};
use crate::client_sessions::{ClientSession, KnownOutcome, Pending, is_of_session};
use crate::random::Chance;
use crate::recording_machine::{RecordedReply, number_of, numbered, user_command, with_cost};
use crate::settings::Conditions;
use crate::workload::{Answer, Exchange, Request, Workload};

/// Number of batches by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Outcomes {
    /// Answered with replies.
    pub done: u64,
    /// Answered "certainly not applied".
    pub refused: u64,
    /// Answered "may or may not be applied", or lost with the node.
    pub uncertain: u64,
}

impl Outcomes {
    /// All batches that have an outcome.
    pub fn total(self) -> u64 {
        self.done + self.refused + self.uncertain
    }
}

/// A batch under way.
#[derive(Clone)]
pub struct PendingBatch {
    /// Commands, each with its number, and queries.
    pub operations: Vec<Operation>,
    /// Whether the client accepts stale reads, of what its node has applied.
    pub stale: bool,
    /// Number of commands that its replies must show at least.
    pub floor: u64,
    /// When it was sent, in logical time: the number of requests and outcomes of all clients so
    /// far.
    pub moment: u64,
}

/// Numbers of commands that the replies to a new batch must show at least.
#[derive(Clone, Copy, Debug)]
pub struct LowerBounds {
    /// Committed commands: for linearizable operations.
    pub all: u64,
    /// Commands that the node has applied: for stale reads.
    pub node: u64,
    /// Commands that were committed longer ago than [`MAX_READ_AGE`]: for reads that may be so old.
    pub aged: u64,
}

/// The age that the reads of some clients may have, microseconds.
pub const MAX_READ_AGE: Micros = Micros(100_000);

/// All clients, and the workload that generates their requests.
pub struct Clients<W> {
    /// The workload that generates the requests and checks their replies.
    pub workload: W,
    asked: Vec<Option<PendingBatch>>,
    sessions: Vec<ClientSession>,
    next_number: u64,
    moment: u64,
    /// Bytes without meaning in each command.
    pub padding: usize,
    /// The time that each command takes to apply, in microseconds. It needs four bytes of padding.
    pub cost: u32,
    /// Whether clients send no linearizable queries at present.
    pub only_writes: bool,
    /// Only the clients with a lower number send requests.
    pub active: usize,
    /// Number of batches with commands that were answered before their clients gave up.
    pub answered_writes: u64,
    /// How the requests have ended so far.
    pub outcomes: Outcomes,
}

impl<W: Workload> Clients<W> {
    /// Creates `count` idle clients.
    pub fn new(count: usize, workload: W) -> Clients<W> {
        let asked = (0..count).map(|_| None).collect();
        Clients {
            workload,
            asked,
            sessions: (0..count).map(|_| ClientSession::default()).collect(),
            next_number: 0,
            moment: 0,
            padding: 0,
            cost: 0,
            only_writes: false,
            active: count,
            answered_writes: 0,
            outcomes: Outcomes::default(),
        }
    }

    /// Generates the client's next batch, to be handed to a node at once. Returns also whether its
    /// reads may be stale.
    pub fn next_batch(
        &mut self,
        client: usize,
        random: &mut SplitMix64,
        conditions: &Conditions,
        floor: LowerBounds,
    ) -> (Vec<Operation>, Option<Micros>) {
        if self.goes_by_session(client, random, conditions) {
            return (vec![self.ask_in_session(client, random, floor)], None);
        }
        let stale = random.random_range(0..10_000) < conditions.stale;
        let age = stale.then(|| if random.random_bool(0.5) { MAX_READ_AGE } else { ANY_STALENESS });
        let floor = match age {
            None => floor.all,
            Some(MAX_READ_AGE) => floor.node.max(floor.aged),
            Some(_) => floor.node,
        };
        let count = random.random_range(1..=conditions.batch);
        self.workload.begin_batch(&mut Chance(random));
        let reads = stale || conditions.leases && random.random_bool(0.3);
        let mut operations = Vec::with_capacity(count);
        for _ in 0..count {
            let query = reads || (!self.only_writes && random.random_bool(0.4));
            operations.push(self.draw(random, query));
        }
        let asked =
            PendingBatch { operations: operations.clone(), stale, floor, moment: self.tick() };
        self.asked[client] = Some(asked);
        (operations, age)
    }

    fn goes_by_session(
        &self,
        client: usize,
        random: &mut SplitMix64,
        conditions: &Conditions,
    ) -> bool {
        let under_way = self.sessions[client].is_under_way();
        under_way || conditions.sessions > 0 && random.random_range(0..10_000) < conditions.sessions
    }

    fn ask_in_session(
        &mut self,
        client: usize,
        random: &mut SplitMix64,
        floor: LowerBounds,
    ) -> Operation {
        let moment = self.tick();
        let operation = if self.sessions[client].is_idle() {
            self.workload.begin_batch(&mut Chance(random));
            let Operation::Command(command) = self.draw(random, false) else {
                unreachable!("a command was asked for")
            };
            self.sessions[client].begin(command, moment, floor.all)
        } else {
            self.sessions[client].next_operation(random)
        };
        let operations = vec![operation.clone()];
        self.asked[client] =
            Some(PendingBatch { operations, stale: false, floor: floor.all, moment });
        operation
    }

    fn draw(&mut self, random: &mut SplitMix64, query: bool) -> Operation {
        if query {
            return Operation::Query(self.workload.query(&mut Chance(random)));
        }
        let command = self.workload.command(&mut Chance(random));
        Operation::Command(self.assign_number(&command))
    }

    /// Gives a command the next number.
    pub fn assign_number(&mut self, command: &[u8]) -> Bytes {
        self.next_number += 1;
        let command = numbered(self.next_number, self.padding, command);
        if self.cost > 0 { with_cost(command, self.cost) } else { command }
    }

    fn tick(&mut self) -> u64 {
        self.moment += 1;
        self.moment
    }

    /// The batch whose outcome the client waits for.
    pub fn pending_batch(&self, client: usize) -> Option<&PendingBatch> {
        self.asked[client].as_ref()
    }

    /// Whether the client waits for an outcome.
    pub fn is_waiting(&self, client: usize) -> bool {
        self.asked[client].is_some()
    }

    /// The client's batch was lost with its node.
    pub fn on_batch_lost(&mut self, client: usize) -> Result<(), Violation> {
        let Some(asked) = self.asked[client].take() else { return Ok(()) };
        self.outcomes.uncertain += 1;
        if is_of_session(&asked.operations) {
            self.sessions[client].on_batch_lost();
            return Ok(());
        }
        self.end(client, &asked, Answer::Unknown, Vec::new())
    }

    /// The run is over: the outcomes of commands that are still under way in sessions stay unknown.
    pub fn abandon_pending(&mut self) -> Result<(), Violation> {
        for client in 0..self.sessions.len() {
            if let Some(pending) = self.sessions[client].take() {
                self.end_pending(client, pending, KnownOutcome::Unknown)?;
            }
        }
        Ok(())
    }

    fn on_session_outcome(
        &mut self,
        client: usize,
        asked: &PendingBatch,
        outcome: &Outcome,
        checks: &mut SafetyChecker<W::Machine>,
    ) -> Result<(), Violation> {
        match outcome {
            Outcome::Done { .. } => self.outcomes.done += 1,
            Outcome::NoLeader { .. }
            | Outcome::Refused(_)
            | Outcome::Busy
            | Outcome::Full
            | Outcome::Stopped => {
                self.outcomes.refused += 1;
            }
            Outcome::Uncertain { .. } => self.outcomes.uncertain += 1,
        }
        let session = &mut self.sessions[client];
        let Some(known) = session.on_outcome(&asked.operations[0], outcome, checks)? else {
            return Ok(());
        };
        let pending = session.take().expect("something is known of it");
        self.end_pending(client, pending, known)
    }

    fn end_pending(
        &mut self,
        client: usize,
        pending: Pending,
        known: KnownOutcome,
    ) -> Result<(), Violation> {
        let Pending { command, moment, floor, .. } = pending;
        let operations = vec![Operation::Command(command)];
        let asked = PendingBatch { operations, stale: false, floor, moment };
        let (answer, places) = match known {
            KnownOutcome::Done(own, place) => (Answer::Done(vec![own]), vec![place]),
            KnownOutcome::Refused => (Answer::Refused, Vec::new()),
            KnownOutcome::Unknown => (Answer::Unknown, Vec::new()),
        };
        self.end(client, &asked, answer, places)
    }

    /// The client's batch has its outcome.
    pub fn on_outcome(
        &mut self,
        client: usize,
        outcome: Outcome,
        checks: &mut SafetyChecker<W::Machine>,
    ) -> Result<(), Violation> {
        let asked = self.asked[client].take().ok_or("an outcome for a batch nobody waits for")?;
        let writes = asked.operations.iter().any(Operation::is_command);
        self.answered_writes += u64::from(writes && matches!(outcome, Outcome::Done { .. }));
        if is_of_session(&asked.operations) {
            return self.on_session_outcome(client, &asked, &outcome, checks);
        }
        check_outcome(&asked, &outcome, checks)?;
        let mut places = Vec::new();
        let answer = match outcome {
            Outcome::Done { replies, .. } => {
                self.outcomes.done += 1;
                let read: Vec<_> = replies.iter().filter_map(RecordedReply::decode).collect();
                places = read.iter().map(|shown| shown.seen.length).collect();
                Answer::Done(read.into_iter().map(|shown| shown.own).collect())
            }
            Outcome::NoLeader { .. }
            | Outcome::Refused(_)
            | Outcome::Busy
            | Outcome::Full
            | Outcome::Stopped => {
                self.outcomes.refused += 1;
                Answer::Refused
            }
            Outcome::Uncertain { .. } => {
                self.outcomes.uncertain += 1;
                Answer::Unknown
            }
        };
        self.end(client, &asked, answer, places)
    }

    fn end(
        &mut self,
        client: usize,
        asked: &PendingBatch,
        answer: Answer,
        places: Vec<u64>,
    ) -> Result<(), Violation> {
        let request = |operation: &Operation| match operation {
            Operation::Query(query) => Some(Request::Query(query.clone())),
            other => other.command().map(|command| Request::Command(user_command(command))),
        };
        let exchange = Exchange {
            client,
            asked: asked.moment,
            answered: self.tick(),
            stale: asked.stale,
            operations: asked.operations.iter().filter_map(request).collect(),
            answer,
            places,
        };
        self.workload.on_end(exchange)
    }
}

/// Checks that a batch may have this outcome.
pub fn check_outcome<M: servers::machine::StateMachine>(
    asked: &PendingBatch,
    outcome: &Outcome,
    checks: &mut SafetyChecker<M>,
) -> Result<(), Violation> {
    match outcome {
        Outcome::Done { replies, .. } => check_replies(asked, replies, checks),
        Outcome::NoLeader { .. }
        | Outcome::Refused(_)
        | Outcome::Busy
        | Outcome::Full
        | Outcome::Stopped => {
            numbers(asked).try_for_each(|number| checks.on_command_refused(number))
        }
        Outcome::Uncertain { .. } if numbers(asked).next().is_none() => {
            Err("outcome: a read was answered UNCERTAIN".to_string())
        }
        Outcome::Uncertain { .. } => Ok(()),
    }
}

fn numbers(asked: &PendingBatch) -> impl Iterator<Item = u64> {
    let commands = asked.operations.iter().filter_map(Operation::command);
    commands.map(|command| number_of(command))
}

/// Checks that nothing came between the operations of a batch: each sees the list of commands as
/// the one before it left it.
fn check_replies<M: servers::machine::StateMachine>(
    asked: &PendingBatch,
    replies: &[Bytes],
    checks: &mut SafetyChecker<M>,
) -> Result<(), Violation> {
    let (given, wanted) = (replies.len(), asked.operations.len());
    if given != wanted {
        return Err(format!("outcome: {given} replies for {wanted} operations"));
    }
    let mut last = None;
    for (operation, reply) in asked.operations.iter().zip(replies) {
        let shown = RecordedReply::decode(reply).ok_or("outcome: a reply that no machine gave")?;
        checks.on_client_reply(operation, &shown, asked.floor)?;
        let seen = shown.seen;
        let commands = u64::from(operation.command().is_some());
        if let Some(last) = last
            && seen.length != last + commands
        {
            let length = seen.length;
            return Err(format!("batch: it saw {length} after {last}: not in one piece"));
        }
        last = Some(seen.length);
    }
    Ok(())
}
