//! The timer that wakes the server's task. Must never fire late.
//!
//! A server has a new deadline after each turn. Setting a tokio timer to an earlier time than all
//! others costs two system calls, since the runtime then wakes itself. Waking too early once in a
//! while is cheaper, so the timer keeps its time as long as that is early enough. Only a timer that
//! is about to fire long before the deadline is replaced, so that an idle follower is not woken for
//! an election timeout that heartbeats have postponed.

#![allow(clippy::disallowed_methods, reason = "the driver's timer")]

use std::pin::Pin;
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};

/// A timer within this time of its deadline may wake the thread before the next heartbeat does. tokio
/// wakes up to 64 ms early to refile a timer.
const SOON: Duration = Duration::from_millis(130);

/// A reusable timer.
#[derive(Default)]
pub struct Alarm {
    sleep: Option<Pin<Box<Sleep>>>,
    /// When the timer was last replaced. Replacements are kept rare, since a busy node soon needs
    /// an early timer again.
    replaced: Option<Instant>,
}

impl Alarm {
    /// Returns when `span` has passed. The future can be dropped before, and `sleep` called again
    /// with another span.
    pub async fn sleep(&mut self, span: Duration) {
        let mut now = Instant::now();
        let deadline = now + span;
        let sleep = self.sleep.get_or_insert_with(|| Box::pin(sleep_until(deadline)));
        if span > SOON
            && sleep.deadline() < now + SOON
            && self.replaced.is_none_or(|at| at + SOON < now)
        {
            self.replaced = Some(now);
            // After a `reset` to a later time, the runtime would still wake at the old one.
            sleep.set(sleep_until(deadline));
        }
        while now < deadline {
            if sleep.is_elapsed() || sleep.deadline() > deadline {
                sleep.as_mut().reset(deadline);
            }
            sleep.as_mut().await;
            now = Instant::now();
        }
    }
}
