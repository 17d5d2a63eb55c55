//! The members that the logs of the nodes state, and what a majority of them is. Shares no code
//! with what it checks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use messages::{Entry, LogIndex, MemberRoles, Membership, NodeId, Payload, SnapshotMeta, Term};
use states::Log;

use crate::checks::Violation;

/// Sets of voters, as bit masks of their positions in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Voters {
    /// The current voters, or during a membership change the old ones.
    pub present: u32,
    /// The new voters during a membership change; otherwise empty.
    pub next: u32,
}

/// All membership and role entries that any node has written.
pub struct LoggedMemberships {
    places: BTreeMap<NodeId, usize>,
    initial_members: Membership,
    entries: BTreeMap<(LogIndex, Term), Arc<Membership>>,
    roles: BTreeMap<(LogIndex, Term), Arc<MemberRoles>>,
}

impl Voters {
    /// Returns the voters of a cluster in which all nodes vote.
    pub fn all(nodes: usize) -> Voters {
        Voters { present: (1 << nodes) - 1, next: 0 }
    }

    /// Returns whether these nodes are a majority; during a membership change, of both the old and
    /// the new voters.
    pub fn is_quorum(self, nodes: u32) -> bool {
        let most = |half: u32| 2 * (half & nodes).count_ones() > half.count_ones();
        most(self.present) && (self.next == 0 || most(self.next))
    }
}

impl LoggedMemberships {
    /// Begins with the initial members of the cluster, in the order of their places.
    pub fn new(ids: Vec<NodeId>) -> LoggedMemberships {
        let initial_members = Membership::of(ids.iter().copied());
        LoggedMemberships {
            places: ids.into_iter().zip(0..).collect(),
            initial_members,
            entries: BTreeMap::new(),
            roles: BTreeMap::new(),
        }
    }

    /// Records the position of a joining node. No membership may contain two nodes at the same
    /// position.
    pub fn assign(&mut self, id: NodeId, place: usize) {
        self.places.insert(id, place);
    }

    /// Returns whether any membership entry has ever listed a node.
    pub fn knows(&self, id: NodeId) -> bool {
        self.initial_members.is_member(id)
            || self.entries.values().any(|members| members.is_member(id))
    }

    /// Returns whether a membership entry has been committed.
    pub fn is_in_log(&self, committed: impl Fn(LogIndex) -> Option<Term>) -> bool {
        self.entries.keys().any(|(index, term)| committed(*index) == Some(*term))
    }

    /// Notes entries that a node writes.
    pub fn on_written(&mut self, entries: &[Entry]) {
        for entry in entries {
            let position = (entry.position.index, entry.position.term);
            match &entry.payload {
                Payload::Members(it) => drop(self.entries.insert(position, Arc::clone(it))),
                Payload::Roles(it) => drop(self.roles.insert(position, Arc::clone(it))),
                _ => {}
            }
        }
    }

    /// Returns the roles that were committed last.
    pub fn committed_roles(
        &self,
        committed: impl Fn(LogIndex) -> Option<Term>,
    ) -> Option<&MemberRoles> {
        last_committed(&self.roles, committed)
    }

    /// Checks that any minority could be lost although a witness has dropped the log up to `index`:
    /// a majority of the voters must hold that, of one half during a change. A data node that is
    /// logged as abandoned need not.
    pub fn on_dropped(
        &self,
        index: LogIndex,
        holds: impl Fn(NodeId) -> bool,
        committed: impl Fn(LogIndex) -> Option<Term>,
    ) -> Result<(), Violation> {
        let members = last_committed(&self.entries, &committed).unwrap_or(&self.initial_members);
        let roles = self.committed_roles(committed);
        let counts =
            |id: &&NodeId| holds(**id) || roles.is_some_and(|it| it.abandoned.contains(id));
        let suffices =
            |half: &BTreeSet<NodeId>| 2 * half.iter().filter(counts).count() > half.len();
        if !suffices(&members.voters) && !suffices(&members.next_voters) {
            return Err(format!("witness: it may drop {index}, which most of {members:?} lack"));
        }
        Ok(())
    }

    /// Returns the last memberships of a log, newest first and ending with the initial one.
    /// `committed` returns the term of the committed entry at an index, for entries that the log no
    /// longer has.
    fn of<'a>(
        &'a self,
        log: &'a Log,
        committed: impl Fn(LogIndex) -> Option<Term> + 'a,
    ) -> impl Iterator<Item = &'a Membership> {
        let is_in = move |(index, term): (LogIndex, Term)| match index <= log.base().index {
            true => committed(index) == Some(term),
            false => log.term_at(index) == Some(term),
        };
        let stated = self.entries.iter().rev().filter(move |(position, _)| is_in(**position));
        stated.map(|(_, members)| &**members).chain([&self.initial_members])
    }

    /// Returns the voters of the last two memberships in a log. The older one may have been in
    /// force earlier in the same turn.
    pub fn voters(
        &self,
        log: &Log,
        committed: impl Fn(LogIndex) -> Option<Term>,
    ) -> (Voters, Voters) {
        let mut newest = self.of(log, committed).map(|members| Voters {
            present: self.places(&members.voters),
            next: self.places(&members.next_voters),
        });
        let last = newest.next().expect("the founders at least");
        let before = newest.next().unwrap_or(last);
        (last, before)
    }

    /// Voters change in two steps: "once the joint consensus has been committed, the system then
    /// transitions to the new configuration" (paper, section 6). Checks the last step of a log.
    pub fn on_membership_entry(
        &self,
        log: &Log,
        committed: impl Fn(LogIndex) -> Option<Term>,
    ) -> Result<(), Violation> {
        let (last, before) = self.voters(log, committed);
        let ends = last.next == 0 && last.present == before.next;
        let stays = last.present == before.present && (last.next == 0 || before.next == 0);
        if last != before && !ends && !stays {
            return Err(format!("members: {last:?} follow {before:?}"));
        }
        Ok(())
    }

    /// A snapshot states "the latest configuration in the log as of last included index" (paper,
    /// section 7). `committed` returns the term of the committed entry at an index.
    pub fn on_snapshot(
        &self,
        meta: &SnapshotMeta,
        committed: impl Fn(LogIndex) -> Option<Term>,
    ) -> Result<(), Violation> {
        let covered = self.entries.range(..=(meta.position.index, Term(u64::MAX)));
        let mut stated =
            covered.rev().filter(|((index, term), _)| committed(*index) == Some(*term));
        let members = stated.next().map_or(&self.initial_members, |(_, members)| &**members);
        if (&members.voters, &members.next_voters)
            != (&meta.membership.voters, &meta.membership.next_voters)
        {
            let (position, other) = (meta.position, &meta.membership);
            return Err(format!("members: a snapshot up to {position} has {other:?}"));
        }
        Ok(())
    }

    fn places(&self, nodes: &BTreeSet<NodeId>) -> u32 {
        let place = |node: &NodeId| self.places.get(node);
        nodes.iter().filter_map(place).fold(0, |places, place| places | 1 << place)
    }
}

fn last_committed<T>(
    statements: &BTreeMap<(LogIndex, Term), Arc<T>>,
    committed: impl Fn(LogIndex) -> Option<Term>,
) -> Option<&T> {
    let last = statements.iter().rfind(|((index, term), _)| committed(*index) == Some(*term));
    last.map(|(_, statement)| &**statement)
}
