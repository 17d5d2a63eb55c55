//! Checks the user of a request, by the rules of the store's level.

use messages::Level;

use crate::keyspace::store::Store;
use crate::protocol::user_id::UserId;
use crate::users::{Claim, Refusal};

impl Store {
    /// Returns whether some request of this user may be refused.
    #[inline]
    pub(crate) fn restricts(&self, user: UserId) -> bool {
        !self.state.users.are_initial() || self.lacks_required_login(user)
    }

    /// Checks a request of a user.
    pub(crate) fn check_claim<'a>(
        &self,
        user: UserId,
        claim: Claim<'a>,
    ) -> Result<(), Refusal<'a>> {
        if self.lacks_required_login(user) {
            Err(Refusal::Stranger)
        } else if self.rules_of(user) == user {
            self.state.users.admit(user, claim)
        } else {
            self.state.users.admit_operator_as_default(claim)
        }
    }

    /// Returns the user whose rules apply. Below level 14, those of `default` bind the operator.
    pub(crate) fn rules_of(&self, user: UserId) -> UserId {
        match user {
            UserId::OPERATOR if self.state.level < Level::FOURTEENTH => UserId::DEFAULT,
            other => other,
        }
    }

    /// Only a node that lacks the password, and does not know yet that it needs one, submits such a
    /// request.
    #[inline]
    fn lacks_required_login(&self, user: UserId) -> bool {
        self.state.users.node_passwords.is_required && user == UserId::ANONYMOUS
    }
}
