//! Times heartbeats and requests for votes. The latter count because nodes that are too far apart
//! elect no leader. Must never forget a time at a change of role, since such nodes change roles
//! often.

use messages::{Message, Round, Term};
use states::{Micros, Time};

use crate::os::clock::now;

/// Time after which a request without a reply counts as lost.
const REPLY_TIMEOUT: Micros = Micros(5_000_000);

/// Identifies a timed request. A vote request has round 0, before the heartbeats of its term.
type Request = (Term, Round);

/// A summary of the round trips to one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoundTrips {
    /// The number of round trips.
    pub count: u32,
    /// The shortest round trip.
    pub least: Micros,
}

impl RoundTrips {
    /// Returns these round trips and `others` together.
    pub fn merged_with(self, others: RoundTrips) -> RoundTrips {
        RoundTrips { count: self.count + others.count, least: self.least.min(others.least) }
    }
}

/// Times one request to a node at a time.
#[derive(Clone, Debug, Default)]
pub(super) struct Stopwatch {
    /// The newest request sent. A repetition is not timed, since the reply may answer the original.
    newest: Request,
    timed: Option<(Request, Time)>,
    pub measured: Option<RoundTrips>,
}

impl Stopwatch {
    /// Starts timing a sent request, unless another is being timed. `turn` is a recent time, which
    /// saves most readings of the clock.
    pub fn on_sent(&mut self, term: Term, message: &Message, turn: Time) {
        let request = match message {
            Message::RequestVote(_) => (term, Round(0)),
            Message::Heartbeat(beat) => (term, beat.round),
            _ => return,
        };
        if request > self.newest && self.timed.is_none_or(|(_, sent)| turn > sent + REPLY_TIMEOUT) {
            self.timed = Some((request, now()));
        }
        self.newest = request;
    }

    /// Returns the round trip of a heartbeat that this message ends.
    pub fn on_received(&mut self, term: Term, message: &Message) -> Option<Micros> {
        let answered = match message {
            Message::RequestVoteReply(reply) => (reply.request_term, Round(0)),
            Message::HeartbeatReply(reply) => (term, reply.round),
            _ => return None,
        };
        let (request, sent) = self.timed.take_if(|(request, _)| *request <= answered)?;
        let least = (request == answered).then(|| now() - sent)?;
        let new = RoundTrips { count: 1, least };
        self.measured = Some(self.measured.map_or(new, |earlier| earlier.merged_with(new)));
        matches!(message, Message::HeartbeatReply(_)).then_some(least)
    }
}
