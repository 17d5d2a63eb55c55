//! Decides when the node's thread busy-polls instead of sleeping. Sleeping and waking take longer
//! than answering a read. Must never poll during writes, since the disk and the other nodes need
//! the processor. Nor while other nodes forward requests: clients were spread over them to relieve
//! this one.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::task::Poll;

use states::{Micros, Role, Time};

use crate::os::clock::now;

/// Maximum time of polling. A client on the same machine sends its next request sooner.
const MAX_POLL_TIME: Micros = Micros(60);
/// Polling starts only after the node has had no work but its clients' reads for this long.
const MIN_READ_ONLY_TIME: Micros = Micros(2_000);
/// Maximum number of waiting or jointly answered requests at which the node still polls. More
/// clients share the cost of waking, and need the processor themselves.
pub const MAX_REQUESTS: usize = 4;

/// Decides when to busy-poll, from when the node last had other work and last answered a client.
#[derive(Debug, Default)]
pub struct BusyPolling {
    worked: Time,
    answered: Time,
}

impl BusyPolling {
    /// Records what kind of work a turn has produced.
    pub fn record_turn(&mut self, now: Time, is_other_work: bool, answers: usize) {
        if is_other_work || answers > MAX_REQUESTS {
            self.worked = now;
        }
        if answers > 0 {
            self.answered = now;
        }
    }

    /// Returns until when to poll; `None` if the thread is to sleep at once.
    pub fn until(&self, now: Time, role: Role, waiting: usize) -> Option<Time> {
        let reads = waiting > 0 || now - self.answered < MAX_POLL_TIME;
        let polls = role == Role::Leader
            && reads
            && waiting <= MAX_REQUESTS
            && now - self.worked > MIN_READ_ONLY_TIME;
        polls.then(|| now + MAX_POLL_TIME)
    }
}

/// Waits for `news`, busy-polling until `until`. Returns whether it was ready at once.
pub async fn wait(news: impl Future<Output = ()>, until: Option<Time>) -> bool {
    let mut news = pin!(news);
    let mut was_there = true;
    loop {
        let is_there = poll_fn(|context| {
            let is_there = news.as_mut().poll(context).is_ready();
            was_there &= is_there;
            let returns = is_there || until.is_some_and(|until| now() < until);
            if returns { Poll::Ready(is_there) } else { Poll::Pending }
        });
        if is_there.await {
            return was_there;
        }
        tokio::task::yield_now().await;
    }
}
