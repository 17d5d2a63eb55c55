//! The checks for all kinds of problems, a function in [`CHECKS`] for each, based on what is known
//! at one poll. Must never remember anything, nor wait: [`log_suppression`](super::log_suppression)
//! tracks how long a problem lasts.

use std::collections::BTreeSet;
use std::time::Duration;

use messages::{LogIndex, NodeId, Term};
use states::{Decision, Micros, Role, Space, Time};

use super::follower_lag::FollowerLag;
use super::log_suppression::Finding;
use super::{
    PollInputs, ProblemSigns, disk_space, health, network_latency, overload, replication,
    sync_latency, witness,
};
use crate::group::api::{PeerStatus, Status, WrongClock};
use crate::group::health::verdict::{ClusterVerdict, Obstacle};
use crate::peers::gate::Refusal;
use crate::peers::registry::PeerRegistry;
use crate::transport::LinkFailure;

/// Delay before a certain problem is logged, so that it is seen more than once.
pub(super) const SHORT_DELAY: Micros = Micros(1_000_000);
/// Delay before a problem that may pass by itself is logged.
pub(super) const MEDIUM_DELAY: Micros = Micros(2_000_000);
/// Delay before something is logged that may take a while even in a healthy cluster.
pub(super) const LONG_DELAY: Micros = Micros(10_000_000);

/// How long a problem that is visible at each poll must be absent to count as over.
const CLEAR_DELAY: Micros = Micros(1_000_000);
/// How long a problem that only shows in single messages must be absent to count as over.
pub(super) const LONG_CLEAR_DELAY: Micros = Micros(10_000_000);

/// The inputs of the checks at one poll.
pub(super) struct View<'a> {
    pub now: Time,
    pub status: &'a Status,
    pub facts: &'a PollInputs,
    /// The verdict on the cluster, if this node leads it.
    pub verdict: Option<&'a ClusterVerdict>,
    /// Time without a message after which a node counts as silent.
    pub silence: Micros,
    /// Peers that were heard at the previous poll.
    pub heard_before: &'a BTreeSet<NodeId>,
    pub directory: &'a PeerRegistry,
    pub follower_lag: &'a FollowerLag,
    pub signs: &'a ProblemSigns,
    pub slow_syncs: &'a sync_latency::SlowSyncs,
    pub consumption: &'a witness::BudgetUsage,
    /// Time that the writer thread has spent in its current loop iteration.
    pub disk_busy_for: Micros,
    /// Whether the log ends where it did at the previous poll.
    pub is_log_unchanged: bool,
    /// Number of recent changes of role, if there are too many.
    pub role_changes: Option<usize>,
    /// The round-trip time to a majority, if it is too long.
    pub excessive_round_trip: Option<Micros>,
}

