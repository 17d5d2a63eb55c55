//! The hash by which states, nodes and messages are told apart. Most of a run's time goes into it,
//! so it is a quick one; it must be the same in all threads.

use std::hash::{BuildHasher, Hash};

use ahash::{AHasher, RandomState};
use states::Raft;

/// A hasher that always begins in the same way.
pub(crate) fn hasher() -> AHasher {
    RandomState::with_seeds(1, 2, 3, 4).build_hasher()
}

/// Adds the parts of the rules' state in which nodes can differ in every model.
pub(crate) fn hash_raft(raft: &Raft, hasher: &mut AHasher) {
    let replica = &raft.replica;
    (raft.state(), replica.hard_state(), replica.log()).hash(hasher);
    (replica.commit_index(), replica.match_index()).hash(hasher);
}
