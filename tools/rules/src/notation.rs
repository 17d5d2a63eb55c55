//! Formats inputs and effects for traces, much as the nodes' own log does at level `debug`:
//! `n1@3 → n2 AppendEntries prev=4@3 [5@3] commit=4`.
//!
//! A trace must show every field that a rule depends on.

use std::fmt::Write as _;

use messages::{
    AppendOutcome, Entry, LogPosition, MemberRoles, Membership, Message, NodeId, Round, Term,
};
use states::{Answer, Decision, Effects, Input, Replica, Space};

/// Formats a node's id, like `n1`.
pub fn node(id: NodeId) -> String {
    format!("n{id}")
}

/// Formats the positions of entries, like `[5@3 6@3]` or `[]`.
pub fn entries(entries: &[Entry]) -> String {
    let positions: Vec<String> = entries.iter().map(|entry| entry.position.to_string()).collect();
    format!("[{}]", positions.join(" "))
}

/// Formats a message without its sender and term.
pub fn message(message: &Message) -> String {
    let yes = |granted: bool| if granted { "granted" } else { "refused" };
    match message {
        Message::PreVote(m) => {
            format!("PreVote proposed={} last={}{}", m.proposed, m.last, round(m.round))
        }
        Message::PreVoteReply(m) => {
            format!("PreVoteReply proposed={} {}{}", m.proposed, yes(m.granted), round(m.round))
        }
        Message::RequestVote(m) => {
            let is_transfer = if m.is_transfer { " transfer" } else { "" };
            format!("RequestVote last={}{is_transfer}", m.last)
        }
        Message::RequestVoteReply(m) => {
            format!("RequestVoteReply answers={} {}", m.request_term, yes(m.granted))
        }
        Message::AppendEntries(m) => {
            let entries = entries(&m.entries);
            format!("AppendEntries prev={} {entries} commit={}", m.previous, m.commit)
        }
        Message::AppendEntriesReply(m) => match m.outcome {
            AppendOutcome::Matched(index) => format!("AppendEntriesReply matched={index}"),
            AppendOutcome::Mismatched { rejected, try_at } => {
                format!("AppendEntriesReply mismatched={rejected} try={try_at}")
            }
        },
        Message::Heartbeat(m) => {
            let (released, awaited) = (
                unless_zero("released", m.witness_discard_index.0),
                names(&m.data_nodes_blocking_writes),
            );
            let awaited = if awaited.is_empty() { awaited } else { format!(" awaited={awaited}") };
            format!("Heartbeat round={} commit={}{released}{awaited}", m.round, m.commit)
        }
        Message::HeartbeatReply(m) => {
            let full = if m.is_disk_full { " full" } else { "" };
            let budget =
                unless_zero("used", m.budget.used) + &unless_zero("budget", m.budget.limit);
            format!("HeartbeatReply round={}{full}{budget}", m.round)
        }
        Message::SnapshotReply(m) => format!("SnapshotReply {}", m.position),
        Message::TimeoutNow => "TimeoutNow".to_owned(),
        Message::RecoveringReply(m) => format!("{} recovering", self::message(&m.reply)),
        Message::Remind(m) => format!("Remind {m}"),
        Message::ReplyWithGeneration(m) => {
            format!("{} generation={}", self::message(&m.reply), m.generation)
        }
        Message::Fenced(fence) => format!("Fenced below {fence}"),
        Message::Trust(m) if m.generation.0 > 0 => format!("Trust generation={}", m.generation),
        Message::Trust(_) => "Trust".to_owned(),
        Message::AskForEntries(after) => format!("AskForEntries after={after}"),
        Message::LentEntries(m) => {
            let (entries, commit) = (entries(&m.entries), unless_zero("commit", m.commit.0));
            format!(
                "LentEntries prev={} {entries} last={}{commit}",
                m.previous, m.sender_last_position
            )
        }
    }
}

/// Formats the round of a pre-vote; empty for round 0, which follows an election timeout and not a
/// hint that the leader is gone.
fn round(round: Round) -> String {
    unless_zero("round", round.0)
}

