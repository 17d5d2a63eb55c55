//! What a quorum is, for the checks: by the paper (section 6), and from the entries of a log alone.

use std::sync::Arc;

use messages::{Entry, LogPosition, Membership, NodeId, Payload};

use crate::marks::Mark;
use crate::node::Node;
use crate::stage::Stage;

/// Returns whether the nodes for which `agrees` is true are a quorum for a node with this log: "a
/// server always uses the latest configuration in its log", and while it changes, "agreement
/// requires separate majorities from both the old and new configurations".
pub(crate) fn is_quorum(stage: &Stage, log: &[Entry], agrees: impl Fn(&Node) -> bool) -> bool {
    let agree = |voter: &NodeId| agrees(stage.world.node(*voter));
    let Some((_, members)) = statements(log).next_back() else {
        let initial_members = stage.setting.voters;
        let agreeing = (1..=initial_members).filter(|id| agree(&NodeId(*id))).count();
        return agreeing * 2 > initial_members as usize;
    };
    [&members.voters, &members.next_voters]
        .into_iter()
        .filter(|half| !half.is_empty())
        .all(|half| half.iter().filter(|voter| agree(voter)).count() * 2 > half.len())
}

/// Notes what became of a change of the voters when a leader has committed up to `new`, and `known`
/// entries were committed before.
pub(crate) fn note_changes(stage: &Stage, log: &[Entry], known: u64, new: u64) {
    let mut before: Option<(LogPosition, &Arc<Membership>)> = None;
    for (position, members) in statements(&log[..new as usize]) {
        let begun = before.replace((position, members));
        if position.index.0 <= known {
            continue;
        }
        if !members.next_voters.is_empty() {
            stage.met.add(Mark::ChangeCommitted);
        }
        let Some((begun_at, begun)) = begun.filter(|(_, begun)| !begun.next_voters.is_empty())
        else {
            continue;
        };
        stage.met.add(match members.voters == begun.next_voters {
            true if position.term > begun_at.term => Mark::ChangeEndedByAnother,
            true => Mark::ChangeEnded,
            false => Mark::ChangeRolledBack,
        });
    }
}

/// The entries that state the members, with what they state.
fn statements(log: &[Entry]) -> impl DoubleEndedIterator<Item = (LogPosition, &Arc<Membership>)> {
    log.iter().filter_map(|entry| match &entry.payload {
        Payload::Members(members) => Some((entry.position, members)),
        _ => None,
    })
}
