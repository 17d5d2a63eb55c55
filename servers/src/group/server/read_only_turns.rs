//! Recognizes the turns that only pass reads along. They are the most frequent ones when a single
//! client reads, and they skip the periodic bookkeeping if that has just been done.

use messages::{Content, LogIndex, Message};
use states::{Micros, Time};

use super::status::Leadership;
use super::{Event, Server};
use crate::machine::StateMachine;

/// Time after which the bookkeeping is done again, however little has happened.
const BOOKKEEPING_INTERVAL: Micros = Micros(1_000);

/// Tracks when the periodic bookkeeping was last done, and whether anything has happened since.
#[derive(Default)]
pub(super) struct BookkeepingSchedule {
    done_at: Time,
    /// The leadership and the last, committed and applied indexes at that time. `None` after an
    /// event that needs the bookkeeping.
    state: Option<(Leadership, [LogIndex; 3])>,
    is_skipped: bool,
}

impl BookkeepingSchedule {
    /// Notes an input of the present turn.
    pub fn record_input(&mut self, event: &Event) {
        let is_heartbeat = |content: &Content| {
            matches!(content, Content::Raft { message, .. }
                if matches!(message.without_generation(), Message::Heartbeat(_) | Message::HeartbeatReply(_)))
        };
        match event {
            Event::Batch { .. } => {}
            Event::Envelopes { envelopes, .. }
                if envelopes.iter().all(|it| is_heartbeat(&it.content)) => {}
            _ => self.interrupt(),
        }
    }

    /// Makes the present or next turn do the bookkeeping.
    pub fn interrupt(&mut self) {
        self.state = None;
    }
}

impl<M: StateMachine> Server<M> {
    /// Returns whether this turn has to do the bookkeeping, and if so counts that as done.
    pub(super) fn take_bookkeeping(&mut self) -> bool {
        let indexes =
            [self.replica().log().last().index, self.replica().commit_index(), self.applied()];
        let state = Some((self.leadership(), indexes));
        let is_due = state != self.bookkeeping_schedule.state
            || self.now >= self.bookkeeping_schedule.done_at + BOOKKEEPING_INTERVAL
            || self.checks.digests.has_more();
        let done_at = if is_due { self.now } else { self.bookkeeping_schedule.done_at };
        self.bookkeeping_schedule = BookkeepingSchedule { done_at, state, is_skipped: !is_due };
        is_due
    }

    /// Makes the current turn do all its bookkeeping, after a change that did not arrive as an
    /// [`Event`].
    pub(crate) fn force_bookkeeping(&mut self) {
        self.bookkeeping_schedule.interrupt();
    }

    /// Returns whether the last turn has changed nothing that the status must show at once.
    pub(crate) fn skipped_bookkeeping(&self) -> bool {
        self.bookkeeping_schedule.is_skipped
    }
}
