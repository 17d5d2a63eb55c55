//! The blocked clients of this node, queued in lines. A linearizable probe tells how much a line
//! can take, and then that many of its oldest waiters make an attempt. Must never reply nil unless
//! a probe or an attempt has found nothing, nor while an attempt is in flight.

mod claims;
mod order;
mod peeks;
mod probes;
mod streams;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

use messages::{NodeId, Operation};
use servers::group::api::Outcome;
use states::{Micros, Time};
use store::Deferral;
use store::blocking_queries::{BlockingRequest, ProbeResult};
use store::events::{Events, Key, WaitCondition, WaitQueueKey};

use crate::inbox::Inbox;
use crate::node_requests::{self, Outbox, RequestKind, local_reply};
use crate::waiter::{Waiter, WaiterStage};
use crate::waiter_priority::NodePriorities;

/// How long priorities are still tracked after the last waiter has left, since it may soon be back.
const PRIORITY_RETENTION: Micros = Micros(10_000_000);

const NIL: &[u8] = b"*-1\r\n";
const UNBLOCKED: &[u8] = b"-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n";

/// The waiters of one line, and how much that line is known to have.
#[derive(Default)]
struct Queue {
    /// The waiters that are not making an attempt, oldest first.
    idle: BTreeSet<u64>,
    /// Number of waiters that are making an attempt.
    trying: usize,
    /// How many elements of this line those attempts will take.
    promised: u128,
    /// How many elements the last probe found, less those promised since.
    available: u64,
    /// The end of the grace period for other nodes.
    held_until: Option<Time>,
    /// Whether an attempt has found nothing since the last probe, so that a peek may mislead.
    has_missed: bool,
}

impl Queue {
    /// Returns how many of the elements seen are not yet promised to an attempt.
    fn unpromised(&self, sight: ProbeResult) -> u64 {
        u128::from(sight.count).saturating_sub(self.promised) as u64
    }
}

pub struct Waiters {
    node: NodeId,
    events: Events,
    /// The waiters, by an increasing ID.
    all: BTreeMap<u64, Waiter>,
    by_client: BTreeMap<u64, u64>,
    last: u64,
    /// Number of waiters whose inbox is marked as asleep.
    sleeping: usize,
    lines: BTreeMap<WaitQueueKey, Queue>,
    /// The lines that need a probe.
    stale_lines: BTreeSet<WaitQueueKey>,
    /// The lines of the probe in flight.
    probing: BTreeSet<WaitQueueKey>,
    /// The lines that have changed or got a waiter since the last peek.
    unpeeked: BTreeSet<WaitQueueKey>,
    new_waiters: VecDeque<u64>,
    /// The waiters that are making an attempt.
    trying: BTreeSet<u64>,
    /// The waiters whose attempt has not been sent yet.
    unsent: Vec<u64>,
    deadlines: BTreeSet<(Time, u64)>,
    graces: BTreeSet<(Time, WaitQueueKey)>,
    /// When a pending entry becomes claimable for a line, although nothing changes.
    claimable_at: BTreeMap<WaitQueueKey, Time>,
    priorities: NodePriorities,
    needs_events_until: Time,
}

