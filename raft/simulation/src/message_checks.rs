//! Checks the messages between nodes: which reads they confirm, and how often a leader may send.
//! Looks only at messages, never at what a node believes.

use std::collections::{BTreeMap, VecDeque};

use messages::{
    AppendEntries, AppendOutcome, Boot, LogIndex, LogPosition, Message, RecoveringReply, Round,
    Term,
};

use crate::checks::Violation;

/// Maximum number of forwarded reads remembered.
const COPIES: usize = 512;
/// Maximum number of repeated appends in a row that end before what the follower has acknowledged.
const MOST_NEEDLESS: u32 = 10;

/// Checks the messages of one node's current run, and tracks the state that they reveal.
#[derive(Debug, Default)]
pub struct MessageChecker {
    run: u32,
    /// The newest incarnations of the other nodes, by their places.
    incarnations: BTreeMap<usize, Boot>,
    office: Option<Office>,
    /// The latest moment of the simulated time for which a quorum has confirmed that the node led.
    confirmed: u64,
    /// How far other nodes have reported its log to be committed, and shown that it agrees with theirs.
    told: LogIndex,
    /// Reads forwarded to other nodes: their numbers, and when they were sent.
    copies: VecDeque<(u64, u64)>,
    /// Messages that the present turn has taken.
    pub taken: ReceivedCounts,
}

/// The numbers of messages that a turn has received, by kind.
#[derive(Debug, Default)]
pub struct ReceivedCounts {
    /// Raft requests, by the sender's position in the cluster.
    pub requests: Vec<u32>,
    /// For each piece of the log that was read from the disk, its receiver's position.
    pub fetched: Vec<usize>,
    /// Replies to this node.
    pub replies: u32,
    /// Batches of reads, from clients and from other nodes.
    pub reads: u64,
    /// Forwarded batches that were answered with replies.
    pub copies_done: u64,
}

/// A node's leadership in one term, as its messages show it.
#[derive(Debug)]
struct Office {
    term: Term,
    /// When each heartbeat round was sent, in the simulated time.
    rounds: Vec<u64>,
    /// The send time of the newest round that each node has echoed.
    echoed: Vec<u64>,
    /// The node's clock when it became leader.
    since: u64,
    reads: u64,
    followers: Vec<Follower>,
}

/// Appends to one follower.
#[derive(Debug, Default)]
struct Follower {
    /// Whether the leader was not replicating to this node when its last turn ended.
    is_stranger: bool,
    /// Whether its last reply said that it is recovering.
    is_recovering: bool,
    matched: LogIndex,
    /// Index of the last entry sent.
    sent_to: Option<LogIndex>,
    /// Number of the appends that the follower has not refused, by their previous index.
    open: BTreeMap<LogIndex, u32>,
    /// Whether the follower has reported something new since entries were last sent again.
    news: bool,
    /// When entries were last sent again, on the leader's clock.
    repeated: u64,
    /// Number of repeated appends in a row that ended before `matched`.
    needless: u32,
}

impl MessageChecker {
    /// Records that a turn begins in this run of the node.
    pub fn begin(&mut self, run: u32, nodes: usize) {
        if self.run != run {
            *self = MessageChecker { run, ..MessageChecker::default() };
        }
        self.taken.requests.clear();
        self.taken.requests.resize(nodes, 0);
        self.taken.fetched.clear();
        self.taken.replies = 0;
        self.taken.reads = 0;
        self.taken.copies_done = 0;
    }

