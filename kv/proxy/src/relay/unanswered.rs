//! Answers a connection's requests with errors when no node can, since closing it would make the client
//! send them again. Must never say "not applied" of a request that may have been, and must leave the
//! connection in the state that the same errors from a node would.

use redis_server::parser::{Parser, Progress};
use redis_server::proxy_protocol::{Modes, Phase};
use store::arguments::Arguments;
use store::blocking_queries::BlockingRequest;
use store::reply;
use store::scope::Scope;

use super::{MAX_HELD_BYTES, Relay};

/// Size of the unread output at which no further request that is not in doubt gets an error, in bytes.
pub const MAX_ERROR_BYTES: usize = 64 << 10;

/// Why no node answers the requests.
#[derive(Clone, Copy, Debug)]
pub enum Cause<'a> {
    /// None has served the connection in time, for this reason.
    Unavailable(&'a str),
    /// The store may have forgotten their record. This is the current stamp.
    Forgotten(u64),
    /// The connection is about to be closed.
    Closing,
}

/// A complete request, with the offset of its end.
type Request = (u64, Vec<u8>);

impl Relay {
    /// Iterates over the kept requests from `start` on, up to the first that is incomplete or invalid.
    fn requests_from(&self, start: u64) -> impl Iterator<Item = Request> {
        let (mut parser, end) = (Parser::new(MAX_HELD_BYTES), self.lane.end);
        let mut rest = self.input_between(start, end);
        let next = move || {
            let mut request = Vec::new();
            let is_complete = parser.read(&mut rest, &mut request) == Ok(Progress::Request);
            is_complete.then(|| (end - rest.len() as u64, request))
        };
        std::iter::from_fn(next).fuse()
    }

    /// Iterates over the unanswered requests that may have changed something.
    fn possible_effects(&self) -> impl Iterator<Item = Request> {
        let sent = self.requests_from(self.answered).take_while(|(end, _)| *end <= self.in_doubt);
        sent.filter(|(_, request)| redis_server::may_have_effect(request))
    }

    pub(super) fn may_have_had_effect(&self) -> bool {
        self.in_doubt > self.answered && self.possible_effects().next().is_some()
    }

    /// Answers the requests before the first blocking one, which keeps waiting: a worker may exit on an
    /// error that it does not know, and only the record can return a job that was popped. Returns the
    /// number of errors, and how many of them are `UNCERTAIN`. There must be no stay.
    pub fn give_up(&mut self, cause: Cause) -> (u64, u64) {
        if self.is_pinned {
            return (0, 0);
        }
        if self.kept() > self.restart() {
            // The requests were not kept, so only the first is known to exist.
            let count = u64::from(self.in_doubt > self.answered);
            (0..count).for_each(|_| self.reject(&error_text(Cause::Closing, true, false)));
            self.is_pinned = true;
            return (count, count);
        }
        let effects = self.possible_effects().take(2).count();
        let (mut modes, mut errors, mut counts) = (self.setup.modes, Vec::new(), (0, 0));
        let mut answered = self.answered;
        for (end, request) in self.requests_from(self.restart()) {
            let request = Arguments::decode_unchecked(&request);
            let is_uncertain = effects > 0 && end <= self.in_doubt;
            let may_wait = modes.transaction == Phase::Off
                && !(matches!(cause, Cause::Forgotten(_)) && effects > 1)
                && BlockingRequest::within(1, Scope::default(), request.clone()).is_some();
            let is_full = self.to_client.len() + errors.len() >= MAX_ERROR_BYTES;
            let is_enough = matches!(cause, Cause::Closing) || (is_full && end > self.in_doubt);
            if may_wait || (end > self.answered && !is_uncertain && is_enough) {
                break;
            }
            refuse(&mut modes, request);
            if end > self.answered {
                let is_alone = counts.0 == 0 && end == self.lane.end && !self.is_continued;
                reply::error(&mut errors, &error_text(cause, is_uncertain, is_alone));
                (answered, counts) = (end, (counts.0 + 1, counts.1 + u64::from(is_uncertain)));
            }
        }
        if let Cause::Forgotten(stamp) = cause {
            self.doubt_stamp = stamp;
        }
        if answered > self.answered {
            (self.answered, self.is_continued) = (answered, answered < self.lane.end);
            (self.setup.modes, self.setup.transaction_start) = (modes, None);
            self.to_client.push(&errors);
            self.forget_input_before(answered);
        }
        counts
    }

    /// Adds a node's refusal of the whole connection to the output.
    pub fn reject(&mut self, error: &str) {
        self.to_client.push(format!("-{error}\r\n").as_bytes());
    }
}

/// `is_alone` says whether the request is a whole pipeline. Only then may the error invite the client
/// to send that again.
fn error_text(cause: Cause, is_uncertain: bool, is_alone: bool) -> String {
    let why = match cause {
        Cause::Unavailable(why) => why,
        Cause::Forgotten(_) => "the cluster no longer knows what became of this connection",
        Cause::Closing => "the connection has lost its node",
    };
    match (is_uncertain, is_alone) {
        (true, _) => format!("UNCERTAIN {why}; may or may not be applied; read before repeating"),
        (false, true) => format!("LOADING {why}; not applied, safe to repeat"),
        (false, false) => format!("ERR {why}; not applied, safe to repeat"),
    }
}

/// Changes the modes for a request that has got an error. Later requests must not run in another
/// database than the client has asked for, nor outside of their transaction, nor without their watch.
fn refuse(modes: &mut Modes, mut request: Arguments) {
    let is_queued = modes.transaction != Phase::Off;
    match &request.shift().to_ascii_lowercase()[..] {
        b"multi" => modes.transaction = Phase::Failed,
        b"exec" | b"discard" if is_queued => {
            (modes.transaction, modes.watch) = (Phase::Off, Phase::Off);
        }
        b"watch" if !is_queued => modes.watch = Phase::Failed,
        b"unwatch" if !is_queued => modes.watch = Phase::Off,
        b"select" => modes.has_invalid_database = true,
        _ => {}
    }
}
