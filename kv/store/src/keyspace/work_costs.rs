//! The work of commands on collections, where it exceeds their arguments and replies. The unit is
//! about one lookup of an element. It goes to the [meter](super::meter); at level 9 scripts pay for
//! it, and one command's is limited. So it must depend only on replicated state.

use std::sync::atomic::Ordering::Relaxed;

use crate::keyspace::view::View;
use crate::protocol::error::{Error, Result};
use crate::types::traits::Type;

/// Maximum work of a command whose arguments multiply it.
const MOST: usize = 1 << 25;

/// The price of a unit, in steps.
pub const OF_UNIT: usize = 16;

/// Number of bytes whose copy is one unit.
pub const BYTES: usize = 64;

/// Returns the work of looking up and copying each element.
pub fn of(value: &dyn Type) -> usize {
    value.element_count().map_or(0, |count| count + value.size() / BYTES)
}

/// Refuses too much work for one command.
pub fn check(work: usize) -> Result {
    if work > MOST {
        Err(Error::over_limit("ERR the command would visit more than 33554432 elements or 2 GiB"))
    } else {
        Ok(())
    }
}

impl View<'_> {
    pub fn spend(self, work: usize) {
        if self.store.is_metered() {
            self.charge(work.saturating_mul(OF_UNIT));
        } else {
            self.store.request.work.fetch_add(work, Relaxed);
        }
    }

    /// Like [`spend`](Self::spend), for work that is not done yet and may be refused.
    pub fn afford(self, work: usize) -> Result {
        check(work)?;
        if work * OF_UNIT > self.steps_left() {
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
