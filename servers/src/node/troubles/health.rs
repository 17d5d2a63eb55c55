//! The problems of nodes whose data is wrong or whose log is damaged.

use messages::NodeId;
use messages::health::Condition;
use states::Micros;

use super::checks::View;
use super::episodes::Finding;

/// Kind of the problem of a node that a majority has shown to be wrong.
pub const WRONG_DATA: &str = "wrong-data";
/// Kind of the problem of a node whose log on disk is damaged.
pub const DAMAGED_LOG: &str = "damaged-log";

/// Time in which one of two nodes that differ has found out that it is the wrong one.
const UNDECIDED: Micros = Micros(2_000_000);

/// Finds the nodes that know themselves to be unwell.
pub(super) fn unwell(view: &View<'_>) -> Vec<Finding> {
    let finding = |(node, condition): (&NodeId, &Condition)| {
        let about = Some(*node).filter(|node| *node != view.status.id);
        let who = about.map_or_else(|| "this node".to_owned(), |node| view.directory.node(node));
        let (kind, what, why) = match condition {
            Condition::Well => return None,
            Condition::DamagedLog => (DAMAGED_LOG, "a damaged log", "it could not start again"),
            Condition::WrongData => (WRONG_DATA, "wrong data", "it serves no client"),
        };
        Some(Finding {
            what: format!("{who} has had {what}"),
            why: format!("{why}; its own log tells whether it heals by itself"),
            over: format!("{who} reports {what} no more"),
            ..Finding::new(kind, about, Micros(0))
        })
    };
    view.facts.conditions.iter().filter_map(finding).collect()
}

/// Finds the nodes that differ from this one while neither is shown to be wrong.
pub(super) fn undecided(view: &View<'_>) -> Vec<Finding> {
    let is_right =
        |node| view.facts.conditions.get(node).is_some_and(|it| *it != Condition::WrongData);
    let differing = view.facts.differing.iter();
    let finding = |(node, index): (&NodeId, _)| {
        let who = view.directory.node(*node);
        Finding {
            what: format!("{who} has held other data than this node"),
            why: format!(
                "it differs after entry {index}, and no majority shows which is wrong. Compare them \
                 with `raft verify`; stop the wrong one, move its files away and start it"
            ),
            over: format!("{who} is no longer known to differ from this node"),
            ..Finding::new("differs", Some(*node), UNDECIDED)
        }
    };
    differing
        .filter(|(node, _)| is_right(*node) && is_right(&view.status.id))
        .map(finding)
        .collect()
}
