//! Decides which node a proxy uses. A needless move loses no write, but disconnects subscribers, so
//! neither an election nor a slow node is a reason for one.

use std::time::Duration;

use redis_server::proxy_protocol::Pulse;

/// How long another node must have been ready, and the current one not, before the proxy moves. Nodes
/// report a new leader up to one pulse apart.
const READINESS_DELAY: Duration = Duration::from_millis(200);
/// How long a starting proxy waits for the leader's pulse before it takes another node.
const LEADER_DELAY: Duration = Duration::from_millis(250);
/// How long a cluster must have had no ready node before the proxy takes another, as after a restore.
const OTHER_CLUSTER_DELAY: Duration = Duration::from_secs(3);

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
}

/// What a proxy knows of itself.
#[derive(Clone, Copy, Debug)]
pub struct Situation {
    /// The cluster that it has used last.
    pub cluster: Option<u64>,
    /// The time since a node of that cluster was last ready, or else since the proxy started.
    pub unserved_for: Duration,
    /// Whether it has any client.
    pub has_clients: bool,
}

/// Returns the index of the node to use, or `None` if none can be used.
pub fn choose(candidates: &[Candidate], situation: Situation) -> Option<usize> {
    let best = |is_eligible: &dyn Fn(&Candidate) -> bool| {
        let all = candidates.iter().enumerate().rev();
        let eligible =
            all.filter(|(_, it)| it.pulse.holds_data && it.is_trusted && is_eligible(it));
        let rank = |&Candidate { pulse, is_current, .. }: &Candidate| {
            (pulse.is_ready, pulse.has_room, pulse.is_voter, pulse.is_leader, is_current)
        };
        eligible.max_by_key(|(_, it)| rank(it)).map(|(index, _)| index)
    };
    let Some(cluster) = situation.cluster else {
        return best(&|it| it.pulse.is_leader || situation.unserved_for >= LEADER_DELAY);
    };
    if situation.unserved_for >= OTHER_CLUSTER_DELAY
        && let Some(other) = best(&|it| it.pulse.is_ready)
    {
        return Some(other);
    }
    let is_member = |it: &Candidate| it.pulse.cluster == cluster;
    match best(&|it| it.is_current && is_member(it)).filter(|_| situation.has_clients) {
        Some(current) if has_long_been(&candidates[current], false) => {
            best(&|it| is_member(it) && has_long_been(it, true)).or(Some(current))
        }
        Some(current) => Some(current),
        None => best(&is_member),
    }
}

fn has_long_been(candidate: &Candidate, is_ready: bool) -> bool {
    candidate.pulse.is_ready == is_ready && candidate.unchanged_for >= READINESS_DELAY
}
