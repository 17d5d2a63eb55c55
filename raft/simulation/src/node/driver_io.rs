//! Events and clock for a simulated node's turns. They reveal a server that reads the clock before
//! it gathers events: what arrived during a pause would get the time before it.

use std::collections::VecDeque;

use servers::group::server::Event;
use servers::node::turn::{Moment, TurnInputs};
use servers::transport::Change;
use states::{Time, WallTime};

use crate::checks::Violation;

/// What a correct wall clock shows when a run begins.
pub(crate) const EPOCH: u64 = 1_700_000_000_000_000;

/// Both clocks of a node: `clock` is what its monotonic one shows, `wall` the offset of its wall
/// clock.
pub(super) fn moment(clock: u64, wall: i64) -> Moment {
    (Time(clock), WallTime((EPOCH + clock).saturating_add_signed(wall)))
}

/// Events and clock as one turn sees them. A pause may fall between gathering events and reading
/// the clock: the server does whichever comes first as of the pause's beginning.
pub(super) struct SimulatedTurnInputs<'a> {
    /// Events that had arrived when such a pause began.
    pub(super) early: Option<Vec<Event>>,
    /// All other events that have arrived; they are later than `early`.
    pub(super) mailbox: &'a mut Vec<Event>,
    /// Changes of the node's connections; they are later than all events.
    pub(super) changes: &'a mut VecDeque<Change>,
    /// Whether all events were gathered, so that changes of connections can follow.
    pub(super) drained: bool,
    /// Whether the server has gathered events.
    pub(super) gathered: bool,
    /// The clock: `before` if it is read before events are gathered, otherwise `after`.
    pub(super) before: u64,
    pub(super) after: u64,
    pub(super) wall: i64,
    /// The clock as the server read it.
    pub(super) read: Option<u64>,
}

impl TurnInputs for SimulatedTurnInputs<'_> {
    type Error = Violation;

    fn gather(&mut self, events: &mut Vec<Event>) -> Result<(), Violation> {
        if std::mem::replace(&mut self.gathered, true) {
            return Err("turn: it gathers twice".to_string());
        }
        match self.early.take() {
            None => {
                std::mem::swap(events, self.mailbox);
                self.drained = true;
            }
            Some(early) => {
                *events = early;
                if self.read.is_some() {
                    events.append(self.mailbox);
                }
            }
        }
        Ok(())
    }

    fn change(&mut self) -> Option<Change> {
        if self.drained { self.changes.pop_front() } else { None }
    }

    fn clock(&mut self) -> Moment {
        let shown = if self.gathered { self.after } else { self.before };
        self.read = Some(shown);
        moment(shown, self.wall)
    }
}
