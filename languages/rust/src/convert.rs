//! The messages of `languages/raft.proto`, and those of this program that say the same. What only
//! this program's nodes tell each other, such as levels and clocks, is left out.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use messages::{
    AppendEntries, AppendEntriesReply, AppendOutcome, Entry, Heartbeat, HeartbeatReply, Item,
    Level, LogIndex, LogPosition, LogTime, Message, Payload, PreVote, PreVoteReply, RequestVote,
    RequestVoteReply, Round, SnapshotReply, Term,
};
use prost::Message as _;
use servers::os::clock;

use crate::proto::peer_message::Kind;
use crate::proto::{self, Command, PeerMessage};

/// An entry has an operation that this program does not know. To skip it would make this node's
/// machine differ from the others'.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnknownOperation(pub LogIndex);

impl fmt::Display for UnknownOperation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "entry {} has an operation that this program does not know: upgrade it", self.0)
    }
}

/// Returns a message of the rules as the protocol has it.
pub fn to_proto(term: Term, message: Message) -> PeerMessage {
    let kind = match message {
        Message::PreVote(PreVote { proposed, last, round }) => Kind::PreVote(proto::PreVote {
            proposed_term: proposed.0,
            last_index: last.index.0,
            last_term: last.term.0,
            round: round.0,
        }),
        Message::PreVoteReply(PreVoteReply { proposed, granted, round }) => {
            let (proposed_term, round) = (proposed.0, round.0);
            Kind::PreVoteReply(proto::PreVoteReply { proposed_term, round, granted })
        }
        Message::RequestVote(RequestVote { last, .. }) => {
            let (last_index, last_term) = (last.index.0, last.term.0);
            Kind::RequestVote(proto::RequestVote { last_index, last_term })
        }
        Message::RequestVoteReply(RequestVoteReply { request_term, granted, .. }) => {
            let request_term = request_term.0;
            Kind::RequestVoteReply(proto::RequestVoteReply { request_term, granted })
        }
        Message::AppendEntries(AppendEntries { previous, entries, commit }) => {
            Kind::AppendEntries(proto::AppendEntries {
                previous_index: previous.index.0,
                previous_term: previous.term.0,
                entries: entries.into_iter().map(entry_to_proto).collect(),
                commit: commit.0,
            })
        }
        Message::AppendEntriesReply(AppendEntriesReply { outcome }) => {
            Kind::AppendEntriesReply(match outcome {
                AppendOutcome::Matched(index) => proto::AppendEntriesReply {
                    matched: true,
                    index: index.0,
                    ..proto::AppendEntriesReply::default()
                },
                AppendOutcome::Mismatched { rejected, try_at } => proto::AppendEntriesReply {
                    matched: false,
                    index: rejected.0,
                    try_index: try_at.index.0,
                    try_term: try_at.term.0,
                },
            })
        }
        Message::Heartbeat(Heartbeat { round, commit, .. }) => {
            Kind::Heartbeat(proto::Heartbeat { round: round.0, commit: commit.0 })
        }
        Message::HeartbeatReply(HeartbeatReply { round, .. }) => {
            Kind::HeartbeatReply(proto::HeartbeatReply { round: round.0 })
        }
        Message::SnapshotReply(SnapshotReply { position }) => {
            Kind::SnapshotReply(proto::SnapshotReply { index: position.index.0 })
        }
        // `TimeoutNow` and `Remind` go only to nodes that report a level, which nobody does here.
        // The others are of and for nodes whose directory was made anew, which these do not tell,
        // or for logs of a higher level.
        Message::TimeoutNow
        | Message::ReplyWithGeneration(_)
        | Message::RecoveringReply(_)
        | Message::Remind(_)
        | Message::Fenced(_)
        | Message::Trust(_)
        | Message::AskForEntries(_)
        | Message::LentEntries(_) => {
            return PeerMessage { term: term.0, kind: None };
        }
    };
    PeerMessage { term: term.0, kind: Some(kind) }
}

