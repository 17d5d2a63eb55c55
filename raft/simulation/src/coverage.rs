//! Situations that a batch of seeds must reach: a rule that the simulator never gets near is not
//! tested.

use states::{Decision, Refusal, Role};

use crate::counters::{Tally, named};
use crate::settings::Conditions;

named! {
    /// A situation worth reaching.
    Mark {
        // Elections.
        /// A node was refused a pre-vote because its peer hears a leader (thesis, section 4.2.3).
        LeaderHeard = "vote refused: a leader is heard",
        /// A vote was refused because the candidate's log is behind (paper, section 5.4.1).
        LogBehind = "vote refused: log behind",
        /// A vote was refused because it had been given to another (paper, section 5.2).
        VotedForOther = "vote refused: given to another",
        /// Two nodes stood for election in one term (paper, section 5.2: split votes).
        SplitVote = "two candidates in one term",
        /// An election ended without a leader.
        FailedElection = "election without a winner",
        /// A candidate found that another had won, and followed.
        CandidateFollows = "candidate follows the winner",
        /// A leader heard no quorum and stepped down.
        LostQuorum = "leader lost its quorum",
        /// A leader heard of a higher term and stepped down.
        Deposed = "leader deposed by a higher term",
        /// Two nodes led at once, in different terms.
        TwoLeaders = "two leaders at once",
        /// A node stood for election on a hint, a lost connection, that its leader was gone, and
        /// won.
        ReplacedOnHint = "leader replaced by a hint",
        /// A leader was heard again after a hint that it was gone.
        FalseHint = "hint was false",
        /// One follower lost the connection to its leader for a moment, and no new term began.
        FlapAtOne = "flap at one follower without a new term",
        /// Several followers lost the connection to their leader, and one election at most
        /// followed.
        FlapAtMany = "flap at a majority: one election at most",
        /// A node that could have stood on a hint let another one stand first.
        MadeWay = "way made for another's candidacy",
        /// A node was elected again.
        LeadsAgain = "a node leads a second time",
        /// A leader was elected whose log ended with uncommitted entries of older terms (paper,
        /// section 5.4.2).
        OldTail = "leader elected with an uncommitted tail of older terms",
        /// A leader asked a follower to stand, and that one won the next term (thesis, section
        /// 3.10).
        #[doc(alias = "leadership_transfer")]
        HandedOver = "leadership handed over",
        /// A new leader committed nothing while an earlier one could hold a lease.
        Deferred = "commits deferred for an earlier lease",
        /// A node left the lead to others, since its disk lagged.
        SlowDisk = "slow disk noticed",
        // Members.
        /// The voters were changed.
        VotersChanged = "voters changed",
        /// A node became a voter that a snapshot had brought up to date.
        LearnerPromoted = "learner promoted from a snapshot",
        /// A leader was elected by both majorities of a change that another had begun.
        JointInherited = "joint configuration left by another leader",
        /// A leader that was removed let another one end the change.
        LeaderRemoved = "leader removes itself",
        /// A leader took a change back that had no majority of the next voters.
        #[doc(alias = "rollback")]
        ChangeTakenBack = "change of the voters taken back",
        /// A node that had lost its disk got everything again, and voted.
        TakenInAgain = "emptied member taken in again",
        /// A node learnt from another one that its disk was an older copy.
        OlderRecognized = "older copy of a disk recognized",
        // Logs.
        /// A follower replaced entries that conflicted with its leader's (paper, section 5.3).
        ConflictTruncation = "conflict truncation",
        /// An entry durable on a majority was replaced (paper, Figure 8).
        Figure8 = "figure 8: a majority's entry replaced",
        /// A node got entries from another that had refused its vote, and had the same log then.
        LogCompleted = "log completed by a node that refused its vote",
        /// A leader committed entries of older terms by one of its own (paper, section 5.4.2).
        OldTermCommitted = "older term's entry committed by a newer one",
        /// A leader committed what its own disk did not hold yet.
        CommittedBeforeOwnDisk = "committed before the leader's own disk",
        /// A follower's log did not match an append, and came to match in the same term.
        ProbedBack = "mismatch, then probed back",
        /// A leader went back to probing a silent follower.
        Probing = "silent follower probed",
        /// The log's level was raised while the cluster ran.
        LevelRaised = "level raised",
        /// A follower far behind caught up.
        CaughtUp = "caught up from far behind",
        /// A leader crashed with entries that no other disk holds, and came back with them.
        CameBackAlone = "came back with entries that only it has",
        // Snapshots.
        /// A node took a snapshot, and its log went on after it.
        SnapshotTaken = "snapshot taken",
        /// A leader took a snapshot while appends were on their way to followers.
        SnapshotInFlight = "snapshot while appends are in flight",
        /// A follower lacked entries that the leader's log no longer held.
        SnapshotNeeded = "follower needs a snapshot",
        /// A snapshot took the place of a follower's log.
        SnapshotInstalled = "snapshot installed",
        /// A snapshot was sent in several parts, some of which were lost.
        SnapshotResumed = "snapshot resumed at the part that was lost",
        /// A node crashed while it took or received a snapshot.
        CrashInSnapshot = "crash in the middle of a snapshot",
        /// A node crashed after a snapshot was renamed into place, before that was synced.
        CrashAfterRename = "crash between a snapshot's rename and its folder's sync",
        /// A node started from a snapshot and the log after it.
        SnapshotStarted = "started from a snapshot",
        /// A node started without the first segments of its log.
        SegmentsDropped = "started without the log's first segments",
        // Disks.
        /// A node crashed with writes that no sync had covered.
        CrashBeforeSync = "crash between write and sync",
        /// A node crashed when entries were durable, and had not acknowledged them.
        CrashBeforeAck = "crash between sync and acknowledgement",
        /// A node crashed with a vote written that it had not sent.
        CrashBeforeVote = "crash between vote and reply",
        /// A start cut off a tail that no sync had covered.
        TailCut = "torn tail cut at start",
        /// A start cut off a torn tail in a file that had held an older segment.
        UsedTailCut = "torn tail cut in a file used again",
        /// A node started on a log of several segments.
        SegmentCrossed = "log of several segments recovered",
        /// A start refused a damaged log.
        DamageRefused = "damaged disk refused at start",
        /// A sync failed and its node stopped.
        SyncFailed = "sync failed, node stopped",
        /// A disk was full and its node stopped.
        DiskFull = "disk full, node stopped",
        /// A leader whose disk was full let another node lead.
        FullLeader = "full disk: leader made way",
        /// A follower whose disk was full did not append.
        FullFollower = "full disk: follower did not append",
        /// A client's write was refused because a disk was full.
        FullRefused = "full disk: write refused",
        /// A write that was queued before the disk was known to be full waited, and was written
        /// when there was space again.
        FullWaited = "full disk: write waited for room",
        // Reads.
        /// A read that came before the end of its leader's pause was answered afterwards.
        ReadOverPause = "read confirmed after a pause",
        /// A read waited for the leader to commit the first entry of its term (paper, section 8).
        ReadWaited = "read waited for the term's no-op entry",
        /// A leader answered a read before any other node could have answered the leader.
        ReadByLease = "read answered by a lease",
        /// A read depended on something that is due by the leader's time, but not by the log's, and
        /// waited for a no-op entry.
        ReadHeld = "read waited for the time to be told",
        /// An entry without commands changed the state machine.
        Aged = "machine changed by time alone",
        /// A read that accepts stale data got some.
        StaleRead = "old answer for who is content with it",
        /// A deposed leader that still believed to lead answered a read with stale data.
        StaleLeaderRead = "old answer of a deposed leader",
        // Requests.
        /// A batch of commands was forwarded to a leader, refused, and forwarded again.
        PlacedAgain = "forwarded, not appended, placed again",
        /// A client was told that a forwarded batch may or may not take effect.
        ForwardUncertain = "forwarded and uncertain",
        /// A command was written to the log again, after another entry had replaced its own.
        Replaced = "proposal replaced, and placed again",
        /// A batch was refused because too many bytes waited.
        Busy = "busy",
        /// An entry was applied over several turns.
        InParts = "entry applied over several turns",
        /// A batch had queries between its commands.
        MixedBatch = "queries between commands",
        /// A forwarded batch arrived twice.
        CopyTwice = "forwarded copy came twice",
        // Sessions.
        /// A session's command was committed again after it had taken effect.
        SessionRepeated = "session: command in the log again",
        /// A batch was committed again after it had taken effect, as two leaders had appended it.
        HandedOn = "a batch that two leaders appended counted once",
        /// A client asked for the outcome of a command before that was committed, which closed the
        /// command's number.
        SessionClosed = "session: number closed by its outcome",
        /// A command was committed after its number had been closed.
        SessionClosedCopy = "session: copy of a closed number",
        /// A session ended because it was not used for too long.
        SessionIdle = "session ended by log time",
        /// A client closed its session.
        SessionEnded = "session closed by its client",
        /// A session ended because there were too many.
        SessionPushedOut = "session ended for another",
        /// A batch of a session was forwarded again before the outcome of its first copy was known.
        SessionPlacedAgain = "session: batch handed out again",
        // The gate.
        /// A frame of an earlier incarnation came, and was dropped.
        #[doc(alias = "incarnation")]
        OlderBoot = "frame of an earlier boot dropped",
        /// A frame that was changed on its way was dropped.
        Garbage = "corrupt frame dropped",
        // Clusters.
        /// A cluster of one.
        One = "cluster of one",
        /// A cluster of seven.
        Seven = "cluster of seven",
        /// A majority served while one node was cut off in one direction.
        ServedOneWay = "served past a one-way cut",
        /// Majorities served while two halves could reach each other only through one node.
        ServedBridge = "served over a bridge",
    }
}

