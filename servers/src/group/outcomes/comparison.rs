//! What follows from the digests of this node's state, of the leader's, and of the leader's snapshot.
//! Must never take a digest that another program has computed as proof of a difference, unless both
//! have the same shape.

use messages::digests::{Agreement, Digest};

/// How this node's state compares with the leader's snapshot of the same entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotVerdict {
    /// The states are equal.
    Equal,
    /// Only the order of a list differs, which may or may not be part of the state.
    Reordered,
    /// The states differ.
    Different,
}

/// What comparisons with snapshots have shown about the digests of this program.
#[derive(Debug, Default)]
pub struct Comparison {
    /// Equal states have other digests in the present leader's program.
    pub has_other_types: bool,
    /// A list's order changes when a state is loaded, as if it were collected from a hash map.
    has_random_order: bool,
}

impl Comparison {
    /// Compares this node's digest with a recorded one.
    pub fn of_digests(&self, own: Digest, recorded: Digest) -> Agreement {
        match own.compare(recorded) {
            Agreement::Equal if own.order != recorded.order && !self.has_random_order => {
                Agreement::Unknown
            }
            agreement => agreement,
        }
    }

    /// Compares this node's digest with that of the leader's snapshot, which this program has `loaded`.
    /// The leader had `recorded` its own digest of that snapshot.
    pub fn of_snapshot(
        &mut self,
        own: Digest,
        recorded: Digest,
        loaded: Digest,
    ) -> SnapshotVerdict {
        if own.content != loaded.content {
            return SnapshotVerdict::Different;
        }
        self.has_other_types = loaded.content != recorded.content;
        self.has_random_order |= !self.has_other_types && loaded.order != recorded.order;
        match own.order == loaded.order || self.has_random_order {
            true => SnapshotVerdict::Equal,
            false => SnapshotVerdict::Reordered,
        }
    }
}
