//! The one rule by which a leader gives way: it cannot serve writes, and the other voters could.
//!
//! Heartbeats prevent elections, and they need neither a disk nor large packets. So a leader has to
//! notice by itself that it is in the way. It does not diagnose its own fault. Instead, it asks of
//! each other voter whether that voter is to blame. A voter that answers and has not stored the next
//! entry is to blame, whether it is busy, distant, slow or full: no other leader would do better. If
//! the remaining voters are a quorum without the leader, the fault must be the leader's.
//!
//! The leader then tries to transfer leadership. If that is impossible or fails, it steps down and
//! lets the others stand first. Without such a quorum it stays, because it can still answer reads.

use messages::{LogIndex, NodeId};

use crate::leader::Leader;
use crate::leader::progress::Progress;
use crate::{Answer, Decision, Micros, Replica, Space, State, Time, quorum};

/// Number of election timeouts for which a leader waits for progress before it gives way.
const PATIENCE: u64 = 4;
/// Number of election timeouts for which the former leader lets the others go first. Several nodes
/// may have the same fault, and each needs seconds to find that out.
const YIELD: u64 = 200;
/// Number of election timeouts by which the former leader puts off its elections meanwhile. It
/// doubles with each further failure: the others may have failed once too, and have slower clocks.
const FIRST_DELAY: u64 = 4;
/// Upper limit of that number.
const LONGEST_DELAY: u64 = 32;

/// What a leader's server knows about the other voters from messages that the rules do not see.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Observations {
    /// The voters that stand for no election, because their data is wrong or suspect.
    pub cannot_lead: Vec<NodeId>,
    /// The voters that are running, but do not answer this leader's heartbeats.
    pub cut_off: Vec<NodeId>,
    /// The follower to which a snapshot is getting through.
    pub receiving_snapshot: Option<NodeId>,
}

/// What a leader remembers in order to decide whether it gives way.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(in crate::leader) struct GiveWay {
    pub observations: Observations,
    /// An entry that a follower has stored before this node, and how long that follower took.
    follower_latency: Option<(LogIndex, Micros)>,
    stall: Option<Stall>,
}

/// A period in which this leader makes no progress, and no other voter is to blame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Stall {
    /// The entry that the leader waits for.
    entry: LogIndex,
    since: Time,
    /// When the rule was last applied.
    checked_at: Time,
    /// Once the leader has decided to give way, the time until which a transfer may succeed.
    steps_down_at: Option<Time>,
}

/// The reason why a leader does not serve writes at the moment.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Obstacle {
    /// The server has found wrong data, or another reason to stand back.
    StandsBack,
    FullDisk,
    /// An entry is not committed yet, or not yet on this node's disk. That is normal for a while.
    PendingEntry,
    /// The witness's budget is used up.
    WitnessBudget,
}

/// How much evidence it takes to believe that entries are lost on the way to a follower.
#[derive(Clone, Copy)]
enum Evidence {
    OneLoss,
    PersistentLosses,
}

impl Leader {
    pub(crate) fn observe(&mut self, observations: Observations) {
        self.extensions.give_way.observations = observations;
    }

    /// Applies the rule, once in each heartbeat interval. The leader must hear a quorum.
    pub(in crate::leader) fn give_way_if_stalled(mut self, replica: &mut Replica) -> State {
        let entry = replica.commit_index.next().max(self.no_op).min(replica.log.last().index);
        self.excuse_losses(replica);
        self.measure_follower_latency(replica, entry);
        let is_avoidable =
            |it: &Obstacle| self.others_could_serve(replica, *it, entry, Evidence::OneLoss);
        let Some(obstacle) = self.obstacle(replica, entry).filter(is_avoidable) else {
            self.extensions.give_way.stall = None;
            return State::Leader(self);
        };
        let new = Stall { entry, since: replica.now, checked_at: replica.now, steps_down_at: None };
        let mut stall =
            self.extensions.give_way.stall.filter(|stall| stall.entry == entry).unwrap_or(new);
        if stall.steps_down_at.is_none()
            && replica.now >= stall.since + self.patience(replica, obstacle)
            && self.others_could_serve(replica, obstacle, entry, Evidence::PersistentLosses)
            && !self.may_still_roll_back(replica)
        {
            if obstacle == Obstacle::FullDisk {
                replica.decide(Decision::NoSpace);
            }
            let is_transferring =
                replica.peers().into_iter().any(|peer| self.can_take_over(replica, peer, entry))
                    && matches!(self.on_transfer(replica, None), Answer::Transferring(_));
            let wait = if is_transferring { replica.config.election } else { Micros(0) };
            stall.steps_down_at = Some(replica.now + wait);
        }
        if stall.steps_down_at.is_some_and(|at| replica.now >= at) {
            self.roll_back(replica); // a change that has just become overdue
            return self.yield_to_others(replica);
        }
        self.extensions.give_way.stall = Some(Stall { checked_at: replica.now, ..stall });
        State::Leader(self)
    }

