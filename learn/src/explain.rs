//! Says what a node did, and by which rule. It reads only what went into a turn and what came out,
//! so its sentences stay true when a rule is broken.

use goldenscript::Command;
use messages::{AppendEntries, AppendOutcome, LogIndex, Message, NodeId, Term};
use rules::cluster::Turn;
use rules::{Cluster, notation, script};
use serde::Serialize;
use states::{Answer, Decision, Input, Refusal, Role, quorum};

use crate::clients::describe;

/// A rule, with an excerpt of that name in `excerpts.txt`. Of those that act in one step, the page
/// shows the one that comes last here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[expect(missing_docs, reason = "the excerpts have the titles")]
pub enum Rule {
    Sync,
    Echo,
    Follow,
    Heartbeat,
    Poll,
    Restart,
    CountPreVotes,
    GrantPreVote,
    CountVotes,
    OwnVote,
    NotLeader,
    Acknowledge,
    LearnCommit,
    Read,
    Store,
    Propose,
    Members,
    OldTerm,
    HigherTerm,
    HearsLeader,
    OneVote,
    UpToDate,
    Vote,
    Mismatch,
    BackUp,
    Timeout,
    Retry,
    Stand,
    Truncate,
    CheckQuorum,
    OwnTerm,
    ConfirmRead,
    Commit,
    Joint,
    EndJoint,
    Win,
}

/// Something that happened in a step.
#[derive(Clone, Debug, Serialize)]
pub struct Event {
    /// What happened.
    pub sentence: String,
    /// The rule that acted, if any did.
    pub rule: Option<Rule>,
}

impl Event {
    pub(crate) fn plain(sentence: impl Into<String>) -> Event {
        Event { sentence: sentence.into(), rule: None }
    }
}

/// A sentence without its subject, which is the node, and without its full stop.
type Deed = (Option<Rule>, String);

fn by(rule: Rule, words: impl Into<String>) -> Option<Deed> {
    Some((Some(rule), words.into()))
}

/// Tells what a command is about to do outside of the nodes' turns.
pub(crate) fn command(cluster: &Cluster, command: &Command) -> Option<Event> {
    let mut arguments = command.consume_args();
    let named = Vec::from_iter(std::iter::from_fn(|| arguments.next_pos()));
    let is_single = command.consume_args().take_key("nth").is_some();
    let place = script::place(cluster, &mut arguments).ok().flatten().filter(|_| is_single);
    let message = place.map(|place| &cluster.queue[place]);
    let what = message.map_or("the messages".to_owned(), |it| {
        format!("the {} from n{} to n{}", kind(&it.message), it.from, it.to)
    });
    let sentence = match (command.name.as_str(), &named[..]) {
        ("lose", _) => format!("The network drops {what}."),
        ("duplicate", _) => format!("The network duplicates {what}."),
        ("delay", _) => format!("The network delays {what} by {} ms.", script::DELAY.0 / 1000),
        ("deliver", _) if message.is_some_and(|it| !cluster.is_running(it.to)) => {
            format!("Nobody receives {what}, since that node is down.")
        }
        ("advance", [millis]) => format!("{millis} ms pass."),
        ("heal" | "partition", []) => "The partition heals.".to_owned(),
        ("partition", _) => format!("A partition separates {} from the rest.", list(&named)),
        ("crash", [node]) => format!("{node} crashes, and loses all that is not on its disk."),
        ("restart", [node]) => {
            let sentence = format!("{node} restarts from its disk, as a follower.");
            return Some(Event { sentence, rule: Some(Rule::Restart) });
        }
        _ => return None,
    };
    Some(Event::plain(sentence))
}

/// Tells what a node did in a turn.
pub(crate) fn turn(turn: &Turn) -> Vec<Event> {
    let (effects, id) = (&turn.effects, turn.raft.replica.id);
    let mut deeds = Vec::from_iter(turn.inputs.iter().filter_map(|it| input(turn, it)));
    deeds.extend(effects.decisions.iter().filter_map(|it| decision(turn, it)));
    deeds.extend(commitment(turn));
    deeds.extend(effects.answers.iter().filter_map(|(_, it)| answer(turn, it)));
    if deeds.is_empty() {
        let words = match turn.inputs.first() {
            Some(Input::Message { from, message, .. }) => {
                format!("needs to do nothing about the {} from n{from}", kind(message))
            }
            Some(Input::Timeout) if !turn.raft.replica.membership().is_voter(id) => {
                "is not a voter, so it starts no election".to_owned()
            }
            _ => "has nothing to do yet".to_owned(),
        };
        deeds.push((None, words));
    }
    let event = |(rule, words)| Event { sentence: format!("n{id} {words}."), rule };
    deeds.into_iter().map(event).collect()
}

