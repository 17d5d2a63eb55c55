//! Warnings for those decisions of the Raft core after which a follower gets more data than usual,
//! or gets it later. Must never repeat a warning about a node that is merely gone.

use std::collections::BTreeSet;

use messages::NodeId;
use states::Decision;

use crate::os::log::{info, warn};

/// Warnings that were given and must not be repeated.
#[derive(Debug, Default)]
pub struct DecisionWarnings {
    /// Followers whose snapshot transfer was aborted, and that have not installed one since.
    given_up: BTreeSet<NodeId>,
}

impl DecisionWarnings {
    /// Returns the warning for a decision, if there is one. `name` returns the name that people use
    /// for a node.
    pub fn warning(
        &mut self,
        decision: &Decision,
        name: impl Fn(NodeId) -> String,
    ) -> Option<String> {
        match decision {
            Decision::SnapshotFailed(to) if self.given_up.insert(*to) => Some(format!(
                "aborted sending a snapshot to {}, which is not accepting it: the log is no longer \
                 retained for it, and the transfer will be retried",
                name(*to)
            )),
            Decision::Unpinned(of) => Some(format!(
                "no longer retaining the log for {}: it is too far behind, and will be sent a \
                 newer snapshot",
                name(*of)
            )),
            Decision::Snapshotted(from, _) => {
                self.given_up.remove(from);
                None
            }
            Decision::Became(..) => {
                self.given_up.clear();
                None
            }
            Decision::SnapshotFailed(_)
            | Decision::NewTerm(_)
            | Decision::VoteGranted(..)
            | Decision::VoteRefused(..)
            | Decision::LostQuorum
            | Decision::Truncated(_)
            | Decision::Completed(_)
            | Decision::Mismatched(..)
            | Decision::ElectionFailed(_)
            | Decision::Probing(_)
            | Decision::Forgot(..)
            | Decision::Lacks(..)
            | Decision::Distrusts(_)
            | Decision::Trusts(_)
            | Decision::Forgetful
            | Decision::Trusted
            | Decision::NeedsSnapshot(_)
            | Decision::Installed(_)
            | Decision::Suspects(_)
            | Decision::HeardAgain(_)
            | Decision::MadeWay(_)
            | Decision::NoSpace
            | Decision::Raises(_)
            | Decision::HandsOver(_)
            | Decision::LeadsOn(_)
            | Decision::Defers(_)
            | Decision::SlowDisk(_)
            | Decision::ChangesVoters(_)
            | Decision::ChangedVoters(_)
            | Decision::TakesChangeBack(_)
            | Decision::Outdated(_)
            | Decision::StrangerIgnored(_)
            | Decision::Impossible(..) => None,
        }
    }
}

/// Logs what happens to the members. `name` returns the name that people use for a node.
pub fn log_decision(decision: &Decision, name: impl Fn(NodeId) -> String) {
    match decision {
        Decision::HandsOver(to) => info!("transferring leadership to {}", name(*to)),
        Decision::LeadsOn(to) => warn!(
            "leadership transfer failed: {} did not take over in time, \
             so this node remains the leader",
            name(*to)
        ),
        Decision::SlowDisk(true) => {
            warn!("this node's disk is much slower than the others': transferring leadership")
        }
        Decision::SlowDisk(false) => info!("this node's disk is no longer slow"),
        Decision::Distrusts(who) => warn!(
            "{} may have lost entries that it had acknowledged: its directory was empty or is an \
             older copy. It does not count towards a majority until it has caught up",
            name(*who)
        ),
        Decision::Trusts(who) => {
            info!("{} has caught up, and counts towards a majority again", name(*who))
        }
        Decision::Forgetful => warn!(
            "this node's directory lacks entries that it had acknowledged: it will not vote until \
             it has caught up"
        ),
        Decision::Trusted => info!("this node has everything, and votes"),
        Decision::TakesChangeBack(_) => {
            warn!(
                "rolling back the membership change: a majority of the new voters is not \
                 responding"
            );
        }
        _ => {}
    }
}
