//! A *probe* is a linearizable read of how much some lines can take. Unlike a peek, it can prove
//! that a key is empty, and it resolves `$`.

use std::collections::{BTreeMap, BTreeSet};

use servers::group::api::Outcome;
use states::Time;
use store::blocking_queries::{ProbeResult, probe_size};
use store::events::{WaitCondition, WaitQueueKey};

use super::Waiters;
use crate::node_requests::{MAX_BATCH_BYTES, Probe};
use crate::waiter::WaiterStage;

impl Waiters {
    pub fn begin_probe(&mut self) -> Probe {
        let (mut lines, mut new_waiters, mut size) = (BTreeSet::new(), Vec::new(), 0);
        // New waiters and stale lines each get half of the batch, so that neither starves.
        while let Some(number) = self.new_waiters.pop_front_if(|_| size < MAX_BATCH_BYTES / 2) {
            let own = self.all.get(&number).into_iter().flat_map(|waiter| &waiter.wait.queues);
            size += own.filter(|line| lines.insert((*line).clone())).map(probe_size).sum::<usize>();
            new_waiters.push(number);
        }
        self.stale_lines.retain(|line| !lines.contains(line));
        size = size.min(MAX_BATCH_BYTES / 2);
        while size < MAX_BATCH_BYTES
            && let Some(line) = self.stale_lines.pop_first()
        {
            size += probe_size(&line);
            lines.insert(line);
        }
        self.probing.clone_from(&lines);
        Probe { lines: Vec::from_iter(lines), new_waiters }
    }

    pub fn on_probe_failed(&mut self, probe: Probe, outcome: &Outcome) {
        self.probing.clear();
        self.stale_lines
            .extend(probe.lines.into_iter().filter(|line| self.lines.contains_key(line)));
        for number in probe.new_waiters {
            if self.all.get(&number).is_some_and(|waiter| waiter.stage == WaiterStage::New) {
                self.finish(number, outcome.clone());
            }
        }
    }

    pub fn on_probe(
        &mut self,
        probe: &Probe,
        sights: impl Iterator<Item = ProbeResult>,
        now: Time,
    ) {
        self.probing.clear();
        let seen = BTreeMap::from_iter(probe.lines.iter().zip(sights));
        probe.new_waiters.iter().for_each(|number| self.on_first_probe(*number, &seen));
        for (line, sight) in seen {
            self.note_claimable(line, sight, now);
            let Some(queue) = self.lines.get_mut(line) else { continue };
            (queue.available, queue.has_missed) = (queue.unpromised(sight), false);
            queue.held_until.take_if(|_| queue.available == 0);
            let is_ready = |number: &u64| {
                line.1 != WaitCondition::Entry
                    || self.all[number]
                        .stream_ids(&line.0)
                        .any(|id| id.is_some_and(|id| id < sight.newest))
            };
            if line.1 == WaitCondition::Entry || (line.1.group().is_some() && sight.needs_attempt) {
                let ready = queue
                    .idle
                    .iter()
                    .copied()
                    .filter(|number| self.all[number].stage == WaiterStage::Asleep);
                Vec::from_iter(ready.filter(is_ready))
                    .into_iter()
                    .for_each(|number| self.start_attempt(number, Some(line)));
            }
            self.serve(line, now);
        }
        for &number in &probe.new_waiters {
            self.all
                .get(&number)
                .filter(|waiter| waiter.stage == WaiterStage::Asleep)
                .inspect(|it| self.sleeping += usize::from(!it.inbox.is_asleep.replace(true)));
            self.finish_if_ready(number);
        }
    }

    /// Applies the result of a waiter's first probe. This is also when `$` is resolved to an ID.
    pub(super) fn on_first_probe(
        &mut self,
        number: u64,
        seen: &BTreeMap<&WaitQueueKey, ProbeResult>,
    ) {
        let Some(waiter) =
            self.all.get_mut(&number).filter(|waiter| waiter.stage == WaiterStage::New)
        else {
            return;
        };
        let (mut is_wrong, mut is_empty) = (false, true);
        for (at, sight) in waiter.wait.queues.iter().filter_map(|line| seen.get(line)).enumerate() {
            let after = waiter.wait.after.get_mut(at).map(|id| *id.get_or_insert(sight.last));
            is_wrong |= sight.needs_attempt;
            is_empty &= sight.count == 0 && after.is_none_or(|id| id >= sight.newest);
        }
        (waiter.stage, waiter.has_found_nothing) = (WaiterStage::Asleep, is_empty && !is_wrong);
        if is_wrong || (is_empty && waiter.needs_consumer_refresh()) {
            self.start_attempt(number, None); // to get the store's error, or to add the consumer
        }
    }
}
