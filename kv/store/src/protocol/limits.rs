//! Limits on requests, values and replies.

/// Maximum size of a request or transaction from level 11 on, in bytes.
pub const MAX_REQUEST: usize = 64 << 20;
/// Maximum size of a request that is sent as a single log entry. Every cluster accepts this size
/// from level 9 on.
pub const MAX_UNSTAGED: usize = 16 << 20;

/// Maximum size of a string, in bytes. It decides what a command does, so it changes only with the
/// level.
pub const MAX_VALUE: usize = 64 << 20;
/// Maximum size of a string below level 9, in bytes.
pub const LEGACY_MAX_VALUE: usize = 4 << 20;

/// Maximum size of the reply to one query, in bytes: `MGET` of one long value ten thousand times is
/// refused. Once the replies to a pipeline exceed this, further queries in it are refused, too.
pub const MAX_REPLY: usize = 64 << 20;

/// The lowest limit on the work of a request, in steps.
pub const MIN_STEPS: u32 = 1 << 26;
