//! The cost of collection commands beyond that of their arguments and replies. One unit of work is
//! about one element lookup. It is charged to the [meter](super::meter). At level 9, it is charged
//! to scripts and limited for each command. So it must depend only on replicated state.

use std::sync::atomic::Ordering::Relaxed;

use crate::keyspace::view::View;
use crate::protocol::error::{Error, Result};
use crate::types::traits::ValueType;

/// Maximum work of a command whose cost grows with the product of its arguments and its data.
const MAX_WORK: usize = 1 << 25;

/// The steps charged for one unit of work.
pub const STEPS_PER_UNIT: usize = 16;

/// The number of copied bytes that count as one unit of work.
pub const BYTES_PER_UNIT: usize = 64;

/// Returns the work of looking up and copying each element.
pub fn of(value: &dyn ValueType) -> usize {
    value.element_count().map_or(0, |count| count + value.size() / BYTES_PER_UNIT)
}

/// Returns an error if `work` exceeds the limit for one command.
pub fn check(work: usize) -> Result {
    if work > MAX_WORK {
        Err(Error::over_limit("ERR the command would visit more than 33554432 elements or 2 GiB"))
    } else {
        Ok(())
    }
}

impl View<'_> {
    pub fn spend(self, work: usize) {
        if self.store.is_metered() {
            self.charge(work.saturating_mul(STEPS_PER_UNIT));
        } else {
            self.store.request.work.fetch_add(work, Relaxed);
        }
    }

    /// Like [`spend`](Self::spend), for work that is not done yet and may be refused.
    pub fn try_spend(self, work: usize) -> Result {
        check(work)?;
        if work * STEPS_PER_UNIT > self.steps_left() {
            return Err(self.out_of_steps());
        }
        self.spend(work);
        Ok(())
    }

    /// Returns the work since the last call, at level 9.
    pub fn take_spent(self) -> usize {
        self.store.request.work.swap(0, Relaxed)
    }
}