type Check = fn(&View<'_>) -> Vec<Finding>;

const CHECKS: [Check; 29] = [
    not_a_member,
    moved,
    no_leader,
    restless,
    network_latency::check_round_trip,
    own_disk,
    disk_space::check_local_disk,
    sync_latency::check_slow_syncs,
    silent,
    unreached,
    overload::check_overload,
    replication::check_lagging_followers,
    replication::check_lost_entries,
    replication::check_lost_requests,
    replication::check_blocked_upgrade,
    replication::check_level_too_low,
    recovering,
    lacking,
    refused,
    wrong_clocks,
    health::wrong_data_or_damaged_log,
    health::check_disputed,
    health::check_unresolved_differences,
    health::check_machine,
    health::check_differing_results,
    witness::check_budget,
    witness::check_abandoned_nodes,
    witness::check_placement,
    witness::check_disk_size,
];

/// Returns the findings of all checks. Of several nodes that are not members, only one is reported
/// for each kind.
pub(super) fn all(view: &View<'_>) -> Vec<Finding> {
    let mut findings: Vec<Finding> = CHECKS.iter().flat_map(|check| check(view)).collect();
    for finding in &mut findings {
        finding.about.take_if(|about| !view.status.peers.iter().any(|peer| peer.id == *about));
    }
    findings
}

impl View<'_> {
    /// Returns the term that this node leads, if it does.
    pub fn led_term(&self) -> Option<Term> {
        (self.status.role == Role::Leader).then_some(self.status.term)
    }

    fn is_member(&self) -> bool {
        self.status.membership.is_member(self.status.id)
    }

    fn is_heard(&self, peer: &PeerStatus) -> bool {
        peer.heard_ago.is_some_and(|ago| ago < self.silence.0)
    }

    /// Returns the peers that this node hears, or those that it does not hear.
    pub fn peers(&self, heard: bool) -> impl Iterator<Item = &PeerStatus> {
        self.status.peers.iter().filter(move |peer| self.is_heard(peer) == heard)
    }

    pub fn node_name(&self, id: NodeId) -> String {
        self.directory.display_name(id)
    }

    /// Returns the reason why a peer cannot be reached, if that is known.
    pub fn why_unreachable(&self, id: NodeId) -> Option<String> {
        match self.facts.peers.get(&id)?.unreachable.as_ref()? {
            LinkFailure::AnotherNode { address, node } => {
                Some(format!("{} answers at {address}", self.node_name(*node)))
            }
            warning => Some(warning.to_string()),
        }
    }

    /// Returns what the problem means for the cluster, as far as this node knows.
    pub fn describe_fault_tolerance(&self) -> String {
        let Some(verdict) = self.verdict else { return String::new() };
        match (verdict.obstacle, verdict.survives) {
            (Some(Obstacle::NoMajority), _) => {
                "; writes are blocked until a majority is available".to_owned()
            }
            (Some(_), _) => "; writes are refused".to_owned(),
            (None, 1) => "; the cluster survives 1 more failure".to_owned(),
            (None, number) => format!("; the cluster survives {number} more failures"),
        }
    }
}

impl Finding {
    pub(super) fn new(kind: &'static str, about: Option<NodeId>, timeout: Micros) -> Finding {
        let (what, why, over) = Default::default();
        let (calm, since, led_term, is_superseded) = (CLEAR_DELAY, None, None, false);
        Finding { kind, about, timeout, calm, since, led_term, is_superseded, what, why, over }
    }
}

/// Finds that this node is not a member, as far as it knows.
fn not_a_member(view: &View<'_>) -> Vec<Finding> {
    // A node that is being refilled passes through older memberships in the log. A new node learns
    // of the members only with the data that its leader is sending.
    let is_being_filled = view.status.leader.is_some() && view.status.membership.voters.is_empty();
    if view.is_member() || view.status.forgetful || is_being_filled {
        return Vec::new();
    }
    let what = "this node is not a member of the cluster".to_owned();
    let why = "add it with `raft member add`, or stop it if it was removed".to_owned();
    let over = "this node is a member of the cluster".to_owned();
    vec![Finding { what, why, over, ..Finding::new("no-member", None, MEDIUM_DELAY) }]
}

/// Finds that this node's configuration gives it other addresses than the log. Nodes may reach each
/// other by different names, so the peer address counts only if it seems to matter.
fn moved(view: &View<'_>) -> Vec<Finding> {
    let addresses = &view.directory.addresses;
    let Some((stated, configured)) = addresses.difference(view.status.id) else {
        return Vec::new();
    };
    let matters = stated.client != configured.client
        || view.status.leader.is_none()
        || addresses.overrule(&view.status.membership);
    if !matters || !view.is_member() {
        return Vec::new();
    }
    let (name, client, peer) = (&stated.name, &configured.client, &configured.peer);
    vec![Finding {
        what: "this node has had different addresses in cluster.members than in the log".to_owned(),
        why: format!(
            "the log has {} and {}. If the configuration is correct, run `raft member move {name} \
             {client} --peer {peer}`; otherwise correct the file",
            stated.client, stated.peer
        ),
        over: "this node's addresses match the log again".to_owned(),
        ..Finding::new("moved", None, MEDIUM_DELAY)
    }]
}