fn entry_to_proto(entry: Entry) -> proto::Entry {
    let commands = match &entry.payload {
        Payload::NoOp
        | Payload::RaiseLevel(_)
        | Payload::WallClock(_)
        | Payload::Members(_)
        | Payload::Roles(_)
        | Payload::Fence { .. } => Vec::new(),
        Payload::Batch(items) => items.iter().filter_map(Item::command).map(decoded).collect(),
    };
    let LogPosition { index, term } = entry.position;
    proto::Entry { index: index.0, term: term.0, time: entry.time.0, commands }
}

fn decoded(command: &Bytes) -> Command {
    Command::decode(command.clone()).expect("a node only appends commands")
}

/// Returns a message of the protocol as the rules have it, or `None` if it is not for the rules.
///
/// # Errors
/// If an entry has an unknown operation.
pub fn from_proto(message: PeerMessage) -> Result<Option<Message>, UnknownOperation> {
    let Some(kind) = message.kind else { return Ok(None) };
    let wall = clock::wall().0;
    Ok(Some(match kind {
        Kind::PreVote(it) => Message::PreVote(PreVote {
            proposed: Term(it.proposed_term),
            last: position(it.last_index, it.last_term),
            round: Round(it.round),
        }),
        Kind::PreVoteReply(it) => Message::PreVoteReply(PreVoteReply {
            proposed: Term(it.proposed_term),
            granted: it.granted,
            round: Round(it.round),
        }),
        Kind::RequestVote(it) => Message::RequestVote(RequestVote {
            last: position(it.last_index, it.last_term),
            is_transfer: false,
        }),
        Kind::RequestVoteReply(it) => Message::RequestVoteReply(RequestVoteReply {
            request_term: Term(it.request_term),
            granted: it.granted,
            wall_clock: wall,
            max_feature_level: Level::FIRST,
            candidate_last_position: LogPosition::ZERO,
        }),
        Kind::AppendEntries(it) => Message::AppendEntries(AppendEntries {
            previous: position(it.previous_index, it.previous_term),
            entries: it.entries.into_iter().map(entry_from_proto).collect::<Result<_, _>>()?,
            commit: LogIndex(it.commit),
        }),
        Kind::AppendEntriesReply(it) => {
            let outcome = match it.matched {
                true => AppendOutcome::Matched(LogIndex(it.index)),
                false => AppendOutcome::Mismatched {
                    rejected: LogIndex(it.index),
                    try_at: position(it.try_index, it.try_term),
                },
            };
            Message::AppendEntriesReply(AppendEntriesReply { outcome })
        }
        Kind::Heartbeat(it) => {
            Message::Heartbeat(Heartbeat::new(Round(it.round), LogIndex(it.commit)))
        }
        Kind::HeartbeatReply(it) => Message::HeartbeatReply(HeartbeatReply {
            max_feature_level: Level::FIRST,
            wall_clock: wall,
            ..HeartbeatReply::new(Round(it.round), false)
        }),
        Kind::Hello(_) | Kind::Digest(_) | Kind::Snapshot(_) | Kind::SnapshotReply(_) => {
            return Ok(None);
        }
    }))
}

fn entry_from_proto(entry: proto::Entry) -> Result<Entry, UnknownOperation> {
    let proto::Entry { index, term, time, commands } = entry;
    if commands.iter().any(|command| command.operation.is_none()) {
        return Err(UnknownOperation(LogIndex(index)));
    }
    let items: Arc<[Item]> =
        commands.iter().map(|it| Item::Command(it.encode_to_vec().into())).collect();
    let payload = if items.is_empty() { Payload::NoOp } else { Payload::Batch(items) };
    Ok(Entry { position: position(index, term), time: LogTime(time), payload })
}

fn position(index: u64, term: u64) -> LogPosition {
    LogPosition { term: Term(term), index: LogIndex(index) }
}
