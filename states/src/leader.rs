//! The leader: accepts proposals, replicates its log, and decides what is committed and when a read
//! can run (paper, sections 5.3, 5.4.2 and 8). Must never send entries or heartbeats outside
//! `finish`, which sees the final state of the turn.
//!
//! Its parts are `progress` (the replication to one follower), `replicate`, `commit`, `heartbeat`
//! (rounds, and stepping down without a quorum, which etcd calls CheckQuorum), `reads` (ReadIndex),
//! `members` (membership changes) and `transfer` (leadership transfer). What neither the paper nor
//! the thesis has is in `extensions`.

mod commit;
mod extensions;
mod heartbeat;
mod members;
mod progress;
mod reads;
mod replicate;
mod transfer;

use std::collections::{BTreeMap, BTreeSet};

use messages::{Level, LogIndex, LogTime, Message, NodeId, Payload, Term};

pub use self::extensions::give_way::Observations;
use self::extensions::hooks::Extensions;
use self::extensions::levels;
use self::heartbeat::Rounds;
use self::members::Changes;
use self::progress::Progress;
use self::reads::Reads;
use self::transfer::Transfer;
use crate::{Answer, Decision, Follower, Replica, RequestId, Role, State, Time, WallTime, voting};

/// Facts that only a leader needs.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Leader {
    progress: BTreeMap<NodeId, Progress>,
    /// Index of this term's first entry, which has no commands. No read runs before it is committed
    /// (paper, section 8).
    no_op: LogIndex,
    /// Log time of that entry.
    no_op_time: LogTime,
    rounds: Rounds,
    /// Nodes that asked for a pre-vote, and get a heartbeat in this turn so that they know there is
    /// a leader.
    reassured: BTreeSet<NodeId>,
    reads: Reads,
    /// Set while another node is to take the leadership over.
    transfer: Option<Box<Transfer>>,
    /// The voters to which a transfer has failed in this term, the most recent failure last.
    failed_successors: Vec<NodeId>,
    changes: Changes,
    /// Index up to which entries are committed and also durable on this node.
    settled: LogIndex,
    /// Size of the entries after `settled`, in bytes. This node must keep them in memory.
    unsettled_bytes: usize,
    /// State that the leader of plain Raft does not have.
    extensions: Extensions,
}

impl Leader {
    /// Creates the leader of a term that this node has just won. `walls` has the voters' wall
    /// clocks, and `levels` has the highest levels that their programs know.
    /// `is_successor` says that the leader of the term before has asked this node to lead.
    pub(crate) fn elected(
        replica: &mut Replica,
        walls: &BTreeMap<NodeId, WallTime>,
        levels: &BTreeMap<NodeId, Level>,
        is_successor: bool,
    ) -> Leader {
        replica.decide(Decision::Became(Role::Leader, replica.term()));
        let extensions = Extensions::on_elected(replica, walls, is_successor);
        let next = replica.log.last().index.next();
        // "reinitialized after election ... initialized to leader last log index + 1" (Figure 2).
        let new = |peer| (peer, Progress::new(next, levels.get(&peer).copied(), replica.now));
        let progress = replica.followers().into_iter().map(new).collect();
        let settled = commit::settled(replica);
        let mut leader = Leader {
            progress,
            no_op: next,
            no_op_time: LogTime(0),
            rounds: Rounds::start(replica.now),
            reassured: BTreeSet::new(),
            reads: Reads::default(),
            transfer: None,
            failed_successors: Vec::new(),
            changes: Changes::default(),
            settled,
            unsettled_bytes: commit::bytes_after(replica, settled),
            extensions,
        };
        // "having each leader commit a blank no-op entry into the log at the start of its term"
        // (paper, section 8).
        leader.append(replica, levels::first_payload(replica));
        leader.no_op_time = replica.log.last_time();
        leader.compare_clocks(replica); // a provisional time must precede the term's first TTL
        leader
    }

    pub(crate) fn deadline(&self) -> Time {
        let others = [self.extensions.deadline(), self.reads.deadline()];
        others.into_iter().flatten().fold(self.rounds.deadline(), Time::min)
    }

    /// Returns the index up to which this follower's log is known to match.
    pub(crate) fn matched(&self, follower: NodeId) -> Option<LogIndex> {
        self.progress.get(&follower).map(Progress::matched)
    }

    /// Returns whether this follower's replies count in quorums.
    pub(crate) fn counts(&self, follower: NodeId) -> Option<bool> {
        self.progress.get(&follower).map(Progress::counts)
    }

    /// Returns whether this follower waits for a snapshot.
    pub(crate) fn needs_snapshot(&self, follower: NodeId) -> bool {
        self.progress.get(&follower).is_some_and(Progress::needs_snapshot)
    }

    /// Returns the size of the entries that are uncommitted or not yet durable on this node, in
    /// bytes.
    pub(crate) fn unsettled_bytes(&self) -> usize {
        self.unsettled_bytes
    }

    /// Returns the number of appends in flight to this follower, and their size in bytes.
    pub(crate) fn in_flight(&self, follower: NodeId) -> Option<(usize, usize)> {
        self.progress.get(&follower).map(Progress::in_flight)
    }

