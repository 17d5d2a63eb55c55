//! The clients of this node that wait, in lines. A linearizable look tells what a line can take, and
//! then as many of its oldest waiters make an attempt. Must never answer nil unless a look or an
//! attempt has found nothing, nor while an attempt is under way.

mod claims;
mod order;
mod peeks;
mod streams;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

use messages::{NodeId, Operation};
use servers::group::api::Outcome;
use states::{Micros, Time};
use store::Deferral;
use store::blocking_queries::{Sight, Wait, size_in_look};
use store::events::{Events, Key, Line, Want};

use crate::inbox::Inbox;
use crate::node_requests::{self, Look, MOST_BYTES, Outbox, Reason, said};
use crate::waiter::{Waiter, WaiterStage};
use crate::waiter_priority::Turns;

/// Time for which the turns are still followed after the last waiter, which may soon be back.
const AFTERWARDS: Micros = Micros(10_000_000);

const NIL: &[u8] = b"*-1\r\n";
const UNBLOCKED: &[u8] = b"-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n";

#[derive(Default)]
struct Queue {
    /// The waiters that make no attempt, oldest first.
    idle: BTreeSet<u64>,
    /// Number of those that make one, and how many things of this line they will take.
    trying: usize,
    promised: u128,
    /// How many things were there at the last look, less those promised since.
    available: u64,
    /// The end of the grace for other nodes.
    held_until: Option<Time>,
    /// An attempt has found nothing since the last look, so this node's own state may mislead.
    has_missed: bool,
}

impl Queue {
    fn unpromised(&self, sight: Sight) -> u64 {
        u128::from(sight.count).saturating_sub(self.promised) as u64
    }
}

pub struct Waiters {
    node: NodeId,
    events: Events,
    /// By a number that rises.
    all: BTreeMap<u64, Waiter>,
    by_client: BTreeMap<u64, u64>,
    last: u64,
    /// Number of waiters whose inbox says that they sleep.
    sleeping: usize,
    lines: BTreeMap<Line, Queue>,
    /// The lines that need a look, and those of the look that is under way.
    doubted: BTreeSet<Line>,
    looked_at: BTreeSet<Line>,
    /// The lines that have changed or got a waiter since the last peek.
    unpeeked: BTreeSet<Line>,
    newcomers: VecDeque<u64>,
    /// The waiters that make an attempt, and those of them whose attempt is not sent yet.
    trying: BTreeSet<u64>,
    unsent: Vec<u64>,
    deadlines: BTreeSet<(Time, u64)>,
    graces: BTreeSet<(Time, Line)>,
    /// When a pending entry becomes claimable for a line, although nothing changes.
    claimable_at: BTreeMap<Line, Time>,
    turns: Turns,
    follows_until: Time,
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
            doubted: BTreeSet::new(),
            looked_at: BTreeSet::new(),
            unpeeked: BTreeSet::new(),
            newcomers: VecDeque::new(),
            trying: BTreeSet::new(),
            unsent: Vec::new(),
            deadlines: BTreeSet::new(),
            graces: BTreeSet::new(),
            claimable_at: BTreeMap::new(),
            turns: Turns::default(),
            follows_until: Time(0),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub fn sleeping(&self) -> usize {
        self.sleeping
    }

    /// Returns whether the node needs the store's events about keys and attempts.
    pub fn follows_turns(&mut self, now: Time) -> bool {
        if !self.is_empty() {
            self.follows_until = now + AFTERWARDS;
        } else if now >= self.follows_until {
            self.turns.clear();
        }
        now < self.follows_until
    }

    pub fn wants_look(&self) -> bool {
        !self.newcomers.is_empty() || !self.doubted.is_empty()
    }

    pub fn deadline(&self) -> Option<Time> {
        let (waits, graces) =
            (self.deadlines.first().map(|it| it.0), self.graces.first().map(|it| it.0));
        waits.into_iter().chain(graces).chain(self.claimable_at.values().copied()).min()
    }

    pub fn is_yielding(&self) -> bool {
        !self.graces.is_empty()
    }

    pub fn is_astir(&self) -> bool {
        !(self.trying.is_empty() && self.doubted.is_empty() && self.looked_at.is_empty())
    }