    /// Records a Raft message that the turn receives.
    pub fn on_received(&mut self, from: usize, term: Term, message: &Message) {
        if !message.is_reply() {
            self.taken.requests[from] += 1;
            match message {
                Message::AppendEntries(append) => {
                    self.told = self.told.max(append.commit.min(end_of(append)));
                }
                Message::Heartbeat(heartbeat) => self.told = self.told.max(heartbeat.commit),
                _ => {}
            }
            return;
        }
        self.taken.replies += 1;
        if let Message::LentEntries(lent) = message {
            let end = lent.entries.last().map_or(lent.previous, |entry| entry.position);
            self.told = self.told.max(lent.commit.min(end.index));
        }
        let Some(office) = self.office.as_mut().filter(|office| office.term == term) else {
            return;
        };
        // The leader may start over with a recovering node, and when its old directory returns.
        let follower = &mut office.followers[from];
        let is_recovering = matches!(message, Message::RecoveringReply(_));
        if std::mem::replace(&mut follower.is_recovering, is_recovering) || is_recovering {
            (follower.matched, follower.news) = (LogIndex(0), true);
        }
        let message = match message {
            // Its echo of a heartbeat confirms nothing.
            Message::RecoveringReply(RecoveringReply { reply, .. }) => match &**reply {
                Message::HeartbeatReply(_) => return,
                reply => reply,
            },
            message => message.without_generation(),
        };
        match message {
            Message::HeartbeatReply(reply) => {
                let place = (reply.round.0 as usize).wrapping_sub(1);
                if let Some(sent) = office.rounds.get(place) {
                    office.echoed[from] = office.echoed[from].max(*sent);
                }
            }
            Message::AppendEntriesReply(reply) => office.followers[from].on_reply(&reply.outcome),
            Message::SnapshotReply(reply) => {
                // Appends continue after the snapshot.
                let follower = &mut office.followers[from];
                follower.matched = follower.matched.max(reply.position.index);
                follower.news = true;
            }
            Message::PreVoteReply(_)
            | Message::RequestVoteReply(_)
            | Message::PreVote(_)
            | Message::RequestVote(_)
            | Message::AppendEntries(_)
            | Message::Heartbeat(_)
            | Message::TimeoutNow
            | Message::ReplyWithGeneration(_)
            | Message::RecoveringReply(_)
            | Message::Remind(_)
            | Message::Fenced(_)
            | Message::Trust(_)
            | Message::AskForEntries(_)
            | Message::LentEntries(_) => {}
        }
    }

    /// Records a read index request that a follower sent at the given time and in the given term.
    /// It confirms leadership just as a heartbeat reply does.
    pub fn on_read_index_request(&mut self, from: usize, term: Term, sent: u64) {
        if let Some(office) = self.office.as_mut().filter(|office| office.term == term) {
            office.echoed[from] = office.echoed[from].max(sent);
        }
    }

    /// Records a snapshot, which shows that the log is committed up to its index.
    pub fn on_snapshot(&mut self, covers: LogIndex) {
        self.told = self.told.max(covers);
    }

    /// Determines what a majority of the voters, given as a bit mask, has confirmed. Must be called
    /// once the turn has received all its messages.
    pub fn on_all_received(&mut self, place: usize, now: u64, voters: u32) {
        let Some(office) = &mut self.office else { return };
        office.echoed[place] = now;
        office.reads += self.taken.reads;
        let places = office.echoed.iter().enumerate();
        let echoed = places.filter(|(place, _)| voters >> place & 1 == 1).map(|(_, echo)| *echo);
        let agree = |moment: u64| echoed.clone().filter(|echo| *echo >= moment).count();
        let most = echoed.clone().count() / 2;
        let by_quorum = echoed.clone().filter(|echo| agree(*echo) > most).max();
        self.confirmed = self.confirmed.max(by_quorum.unwrap_or_default());
    }

    /// Records which term the node leads after a turn, if any. `waiting` is the number of requests
    /// that wait on a new leader, which may send heartbeat rounds for those that it had forwarded
    /// before.
    pub fn on_leader_term(
        &mut self,
        term: Option<Term>,
        nodes: usize,
        clock: u64,
        waiting: impl FnOnce() -> u64,
    ) {
        if self.office.as_ref().map(|office| office.term) == term {
            return;
        }
        self.office = term.map(|term| Office {
            term,
            rounds: Vec::new(),
            echoed: vec![0; nodes],
            since: clock,
            reads: waiting(),
            followers: (0..nodes).map(|_| Follower::default()).collect(),
        });
    }

