//! Admits writes only as fast as they are replicated and applied. An entry cannot be taken back, so
//! excess writes wait outside the log, where they can be refused.
//!
//! [`costs`] estimates how long a write will take, and a `gate` limits the sum of those estimates.
//! A write passes two gates: one at its client's node, and one at the leader. After failures, a
//! `byte_window` also limits the bytes at the first.

// Design notes:
//
// An entry cannot be taken back, and its price is unknown until it has run. So each node times its
// entries, and keeps a moving average for each *kind* of command: a Redis command, a script, a
// variant, or a Python method. Commands above 4 KiB are also told apart by their size. A *gate*
// admits writes until their estimates add up to a 25th of `client.timeout`. Estimates are not
// replicated, and decide only when a write enters the log.
//
// - Why two gates? Only a client's own node can refuse a write with certainty, and sees the client
//   leave, so the excess waits there. The leader's gate bounds the sum of all nodes. Neither looks
//   at a follower's progress.
// - Why six lanes? Light, large, medium and heavy writes, unknown scripts and other unknown writes
//   each have a budget, so that none starves another. A shared batch is split unless all its
//   commands are light.
// - What is the kind of a transaction? That of one of its scripts, or else the set of its commands.
// - What does a refused script teach? Nothing, if it was quick. Clients often call a script before
//   they load it, and `NOSCRIPT` would make it count as light.
// - Is a stream of distinct scripts slow? Unknown kinds begin with one write at a time. That window
//   doubles with each round trip while they wait, up to as many as the last one would fit into a
//   budget.
// - What if an estimate is wrong? The store does not rely on it. From level 15 on, the leader
//   states in each batch's origin how many earlier entries it had not applied. If those have taken
//   more than 2²⁷ steps besides the largest of them, the store defers the batch from its first
//   request that may be slow (`kv/store/src/backlog.rs`). Every node and every replay defers the
//   same requests. The connection submits them again within their first timeout, by when their kind
//   counts as heavy. Commands on strings and those in `@fast` pass until they have added 2²⁶ steps.
//   Those in `@admin` and large requests are bounded otherwise, and always pass.
// - Why an index, and not a total of steps? A total would add up any difference between two nodes'
//   counts for ever. The index makes them count only the backlog.
// - What if the links or disks are the limit? The leader admits nothing behind an entry that has
//   outlasted `client.timeout`, and refuses forwarded writes at once if that entry is not even
//   committed. After an admitted write has failed in such a way, its lane limits the unanswered
//   bytes to 64 KiB, plus those that succeeded in the last third of `client.timeout`
//   (`byte_window.rs`). The limit ends when it has held nothing back for `client.timeout`. If it
//   were always on, healthy bursts would take several round trips.
// - Who goes first? The oldest write, but each client that times out or leaves lets the four newest
//   pass. In arrival order, each write would be applied just as its client gives up. A fixed period
//   of "newest first" would renew itself through the timeouts of the writes that it starves.
// - Why are slow entries' commits announced at once? With few entries in flight, followers would
//   otherwise apply one while the leader waits for them to acknowledge the next.
// - What is exempt? Timers, expiry and membership changes, which are no clients' requests.
// - Why does Python size its own batches? All calls of a batch are one command, so it ends a batch
//   at an estimated 50 ms.

mod byte_window;
pub mod costs;
mod gate;

use std::collections::VecDeque;

use messages::LogIndex;
use states::{Micros, RequestId, Time};

use self::byte_window::ByteWindow;
use self::costs::{Lane, WriteCost};
use self::gate::Gate;
use crate::group::api::{Outcome, Token};
use crate::group::requests::pending::{Request, Requester, Requests};

/// The work that one lane of a gate admits is this fraction of the client timeout.
const BUDGETS_PER_TIMEOUT: u64 = 25;

/// Returns the work that one lane of a gate admits.
pub(super) fn budget(client_timeout: Micros) -> Micros {
    Micros((client_timeout.0 / BUDGETS_PER_TIMEOUT).max(1))
}

/// Why writes wait outside the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overload {
    /// They arrive faster than the state machine applies them.
    Applying,
    /// Earlier entries take too long to be committed.
    Replicating,
}

/// The gates of one node.
#[derive(Debug)]
pub(super) struct Admission {
    client_timeout: Micros,
    /// Limits the unanswered writes of this node's clients. The excess waits here rather than at the
    /// leader, since only this node can refuse it with certainty, and sees its clients leave.
    of_clients: Gate,
    /// The windows of that gate's lanes.
    windows: [ByteWindow; Lane::ALL.len()],
    /// Limits the entries that this leader has appended and not applied.
    of_log: Gate,
    /// The entries that `of_log` counts, each with the time at which it was appended.
    unapplied: VecDeque<(LogIndex, WriteCost, Time)>,
    /// When to look at the waiting writes again.
    next_sweep: Time,
    /// When a write was last found to have waited for long, and why.
    last_overload: Option<(Time, Overload)>,
}

