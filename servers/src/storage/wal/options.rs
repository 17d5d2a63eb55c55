//! The settings of a log.

use messages::NodeKind;

use crate::storage::retention::Policy;

/// Sizes of the log's files, and of its part in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Size of the first segment in bytes. It is small, so that a new node starts at once.
    pub first_segment: u64,
    /// Maximum size of a segment in bytes. Each segment is twice as large as the one before, up to
    /// this. A batch that does not fit gets a segment of its own size.
    pub segment: u64,
    /// Memory for the entries that opening the log returns, in bytes. Older ones stay on disk.
    pub resident: usize,
    /// What is retained of obsolete files.
    pub retention: Policy,
    /// The kind of the log's node. A witness keeps a little space for its snapshots, and no history.
    pub kind: NodeKind,
}

impl Options {
    /// The usual sizes.
    pub const DEFAULT: Options = Options {
        first_segment: 1 << 20,
        segment: 64 << 20,
        resident: 32 << 20,
        retention: Policy::NONE,
        kind: NodeKind::Data,
    };
}

impl Default for Options {
    fn default() -> Options {
        Options::DEFAULT
    }
}
