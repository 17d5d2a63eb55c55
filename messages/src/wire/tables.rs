//! The wire layout of every type: the order of its fields and the numbers of its variants, as
//! specified in `docs/internals/wire.md`.
//!
//! The names in brackets appear in decoding errors. `= value` is the default of a field that the
//! input may lack. Fields after a semicolon are only written if they or later fields differ from
//! their defaults.

use super::*;
use crate::digests::Digest;
use crate::health::{
    CheckDepth, ClientAccess, ConsistencyCheck, DataCondition, Handicap, HealthReport,
    PasswordFingerprint, PortSettings, RefusedClients, StateDigest, UpgradeConsent,
};
use crate::link_trials::TrialMessage;
use crate::message::{
    AppendEntries, AppendEntriesReply, AppendOutcome, Heartbeat, HeartbeatReply, LentEntries,
    Message, PreVote, PreVoteReply, RecoveringReply, ReplyWithGeneration, RequestVote,
    RequestVoteReply, SnapshotReply, TermStart, Trust, WrongClock,
};
use crate::outcomes::{DigestKind, Fitness, NoHashes, OutcomeMessage, OutcomeRange, OutcomeRecord};
use crate::{
    BatchOrigin, Boot, ClusterId, CommandNumber, Contact, Content, Envelope, FenceRecord, Forward,
    ForwardOutcome, ForwardReply, ForwardReplyAck, ForwardReplyPart, GroupId, HandshakeReply,
    HandshakeRequest, Item, Learner, Level, LogIndex, LogPosition, LogTime, Mandate, MemberRoles,
    Membership, NodeId, NotAppended, Operation, Payload, Round, SessionId, SnapshotMeta,
    SnapshotPart, SnapshotPartReply, Supersession, Term, WitnessDiskBudget,
};

numbers! { Boot ClusterId CommandNumber GroupId Level LogIndex LogTime NodeId PasswordFingerprint Round SessionId Term }

record! { LogPosition [term, index] }

record! { Entry [position, time, payload] }

kinds! { Payload {
    1 [] (NoOp)
    2 [items] (Batch(items))
    3 [level] (RaiseLevel(level))
    4 [wall] (WallClock(wall))
    5 [members] (Members(members))
    6 [node, emptied] (Fence { node, directory_was_empty: emptied })
    7 [roles] (Roles(roles))
} }

kinds! { Item {
    1 [command] (Command(command))
    2 [session, number, command] (SessionCommand { session, number, command })
    3 [] (OpenSession)
    4 [session, number] (QueryOutcome { session, number })
    5 [session] (CloseSession(session))
    6 [node, incarnation, number, floor; ahead]
        (Origin(BatchOrigin { node, incarnation, batch_number: number, lowest_pending_batch: floor, entries_ahead: ahead }))
    7 [version] (RaiseApplicationVersion(version))
} }

record! { Membership [voters; version, next_voters, learners, contacts; lease] }

record! { Learner [node, joins, replaces] }

record! { Contact [node, name, peer, client] }

record! { SnapshotMeta [position, time, membership, level = Level::FIRST, wall = 0; fences; roles] }

record! { MemberRoles [witnesses, abandoned; standbys, superseded; sites; inherited; mandate] }
record! { Mandate [epoch, cluster, service] }
record! { Supersession [old, successor] }
record! { WitnessDiskBudget [used, limit, abandon_after] }
record! { FenceRecord [node, index, emptied_at] }

record! { Envelope [group, content] }

kinds! { Content {
    1 [term, message] (Raft { term, message })
    2 [number, leader_term, operations, first = 0, takes_parts = false, batch = 0, floor = 0; generation; revoked_below]
        (Forward(Forward { request_id: number, leader_term, operations, first_attempt_request_id: first, accepts_reply_in_parts: takes_parts, batch_number: batch, lowest_pending_batch: floor, directory_generation: generation, revoked_below }))
    3 [number, outcome] (ForwardReply(ForwardReply { request_id: number, outcome }))
    4 [term, meta, size, offset, bytes]
        (SnapshotPart(SnapshotPart { term, meta, file_size: size, offset, bytes }))
    5 [position, wanted] (SnapshotPartReply(SnapshotPartReply { position, next_offset: wanted }))
    6 [number, size, offset, bytes]
        (ForwardReplyPart(ForwardReplyPart { request_id: number, total_size: size, offset, bytes }))
    7 [number, taken] (ForwardReplyAck(ForwardReplyAck { request_id: number, received_bytes: taken }))
    8 [starts, forgotten; generation, addresses, members_version, misses_receiver]
        (HandshakeRequest(HandshakeRequest { recent_incarnations: starts, incarnations_recovered_before: forgotten, directory_generation: generation, sender_addresses: addresses, members_version, has_not_heard_from_receiver: misses_receiver }))
    9 [incarnation, missing, kept; generation, fence, is_harmless]
        (HandshakeReply(HandshakeReply { receiver_incarnation: incarnation, incarnation_unknown_to_receiver: missing, receiver_durable_commit: kept, receiver_last_counted_generation: generation, min_generation_to_supersede: fence, no_later_incarnation_in_quorum: is_harmless }))
    10 [position] (DurableCommitPosition(position))
    11 [priority] (OfferToLeadWithPriority(priority))
    12 [checks, digests, is_confirmed, condition, wants_check, is_checking, sentinel = String::new(); heard, version; consent; fitness; access; handicap; refused; requires_tls]
        (HealthReport(HealthReport { requested_checks: checks, digests, is_data_verified_by_peers: is_confirmed, data_condition: condition, wants_deep_check: wants_check, is_deep_check_running: is_checking, sentinel_address: sentinel, recently_heard_voters: heard, application_version: version, upgrade_consent: consent, fitness, port_settings: PortSettings { access, requires_tls }, handicap, refused_clients: refused }))
    13 [] (DurableIndexesRequest)
    14 [held] (DurableIndexesReply(held))
    15 [message] (Outcomes(message))
    16 [message] (LinkTrial(message))
} }

