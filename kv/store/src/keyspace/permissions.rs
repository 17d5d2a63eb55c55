//! Checks the user of a request, by the rules of the store's level.

use messages::Level;

use crate::keyspace::store::Store;
use crate::protocol::scope::Scope;
use crate::protocol::user_id::UserId;
use crate::users::{AccessRequest, Refusal};

impl Store {
    /// Returns whether some request with this scope may be refused.
    #[inline]
    pub(crate) fn restricts(&self, scope: Scope) -> bool {
        !self.state.users.are_initial() || self.lacks_valid_login(scope)
    }

    /// Checks a request of a user.
    pub(crate) fn authorize<'a>(
        &self,
        scope @ Scope { user, .. }: Scope,
        claim: AccessRequest<'a>,
    ) -> Result<(), Refusal<'a>> {
        if self.lacks_valid_login(scope) {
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

    /// Returns whether the request lacks a required password, or has a revoked one. Only a node that
    /// has not learned of that change yet submits such a request.
    #[inline]
    fn lacks_valid_login(&self, scope: Scope) -> bool {
        match scope.password {
            Some(tag) => !self.state.users.has_password(scope.user, tag),
            None => scope.user == UserId::ANONYMOUS && self.state.users.requires_node_password(),
        }
    }
}
