//! Commands that a state machine schedules for a certain time. The leader proposes them like client
//! commands, so replicas and replays need no timers. Must never have two of them in flight.

use messages::{Item, LogIndex, LogTime};
use states::{Input, Log, Micros, Time};

use super::no_ops::NO_OP;
use crate::group::apply::applier::Applier;
use crate::machine::StateMachine;
use crate::machine::typed::Timer;
use crate::os::log::warn;

/// Minimum time between two commands, since one may leave its timer due.
const MIN_PROPOSAL_INTERVAL: Micros = Micros(5_000);

/// What a leader knows of its machine's earliest timer.
#[derive(Debug, Default)]
pub struct Timers {
    next: Option<(LogTime, Vec<u8>)>,
    /// The index that must be applied before the machine is asked for its timer. It covers the
    /// entries of earlier leaders, and the last timer's command.
    awaited: Option<LogIndex>,
    /// The applied index when the machine was last asked.
    asked_at: Option<LogIndex>,
    proposed_at: Time,
    /// The last reason that was logged for a command that cannot be proposed.
    failure: String,
}

impl Timers {
    /// Asks the machine of a leader for its timer, if its state has changed.
    pub fn update(&mut self, log: &Log, applier: &Applier<impl StateMachine>) {
        let applied = applier.applied();
        if applied < *self.awaited.get_or_insert(log.last().index)
            || !applier.is_between_entries()
            || self.asked_at.replace(applied) == Some(applied)
        {
            return;
        }
        self.next = match applier.machine().scheduling().next_timer(applier.sessions().version()) {
            Some(Timer { due, command: Ok(command) }) => Some((due, command)),
            Some(Timer { command: Err(why), .. }) if why != self.failure => {
                warn!("the state machine's timer cannot fire: {why}");
                self.failure = why;
                None
            }
            Some(_) | None => None,
        };
    }

    /// Forgets the timer, as when the node does not lead.
    pub fn clear(&mut self) {
        (self.next, self.awaited, self.asked_at) = (None, None, None);
    }

    /// Returns when the command must be proposed. `log_time` is the leader's log time at `now`.
    pub fn deadline(&self, now: Time, log_time: LogTime) -> Option<Time> {
        let (due, _) = self.next.as_ref()?;
        let at = Time(now.0.saturating_add(due.0.saturating_sub(log_time.0)));
        Some(at.max(self.proposed_at + MIN_PROPOSAL_INTERVAL))
    }

    /// Returns a proposal if the [`deadline`](Self::deadline) has come.
    pub fn input(&mut self, now: Time, log_time: LogTime) -> Option<Input> {
        self.deadline(now, log_time).filter(|deadline| *deadline <= now)?;
        let items = vec![Item::Command(self.next.take()?.1.into())];
        self.clear();
        self.proposed_at = now;
        Some(Input::Propose { id: NO_OP, leader_term: None, items })
    }
}
