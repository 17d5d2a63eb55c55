//! Messages that a hostile peer may send: of every kind, with numbers that an honest peer would
//! use, numbers near them, and the ends of their range.

use std::sync::Arc;

use bytes::Bytes;
use messages::{
    AppendEntries, AppendEntriesReply, AppendOutcome, BatchOrigin, Boot, CommandNumber, Content,
    Entry, Envelope, Forward, ForwardOutcome, ForwardReply, ForwardReplyAck, ForwardReplyPart,
    GroupId, HandshakeReply, HandshakeRequest, Heartbeat, HeartbeatReply, Item, LentEntries, Level,
    LogIndex, LogPosition, LogTime, Membership, Message, NodeId, NotAppended, Operation, Payload,
    PreVote, PreVoteReply, RecoveringReply, ReplyWithGeneration, RequestVote, RequestVoteReply,
    Round, SessionId, SnapshotMeta, SnapshotPart, SnapshotPartReply, SnapshotReply, Term,
    TermStart, Trust, WitnessDiskBudget, WrongClock, wire,
};

use super::Choices;

/// The numbers that an honest peer would use in its next message.
#[derive(Clone, Copy, Debug, Default)]
pub struct Near {
    /// The receiver's term.
    pub term: u64,
    /// The last position in its log.
    pub last: LogPosition,
    /// Its last committed entry.
    pub commit: LogPosition,
    /// The entry before `commit`.
    pub before: LogPosition,
    /// Whether it leads. A leader mostly gets replies, other nodes mostly get requests.
    pub leads: bool,
    /// The newest heartbeat round that it sent.
    pub round: u64,
    /// The number of the newest batch that it forwarded.
    pub copy: u64,
    /// The log time of its last entry.
    pub time: u64,
    /// The number of bytes that it has of the snapshot it receives.
    pub wanted: u64,
}

/// A number: `near`, one close to it, or one at the end of the range.
pub fn number(choices: &mut Choices, near: u64) -> u64 {
    match choices.below(16) {
        0..=7 => near,
        8 | 9 => near.saturating_add(1),
        10 => near.saturating_sub(1),
        11 => near.saturating_add(2 + u64::from(choices.byte())),
        12 => 0,
        13 => u64::MAX - u64::from(choices.byte() % 3),
        14 => near.saturating_add(1 << (choices.byte() % 64)),
        _ => choices.number(),
    }
}

/// An envelope of any kind.
pub fn envelope(choices: &mut Choices, near: &Near) -> Envelope {
    let group = if choices.one_in(24) { GroupId(number(choices, 1)) } else { GroupId(0) };
    let content = match choices.below(16) {
        0 => Content::Forward(forward(choices, near)),
        1 => answer_to_forward(forward_reply(choices, near)),
        8 => Content::SnapshotPart(snapshot_part(choices, near)),
        9 => Content::SnapshotPartReply(SnapshotPartReply {
            position: position(choices, near.last),
            next_offset: number(choices, near.wanted),
        }),
        10 => Content::HandshakeRequest(HandshakeRequest {
            recent_incarnations: vec![Boot(number(choices, 1 << 32))],
            incarnations_recovered_before: Boot(number(choices, 0)),
            directory_generation: position(choices, near.last).index,
            sender_addresses: vec!["host:1".repeat(number(choices, 1) as usize % 64); 3],
            members_version: number(choices, 0),
            has_not_heard_from_receiver: choices.one_in(2),
        }),
        11 if choices.one_in(2) => Content::DurableCommitPosition(position(choices, near.last)),
        11 => Content::HandshakeReply(HandshakeReply {
            receiver_incarnation: Boot(number(choices, 0)),
            incarnation_unknown_to_receiver: Boot(number(choices, 0)),
            no_later_incarnation_in_quorum: number(choices, 0) == 1,
            min_generation_to_supersede: LogIndex(number(choices, 0)),
            receiver_last_counted_generation: position(choices, near.last).index,
            receiver_durable_commit: position(choices, near.last),
        }),
        _ => {
            let term = if choices.one_in(3) { number(choices, near.term) } else { near.term };
            let term = Term(term);
            Content::Raft { term, message: message(choices, near, term) }
        }
    };
    Envelope { group, content }
}