    fn obstacle(&self, replica: &Replica, entry: LogIndex) -> Option<Obstacle> {
        // The commit index only follows at the end of the turn, or when an earlier lease has ended.
        let has_stored = |voter| match self.progress.get(&voter) {
            // Another leader would start its snapshot over, and might give way before the end, too.
            Some(_) if self.extensions.give_way.observations.receiving_snapshot == Some(voter) => {
                true
            }
            Some(progress) => progress.acknowledged() >= entry,
            None => voter == replica.id,
        };
        let is_stored =
            replica.commit_index >= entry || quorum::agrees(replica.membership(), has_stored);
        if replica.fitness.stands_back {
            Some(Obstacle::StandsBack)
        } else if replica.fitness.space != Space::Enough {
            Some(Obstacle::FullDisk)
        } else if !is_stored || replica.log.durable() < entry {
            Some(Obstacle::PendingEntry)
        } else {
            (!replica.witness.awaited.is_empty()).then_some(Obstacle::WitnessBudget)
        }
    }

    /// Returns how long the leader waits for an obstacle to pass. If all disks are equally slow, the
    /// leader's own may need twice as long as a follower's, because another sync was under way.
    fn patience(&self, replica: &Replica, obstacle: Obstacle) -> Micros {
        match obstacle {
            Obstacle::StandsBack | Obstacle::FullDisk => Micros(0),
            Obstacle::PendingEntry | Obstacle::WitnessBudget => {
                let latency =
                    self.extensions.give_way.follower_latency.map_or(0, |(_, latency)| latency.0);
                Micros(PATIENCE * replica.config.election.0 + 2 * latency)
            }
        }
    }

    /// Records how long the first follower took to store an entry that this node's disk still lacks.
    fn measure_follower_latency(&mut self, replica: &Replica, entry: LogIndex) {
        self.extensions.give_way.follower_latency.take_if(|(measured, _)| *measured != entry);
        let has_stored = |(node, progress): (&NodeId, &Progress)| {
            progress.acknowledged() >= entry && self.is_answering(replica, *node)
        };
        if replica.log.durable() < entry && self.progress.iter().any(has_stored) {
            let appended = replica.log.time_at(entry).unwrap_or_default();
            let age = Micros(self.log_time(replica).0.saturating_sub(appended.0));
            self.extensions.give_way.follower_latency.get_or_insert((entry, age));
        }
    }

    /// Returns whether the cluster would be better off under another leader.
    fn others_could_serve(
        &self,
        replica: &Replica,
        obstacle: Obstacle,
        entry: LogIndex,
        evidence: Evidence,
    ) -> bool {
        let is_unfit = matches!(obstacle, Obstacle::StandsBack | Obstacle::FullDisk);
        // Only a current echo shows that the other disk has not filled up at the same moment.
        let is_fit = |peer| {
            self.can_take_over(replica, peer, replica.log.last().index)
                && self.progress[&peer].echoed() >= self.rounds.confirmed()
        };
        if is_unfit && replica.peers().into_iter().any(is_fit) {
            return true;
        }
        let helps = |voter| match obstacle {
            // A node with wrong data still stores entries.
            Obstacle::StandsBack if voter == replica.id => true,
            // Only data nodes can free the budget.
            Obstacle::WitnessBudget if self.is_witness(replica, voter) => false,
            Obstacle::StandsBack
            | Obstacle::FullDisk
            | Obstacle::PendingEntry
            | Obstacle::WitnessBudget => self.is_blameless(replica, voter, entry, evidence),
        };
        // Until an abandonment is committed, the witness keeps the entries that the node needs.
        let abandoned = &replica.log.roles_at(replica.commit_index).abandoned;
        let could_win = |voter: NodeId| {
            helps(voter) && self.stands_for_election(replica, voter) && !abandoned.contains(&voter)
        };
        quorum::agrees(replica.membership(), helps) && replica.peers().into_iter().any(could_win)
    }

    /// Returns whether another voter has stored the entry, or lacks it for a reason that may lie with
    /// this leader: the leader does not reach the voter, its entries get lost on the way, or it has to
    /// read earlier ones from its own stalled disk first.
    fn is_blameless(
        &self,
        replica: &Replica,
        voter: NodeId,
        entry: LogIndex,
        evidence: Evidence,
    ) -> bool {
        let Some(progress) = self.progress.get(&voter).filter(|it| it.counts()) else {
            return false;
        };
        if !self.is_answering(replica, voter) {
            return self.extensions.give_way.observations.cut_off.contains(&voter);
        }
        let loses_entries = match evidence {
            Evidence::OneLoss => progress.losses.has_any(),
            Evidence::PersistentLosses => {
                let checked_at =
                    self.extensions.give_way.stall.map_or(replica.now, |stall| stall.checked_at);
                progress.losses.are_persistent(replica)
                    && self.has_recent_persistent_loss(replica, checked_at)
            }
        };
        let awaits_own_disk = progress.awaits_leaders_disk() && replica.log.durable() < entry;
        !progress.is_full()
            && (progress.acknowledged() >= entry || loses_entries || awaits_own_disk)
    }

    /// Returns whether a voter could lead, and has the log up to `index`.
    fn can_take_over(&self, replica: &Replica, voter: NodeId, index: LogIndex) -> bool {
        self.could_lead(replica, voter) && self.matched(voter) >= Some(index)
    }

    /// Steps down, and puts this node's next elections off. Its log may be the longest, in which case
    /// it would win every election that it starts in time.
    fn yield_to_others(self, replica: &mut Replica) -> State {
        replica.decide(Decision::LostQuorum);
        replica.fitness.yield_delay = match replica.yields(replica.now) {
            true => (2 * replica.fitness.yield_delay).min(LONGEST_DELAY),
            false => FIRST_DELAY,
        };
        replica.fitness.yields_until = replica.now + Micros(YIELD * replica.config.election.0);
        State::Follower(self.into_follower(replica))
    }
}
