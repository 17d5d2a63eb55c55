//! Records the database flushes of scripts for the audit log. A node sees all other flushes
//! directly in the requests of its clients.

use std::sync::{Mutex, PoisonError};

use messages::LogIndex;

/// Maximum number of flushes that wait to be logged. Further ones are dropped.
const MAX_WAITING: usize = 1024;

/// The flushes of one request.
#[derive(Debug)]
pub struct ScriptFlush {
    /// The index of its entry.
    pub index: LogIndex,
    /// The name of its user, or `None` for a client that has proved the cluster's secret.
    pub user: Option<Vec<u8>>,
    /// The databases that it has flushed.
    pub databases: Vec<u8>,
}

/// The flushes that are not logged yet.
#[derive(Debug, Default)]
pub struct ScriptFlushes(Mutex<Vec<ScriptFlush>>);

impl ScriptFlushes {
    pub(crate) fn push(&self, flush: ScriptFlush) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if all.len() < MAX_WAITING {
            all.push(flush);
        }
    }

    /// Takes all of them, oldest first.
    pub fn take(&self) -> Vec<ScriptFlush> {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