/// A message of any kind, from a sender in this term.
pub fn message(choices: &mut Choices, near: &Near, term: Term) -> Message {
    let kind = match choices.below(32) {
        31 => 8,
        30 => 9 + choices.below(8),
        drawn => match drawn % 16 {
            often @ 0..8 => often / 4 + if near.leads { 2 } else { 0 },
            evenly => evenly - 8,
        },
    };
    match kind {
        0 => Message::AppendEntries(append(choices, near, term)),
        1 => {
            let round = Round(number(choices, near.round));
            let commit = number(choices, near.commit.index.0);
            // Derived from `commit` and not drawn, so that older files of the corpus keep their
            // meaning.
            let time = LogTime(if commit.is_multiple_of(2) { near.time } else { commit });
            let wrong = WrongClock { node: NodeId(commit % 8), ahead: true, by: commit };
            let wrong_clocks = if commit % 5 == 1 { vec![wrong] } else { Vec::new() };
            let start = match commit % 16 {
                7 => TermStart { index: LogIndex(round.0), time, is_committed: round.0 > 1 },
                _ => TermStart::default(),
            };
            Message::Heartbeat(Heartbeat {
                round,
                commit: LogIndex(commit),
                log_time: time,
                wrong_clocks,
                term_start: start,
                witness_discard_index: LogIndex(if commit % 16 == 9 { round.0 } else { 0 }),
                data_nodes_blocking_writes: Vec::from_iter(
                    (commit % 16 == 11).then_some(NodeId(2)),
                ),
            })
        }
        2 => Message::AppendEntriesReply(AppendEntriesReply { outcome: outcome(choices, near) }),
        3 => {
            let round = Round(number(choices, near.round));
            Message::HeartbeatReply(HeartbeatReply {
                round,
                is_disk_full: round.0 % 4 == 1,
                max_feature_level: level(round.0),
                wall_clock: if round.0.is_multiple_of(3) { near.time } else { round.0 },
                budget: match round.0 % 16 {
                    7 => WitnessDiskBudget {
                        used: near.time % 3,
                        limit: 1,
                        abandon_after: near.term % 2,
                    },
                    _ => WitnessDiskBudget::default(),
                },
            })
        }
        4 => {
            let proposed = Term(number(choices, term.0.saturating_add(1)));
            let last = position(choices, near.last);
            Message::PreVote(PreVote { proposed, last, round: Round(number(choices, 0)) })
        }
        5 => Message::RequestVote(RequestVote {
            last: position(choices, near.last),
            is_transfer: choices.below(4) == 0,
        }),
        6 => {
            let proposed = Term(number(choices, near.term.saturating_add(1)));
            let (granted, round) = (!choices.one_in(3), Round(number(choices, 0)));
            Message::PreVoteReply(PreVoteReply { proposed, granted, round })
        }
        9 => Message::TimeoutNow,
        10 => Message::Remind(position(choices, near.last)),
        11 => {
            let run = choices.below(2) as u64;
            Message::Trust(Trust { recovery_id: run, generation: LogIndex(run) })
        }
        12 => {
            let (run, reply) = (choices.below(3) as u64, message(choices, near, term).into());
            Message::RecoveringReply(RecoveringReply {
                recovery_id: run,
                reply,
                knows_cluster_is_not_new: run > 0,
                started_with_empty_log: run > 1,
            })
        }
        13 => Message::AskForEntries(position(choices, near.last)),
        14 => {
            let AppendEntries { previous, entries, commit } = append(choices, near, term);
            let last = position(choices, near.last);
            Message::LentEntries(LentEntries {
                sender_last_position: last,
                previous,
                entries,
                commit,
            })
        }
        15 => {
            let generation = position(choices, near.last).index;
            Message::ReplyWithGeneration(ReplyWithGeneration {
                generation,
                reply: message(choices, near, term).into(),
            })
        }
        16 => Message::Fenced(position(choices, near.last).index),
        8 => Message::SnapshotReply(SnapshotReply { position: position(choices, near.last) }),
        _ => {
            let request_term = Term(number(choices, near.term));
            let (granted, wall) = (!choices.one_in(3), number(choices, near.time));
            let level = level(wall);
            Message::RequestVoteReply(RequestVoteReply {
                request_term,
                granted,
                wall_clock: wall,
                max_feature_level: level,
                candidate_last_position: LogPosition::ZERO,
            })
        }
    }
}

fn position(choices: &mut Choices, near: LogPosition) -> LogPosition {
    let index = number(choices, near.index.0);
    LogPosition::new(index, number(choices, near.term.0))
}

