//! Tracks when a batch's timeout starts, and the latency that its client sees, excluding any
//! blocking that the client asked for. Must not read a clock.

use admin::protocol::protection::PING_AS_CLIENT;
use config::tls::PROBE;
use servers::group::api::Outcome;
use states::{Micros, Time};
use store::arguments::Arguments;

use super::Connection;
use crate::server::client_list::Client;

/// Adjustments to a batch's arrival time, for computing its timeout and latency.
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
    /// Records a socket read. If the thread polled late, the bytes may have been waiting since the
    /// poll was `due`, but are unlikely to predate the last reply.
    #[inline]
    pub fn note_read(&mut self, now: Time, due: Time) {
        self.earlier_latency = self.earlier_latency.max(now - due.max(self.answered));
    }

    /// Returns when the timeout starts for a batch that `arrived` at the given time.
    #[inline]
    pub fn start_of_timeout(&self, arrived: Time) -> Time {
        arrived.max(self.restarted)
    }

    /// Restarts the timeout of the requests that have been received.
    #[inline]
    pub fn restart(&mut self, now: Time) {
        self.restarted = now;
    }

    /// Restarts the timeout after a delay that the client did not ask for. The delay still counts
    /// as latency.
    pub fn restart_after_delay(&mut self, client: &Client, now: Time) {
        self.earlier_latency.0 += (now - self.start_of_timeout(client.last_request_at.get())).0;
        self.restart(now);
    }

    /// Returns the latency of the batch whose replies are composed `now`.
    #[inline]
    fn end_batch(&mut self, client: &Client, now: Time) -> Micros {
        self.answered = now;
        let Micros(earlier) = std::mem::take(&mut self.earlier_latency);
        Micros((now - self.start_of_timeout(client.last_request_at.get())).0 + earlier)
    }
}

impl<B> Connection<B> {
    /// Records the latency of a batch of `count` requests, whose replies are composed `now`.
    #[inline]
    pub(super) fn count_latency(&mut self, now: Time, count: usize, outcome: Option<&Outcome>) {
        let took = self.timing.end_batch(&self.client_session.client, now);
        // Of the commands that the server answers itself, clients use only `PING` to measure
        // latency.
        if outcome.is_none()
            && (self.client_session.client.command.get() != "ping" || self.is_probe_of_tool())
        {
            return;
        }
        let writes = self.requests.writes();
        let is_done = matches!(outcome, None | Some(Outcome::Done { .. }));
        self.permit.server.client_latency.borrow_mut().note(count, writes, took, is_done);
    }

    /// Returns whether the batch is a `PING` with which a subcommand sets up its connection.
    fn is_probe_of_tool(&self) -> bool {
        self.requests.iter_batch().all(|(_, request)| {
            let message = Arguments::decode(request).and_then(Iterator::last);
            [PROBE, PING_AS_CLIENT].iter().any(|[_, probe]| message == Some(probe.as_bytes()))
        })
    }
}