impl Waiters {
    pub fn new(node: NodeId, events: Events) -> Waiters {
        Waiters {
            node,
            events,
            all: BTreeMap::new(),
            by_client: BTreeMap::new(),
            last: 0,
            sleeping: 0,
            lines: BTreeMap::new(),
            stale_lines: BTreeSet::new(),
            probing: BTreeSet::new(),
            unpeeked: BTreeSet::new(),
            new_waiters: VecDeque::new(),
            trying: BTreeSet::new(),
            unsent: Vec::new(),
            deadlines: BTreeSet::new(),
            graces: BTreeSet::new(),
            claimable_at: BTreeMap::new(),
            priorities: NodePriorities::default(),
            needs_events_until: Time(0),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub fn sleeping_count(&self) -> usize {
        self.sleeping
    }

    /// Returns whether the node needs the store's events about keys and attempts.
    pub fn needs_store_events(&mut self, now: Time) -> bool {
        if !self.is_empty() {
            self.needs_events_until = now + PRIORITY_RETENTION;
        } else if now >= self.needs_events_until {
            self.priorities.clear();
        }
        now < self.needs_events_until
    }

    pub fn needs_probe(&self) -> bool {
        !self.new_waiters.is_empty() || !self.stale_lines.is_empty()
    }

    pub fn deadline(&self) -> Option<Time> {
        let (waits, graces) =
            (self.deadlines.first().map(|it| it.0), self.graces.first().map(|it| it.0));
        waits.into_iter().chain(graces).chain(self.claimable_at.values().copied()).min()
    }

    pub fn is_yielding(&self) -> bool {
        !self.graces.is_empty()
    }

    pub fn is_serving_waiters(&self) -> bool {
        !(self.trying.is_empty() && self.stale_lines.is_empty() && self.probing.is_empty())
    }

    pub fn may_change(&self, keys: &[Key]) -> bool {
        let lines = self.stale_lines.iter().chain(&self.probing);
        let firsts = lines.filter_map(|line| self.lines.get(line)?.idle.first());
        let astir = BTreeSet::from_iter(firsts.chain(&self.trying));
        let mut waiters = astir.into_iter().filter_map(|number| self.all.get(number));
        waiters.any(|waiter| keys.iter().any(|key| waiter.may_change(key)))
    }

    /// Adds a waiter. It joins its lines before its first probe, so that no change is missed.
    pub fn add(&mut self, inbox: Rc<Inbox>, wait: BlockingRequest, now: Time) {
        self.last += 1;
        let (number, lines) = (self.last, wait.queues.clone());
        let deadline = wait
            .timeout
            .and_then(|time| now.0.checked_add(time.as_micros().try_into().ok()?))
            .map(Time);
        self.deadlines.extend(deadline.map(|deadline| (deadline, number)));
        self.by_client.insert(inbox.client, number);
        self.all.insert(number, Waiter::new(inbox, wait, now, deadline));
        for line in &lines {
            self.events.watch(&line.0, true);
            self.lines.entry(line.clone()).or_default().idle.insert(number);
        }
        lines.iter().for_each(|line| self.serve(line, now));
        if !self.trying.contains(&number) {
            self.new_waiters.push_back(number);
            self.unpeeked.extend(lines);
        }
    }

    pub fn unblock(&mut self, client: u64, with_error: bool) -> bool {
        let number = self.by_client.get(&client).copied();
        number
            .inspect(|number| {
                self.end(*number, local_reply(if with_error { UNBLOCKED } else { NIL }))
            })
            .is_some()
    }

    pub fn remove_client(&mut self, client: u64) {
        let Some(number) = self.by_client.get(&client).copied() else { return };
        self.withdraw(number);
        self.remove(number);
    }

    /// Cancels a waiter's attempt if it is unsent, and puts the waiter back in its lines.
    fn withdraw(&mut self, number: u64) {
        self.unsent.retain(|other| *other != number);
        self.requeue(number);
    }

    pub fn end_all(&mut self, outcome: &Outcome) {
        Vec::from_iter(self.all.keys().copied())
            .into_iter()
            .for_each(|number| self.end(number, outcome.clone()));
    }

    /// Sets a waiter's outcome, and unblocks it as soon as that is safe.
    fn end(&mut self, number: u64, outcome: Outcome) {
        if let Some(waiter) = self.all.get_mut(&number) {
            waiter.pending_outcome.get_or_insert_with(|| Box::new(outcome));
            self.finish_if_ready(number);
        }
    }

    /// Unblocks a waiter that has a pending outcome, if that is safe by now.
    fn finish_if_ready(&mut self, number: u64) {
        let Some(waiter) = self.all.get_mut(&number) else { return };
        let Some(ending) = waiter.pending_outcome.as_deref().cloned() else { return };
        let lacks_proof = ending == local_reply(NIL) && !waiter.has_found_nothing;
        match waiter.stage {
            WaiterStage::Trying(_) => {}
            WaiterStage::New if lacks_proof => {}
            WaiterStage::Asleep if lacks_proof => self.start_attempt(number, None),
            WaiterStage::New | WaiterStage::Asleep => self.finish(number, ending),
        }
    }

    /// Removes a waiter, and gives its client the outcome.
    fn finish(&mut self, number: u64, outcome: Outcome) {
        let Some(Waiter { inbox, wait, .. }) = self.remove(number) else { return };
        inbox.set_outcome(if outcome == local_reply(NIL) {
            local_reply(wait.timeout_reply())
        } else {
            outcome
        });
    }

    /// Removes a waiter that is not making an attempt.
    fn remove(&mut self, number: u64) -> Option<Waiter> {
        let waiter = self.all.remove(&number)?;
        self.sleeping -= usize::from(waiter.inbox.is_asleep.take());
        self.events.remove_reader(number);
        self.by_client.remove(&waiter.inbox.client);
        waiter.deadline.inspect(|deadline| _ = self.deadlines.remove(&(*deadline, number)));
        for line in &waiter.wait.queues {
            let Some(queue) = self.lines.get_mut(line) else { continue };
            queue.idle.remove(&number);
            if queue.idle.is_empty() && queue.trying == 0 {
                self.lines.remove(line);
                self.unpeeked.remove(line);
                self.claimable_at.remove(line);
                let is_wanted = self.lines_of(&line.0).next().is_some();
                self.events.watch(&line.0, is_wanted);
            }
            if self.lines.get(line).is_none_or(|queue| queue.idle.is_empty()) {
                self.stale_lines.remove(line);
            }
        }
        Some(waiter)
    }

    fn lines_of(&self, key: &Key) -> impl Iterator<Item = (&WaitQueueKey, &Queue)> {
        self.lines
            .range((key.clone(), WaitCondition::Element)..)
            .take_while(move |((own, _), _)| own == key)
    }

    pub fn on_change(&mut self, key: &Key) {
        let idle = self.lines_of(key).filter(|(_, queue)| !queue.idle.is_empty());
        let lines = Vec::from_iter(idle.map(|(line, _)| line.clone()));
        self.unpeeked.extend(lines.iter().cloned());
        self.stale_lines.extend(lines);
    }

    pub fn mark_all_stale(&mut self) {
        let idle = self.lines.iter().filter(|(_, queue)| !queue.idle.is_empty());
        self.stale_lines.extend(idle.map(|(line, _)| line.clone()));
    }

    /// Starts attempts for the oldest waiters of a line, except for elements left to other nodes.
    fn serve(&mut self, line: &WaitQueueKey, now: Time) {
        let others = self.priorities.nodes_ahead(line, self.node).len() as u64;
        while let Some(queue) = self.lines.get_mut(line).filter(|queue| queue.available > 0)
            && let Some(&first) = queue.idle.first()
        {
            if queue.available <= others {
                let until = *queue.held_until.get_or_insert(now + self.priorities.grace_period());
                self.graces.insert((until, line.clone()));
                return;
            }
            self.start_attempt(first, Some(line));
        }
    }

    fn start_attempt(&mut self, number: u64, prompting_line: Option<&WaitQueueKey>) {
        let Some(waiter) = self.all.get_mut(&number).filter(|_| self.trying.insert(number)) else {
            return;
        };
        let prompting_line =
            waiter.wait.queues.iter().position(|line| Some(line) == prompting_line).unwrap_or(0);
        waiter.stage = WaiterStage::Trying(prompting_line);
        for (at, line) in waiter.wait.queues.iter().enumerate() {
            let Some(queue) = self.lines.get_mut(line) else { continue };
            queue.idle.remove(&number);
            queue.trying += 1;
            if at == prompting_line {
                queue.promised += u128::from(waiter.wait.max_items);
                queue.available = queue.available.saturating_sub(waiter.wait.max_items);
            }
        }
        self.unsent.push(number);
    }

    /// Puts a waiter back in its lines after an attempt. What was promised to it may still be
    /// there, so its lines need a probe.
    fn requeue(&mut self, number: u64) {
        let Some(waiter) = self.all.get_mut(&number) else { return };
        let WaiterStage::Trying(prompting_line) = waiter.stage else { return };
        waiter.stage = WaiterStage::Asleep;
        self.trying.remove(&number);
        for (at, line) in waiter.wait.queues.iter().enumerate() {
            let Some(queue) = self.lines.get_mut(line) else { continue };
            queue.idle.insert(number);
            queue.trying -= 1;
            queue.promised -= if at == prompting_line { waiter.wait.max_items.into() } else { 0 };
            self.stale_lines.insert(line.clone());
        }
    }

    /// Handles any node's attempt. A node that applies a push and another node's pop in one step
    /// sees no element, so it makes an attempt anyway, to get its turn.
    pub fn on_attempt_applied(
        &mut self,
        node: NodeId,
        lines: &[WaitQueueKey],
        is_served: bool,
        now: Time,
    ) {
        for line in lines {
            self.priorities.record_attempt(line, node, is_served);
            let Some(queue) = self.lines.get_mut(line).filter(|_| is_served && node != self.node)
            else {
                continue;
            };
            queue.available = queue.available.saturating_sub(1);
            queue.held_until = None;
            let overtaken = queue
                .idle
                .first()
                .copied()
                .filter(|_| queue.trying == 0 && !self.priorities.has(line, self.node));
            match overtaken.filter(|first| self.all[first].stage == WaiterStage::Asleep) {
                Some(first) => self.start_attempt(first, Some(line)),
                None => self.serve(line, now),
            }
        }
    }

    pub fn step(&mut self, now: Time, outbox: &mut Outbox) {
        while let Some(&(_, number)) = self.deadlines.first().filter(|(due, _)| *due <= now) {
            self.deadlines.pop_first();
            self.end(number, local_reply(NIL));
        }
        self.mark_claimable_stale(now);
        while self.graces.first().is_some_and(|(due, _)| *due <= now)
            && let Some((due, line)) = self.graces.pop_first()
        {
            if self
                .lines
                .get_mut(&line)
                .is_some_and(|queue| queue.held_until.take_if(|it| *it == due).is_some())
            {
                let passed = self.priorities.nodes_ahead(&line, self.node).to_vec();
                self.priorities.remove_nodes(&line, |node| passed.contains(&node));
                self.serve(&line, now);
            }
        }
        let attempts = std::mem::take(&mut self.unsent).into_iter().map(|number| {
            let waiter @ Waiter { wait, inbox, .. } = &self.all[&number];
            waiter.note_attempt(now);
            let request = wait.attempt(self.node, inbox.is_asleep()).into();
            (
                number,
                if wait.writes() { Operation::Command(request) } else { Operation::Query(request) },
            )
        });
        let (writes, reads): (Vec<_>, Vec<_>) =
            attempts.partition(|(_, attempt)| attempt.is_command());
        for mut left in [writes, reads] {
            while !left.is_empty() {
                let count = node_requests::count_fitting_in_batch(
                    left.iter().map(|(_, attempt)| attempt.size()),
                );
                let (numbers, operations) = left.drain(..count).unzip();
                outbox.send(RequestKind::Attempts(numbers, now), operations, now);
            }
        }
    }

    pub fn on_attempts(&mut self, numbers: &[u64], outcome: &Outcome, took: Micros) {
        self.priorities.note_attempt(took);
        for (at, &number) in numbers.iter().enumerate() {
            self.requeue(number);
            let Some(waiter) = self.all.get_mut(&number) else { continue };
            let (own, reply) =
                (node_requests::operation_outcome(outcome, at), node_requests::reply(outcome, at));
            let is_nil = reply.is_some_and(|reply| waiter.wait.keeps_waiting_after(reply));
            let deferral = reply.and_then(|it| Deferral::of(it));
            if is_nil || deferral == Some(Deferral::BatchSpent) {
                waiter.has_found_nothing |= is_nil;
                self.sleeping += usize::from(!waiter.inbox.is_asleep.replace(true));
                for line in &waiter.wait.queues {
                    let Some(queue) = self.lines.get_mut(line) else { continue };
                    (queue.available, queue.has_missed) = (0, true);
                }
                self.finish_if_ready(number);
            } else {
                self.finish(number, own);
            }
        }
    }
}