    pub fn may_change(&self, keys: &[Key]) -> bool {
        let lines = self.doubted.iter().chain(&self.looked_at);
        let firsts = lines.filter_map(|line| self.lines.get(line)?.idle.first());
        let astir = BTreeSet::from_iter(firsts.chain(&self.trying));
        let mut waiters = astir.into_iter().filter_map(|number| self.all.get(number));
        waiters.any(|waiter| keys.iter().any(|key| waiter.may_change(key)))
    }

    /// The waiter joins its lines before it looks, so that no change comes between the two.
    pub fn add(&mut self, inbox: Rc<Inbox>, wait: Wait, now: Time) {
        self.last += 1;
        let (number, lines) = (self.last, wait.lines.clone());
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
            self.newcomers.push_back(number);
            self.unpeeked.extend(lines);
        }
    }

    pub fn unblock(&mut self, client: u64, with_error: bool) -> bool {
        let number = self.by_client.get(&client).copied();
        number
            .inspect(|number| self.end(*number, said(if with_error { UNBLOCKED } else { NIL })))
            .is_some()
    }

    pub fn leave(&mut self, client: u64) {
        let Some(number) = self.by_client.get(&client).copied() else { return };
        self.withdraw(number);
        self.remove(number);
    }

    fn withdraw(&mut self, number: u64) {
        self.unsent.retain(|other| *other != number);
        self.rest(number);
    }

    pub fn end_all(&mut self, outcome: &Outcome) {
        Vec::from_iter(self.all.keys().copied())
            .into_iter()
            .for_each(|number| self.end(number, outcome.clone()));
    }

    fn end(&mut self, number: u64, outcome: Outcome) {
        if let Some(waiter) = self.all.get_mut(&number) {
            waiter.ending.get_or_insert_with(|| Box::new(outcome));
            self.settle(number);
        }
    }

    /// Ends a wait that is to end, if it may.
    fn settle(&mut self, number: u64) {
        let Some(waiter) = self.all.get_mut(&number) else { return };
        let Some(ending) = waiter.ending.as_deref().cloned() else { return };
        let lacks_proof = ending == said(NIL) && !waiter.has_found_nothing;
        match waiter.stage {
            WaiterStage::Trying(_) => {}
            WaiterStage::New if lacks_proof => {}
            WaiterStage::Asleep if lacks_proof => self.begin(number, None),
            WaiterStage::New | WaiterStage::Asleep => self.finish(number, ending),
        }
    }

    fn finish(&mut self, number: u64, outcome: Outcome) {
        let Some(Waiter { inbox, wait, .. }) = self.remove(number) else { return };
        inbox.answer(if outcome == said(NIL) { said(wait.nothing()) } else { outcome });
    }

    /// Removes a waiter that makes no attempt.
    fn remove(&mut self, number: u64) -> Option<Waiter> {
        let waiter = self.all.remove(&number)?;
        self.sleeping -= usize::from(waiter.inbox.is_asleep.take());
        self.events.remove_reader(number);
        self.by_client.remove(&waiter.inbox.client);
        waiter.deadline.inspect(|deadline| _ = self.deadlines.remove(&(*deadline, number)));
        for line in &waiter.wait.lines {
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
                self.doubted.remove(line);
            }
        }
        Some(waiter)
    }

    fn lines_of(&self, key: &Key) -> impl Iterator<Item = (&Line, &Queue)> {
        self.lines.range((key.clone(), Want::Element)..).take_while(move |((own, _), _)| own == key)
    }

    pub fn on_change(&mut self, key: &Key) {
        let idle = self.lines_of(key).filter(|(_, queue)| !queue.idle.is_empty());
        let lines = Vec::from_iter(idle.map(|(line, _)| line.clone()));
        self.unpeeked.extend(lines.iter().cloned());
        self.doubted.extend(lines);
    }

    pub fn doubt_all(&mut self) {
        let idle = self.lines.iter().filter(|(_, queue)| !queue.idle.is_empty());
        self.doubted.extend(idle.map(|(line, _)| line.clone()));
    }

    /// Lets the oldest waiters of a line try for what it has, beyond what is left to other nodes.
    fn serve(&mut self, line: &Line, now: Time) {
        let others = self.turns.before(line, self.node).len() as u64;
        while let Some(queue) = self.lines.get_mut(line).filter(|queue| queue.available > 0)
            && let Some(&first) = queue.idle.first()
        {
            if queue.available <= others {
                let until = *queue.held_until.get_or_insert(now + self.turns.grace());
                self.graces.insert((until, line.clone()));
                return;
            }
            self.begin(first, Some(line));
        }
    }

    fn begin(&mut self, number: u64, sake: Option<&Line>) {
        let Some(waiter) = self.all.get_mut(&number).filter(|_| self.trying.insert(number)) else {
            return;
        };
        let sake = waiter.wait.lines.iter().position(|line| Some(line) == sake).unwrap_or(0);
        waiter.stage = WaiterStage::Trying(sake);
        for (at, line) in waiter.wait.lines.iter().enumerate() {
            let Some(queue) = self.lines.get_mut(line) else { continue };
            queue.idle.remove(&number);
            queue.trying += 1;
            if at == sake {
                queue.promised += u128::from(waiter.wait.share);
                queue.available = queue.available.saturating_sub(waiter.wait.share);
            }
        }
        self.unsent.push(number);
    }

    /// Puts a waiter back in its place after an attempt. What was promised to it may still be there,
    /// so those who wait with it need a look.
    fn rest(&mut self, number: u64) {
        let Some(waiter) = self.all.get_mut(&number) else { return };
        let WaiterStage::Trying(sake) = waiter.stage else { return };
        waiter.stage = WaiterStage::Asleep;
        self.trying.remove(&number);
        for (at, line) in waiter.wait.lines.iter().enumerate() {
            let Some(queue) = self.lines.get_mut(line) else { continue };
            queue.idle.insert(number);
            queue.trying -= 1;
            queue.promised -= if at == sake { waiter.wait.share.into() } else { 0 };
            self.doubted.insert(line.clone());
        }
    }

    /// A node that applies a push and another node's pop in one step sees no element. So it makes an
    /// attempt all the same, to get its turn.
    pub fn on_tried(&mut self, node: NodeId, lines: &[Line], is_served: bool, now: Time) {
        for line in lines {
            self.turns.note(line, node, is_served);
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
                .filter(|_| queue.trying == 0 && !self.turns.has(line, self.node));
            match overtaken.filter(|first| self.all[first].stage == WaiterStage::Asleep) {
                Some(first) => self.begin(first, Some(line)),
                None => self.serve(line, now),
            }
        }
    }

    pub fn step(&mut self, now: Time, outbox: &mut Outbox) {
        while let Some(&(_, number)) = self.deadlines.first().filter(|(due, _)| *due <= now) {
            self.deadlines.pop_first();
            self.end(number, said(NIL));
        }
        self.doubt_claimable(now);
        while self.graces.first().is_some_and(|(due, _)| *due <= now)
            && let Some((due, line)) = self.graces.pop_first()
        {
            if self
                .lines
                .get_mut(&line)
                .is_some_and(|queue| queue.held_until.take_if(|it| *it == due).is_some())
            {
                let passed = self.turns.before(&line, self.node).to_vec();
                self.turns.strike(&line, |node| passed.contains(&node));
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
                let count = node_requests::fitting(left.iter().map(|(_, attempt)| attempt.size()));
                let (numbers, operations) = left.drain(..count).unzip();
                outbox.send(Reason::Attempts(numbers, now), operations, now);
            }
        }
    }

    pub fn on_attempts(
        &mut self,
        numbers: &[u64],
        outcome: &Outcome,
        took: Micros,
        outbox: &mut Outbox,
    ) {
        self.turns.note_attempt(took);
        for (at, &number) in numbers.iter().enumerate() {
            self.rest(number);
            let Some(waiter) = self.all.get_mut(&number) else { continue };
            let (own, reply) =
                (node_requests::part(outcome, at), node_requests::reply(outcome, at));
            let is_nil = reply.is_some_and(|reply| waiter.wait.goes_on_after(reply));
            let deferral = reply.and_then(|reply| Deferral::of(reply, false));
            if is_nil || deferral == Some(Deferral::BatchSpent) {
                waiter.has_found_nothing |= is_nil;
                self.sleeping += usize::from(!waiter.inbox.is_asleep.replace(true));
                for line in &waiter.wait.lines {
                    let Some(queue) = self.lines.get_mut(line) else { continue };
                    (queue.available, queue.has_missed) = (0, true);
                }
                self.settle(number);
            } else if matches!(own, Outcome::Uncertain { .. }) {
                // Nil would hide a lost element, a second attempt could take two, and workers end
                // at an error that they do not know.
                outbox
                    .closed
                    .push((waiter.inbox.client, "it is not known whether its pop took effect"));
                self.remove(number);
            } else {
                self.finish(number, own);
            }
        }
    }

    pub fn begin_look(&mut self) -> Look {
        let (mut lines, mut newcomers, mut size) = (BTreeSet::new(), Vec::new(), 0);
        // Half is kept for each kind, so that neither starves.
        while let Some(number) = self.newcomers.pop_front_if(|_| size < MOST_BYTES / 2) {
            let own = self.all.get(&number).into_iter().flat_map(|waiter| &waiter.wait.lines);
            size +=
                own.filter(|line| lines.insert((*line).clone())).map(size_in_look).sum::<usize>();
            newcomers.push(number);
        }
        self.doubted.retain(|line| !lines.contains(line));
        size = size.min(MOST_BYTES / 2);
        while size < MOST_BYTES
            && let Some(line) = self.doubted.pop_first()
        {
            size += size_in_look(&line);
            lines.insert(line);
        }
        self.looked_at.clone_from(&lines);
        Look { lines: Vec::from_iter(lines), newcomers }
    }

    pub fn on_no_look(&mut self, look: Look, outcome: &Outcome) {
        self.looked_at.clear();
        self.doubted.extend(look.lines.into_iter().filter(|line| self.lines.contains_key(line)));
        for number in look.newcomers {
            if self.all.get(&number).is_some_and(|waiter| waiter.stage == WaiterStage::New) {
                self.finish(number, outcome.clone());
            }
        }
    }

    pub fn on_look(&mut self, look: &Look, sights: impl Iterator<Item = Sight>, now: Time) {
        self.looked_at.clear();
        let seen = BTreeMap::from_iter(look.lines.iter().zip(sights));
        look.newcomers.iter().for_each(|number| self.welcome(*number, &seen));
        for (line, sight) in seen {
            self.note_claimable(line, sight, now);
            let Some(queue) = self.lines.get_mut(line) else { continue };
            (queue.available, queue.has_missed) = (queue.unpromised(sight), false);
            queue.held_until.take_if(|_| queue.available == 0);
            let is_ready = |number: &u64| {
                line.1 != Want::Entry
                    || self.all[number]
                        .after(&line.0)
                        .any(|id| id.is_some_and(|id| id < sight.newest))
            };
            if line.1 == Want::Entry || (line.1.group().is_some() && sight.is_wrong) {
                let ready = queue
                    .idle
                    .iter()
                    .copied()
                    .filter(|number| self.all[number].stage == WaiterStage::Asleep);
                Vec::from_iter(ready.filter(is_ready))
                    .into_iter()
                    .for_each(|number| self.begin(number, Some(line)));
            }
            self.serve(line, now);
        }
        for &number in &look.newcomers {
            self.all
                .get(&number)
                .filter(|waiter| waiter.stage == WaiterStage::Asleep)
                .inspect(|it| self.sleeping += usize::from(!it.inbox.is_asleep.replace(true)));
            self.settle(number);
        }
    }

    /// Tells a waiter what its first look has found. That is also when `$` becomes an id.
    fn welcome(&mut self, number: u64, seen: &BTreeMap<&Line, Sight>) {
        let Some(waiter) =
            self.all.get_mut(&number).filter(|waiter| waiter.stage == WaiterStage::New)
        else {
            return;
        };
        let (mut is_wrong, mut is_empty) = (false, true);
        for (at, sight) in waiter.wait.lines.iter().filter_map(|line| seen.get(line)).enumerate() {
            let after = waiter.wait.after.get_mut(at).map(|id| *id.get_or_insert(sight.last));
            is_wrong |= sight.is_wrong;
            is_empty &= sight.count == 0 && after.is_none_or(|id| id >= sight.newest);
        }
        (waiter.stage, waiter.has_found_nothing) = (WaiterStage::Asleep, is_empty && !is_wrong);
        if is_wrong || (is_empty && waiter.is_unseen()) {
            self.begin(number, None); // for the store's error, or for its list of consumers
        }
    }
}