impl Admission {
    pub fn new(client_timeout: Micros, append_bytes: usize) -> Admission {
        Admission {
            client_timeout,
            of_clients: Gate::new(budget(client_timeout)),
            windows: Lane::ALL.map(|_| ByteWindow::new(client_timeout, append_bytes)),
            of_log: Gate::new(budget(client_timeout)),
            unapplied: VecDeque::new(),
            next_sweep: Time(0),
            last_overload: None,
        }
    }

    /// Admits a new write of this node's client, or makes it wait.
    pub fn on_write(&mut self, requests: &mut Requests, id: RequestId, work: WriteCost, now: Time) {
        let is_next = !self.of_clients.has_waiting_in(work.lane);
        let is_admitted = is_next && self.has_room_for_client(work.lane, now);
        self.admit_from_client_if(is_admitted, requests, id, work);
    }

    /// Admits the clients' waiting writes for which there is room by now. Their estimates, and so
    /// their lanes, may have changed.
    pub fn admit_waiting_clients(
        &mut self,
        requests: &mut Requests,
        estimate: impl Fn(&Request) -> WriteCost,
        now: Time,
    ) {
        for lane in Lane::ALL {
            while self.of_clients.has_waiting_in(lane)
                && self.has_room_for_client(lane, now)
                && let Some(id) = self.of_clients.dequeue(lane)
            {
                let Some(work) = requests.get(id).map(&estimate) else { continue };
                let is_admitted = self.has_room_for_client(work.lane, now);
                self.admit_from_client_if(is_admitted, requests, id, work);
            }
        }
    }

    fn has_room_for_client(&mut self, lane: Lane, now: Time) -> bool {
        self.of_clients.has_room(lane) && self.windows[lane as usize].admits(now)
    }

    fn admit_from_client_if(
        &mut self,
        is_admitted: bool,
        requests: &mut Requests,
        id: RequestId,
        work: WriteCost,
    ) {
        requests.set_waiting(id, (!is_admitted).then_some(work.lane));
        if is_admitted {
            self.of_clients.charge(work);
            self.windows[work.lane as usize].on_admitted(requests[id].bytes);
            requests.set_admitted(id, work);
        } else {
            self.of_clients.enqueue(work.lane, id);
        }
    }

    /// Stops counting a request. Returns whether a waiting write may take its place.
    pub fn on_removed(&mut self, request: &Request) -> bool {
        request.admitted.is_some_and(|work| {
            self.of_clients.release(work);
            self.windows[work.lane as usize].on_ended(request.bytes);
            self.of_clients.has_waiting_in(work.lane)
        })
    }

    /// Learns from the outcome of a client's request whether too much is admitted.
    pub fn on_outcome(&mut self, request: &Request, outcome: &Outcome, now: Time) {
        let Some(lane) = request.admitted.map(|it| it.lane).or(request.waits_in) else { return };
        let window = &mut self.windows[lane as usize];
        match outcome {
            Outcome::Done { .. } => window.on_succeeded(request.bytes, now),
            Outcome::Busy | Outcome::Uncertain { .. } => {
                if request.admitted.is_some() {
                    window.limit(now);
                }
                if !request.is_abandoned {
                    self.of_clients.on_client_gave_up(lane);
                }
            }
            _ => {}
        }
    }

    /// Returns whether this leader may append a write now. Otherwise makes it wait.
    pub fn admits_to_log(
        &mut self,
        requests: &mut Requests,
        id: RequestId,
        lane: Lane,
        now: Time,
    ) -> bool {
        let is_next = !self.of_log.has_waiting_in(lane) && !self.is_log_backlogged(now);
        self.admit_to_log_if(is_next && self.of_log.has_room(lane), requests, id, lane)
    }

    /// Takes a waiting write that this leader may append by now.
    pub fn next_for_log(
        &mut self,
        requests: &mut Requests,
        estimate: impl Fn(&Request) -> WriteCost,
        now: Time,
    ) -> Option<(RequestId, WriteCost)> {
        for lane in Lane::ALL {
            while self.of_log.has_waiting_in(lane)
                && self.of_log.has_room(lane)
                && !self.is_log_backlogged(now)
                && let Some(id) = self.of_log.dequeue(lane)
            {
                let Some(work) = requests.get(id).map(&estimate) else { continue };
                if self.admit_to_log_if(self.of_log.has_room(work.lane), requests, id, work.lane) {
                    return Some((id, work));
                }
            }
        }
        None
    }

