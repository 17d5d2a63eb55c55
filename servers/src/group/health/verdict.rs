//! The one answer to "is the cluster healthy?": whether writes and reads work, which failures the
//! cluster would survive, and how many copies a new write gets. [`Situation::verdict`] is a pure
//! function. Status, doctor, live page, metrics and guards only present or act on its result.
//!
//! The verdict errs on the cautious side. It relies only on [healthy](super::member_health) voters, so a
//! node that the leader cannot reach never counts, even though it might catch up with another leader.

use std::collections::BTreeSet;
use std::sync::Arc;

use messages::health::RefusedClients;
use messages::{Membership, NodeId};
use states::{Role, quorum};

use crate::group::api::Status;

/// Maximum number of combinations of failures that are examined while links are broken. It covers all
/// cases for up to 13 voters. Beyond that, the fault tolerance may be underestimated.
const MAX_COMBINATIONS: usize = 5_000;

/// The input of a verdict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Situation {
    /// The members, which may be in a joint configuration.
    pub membership: Arc<Membership>,
    /// The leader, if there is one.
    pub leader: Option<NodeId>,
    /// The [healthy](super::member_health) members.
    pub healthy: Vec<NodeId>,
    /// What else the members have reported.
    pub evidence: Evidence,
}

/// What the members have reported to their leader. The default describes a cluster without problems.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Evidence {
    /// The members that store entries and vote, but cannot lead.
    pub witnesses: Vec<NodeId>,
    /// The witness drops entries that an abandoned data node lacks.
    pub has_abandoned_node: bool,
    /// The data voters hold different data. One that stops may never catch up, because it installs no
    /// snapshot meanwhile.
    pub is_data_disputed: bool,
    /// The leader has not committed an entry of its own term yet, so it cannot answer reads.
    pub is_leader_new: bool,
    /// The members whose disks are full.
    pub full: Vec<NodeId>,
    /// The members that store new entries, but whose data or files are not known to be intact.
    pub unsound: Vec<NodeId>,
    /// The members that store new entries and vote, but whose settings make them refuse clients.
    pub refusing_clients: Vec<(NodeId, RefusedClients)>,
    /// The links on which messages are known not to arrive, each as sender and receiver.
    pub broken_links: Vec<(NodeId, NodeId)>,
    /// The members about whose links to other followers nothing is known, because their version is too
    /// old or they have only just become voters. These links are assumed to work.
    pub unreported: Vec<NodeId>,
    /// A reason to refuse writes that does not follow from the other fields.
    pub obstacle: Option<Obstacle>,
}

/// A reason why writes do not work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// There is no leader.
    NoLeader,
    /// Too few voters store the leader's entries.
    NoMajority,
    /// The leader's disk is full, or those of too many other voters.
    FullDisks,
    /// The witness has used up its budget.
    FullWitness,
    /// The leader's log has grown too long, because its snapshots fail.
    FailingSnapshots,
    /// The leader's data is wrong, suspect or disputed.
    WrongData,
    /// The leader serves no clients, because another cluster may do so.
    OtherCluster,
    /// The data has reached the memory limit.
    FullMemory,
    /// The process of a voter is short of memory.
    MemoryPressure,
    /// The data follows another server, or is fenced for one.
    Migration,
    /// The data is still being copied from another server.
    Loading,
    /// The settings of every data node make it refuse all clients.
    AccessSettings,
}

/// The health of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterVerdict {
    /// Why writes do not work; `None` if they do.
    pub obstacle: Option<Obstacle>,
    /// Whether linearizable reads work.
    pub serves_reads: bool,
    /// The cluster keeps a leader and a quorum if any nodes fail, up to this number. Negative if it
    /// lacks a quorum now.
    pub survives: i64,
    /// The members of which any one may fail, even if `tolerated_failures` is 0.
    pub dispensable: Vec<NodeId>,
    /// The number of members that store a new write. A witness counts only while it keeps writes for a
    /// missing data node.
    pub copies: usize,
    /// The broken links between healthy voters, each as sender and receiver.
    pub broken_links: Vec<(NodeId, NodeId)>,
    /// The voters whose links `tolerated_failures` relies on without knowing that they work.
    pub unverified: Vec<NodeId>,
}

