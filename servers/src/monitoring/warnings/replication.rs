//! The checks for entries that do not reach a follower's disk, and requests that do not reach the
//! leader.

use messages::{Level, NodeId};

use super::checks::{LONG_DELAY, MEDIUM_DELAY, SHORT_DELAY, View};
use super::log_suppression::Finding;
use crate::group::api::PeerStatus;

/// Finds followers that are heard, but do not have on their disks what they should.
pub(super) fn check_lagging_followers(view: &View<'_>) -> Vec<Finding> {
    let is_behind = |peer: &&PeerStatus| {
        view.follower_lag.keeps_up(peer.id) == Some(false)
            && !view.signs.recovering.contains_key(&peer.id)
            && view.why_unreachable(peer.id).is_none()
    };
    let finding = |peer: &PeerStatus| {
        let node = view.node_name(peer.id);
        let facts = view.facts.peers.get(&peer.id).cloned().unwrap_or_default();
        let missing = view.status.last.index.0 - peer.matched.map_or(0, |matched| matched.0);
        let is_outdated = peer.level.is_some_and(|known| known < view.status.level);
        let (timeout, what, why) = if is_outdated {
            let why = "its program is too old for this cluster, whose level was raised: it cannot \
                 participate until it is upgraded";
            (MEDIUM_DELAY, "has accepted no entries", why.to_owned())
        } else if view.facts.evidence.full.contains(&peer.id) {
            (MEDIUM_DELAY, "has accepted no writes", "its disk is full".to_owned())
        } else if facts.needs_snapshot || view.signs.given_up.contains(&peer.id) {
            (
                LONG_DELAY,
                "has been waiting for a snapshot",
                "the log no longer holds the entries that it needs".into(),
            )
        } else if view.follower_lag.is_advancing(peer.id) {
            let why =
                format!("it is missing {missing} entries: it is catching up, or its disk is slow");
            (LONG_DELAY, "has been behind", why)
        } else {
            let why = "it responds, but it is busy with a long request, its disk is hung, or the \
                 network is dropping large packets, for example because of a wrong MTU";
            (MEDIUM_DELAY, "has accepted no entries", why.to_owned())
        };
        Finding {
            led_term: view.led_term(),
            what: format!("{node} {what}"),
            why: why + &view.describe_fault_tolerance(),
            over: format!("{node} is keeping up again"),
            ..Finding::new("behind", Some(peer.id), timeout)
        }
    };
    view.peers(true).filter(is_behind).map(finding).collect()
}

/// Finds this node if it has stepped down because it made no progress as the leader.
pub(super) fn check_lost_entries(view: &View<'_>) -> Vec<Finding> {
    if !view.facts.yields || view.led_term().is_some() {
        return Vec::new();
    }
    vec![Finding {
        what: "this node has been declining leadership".to_owned(),
        why:
            "its heartbeats reached a majority, but it could not commit writes: check its disk and \
              the network, especially the speed and the MTU of this host's links"
                .to_owned(),
        over: "this node can become the leader again".to_owned(),
        ..Finding::new("entries-lost", None, SHORT_DELAY)
    }]
}

/// Finds the leader if it does not answer the requests that this node forwards.
pub(super) fn check_lost_requests(view: &View<'_>) -> Vec<Finding> {
    let finding = |leader: NodeId| {
        let node = view.node_name(leader);
        Finding {
            what: format!("requests forwarded to {node} have been timing out"),
            why:
                "its heartbeats arrive, so it is overloaded, the link is too slow, or the network \
                  is dropping large packets, for example because of a wrong MTU"
                    .to_owned(),
            over: format!("requests forwarded to {node} no longer time out"),
            ..Finding::new("requests-lost", Some(leader), SHORT_DELAY)
        }
    };
    Vec::from_iter(view.facts.unresponsive_leader.map(finding))
}

/// Finds the silent members that keep the cluster from moving to the application's new version.
pub(super) fn check_blocked_upgrade(view: &View<'_>) -> Vec<Finding> {
    let finding = |id: &NodeId| {
        let node = view.node_name(*id);
        Finding {
            led_term: view.led_term(),
            what: format!("the application's new version has been waiting for {node}"),
            why: "all other members run it. Start that node with the new program, or remove it"
                .to_owned(),
            over: format!("the application's new version is no longer waiting for {node}"),
            ..Finding::new("upgrade-waits", Some(*id), MEDIUM_DELAY)
        }
    };
    view.facts.awaited_for_version.iter().map(finding).collect()
}

/// Finds a leader of an older version that keeps the cluster at a level at which this node does not
/// serve.
pub(super) fn check_level_too_low(view: &View<'_>) -> Vec<Finding> {
    let finding = || Finding {
        what: "this node has been refusing clients".to_owned(),
        why: format!(
            "it needs level {}, and the cluster is at level {}. Run `raft upgrade`",
            Level::OLDEST_SERVED,
            view.status.level
        ),
        over: "the cluster's level is high enough for this node".to_owned(),
        ..Finding::new("level-too-low", None, MEDIUM_DELAY)
    };
    Vec::from_iter(view.facts.is_level_too_low.then(finding))
}