fn unless_zero(name: &str, value: u64) -> String {
    if value == 0 { String::new() } else { format!(" {name}={value}") }
}

fn names<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> String {
    nodes.into_iter().map(|each| node(*each)).collect::<Vec<_>>().join(" ")
}

/// Formats what a node knows about witnesses: `witnesses=[n3] abandoned=[] awaited=[n2] released=4`.
pub fn roles(replica: &Replica) -> String {
    let MemberRoles { witnesses, abandoned, .. } = &**replica.log().roles();
    let lists = [names(witnesses), names(abandoned), names(replica.data_nodes_blocking_writes())];
    let ([witnesses, abandoned, awaited], released) = (lists, replica.witness_discard_index());
    format!(
        "witnesses=[{witnesses}] abandoned=[{abandoned}] awaited=[{awaited}] released={released}"
    )
}

/// Formats members: `n1 n2 n3, then n1 n2, learners n4 (joins)`.
pub fn members(members: &Membership) -> String {
    let mut text = names(&members.voters);
    if members.is_joint() {
        text.push_str(&format!(", then {}", names(&members.next_voters)));
    }
    for learner in &members.learners {
        let joins = if learner.joins { " (joins)" } else { "" };
        text.push_str(&format!(", learner {}{joins}", node(learner.node)));
    }
    text
}

/// Formats an input of a node.
pub fn input(input: &Input) -> String {
    match input {
        Input::Message { from, term, message: body } => {
            format!("{}@{term} {}", node(*from), message(body))
        }
        Input::Timeout => "timeout".to_owned(),
        Input::WriteDurable(id) => format!("written w{}", id.0),
        Input::Propose { id, leader_term: None, .. } => format!("propose #{}", id.0),
        Input::Propose { id, leader_term: Some(term), .. } => {
            format!("propose #{} only in term {term}", id.0)
        }
        Input::ProposeNoOp(id) => format!("no-op #{}", id.0),
        Input::RaiseLevel(id, level) => format!("raise the level to {level} #{}", id.0),
        Input::ReadIndex(id) | Input::ReadIndexForFollower(id, ..) => format!("read #{}", id.0),
        Input::TransferLeadership(_, Some(to)) => format!("transfer leadership to {}", node(*to)),
        Input::TransferLeadership(_, None) => "transfer leadership".to_owned(),
        Input::Resign(to) => format!("resign in favour of n{to}"),
        Input::ChangeMembership(_, wanted) => format!("change the members to {}", members(wanted)),
        Input::SlowDisk(is_slow) => format!("slow disk: {is_slow}"),
        Input::DiskSpaceChanged(Space::Enough) => "space".to_owned(),
        Input::DiskSpaceChanged(Space::Full) => "disk full".to_owned(),
        Input::DiskSpaceChanged(Space::Exhausted) => "disk exhausted".to_owned(),
        Input::ClusterEstablished => "told of a commit".to_owned(),
        Input::PeerReportedOurPastState { is_disk_outdated: true, .. } => {
            "known by a later start".to_owned()
        }
        Input::PeerReportedOurPastState { committed_position_we_held: kept, .. } => {
            format!("known to have kept {kept}")
        }
        Input::PeerDisconnected(peer) => format!("lost {}", node(*peer)),
        Input::SnapshotTaken(meta) => format!("snapshot {} in place", meta.position),
        Input::SnapshotPart { from, term, meta, complete } => {
            let what = if *complete { "all" } else { "part" };
            format!("{}@{term} {what} of snapshot {}", node(*from), meta.position)
        }
        Input::SnapshotRestored(meta) => format!("snapshot {} restored", meta.position),
        Input::EntriesFetched(fetch, all) => {
            format!("{} fetched for {}", all.len(), node(fetch.to))
        }
        Input::SnapshotPartAcknowledged { follower: by, position, received_bytes: bytes } => {
            format!("{} has {bytes} bytes of snapshot {position}", node(*by))
        }
        Input::SnapshotFailed(peer) => format!("snapshot to {} failed", node(*peer)),
    }
}

