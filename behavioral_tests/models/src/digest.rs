//! The hash by which states, nodes and messages are told apart. Most of a run's time goes into it,
//! so it is a quick one; it must be the same in all threads.

use std::hash::BuildHasher;

use ahash::{AHasher, RandomState};

/// A hasher that always begins in the same way.
pub(crate) fn hasher() -> AHasher {
    RandomState::with_seeds(1, 2, 3, 4).build_hasher()
}
