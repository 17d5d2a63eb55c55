//! Private parts of the store that `unit_tests` tests directly. Inline tests would compile this
//! optimized package a second time.

use messages::LogTime;

pub use crate::keyspace::pair::Pair;
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
pub use crate::memory::collection::Collection;
pub use crate::memory::collection::builder::Builder;
pub use crate::memory::collection::tree::Tree;
pub use crate::memory::deadline::Deadline;
pub use crate::memory::element::{Element, Kind};
pub use crate::memory::hasher::fold;
pub use crate::memory::short_string::MAX_SIZE as MAX_SHORT;

/// Returns the keys as a command sees them.
pub fn view(store: &Store) -> View<'_> {
    store.view()
}

/// Sets the log time without removing the keys that expire.
pub fn set_time(store: &mut Store, time: LogTime) {
    store.state.now.time = time;
}