/// Formats the answer to a request.
pub fn answer(answer: &Answer) -> String {
    match answer {
        Answer::Appended(position) => format!("appended {position}"),
        Answer::ReadAt(index) => format!("read at {index}"),
        Answer::NotLeader => "not leader".to_owned(),
        Answer::Busy => "busy".to_owned(),
        Answer::DiskFull => "full".to_owned(),
        Answer::MemberUnresponsive(peer) => format!("{} is not heard", node(*peer)),
        Answer::LevelTooLow(peer, known) => format!("{} knows level {known} at most", node(*peer)),
        Answer::TransferringLeadership(to) => format!("transfers leadership to {}", node(*to)),
        Answer::NoTransferTarget => "no successor".to_owned(),
        Answer::MembershipChangeInProgress => "another change is under way".to_owned(),
        Answer::MembershipVersionMismatch(version) => format!("the members have version {version}"),
        Answer::NewVoterLagging(voter) => format!("{} lags", node(*voter)),
        Answer::InvalidMembership => "invalid members".to_owned(),
    }
}

/// Formats a decision of the rules.
pub fn decision(decision: &Decision) -> String {
    match decision {
        Decision::Became(new, term) => format!("becomes {new} in term {term}"),
        Decision::NewTerm(term) => format!("adopts term {term}"),
        Decision::VoteGranted(to, term) => format!("votes for {} in term {term}", node(*to)),
        Decision::VoteRefused(to, why) => format!("refuses {}: {why:?}", node(*to)),
        Decision::LostQuorum => "hears no quorum".to_owned(),
        Decision::Truncated(at) => format!("replaces its log from {at} on"),
        Decision::Completed(from) => format!("has what it lacked of the log, from {}", node(*from)),
        Decision::Mismatched(from, at) => format!("does not hold {at} of {}", node(*from)),
        Decision::ElectionFailed(term) => format!("is not elected in term {term}"),
        Decision::Suspects(leader) => format!("suspects that {} is gone", node(*leader)),
        Decision::HeardAgain(leader) => format!("hears {} again", node(*leader)),
        Decision::MadeWay(for_whom) => format!("makes way for {}", node(*for_whom)),
        Decision::Lacks(leader, at) => format!("lacks what {} knows up to {at}", node(*leader)),
        Decision::Forgot(who, at) => format!("sees {} forget all after {at}", node(*who)),
        Decision::Probing(to) => format!("probes {} again", node(*to)),
        Decision::NeedsSnapshot(to) => format!("holds no more what {} needs", node(*to)),
        Decision::SnapshotFailed(to) => format!("gives up sending {} its snapshot", node(*to)),
        Decision::Unpinned(of) => format!("keeps no more of what {} needs", node(*of)),
        Decision::Snapshotted(from, at) => format!("hears that {} has all up to {at}", node(*from)),
        Decision::Installed(at) => format!("replaces its log by a snapshot up to {at}"),
        Decision::NoSpace => "has no space".to_owned(),
        Decision::Raises(level) => format!("raises the level to {level}"),
        Decision::HandsOver(to) => format!("transfers leadership to {}", node(*to)),
        Decision::LeadsOn(to) => format!("leads on, as {} did not take over", node(*to)),
        Decision::SlowDisk(is_slow) => format!("leaves the lead to others: {is_slow}"),
        Decision::Defers(wait) => format!("commits nothing for {} ms", wait.0 / 1_000),
        Decision::ChangesVoters(at) => format!("begins to change the voters at {at}"),
        Decision::ChangedVoters(at) => format!("ends the change of the voters at {at}"),
        Decision::TakesChangeBack(at) => format!("takes the change of the voters back at {at}"),
        Decision::Distrusts(who) => {
            format!("does not count {}, which may have forgotten", node(*who))
        }
        Decision::Trusts(who) => format!("counts {} again", node(*who)),
        Decision::Forgetful => "has forgotten what it promised".to_owned(),
        Decision::Trusted => "votes again".to_owned(),
        Decision::Outdated(of) => format!("finds {} too old for the log", node(*of)),
        Decision::StrangerIgnored(from) => format!("ignores {}: no member", node(*from)),
        Decision::Impossible(from, why) => format!("drops {}'s message: {why}", node(*from)),
    }
}