kinds! { TrialMessage {
    1 [bytes] (TimedOut { bytes })
    2 [trial] (Start { trial })
    3 [trial, padding] (Probe { trial, padding })
    4 [trial, padding] (Echo { trial, padding })
    5 [trial, bytes] (Measured { trial, bytes })
} }

kinds! { OutcomeMessage {
    1 [range, decided] (Records { range, decided })
    2 [after, wants_check; first_unchecked] (Request { after, wants_check, first_unchecked })
    3 [applied, claim] (Repair { applied, claim })
} }

record! { OutcomeRange [after, through, records] }

record! { OutcomeRecord [
    index, no_reply_hashes, kind = DigestKind::Absent, no_state_hashes = NoHashes;
    version, replies; digest, fields; is_finished
] }

record! { Digest [shape, content, order] }

impl Encode for NoHashes {
    fn write(&self, out: &mut Vec<u8>) {
        // Version 0, with the one hash of a value that has too many fields.
        out.extend_from_slice(b"\x92\x00\x91\x93\x01\x00\xc2");
    }
}

impl Decode for NoHashes {
    fn read<'de, D: Deserializer<'de>>(hashes: D, _: ZeroCopySource<'_>) -> Result<Self, D::Error> {
        hashes.deserialize_ignored_any(serde::de::IgnoredAny).map(|_| NoHashes)
    }
}

kinds! { DigestKind {
    1 [] (Absent)
    2 [] (Cheap)
    3 [] (Check)
    4 [] (Pending)
} }

kinds! { Fitness {
    1 [] (Fit)
    2 [] (Reluctant)
    3 [] (SetAside)
    4 [] (Disputed)
} }

kinds! { Handicap {
    1 [] (None)
    2 [] (SlowDisk)
    3 [] (SlowLinks)
    4 [] (HeldUp)
    5 [] (Behind)
} }

kinds! { ClientAccess {
    1 [] (Unknown)
    2 [] (Everyone)
    3 [] (Loopback)
    4 [fingerprint] (Password(fingerprint))
} }

kinds! { RefusedClients {
    1 [] (None)
    2 [] (Some)
    3 [] (All)
    4 [] (Most)
} }

record! { ConsistencyCheck [number, index, depth] }

record! { StateDigest [check, value] }

kinds! { CheckDepth {
    1 [] (Quick)
    2 [] (Deep)
    3 [] (DeepAndScrubFiles)
} }

kinds! { DataCondition {
    1 [] (Healthy)
    2 [] (DamagedLog)
    3 [] (DivergedState)
} }

kinds! { UpgradeConsent {
    1 [] (Unknown)
    2 [wait] (After(wait))
    3 [] (HeldBySetting)
    4 [] (HeldByArchiver)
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
    3 [index, time] (ReadIndex(index, time))
} }

kinds! { NotAppended {
    1 [] (NotLeader)
    2 [] (Busy)
    3 [] (DiskFull)
} }

// The defaults for missing fields are harmless: a commit index of zero commits nothing, and a reply
// with round zero matches no pre-vote that was sent early, on suspicion that the leader is gone.
kinds! { Message {
    1 [proposed, last, round = Round(0)] (PreVote(PreVote { proposed, last, round }))
    2 [proposed, granted, round = Round(0)]
        (PreVoteReply(PreVoteReply { proposed, granted, round }))
    3 [last] (RequestVote(RequestVote { last, is_transfer: false }))
    4 [request_term, granted, wall, level = Level::FIRST; request_last]
        (RequestVoteReply(RequestVoteReply { request_term, granted, wall_clock: wall, max_feature_level: level, candidate_last_position: request_last }))
    5 [previous, entries, commit = LogIndex(0)]
        (AppendEntries(AppendEntries { previous, entries, commit }))
    6 [outcome] (AppendEntriesReply(AppendEntriesReply { outcome }))
    7 [round, commit = LogIndex(0), time = LogTime(0), wrong_clocks = Vec::new(); start; released, awaited]
        (Heartbeat(Heartbeat { round, commit, log_time: time, wrong_clocks, term_start: start, witness_discard_index: released, data_nodes_blocking_writes: awaited }))
    8 [round, full = false, level = Level::FIRST, wall = 0; budget]
        (HeartbeatReply(HeartbeatReply { round, is_disk_full: full, max_feature_level: level, wall_clock: wall, budget }))
    9 [position] (SnapshotReply(SnapshotReply { position }))
    10 [] (TimeoutNow)
    11 [last] (RequestVote(RequestVote { last, is_transfer: true }))
    12 [run, reply; established, was_empty]
        (RecoveringReply(RecoveringReply { recovery_id: run, reply, knows_cluster_is_not_new: established, started_with_empty_log: was_empty }))
    13 [position] (Remind(position))
    14 [run; generation] (Trust(Trust { recovery_id: run, generation }))
    15 [after] (AskForEntries(after))
    16 [last, previous, entries; commit]
        (LentEntries(LentEntries { sender_last_position: last, previous, entries, commit }))
    17 [generation, reply] (ReplyWithGeneration(ReplyWithGeneration { generation, reply }))
    18 [fence] (Fenced(fence))
} }

record! { TermStart [index, time, is_committed] }

record! { WrongClock [node, ahead, by] }

kinds! { AppendOutcome {
    1 [matched] (Matched(matched))
    2 [rejected, try_at] (Mismatched { rejected, try_at })
} }
