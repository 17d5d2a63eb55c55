//! What identifies the user of a request, and the password that it has logged in with.

use std::num::NonZeroU32;

/// The id of a user. The id of a deleted user is never reused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct UserId(pub(crate) u32);

impl UserId {
    /// A client that has not logged in. It counts as `default` while that needs no password.
    pub const ANONYMOUS: UserId = UserId(0);
    /// A client that has proved the cluster's secret. It has the name `default`, and may do
    /// everything.
    pub const OPERATOR: UserId = UserId(1);
    /// The user `default`.
    pub const DEFAULT: UserId = UserId(2);

    /// Returns the user whose name and session replies this one shares.
    pub(crate) fn account(self) -> UserId {
        self.max(UserId::DEFAULT)
    }
}

/// Tells a user's passwords apart, so that the store can refuse a request whose password has been
/// revoked since its node last checked. It reveals nothing that the log does not hold already.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PasswordTag(pub(crate) NonZeroU32);

impl PasswordTag {
    /// Returns the tag of a password's hash, in any encoding of at least 16 bytes.
    pub fn of(hash: &[u8]) -> PasswordTag {
        let words = hash.as_chunks().0.iter().take(4).map(|it| u32::from_le_bytes(*it));
        let folded = words.fold(0_u32, |sum, word| sum.rotate_left(3) ^ word);
        PasswordTag(NonZeroU32::new(folded).unwrap_or(NonZeroU32::MIN))
    }
}