    fn admit_to_log_if(
        &mut self,
        is_admitted: bool,
        requests: &mut Requests,
        id: RequestId,
        lane: Lane,
    ) -> bool {
        requests.set_waiting(id, (!is_admitted).then_some(lane));
        if !is_admitted {
            self.of_log.enqueue(lane, id);
        }
        is_admitted
    }

    /// Counts an entry until it is applied.
    pub fn on_appended(&mut self, index: LogIndex, work: WriteCost, now: Time) {
        self.of_log.charge(work);
        self.unapplied.push_back((index, work, now));
    }

    /// Stops counting the entries up to `applied`. Returns whether waiting writes may take their
    /// place.
    pub fn on_applied(&mut self, applied: LogIndex) -> bool {
        let before = self.unapplied.len();
        while let Some((_, work, _)) = self.unapplied.pop_front_if(|(index, ..)| *index <= applied)
        {
            self.of_log.release(work);
        }
        self.unapplied.len() < before && self.of_log.has_waiting()
    }

    /// Empties the leader's gate, and returns the writes that waited there.
    pub fn on_leader_changed(&mut self, requests: &mut Requests) -> Vec<RequestId> {
        self.on_applied(LogIndex(u64::MAX));
        let waiting = self.of_log.waiting().filter(|id| requests.get(*id).is_some());
        let waiting = Vec::from_iter(waiting);
        waiting.iter().for_each(|id| requests.set_waiting(*id, None));
        self.of_log.retain(|_| false);
        waiting
    }

    /// Returns whether this leader has appended writes that it has not applied.
    pub fn has_unapplied(&self) -> bool {
        !self.unapplied.is_empty()
    }

    /// Returns whether those writes will take noticeably long to apply.
    pub fn has_slow_entries(&self) -> bool {
        self.of_log.has_much_work()
    }

    /// Returns whether one of them has outlasted the client timeout. A new one would do so too,
    /// whether an estimate was wrong or replication is slow.
    pub fn is_log_backlogged(&self, now: Time) -> bool {
        self.unapplied.front().is_some_and(|(.., appended)| now > *appended + self.client_timeout)
    }

    /// Returns whether writes of unknown kinds wait at either gate.
    pub fn has_waiting_unknown(&self) -> bool {
        let waits = |lane| self.of_clients.has_waiting_in(lane) || self.of_log.has_waiting_in(lane);
        Lane::UNKNOWN.into_iter().any(waits)
    }

    /// Returns whether [`sweep`](Self::sweep) should be called.
    pub fn is_sweep_due(&self, now: Time) -> bool {
        now >= self.next_sweep && (self.of_clients.has_waiting() || self.of_log.has_waiting())
    }

    /// Looks at the writes that have waited for a budget. Lets others pass those whose clients have
    /// left, and returns why they wait, if there are any.
    pub fn sweep(
        &mut self,
        requests: &mut Requests,
        has_left: impl Fn(Token) -> bool,
        now: Time,
    ) -> Option<Overload> {
        let (budget, mut overload) = (budget(self.client_timeout), None);
        self.of_clients.retain(|id| requests.get(id).is_some());
        self.of_log.retain(|id| requests.get(id).is_some());
        for id in Vec::from_iter(self.of_clients.waiting().chain(self.of_log.waiting())) {
            let Request { waits_in: Some(lane), arrived, requester, is_abandoned, .. } =
                requests[id]
            else {
                continue;
            };
            if now < arrived + budget {
                continue;
            }
            let lacks_bytes =
                self.of_clients.has_room(lane) && self.windows[lane as usize].is_full();
            overload = Some(if lacks_bytes { Overload::Replicating } else { Overload::Applying });
            if !is_abandoned && matches!(requester, Requester::Client(token) if has_left(token)) {
                requests.set_abandoned(id);
                self.of_clients.on_client_gave_up(lane);
            }
        }
        self.next_sweep = now + Micros(budget.0 / 4);
        overload
    }

    pub fn record_overload(&mut self, reason: Overload, now: Time) {
        self.last_overload = Some((now, reason));
    }

    /// Returns why writes have lately had to wait outside the log, if they have.
    pub fn overload(&self, now: Time) -> Option<Overload> {
        self.last_overload.filter(|(at, _)| now < *at + self.client_timeout).map(|(_, it)| it)
    }
}
