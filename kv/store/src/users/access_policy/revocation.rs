//! What an `ACL SETUSER default` does to the access policy. Redis keeps `requirepass` among that
//! user's passwords, so the rules that remove those also remove the nodes' password.

use super::{AccessPolicy, SaltedHash, salted};
use crate::users::node_passwords::NodePasswords;
use crate::users::rule::{PasswordHash, Rule};
use crate::users::user::User;

/// The rules of one command, as far as they concern passwords.
#[derive(Default)]
pub(crate) struct PasswordRules {
    /// Whether the command leaves the nodes' password alone.
    pub keeps_node_password: bool,
    has_reset: bool,
    has_nopass: bool,
    /// The passwords that were removed by name.
    removed: Vec<SaltedHash>,
}

impl PasswordRules {
    /// Notes a rule before it is applied to `user`. Returns whether nothing more is to be done.
    pub fn note(&mut self, rule: &Rule, user: &User, policy: &AccessPolicy) -> bool {
        match rule {
            Rule::Reset | Rule::AnyPassword(false) => self.has_reset = true,
            Rule::AnyPassword(true) => self.has_nopass = true,
            Rule::RemovePassword(hash) => {
                let password = salted(hash, policy.salt);
                self.removed.push(password);
                let is_known = policy.valid_password() == Some(&password)
                    || policy.former.contains(&(password, false));
                return is_known && !user.passwords.contains(hash);
            }
            _ => {}
        }
        false
    }

    /// Records the revocations of the command, which has turned the passwords `before` into `user`.
    pub fn finish(
        self,
        before: &[PasswordHash],
        user: &User,
        (policy, of_level_14): (&mut AccessPolicy, &mut NodePasswords),
    ) {
        let (salt, of_nodes) = (policy.salt, policy.adopted.password);
        let opens = self.has_nopass && user.takes_any_password;
        let gone = before.iter().filter(|it| !user.passwords.contains(it));
        let gone = gone.map(|it| salted(it, salt));
        let is_spared =
            |it: &SaltedHash| (opens || self.keeps_node_password) && Some(*it) == of_nodes;
        for password in gone.filter(|it| !is_spared(it)).chain(self.removed) {
            match Some(password) == of_nodes {
                true => policy.is_password_revoked = true,
                false => policy.retire(password, true),
            }
        }
        // An earlier `nopass` has spared the nodes' password only so that it could be dropped.
        let closes_again = policy.may_drop_password && !user.takes_any_password;
        if !self.keeps_node_password && (self.has_reset || self.has_nopass || closes_again) {
            policy.former.iter_mut().for_each(|it| it.1 = true);
            policy.is_password_revoked |= !opens && of_nodes.is_some();
            policy.may_drop_password = opens;
        }
        policy.may_drop_password &= user.takes_any_password;
        for password in user.passwords.iter().map(|it| salted(it, salt)) {
            policy.former.retain(|it| it.0 != password);
            policy.is_password_revoked &= Some(password) != of_nodes;
        }
        if policy.may_drop_password {
            *of_level_14 = NodePasswords::default();
            let lacking = policy.reports.values().filter(|it| it.settings.password.is_none());
            if policy.valid_password().is_none() || 2 * lacking.count() > policy.reports.len() {
                policy.replace_password(None);
            }
        }
    }
}
