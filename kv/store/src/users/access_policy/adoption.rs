//! Decides which of the settings that nodes report become the policy. A missing setting must never
//! weaken it, and no setting must bring back a revoked password.

use std::collections::BTreeSet;
use std::sync::Arc;

use messages::NodeId;

use super::{AccessPolicy, AccessSettings, Key, Report, Reported, SaltedHash, TlsFloor, salted};
use crate::protocol::user_id::UserId;
use crate::users::node_passwords::NodePasswords;
use crate::users::registry::Users;

impl Users {
    /// Returns the users after a node's report, or `None` if it changes nothing.
    pub fn after_report(&self, report: &Report) -> Option<Users> {
        let Report { node, salt, settings, predates_policy, members, voters, absent } = report;
        let mut users = self.clone();
        let mut policy =
            users.policy.take().unwrap_or(AccessPolicy { salt: *salt, ..AccessPolicy::default() });
        if policy.salt != *salt {
            return None;
        }
        policy.reports.retain(|node, _| members.contains(node));
        let before = policy.reports.get(node).copied();
        // A first report is no edit. After a takeover or a recovery, all nodes have new IDs.
        let is_changed = |key: &Key| before.is_some_and(|it| !key.is_same(&it.settings, settings));
        let is_edited = Key::ALL
            .map(|key| is_changed(&key) || before.is_some_and(|it| it.is_edited[key as usize]));
        policy.reports.insert(*node, Reported { settings: *settings, is_edited });
        if policy.is_agreed {
            for key in Key::ALL.into_iter().filter(is_changed) {
                if policy.has_support(key, (*node, settings), voters) {
                    users.adopt(&mut policy, key, settings);
                }
            }
        } else {
            policy.was_serving |= predates_policy;
            // Only all voters together may protect a restored copy less than its source.
            let weakens = settings.tls < policy.adopted.tls
                || (policy.adopted.is_protected && !settings.is_protected);
            let is_awaited = |voter: &&NodeId| weakens || !absent.contains(voter);
            if voters.contains(node)
                && voters.iter().filter(is_awaited).all(|it| policy.reports.contains_key(it))
                && policy.conflict(voters).is_none()
            {
                users.agree(&mut policy, settings, voters);
            }
        }
        self.with_policy_change(users, policy)
    }