impl Obstacle {
    /// All obstacles.
    pub const ALL: [Obstacle; 12] = [
        Obstacle::NoLeader,
        Obstacle::NoMajority,
        Obstacle::FullDisks,
        Obstacle::FullWitness,
        Obstacle::FailingSnapshots,
        Obstacle::WrongData,
        Obstacle::OtherCluster,
        Obstacle::FullMemory,
        Obstacle::MemoryPressure,
        Obstacle::Migration,
        Obstacle::Loading,
        Obstacle::AccessSettings,
    ];

    /// Returns the stable identifier that JSON and metrics use.
    pub fn name(self) -> &'static str {
        match self {
            Obstacle::NoLeader => "no-leader",
            Obstacle::NoMajority => "no-majority",
            Obstacle::FullDisks => "full-disks",
            Obstacle::FullWitness => "full-witness",
            Obstacle::FailingSnapshots => "failing-snapshots",
            Obstacle::WrongData => "wrong-data",
            Obstacle::OtherCluster => "other-cluster",
            Obstacle::FullMemory => "full-memory",
            Obstacle::MemoryPressure => "memory-pressure",
            Obstacle::Migration => "migration",
            Obstacle::Loading => "loading",
            Obstacle::AccessSettings => "access-settings",
        }
    }

    /// Returns a human-readable description of the cause and its effect.
    pub fn text(self) -> &'static str {
        match self {
            Obstacle::NoLeader => "no leader; writes wait for one",
            Obstacle::NoMajority => "without a majority: writes wait",
            Obstacle::FullDisks => "full disks: writes are refused",
            Obstacle::FullWitness => "the witness is full: writes are refused",
            Obstacle::FailingSnapshots => "the leader's snapshots fail: writes are refused",
            Obstacle::WrongData => {
                "the leader's data is wrong or disputed: reads and writes are refused"
            }
            Obstacle::OtherCluster => {
                "a listed host may belong to another cluster: reads and writes are refused"
            }
            Obstacle::FullMemory => "the memory is full: writes that add data are refused",
            Obstacle::MemoryPressure => {
                "a voter is short of memory: writes that add data are refused"
            }
            Obstacle::Migration => "a migration is in progress: writes are refused",
            Obstacle::Loading => "a migration is loading the data: reads and writes are refused",
            Obstacle::AccessSettings => "no node admits clients: reads and writes are refused",
        }
    }

    fn blocks_reads(self) -> bool {
        use Obstacle::{Loading, NoLeader, OtherCluster, WrongData};
        matches!(self, NoLeader | WrongData | OtherCluster | Loading)
    }
}

impl Situation {
    /// Returns the situation that a leader sees, or `None` at other nodes, which know too little.
    pub fn of(status: &Status, evidence: Evidence) -> Option<Situation> {
        (status.role == Role::Leader).then(|| Situation {
            membership: Arc::clone(&status.membership),
            leader: Some(status.id),
            healthy: status.membership.all().filter(|node| status.is_healthy(*node)).collect(),
            evidence,
        })
    }

    /// Returns the situation after a change to these voters.
    pub fn with_voters(&self, voters: BTreeSet<NodeId>) -> Situation {
        Situation { membership: Membership::of(voters).into(), ..self.clone() }
    }

