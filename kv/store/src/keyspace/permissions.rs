//! Checks the user of a request, by the rules of the store's level.

use messages::Level;

use crate::keyspace::store::Store;
use crate::protocol::user_id::UserId;
use crate::users::{AccessRequest, Refusal};

impl Store {
    /// Returns whether some request of this user may be refused.
    #[inline]
    pub(crate) fn restricts(&self, user: UserId) -> bool {
        !self.state.users.are_initial() || self.lacks_required_login(user)
    }

    /// Checks a request of a user.
    pub(crate) fn authorize<'a>(
        &self,
        user: UserId,
        claim: AccessRequest<'a>,
    ) -> Result<(), Refusal<'a>> {
        if self.lacks_required_login(user) {
            Err(Refusal::Unauthenticated)
        } else if self.effective_user(user) == user {
            self.state.users.admit(user, claim)
        } else {
            self.state.users.admit_operator_as_default(claim)
        }
    }

    /// Returns the user whose rules apply to `user`. Below level 14, the operator is subject to the
    /// rules of `default`.
    pub(crate) fn effective_user(&self, user: UserId) -> UserId {
        match user {
            UserId::OPERATOR if self.state.level < Level::FOURTEENTH => UserId::DEFAULT,
            other => other,
        }
    }

    /// Returns whether the request is anonymous although a password is required. Only a node that
    /// has no password, and has not learned of the requirement yet, submits such a request.
    #[inline]
    fn lacks_required_login(&self, user: UserId) -> bool {
        self.state.users.node_passwords.is_required && user == UserId::ANONYMOUS
    }
}
