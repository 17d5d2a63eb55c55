//! Decides when the node's thread looks for news again and again instead of sleeping. To fall
//! asleep and to be woken takes longer than to answer a read. Must never poll while something is
//! written: the disk and the other nodes need the processor. Nor while other nodes pass requests
//! on: clients were spread over them to relieve this one.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::task::Poll;

use states::{Micros, Role, Time};

use crate::os::clock::now;

/// Maximum time of polling. A client on the same machine sends its next request sooner.
const LONGEST: Micros = Micros(60);
/// Time without other work after which the reads of this node's clients count as all that happens.
const CALM: Micros = Micros(2_000);
/// Maximum number of requests that wait, or are answered together. More clients share the time of
/// waking, and need the processor themselves.
pub const FEW: usize = 4;

/// When the node last had other work, and when it last answered a client.
#[derive(Debug, Default)]
pub struct Polling {
    worked: Time,
    answered: Time,
}

impl Polling {
    /// Notes what a turn has left to be done.
    pub fn note(&mut self, now: Time, is_other_work: bool, answers: usize) {
        if is_other_work || answers > FEW {
            self.worked = now;
        }
        if answers > 0 {
            self.answered = now;
        }
    }

    /// Returns until when to poll; `None` if the thread is to sleep at once.
    pub fn until(&self, now: Time, role: Role, waiting: usize) -> Option<Time> {
        let reads = waiting > 0 || now - self.answered < LONGEST;
        let polls = role == Role::Leader && reads && waiting <= FEW && now - self.worked > CALM;
        polls.then(|| now + LONGEST)
    }
}

/// Waits for news, and polls until this time. Returns whether something was there at once.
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