/// Tells of an input that leads to no decision.
fn input(turn: &Turn, input: &Input) -> Option<Deed> {
    let beats =
        turn.effects.immediate_messages.iter().any(|(.., it)| matches!(it, Message::Heartbeat(_)));
    match input {
        Input::Message { from, term, message } => received(turn, *from, *term, message),
        Input::Timeout if beats && turn.role == Role::Leader => {
            by(Rule::Heartbeat, "sends heartbeats, which put off the followers' elections")
        }
        Input::WriteDurable(_) if turn.role == Role::Candidate => {
            by(Rule::OwnVote, "syncs its disk: its own vote counts once it is durable")
        }
        Input::WriteDurable(_) => {
            by(Rule::Sync, "syncs its disk, so what it wrote survives a crash")
        }
        Input::ReadIndex(_) if turn.role == Role::Leader => {
            by(Rule::Read, "holds the read until a majority confirms that it still leads")
        }
        _ => None,
    }
}

fn received(turn: &Turn, from: NodeId, term: Term, message: &Message) -> Option<Deed> {
    let is_refused =
        turn.effects.decisions.iter().any(|it| matches!(it, Decision::VoteRefused(..)));
    let own = turn.raft.replica.term();
    let yes_or_no = |granted| if granted { "yes" } else { "no" };
    // Winning a pre-vote raises the node's term above that of the reply.
    let stands = turn.effects.decisions.contains(&Decision::Became(Role::Candidate, own));
    // A node that steps down handles the message as a follower, and one that rises in its old role.
    let role = turn.role.min(turn.raft.state().role());
    match (message, role) {
        _ if is_refused => None,
        _ if term < own && !stands => {
            let kind = kind(message);
            by(Rule::OldTerm, format!("rejects the {kind} from n{from}, since term {term} is over"))
        }
        (Message::PreVote(_), _) => by(
            Rule::GrantPreVote,
            format!("tells n{from} that it would vote for it, which binds nobody"),
        ),
        (Message::PreVoteReply(reply), Role::PreCandidate) if reply.proposed > term => {
            let answer = yes_or_no(reply.granted);
            by(Rule::CountPreVotes, format!("gets a {answer} to its pre-vote from n{from}"))
        }
        (Message::RequestVoteReply(reply), Role::Candidate) => {
            by(Rule::CountVotes, format!("gets a {} from n{from}", yes_or_no(reply.granted)))
        }
        (Message::AppendEntries(request), Role::Follower) => stored(turn, from, request),
        (Message::Heartbeat(_), _)
            if turn.raft.state().leader(&turn.raft.replica) == Some(from) =>
        {
            by(Rule::Follow, format!("hears its leader n{from}, and restarts its election timer"))
        }
        (Message::HeartbeatReply(_), Role::Leader) => {
            by(Rule::Echo, format!("gets the reply to a heartbeat from n{from}"))
        }
        (Message::AppendEntriesReply(reply), Role::Leader) => match reply.outcome {
            AppendOutcome::Matched(index) => by(
                Rule::Acknowledge,
                format!("learns that n{from} has its log up to index {index}"),
            ),
            AppendOutcome::Mismatched { .. } => {
                let previous =
                    turn.effects.immediate_messages.iter().find_map(|sent| match sent {
                        (to, _, Message::AppendEntries(next)) if *to == from => Some(next.previous),
                        _ => None,
                    })?;
                by(Rule::BackUp, format!("backs up, and sends n{from} what follows {previous}"))
            }
        },
        _ => None,
    }
}

fn stored(turn: &Turn, from: NodeId, request: &AppendEntries) -> Option<Deed> {
    let effects = &turn.effects;
    let is_match = |(.., message): &(NodeId, Term, Message)| matches!(message, Message::AppendEntriesReply(it) if matches!(it.outcome, AppendOutcome::Matched(_)));
    let reply = match effects.immediate_messages.iter().any(is_match) {
        true => "and acknowledges at once",
        false if effects.messages_after_write.iter().any(is_match) => {
            "and acknowledges only after syncing its disk"
        }
        false => return None,
    };
    let last = turn.raft.replica.log().last();
    match effects.write.as_ref().map_or(&[][..], |write| &write.entries) {
        [] if last < turn.last => by(Rule::Truncate, format!("deletes its entries after {last}")),
        [] if request.entries.is_empty() => {
            by(Rule::Store, format!("confirms to n{from} that it has {}", request.previous))
        }
        [] => by(Rule::Store, format!("finds these entries from n{from} in its log already")),
        [entry] => by(Rule::Store, format!("appends {}, {reply}", describe(entry))),
        [first, ..] => {
            by(Rule::Store, format!("appends entries {} to {last}, {reply}", first.position))
        }
    }
}

