//! Checks that stop a message before it reaches the current role: because its term is stale or
//! implausibly high, or because it requests a vote while a leader is active.

use messages::{
    AppendEntriesReply, AppendOutcome, HeartbeatReply, LogIndex, LogPosition, Message, NodeId,
    Round, Term,
};

use crate::{Decision, Refusal, Replica, voting};

/// How far a message's term may be ahead of this node's term before the message is ignored as
/// invalid. Each election increments the term by one, so no correct node gets further ahead.
const MAX_TERM_JUMP: u64 = 1 << 40;

/// Returns whether `message` is a vote or pre-vote request that must be refused while a leader is
/// active. A vote request that is part of a leadership transfer is exempt, because the leader asked
/// for that election.
pub(super) fn is_disruptive_vote_request(message: &Message) -> bool {
    match message {
        Message::PreVote(_) => true,
        Message::RequestVote(request) => !request.is_transfer,
        Message::AppendEntries(_)
        | Message::Heartbeat(_)
        | Message::TimeoutNow
        | Message::Remind(_)
        | Message::Fenced(_)
        | Message::Trust(_)
        | Message::PreVoteReply(_)
        | Message::RequestVoteReply(_)
        | Message::AppendEntriesReply(_)
        | Message::HeartbeatReply(_)
        | Message::SnapshotReply(_)
        | Message::ReplyWithGeneration(_)
        | Message::RecoveringReply(_)
        | Message::AskForEntries(_)
        | Message::LentEntries(_) => false,
    }
}

/// Returns whether `term` is so far above this node's term that no correct node can have reached
/// it. If so, also records a protocol violation by `from`.
pub(super) fn report_if_implausible_term(replica: &mut Replica, from: NodeId, term: Term) -> bool {
    let is_unreachable = term.0.saturating_sub(replica.term().0) > MAX_TERM_JUMP;
    if is_unreachable {
        replica.record_decision(Decision::Impossible(from, "a term far beyond this node's"));
    }
    is_unreachable
}

/// Rejects a request from an older term, so that its sender learns the current term. Replies from
/// an older term are ignored.
///
/// By the time the rejection arrives, the sender may be the leader of the *current* term, and must
/// not mistake it for the reply to one of its new requests. So a heartbeat reply carries round
/// zero, which precedes every real round, and an AppendEntries reply rejects index zero, where all
/// logs match.
pub(super) fn reject_stale_request(
    replica: &mut Replica,
    from: NodeId,
    term: Term,
    message: Message,
) {
    match message {
        Message::PreVote(_) | Message::RequestVote(_) => {
            voting::refuse_vote(replica, from, term, &message, Refusal::OldTerm);
        }
        Message::AppendEntries(_) => {
            let outcome =
                AppendOutcome::Mismatched { rejected: LogIndex(0), try_at: LogPosition::ZERO };
            let reply = AppendEntriesReply { outcome };
            replica.send_when_durable(from, Message::AppendEntriesReply(reply));
        }
        Message::Heartbeat(_) => {
            let reply = HeartbeatReply::new(Round(0), false);
            replica.send(from, Message::HeartbeatReply(reply));
        }
        Message::TimeoutNow
        | Message::Remind(_)
        | Message::Fenced(_)
        | Message::Trust(_)
        | Message::PreVoteReply(_)
        | Message::RequestVoteReply(_)
        | Message::AppendEntriesReply(_)
        | Message::HeartbeatReply(_)
        | Message::SnapshotReply(_)
        | Message::ReplyWithGeneration(_)
        | Message::RecoveringReply(_)
        | Message::AskForEntries(_)
        | Message::LentEntries(_) => {}
    }
}
