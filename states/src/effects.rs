//! What the rules ask of the server after a turn. The server does it in the order of the fields.

use std::fmt;

use messages::{Entry, Level, LogIndex, LogPosition, Message, NodeId, SnapshotMeta, Term};

use crate::{Answer, Log, Micros, RequestId, WriteId};

/// What a server must do after a turn.
///
/// A turn is atomic: its only write comes before all its promises, so after a crash the turn
/// happened entirely or not at all. Therefore the messages in `sends` must be correct even if the
/// turn is lost.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Effects {
    /// The state machine restored from this snapshot replaces the present one. The log now begins
    /// after the snapshot.
    pub install: Option<SnapshotMeta>,
    /// Messages that can leave at once, without waiting for the write, each with the sender's term.
    pub sends: Vec<(NodeId, Term, Message)>,
    /// What must become durable. `Input::Written` with its id follows.
    pub write: Option<Write>,
    /// Votes and acknowledgements. They can leave when this write and all earlier ones are durable.
    pub promises: Vec<(NodeId, Term, Message)>,
    /// Evicted entries that other nodes need. `Input::Fetched` follows for each.
    pub fetches: Vec<Fetch>,
    /// Followers that need the newest snapshot.
    pub snapshots: Vec<NodeId>,
    /// Snapshots that this node needs: the sender, and the last position that the snapshot covers.
    pub receive: Vec<(NodeId, LogPosition)>,
    /// A complete snapshot from which to restore a second state machine. `Input::SnapshotRestored`
    /// follows.
    pub restore: Option<SnapshotMeta>,
    /// Answers to requests.
    pub answers: Vec<(RequestId, Answer)>,
    /// If set, the log is committed up to this index and can be applied.
    pub commit: Option<LogIndex>,
    /// What was decided in the turn, and why. For logs, and for tests that check which cases
    /// occurred.
    pub decisions: Vec<Decision>,
}

/// Entries that are to be read from the disk: the first, and some more of its term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Fetch {
    /// The node that needs them.
    pub to: NodeId,
    /// The first entry.
    pub first: LogPosition,
    /// The last entry that may be among them.
    pub last: LogIndex,
}

impl Fetch {
    /// Asks for the evicted entries from `index` on.
    pub(crate) fn of(log: &Log, to: NodeId, index: LogIndex) -> Fetch {
        let piece = log.evicted().piece_from(index).expect("an evicted entry");
        Fetch { to, first: piece.first, last: piece.last }
    }
}

/// A write to the disk. It must take effect entirely or not at all.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Write {
    /// The id that `Input::Written` repeats.
    pub id: WriteId,
    /// Term and vote at the end of the turn.
    pub hard_state: HardState,
    /// If set, a snapshot replaces the whole old log, and the log now begins after this position.
    pub reset: Option<LogPosition>,
    /// Entries that replace everything in the log from the index of the first one on. If empty, the
    /// log does not change.
    pub entries: Vec<Entry>,
}

/// What a node must never forget, apart from its log (paper, Figure 2: persistent state).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct HardState {
    /// The highest term seen. Never decreases.
    pub term: Term,
    /// The candidate that got the vote of this node in that term.
    pub voted_for: Option<NodeId>,
    /// The node may have forgotten votes and entries that it had promised to keep, so it counts for
    /// no quorum until a leader trusts it again.
    pub recovering: bool,
    /// The cluster is known not to be new, so no empty log may win an election. Only recorded while
    /// the node is recovering or its log is empty.
    pub established: bool,
    /// The index of the fence through which this data directory was admitted; zero if it needed none.
    pub generation: LogIndex,
    /// The node's committed entries contradict those of a leader, so it takes part in nothing.
    pub halted: bool,
}

impl HardState {
    /// The state of a node that has never run, like `default`.
    pub const NEW: HardState = HardState {
        term: Term(0),
        voted_for: None,
        recovering: false,
        established: false,
        generation: LogIndex(0),
        halted: false,
    };
}

/// The role of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// Answers leaders and candidates, and starts an election when it hears no leader.
    Follower,
    /// Asks whether the others would vote for it.
    PreCandidate,
    /// Asks for votes.
    Candidate,
    /// Replicates its log.
    Leader,
}

