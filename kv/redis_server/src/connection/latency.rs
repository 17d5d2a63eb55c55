//! Measures how long a client has waited for a batch, without the blocking that it asked for. Must
//! read no clock.

use servers::group::api::Outcome;
use states::{Micros, Time};

use super::Connection;

/// The waits of a batch that its time of arrival does not show.
#[derive(Default)]
pub struct Unseen {
    time: Micros,
    /// When the last batch was answered.
    answered: Time,
}

impl Unseen {
    /// Notes a read from the socket. If the thread is late, the bytes may have been there since it
    /// was `due` to look, but hardly before the last reply.
    #[inline]
    pub fn note_read(&mut self, now: Time, due: Time) {
        self.time = self.time.max(now - due.max(self.answered));
    }

    pub fn add(&mut self, Micros(more): Micros) {
        self.time.0 += more;
    }
}

impl<B> Connection<B> {
    /// Returns when the batch arrived, or when the node could begin with it.
    pub(super) fn waiting_since(&self) -> Time {
        self.client_session.client.active.get().max(self.request_timeouts_start_no_earlier_than)
    }

    /// Counts a batch of this many requests, whose replies are composed `now`.
    #[inline]
    pub(super) fn count_latency(&mut self, now: Time, count: usize, outcome: Option<&Outcome>) {
        let unseen = std::mem::replace(
            &mut self.latency_before_recorded_arrival,
            Unseen { time: Micros(0), answered: now },
        );
        // Of the commands that the server answers itself, only this one is used to measure latency.
        if outcome.is_none() && self.client_session.client.command.get() != "ping" {
            return;
        }
        let took = Micros((now - self.waiting_since()).0 + unseen.time.0);
        let writes = self.requests.writes();
        let is_done = matches!(outcome, None | Some(Outcome::Done { .. }));
        self.permit.server.client_latency.borrow_mut().note(count, writes, took, is_done);
    }
}
