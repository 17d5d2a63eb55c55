//! Every situation that the simulator avoids or excuses because of lost data. A guard may excuse
//! liveness. It may protect safety only in a case that `docs/guarantees.md` puts outside the
//! promise. Guards know everything, so they must never take a decision for a node.

use states::{Log, quorum};

use crate::network::LinkId;
use crate::node::Node;
use crate::profiles::Fault;
use crate::workload::Workload;
use crate::world::World;

impl<W: Workload> World<W> {
    /// Returns a bit mask of the members that satisfy a condition.
    pub(crate) fn members_where(&self, holds: impl Fn(&Node<W::Machine>) -> bool) -> u32 {
        let members = (0..self.conditions.nodes).filter(|node| holds(&self.nodes[*node]));
        members.fold(0, |members, node| members | 1 << node)
    }

    pub(crate) fn may_inject(&self, fault: Fault, node: usize) -> bool {
        let scenario = &self.conditions.scenario;
        let may_lose = || {
            (scenario.is_reckless || self.is_dispensable(node))
                && !self.risks_blank_majority(node)
                && !self.risks_unknown_role(node)
        };
        match fault {
            // Safety: an empty node without a pinned id joins whichever cluster answers it.
            Fault::Empty | Fault::Rot if scenario.foreign_hosts > 0 && !scenario.is_pinned => false,
            Fault::Empty | Fault::Corrupt | Fault::Rot | Fault::BadSector => may_lose(),
            // Safety: a majority of wrong clocks looks like time that has passed.
            Fault::MinorityClock => node < (self.conditions.nodes - 1) / 2,
            Fault::Replace => self.twins.is_none() && may_lose(),
            // With hashed ids, the initial directory is an empty one.
            Fault::Redeploy if scenario.has_hashed_ids => false,
            Fault::Redeploy | Fault::RollBack => may_lose(),
            // Hosts with different lists bootstrap no cluster.
            Fault::EditList => !self.is_bootstrap_pending(),
            Fault::Pause => self.nodes[node].is_awake(),
            Fault::RestartTwin => self.twins.is_some(),
            Fault::LongIsolation => !self.is_bootstrap_pending() && self.is_dispensable(0),
            _ => true,
        }
    }

    /// Safety: with hashed ids, a majority of empty nodes looks like a new cluster.
    pub(crate) fn risks_blank_majority(&self, node: usize) -> bool {
        let filled =
            self.members_where(|it| it.is_intact() && !it.durable_state().has_no_entries());
        let blank = self.conditions.nodes - (filled & !(1 << node)).count_ones() as usize;
        self.conditions.scenario.has_hashed_ids && 2 * blank > self.conditions.nodes
    }

    /// Liveness: an empty voter counts as a data node unless the log calls it a witness ("before
    /// a leader has recorded its role" in `docs/guarantees.md`). The log forgets the role of a removed
    /// member, whom random changes may make a voter again.
    fn risks_unknown_role(&self, node: usize) -> bool {
        let roles = self.stated.committed_roles(|index| self.checks.committed_term(index));
        let is_logged = roles.is_some_and(|it| it.witnesses.contains(&self.nodes[node].id));
        self.is_witness(node)
            && (!is_logged || self.conditions.scenario.faults.contains(&Fault::Change))
    }

    /// Safety: hosts with the same short list look like a new cluster once all of them are empty.
    pub(crate) fn risks_second_cluster(&self, omitted: u32) -> bool {
        omitted != 0 && self.omissions.contains(&omitted)
    }

    /// Safety: a copy that meets no informant looks like a late start. So until it is recognized, it
    /// exchanges frames only with nodes whose disks can tell.
    pub(crate) fn lacks_informant(&self, (from, to): LinkId) -> bool {
        self.nodes[from].has_rollback_hidden_from(to)
            || self.nodes[to].has_rollback_hidden_from(from)
    }

    /// Liveness: whether the other intact members are a majority by the logs of all running nodes.
    /// Most seeds lose only such disks, or they would soon have nothing left to test.
    pub(crate) fn is_dispensable(&self, node: usize) -> bool {
        let others = self.members_where(Node::is_intact) & !(1 << node);
        let mut logs = self.nodes.iter().filter_map(Node::replica).map(|replica| replica.log());
        self.nodes[node].is_up() && logs.all(|log| self.are_majority(others, log))
    }

    /// A host does not stand for a voter whose id it has given up. A witness cannot make up for
    /// what an abandoned data node lacks.
    pub(crate) fn are_majority(&self, hosts: u32, log: &Log) -> bool {
        let gone = log.membership().all().filter(|id| self.cluster.current_host_of(*id).is_none());
        let gone = gone.filter_map(|id| self.cluster.host(id));
        let hosts = gone.fold(hosts, |hosts, host| hosts & !(1 << host));
        let abandoned = self.members_where(|it| log.roles().abandoned.contains(&it.id));
        let (voters, _) = self.voters_of(log);
        // Hosts alone would count too few voters if one host has both an old and a new id.
        let is_present = |id| self.cluster.host(id).is_some_and(|host| hosts >> host & 1 == 1);
        quorum::is_quorum(log.membership(), is_present)
            && (voters.is_quorum(hosts & !abandoned) || voters.is_quorum(hosts & self.data_hosts()))
    }

    /// Liveness: whether faults have left no majority of intact voters, according to the newest
    /// intact log. The cluster must then wait for an operator.
    pub(crate) fn is_stranded(&self) -> bool {
        let intact = self.members_where(Node::is_intact);
        let replicas = self.nodes.iter().filter(|it| it.is_intact()).filter_map(Node::replica);
        let newest = replicas.map(|replica| replica.log()).max_by_key(|log| log.last());
        newest.map_or(intact == 0, |log| !self.are_majority(intact, log))
    }
}
