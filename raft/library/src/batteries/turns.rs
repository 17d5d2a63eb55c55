//! Lets the calls of one client that compete for something take turns, in their order of arrival.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Semaphore;

use super::Batteries;

#[derive(Debug)]
pub struct Turns {
    permit: Semaphore,
    /// The number of turns that have begun.
    begun: AtomicU64,
}

/// The present turn, which ends when this is dropped.
#[derive(Debug)]
pub struct Turn(Arc<Turns>);

impl Drop for Turn {
    fn drop(&mut self) {
        self.0.permit.add_permits(1);
    }
}

impl Turns {
    pub fn new() -> Turns {
        Turns { permit: Semaphore::new(1), begun: AtomicU64::new(0) }
    }

    pub async fn wait(self: Arc<Self>) -> Turn {
        self.permit.acquire().await.expect("it is never closed").forget();
        self.begun.fetch_add(1, Ordering::Relaxed);
        Turn(self)
    }

    /// Like [`wait`](Self::wait), but gives up if one turn lasts for the whole retry timeout. Its
    /// holder may be waiting for the caller.
    pub async fn wait_while_advancing(self: Arc<Self>, batteries: &Batteries) -> Option<Turn> {
        let mut wait = pin!(Arc::clone(&self).wait());
        loop {
            let begun = self.begun.load(Ordering::Relaxed);
            tokio::select! {
                biased;
                turn = &mut wait => return Some(turn),
                () = batteries.sleep(batteries.retry_timeout()) => {}
            }
            if self.begun.load(Ordering::Relaxed) == begun {
                return None;
            }
        }
    }
}
