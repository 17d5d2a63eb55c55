//! A probe round: one set of status requests to other nodes, and their answers. Must never use an
//! answer to an earlier round, nor treat silence as evidence.

use std::collections::BTreeMap;

use messages::{Boot, ClusterId, Contact, Level, LogIndex, NodeId};
use states::{Micros, Time};
use succession::Lineage;

use super::bootstrap::Offer;
use super::host_reachability::HostResponseTimes;
use super::{Action, Context, ExitReason, HostAnswer, Phase, Report};
use crate::os::log::Level::Warn;

/// The minimum and maximum timeout of a round, unless a host is known to be slower. With TLS and
/// the cluster secret, an answer takes five round trips.
const TIMEOUT_BOUNDS: (Micros, Micros) = (Micros(1_500_000), Micros(10_000_000));

/// The hosts that were asked in one probe round, and their answers so far.
#[derive(Debug)]
pub(super) struct ProbeRound {
    /// The cluster whose reports count. While it is unknown, all reports count.
    pub cluster: Option<ClusterId>,
    /// This node's own report, if it is running, taken before the requests were sent.
    pub own: Option<Report>,
    /// A host has missed the deadline, but may answer in a later round.
    pub has_slow_host: bool,
    answers: BTreeMap<String, Option<HostAnswer>>,
    /// Whether members that reports name are asked too, even if they are not listed.
    asks_members: bool,
    timeout: Micros,
    deadline: Time,
}

impl ProbeRound {
    pub fn deadline(&self) -> Time {
        self.deadline
    }

    pub fn is_over(&self, now: Time) -> bool {
        now >= self.deadline || self.answers.values().all(Option::is_some)
    }

    /// Fills in why the hosts that have not answered in time are silent, as far as that is known.
    pub fn explain_silence(&mut self, hosts: &HostResponseTimes, now: Time) {
        for (address, answer) in &mut self.answers {
            self.has_slow_host |= answer.is_none() && hosts.may_answer_later(address, now);
            answer.get_or_insert_with(|| HostAnswer::Silent(hosts.why_silent(address)));
        }
    }

    pub fn answer(&self, address: &str) -> Option<&HostAnswer> {
        self.answers.get(address)?.as_ref()
    }

    pub fn answers(&self) -> impl Iterator<Item = &HostAnswer> {
        self.answers.values().flatten()
    }

    /// Returns the reports of this node's cluster.
    pub fn reports(&self) -> impl Iterator<Item = &Report> {
        self.any_reports().filter(|report| self.is_ours(report)).chain(&self.own)
    }

    /// Returns the reports of other hosts, whatever their cluster.
    pub fn any_reports(&self) -> impl Iterator<Item = &Report> {
        self.reports_by_address().map(|(_, report)| report)
    }

    pub fn reports_by_address(&self) -> impl Iterator<Item = (&String, &Report)> {
        self.answers.iter().filter_map(|(address, answer)| match answer {
            Some(HostAnswer::Report(report)) => Some((address, report)),
            _ => None,
        })
    }

    pub fn offers(&self) -> impl Iterator<Item = &Offer> {
        self.answers().filter_map(|answer| match answer {
            HostAnswer::Empty(offer) => Some(offer),
            _ => None,
        })
    }

    /// Returns the cluster of the host at `address`, if it differs from this node's.
    pub fn foreign_cluster_at(&self, address: &str) -> Option<ClusterId> {
        match self.answer(address)? {
            HostAnswer::Report(report) if !self.is_ours(report) => Some(report.cluster),
            _ => None,
        }
    }

    /// Returns whether a node with this lineage would stop if it heard all that have reported.
    pub fn is_superseded(&self, lineage: &Lineage) -> bool {
        lineage.informed_by(self.any_reports().filter_map(Report::announced)).successor().is_some()
    }

    fn is_ours(&self, report: &Report) -> bool {
        self.cluster.is_none_or(|cluster| cluster == report.cluster)
    }

    /// Returns the leader's report, unless another node follows a later leader.
    pub fn leader(&self) -> Option<&Report> {
        let led = self.reports().filter(|report| report.leader.is_some());
        led.max_by_key(|report| (report.term, report.leads())).filter(|report| report.leads())
    }

    /// Returns why no leader has answered.
    pub fn why_no_leader(&self) -> &'static str {
        if self.answers().any(|answer| matches!(answer, HostAnswer::Busy)) {
            "a member has no free connection; see client.max_clients"
        } else if self.denial().is_some() {
            "a member denies it access; see the warning above"
        } else if self.reports().any(|report| report.leader.is_some()) {
            "the leader does not answer"
        } else if self.reports().next().is_some() {
            "the others have no leader. If most disks are lost, run `raft recover`; after a cancelled \
             restore, the data is intact in aside-N. See docs/disasters.md"
        } else {
            "no other member answers"
        }
    }

    /// Returns the advice for the operator if some host runs a version that is too old.
    pub fn outdated_host_advice(&self) -> Option<&str> {
        self.answers().find_map(|answer| match answer {
            HostAnswer::Outdated(advice) => Some(advice.as_str()),
            _ => None,
        })
    }

    pub fn denial(&self) -> Option<&str> {
        self.answers().find_map(|answer| match answer {
            HostAnswer::Denied(why) => Some(why.as_str()),
            _ => None,
        })
    }

    /// Returns the highest generation with which a later incarnation of `node` may have counted
    /// towards a quorum, or `None` if no report knows such an incarnation.
    pub fn generation_counted_after(&self, node: NodeId, incarnation: Boot) -> Option<LogIndex> {
        let known = self.reports().filter_map(|report| report.peers.get(&node));
        let later =
            known.filter(|peer| peer.counted_incarnation.or(peer.incarnation) > Some(incarnation));
        later.map(|peer| peer.counted_generation.unwrap_or(LogIndex(u64::MAX))).max()
    }

    /// Returns the newest incarnation of a node that anybody knows.
    pub fn newest_incarnation(&self, node: NodeId) -> Boot {
        self.reports()
            .filter_map(|report| report.peers.get(&node)?.incarnation)
            .max()
            .unwrap_or_default()
    }
}