    /// A frame from this incarnation of a node arrives. A new incarnation means that its old
    /// process is gone.
    pub fn on_frame(&mut self, place: usize, incarnation: Boot) {
        if self.incarnations.insert(place, incarnation).is_some_and(|known| known != incarnation) {
            self.on_lost(place);
        }
    }

    /// Records that the connection to a peer was lost. The peer may have restarted, so the leader
    /// immediately asks how far its log matches.
    pub fn on_lost(&mut self, place: usize) {
        if let Some(office) = &mut self.office {
            office.followers[place].news = true;
        }
    }

    /// Records whether the leader replicates to a peer after a turn. Replication to an added peer
    /// starts from scratch, since replies up to the end of that turn may have come too early to
    /// count.
    pub fn on_follower(&mut self, place: usize, is_follower: bool) {
        let Some(office) = &mut self.office else { return };
        if !is_follower || office.followers[place].is_stranger {
            office.followers[place] = Follower { is_stranger: !is_follower, ..Follower::default() };
        }
    }

    /// Records the read index that a leader has returned. It is valid for reads that arrived before
    /// the request was sent.
    pub fn on_read_index(&mut self, number: u64) {
        self.confirmed = self.confirmed.max(self.forwarded_at(number).unwrap_or_default());
    }

    /// Checks the answer to a read that came at `asked`, in the simulated time: a quorum must have
    /// confirmed the leader since then ("the leader ... exchanges heartbeat messages with a
    /// majority of the cluster before responding to read-only requests", paper, section 8), or at
    /// most the longest lease before.
    pub fn on_read_answered(&self, asked: u64, longest_lease: u64) -> Result<(), Violation> {
        if self.confirmed + longest_lease < asked {
            return Err(format!(
                "read: asked at {asked}, answered though a quorum was last asked at {}",
                self.confirmed
            ));
        }
        Ok(())
    }

    /// A node that does not lead commits up to "min(leaderCommit, index of last new entry)" (paper,
    /// Figure 2): later entries of its log may differ from the leader's.
    pub fn on_follower_commit(&self, from: LogIndex, to: LogIndex) -> Result<(), Violation> {
        if to > from && to > self.told {
            return Err(format!("commit: a follower commits {to}, told only up to {}", self.told));
        }
        Ok(())
    }

    /// Records that a read is forwarded to another node.
    pub fn on_read_forwarded(&mut self, number: u64, now: u64) {
        if self.copies.len() == COPIES {
            self.copies.pop_front();
        }
        self.copies.push_back((number, now));
    }

    /// When the read with this number was forwarded.
    pub fn forwarded_at(&self, number: u64) -> Option<u64> {
        let place = self.copies.binary_search_by_key(&number, |(number, _)| *number).ok()?;
        Some(self.copies[place].1)
    }

    /// Checks that a heartbeat round is due, or is for reads that wait.
    pub fn on_round(
        &mut self,
        round: Round,
        now: u64,
        clock: u64,
        heartbeat: u64,
    ) -> Result<(), Violation> {
        let Some(office) = &mut self.office else { return Ok(()) };
        if office.rounds.len() as u64 >= round.0 {
            return Ok(()); // the same round, to another follower
        }
        let due = (clock - office.since) / heartbeat + office.reads + 2;
        if round.0 <= due {
            office.rounds.resize(round.0 as usize, now); // without followers, none is sent
        } else {
            let reads = office.reads;
            return Err(format!(
                "storm: round {} where {due} were due, {reads} for reads",
                round.0
            ));
        }
        Ok(())
    }

