//! Checks the actions of a lifecycle against what its process has been told. Shares no code with
//! what it checks.

use std::collections::{BTreeMap, BTreeSet};

use messages::{NodeId, Term};
use servers::lifecycle::{HostAnswer, LifecycleSettings, Report, ServiceState};
use states::Micros;

/// What a process has been told, and what it has published.
#[derive(Default)]
pub(super) struct Evidence {
    pub round: Round,
    pub service: ServiceState,
    /// Its node has followed a leader as a member.
    pub was_member: bool,
    /// A leader has not listed its node.
    is_unlisted: bool,
    /// Some host of another cluster has answered.
    has_met_foreign: bool,
    /// Whether each such host may serve, by its answers to the running node.
    rivals: BTreeMap<usize, bool>,
    /// The running node has begun a round.
    pub has_asked: bool,
}

/// The answers of its own cluster in the newest round.
#[derive(Default)]
pub(super) struct Round {
    pub number: u64,
    /// Until when answers count, by the node's clock.
    pub deadline: u64,
    /// Number of entries that were committed at its beginning.
    pub committed: u64,
    /// The nodes that counted, and knew of no damage.
    pub sound: BTreeSet<NodeId>,
    /// The voters that each has named.
    pub voters: Vec<BTreeSet<NodeId>>,
    pub leaders: Vec<Report>,
}

impl Round {
    pub fn has_majority_without(&self, id: NodeId) -> bool {
        let others = |voters| self.sound.intersection(voters).filter(|it| **it != id).count();
        self.voters.iter().any(|voters| 2 * others(voters) > voters.len())
    }

    /// Whether a leader has not heard a member for this long, or gets no answers from it.
    pub fn misses(&self, id: NodeId, span: Micros) -> bool {
        let ago = |leader: &Report| leader.peers.get(&id).filter(|it| !it.is_one_way)?.heard_ago;
        self.leaders.iter().any(|it| it.node != id && ago(it).is_none_or(|ago| ago > span))
    }

    pub fn oldest_leader(&self) -> Option<Term> {
        self.leaders.iter().map(|leader| leader.term).min()
    }
}

impl Evidence {
    pub fn on_start(&mut self) {
        (self.rivals, self.has_asked, self.round.deadline) = (BTreeMap::new(), false, 0);
    }

    pub fn on_report(&mut self, own: NodeId, report: &Report, is_sound: bool) {
        self.round.sound.extend(is_sound.then_some(report.node));
        self.round.voters.push(report.voters.clone());
        if report.leader == Some(report.node) {
            self.is_unlisted |= !lists(report, own);
            self.round.leaders.push(report.clone());
        }
    }

    pub fn on_foreign(&mut self, host: usize, answer: &HostAnswer, clock: u64) {
        if let HostAnswer::Down = answer {
            self.rivals.insert(host, false);
            return;
        }
        self.has_met_foreign = true;
        if clock < self.round.deadline {
            *self.rivals.entry(host).or_insert(true) |= matches!(answer, HostAnswer::Report(_));
        }
    }

    pub fn on_publish(&mut self, service: ServiceState) -> Result<(), &'static str> {
        self.service = service;
        match service {
            ServiceState::Removed if !self.is_unlisted => {
                Err("calls itself removed, as no leader did")
            }
            ServiceState::OtherCluster if !self.has_met_foreign => Err("imagines another cluster"),
            _ => Ok(()),
        }
    }

    /// Checks the service of a running node that has just begun a round.
    pub fn on_round(
        &mut self,
        own: &Report,
        settings: &LifecycleSettings,
    ) -> Result<(), &'static str> {
        self.was_member |= lists(own, own.node) && own.leader.is_some();
        let has_precedence = settings.origin.pinned_cluster().is_some()
            || 2 * own.voters.len() > settings.others.len() + 1;
        let has_asked = std::mem::replace(&mut self.has_asked, true);
        match (self.service, has_precedence) {
            (ServiceState::Open, false) if !has_asked => Err("serves before it has asked its list"),
            (ServiceState::Open, false)
                if !own.voters.is_empty() && self.rivals.values().any(|it| *it) =>
            {
                Err("serves beside another cluster")
            }
            (ServiceState::OtherCluster, true) => Err("yields to a cluster without precedence"),
            _ => Ok(()),
        }
    }
}

pub(super) fn lists(report: &Report, id: NodeId) -> bool {
    report.members.iter().any(|member| member.node == id)
}
