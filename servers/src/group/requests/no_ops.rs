//! No-op entries that advance the log time when the state machine waits for time and no other entry
//! comes. The leader must never propose one while nothing is due, and a read must never see
//! something that is already due by the leader's time.

use messages::LogTime;
use states::{Input, Log, Micros, RequestId, Time};

use crate::group::apply::applier::Applier;
use crate::machine::StateMachine;

/// Time that something due waits for an entry of a client before the leader adds a no-op entry. If
/// a read asks for what is due, there is no wait.
const NO_OP_DELAY: Micros = Micros(100_000);

/// Time between two no-op entries while more is due than the last one could handle.
const BACKLOG_INTERVAL: Micros = Micros(5_000);

/// Identifies the no-op entries proposed here. No request has this id.
pub const NO_OP: RequestId = RequestId(0);

/// Decides when a leader proposes no-op entries to advance the log time.
#[derive(Debug, Default)]
pub struct NoOps {
    /// Reads that wait for a no-op entry.
    held: Vec<RequestId>,
    /// Time when the last no-op entry was proposed.
    last: Time,
}

impl NoOps {
    /// Returns a proposal if a read waits for a no-op entry, or if the [`deadline`](Self::deadline)
    /// has come.
    pub fn input(&mut self, now: Time, deadline: Option<Time>) -> Option<Input> {
        if self.held.is_empty() && deadline.is_none_or(|deadline| now < deadline) {
            return None;
        }
        self.last = now;
        Some(Input::ProposeNoOp(NO_OP))
    }

    /// Returns when the leader should propose a no-op entry if nothing else happens. Returns `None`
    /// while an entry is under way, as that entry advances the time, too.
    pub fn deadline(
        &self,
        now: Time,
        log_time: LogTime,
        log: &Log,
        applier: &Applier<impl StateMachine>,
    ) -> Option<Time> {
        let due = applier.machine().next_due()?;
        if applier.applied() < log.last().index {
            return None;
        }
        if due <= log.last_entry_time() {
            return Some(self.last + BACKLOG_INTERVAL);
        }
        let ahead = Micros(due.0.saturating_sub(log_time.0));
        let behind = log_time.0.saturating_sub(due.0);
        Some(Time((now + ahead + NO_OP_DELAY).0.saturating_sub(behind)))
    }

    /// Lets a read wait for a no-op entry, because it asks for something that is due.
    pub fn hold(&mut self, read: RequestId) {
        self.held.push(read);
    }

    /// Forgets a read that has ended, if it waits here.
    pub fn forget(&mut self, read: RequestId) {
        self.held.retain(|held| *held != read);
    }

    pub fn held(&self) -> &[RequestId] {
        &self.held
    }

    pub fn take_held(&mut self) -> Vec<RequestId> {
        std::mem::take(&mut self.held)
    }
}
