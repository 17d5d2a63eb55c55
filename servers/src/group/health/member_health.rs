//! The one definition of a healthy member, for readiness, the number of failures that a cluster
//! survives, quarantine, and membership changes. Must never assume anything: unknown means no.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use messages::{Boot, LogIndex, MemberRoles, NodeId, NodeKind, Term, WitnessDiskBudget};
use states::{Micros, Replica, Time, WallTime};

use crate::group::integrity::local_state::Integrity;

/// Minimum time that a member is given to store an entry after others have committed it.
const GRACE: Micros = Micros(1_000_000);

/// The facts that decide whether a member is healthy, as its leader or the member itself sees them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Vitals {
    /// The member's data and files have passed their checks.
    pub is_intact: bool,
    /// The node is a member, and not recovering.
    pub counts: bool,
    /// Messages go both ways between the member and the leader.
    pub is_led: bool,
    /// The member has what the leader has committed.
    pub is_current: bool,
}

/// Reason why a member is not healthy, or not ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnhealthyReason {
    /// The member's data or files have failed a check.
    NotIntact,
    /// The node is recovering, or is not a member.
    Uncounted,
    /// The member has no contact with a leader.
    Leaderless,
    /// The member lacks committed entries.
    Behind,
    /// The member has not exchanged frames with a voter that the leader hears, so these two could
    /// not elect the next leader.
    Unconnected,
    /// The state of the member's application is not yet known to match the recorded one.
    Unverified,
}

impl Vitals {
    pub fn health(self) -> Result<(), UnhealthyReason> {
        match self {
            Vitals { is_intact: false, .. } => Err(UnhealthyReason::NotIntact),
            Vitals { is_led: false, .. } => Err(UnhealthyReason::Leaderless),
            Vitals { counts: false, .. } => Err(UnhealthyReason::Uncounted),
            Vitals { is_current: false, .. } => Err(UnhealthyReason::Behind),
            Vitals { .. } => Ok(()),
        }
    }
}

impl fmt::Display for UnhealthyReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            UnhealthyReason::NotIntact => "the node's data or files have failed a check",
            UnhealthyReason::Uncounted => "the node is recovering, or is not a member",
            UnhealthyReason::Leaderless => "no leader is known",
            UnhealthyReason::Behind => "the node has not caught up",
            UnhealthyReason::Unconnected => "the node is not yet connected with all running voters",
            UnhealthyReason::Unverified => {
                "the node has not confirmed that its state is the recorded one"
            }
        })
    }
}

/// The internal part of a node's status. Applications that embed a node see its
/// [`Status`](crate::group::api::Status), but not this type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SelfCheck {
    /// What the node has found out about its data and files.
    pub integrity: Integrity,
    /// The node's data is [disputed](crate::storage::DISPUTED_DATA).
    pub is_disputed: bool,
    /// Whether the cluster can rely on this node while another node restarts.
    pub readiness: Result<(), UnhealthyReason>,
    /// Since when this node's forwarded requests have been waiting without any reply. A node that
    /// hears its leader but cannot reach it seems healthy otherwise.
    pub unanswered_since: Option<Time>,
    /// Why the application's program will not become ready by itself.
    pub refusal: Option<String>,
    /// From a leader at level 11, how long ago members have returned with an empty directory, in
    /// log time.
    pub emptied_ago: BTreeMap<NodeId, Micros>,
    /// For members whose newest incarnation has not counted, the newest one that may have.
    pub counted_incarnations: BTreeMap<NodeId, Boot>,
    /// For each member, the generation of the newest incarnation that may have counted.
    pub counted_generations: BTreeMap<NodeId, LogIndex>,
    /// From a leader at level 11, the members that it has heard, but that do not answer it. Such a
    /// process may be a replaced one that nobody calls any more.
    pub one_way: BTreeSet<NodeId>,
    /// The nodes that this one hears, and that have joined in a membership that it lacks, with the
    /// addresses that they have announced.
    pub unknown_callers: BTreeMap<NodeId, String>,
    /// The versions of an embedding application.
    pub versions: Versions,
    /// The kind of this node.
    pub kind: NodeKind,
    /// The members' roles, as this node's log states them last.
    pub roles: Arc<MemberRoles>,
    /// The witness's disk budget. Set only on a witness and on its leader.
    pub budget: Option<WitnessDiskBudget>,
    /// The data nodes that writes are waiting for, because the witness's budget is used up.
    pub awaited: Vec<NodeId>,
    /// From a leader, the age of the oldest entry that each standby lacks.
    pub standby_lags: BTreeMap<NodeId, Micros>,
    /// This node takes no part in its cluster, because of a forced takeover.
    pub is_detached: bool,
    /// The time of day of this node's last entry.
    pub last_written: WallTime,
}

/// The versions of an embedding application, as one node knows them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    /// The version of this node's program; zero unless the library's builder has started the node.
    pub own: u32,
    /// The version of the applied log. Commands of a higher version must not be proposed.
    pub applied: u32,
    /// While the log's version is below this node's, the lowest version among the members that this
    /// node hears.
    pub lowest: u32,
}

/// The part of a [`SelfCheck`] that concerns an application's program.
pub(crate) struct ProgramCheck {
    /// The program has reproduced the recorded state.
    pub is_verified: bool,
    pub refusal: Option<String>,
    pub versions: Versions,
}

/// How much of its log a leader expects of healthy members. Under load, the slowest follower always
/// lacks the newest committed entries, so this trails the commit index.
#[derive(Debug, Default)]
pub(crate) struct Watermark {
    term: Term,
    due: LogIndex,
    next: (Time, LogIndex),
}

impl Watermark {
    /// Advances the watermark; called in each turn of a leader. A new leader's first entry is due
    /// at once, since it does not know the commit index of its predecessor.
    pub fn advance(&mut self, now: Time, replica: &Replica) {
        if std::mem::replace(&mut self.term, replica.term()) != self.term {
            self.due = replica.log().last().index;
            self.next = (now + GRACE, self.due);
        } else if now >= self.next.0 {
            self.due = self.due.max(self.next.1);
            self.next = (now + GRACE, replica.commit_index());
        }
    }

    pub fn is_reached_by(&self, held: LogIndex) -> bool {
        held >= self.due
    }
}