/// Parses a log position like `5@3`.
pub fn position(text: &str) -> Result<LogPosition, String> {
    let parts = text.split_once('@').ok_or(format!("{text:?} is no position like 5@3"))?;
    match (parts.0.parse(), parts.1.parse()) {
        (Ok(index), Ok(term)) => Ok(LogPosition::new(index, term)),
        _ => Err(format!("{text:?} is no position like 5@3")),
    }
}

/// Parses a node's id like `n1`.
pub fn node_id(text: &str) -> Result<NodeId, String> {
    let number = text.strip_prefix('n').and_then(|number| number.parse().ok());
    number.map(NodeId).ok_or(format!("{text:?} is no node like n1"))
}

/// Formats the messages that leave at once, like `@3 → n2 Heartbeat round=1 commit=0`.
pub fn sends(effects: &Effects) -> Vec<String> {
    effects.immediate_messages.iter().map(outgoing).collect()
}

/// Formats the messages that leave when everything handed to the disk is durable.
pub fn promises(effects: &Effects) -> Vec<String> {
    effects.messages_after_write.iter().map(outgoing).collect()
}

fn outgoing((to, term, body): &(NodeId, Term, Message)) -> String {
    format!("@{term} → {} {}", node(*to), message(body))
}

/// Formats what must become durable, like `term=3 vote=n1 [5@3]`; empty if there is nothing.
/// `reset=5@3` before the entries means that the log begins after that position.
pub fn write(effects: &Effects) -> String {
    effects.write.as_ref().map_or(String::new(), |write| {
        let vote = write.hard_state.voted_for.map_or("none".to_owned(), node);
        let reset =
            write.reset_log_to.map_or(String::new(), |position| format!("reset={position} "));
        format!("term={} vote={vote} {reset}{}", write.hard_state.term, entries(&write.entries))
    })
}

/// Formats the effects of a turn, one a line. A dashed arrow marks a promise that waits for the
/// disk.
pub fn turn(id: NodeId, term: Term, effects: &Effects, promises_wait: bool) -> String {
    let mut lines = String::new();
    for made in &effects.decisions {
        let _ = writeln!(lines, "n{id} {}", decision(made));
    }
    for sent in sends(effects) {
        let _ = writeln!(lines, "n{id}{sent}");
    }
    if let Some(written) = &effects.write {
        let _ = writeln!(lines, "n{id} writes w{}: {}", written.id.0, write(effects));
    }
    let arrow = if promises_wait { "⇢" } else { "→" };
    for promise in promises(effects) {
        let _ = writeln!(lines, "n{id}{}", promise.replacen('→', arrow, 1));
    }
    for (request, given) in &effects.answers {
        let _ = writeln!(lines, "n{id}@{term} answers #{}: {}", request.0, answer(given));
    }
    if let Some(commit) = effects.commit_index {
        let _ = writeln!(lines, "n{id}@{term} commits {commit}");
    }
    for fetch in &effects.entries_to_fetch {
        let _ =
            writeln!(lines, "n{id}@{term} reads from {} on for {}", fetch.first, node(fetch.to));
    }
    lines.push_str(&snapshots(id, term, effects));
    lines
}

/// Formats the effects of a turn that concern snapshots, one a line.
fn snapshots(id: NodeId, term: Term, effects: &Effects) -> String {
    let mut lines = String::new();
    for follower in &effects.send_snapshot_to {
        let _ = writeln!(lines, "n{id}@{term} sends {} its snapshot", node(*follower));
    }
    for (from, position) in &effects.incoming_snapshots_to_accept {
        let _ = writeln!(lines, "n{id}@{term} takes snapshot {position} of {}", node(*from));
    }
    if let Some(meta) = &effects.snapshot_to_load_into_new_machine {
        let _ = writeln!(lines, "n{id}@{term} restores snapshot {}", meta.position);
    }
    if let Some(meta) = &effects.restored_snapshot_to_activate {
        let _ = writeln!(lines, "n{id}@{term} installs snapshot {}", meta.position);
    }
    lines
}