    /// Checks an append to the follower at `to`. It must continue where the last one ended, or
    /// react to news from the follower, or come a heartbeat interval after entries were last sent
    /// again ("Silence is repaired" in docs/internals/design.md).
    pub fn on_append(
        &mut self,
        to: usize,
        append: &AppendEntries,
        clock: u64,
        heartbeat: u64,
    ) -> Result<(), Violation> {
        let Some(office) = &mut self.office else { return Ok(()) };
        let follower = &mut office.followers[to];
        let end = end_of(append);
        let goes_on = match follower.sent_to {
            None => true,
            Some(sent_to) => end > sent_to && !append.entries.is_empty(),
        };
        if follower.sent_to.is_none() {
            follower.repeated = clock;
        }
        if !goes_on {
            if !follower.news && clock < follower.repeated + heartbeat {
                let LogPosition { index, .. } = append.previous;
                return Err(format!(
                    "storm: an append behind {index} is sent again {} after the last, without news",
                    clock - follower.repeated
                ));
            }
            follower.repeated = clock;
            follower.news = false;
        }
        follower.needless =
            if !goes_on && end < follower.matched { follower.needless + 1 } else { 0 };
        if follower.needless > MOST_NEEDLESS {
            let matched = follower.matched;
            return Err(format!("stall: a follower that has {matched} is still asked for {end}"));
        }
        follower.sent_to = Some(end);
        *follower.open.entry(append.previous.index).or_default() += 1;
        Ok(())
    }
}

/// Index up to which the append shows the leader's log.
fn end_of(append: &AppendEntries) -> LogIndex {
    append.entries.last().map_or(append.previous, |entry| entry.position).index
}

impl Follower {
    fn on_reply(&mut self, outcome: &AppendOutcome) {
        match outcome {
            AppendOutcome::Matched(index) if *index > self.matched => {
                self.matched = *index;
                self.news = true;
            }
            AppendOutcome::Matched(_) => {}
            AppendOutcome::Mismatched { rejected, .. } => {
                if let Some(open @ 1..) = self.open.get_mut(rejected) {
                    *open -= 1;
                    self.news = true;
                }
            }
        }
    }
}

/// In one turn a node sends to each peer one message of a kind at most, and no more replies than it
/// got requests.
pub fn check_turn(
    said: &[SentCounts],
    taken: &ReceivedCounts,
    (frames, peers): (usize, usize),
) -> Result<(), Violation> {
    if frames > 3 * peers {
        return Err(format!("storm: {frames} frames in one turn for {peers} peers"));
    }
    for (place, said) in said.iter().enumerate() {
        let asked = taken.requests[place];
        let said_often = said.appends > 1 || said.heartbeats > 1 || said.elections > 2;
        let fetched = taken.fetched.iter().filter(|to| **to == place).count() as u32;
        if said.replies > asked
            || said.lent > asked + fetched
            || said_often
            || said.reminders > 1 + asked + taken.replies
        {
            return Err(format!("storm: asked {asked} things, one turn says {said:?}"));
        }
    }
    Ok(())
}

/// Number of messages that one turn sends to one peer, by kind.
#[derive(Clone, Copy, Debug, Default)]
pub struct SentCounts {
    replies: u32,
    appends: u32,
    heartbeats: u32,
    elections: u32,
    reminders: u32,
    lent: u32,
}

impl SentCounts {
    /// Counts a message.
    pub fn add(&mut self, message: &Message) {
        match message {
            Message::AppendEntries(_) => self.appends += 1,
            Message::Heartbeat(_) => self.heartbeats += 1,
            Message::PreVote(_) | Message::RequestVote(_) | Message::TimeoutNow => {
                self.elections += 1;
            }
            Message::PreVoteReply(_)
            | Message::RequestVoteReply(_)
            | Message::AppendEntriesReply(_)
            | Message::HeartbeatReply(_) => self.replies += 1,
            Message::ReplyWithGeneration(stamped) => self.add(&stamped.reply),
            Message::RecoveringReply(recovering) => self.add(&recovering.reply),
            // These answer replies, or go with a heartbeat.
            Message::Remind(_)
            | Message::Fenced(_)
            | Message::Trust(_)
            | Message::AskForEntries(_) => {
                self.reminders += 1;
            }
            Message::LentEntries(_) => self.lent += 1,
            // `SnapshotReply` answers the parts of a snapshot, not a request.
            Message::SnapshotReply(_) => {}
        }
    }
}
