//! The last events of the run on this thread, in the notation of the scripts in `unit_tests`. They
//! are kept in a thread-local variable, so that they survive a panic.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::sync::LazyLock;

use messages::{Content, Envelope, ForwardOutcome, NodeId, Operation};
use servers::group::api::Outcome;
use servers::group::server;
use servers::group::trace::MessageLine;
use servers::machine::StateMachine;

use crate::node::Node;
use crate::recording_machine::number_of;

/// Maximum number of events kept. A cause that lies further back is found with `TRACE_EVENTS`.
static KEPT: LazyLock<usize> = LazyLock::new(|| {
    std::env::var("TRACE_EVENTS").ok().and_then(|text| text.parse().ok()).unwrap_or(200)
});

thread_local! {
    static EVENTS: RefCell<VecDeque<String>> = const { RefCell::new(VecDeque::new()) };
}

pub(crate) fn add(event: String) {
    EVENTS.with_borrow_mut(|events| {
        if events.len() >= *KEPT {
            events.pop_front();
        }
        events.push_back(event);
    });
}

/// Removes and returns the events.
pub fn take() -> Vec<String> {
    EVENTS.take().into()
}

pub(crate) fn kind_of(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Done { replies, position } => format!("{} replies, {position:?}", replies.len()),
        other => format!("{other:?}"),
    }
}

/// One line for each event that the node takes in this turn.
pub(crate) fn describe_mailbox<M: StateMachine>(node: &Node<M>) -> Vec<String> {
    let Some(replica) = node.replica() else { return Vec::new() };
    let name = format!("n{}@{} {}", node.id, replica.term(), node.role());
    let lines = |event: &server::Event| match event {
        server::Event::Outdated(from, _) => vec![format!("{name} ← outdated frame of n{from}")],
        server::Event::Batch { batch, .. } => {
            vec![format!("{name} ← client {}", describe_operations(&batch.operations))]
        }
        server::Event::Envelopes { from, envelopes, .. } => envelopes
            .iter()
            .map(|envelope| format!("{name} ← n{from}{}", content(envelope)))
            .collect(),
        server::Event::Written(id) => vec![format!("{name} ← written w{}", id.0)],
        server::Event::Space(space) => vec![format!("{name} ← space: {space:?}")],
        server::Event::Lost(peer) => vec![format!("{name} ← lost n{peer}")],
        server::Event::Background(told) => vec![format!("{name} ← {told:?}")],
    };
    let mut lines: Vec<String> = node.mailbox().iter().flat_map(lines).collect();
    lines.extend(node.lost_peers().map(|peer| format!("{name} ← lost n{peer}")));
    if lines.is_empty() { vec![format!("{name} ← timeout")] } else { lines }
}

/// One line for each envelope that a node sends to another.
pub(crate) fn describe_parcel(from: NodeId, to: NodeId, envelopes: &[Envelope]) -> Vec<String> {
    envelopes.iter().map(|envelope| format!("n{from}{}", sent(to, envelope))).collect()
}

fn sent(to: NodeId, envelope: &Envelope) -> String {
    match &envelope.content {
        Content::Raft { term, message } => format!("@{term} → n{to} {}", MessageLine(message)),
        Content::Forward(_)
        | Content::ForwardReply(_)
        | Content::ForwardReplyPart(_)
        | Content::ForwardReplyAck(_)
        | Content::SnapshotPart(_)
        | Content::SnapshotPartReply(_)
        | Content::HandshakeRequest(_)
        | Content::HandshakeReply(_)
        | Content::OfferToLeadWithPriority(_)
        | Content::DurableIndexesRequest
        | Content::Outcomes(_)
        | Content::LinkTrial(_)
        | Content::DurableIndexesReply(_)
        | Content::DurableCommitPosition(_)
        | Content::HealthReport(_) => format!(" → n{to}{}", content(envelope)),
    }
}

pub(crate) fn describe_operations(operations: &[Operation]) -> String {
    let operation = |operation: &Operation| match operation {
        Operation::Command(command) => format!("#{}", number_of(command)),
        Operation::Query(_) => "?".to_string(),
        Operation::Session { number, command, .. } => format!("#{}/{number}", number_of(command)),
        Operation::OpenSession => "open".to_string(),
        Operation::Outcome { number, .. } => format!("outcome/{number}"),
        Operation::CloseSession(_) => "close".to_string(),
    };
    operations.iter().map(operation).collect::<Vec<_>>().join(" ")
}

/// An envelope's content, without the bytes of commands.
fn content(envelope: &Envelope) -> String {
    match &envelope.content {
        Content::Raft { term, message } => format!("@{term} {}", MessageLine(message)),
        Content::Forward(forward) => {
            let operations = describe_operations(&forward.operations);
            format!(
                " Forward f{} only in term {}: {operations}",
                forward.request_id, forward.leader_term
            )
        }
        Content::ForwardReply(reply) => {
            let outcome = match &reply.outcome {
                ForwardOutcome::Done(replies) => format!("{} replies", replies.len()),
                ForwardOutcome::ReadIndex(index, _) => format!("read at {index}"),
                ForwardOutcome::NotAppended(why) => format!("not appended: {why:?}"),
            };
            format!(" ForwardReply f{} {outcome}", reply.request_id)
        }
        Content::ForwardReplyPart(part) => {
            let (from, to) = (part.offset, part.offset + part.bytes.len() as u64);
            format!(" ForwardReplyPart f{} {from}..{to} of {}", part.request_id, part.total_size)
        }
        Content::ForwardReplyAck(reply) => {
            format!(" ForwardReplyAck f{} {}", reply.request_id, reply.received_bytes)
        }
        Content::SnapshotPart(part) => {
            let (from, to) = (part.offset, part.offset + part.bytes.len() as u64);
            format!(
                "@{} SnapshotPart {} {from}..{to} of {}",
                part.term, part.meta.position, part.file_size
            )
        }
        Content::SnapshotPartReply(reply) => {
            format!(" SnapshotPartReply {} wanted={}", reply.position, reply.next_offset)
        }
        Content::HandshakeRequest(introduction) => format!(" {introduction:?}"),
        Content::OfferToLeadWithPriority(priority) => format!(" Offer {priority}"),
        Content::DurableIndexesRequest => " AskHeld".to_owned(),
        Content::DurableIndexesReply(held) => format!(" Held {held:?}"),
        Content::HealthReport(report) => format!(" {report:?}"),
        Content::Outcomes(message) => format!(" {message:?}"),
        Content::LinkTrial(message) if message.size() > 0 => format!(" Probe {}", message.size()),
        Content::LinkTrial(message) => format!(" {message:?}"),
        Content::DurableCommitPosition(position) => format!(" Kept {position}"),
        Content::HandshakeReply(answer) => format!(" {answer:?}"),
    }
}
