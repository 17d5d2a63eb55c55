//! The problems of nodes whose data is wrong, whose log is damaged, or whose state machine fails.

use messages::NodeId;
use messages::health::DataCondition;
use states::Micros;

use super::checks::View;
use super::log_suppression::Finding;
use crate::group::integrity::local_state::Dispute;
use crate::group::integrity::local_state::Integrity;

/// Kind of the problem of a node that a majority has shown to be wrong.
pub const WRONG_DATA: &str = "wrong-data";
/// Kind of the problem of a node whose log on disk is damaged.
pub const DAMAGED_LOG: &str = "damaged-log";
/// Kind of the problem of a node that cannot take a snapshot.
pub const SNAPSHOT_FAILED: &str = "snapshot-failed";
/// Kind of the problem of a node whose program computes another result than the recorded one.
pub const SET_ASIDE: &str = "set-aside";

const SUSPECT: &str = "it will not serve clients until its data matches theirs again. It keeps its \
     files, because the majority may have copied incorrect data. See \"A suspect node\" in \
     docs/restoring.md";
const DIVERGED: &str = "the cluster has lost acknowledged writes that this node has, so it does \
     not participate and keeps its files. See \"A diverged node\" in docs/restoring.md";

/// Time that two differing nodes get to find out which of them is wrong, before a warning.
const DIFFERENCE_DELAY: Micros = Micros(2_000_000);

/// Finds the nodes that report wrong data or a damaged log.
pub(super) fn wrong_data_or_damaged_log(view: &View<'_>) -> Vec<Finding> {
    let finding = |(node, condition): (&NodeId, &DataCondition)| {
        let about = Some(*node).filter(|node| *node != view.status.id);
        let who =
            about.map_or_else(|| "this node".to_owned(), |node| view.directory.display_name(node));
        let (kind, what, why) = match condition {
            _ if about.is_none() && view.facts.integrity == Integrity::Suspect => {
                ("suspect-data", "different data than a majority", SUSPECT)
            }
            _ if about.is_none() && view.facts.integrity == Integrity::Diverged => {
                ("diverged", "committed entries that its leader lacks", DIVERGED)
            }
            DataCondition::Healthy => return None,
            DataCondition::DamagedLog => (
                DAMAGED_LOG,
                "a damaged log",
                "it would fail to restart; check its server log to see whether it is healing \
                 automatically",
            ),
            DataCondition::DivergedState => (
                WRONG_DATA,
                "wrong data",
                "it is not serving clients; check its server log to see whether it is healing \
                 automatically",
            ),
        };
        Some(Finding {
            what: format!("{who} has had {what}"),
            why: why.to_owned(),
            over: format!("{who} no longer reports {what}"),
            ..Finding::new(kind, about, Micros(0))
        })
    };
    view.facts.conditions.iter().filter_map(finding).collect()
}

/// Finds that this node serves nobody because its data is disputed.
pub(super) fn check_disputed(view: &View<'_>) -> Vec<Finding> {
    let next = match view.facts.dispute {
        None | Some(Dispute::Tolerated) => return Vec::new(),
        Some(Dispute::Found | Dispute::RebuildDue) => {
            "It is about to rebuild its state from its files"
        }
        Some(Dispute::Lasting) => {
            "If this lasts, you must choose a copy: see \"When two data nodes differ\" in \
             docs/witness.md"
        }
    };
    vec![Finding {
        what: "this node has had disputed data".to_owned(),
        why: format!(
            "it differed from another data node, and no majority shows which is wrong. It will not \
             serve clients until the two agree. {next}"
        ),
        over: "this node's data is no longer disputed".to_owned(),
        ..Finding::new("disputed-data", None, Micros(0))
    }]
}