/// Situations that only a state machine reaches in which something is due at some time.
pub const TIMER_SITUATIONS: [Mark; 2] = [Mark::ReadHeld, Mark::Aged];

/// A seed had so many outages that it committed too little before they ended.
pub(crate) const STARVED: &str = "too few commits under faults";
/// A seed ended without a majority of intact voters, so only its safety was checked.
pub(crate) const STRANDED: &str = "no intact majority at the end";
/// A majority served while the other nodes were down, or behind a small MTU.
pub(crate) const SERVED_BY_MAJORITY: &str = "served by a majority";
/// A majority served while the other nodes had persistent faults.
pub(crate) const SERVED_BESIDE_SICK: &str = "served beside a sick minority";
/// A write succeeded soon after a burst of load.
pub(crate) const SERVED_AFTER_OVERLOAD: &str = "served after an overload";
/// Most of what overloaded links carried was answered.
pub(crate) const SERVED_DURING_OVERLOAD: &str = "served during an overload";
/// A write whose client had given up was refused.
pub(crate) const ABANDONED_REFUSED: &str = "abandoned write refused";
/// A replacement served while its fenced twin kept running.
pub(crate) const SERVED_BESIDE_TWIN: &str = "served beside a fenced twin";

// Situations that single profiles must reach.
pub(crate) const BOOTSTRAPPED: &str = "cluster bootstrapped";
pub(crate) const JOINED: &str = "leader asked to add a new id";
pub(crate) const JOINED_REPLACED: &str = "directory of a joined node replaced";
pub(crate) const STAYED_OUT: &str = "removed process stays out";
pub(crate) const REMOVED: &str = "removal found by asking";
pub(crate) const YIELDED: &str = "no service beside another cluster";
pub(crate) const POSTPONED: &str = "replacement waits for the interval";
pub(crate) const QUARANTINED: &str = "files quarantined";
pub(crate) const REPAIRED: &str = "damaged node emptied by a person";