impl Context {
    /// Returns how long a probe round waits for answers.
    pub(super) fn probe_timeout(&self) -> Micros {
        Micros(2 * self.settings.election.0).clamp(TIMEOUT_BOUNDS.0, TIMEOUT_BOUNDS.1)
    }

    /// Exits if a host runs a version that is too old to be understood: that host may lead this
    /// node's cluster or a successor, so its data must not be assumed absent. `own` is the level of
    /// this node's directory. A cluster at a level that is served has left such hosts behind, so
    /// they cannot block the start.
    pub(super) fn refuse_outdated(
        &mut self,
        round: &ProbeRound,
        own: Option<Level>,
    ) -> Option<Phase> {
        let level = round.reports().map(|report| report.level).chain(own).max();
        let advice = round.outdated_host_advice().filter(|_| level < Some(Level::OLDEST_SERVED))?;
        Some(self.exit(ExitReason::Refused(advice.to_owned())))
    }

    /// Begins a probe round in which no host has been asked yet.
    pub(super) fn begin_round(&mut self, timeout: Micros, asks_members: bool) {
        self.probe_rounds_started += 1;
        let (cluster, answers, deadline) = (self.cluster, BTreeMap::new(), self.now);
        self.current_probe_round = Some(ProbeRound {
            cluster,
            own: None,
            has_slow_host: false,
            answers,
            asks_members,
            timeout,
            deadline,
        });
    }

    /// Begins a round that asks the listed hosts, and then the other members that they name.
    pub(super) fn ask_listed(&mut self, timeout: Micros) {
        self.begin_round(timeout, true);
        for host in self.settings.others.clone() {
            self.ask(host.address);
        }
        for address in
            self.settings.takeover_state.succession.clone().into_iter().flat_map(|it| it.hosts)
        {
            self.ask(address);
        }
    }

    /// Asks a host in the current round, unless it has been asked already or its address is
    /// unknown.
    pub(super) fn ask(&mut self, address: String) {
        let is_new =
            |round: &&mut ProbeRound| !address.is_empty() && !round.answers.contains_key(&address);
        let Some(round) = self.current_probe_round.as_mut().filter(is_new) else { return };
        round.answers.insert(address.clone(), None);
        let timeout = round.timeout.max(self.host_response_times.time_needed(&address));
        round.deadline = round.deadline.max(self.now + timeout);
        self.host_response_times.on_request_sent(self.now, self.probe_rounds_started, &address);
        self.actions.push(Action::Ask { round: self.probe_rounds_started, address, timeout });
    }

    /// Adds this node's report to the round.
    pub(super) fn add_own_report(&mut self, own: Report) {
        self.ask_members(&own);
        if let Some(round) = &mut self.current_probe_round {
            round.own = Some(own);
        }
    }

    /// Also asks the members in `report`, which may have joined or moved since the member list was
    /// written.
    fn ask_members(&mut self, report: &Report) {
        if !self.current_probe_round.as_ref().is_some_and(|round| round.asks_members) {
            return;
        }
        // A leader under this node's name is another process, unless this node runs.
        let is_other = |member: &&Contact| {
            member.node != report.node
                && (member.name != self.settings.name || Some(member.node) == report.leader)
        };
        for member in Vec::from_iter(report.members.iter().filter(is_other)) {
            self.ask(member.client.clone());
        }
    }

    /// Handles the answer to a request of this round or an earlier one.
    pub(super) fn on_answer(&mut self, asked_in: u64, address: String, answer: HostAnswer) {
        self.host_response_times.on_answer(self.now, asked_in, &address, &answer);
        let Some(round) =
            self.current_probe_round.as_ref().filter(|_| asked_in == self.probe_rounds_started)
        else {
            // The content may be out of date, but the next round will wait long enough.
            if let HostAnswer::Report(report) = &answer
                && self.cluster.is_none_or(|cluster| cluster == report.cluster)
            {
                self.last_probe_answer_at = self.now;
            }
            return;
        };
        match &answer {
            HostAnswer::Report(report) if round.is_ours(report) => {
                self.last_probe_answer_at = self.now;
                self.ask_members(report);
            }
            HostAnswer::Busy => self.last_probe_answer_at = self.now,
            HostAnswer::Denied(why)
                if !std::mem::replace(&mut self.has_logged_auth_failure, true) =>
            {
                let text = format!("cannot ask another member about this node's membership: {why}");
                self.actions.push(Action::Log(Warn, text));
            }
            _ => {}
        }
        if let Some(round) = &mut self.current_probe_round {
            round.answers.insert(address, Some(answer));
        }
    }

    /// Returns whether a member's directory was replaced too recently to be replaced again.
    pub(super) fn was_recently_replaced(&self, leader: &Report, node: NodeId) -> bool {
        leader.emptied_ago.get(&node).is_some_and(|ago| *ago < self.settings.replacement_interval)
    }
}