/// Finds the nodes that differ from this node while neither is shown to be wrong.
pub(super) fn check_unresolved_differences(view: &View<'_>) -> Vec<Finding> {
    if view.facts.dispute.is_some_and(Dispute::awaits_rebuild)
        || view.facts.machine.resolves_differences
    {
        return Vec::new(); // the advice to empty a node would come too early
    }
    let is_right = |node| {
        view.facts.conditions.get(node).is_some_and(|it| *it != DataCondition::DivergedState)
    };
    let doubt = if view.facts.machine.has_unstable_digest {
        "unless their versions compute digests differently, as during an upgrade; in that case \
         this warning clears when the upgrade is complete. Both keep serving"
    } else {
        "and there is no majority to determine which is wrong"
    };
    let differing = view.facts.differing.iter();
    let finding = |(node, index): (&NodeId, _)| {
        let who = view.directory.display_name(*node);
        Finding {
            what: format!("{who} has held different data than this node"),
            why: format!(
                "it differs after entry {index}, {doubt}. Compare them with `raft verify`; stop \
                 the wrong one, move its files away and start it"
            ),
            over: format!("{who} is no longer known to differ from this node"),
            ..Finding::new("differs", Some(*node), DIFFERENCE_DELAY)
        }
    };
    // After a restart, only the mark in the directory is left until the next comparison.
    let is_tolerated = view.facts.dispute == Some(Dispute::Tolerated);
    let remembered = (is_tolerated && view.facts.differing.is_empty()).then(|| Finding {
        what: "this node has kept data that differed from another node's".to_owned(),
        why:
            "it will not accept a snapshot or heal until the two agree. See \"When two data nodes \
             differ\" in docs/witness.md"
                .to_owned(),
        over: "this node's data is no longer disputed".to_owned(),
        ..Finding::new("differs", None, DIFFERENCE_DELAY)
    });
    differing
        .filter(|(node, _)| is_right(*node) && is_right(&view.status.id))
        .map(finding)
        .chain(remembered)
        .collect()
}

/// Finds what this node's state machine fails to do.
pub(super) fn check_machine(view: &View<'_>) -> Vec<Finding> {
    let machine = &view.facts.machine;
    let finding = |kind, task, why: String| Finding {
        what: format!("this node has been unable to {task}"),
        why,
        over: format!("this node is no longer failing to {task}"),
        ..Finding::new(kind, None, Micros(0))
    };
    let snapshot = machine.snapshot.as_ref().map(|why| {
        let why = format!(
            "{why}. It will retry; if its log grows too long while it is the leader, it \
                 refuses writes, except small ones that may repair the state"
        );
        finding(SNAPSHOT_FAILED, "take a snapshot", why)
    });
    let digest = machine.digest.as_ref().map(|why| {
        let why = format!("{why}. Its data is not compared with that of the others");
        finding("digest-failed", "compute a digest", why)
    });
    let restore = machine.cannot_restore.then(|| {
        let why =
            "see its server log for the reason. Run the same application and version as the leader";
        finding("restore-failed", "restore its leader's snapshot", why.to_owned())
    });
    [snapshot, digest, restore].into_iter().flatten().collect()
}

/// Finds that an application's program has computed another result than the recorded one.
pub(super) fn check_differing_results(view: &View<'_>) -> Vec<Finding> {
    let machine = &view.facts.machine;
    let set_aside = machine.difference.as_ref().map(|difference| Finding {
        what: "this node has been set aside".to_owned(),
        why: format!("{difference}. It votes, but answers no query until it has the right state"),
        over: "this node is no longer set aside".to_owned(),
        ..Finding::new(SET_ASIDE, None, DIFFERENCE_DELAY)
    });
    let repaired = machine.repaired.as_ref().map(|difference| Finding {
        what: "this node has run on a replaced state".to_owned(),
        why: format!(
            "{difference}. No data was lost. Look for a change of behaviour that does not wait for \
             its version, or for code that is not deterministic; see docs/deploys.md"
        ),
        ..Finding::new("result-differed", None, Micros(0))
    });
    set_aside.into_iter().chain(repaired).collect()
}
