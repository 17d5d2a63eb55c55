//! The steps that the scripts of one log entry have spent at level 9. Without this count, a
//! pipeline or a transaction of endless scripts would hold up every node for their number times the
//! limit.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use scripting::{Budget, MAX_STEPS};

use crate::protocol::error::Result;

/// The steps after which an entry begins no further script.
const MAX_SPENT: u64 = 8 * MAX_STEPS as u64;

const REFUSED: &str = "ERR the scripts before it in this pipeline or transaction took too long; \
    not applied, safe to repeat";

/// The script steps that the current log entry has spent.
#[derive(Debug, Default)]
pub struct StepBudget {
    write_steps: AtomicU64,
    /// Counted separately from writes, because a node skips reads when its reply buffer is full.
    read_steps: AtomicU64,
    /// Whether reads are part of the entry. Other reads are queries, which only one node runs.
    pub is_in_transaction: bool,
}

impl StepBudget {
    pub fn spent(&self, is_write: bool) -> u64 {
        self.count(is_write).map_or(0, |count| count.load(Relaxed))
    }

    /// Returns the budget for one more script.
    pub fn grant(&self, is_write: bool) -> Result<Budget> {
        if self.spent(is_write) < MAX_SPENT {
            Ok(Budget::new(MAX_STEPS))
        } else {
            Err(REFUSED.into())
        }
    }

    pub fn settle(&self, is_write: bool, budget: &Budget) {
        if let Some(count) = self.count(is_write) {
            count.fetch_add((MAX_STEPS - budget.steps_left()).into(), Relaxed);
        }
    }

    fn count(&self, is_write: bool) -> Option<&AtomicU64> {
        if is_write {
            Some(&self.write_steps)
        } else {
            self.is_in_transaction.then_some(&self.read_steps)
        }
    }
}