fn no_leader(view: &View<'_>) -> Vec<Finding> {
    if view.status.leader.is_some() || !view.is_member() {
        return Vec::new();
    }
    let members = &view.status.membership;
    let count = |voters: &BTreeSet<NodeId>| {
        let heard = view.peers(true).map(|peer| peer.id).chain([view.status.id]);
        let heard = heard.filter(|node| voters.contains(node)).count();
        format!("{heard} of {}, needed: {}", voters.len(), voters.len() / 2 + 1)
    };
    let mut why = format!("nodes heard: {}", count(&members.voters));
    if members.is_joint() {
        let next = count(&members.next_voters);
        why += &format!("; a membership change is in progress, new voters heard: {next}");
    }
    let mut reasons = 0;
    for peer in &view.status.peers {
        let silent = (!view.is_heard(peer)).then(|| "silent".to_owned());
        if let Some(reason) = view.why_unreachable(peer.id).or(silent) {
            why += &format!("; {}: {reason}", view.node_name(peer.id));
            reasons += 1;
        }
    }
    if view.status.forgetful {
        why += "; this node's directory was empty when it started, or is an older copy: it does \
                not vote until it has caught up with a leader";
    } else if !view.facts.witness.roles.abandoned.is_empty() {
        why += "; a data node that was abandoned cannot be elected: start the other one, or see \
                `raft recover --help`";
    } else if reasons == 0 {
        why += "; no node has won an election: check the other nodes' logs";
    }
    vec![Finding {
        what: "no leader".to_owned(),
        why,
        over: "there is a leader".to_owned(),
        ..Finding::new("no-leader", None, MEDIUM_DELAY.max(view.silence))
    }]
}

/// Finds too many changes of role to log each.
fn restless(view: &View<'_>) -> Vec<Finding> {
    let found = view.role_changes.map(|changes| Finding {
        what: "this node has been in an election storm".to_owned(),
        why: format!(
            "it changed its role or its leader {changes} times in a few seconds; individual \
             changes are no longer logged"
        ),
        over: "this node's role is stable again".to_owned(),
        ..Finding::new("restless", None, SHORT_DELAY)
    });
    found.into_iter().collect()
}

fn own_disk(view: &View<'_>) -> Vec<Finding> {
    if view.disk_busy_for < SHORT_DELAY {
        return Vec::new();
    }
    vec![Finding {
        since: Some(Time(view.now.0.saturating_sub(view.disk_busy_for.0))),
        what: "this node's disk has not finished a write".to_owned(),
        why: format!("it is hung or very slow{}", view.describe_fault_tolerance()),
        over: "this node's disk is completing writes again".to_owned(),
        ..Finding::new("disk-hangs", None, MEDIUM_DELAY)
    }]
}

/// Finds silent peers. Only a leader hears all others.
fn silent(view: &View<'_>) -> Vec<Finding> {
    if view.led_term().is_none() {
        return Vec::new();
    }
    let finding = |peer: &PeerStatus| {
        let node = view.node_name(peer.id);
        let unknown = "no messages are arriving from it: the node or the network has stalled, or \
             its configuration has a wrong address";
        let reason = view.why_unreachable(peer.id).unwrap_or_else(|| unknown.to_owned());
        Finding {
            since: peer.heard_ago.map(|ago| Time(view.now.0.saturating_sub(ago))),
            led_term: view.led_term(),
            what: format!("{node} has been silent"),
            why: reason + &view.describe_fault_tolerance(),
            over: format!("{node} is responding again"),
            ..Finding::new("silent", Some(peer.id), MEDIUM_DELAY)
        }
    };
    view.peers(false).filter(|peer| !is_refused(view, peer.id)).map(finding).collect()
}

