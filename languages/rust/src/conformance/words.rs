//! The messages of the checks in few words, and how they are shown to people.

use std::time::UNIX_EPOCH;

use super::log::Position;
use crate::proto::command::Operation;
use crate::proto::peer_message::Kind;
use crate::proto::{
    AppendEntries, AppendEntriesReply, Command, Delete, Entry, Heartbeat, HeartbeatReply,
    PeerMessage, PreVote, PreVoteReply, RequestVote, RequestVoteReply,
};

/// Maximum length of a shown message, in characters.
const LONGEST: usize = 300;

/// Asks for a pre-vote. Each check uses another round.
pub fn pre_vote(proposed_term: u64, last: Position, round: u64) -> Kind {
    let (last_index, last_term) = (last.index, last.term);
    Kind::PreVote(PreVote { proposed_term, last_index, last_term, round })
}

/// Answers a pre-vote.
pub fn pre_vote_reply(proposed_term: u64, round: u64, granted: bool) -> Kind {
    Kind::PreVoteReply(PreVoteReply { proposed_term, round, granted })
}

/// Asks for a vote.
pub fn request_vote(last: Position) -> Kind {
    Kind::RequestVote(RequestVote { last_index: last.index, last_term: last.term })
}

/// Answers a request for a vote.
pub fn vote_reply(request_term: u64, granted: bool) -> Kind {
    Kind::RequestVoteReply(RequestVoteReply { request_term, granted })
}

/// Sends entries of these terms, without commands.
pub fn append(previous: Position, terms: &[u64], commit: u64) -> Kind {
    let entries = (previous.index + 1..).zip(terms).map(|(index, term)| entry(index, *term));
    append_entries(previous, entries.collect(), commit)
}

/// Sends one entry with these commands.
pub fn append_commands(previous: Position, term: u64, commands: Vec<Command>, commit: u64) -> Kind {
    append_entries(previous, vec![Entry { commands, ..entry(previous.index + 1, term) }], commit)
}

/// Sends any entries.
pub fn append_entries(previous: Position, entries: Vec<Entry>, commit: u64) -> Kind {
    let (previous_index, previous_term) = (previous.index, previous.term);
    Kind::AppendEntries(AppendEntries { previous_index, previous_term, entries, commit })
}

/// Returns an entry without commands.
pub fn entry(index: u64, term: u64) -> Entry {
    let time = UNIX_EPOCH.elapsed().map_or(0, |time| time.as_micros() as u64);
    Entry { index, term, time, commands: Vec::new() }
}

/// Says that the log matches up to an index.
pub fn matched(index: u64) -> Kind {
    let reply = AppendEntriesReply { matched: true, index, ..AppendEntriesReply::default() };
    Kind::AppendEntriesReply(reply)
}

/// Says that the log does not match at `index`, and where to try next.
pub fn mismatched(index: u64, next: Position) -> Kind {
    let (try_index, try_term) = (next.index, next.term);
    Kind::AppendEntriesReply(AppendEntriesReply { matched: false, index, try_index, try_term })
}

/// Says that the sender leads.
pub fn heartbeat(round: u64, commit: u64) -> Kind {
    Kind::Heartbeat(Heartbeat { round, commit })
}

/// Answers a heartbeat.
pub fn heartbeat_reply(round: u64) -> Kind {
    Kind::HeartbeatReply(HeartbeatReply { round })
}

/// A command that changes nothing, as nobody sets this key.
pub fn harmless() -> Command {
    let operation = Some(Operation::Delete(Delete { key: "no such key".into() }));
    Command { client: 0, number: 0, operation }
}

/// Returns the name of a message's kind.
pub fn name(message: &PeerMessage) -> &'static str {
    match &message.kind {
        None => "a message without a known kind",
        Some(Kind::Hello(_)) => "Hello",
        Some(Kind::PreVote(_)) => "PreVote",
        Some(Kind::PreVoteReply(_)) => "PreVoteReply",
        Some(Kind::RequestVote(_)) => "RequestVote",
        Some(Kind::RequestVoteReply(_)) => "RequestVoteReply",
        Some(Kind::AppendEntries(_)) => "AppendEntries",
        Some(Kind::AppendEntriesReply(_)) => "AppendEntriesReply",
        Some(Kind::Heartbeat(_)) => "Heartbeat",
        Some(Kind::HeartbeatReply(_)) => "HeartbeatReply",
        Some(Kind::Snapshot(_)) => "Snapshot",
        Some(Kind::SnapshotReply(_)) => "SnapshotReply",
        Some(Kind::Digest(_)) => "Digest",
    }
}

/// Returns a message as a line for people:
/// `RequestVoteReply { request_term: 7, granted: true }, term 7`.
pub fn shown(message: &PeerMessage) -> String {
    let text = match &message.kind {
        Some(Kind::Snapshot(it)) => format!(
            "Snapshot {{ index: {}, term: {}, {} pairs, {} clients }}",
            it.index,
            it.term,
            it.pairs.len(),
            it.clients.len()
        ),
        Some(Kind::AppendEntries(it)) => {
            let positions: Vec<String> =
                it.entries.iter().take(8).map(|it| format!("{}@{}", it.index, it.term)).collect();
            let more = if it.entries.len() > 8 { ", ..." } else { "" };
            format!(
                "AppendEntries {{ previous: {}@{}, entries: [{}{more}], commit: {} }}",
                it.previous_index,
                it.previous_term,
                positions.join(", "),
                it.commit
            )
        }
        Some(kind) => {
            // Behind the name of the variant the same name stands again.
            let text = format!("{kind:?}");
            let inner = text.split_once('(').map_or(&*text, |(_, inner)| inner);
            inner.strip_suffix(')').unwrap_or(inner).to_owned()
        }
        None => name(message).to_owned(),
    };
    format!("{}, term {}", short(&text), message.term)
}

/// Returns a text without its end if it is too long to read.
pub fn short(text: &str) -> String {
    match text.char_indices().nth(LONGEST) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}
