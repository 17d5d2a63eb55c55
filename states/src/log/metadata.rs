//! The cluster-wide settings that log entries establish: the feature level, the membership, the
//! members' special roles, and the offset between log time and wall clocks. The log tracks them
//! separately from its entries, so that they stay available after eviction and compaction.

use std::sync::Arc;

use messages::{Entry, Level, LogIndex, LogTime, MemberRoles, Membership, Payload};

use super::Log;

impl Log {
    /// Returns the feature level (version of the rules for applying entries) in effect after the
    /// last entry, committed or not.
    pub fn level(&self) -> Level {
        self.feature_level_changes.last().map_or(self.base_feature_level, |(_, level)| *level)
    }

    /// Returns the feature level in effect at `index`, or at the base if that is later.
    pub(crate) fn level_at(&self, index: LogIndex) -> Level {
        let last = self.feature_level_changes.iter().rfind(|(at, _)| *at <= index);
        last.map_or(self.base_feature_level, |(_, level)| *level)
    }

    /// Sets the membership in effect before the first entry to the cluster's initial members. For
    /// use on a log without a snapshot, which would otherwise supply that membership.
    pub(crate) fn set_initial_members(&mut self, initial_members: Membership) {
        self.base_membership = Arc::new(initial_members);
    }

    /// Returns the members after the last entry, committed or not: "a server always uses the latest
    /// configuration in its log, regardless of whether the entry is committed" (paper, section 6).
    pub fn membership(&self) -> &Arc<Membership> {
        self.membership_changes.last().map_or(&self.base_membership, |(_, members)| members)
    }

    /// Returns the index of the latest membership entry, or the base index if the log has none.
    pub fn membership_index(&self) -> LogIndex {
        self.membership_changes.last().map_or(self.base.index, |(index, _)| *index)
    }

    /// Returns the membership in effect at `index`, including any change by that entry itself.
    pub fn membership_at(&self, index: LogIndex) -> &Arc<Membership> {
        let last = self.membership_changes.iter().rfind(|(at, _)| *at <= index);
        last.map_or(&self.base_membership, |(_, members)| members)
    }

    /// Returns the membership in effect at `index`, followed by that of each later membership
    /// entry.
    pub fn memberships_from(&self, index: LogIndex) -> impl Iterator<Item = &Membership> {
        let later = self.membership_changes.iter().filter(move |(at, _)| *at > index);
        let later = later.map(|(_, members)| &**members);
        std::iter::once(&**self.membership_at(index)).chain(later)
    }

    /// Returns the members' latest special roles (such as witness or standby), committed or not.
    pub fn roles(&self) -> &Arc<MemberRoles> {
        self.roles.last().map_or(&self.base_roles, |(_, roles)| roles)
    }

    /// Returns the members' special roles (such as witness or standby) in effect at `index`,
    /// including any change by that entry itself.
    pub fn roles_at(&self, index: LogIndex) -> &Arc<MemberRoles> {
        let last = self.roles.iter().rfind(|(at, _)| *at <= index);
        last.map_or(&self.base_roles, |(_, roles)| roles)
    }

    /// Returns whether an entry after `index` changes the members' roles.
    pub(crate) fn has_roles_after(&self, index: LogIndex) -> bool {
        self.roles.last().is_some_and(|(at, _)| *at > index)
    }

    /// Returns the latest recorded offset of wall-clock time from log time (the replicated clock),
    /// in microseconds. It is positive if wall clocks are ahead, and zero if none was recorded.
    pub fn wall_clock_offset(&self) -> i64 {
        self.wall_clock_offsets.last().map_or(self.base_wall_clock_offset, |(_, ahead)| *ahead)
    }

    /// Converts the log time `time` of the entry at `index` to wall-clock time, in microseconds
    /// since the UNIX epoch. Uses the last clock offset recorded up to that entry, and returns zero
    /// if there is none.
    pub fn wall_clock_time_at(&self, index: LogIndex, time: LogTime) -> u64 {
        let recorded = self.wall_clock_offsets.iter().rfind(|(at, _)| *at <= index);
        match recorded.map_or(self.base_wall_clock_offset, |(_, ahead)| *ahead) {
            0 => 0,
            ahead => time.0.saturating_add_signed(ahead),
        }
    }

    /// Records the change that an entry makes to the feature level, clock offset, membership, roles
    /// or fences, if any, so that it can be looked up even after the entry is evicted.
    pub(super) fn record_metadata(&mut self, entry: &Entry) {
        if let Payload::RaiseLevel(level) = entry.payload {
            self.feature_level_changes.push((entry.position.index, level.max(self.level())));
        }
        if let Payload::WallClock(wall) = entry.payload {
            self.wall_clock_offsets.push((entry.position.index, entry.time.to_wall(wall)));
        }
        if let Payload::Members(members) = &entry.payload {
            self.membership_changes.push((entry.position.index, Arc::clone(members)));
        }
        if let Payload::Roles(roles) = &entry.payload {
            self.roles.push((entry.position.index, Arc::clone(roles)));
        }
        if let Payload::Fence { node, directory_was_empty } = entry.payload {
            self.add_fence(node, entry.position.index, directory_was_empty.then_some(entry.time));
        }
    }
}