    pub(crate) fn on_message(
        mut self,
        replica: &mut Replica,
        from: NodeId,
        message: Message,
    ) -> State {
        match message {
            Message::PreVote(request) => {
                if !voting::answer_pre_vote(replica, from, request) {
                    self.reassure(from);
                }
            }
            Message::RequestVote(request) => {
                voting::answer_request_vote(replica, from, request); // refuses: voted for itself
            }
            Message::AppendEntries(_)
            | Message::Heartbeat(_)
            | Message::TimeoutNow
            | Message::Remind(_)
            | Message::Fenced(_)
            | Message::Trust(_) => {
                replica.decide(Decision::Impossible(from, "two leaders in one term"));
            }
            Message::AppendEntriesReply(_)
            | Message::HeartbeatReply(_)
            | Message::SnapshotReply(_) => {
                if self.believes(replica, from, &message) {
                    self.on_reply(replica, from, &message);
                }
            }
            Message::Recovering(marked) => {
                if self.on_recovering(replica, from, &marked) {
                    self.on_reply(replica, from, &marked.reply);
                }
            }
            // Votes that arrived after the election was won, and entries that are not needed any
            // more. A node that lacks some gets them by appends.
            Message::PreVoteReply(_)
            | Message::Stamped(_)
            | Message::RequestVoteReply(_)
            | Message::AskForEntries(_)
            | Message::LentEntries(_) => {}
        }
        State::Leader(self)
    }

    /// Handles the deadline. A round is due, which `finish` sends, or entries may be committed
    /// again, or no quorum has answered for too long.
    pub(crate) fn on_timeout(mut self, replica: &mut Replica) -> State {
        if !self.hears_quorum(replica) {
            // Perhaps only the next voters are silent, of a change that can still be taken back.
            self.roll_back(replica);
            self.count_echoes(replica);
        }
        if self.hears_quorum(replica) {
            return self.give_way_if_stalled(replica);
        }
        // "a leader steps down if an election timeout elapses without a successful round of
        // heartbeats to a majority of its cluster" (thesis, section 6.2).
        replica.decide(Decision::LostQuorum);
        State::Follower(self.into_follower(replica))
    }

    pub(crate) fn on_propose(
        &mut self,
        replica: &mut Replica,
        id: RequestId,
        leader_term: Option<Term>,
        payload: Payload,
    ) {
        let answer = if leader_term.is_some_and(|term| term != replica.term()) {
            Answer::NotLeader
        } else if let Some(refusal) = self.refusal(replica, &payload) {
            refusal
        } else {
            Answer::Appended(self.append(replica, payload))
        };
        replica.answer(id, answer);
    }

    /// Returns why an entry with this payload cannot be appended now; `None` if it can.
    fn refusal(&self, replica: &Replica, payload: &Payload) -> Option<Answer> {
        if self.has_asked_successor() {
            return Some(Answer::NotLeader); // the successor would not have the whole log
        }
        if let Some(refusal) = self.check_proposal(replica, payload) {
            return Some(refusal);
        }
        // The cluster needs these few entries in order to recover, so the limit must not block them.
        let is_exempt =
            matches!(payload, Payload::Members(_) | Payload::Roles(_) | Payload::Fence { .. });
        let busy = !is_exempt
            && self.unsettled_bytes > 0
            && self.unsettled_bytes + payload.size() > replica.config.uncommitted_bytes;
        busy.then_some(Answer::Busy)
    }

    pub(crate) fn on_read(&mut self, id: RequestId) {
        self.reads.wait(id);
    }

    /// Handles a lost connection to a follower. Messages in flight may be lost, too.
    pub(crate) fn on_peer_lost(&mut self, replica: &mut Replica, peer: NodeId) {
        self.rounds.on_lost(peer, replica.now);
        if let Some(progress) = self.progress.get_mut(&peer)
            && progress.on_lost(replica.now)
        {
            replica.decide(Decision::Probing(peer));
        }
    }

    /// Ends the turn: commits first, then handles reads and heartbeats, then the members, then
    /// sends entries. Reads are confirmed twice: before the heartbeats, so that waiting reads can
    /// start a round, and after them, because a sole voter confirms that round by itself. The
    /// `before_` and `after_` steps belong to extensions, and do nothing in plain Raft.
    pub(crate) fn finish(&mut self, replica: &mut Replica) {
        self.before_commit(replica);
        self.advance_commit(replica);
        self.settle_entries(replica);
        self.after_commit(replica);
        self.confirm_reads(replica);
        self.beat(replica);
        self.confirm_reads(replica);
        self.after_heartbeats(replica);
        self.advance_members(replica);
        self.replicate(replica);
        self.advance_transfer(replica);
        self.compact(replica);
    }

    /// Steps down. Clients can send the waiting reads to another node.
    pub(crate) fn into_follower(self, replica: &mut Replica) -> Follower {
        self.on_step_down(replica);
        for id in self.reads.into_requests() {
            replica.answer(id, Answer::NotLeader);
        }
        Follower::new(replica)
    }

    fn append(&mut self, replica: &mut Replica, payload: Payload) -> messages::LogPosition {
        let time = self.extensions.clock.read(replica.now, replica.wall);
        let position = replica.append(time, payload);
        self.extensions.clock.on_level(replica.log.level());
        let entry = replica.log.entry(position.index).expect("the entry just appended");
        self.unsettled_bytes += entry.size();
        position
    }
}