    /// Judges the situation.
    pub fn verdict(&self) -> ClusterVerdict {
        let members = &*self.membership;
        let refusing = &self.evidence.refusing_clients;
        let refused = |node| refusing.iter().find(|it| it.0 == node).map(|it| it.1);
        let is_misconfigured = |node| refused(node) >= Some(RefusedClients::Most);
        let serving = self.without_relying_on(is_misconfigured);
        let serves = |node: &NodeId| {
            self.is_reliable_voter(*node)
                && !self.evidence.witnesses.contains(node)
                && refused(*node).is_none()
        };
        let servers = members.all().filter(serves).count() as i64;
        let (obstacle, mut survives) = (self.obstacle(), serving.tolerated_failures());
        if !refusing.is_empty() {
            survives = survives.min((servers - 1).max(0));
        }
        let is_dispensable = |node: &NodeId| match refused(*node) {
            // In a tie, this may be the only node that has the clients' password.
            Some(RefusedClients::Most) if servers == 0 && self.is_reliable_voter(*node) => false,
            // Stopping such a node only takes a vote away, and is the way to repair it.
            _ if is_misconfigured(*node) => self.is_dispensable(*node),
            _ => serving.is_dispensable(*node),
        };
        let hears_quorum = |leader| quorum::is_quorum(members, |it| self.are_connected(leader, it));
        let is_relied_on = |node: &NodeId| survives > 0 && self.is_reliable_voter(*node);
        ClusterVerdict {
            obstacle,
            serves_reads: self.leader.is_some_and(hears_quorum)
                && !self.evidence.is_leader_new
                && !self.evidence.obstacle.is_some_and(Obstacle::blocks_reads)
                && !self.refuses_all_clients(),
            survives,
            dispensable: members.all().filter(is_dispensable).collect(),
            copies: if obstacle.is_none() { self.copies() } else { 0 },
            broken_links: self.broken_links().collect(),
            unverified: self.evidence.unreported.iter().copied().filter(is_relied_on).collect(),
        }
    }

    /// Returns whether a leader would remain or be elected, and commit entries, if these nodes failed.
    pub fn can_commit_without(&self, failed: &[NodeId]) -> bool {
        let members = &*self.membership;
        let commits_afterwards =
            || self.finds_leader(&Membership::of(members.next_voters.iter().copied()), failed);
        self.finds_leader(members, failed) && (!members.is_joint() || commits_afterwards())
    }

    /// Returns the broken links between healthy voters.
    pub fn broken_links(&self) -> impl Iterator<Item = (NodeId, NodeId)> {
        let links = self.evidence.broken_links.iter().copied();
        links.filter(|(from, to)| self.is_reliable_voter(*from) && self.is_reliable_voter(*to))
    }

    /// Returns the situation in which these members still store entries, but are not healthy.
    fn without_relying_on(&self, is_excluded: impl Fn(NodeId) -> bool) -> Situation {
        let mut situation = self.clone();
        let unreliable = situation.healthy.extract_if(.., |node| is_excluded(*node));
        situation.evidence.unsound.extend(unreliable);
        situation
    }

    fn obstacle(&self) -> Option<Obstacle> {
        let Some(leader) = self.leader else { return Some(Obstacle::NoLeader) };
        let has_space = |node| !self.evidence.full.contains(&node);
        if !has_space(leader) || !quorum::is_quorum(&self.membership, has_space) {
            return Some(Obstacle::FullDisks);
        }
        let has_quorum = quorum::is_quorum(&self.membership, |voter| self.stores(voter));
        match self.evidence.obstacle {
            // Missing data nodes cause both obstacles, and `FullWitness` is more specific.
            Some(Obstacle::FullWitness) => Some(Obstacle::FullWitness),
            _ if !has_quorum => Some(Obstacle::NoMajority),
            other => other.or(self.refuses_all_clients().then_some(Obstacle::AccessSettings)),
        }
    }

    fn refuses_all_clients(&self) -> bool {
        let Evidence { witnesses, refusing_clients, .. } = &self.evidence;
        let is_closed = |node| refusing_clients.contains(&(node, RefusedClients::All));
        self.membership.all().all(|node| witnesses.contains(&node) || is_closed(node))
    }

    fn is_dispensable(&self, node: NodeId) -> bool {
        let holds_data = !self.evidence.witnesses.contains(&node);
        if self.evidence.is_data_disputed && holds_data && self.is_reliable_voter(node) {
            return false;
        }
        let contributes = self.leader == Some(node) || self.stores(node);
        let others_store = || quorum::is_quorum(&self.membership, |voter| self.stores(voter));
        (!contributes && others_store()) || self.can_commit_without(&[node])
    }