/// Finds peers that cannot be reached. A follower does not hear the other followers, but it knows
/// whether it can connect to them.
fn unreached(view: &View<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for peer in &view.status.peers {
        let told_otherwise = view.led_term().is_some() && !view.is_heard(peer);
        if let Some(why) = view.why_unreachable(peer.id) {
            let node = view.node_name(peer.id);
            findings.push(Finding {
                is_superseded: view.status.leader.is_none() || told_otherwise,
                what: format!("{node} has been unreachable"),
                why: why + &view.describe_fault_tolerance(),
                over: format!("{node} is reachable again"),
                ..Finding::new("unreached", Some(peer.id), MEDIUM_DELAY)
            });
        }
    }
    findings
}

/// Finds followers whose logs end before what they had acknowledged.
fn recovering(view: &View<'_>) -> Vec<Finding> {
    let finding = |(id, end): (&NodeId, &messages::LogPosition)| {
        let node = view.node_name(*id);
        Finding {
            led_term: view.led_term(),
            what: format!("{node} has been missing acknowledged entries"),
            why: format!(
                "its data directory is out of date, and its log ends at {end}: an old copy was \
                 restored; it does not count towards a majority{}",
                view.describe_fault_tolerance()
            ),
            over: format!("{node} has all acknowledged entries again"),
            ..Finding::new("older-folder", Some(*id), SHORT_DELAY)
        }
    };
    view.signs.recovering.iter().map(finding).collect()
}

/// Finds a leader that builds on entries which are missing here, and nodes that send what no
/// correct node sends.
fn lacking(view: &View<'_>) -> Vec<Finding> {
    // A node with a full disk takes no entries, so it lacks those that a leader has sent ahead.
    let is_unexplained = view.is_log_unchanged && view.status.space == Space::Enough;
    // If this log reaches that far with other entries, the leader may be the one with the old copy.
    let is_beyond_end = |(_, at): &(NodeId, LogIndex)| *at > view.status.last.index;
    let Some((leader, at)) = view.signs.lacking.filter(|it| is_unexplained && is_beyond_end(it))
    else {
        return impossible(view);
    };
    let (node, end) = (view.node_name(leader), view.status.last);
    vec![Finding {
        what: format!("this node has been missing entries that it acknowledged to {node}"),
        why: format!(
            "its log ends at {end}, but {node} expects entries up to {at}: its data directory is \
             out of date, because an old copy was restored"
        ),
        over: "this node has the missing entries again".to_owned(),
        ..Finding::new("own-older-folder", None, SHORT_DELAY)
    }]
}

fn impossible(view: &View<'_>) -> Vec<Finding> {
    let finding = |(from, why): (&NodeId, &&str)| {
        let node = view.node_name(*from);
        if *why == Decision::TWO_PASTS {
            return Finding {
                what: format!("{node} has been missing acknowledged writes that this node has"),
                why: "split brain: a node with an outdated data directory elected it. Stop all \
                      nodes; `raft recover` from this node's directory alone keeps those writes"
                    .to_owned(),
                over: format!("{node} no longer asks this node to discard acknowledged writes"),
                ..Finding::new("two-pasts", Some(*from), SHORT_DELAY)
            };
        }
        Finding {
            what: format!("{node} has violated the protocol"),
            why: (*why).to_owned(),
            over: format!("{node} follows the protocol again"),
            ..Finding::new("nonsense", Some(*from), SHORT_DELAY)
        }
    };
    view.signs.impossible.iter().map(finding).collect()
}

/// Returns whether a later incarnation of this peer is heard, and was already at the previous poll.
fn runs_newer(view: &View<'_>, peer: NodeId) -> bool {
    view.heard_before.contains(&peer) && view.peers(true).any(|heard| heard.id == peer)
}

