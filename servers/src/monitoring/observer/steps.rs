//! The steps of the protocol that people are shown, by the names that `docs/page.md` lists.

use messages::{AppendOutcome, Message, NodeId, RecoveringReply, Term};
use states::{Decision, Refusal, Time};

use super::RaftSummary;
use crate::os::clock::now;

/// Something that a node has done or learnt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// When, by the node's own clock.
    pub at: Time,
    /// The kind of step, such as `sends` or `refuses`.
    pub what: &'static str,
    /// The kind of message, the role or the reason; or empty.
    pub detail: &'static str,
    /// The other node that the step is about.
    pub about: Option<NodeId>,
    /// The term of the message.
    pub term: Option<Term>,
    /// The node's Raft state after it has handled the batch of inputs. `None` if this step is
    /// one of those inputs.
    pub stand: Option<RaftSummary>,
}

impl Step {
    pub(super) fn new(what: &'static str, detail: &'static str, about: Option<NodeId>) -> Step {
        Step { at: now(), what, detail, about, term: None, stand: None }
    }

    /// Returns the step for a decision, or `None` if the decision is not shown.
    pub(super) fn of(decision: &Decision) -> Option<Step> {
        let (what, detail, about) = match *decision {
            Decision::Became(role, _) => ("becomes", role.name(), None),
            Decision::VoteGranted(to, _) => ("votes", "", Some(to)),
            Decision::VoteRefused(to, why) => ("refuses", reason(why), Some(to)),
            Decision::Suspects(leader) => ("suspects", "", Some(leader)),
            Decision::HeardAgain(leader) => ("hears-again", "", Some(leader)),
            Decision::MadeWay(to) => ("makes-way", "", Some(to)),
            Decision::LostQuorum => ("lost-majority", "", None),
            Decision::ElectionFailed(_) => ("no-winner", "", None),
            Decision::HandsOver(to) => ("hands-over", "", Some(to)),
            Decision::Truncated(_) => ("truncates", "", None),
            Decision::Completed(by) => ("borrows", "", Some(by)),
            Decision::Distrusts(whom) => ("distrusts", "", Some(whom)),
            Decision::Trusts(whom) => ("trusts", "", Some(whom)),
            Decision::NeedsSnapshot(to) => ("offers-snapshot", "", Some(to)),
            Decision::Installed(_) => ("installs", "", None),
            _ => return None,
        };
        Some(Step::new(what, detail, about))
    }

    pub(super) fn is_input(&self) -> bool {
        matches!(self.what, "gets" | "loses")
    }
}

fn reason(refusal: Refusal) -> &'static str {
    match refusal {
        Refusal::HearsLeader => "hears-leader",
        Refusal::OldTerm => "old-term",
        Refusal::VotedForOther => "has-voted",
        Refusal::LogBehind => "log-behind",
        Refusal::Forgetful => "forgetful",
    }
}

/// Returns the name of a message that may be a step, and whether it is about the log.
pub(super) fn kind_of(message: &Message) -> Option<(&'static str, bool)> {
    let verdict = |is_granted, yes, no| if is_granted { yes } else { no };
    Some(match message {
        Message::PreVote(_) => ("pre-vote", false),
        Message::PreVoteReply(it) => (verdict(it.granted, "pre-vote-yes", "pre-vote-no"), false),
        Message::RequestVote(_) => ("vote", false),
        Message::RequestVoteReply(it) => (verdict(it.granted, "vote-yes", "vote-no"), false),
        Message::TimeoutNow => ("timeout-now", false),
        Message::AppendEntries(_) => ("append", true),
        Message::AppendEntriesReply(reply) => {
            let is_matched = matches!(reply.outcome, AppendOutcome::Matched(_));
            (verdict(is_matched, "append-yes", "append-no"), true)
        }
        Message::ReplyWithGeneration(stamped) => return kind_of(&stamped.reply),
        Message::RecoveringReply(RecoveringReply { reply, .. }) => return kind_of(reply),
        _ => return None,
    })
}