/// A part of a snapshot that does not exist, with any bytes; its offset mostly follows the earlier
/// parts.
fn snapshot_part(choices: &mut Choices, near: &Near) -> SnapshotPart {
    let beyond = LogPosition::new(near.last.index.0.saturating_add(9), near.term);
    let covers = choices.one_of(&[beyond, beyond, near.last, near.commit]);
    let membership = Membership::of((1..=choices.below(4) as u64).map(NodeId)).into();
    let position = position(choices, covers);
    let (time, level) = (LogTime(number(choices, near.time)), Level::FIRST);
    let meta = SnapshotMeta {
        position,
        time,
        membership,
        level,
        wall: time.0,
        fences: Vec::new(),
        roles: Default::default(),
    };
    let (term, size) = (Term(number(choices, near.term)), number(choices, 20));
    let offset = number(choices, near.wanted);
    SnapshotPart {
        term,
        meta,
        file_size: size,
        offset,
        bytes: Bytes::copy_from_slice(choices.bytes(20)),
    }
}

fn outcome(choices: &mut Choices, near: &Near) -> AppendOutcome {
    if choices.one_in(2) {
        let rejected = LogIndex(number(choices, near.last.index.0));
        return AppendOutcome::Mismatched { rejected, try_at: position(choices, near.last) };
    }
    AppendOutcome::Matched(LogIndex(number(choices, near.last.index.0)))
}

/// AppendEntries whose entries mostly follow the entry before them.
fn append(choices: &mut Choices, near: &Near, term: Term) -> AppendEntries {
    let meets = choices.one_of(&[near.last, near.commit, near.before]);
    let previous = position(choices, meets);
    let mut entries = Vec::new();
    let mut time = near.time;
    for place in 1..=choices.below(4) as u64 {
        time = number(choices, time);
        let follows = LogPosition { index: LogIndex(previous.index.0.wrapping_add(place)), term };
        entries.push(entry(choices, follows, time));
    }
    AppendEntries { previous, entries, commit: LogIndex(number(choices, near.commit.index.0)) }
}

/// An entry, mostly at the expected position.
pub fn entry(choices: &mut Choices, follows: LogPosition, time: u64) -> Entry {
    let position = if choices.one_in(8) { position(choices, follows) } else { follows };
    Entry { position, time: LogTime(time), payload: payload(choices) }
}

fn payload(choices: &mut Choices) -> Payload {
    if choices.one_in(4) {
        return Payload::NoOp;
    }
    let mut items: Vec<Item> = (0..choices.below(4)).map(|_| item(choices)).collect();
    if let [Item::Command(command), _, ..] = &items[..] {
        items.insert(0, Item::Origin(origin(command.len() as u64)));
    }
    match &items[..] {
        [Item::CloseSession(session)] => Payload::WallClock(session.0),
        [Item::QueryOutcome { session, number }] => {
            Payload::Fence { node: NodeId(session.0 % 8), directory_was_empty: number.0 > 1 }
        }
        [Item::OpenSession] => Payload::Members(Arc::new(members(choices))),
        _ => Payload::Batch(items.into()),
    }
}

/// Members, perhaps none, and perhaps in the middle of a change.
fn members(choices: &mut Choices) -> Membership {
    let mut some = |most: usize| (0..choices.below(most)).map(|id| NodeId(id as u64 + 1)).collect();
    let (voters, next_voters) = (some(5), some(3));
    Membership { voters, next_voters, version: 1, ..Membership::default() }
}

/// Where a batch comes from: one of the first nodes, and near numbers, so that some come twice.
fn origin(length: u64) -> BatchOrigin {
    let (node, incarnation) = (NodeId(1 + length % 3), Boot(1 + length % 2));
    let (batch_number, lowest_pending_batch) = (length % 8, length % 4);
    BatchOrigin { node, incarnation, batch_number, lowest_pending_batch, entries_ahead: length % 3 }
}

/// An item of an entry, rarely one of a session.
fn item(choices: &mut Choices) -> Item {
    match choices.below(8) {
        0 => Item::OpenSession,
        1 => Item::SessionCommand {
            session: session(choices),
            number: CommandNumber(number(choices, 1)),
            command: request(choices),
        },
        2 => Item::QueryOutcome {
            session: session(choices),
            number: CommandNumber(number(choices, 1)),
        },
        3 if choices.one_in(2) => Item::CloseSession(session(choices)),
        _ => Item::Command(request(choices)),
    }
}

