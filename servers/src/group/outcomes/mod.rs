//! Finds out whether an application's program reproduces what was acknowledged
//! (`docs/internals/deploys.md`). The first leader that applies an entry *decides* its outcome.
//! Every other node, and every later replay, must reproduce that outcome before it serves.
//!
//! In reading order:
//! - [`records`]: the decided outcomes and digests, and their file;
//! - [`verifier`]: compares what this node computes with them;
//! - [`comparison`]: what follows from two digests that are not equal;
//! - `deployment`: feeds the verifier while entries are applied.
//!
//! This knows no other part of the group. What the nodes do with the results is in
//! [`deploys`](super::deploys).

pub mod comparison;
pub(super) mod deployment;
pub mod records;
pub mod verifier;

pub use self::deployment::hash_state;

/// What a node needs to know of the application's program that it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Program {
    /// The program's version.
    pub version: u32,
    /// The oldest version in force that the program can continue from.
    pub oldest_version: u32,
    /// Whether the program continues even if it cannot reproduce the records, when there is no
    /// leader to copy from.
    pub accepts_differences: bool,
}

impl Program {
    /// Returns why this program cannot continue a state with this version in force, if it is too
    /// old.
    pub fn refusal_of(self, version: u32) -> Option<String> {
        let oldest = self.oldest_version;
        (version < oldest).then(|| {
            format!(
                "the data is at version {version}, but this program continues only from version \
                 {oldest}. Run an earlier release until the version has risen"
            )
        })
    }
}
