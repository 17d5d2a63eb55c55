//! The id that identifies the user of a request.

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