/// The id of a session that may be open: sessions are opened by the first entries.
fn session(choices: &mut Choices) -> SessionId {
    let index = 1 + choices.below(4) as u64;
    SessionId(1024 * number(choices, index).min(1 << 50))
}

/// A request as the store encodes it, or any bytes.
pub fn request(choices: &mut Choices) -> Bytes {
    let encoded =
        |arguments: &[&[u8]]| Bytes::from(store::arguments::encode(arguments.iter().copied()));
    match choices.below(6) {
        0 => encoded(&[b"incr", b"n"]),
        1 => encoded(&[b"set", b"k", choices.bytes(30)]),
        2 => encoded(&[b"append", b"n", b"1"]),
        3 => encoded(&[b"get", b"n"]),
        4 => encoded(&[choices.bytes(8), b"n"]),
        _ => Bytes::copy_from_slice(choices.bytes(30)),
    }
}

/// The operations of a client's batch.
pub fn operations(choices: &mut Choices) -> Vec<Operation> {
    let operation = |choices: &mut Choices| match item(choices) {
        _ if choices.one_in(2) => Operation::Query(request(choices)),
        Item::Command(command) => Operation::Command(command),
        Item::SessionCommand { session, number, command } => {
            Operation::Session { session, number, command }
        }
        Item::OpenSession => Operation::OpenSession,
        Item::QueryOutcome { session, number } => Operation::Outcome { session, number },
        Item::CloseSession(session) => Operation::CloseSession(session),
        Item::Origin(_) | Item::RaiseApplicationVersion(_) => {
            unreachable!("only whole batches have one")
        }
    };
    (0..choices.below(4)).map(|_| operation(choices)).collect()
}

fn forward(choices: &mut Choices, near: &Near) -> Forward {
    let (number_, leader_term) = (number(choices, near.copy), Term(number(choices, near.term)));
    let first = if number_ % 3 == 0 { near.copy } else { number_ };
    let takes_parts = number_ % 2 == 0;
    let (operations, batch, floor) = (operations(choices), number_ / 2, number_ / 4);
    Forward {
        request_id: number_,
        leader_term,
        operations,
        first_attempt_request_id: first,
        accepts_reply_in_parts: takes_parts,
        batch_number: batch,
        lowest_pending_batch: floor,
        directory_generation: LogIndex(0),
        revoked_below: number_ / 3,
    }
}

/// A reply to a forwarded batch, sometimes sent in parts: complete, without its beginning, or
/// longer than expected.
fn answer_to_forward(reply: ForwardReply) -> Content {
    let number = reply.request_id;
    let mut bytes = Vec::new();
    wire::encode(&reply.outcome, &mut bytes);
    let size = bytes.len() as u64;
    let part = |offset: u64, size: u64, bytes: Vec<u8>| {
        Content::ForwardReplyPart(ForwardReplyPart {
            request_id: number,
            total_size: size,
            offset,
            bytes: bytes.into(),
        })
    };
    match number % 16 {
        5 => part(0, size, bytes),
        6 => part(1, size, bytes.split_off(1)),
        7 => part(0, size + 1, bytes),
        8 => part(u64::MAX, 0, bytes),
        9 => Content::ForwardReplyAck(ForwardReplyAck { request_id: number, received_bytes: size }),
        _ => Content::ForwardReply(reply),
    }
}

fn forward_reply(choices: &mut Choices, near: &Near) -> ForwardReply {
    let number = number(choices, near.copy);
    let outcome = match choices.below(4) {
        0 => ForwardOutcome::NotAppended(NotAppended::NotLeader),
        1 if number % 2 == 1 => ForwardOutcome::NotAppended(NotAppended::DiskFull),
        1 => ForwardOutcome::NotAppended(NotAppended::Busy),
        3 if number % 4 == 1 => ForwardOutcome::ReadIndex(LogIndex(number), LogTime(number)),
        _ => ForwardOutcome::Done((0..choices.below(4)).map(|_| request(choices)).collect()),
    };
    ForwardReply { request_id: number, outcome }
}

/// Returns the level of an older, the same or a newer program.
fn level(number: u64) -> Level {
    [Level::FIRST, Level::NEWEST, Level(Level::NEWEST.0 + 1)][(number % 3) as usize]
}
