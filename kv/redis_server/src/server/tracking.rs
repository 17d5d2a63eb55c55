//! A connection's `CLIENT TRACKING` and `CLIENT CACHING` settings.

use hub::TrackingOptions;

/// Which of a client's reads are tracked.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum TrackingMode {
    #[default]
    All,
    /// Only reads that follow `CLIENT CACHING YES`.
    OptIn,
    /// All reads except those that follow `CLIENT CACHING NO`.
    OptOut,
}

impl TrackingMode {
    /// Returns whether `CLIENT CACHING` accepts this argument in this mode.
    pub fn accepts_caching_argument(self, word: &[u8]) -> bool {
        match self {
            TrackingMode::All => false,
            TrackingMode::OptIn => word.eq_ignore_ascii_case(b"yes"),
            TrackingMode::OptOut => word.eq_ignore_ascii_case(b"no"),
        }
    }
}

#[derive(Clone, Default)]
pub struct Tracking {
    pub interest: TrackingOptions,
    pub mode: TrackingMode,
    /// The size of the prefixes, as it counts towards their limit.
    pub prefix_bytes: usize,
    /// Whether `CLIENT CACHING` overrides the default for the next command.
    pub is_overridden: bool,
    /// The reads of the batch in flight have seen all changes up to this revision.
    pub read_at: u64,
}

impl Tracking {
    /// Returns the memory that the prefixes use here and in the hub, in bytes.
    pub fn memory(&self) -> usize {
        3 * self.prefix_bytes
    }

    pub fn is_broadcast(&self) -> bool {
        !self.interest.prefixes.is_empty()
    }

    /// Returns the number of the client that gets the invalidations, 0 for this one, or -1 without
    /// tracking.
    pub fn redirect(tracking: Option<&Tracking>) -> i64 {
        tracking.map_or(-1, |it| it.interest.redirect.as_ref().map_or(0, |(id, _)| *id as i64))
    }
}
