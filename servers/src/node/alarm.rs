//! The timer that wakes the server's task. Must never ring late.
//!
//! A server has another deadline after each turn. Setting a tokio timer to an earlier time than all
//! others costs two system calls, since the runtime then wakes itself. Waking too early once in a
//! while is cheaper, so the timer keeps its time as long as that is early enough.

#![allow(clippy::disallowed_methods, reason = "the driver's timer")]

use std::pin::Pin;
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};

/// A reusable timer.
#[derive(Default)]
pub struct Alarm(Option<Pin<Box<Sleep>>>);

impl Alarm {
    /// Returns when `span` has passed. The future can be dropped before, and `ring` called again
    /// with another span.
    pub async fn ring(&mut self, span: Duration) {
        let deadline = Instant::now() + span;
        let sleep = self.0.get_or_insert_with(|| Box::pin(sleep_until(deadline)));
        while Instant::now() < deadline {
            if sleep.is_elapsed() || sleep.deadline() > deadline {
                sleep.as_mut().reset(deadline);
            }
            sleep.as_mut().await;
        }
    }
}
