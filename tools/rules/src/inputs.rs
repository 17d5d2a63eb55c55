//! Constructors of inputs from plain numbers, like `vote_reply(2, 3, 3, true)` for a vote of node 2
//! in term 3. They allow everything, since tests also need messages that no honest node sends.

use bytes::Bytes;
use messages::{
    AppendEntries, AppendEntriesReply, AppendOutcome, Entry, Heartbeat, HeartbeatReply, Item,
    Level, LogIndex, LogPosition, LogTime, Membership, Message, NodeId, Payload, PreVote,
    PreVoteReply, RequestVote, RequestVoteReply, Round, SnapshotMeta, SnapshotReply, Term,
};
use states::Input;

/// The log position with this index and term, written `5@3` in traces.
pub fn at(index: u64, term: u64) -> LogPosition {
    LogPosition::new(index, term)
}

/// Any message.
pub fn message(from: u64, term: u64, message: Message) -> Input {
    Input::Message { from: NodeId(from), term: Term(term), message }
}

/// An entry with one small command, at this position and log time.
pub fn entry(position: LogPosition, time: u64) -> Entry {
    let command = Bytes::from(format!("{position}"));
    let payload = Payload::Batch([Item::Command(command)].into());
    Entry { position, time: LogTime(time), payload }
}

/// AppendEntries with one entry for each of `terms`, after `previous`; all have log time 1.
pub fn append(from: u64, term: u64, previous: LogPosition, terms: &[u64], commit: u64) -> Input {
    let first = previous.index.0 + 1;
    let entries = (first..).zip(terms).map(|(index, term)| entry(at(index, *term), 1)).collect();
    append_entries(from, term, previous, entries, commit)
}

/// AppendEntries with any entries.
pub fn append_entries(
    from: u64,
    term: u64,
    previous: LogPosition,
    entries: Vec<Entry>,
    commit: u64,
) -> Input {
    let request = AppendEntries { previous, entries, commit: LogIndex(commit) };
    message(from, term, Message::AppendEntries(request))
}

/// A heartbeat.
pub fn heartbeat(from: u64, term: u64, round: u64, commit: u64) -> Input {
    let heartbeat = Heartbeat::new(Round(round), LogIndex(commit));
    message(from, term, Message::Heartbeat(heartbeat))
}

/// A request for a vote in `term`.
pub fn request_vote(from: u64, term: u64, last: LogPosition) -> Input {
    request_vote_at(from, term, last, false)
}

/// A request for a vote, perhaps of a candidate that the leader has asked to stand.
pub fn request_vote_at(from: u64, term: u64, last: LogPosition, is_transfer: bool) -> Input {
    message(from, term, Message::RequestVote(RequestVote { last, is_transfer }))
}

/// A leader's request to stand for election at once.
pub fn timeout_now(from: u64, term: u64) -> Input {
    message(from, term, Message::TimeoutNow)
}

/// A pre-vote request: would the receiver vote for the sender in the term after `term`?
pub fn pre_vote(from: u64, term: u64, last: LogPosition) -> Input {
    pre_vote_in(from, term, last, 0)
}

/// A pre-vote request that follows a hint that the leader is gone; `round` identifies the attempt.
pub fn pre_vote_in(from: u64, term: u64, last: LogPosition, round: u64) -> Input {
    let question = PreVote { proposed: Term(term + 1), last, round: Round(round) };
    message(from, term, Message::PreVote(question))
}

/// A voter's reply to the vote request of term `answers`; its wall clock shows zero.
pub fn vote_reply(from: u64, term: u64, answers: u64, granted: bool) -> Input {
    vote_reply_at(from, term, answers, granted, Level::NEWEST)
}

/// Like [`vote_reply`], from a program whose newest level is `level`.
pub fn vote_reply_at(from: u64, term: u64, answers: u64, granted: bool, level: Level) -> Input {
    let reply = RequestVoteReply {
        request_term: Term(answers),
        granted,
        wall_clock: 0,
        max_feature_level: level,
        candidate_last_position: LogPosition::ZERO,
    };
    message(from, term, Message::RequestVoteReply(reply))
}

/// A reply to a pre-vote request that proposed the term `proposed`.
pub fn pre_vote_reply(from: u64, term: u64, proposed: u64, granted: bool) -> Input {
    pre_vote_reply_in(from, term, proposed, granted, 0)
}

/// A reply to a pre-vote request made by [`pre_vote_in`] in this round.
pub fn pre_vote_reply_in(from: u64, term: u64, proposed: u64, granted: bool, round: u64) -> Input {
    let reply = PreVoteReply { proposed: Term(proposed), granted, round: Round(round) };
    message(from, term, Message::PreVoteReply(reply))
}

/// A follower acknowledges that its log equals the leader's up to `index`, durably.
pub fn matched(from: u64, term: u64, index: u64) -> Input {
    let outcome = AppendOutcome::Matched(LogIndex(index));
    message(from, term, Message::AppendEntriesReply(AppendEntriesReply { outcome }))
}

/// A follower refuses an append because it lacks the entry before it, at `rejected`; `try_at` is
/// the position that the leader should try next.
pub fn mismatched(from: u64, term: u64, rejected: u64, try_at: LogPosition) -> Input {
    let outcome = AppendOutcome::Mismatched { rejected: LogIndex(rejected), try_at };
    message(from, term, Message::AppendEntriesReply(AppendEntriesReply { outcome }))
}

/// The description of a snapshot up to `position`, made at this log time, with the voters n1 to
/// n`voters`.
pub fn snapshot(position: LogPosition, time: u64, voters: u64) -> SnapshotMeta {
    let membership = Membership::of((1..=voters).map(NodeId)).into();
    SnapshotMeta {
        position,
        time: LogTime(time),
        membership,
        level: Level::FIRST,
        wall: 0,
        fences: Vec::new(),
        roles: Default::default(),
    }
}

/// A part of a leader's snapshot arrived; `complete` if all of it is there.
pub fn part(from: u64, term: u64, meta: SnapshotMeta, complete: bool) -> Input {
    Input::SnapshotPart { from: NodeId(from), term: Term(term), meta, complete }
}

/// A follower reports that it holds everything up to `position` and needs no snapshot of that.
pub fn snapshotted(from: u64, term: u64, position: LogPosition) -> Input {
    message(from, term, Message::SnapshotReply(SnapshotReply { position }))
}

/// The reply to a heartbeat, which echoes its round.
pub fn echo(from: u64, term: u64, round: u64) -> Input {
    echo_at(from, term, round, Level::NEWEST)
}

/// Like [`echo`], from a program whose newest level is `level`.
pub fn echo_at(from: u64, term: u64, round: u64, level: Level) -> Input {
    let reply =
        HeartbeatReply { max_feature_level: level, ..HeartbeatReply::new(Round(round), false) };
    message(from, term, Message::HeartbeatReply(reply))
}