/// A decision of the rules. Its name says the reason.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Decision {
    /// This node changed its role, in this term.
    Became(Role, Term),
    /// This node adopted a higher term.
    NewTerm(Term),
    /// This node voted for this candidate.
    VoteGranted(NodeId, Term),
    /// This node refused a vote or pre-vote.
    VoteRefused(NodeId, Refusal),
    /// This node led and stepped down: it heard no quorum for an election timeout, or it could not
    /// serve writes while the other voters could, and no transfer succeeded.
    LostQuorum,
    /// This node removed its entries from this index on, because they conflict with the leader's
    /// (paper, section 5.3).
    Truncated(LogPosition),
    /// This node has got what its log lacked from this one, which had refused its vote for that
    /// reason.
    Completed(NodeId),
    /// This node has no entry at this position, on which the leader's append builds.
    Mismatched(NodeId, LogPosition),
    /// An election ended without a winner.
    ElectionFailed(Term),
    /// This follower was silent or its connection was lost, so the leader probes again where its
    /// log matches.
    Probing(NodeId),
    /// This follower no longer has entries that it had acknowledged: its log ends here. This
    /// happens if a disk loses synced data, or was restored from an older copy.
    Forgot(NodeId, LogPosition),
    /// This leader knows of a match beyond the end of this node's log. So this node has lost
    /// entries that it had acknowledged: it is `Forgot`, as the follower sees it.
    Lacks(NodeId, LogIndex),
    /// This follower may have forgotten votes and entries. It does not count until it has
    /// everything.
    Distrusts(NodeId),
    /// This follower has everything that it may have forgotten, and counts again.
    Trusts(NodeId),
    /// This node may have forgotten votes and entries: it does not vote until a leader trusts it.
    #[doc(alias = "recovering")]
    Forgetful,
    /// This node votes again, as a leader trusts it.
    Trusted,
    /// This follower needs entries that the log no longer has, so it gets a snapshot.
    NeedsSnapshot(NodeId),
    /// This follower accepted no part of its snapshot for too long, or a newer snapshot replaced
    /// that one. The leader probes the follower again and keeps no entries for it.
    SnapshotFailed(NodeId),
    /// The entries that this follower needs next were forgotten although it makes progress,
    /// because the log was too long.
    Unpinned(NodeId),
    /// This follower has everything up to this position, from a snapshot or in its log.
    Snapshotted(NodeId, LogPosition),
    /// A snapshot up to this position replaced this node's log.
    Installed(LogPosition),
    /// This node got a hint that its leader is gone.
    Suspects(NodeId),
    /// This node heard its leader again, so the hint was false.
    HeardAgain(NodeId),
    /// This node lets another one go first: it would stand for election only because of a hint.
    MadeWay(NodeId),
    /// The disk is full, so a leader gives way or a follower does not append.
    NoSpace,
    /// This node has begun, or has ceased, to leave the lead to others because its disk is slow.
    SlowDisk(bool),
    /// This node leads and raises the log's level.
    Raises(Level),
    /// This node asks that voter to stand for election at once, and to lead in its place.
    #[doc(alias = "leadership_transfer")]
    HandsOver(NodeId),
    /// The chosen voter did not take the leadership over in time, so this node leads on.
    LeadsOn(NodeId),
    /// This node leads, and commits nothing for this long, since an earlier leader may hold a
    /// lease.
    Defers(Micros),
    /// This node leads and begins to change the voters, with the entry at this index.
    ChangesVoters(LogIndex),
    /// This node leads and ends a change of the voters, with the entry at this index.
    ChangedVoters(LogIndex),
    /// This node leads and takes a change of the voters back, with the entry at this index, because
    /// no majority of the next voters answers.
    TakesChangeBack(LogIndex),
    /// This follower's program does not know the log's level, so the follower gets only heartbeats.
    Outdated(NodeId),
    /// A reply or a part of a snapshot was ignored, because its sender is no voter or claims to be
    /// this node.
    StrangerIgnored(NodeId),
    /// A message was ignored that no correct node sends.
    Impossible(NodeId, &'static str),
}

/// Reason why a vote or pre-vote was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Refusal {
    /// This node hears a leader (thesis, section 4.2.3).
    HearsLeader,
    /// The request belongs to an older term.
    OldTerm,
    /// This node voted for another candidate in this term. A pre-vote is only refused while that
    /// vote is being written.
    VotedForOther,
    /// The candidate's log is less up-to-date than this node's (paper, section 5.4.1).
    LogBehind,
    /// This node may have forgotten a vote, or entries that the candidate lacks.
    #[doc(alias = "recovering")]
    Forgetful,
}

impl Decision {
    /// The reason in [`Decision::Impossible`] if the sender's log lacks entries that are committed
    /// here.
    #[doc(alias = "split_brain")]
    pub const TWO_PASTS: &'static str = "committed entries are never replaced";
}

impl Role {
    /// The role's name, as logs, scripts and clients see it.
    pub fn name(self) -> &'static str {
        match self {
            Role::Follower => "follower",
            Role::PreCandidate => "pre-candidate",
            Role::Candidate => "candidate",
            Role::Leader => "leader",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl Effects {
    /// Returns whether there is nothing to do.
    pub fn is_empty(&self) -> bool {
        *self == Effects::default()
    }
}
