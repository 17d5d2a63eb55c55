//! Limits the bytes of a node's unanswered writes while the links or the disks cannot keep up. The
//! limit is off otherwise, since it would slow down every burst.

use std::collections::VecDeque;

use states::{Micros, Time};

/// The most bytes that the window admits without any success to go by.
const MAX_INITIAL_BYTES: usize = 64 << 10;

/// The window holds what succeeds in this fraction of the client timeout, so that is also about how
/// long an admitted write takes.
const WINDOWS_PER_TIMEOUT: u64 = 3;

/// The window of one lane.
#[derive(Debug)]
pub struct ByteWindow {
    initial_bytes: usize,
    client_timeout: Micros,
    unanswered_bytes: usize,
    /// When the limit ends, if it is on.
    limited_until: Option<Time>,
    /// The times and sizes of recent successes while the limit is on, and the sum of those sizes.
    successes: VecDeque<(Time, usize)>,
    succeeded_bytes: usize,
}

impl ByteWindow {
    /// `append_bytes` is the most that the leader sends in one message.
    pub fn new(client_timeout: Micros, append_bytes: usize) -> ByteWindow {
        ByteWindow {
            initial_bytes: append_bytes.min(MAX_INITIAL_BYTES),
            client_timeout,
            unanswered_bytes: 0,
            limited_until: None,
            successes: VecDeque::new(),
            succeeded_bytes: 0,
        }
    }

    /// Returns whether one more write may pass, whatever its size. A refusal prolongs the limit.
    #[inline]
    pub fn admits(&mut self, now: Time) -> bool {
        self.limited_until.is_none_or(|until| self.admits_while_limited(until, now))
    }

    fn admits_while_limited(&mut self, until: Time, now: Time) -> bool {
        let span = Micros(self.client_timeout.0 / WINDOWS_PER_TIMEOUT);
        let is_over = now >= until;
        while let Some((_, bytes)) =
            self.successes.pop_front_if(|(at, _)| is_over || *at + span < now)
        {
            self.succeeded_bytes -= bytes;
        }
        if is_over {
            self.limited_until = None;
        } else if self.is_full() {
            self.limit(now);
        }
        !self.is_full()
    }

    /// Returns whether the window held writes back when it was last asked.
    pub fn is_full(&self) -> bool {
        self.limited_until.is_some()
            && self.unanswered_bytes > self.initial_bytes + self.succeeded_bytes
    }

    /// Turns the limit on, until it has held nothing back for a client timeout.
    pub fn limit(&mut self, now: Time) {
        self.limited_until = Some(now + self.client_timeout);
    }

    pub fn on_admitted(&mut self, bytes: usize) {
        self.unanswered_bytes += bytes;
    }

    pub fn on_ended(&mut self, bytes: usize) {
        self.unanswered_bytes -= bytes;
    }

    pub fn on_succeeded(&mut self, bytes: usize, now: Time) {
        if self.limited_until.is_some() {
            self.successes.push_back((now, bytes));
            self.succeeded_bytes += bytes;
        }
    }
}
