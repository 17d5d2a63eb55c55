//! Turns panics into errors, for applications that unwind. The work should only borrow the state
//! machine: a `Drop` that panics during unwinding aborts the process.

use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::Poll;

/// A panic that was caught, with its thread and its message.
#[derive(Debug)]
pub struct Panic(pub String);

/// Returns the result of `work`, or an error with the message of its panic.
pub fn catch<T>(work: impl FnOnce() -> T) -> Result<T, Panic> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|panic| {
        let message = panic.downcast_ref::<String>().map(String::as_str);
        let message = message.or(panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
        let thread = std::thread::current();
        Panic(format!("thread '{}' panicked: {message}", thread.name().unwrap_or_default()))
    })
}

/// Like [`catch`], for work that has errors of its own.
pub fn try_catch<T, E: From<Panic>>(work: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
    catch(work)?
}

/// Like [`catch`], for a future.
pub(crate) async fn catch_async<T>(work: impl Future<Output = T>) -> Result<T, Panic> {
    let mut work = pin!(work);
    poll_fn(|cx| match catch(|| work.as_mut().poll(cx)) {
        Ok(poll) => poll.map(Ok),
        Err(error) => Poll::Ready(Err(error)),
    })
    .await
}

/// Locks a mutex even if it is poisoned by a panic elsewhere: for content that is consistent
/// between any two statements.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
