//! From when a batch's timeout counts, and how long its client has waited for it, without the
//! blocking that the client asked for. Must read no clock.

use servers::group::api::Outcome;
use states::{Micros, Time};

use super::Connection;
use crate::server::client_list::Client;

/// The waits of a connection's batch that its time of arrival does not show.
#[derive(Default)]
pub struct Timing {
    /// Earliest time from which a batch's timeout is counted. Until then, requests that were read
    /// ahead were only waiting for the client's earlier requests to be executed, or for the client
    /// to read replies.
    restarted: Time,
    /// Latency of the current batch before that time or its arrival, such as the time that its
    /// bytes lay in the socket while the thread was busy.
    earlier_latency: Micros,
    /// When the last batch was answered.
    answered: Time,
}

impl Timing {
    /// Notes a read from the socket. If the thread is late, the bytes may have been there since it
    /// was `due` to look, but hardly before the last reply.
    #[inline]
    pub fn note_read(&mut self, now: Time, due: Time) {
        self.earlier_latency = self.earlier_latency.max(now - due.max(self.answered));
    }

    /// Returns from when the timeout of a batch counts.
    #[inline]
    pub fn start_of_timeout(&self, arrived: Time) -> Time {
        arrived.max(self.restarted)
    }

    /// Restarts the timeout of the requests that have been received.
    #[inline]
    pub fn restart(&mut self, now: Time) {
        self.restarted = now;
    }

    /// Restarts it after a wait that the client has not asked for, which still counts as latency.
    pub fn restart_after_delay(&mut self, client: &Client, now: Time) {
        self.earlier_latency.0 += (now - self.start_of_timeout(client.active.get())).0;
        self.restart(now);
    }

    /// Returns the latency of the batch whose replies are composed `now`.
    #[inline]
    fn end_batch(&mut self, client: &Client, now: Time) -> Micros {
        self.answered = now;
        let Micros(earlier) = std::mem::take(&mut self.earlier_latency);
        Micros((now - self.start_of_timeout(client.active.get())).0 + earlier)
    }
}

impl<B> Connection<B> {
    /// Counts a batch of this many requests, whose replies are composed `now`.
    #[inline]
    pub(super) fn count_latency(&mut self, now: Time, count: usize, outcome: Option<&Outcome>) {
        let took = self.timing.end_batch(&self.client_session.client, now);
        // Of the commands that the server answers itself, only this one is used to measure latency.
        if outcome.is_none() && self.client_session.client.command.get() != "ping" {
            return;
        }
        let writes = self.requests.writes();
        let is_done = matches!(outcome, None | Some(Outcome::Done { .. }));
        self.permit.server.client_latency.borrow_mut().note(count, writes, took, is_done);
    }
}