pub(crate) const LENT_FROM_DISK: &str = "entries lent from disk";
pub(crate) const LENT_SLOWLY: &str = "failover by entries lent over a slow link";
pub(crate) const STUCK_IN_SNAPSHOT: &str = "data node stuck in a snapshot transfer";
pub(crate) const LOST_IN_PROMOTION: &str = "data node lost during a promotion, and removed";
pub(crate) const BUDGET_HELD: &str = "writes refused at the witness's budget";
pub(crate) const ABANDONED: &str = "writes continued without a data node";
pub(crate) const WITNESS_SKIPPED: &str = "witness skipped to a snapshot";

/// Number of seeds from which on a batch must reach every mark.
pub const MIN_SEEDS_FOR_COVERAGE: u64 = 300;

/// Minimum number of committed entries; a seed with fewer has tested nothing. Without faults every
/// client gets its answers; with them, one client may wait for seconds again and again.
pub fn min_commits(conditions: &Conditions, steps: u64) -> u64 {
    let calm = conditions.fault_every == 0
        && conditions.loss == 0
        && conditions.scenario.profile.is_none();
    steps / 1_000 * if calm { conditions.clients as u64 } else { 1 }
}

/// How often each situation came up.
pub type Coverage = Tally<Mark>;

impl Coverage {
    /// Adds the situations that a turn's decisions show; `role` is the node's role before them.
    pub fn on_decisions(&mut self, mut role: Role, decisions: &[Decision]) {
        for decision in decisions {
            match decision {
                Decision::Truncated(_) => self.add(Mark::ConflictTruncation),
                Decision::Completed(_) => self.add(Mark::LogCompleted),
                Decision::LostQuorum => self.add(Mark::LostQuorum),
                Decision::NewTerm(_) if role == Role::Leader => self.add(Mark::Deposed),
                Decision::VoteRefused(_, refusal) => self.on_refusal(*refusal),
                Decision::ElectionFailed(_) if role == Role::Candidate => {
                    self.add(Mark::FailedElection);
                }
                Decision::Probing(_) | Decision::SnapshotFailed(_) => self.add(Mark::Probing),
                Decision::NeedsSnapshot(_) => self.add(Mark::SnapshotNeeded),
                Decision::Installed(_) => self.add(Mark::SnapshotInstalled),
                Decision::NoSpace if role == Role::Leader => self.add(Mark::FullLeader),
                Decision::NoSpace => self.add(Mark::FullFollower),
                Decision::Raises(_) => self.add(Mark::LevelRaised),
                Decision::ChangedVoters(_) => self.add(Mark::VotersChanged),
                Decision::TakesChangeBack(_) => self.add(Mark::ChangeTakenBack),
                Decision::Defers(_) => self.add(Mark::Deferred),
                Decision::SlowDisk(true) => self.add(Mark::SlowDisk),
                Decision::Trusted => self.add(Mark::TakenInAgain),
                Decision::Forgetful => self.add(Mark::OlderRecognized),
                Decision::HeardAgain(_) => self.add(Mark::FalseHint),
                Decision::MadeWay(_) => self.add(Mark::MadeWay),
                Decision::Became(new, _) => {
                    if (role, *new) == (Role::Candidate, Role::Follower) {
                        self.add(Mark::CandidateFollows);
                    }
                    role = *new;
                }
                // `Outdated` cannot come up: all nodes here run the same program.
                Decision::Outdated(_)
                | Decision::NewTerm(_)
                | Decision::HandsOver(_)
                | Decision::LeadsOn(_)
                | Decision::SlowDisk(false)
                | Decision::ChangesVoters(_)
                | Decision::Snapshotted(..)
                | Decision::Unpinned(_)
                | Decision::ElectionFailed(_)
                | Decision::VoteGranted(..)
                | Decision::Suspects(_)
                | Decision::Forgot(..)
                | Decision::Lacks(..)
                | Decision::Distrusts(_)
                | Decision::Trusts(_)
                | Decision::Mismatched(..)
                | Decision::StrangerIgnored(_)
                | Decision::Impossible(..) => {}
            }
        }
    }

    fn on_refusal(&mut self, refusal: Refusal) {
        match refusal {
            Refusal::HearsLeader => self.add(Mark::LeaderHeard),
            Refusal::LogBehind => self.add(Mark::LogBehind),
            Refusal::VotedForOther => self.add(Mark::VotedForOther),
            Refusal::OldTerm | Refusal::Forgetful => {}
        }
    }
}