/// Finds wall clocks that differ from the others, according to the leader.
fn wrong_clocks(view: &View<'_>) -> Vec<Finding> {
    let finding = |wrong: &WrongClock| {
        let is_own = wrong.node == view.status.id;
        let whose = if is_own {
            "this node's clock".to_owned()
        } else {
            format!("the clock of {}", view.node_name(wrong.node))
        };
        let side = if wrong.ahead { "ahead of" } else { "behind" };
        let by = Duration::from_micros(wrong.by);
        Finding {
            what: format!("{whose} has been wrong"),
            why: format!(
                "it is {by:.1?} {side} the median of all nodes: synchronize it, for example with \
                 NTP"
            ),
            over: format!("{whose} is correct again"),
            ..Finding::new("wrong-clock", (!is_own).then_some(wrong.node), MEDIUM_DELAY)
        }
    };
    view.status.wrong_clocks.iter().map(finding).collect()
}

/// Returns whether a silent peer does send, but is refused.
fn is_refused(view: &View<'_>, peer: NodeId) -> bool {
    view.facts.refused.contains(&Refusal::OlderIncarnation(peer))
        || view.facts.refused.contains(&Refusal::Body(peer))
}

fn refused(view: &View<'_>) -> Vec<Finding> {
    view.facts.refused.iter().map(|refusal| refusal_finding(view, *refusal)).collect()
}

fn refusal_finding(view: &View<'_>, refusal: Refusal) -> Finding {
    let copy_elsewhere = "a copy of its data directory is in use by another process";
    let (kind, about, what, why) = match refusal {
        Refusal::Garbage => (
            "no-frames",
            None,
            "the peer port has received invalid data".to_owned(),
            "a client or another program is connecting to it".to_owned(),
        ),
        Refusal::Version => (
            "newer-frames",
            None,
            "this node has received messages that it cannot decode".to_owned(),
            "they come from a newer version: upgrade this node".to_owned(),
        ),
        Refusal::Body(from) => (
            "newer-program",
            Some(from),
            format!("{} has sent messages that this node cannot decode", view.node_name(from)),
            format!(
                "it runs a newer version: upgrade this node{}",
                view.describe_fault_tolerance()
            ),
        ),
        Refusal::OtherCluster(cluster) => (
            "other-cluster",
            None,
            format!(
                "a node of another cluster, {:016x}, has been connecting to this one",
                cluster.0
            ),
            "an address in its configuration points to this node; its messages are rejected"
                .to_owned(),
        ),
        Refusal::OtherReceiver { from, to } if from == view.status.id => (
            "own-address",
            Some(to),
            format!("this node has been connecting to itself instead of {}", view.node_name(to)),
            "its configuration gives that node this node's address".to_owned(),
        ),
        Refusal::OtherReceiver { from, to } => {
            let (from_name, to_name) = (view.node_name(from), view.node_name(to));
            let what = format!("{from_name} has sent this node messages meant for {to_name}");
            let why =
                format!("in the configuration of {from_name} that address points to this node");
            ("wrong-address", Some(from), what, why)
        }
        Refusal::FromMyself => (
            "own-name",
            None,
            "this node has received messages sent under its own name".to_owned(),
            copy_elsewhere.to_owned(),
        ),
        Refusal::OlderIncarnation(from) if runs_newer(view, from) => (
            "older-run",
            Some(from),
            format!("two processes have run as {}", view.node_name(from)),
            format!("{copy_elsewhere}; messages from the older process are rejected"),
        ),
        Refusal::OlderIncarnation(from) => (
            "older-run",
            Some(from),
            format!("messages from {} have been rejected", view.node_name(from)),
            format!(
                "a later incarnation of it is known: its data directory is out of date, because \
                 an old copy was restored{}",
                view.describe_fault_tolerance()
            ),
        ),
        Refusal::TooManySenders => (
            "many-senders",
            None,
            "more nodes have connected than a cluster can have".to_owned(),
            "messages from additional nodes are rejected".to_owned(),
        ),
    };
    let over = match about {
        Some(about) => format!("messages from {} are accepted again", view.node_name(about)),
        None => "such messages are no longer arriving".to_owned(),
    };
    Finding { calm: LONG_CLEAR_DELAY, what, why, over, ..Finding::new(kind, about, SHORT_DELAY) }
}
