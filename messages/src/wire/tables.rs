//! The wire layout of every type: the order of its fields and the numbers of its variants, as
//! specified in `docs/internals/wire.md`.
//!
//! The names in brackets appear in decoding errors. `= value` is the default of a field that the
//! input may lack. Fields after a semicolon are only written if they or later fields differ from
//! their defaults.

use super::*;
use crate::health::{Check, Condition, Depth, Digest, Health};
use crate::message::{
    AppendEntries, AppendEntriesReply, AppendOutcome, Heartbeat, HeartbeatReply, LentEntries,
    Message, PreVote, PreVoteReply, Recovering, RequestVote, RequestVoteReply, SnapshotReply,
    Stamped, TermStart, Trust, WrongClock,
};
use crate::{
    Boot, Budget, ClusterId, CommandNumber, Contact, Content, Envelope, Fence, Forward,
    ForwardOutcome, ForwardReply, ForwardReplyAck, ForwardReplyPart, GroupId, Introduction, Item,
    Learner, Level, LogIndex, LogPosition, LogTime, Membership, NodeId, NotAppended, Operation,
    Origin, Payload, Recognition, Roles, Round, SessionId, SnapshotMeta, SnapshotPart,
    SnapshotPartReply, Term,
};

numbers! { Boot ClusterId CommandNumber GroupId Level LogIndex LogTime NodeId Round SessionId Term }

record! { LogPosition [term, index] }

record! { Entry [position, time, payload] }

kinds! { Payload {
    1 [] (NoOp)
    2 [items] (Batch(items))
    3 [level] (Level(level))
    4 [wall] (Clock(wall))
    5 [members] (Members(members))
    6 [node, emptied] (Fence { node, emptied })
    7 [roles] (Roles(roles))
} }

kinds! { Item {
    1 [command] (Command(command))
    2 [session, number, command] (Session { session, number, command })
    3 [] (OpenSession)
    4 [session, number] (Outcome { session, number })
    5 [session] (CloseSession(session))
    6 [node, incarnation, number, floor] (Origin(Origin { node, incarnation, number, floor }))
    7 [version] (Version(version))
} }

record! { Membership [voters; version, next_voters, learners, contacts; lease] }

record! { Learner [node, joins, replaces] }

record! { Contact [node, name, peer, client] }

record! { SnapshotMeta [position, time, membership, level = Level::FIRST, wall = 0; fences; roles] }

record! { Roles [witnesses, abandoned; standbys, superseded] }
record! { Budget [used, limit, abandon_after] }
record! { Fence [node, index, emptied_at] }

record! { Envelope [group, content] }

kinds! { Content {
    1 [term, message] (Raft { term, message })
    2 [number, leader_term, operations, first = 0, takes_parts = false, batch = 0, floor = 0; generation]
        (Forward(Forward { number, leader_term, operations, first, takes_parts, batch, floor, generation }))
    3 [number, outcome] (ForwardReply(ForwardReply { number, outcome }))
    4 [term, meta, size, offset, bytes]
        (SnapshotPart(SnapshotPart { term, meta, size, offset, bytes }))
    5 [position, wanted] (SnapshotPartReply(SnapshotPartReply { position, wanted }))
    6 [number, size, offset, bytes]
        (ForwardReplyPart(ForwardReplyPart { number, size, offset, bytes }))
    7 [number, taken] (ForwardReplyAck(ForwardReplyAck { number, taken }))
    8 [starts, forgotten; generation, addresses, members_version, misses_receiver]
        (Introduction(Introduction { starts, forgotten, generation, addresses, members_version, misses_receiver }))
    9 [incarnation, missing, kept; generation, fence, is_harmless]
        (Recognition(Recognition { incarnation, missing, kept, generation, fence, is_harmless }))
    10 [position] (Kept(position))
    11 [priority] (Offer(priority))
    12 [checks, digests, is_confirmed, condition, wants_check, is_checking, sentinel = String::new(); heard, version]
        (Health(Health { checks, digests, is_confirmed, condition, wants_check, is_checking, sentinel, heard, version }))
    13 [] (AskHeld)
    14 [held] (Held(held))
} }

record! { Check [number, index, depth] }

record! { Digest [check, value] }

kinds! { Depth {
    1 [] (Quick)
    2 [] (Deep)
    3 [] (Files)
} }

kinds! { Condition {
    1 [] (Well)
    2 [] (DamagedLog)
    3 [] (WrongData)
} }

kinds! { Operation {
    1 [command] (Command(command))
    2 [query] (Query(query))
    3 [session, number, command] (Session { session, number, command })
    4 [] (OpenSession)
    5 [session, number] (Outcome { session, number })
    6 [session] (CloseSession(session))
} }

kinds! { ForwardOutcome {
    1 [replies] (Done(replies))
    2 [why] (NotAppended(why))
    3 [index, time] (ReadAt(index, time))
} }

kinds! { NotAppended {
    1 [] (NotLeader)
    2 [] (Busy)
    3 [] (Full)
} }

// The defaults for missing fields are harmless: a commit index of zero commits nothing, and a reply
// with round zero matches no pre-vote that was sent early, on suspicion that the leader is gone.
kinds! { Message {
    1 [proposed, last, round = Round(0)] (PreVote(PreVote { proposed, last, round }))
    2 [proposed, granted, round = Round(0)]
        (PreVoteReply(PreVoteReply { proposed, granted, round }))
    3 [last] (RequestVote(RequestVote { last, is_transfer: false }))
    4 [request_term, granted, wall, level = Level::FIRST; request_last]
        (RequestVoteReply(RequestVoteReply { request_term, granted, wall, level, request_last }))
    5 [previous, entries, commit = LogIndex(0)]
        (AppendEntries(AppendEntries { previous, entries, commit }))
    6 [outcome] (AppendEntriesReply(AppendEntriesReply { outcome }))
    7 [round, commit = LogIndex(0), time = LogTime(0), wrong_clocks = Vec::new(); start; released, awaited]
        (Heartbeat(Heartbeat { round, commit, time, wrong_clocks, start, released, awaited }))
    8 [round, full = false, level = Level::FIRST, wall = 0; budget]
        (HeartbeatReply(HeartbeatReply { round, full, level, wall, budget }))
    9 [position] (SnapshotReply(SnapshotReply { position }))
    10 [] (TimeoutNow)
    11 [last] (RequestVote(RequestVote { last, is_transfer: true }))
    12 [run, reply; established, was_empty]
        (Recovering(Recovering { run, reply, established, was_empty }))
    13 [position] (Remind(position))
    14 [run; generation] (Trust(Trust { run, generation }))
    15 [after] (AskForEntries(after))
    16 [last, previous, entries; commit]
        (LentEntries(LentEntries { last, previous, entries, commit }))
    17 [generation, reply] (Stamped(Stamped { generation, reply }))
    18 [fence] (Fenced(fence))
} }

record! { TermStart [index, time, is_committed] }

record! { WrongClock [node, ahead, by] }

kinds! { AppendOutcome {
    1 [matched] (Matched(matched))
    2 [rejected, try_at] (Mismatched { rejected, try_at })
} }
