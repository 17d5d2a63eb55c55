//! A group of client threads that live for one round.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

use anyhow::{Result, anyhow};

/// The threads are told to end when this is dropped.
pub struct Clients<T> {
    is_over: Arc<AtomicBool>,
    threads: Vec<JoinHandle<Result<T>>>,
}

impl<T: Send + 'static> Clients<T> {
    pub fn new() -> Clients<T> {
        Clients { is_over: Arc::default(), threads: Vec::new() }
    }

    /// Starts a client, whose argument returns whether it should continue.
    pub fn spawn(&mut self, work: impl FnOnce(&dyn Fn() -> bool) -> Result<T> + Send + 'static) {
        let is_over = Arc::clone(&self.is_over);
        self.threads.push(thread::spawn(move || work(&|| !is_over.load(Ordering::Relaxed))));
    }

    /// Ends the clients, and returns their results in the order of their start, or the first error.
    pub fn join(mut self) -> Result<Vec<T>> {
        self.is_over.store(true, Ordering::Relaxed);
        let joined = Vec::from_iter(self.threads.drain(..).map(JoinHandle::join));
        joined.into_iter().map(|it| it.unwrap_or(Err(anyhow!("a client has panicked")))).collect()
    }
}

impl<T> Drop for Clients<T> {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
    }
}
