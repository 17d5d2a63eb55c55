//! Blocking work for callers whose executor is unknown.

use std::io;

use tokio::sync::oneshot;

/// Runs blocking work on a thread of its own, so that any executor can wait for it.
pub(crate) async fn run_blocking<R: Send + 'static>(
    work: impl FnOnce() -> R + Send + 'static,
) -> io::Result<R> {
    let (sender, result) = oneshot::channel();
    let thread = std::thread::Builder::new().spawn(move || drop(sender.send(work())))?;
    let result = result.await;
    drop(thread.join()); // it has nothing left to do
    result.map_err(|_| io::Error::other("a thread has panicked"))
}