fn decision(turn: &Turn, decision: &Decision) -> Option<Deed> {
    let decided = |it| turn.effects.decisions.contains(&it);
    match decision {
        Decision::Became(Role::Follower, _) => None,
        Decision::Became(Role::PreCandidate, _) => {
            by(Rule::Timeout, "hears no leader, and asks the others whether they would vote for it")
        }
        Decision::Became(Role::Candidate, term) => {
            by(Rule::Stand, format!("becomes a candidate in term {term}, and votes for itself"))
        }
        Decision::Became(Role::Leader, term) => {
            by(Rule::Win, format!("has enough votes, and becomes the leader of term {term}"))
        }
        Decision::NewTerm(term) if decided(Decision::Became(Role::Candidate, *term)) => None,
        Decision::NewTerm(term) if turn.role == Role::Follower => {
            by(Rule::HigherTerm, format!("sees the higher term {term}, and adopts it"))
        }
        Decision::NewTerm(term) => {
            by(Rule::HigherTerm, format!("sees the higher term {term}, and becomes a follower"))
        }
        Decision::VoteGranted(to, term) => {
            by(Rule::Vote, format!("votes for n{to} in term {term}"))
        }
        Decision::VoteRefused(to, why) => {
            let (rule, why) = match why {
                Refusal::HearsLeader => (Some(Rule::HearsLeader), "the current leader is alive"),
                Refusal::OldTerm => (Some(Rule::OldTerm), "the request is from an older term"),
                Refusal::VotedForOther => {
                    (Some(Rule::OneVote), "it has already voted in this term")
                }
                Refusal::LogBehind => (Some(Rule::UpToDate), "its own log is more up to date"),
                Refusal::Forgetful => (None, "an empty log cannot lead a cluster that has data"),
            };
            Some((rule, format!("refuses n{to}, because {why}")))
        }
        Decision::ElectionFailed(term) => {
            by(Rule::Retry, format!("gives up its attempt at term {term}, and tries again"))
        }
        Decision::LostQuorum => by(Rule::CheckQuorum, "reaches no majority, and steps down"),
        Decision::Mismatched(from, at) => {
            by(Rule::Mismatch, format!("rejects the append from n{from}, since it has no {at}"))
        }
        Decision::Truncated(at) => by(
            Rule::Truncate,
            format!("deletes its conflicting entries, from index {} on", at.index),
        ),
        Decision::Probing(to) => by(Rule::Poll, format!("asks n{to} whether its entries arrived")),
        Decision::ChangesVoters(at) => {
            by(Rule::Joint, format!("appends the joint configuration at index {at}"))
        }
        Decision::ChangedVoters(at) => {
            by(Rule::EndJoint, format!("appends the new configuration at index {at}"))
        }
        other => Some((None, notation::decision(other))),
    }
}

fn commitment(turn: &Turn) -> Option<Deed> {
    let (replica, state) = (&turn.raft.replica, turn.raft.state());
    if state.role() != Role::Leader {
        let index = turn.effects.commit_index?;
        return by(
            Rule::LearnCommit,
            format!("learns that the log is committed up to index {index}"),
        );
    }
    let stored = |id| match id == replica.id {
        true => replica.log().durable_index(),
        false => state.match_index(id).unwrap_or_default(),
    };
    let holders = |index: LogIndex| {
        let voters = replica.membership().all().filter(|id| stored(*id) >= index);
        list(&Vec::from_iter(voters.map(notation::node)))
    };
    if let Some(index) = turn.effects.commit_index {
        let (entry, holders) = (describe(replica.log().entry_in_memory(index)?), holders(index));
        return by(Rule::Commit, format!("commits {entry}, acknowledged by {holders}"));
    }
    let reached = quorum::highest_reached_by_quorum(replica.membership(), stored);
    let entry =
        replica.log().entry_in_memory(reached).filter(|_| reached > replica.commit_index())?;
    let (entry, holders) = (describe(entry), holders(reached));
    by(Rule::OwnTerm, format!("does not commit {entry}: it is on {holders}, but of an older term"))
}

fn answer(turn: &Turn, answer: &Answer) -> Option<Deed> {
    match answer {
        Answer::Appended(position) => {
            let entry = describe(turn.raft.replica.log().entry_in_memory(position.index)?);
            match turn.inputs.first() {
                Some(Input::ChangeMembership(..)) => {
                    by(Rule::Members, format!("appends {entry}, in force at once"))
                }
                _ => by(Rule::Propose, format!("appends {entry} to its log")),
            }
        }
        Answer::ReadAt(index) => {
            by(Rule::ConfirmRead, format!("is confirmed as leader, and reads at index {index}"))
        }
        Answer::NotLeader => {
            by(Rule::NotLeader, "refuses the request, because it is not the leader")
        }
        other => Some((None, format!("refuses the request: {}", notation::answer(other)))),
    }
}

/// Returns a message's name, like `RequestVote`.
pub(crate) fn kind(message: &Message) -> String {
    notation::message(message).split(' ').next().unwrap_or_default().to_owned()
}

/// Returns words like `n1, n2 and n3`.
fn list(names: &[impl std::borrow::Borrow<str>]) -> String {
    match names {
        [first @ .., last] if !first.is_empty() => {
            format!("{} and {}", first.join(", "), last.borrow())
        }
        _ => names.concat(),
    }
}