    pub(super) fn tolerated_failures(&self) -> i64 {
        let storing =
            quorum::remaining_fault_tolerance(&self.membership, |voter| self.stores(voter));
        let spare =
            quorum::remaining_fault_tolerance(&self.membership, |voter| self.is_reliable(voter));
        if spare < 0 || self.evidence.is_data_disputed {
            return storing.min(0);
        }
        if self.broken_links().next().is_none() {
            return spare;
        }
        let voters = Vec::from_iter(self.membership.all().filter(|it| self.is_reliable_voter(*it)));
        let mut budget = MAX_COMBINATIONS;
        let is_fatal =
            |count: &i64| !self.tolerates_any(*count, &voters, &mut Vec::new(), &mut budget);
        (1..=spare).find(is_fatal).unwrap_or(spare + 1) - 1
    }

    /// Returns whether any `count` of `candidates` may fail in addition to `failed`. Each combination
    /// takes one from `budget`; without any left, the answer is no.
    fn tolerates_any(
        &self,
        count: i64,
        candidates: &[NodeId],
        failed: &mut Vec<NodeId>,
        budget: &mut usize,
    ) -> bool {
        if count == 0 {
            *budget = budget.saturating_sub(1);
            return *budget > 0 && self.can_commit_without(failed);
        }
        candidates.iter().enumerate().all(|(place, node)| {
            failed.push(*node);
            let tolerates = self.tolerates_any(count - 1, &candidates[place + 1..], failed, budget);
            failed.pop();
            tolerates
        })
    }

    /// Returns whether these members end up with a leader that commits. The voters need not all be
    /// connected: one data node that exchanges messages with a quorum is enough.
    fn finds_leader(&self, members: &Membership, failed: &[NodeId]) -> bool {
        let runs = |node| !failed.contains(&node);
        let counts = |node| runs(node) && self.is_reliable(node);
        let may_lead = |node: &NodeId| {
            counts(*node) && members.is_voter(*node) && !self.evidence.witnesses.contains(node)
        };
        let commits =
            |leader| quorum::is_quorum(members, |it| counts(it) && self.are_connected(leader, it));
        if self.leader.filter(may_lead).is_some_and(commits) {
            return true;
        }
        // A node can also win with the votes of nodes that store nothing. It then gives way only if the
        // others are a quorum without it.
        let blocks = |leader| {
            !commits(leader)
                && quorum::is_quorum(members, |it| runs(it) && self.are_connected(leader, it))
                && !quorum::is_quorum(members, |it| it != leader && counts(it))
        };
        let candidates = || members.all().filter(may_lead);
        candidates().any(commits) && !candidates().any(blocks)
    }

    fn copies(&self) -> usize {
        let Evidence { witnesses, has_abandoned_node, .. } = &self.evidence;
        let holds_data = |node| self.stores(node) && !witnesses.contains(&node);
        let witness_keeps = !has_abandoned_node && !quorum::is_quorum(&self.membership, holds_data);
        let keeps = |node: &NodeId| holds_data(*node) || (witness_keeps && self.stores(*node));
        self.membership.all().filter(keeps).count()
    }

    /// Returns whether a member stores new entries now.
    fn stores(&self, node: NodeId) -> bool {
        (self.healthy.contains(&node) || self.evidence.unsound.contains(&node))
            && !self.evidence.full.contains(&node)
    }

    /// Returns whether a member stores new entries, and can be expected to keep doing so.
    fn is_reliable(&self, node: NodeId) -> bool {
        self.healthy.contains(&node) && self.stores(node)
    }

    fn is_reliable_voter(&self, node: NodeId) -> bool {
        self.membership.is_voter(node) && self.is_reliable(node)
    }

    /// Returns whether the link works in both directions, as votes and acknowledgements require.
    fn are_connected(&self, one: NodeId, other: NodeId) -> bool {
        let links = &self.evidence.broken_links;
        !links.contains(&(one, other)) && !links.contains(&(other, one))
    }
}
