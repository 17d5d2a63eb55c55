//! What a node needs to share a process with an application: threads that end with the node, and
//! futures that may block.

use std::io;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, JoinHandle};

use tokio::sync::Notify;

use super::panics::lock;

/// Threads that are joined together. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Threads(Arc<Mutex<Vec<JoinHandle<()>>>>);

impl Threads {
    /// Starts a thread, unless the system refuses one.
    pub fn spawn(&self, name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
        self.spawn_as(thread::Builder::new().name(name.to_owned()), work)
    }

    /// Like [`spawn`](Self::spawn), for a thread with further settings.
    pub fn spawn_as(
        &self,
        thread: thread::Builder,
        work: impl FnOnce() + Send + 'static,
    ) -> io::Result<()> {
        let mut threads = lock(&self.0);
        threads.extract_if(.., |it| it.is_finished()).for_each(|ended| drop(ended.join()));
        threads.push(thread.spawn(work)?);
        Ok(())
    }

    /// Waits until all have ended. None of them may call this.
    pub fn join(&self) {
        let take = || lock(&self.0).pop();
        std::iter::from_fn(take).for_each(|thread| drop(thread.join())); // a panic was printed
    }
}

/// Tells long work that its node is stopping. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Interrupt(Arc<AtomicBool>);

impl Interrupt {
    /// Tells the work to give up.
    pub fn raise(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Returns whether the work should give up.
    pub fn is_raised(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

struct Wakeup(Notify);

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

/// Runs a future, and uses the `block_on` of its Tokio runtime only between two polls. So the future
/// can call an application that blocks, which Tokio forbids inside `block_on`.
pub fn poll_outside<T>(
    future: impl Future<Output = T>,
    block_on: impl Fn(Pin<&mut dyn Future<Output = ()>>),
) -> T {
    let wakeup = Arc::new(Wakeup(Notify::new()));
    let (mut future, waker) = (pin!(future), Waker::from(Arc::clone(&wakeup)));
    loop {
        if let Poll::Ready(result) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return result;
        }
        block_on(pin!(async {
            let mut woken = pin!(wakeup.0.notified());
            match woken.as_mut().enable() {
                true => tokio::task::yield_now().await, // tasks and sockets get their turn anyway
                false => woken.await,
            }
        }));
    }
}
