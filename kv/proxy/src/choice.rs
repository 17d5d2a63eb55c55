//! Decides which node a proxy uses. A needless move loses no write, but disconnects subscribers, so
//! neither an election nor a slow node is a reason for one.

use std::time::Duration;

use redis_server::proxy_protocol::Pulse;
use succession::Lineage;

/// How long another node must have been ready, and the current one not, before the proxy moves. Nodes
/// report a new leader up to one pulse apart.
const READINESS_DELAY: Duration = Duration::from_millis(200);
/// How long a starting proxy waits for the leader's pulse before it takes another node.
const LEADER_DELAY: Duration = Duration::from_millis(250);
/// How long a starting proxy waits for silent seeds, which may belong to another cluster.
const SEED_DELAY: Duration = Duration::from_secs(1);

/// The error if no node can be used.
pub const NO_NODE: &str = "the proxy reaches no node that has the data";
/// The error if only nodes of another service answer, though not at every address.
pub const OTHER_SERVICE: &str =
    "the proxy reaches only an unrelated cluster; restart it to use that";
/// The error if the proxy would have to guess which service is meant.
pub const SEVERAL_SERVICES: &str =
    "the proxy's --at leads to unrelated clusters; correct it, and restart the proxy";

/// A node that sends pulses.
#[derive(Clone, Copy, Debug)]
pub struct Candidate<'a> {
    /// Its last pulse.
    pub pulse: &'a Pulse,
    /// How long it has been ready, or has not been.
    pub unchanged_for: Duration,
    /// Whether the proxy uses it now.
    pub is_current: bool,
    /// Whether the operator has given its address, or it has been seen in the proxy's cluster. Any
    /// other address may mean another host here than it does to the members.
    pub is_trusted: bool,
    /// Whether its address is a seed at which the proxy has never seen its own service.
    pub is_stranger: bool,
}

/// What a proxy knows of itself.
#[derive(Clone, Copy, Debug)]
pub struct Situation<'a> {
    /// The cluster that it has used last.
    pub cluster: Option<&'a Lineage>,
    /// The time since it has started.
    pub age: Duration,
    /// Whether each seed has answered or failed.
    pub has_tried_seeds: bool,
    /// The number of seeds at which it has ever seen its own service.
    pub own_seeds: usize,
    /// Whether there is a pulse from every trusted address.
    pub hears_all: bool,
    /// Whether it has any client.
    pub has_clients: bool,
}

/// Returns the index of the node to use.
///
/// # Errors
/// Why none can be used.
pub fn choose(candidates: &[Candidate], situation: Situation) -> Result<usize, &'static str> {
    // A copy may run on a former member's host, so an unrelated cluster must have taken all of them.
    let may_still_exist = |own: &&Lineage| {
        !situation.hears_all || trusted(candidates).any(|it| it.lineage().is_of_same_service(own))
    };
    match situation.cluster.filter(may_still_exist) {
        Some(own) => choose_in_service(candidates, situation, own),
        None => choose_first(candidates, situation),
    }
}

/// Chooses for a proxy that belongs to no service.
fn choose_first(candidates: &[Candidate], situation: Situation) -> Result<usize, &'static str> {
    let has_unrelated = |one: &Pulse| {
        trusted(candidates).any(|other| !one.lineage().is_of_same_service(&other.lineage()))
    };
    if trusted(candidates).any(has_unrelated) {
        return Err(SEVERAL_SERVICES);
    }
    let has_waited = situation.has_tried_seeds || situation.age >= SEED_DELAY;
    let is_replaced =
        |it: &Candidate| trusted(candidates).any(|by| succeeds(by, &it.pulse.lineage()));
    let is_due = |it: &Candidate| it.pulse.is_leader || situation.age >= LEADER_DELAY;
    best(candidates, |it| has_waited && is_due(it) && !is_replaced(it)).ok_or(NO_NODE)
}

/// Chooses for a proxy that has last used the cluster `own`.
fn choose_in_service(
    candidates: &[Candidate],
    situation: Situation,
    own: &Lineage,
) -> Result<usize, &'static str> {
    let is_unrelated = |pulse: &Pulse| !pulse.lineage().is_of_same_service(own);
    // The cluster that was meant may have been down when the proxy started.
    let rivals = candidates.iter().filter(|it| it.is_stranger && is_unrelated(it.pulse));
    if rivals.count() >= situation.own_seeds.max(1) {
        return Err(SEVERAL_SERVICES);
    }
    if let Some(successor) = best(candidates, |it| succeeds(it.pulse, own)) {
        return Ok(successor);
    }
    let is_member = |it: &Candidate| it.pulse.cluster == own.cluster.0;
    let Some(current) =
        best(candidates, |it| it.is_current && is_member(it) && situation.has_clients)
    else {
        let error = if trusted(candidates).any(is_unrelated) { OTHER_SERVICE } else { NO_NODE };
        return best(candidates, is_member).ok_or(error);
    };
    let is_better = |it: &Candidate| {
        let current = &candidates[current];
        // A standby may be far away, and serves only while no voter does.
        has_long_been(current, false) || (it.pulse.is_voter && !current.pulse.is_voter)
    };
    Ok(best(candidates, |it| is_member(it) && has_long_been(it, true) && is_better(it))
        .unwrap_or(current))
}

fn trusted<'a>(candidates: &[Candidate<'a>]) -> impl Iterator<Item = &'a Pulse> {
    candidates.iter().filter(|it| it.is_trusted).map(|it| it.pulse)
}

/// Returns the index of the best eligible node that has data, and the first one among equals.
fn best(candidates: &[Candidate], is_eligible: impl Fn(&Candidate) -> bool) -> Option<usize> {
    let all = candidates.iter().enumerate().rev();
    let eligible = all.filter(|(_, it)| it.pulse.holds_data && it.is_trusted && is_eligible(it));
    let rank = |&Candidate { pulse, is_current, .. }: &Candidate| {
        (pulse.is_ready, pulse.has_room, pulse.is_voter, pulse.is_leader, is_current)
    };
    eligible.max_by_key(|(_, it)| rank(it)).map(|(index, _)| index)
}

/// Returns whether a node serves in the place of a cluster.
fn succeeds(pulse: &Pulse, cluster: &Lineage) -> bool {
    pulse.is_ready && pulse.lineage().replaces(cluster)
}

fn has_long_been(candidate: &Candidate, is_ready: bool) -> bool {
    candidate.pulse.is_ready == is_ready && candidate.unchanged_for >= READINESS_DELAY
}
