//! The cluster-wide settings that log entries establish: the feature level, the membership, the
//! members' special roles, and the offset between log time and wall clocks. The log tracks them
//! separately from its entries, so that they stay available after eviction and compaction.

use std::sync::Arc;

use messages::{Entry, Level, LogIndex, LogTime, Membership, Payload, Roles};

use super::Log;

impl Log {
    /// Returns the feature level (version of the rules for applying entries) in effect after the
    /// last entry, committed or not.
    pub fn level(&self) -> Level {
        self.raised.last().map_or(self.base_level, |(_, level)| *level)
    }

    /// Sets the membership in effect before the first entry to the cluster's initial members. For
    /// use on a log without a snapshot, which would otherwise supply that membership.
    pub(crate) fn set_initial_members(&mut self, initial_members: Membership) {
        self.base_members = Arc::new(initial_members);
    }

    /// Returns the members after the last entry, committed or not: "a server always uses the latest
    /// configuration in its log, regardless of whether the entry is committed" (paper, section 6).
    pub fn membership(&self) -> &Arc<Membership> {
        self.members.last().map_or(&self.base_members, |(_, members)| members)
    }

    /// Returns the index of the latest membership entry, or the base index if the log has none.
    pub fn membership_index(&self) -> LogIndex {
        self.members.last().map_or(self.base.index, |(index, _)| *index)
    }

    /// Returns the membership in effect at `index`, including any change by that entry itself.
    pub fn membership_at(&self, index: LogIndex) -> &Arc<Membership> {
        let last = self.members.iter().rfind(|(at, _)| *at <= index);
        last.map_or(&self.base_members, |(_, members)| members)
    }

    /// Returns the membership in effect at `index`, followed by that of each later membership
    /// entry.
    pub fn memberships_from(&self, index: LogIndex) -> impl Iterator<Item = &Membership> {
        let later = self.members.iter().filter(move |(at, _)| *at > index);
        let later = later.map(|(_, members)| &**members);
        std::iter::once(&**self.membership_at(index)).chain(later)
    }

    /// Returns the members' latest special roles (such as witness or standby), committed or not.
    pub fn roles(&self) -> &Arc<Roles> {
        self.roles.last().map_or(&self.base_roles, |(_, roles)| roles)
    }

    /// Returns the members' special roles (such as witness or standby) in effect at `index`,
    /// including any change by that entry itself.
    pub fn roles_at(&self, index: LogIndex) -> &Arc<Roles> {
        let last = self.roles.iter().rfind(|(at, _)| *at <= index);
        last.map_or(&self.base_roles, |(_, roles)| roles)
    }

    /// Returns the latest recorded offset of wall-clock time from log time (the replicated clock),
    /// in microseconds. It is positive if wall clocks are ahead, and zero if none was recorded.
    pub fn wall_ahead(&self) -> i64 {
        self.clocks.last().map_or(self.base_wall_ahead, |(_, ahead)| *ahead)
    }

    /// Converts the log time `time` of the entry at `index` to wall-clock time, in microseconds
    /// since the UNIX epoch. Uses the last clock offset recorded up to that entry, and returns zero
    /// if there is none.
    pub fn wall_at(&self, index: LogIndex, time: LogTime) -> u64 {
        let recorded = self.clocks.iter().rfind(|(at, _)| *at <= index);
        match recorded.map_or(self.base_wall_ahead, |(_, ahead)| *ahead) {
            0 => 0,
            ahead => time.0.saturating_add_signed(ahead),
        }
    }

    /// Records the change that an entry makes to the feature level, clock offset, membership, roles
    /// or fences, if any, so that it can be looked up even after the entry is evicted.
    pub(super) fn note_facts(&mut self, entry: &Entry) {
        if let Payload::Level(level) = entry.payload {
            self.raised.push((entry.position.index, level.max(self.level())));
        }
        if let Payload::Clock(wall) = entry.payload {
            self.clocks.push((entry.position.index, entry.time.to_wall(wall)));
        }
        if let Payload::Members(members) = &entry.payload {
            self.members.push((entry.position.index, Arc::clone(members)));
        }
        if let Payload::Roles(roles) = &entry.payload {
            self.roles.push((entry.position.index, Arc::clone(roles)));
        }
        if let Payload::Fence { node, emptied } = entry.payload {
            self.add_fence(node, entry.position.index, emptied.then_some(entry.time));
        }
    }
}
