//! Situations that a run has come across. A run that reaches none of them has tested nothing, so
//! each setting names those that it must reach.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};

/// A situation worth reaching.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// A leader was elected.
    Elected,
    /// A leader committed an entry.
    Committed,
    /// Two nodes led at the same moment, in different terms.
    TwoLeaders,
    /// A follower replaced entries that conflicted with its leader's.
    Truncated,
    /// A follower refused an append that did not match its log.
    Mismatched,
    /// A crash lost a write.
    CrashLost,
    /// A vote was lost in a crash, and its node voted again in that term.
    VoteLostAndRepeated,
    /// A read was answered.
    ReadAnswered,
    /// A read was refused because its leader stepped down.
    ReadRefused,
    /// A vote or pre-vote was refused because a leader was heard.
    HeardLeader,
    /// A follower had a hint that its leader was gone.
    Suspected,
    /// A follower heard its leader again after a hint that it was gone.
    HeardAgain,
    /// A leader heard no quorum and stepped down.
    LostQuorum,
    /// A leader holds an uncommitted entry of an older term on a majority (paper, Figure 8, c).
    OldEntryOnMajority,
    /// An entry that a majority had held was replaced (paper, Figure 8, d).
    MajorityReplaced,
    /// Without further faults, the nodes came to a leader.
    Recovered,
    /// The beginning of a change of the voters was committed.
    ChangeCommitted,
    /// A change of the voters was ended by the leader that began it.
    ChangeEnded,
    /// A change of the voters was ended by a later leader.
    ChangeEndedByAnother,
    /// A change of the voters was taken back.
    ChangeRolledBack,
    /// The beginning of a change was replaced in a log.
    ChangeLost,
    /// A leader was elected because the one before asked it to stand.
    LeadershipTransferred,
    /// A leader led on because its successor did not take over.
    LedOn,
    /// A vote or pre-vote was refused because the voter had lost its disk.
    RecoveringRefused,
    /// A leader was elected while a node that had lost its disk did not count.
    ElectedWithRecoveringNode,
    /// A node that had lost its disk counts again.
    Trusted,
}

/// All marks, in the order of the report.
pub const MARKS: [Mark; 26] = [
    Mark::Elected,
    Mark::Committed,
    Mark::TwoLeaders,
    Mark::Truncated,
    Mark::Mismatched,
    Mark::CrashLost,
    Mark::VoteLostAndRepeated,
    Mark::ReadAnswered,
    Mark::ReadRefused,
    Mark::HeardLeader,
    Mark::Suspected,
    Mark::HeardAgain,
    Mark::LostQuorum,
    Mark::OldEntryOnMajority,
    Mark::MajorityReplaced,
    Mark::Recovered,
    Mark::ChangeCommitted,
    Mark::ChangeEnded,
    Mark::ChangeEndedByAnother,
    Mark::ChangeRolledBack,
    Mark::ChangeLost,
    Mark::LeadershipTransferred,
    Mark::LedOn,
    Mark::RecoveringRefused,
    Mark::ElectedWithRecoveringNode,
    Mark::Trusted,
];

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Mark::Elected => "a leader elected",
            Mark::Committed => "an entry committed",
            Mark::TwoLeaders => "two leaders in different terms",
            Mark::Truncated => "a conflict truncated",
            Mark::Mismatched => "an append refused",
            Mark::CrashLost => "a write lost in a crash",
            Mark::VoteLostAndRepeated => "a vote lost in a crash and repeated",
            Mark::ReadAnswered => "a read answered",
            Mark::ReadRefused => "a read refused: its leader left office",
            Mark::HeardLeader => "a vote refused: a leader was heard",
            Mark::Suspected => "a hint that the leader was gone",
            Mark::HeardAgain => "a leader heard again after a hint",
            Mark::LostQuorum => "a leader that heard no quorum",
            Mark::OldEntryOnMajority => "an older term's entry on a majority (Figure 8)",
            Mark::MajorityReplaced => "an entry of a majority replaced (Figure 8)",
            Mark::Recovered => "a leader after a time without trouble",
            Mark::ChangeCommitted => "a change of the voters begun",
            Mark::ChangeEnded => "a change ended by the leader that began it",
            Mark::ChangeEndedByAnother => "a change ended by a later leader",
            Mark::ChangeRolledBack => "a change taken back",
            Mark::ChangeLost => "a change replaced before it was committed",
            Mark::LeadershipTransferred => "a leadership handed over",
            Mark::LedOn => "a leader that led on as nobody took over",
            Mark::RecoveringRefused => "a vote refused: the voter had lost its disk",
            Mark::ElectedWithRecoveringNode => "a leader beside a node without its disk",
            Mark::Trusted => "a node trusted again after it lost its disk",
        })
    }
}

/// The number of transitions on which each situation came up, over all threads.
#[derive(Debug, Default)]
pub struct Met([AtomicU64; MARKS.len()]);

impl Met {
    pub(crate) fn add(&self, mark: Mark) {
        self.0[mark as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// The number of transitions on which the situation came up.
    pub fn count(&self, mark: Mark) -> u64 {
        self.0[mark as usize].load(Ordering::Relaxed)
    }
}
