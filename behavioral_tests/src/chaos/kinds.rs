//! Names of the faults that only real processes on a real system have, and the words for all faults
//! on a command line.

use testbed::faults::KINDS;

/// Every sync of a node fails: the node must end with 74.
pub const DISK_FAILS: &str = "disk fails";
/// Every sync of a node takes longer.
pub const DISK_SLOW: &str = "disk slow";
/// The disk of a node becomes full: the node must keep running, and take writes again once there is
/// room.
pub const DISK_FULL: &str = "disk full";
/// The wall clock of a node jumps.
pub const CLOCKS: &str = "clocks";
/// The data directory of a node is deleted: the node must return by itself.
pub const DISK_LOST: &str = "disk lost";
/// A file of a node is corrupted, truncated or deleted: the node must heal by itself.
pub const DAMAGE: &str = "damage";
/// A member is removed, and a new node with its name and addresses is added.
pub const MEMBERS: &str = "members";
/// A node restarts with a list that omits a member, and may keep that list.
pub const LISTS: &str = "lists";
/// The host of a lost disk starts again, and keeps running beside its replacement.
pub const OLD_HOSTS: &str = "old hosts";

/// The faults of a careless operator.
pub const CARELESS: [&str; 2] = [LISTS, OLD_HOSTS];
/// The faults after which a node has to be refilled.
pub const LOSSES: [&str; 3] = [DISK_LOST, DAMAGE, MEMBERS];
/// All faults that only real processes have.
pub const FURTHER: [&str; 9] =
    [DISK_FAILS, DISK_SLOW, DISK_FULL, CLOCKS, DISK_LOST, DAMAGE, MEMBERS, LISTS, OLD_HOSTS];

/// Returns all kinds of faults, those of links and processes first.
pub fn all() -> Vec<&'static str> {
    KINDS.into_iter().chain(FURTHER).collect()
}

/// Returns the word for a kind of fault on a command line.
pub fn word(kind: &str) -> String {
    kind.replace(' ', "-")
}

/// Returns the kind of fault that a word on a command line stands for.
///
/// # Errors
/// Lists the words, if this is none of them.
pub fn named(word: &str) -> Result<&'static str, String> {
    let words = Vec::from_iter(all().into_iter().map(self::word));
    super::by_name(&Vec::from_iter(words.iter().map(String::as_str).zip(all())), word)
}