    /// Returns the users with another TLS floor, or `None` if it has that value already.
    ///
    /// # Errors
    /// If there is no policy, or the floor would rise above the settings of a node.
    pub(crate) fn with_tls_floor(&self, floor: TlsFloor) -> Result<Option<Users>, &'static str> {
        let policy =
            self.agreed_policy().ok_or("ERR the nodes have not agreed on their settings")?;
        if floor > policy.adopted.tls && policy.reports.values().any(|it| it.settings.tls < floor) {
            return Err("ERR to raise tls-floor, change the nodes' settings and restart them");
        }
        let mut policy = policy.clone();
        policy.adopted.tls = floor;
        policy.clear_edits(Key::Tls);
        Ok(self.with_policy_change(self.clone(), policy))
    }

    /// Makes the hosts of a restored cluster agree anew. The password stays unless they have one.
    pub fn forget_hosts(&mut self) {
        if let Some(policy) = &mut self.policy {
            (policy.is_agreed, policy.was_serving) = (false, false);
            policy.reports.clear();
        }
    }

    /// Gives the users of a backup the policy of the cluster that they are restored into, with their
    /// own revocations, and returns true. Returns false instead if it cannot hold those, because the
    /// salts differ, or if it lacks their password.
    #[must_use]
    pub fn keep_policy(&mut self, running: &AccessPolicy) -> bool {
        let own = self.policy.clone().unwrap_or_default();
        if (own.revocations() > 0 && own.salt != running.salt)
            || (own.adopted.password.is_some() && running.adopted.password.is_none())
        {
            return false;
        }
        let mut policy =
            AccessPolicy { changes: own.changes, may_drop_password: false, ..running.clone() };
        // The passwords that have replaced a revoked one go with the running cluster's users, so that
        // one returns if the source has had a password of the nodes.
        let has_password = own.adopted.password.is_some() || self.node_passwords.are_in_use();
        policy.is_password_revoked = running.adopted.password.is_some_and(|password| {
            own.is_revoked(&password)
                || self.may_be_revoked(&password, running)
                || (running.is_password_revoked && !has_password)
        });
        let known = own.former.iter().map(|it| it.0).chain(own.adopted.password);
        for revoked in
            known.filter(|it| own.is_revoked(it) && Some(*it) != running.adopted.password)
        {
            policy.retire(revoked, true);
        }
        self.set_policy(policy);
        true
    }

    fn with_policy_change(&self, mut users: Users, policy: AccessPolicy) -> Option<Users> {
        (self.policy.as_ref() != Some(&policy)).then(|| {
            users.set_policy(policy);
            users
        })
    }

    fn set_policy(&mut self, mut policy: AccessPolicy) {
        policy.changes = policy.changes.saturating_add(1);
        self.version = self.version.saturating_add(1);
        self.reports = self.reports.saturating_add(1);
        self.policy = Some(policy);
    }

    fn agree(&mut self, policy: &mut AccessPolicy, of: &AccessSettings, voters: &BTreeSet<NodeId>) {
        let mut all = voters.iter().filter_map(|voter| policy.reported_by(*voter));
        policy.adopted.is_protected = all.any(|it| it.is_protected);
        policy.adopted.tls = of.tls;
        self.adopt(policy, Key::Password, of);
        if self.node_passwords.are_revoked
            && let Some(password) = &of.password.filter(|_| of.password == policy.adopted.password)
        {
            policy.is_password_revoked = self.may_be_revoked(password, policy);
        }
        (policy.is_agreed, policy.was_serving) = (true, false);
        Key::ALL.into_iter().for_each(|key| policy.clear_edits(key));
    }

    fn adopt(&mut self, policy: &mut AccessPolicy, key: Key, settings: &AccessSettings) {
        let floor = policy.adopted.tls;
        let is_first = !policy.is_agreed && policy.adopted.password.is_none();
        match (key, settings.password) {
            (Key::Protected, _) => policy.adopted.is_protected = settings.is_protected,
            (Key::Tls, _) if settings.tls >= floor || floor < TlsFloor::Required => {
                policy.adopted.tls = settings.tls;
            }
            (Key::Password, None) if policy.may_drop_password => policy.replace_password(None),
            (Key::Password, new) if new == policy.adopted.password => {}
            (Key::Password, Some(new))
                if !policy.is_revoked(&new) && (is_first || !self.may_be_revoked(&new, policy)) =>
            {
                // The first agreement records what was valid already, unless a backup had another.
                if !is_first {
                    self.end_passwords_before(&new, policy);
                }
                policy.replace_password(Some(new));
                let are_revoked = self.node_passwords.are_revoked;
                self.node_passwords = NodePasswords { are_revoked, ..NodePasswords::default() };
            }
            (Key::Tls | Key::Password, _) => return,
        }
        policy.clear_edits(key);
    }

    /// Returns whether level 14 may have revoked this password. It did not record which one it had,
    /// so only those of `default` are known to be valid.
    fn may_be_revoked(&self, password: &SaltedHash, policy: &AccessPolicy) -> bool {
        self.node_passwords.are_revoked && self.place_of(password, policy.salt).is_none()
    }

    /// Removes the passwords that `default` got before this one, or all if it lacks this one.
    fn end_passwords_before(&mut self, new: &SaltedHash, policy: &mut AccessPolicy) {
        let place = self.place_of(new, policy.salt);
        let Some(user) = self.all.get_mut(&UserId::DEFAULT).map(Arc::make_mut) else { return };
        for ended in user.passwords.drain(..place.unwrap_or(user.passwords.len())) {
            policy.retire(salted(&ended, policy.salt), false);
        }
    }

    fn place_of(&self, password: &SaltedHash, salt: u64) -> Option<usize> {
        self.get(UserId::DEFAULT)?.passwords.iter().position(|it| salted(it, salt) == *password)
    }
}
