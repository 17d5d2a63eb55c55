//! What nodes tell each other to find out whether they hold the same data, and that they are there.
//! Exists from [`Level::TENTH`](crate::Level::TENTH) on.

use crate::{LogIndex, NodeId};

/// How much a check looks at.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Depth {
    /// A digest that the state machine keeps up to date.
    Quick,
    /// A digest of every byte of the state.
    Deep,
    /// That, and the node reads its files again.
    Files,
}

/// A leader's request for a digest of the state after one entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Check {
    /// Tells the check from others of the same entry.
    pub number: u64,
    /// The entry's index.
    pub index: LogIndex,
    /// How much it looks at.
    pub depth: Depth,
}

/// A node's answer to a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Digest {
    /// The check.
    pub check: Check,
    /// Equal on nodes with the same state.
    pub value: u64,
}

/// What a node has found out about itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Condition {
    /// Nothing is known against it.
    #[default]
    Well,
    /// Its log on disk is damaged, so it could not start again. Its memory is right.
    DamagedLog,
    /// A majority holds other data.
    WrongData,
}

/// A node's report to all others. It replaces the one before.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Health {
    /// From a leader, its newest quick check and its newest deep one.
    pub checks: Vec<Check>,
    /// The sender's newest quick digest and its newest deep one.
    pub digests: Vec<Digest>,
    /// Since its start and the last snapshot that it received, the sender has had the same deep
    /// digest as two confirmed nodes, or as all members. Only then does it count against others.
    pub is_confirmed: bool,
    /// What the sender has found out about itself.
    pub condition: Condition,
    /// The sender has missed the last deep check, or has had none.
    pub wants_check: bool,
    /// The sender is computing a deep digest, or reading its files.
    pub is_checking: bool,
    /// Where the sender answers clients of Redis Sentinel: `host:port`, `off`, or empty for the
    /// usual port beside its address for clients.
    pub sentinel: String,
    /// The other voters that the sender hears; empty from programs before 0.3.0.
    pub heard: Vec<NodeId>,
    /// The version of the sender's application; zero unless the library's builder has started it.
    pub version: u32,
}

impl Check {
    /// Returns whether the check looks at every byte of the state.
    pub fn is_deep(self) -> bool {
        self.depth >= Depth::Deep
    }
}
