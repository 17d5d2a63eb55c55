//! What nodes remember of elections, as `RAFT.HISTORY` sends it in JSON.

use messages::NodeId;
use serde::{Deserialize, Serialize};
use servers::group::api::Status;
use servers::monitoring::election_history::{Event, EventKind, History};
use states::{Decision, Refusal, Role};

use crate::protocol::status::Names;

/// What one node remembers, the oldest event first.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Account {
    /// The node's name.
    pub node: String,
    /// The events.
    pub events: Vec<Past>,
}

/// Something that happened at a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Past {
    /// The node's wall clock, in milliseconds since the UNIX epoch.
    pub at_ms: u64,
    /// The node's term.
    pub term: u64,
    /// The kind of event.
    pub what: What,
    /// The name of the other node that it was about.
    pub about: Option<String>,
}

/// Kinds of events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum What {
    /// The node was elected.
    Leads,
    /// The node heard of this leader.
    Follows,
    /// The node stood for election.
    Stands,
    /// The node voted for another one.
    Votes,
    /// The node refused another one, because it heard a leader.
    HearsLeader,
    /// The node refused another one, whose log was behind.
    LogBehind,
    /// The node refused another one, as it had voted already.
    HasVoted,
    /// The node refused another one, since it may have forgotten something itself.
    #[doc(alias = "recovering")]
    Forgetful,
    /// The node heard no majority, and led no more.
    LostMajority,
    /// The node lost the connection to its leader.
    LostLeader,
    /// The node let another one lead.
    #[doc(alias = "leadership_transfer")]
    HandsOver,
    /// The node's disk was full.
    NoSpace,
    /// The node's disk began to lag behind the others.
    SlowDisk,
    /// The node's disk kept up again.
    QuickDisk,
    /// Something that only a newer program knows.
    #[serde(other)]
    Unknown,
}

/// Returns the reply to `RAFT.HISTORY`.
pub fn history_json(history: &History, status: &Status, names: &Names) -> String {
    let name = |id: NodeId| names.find(status, id).map(|member| member.name);
    let events = history.events().filter_map(|event| past(event, name)).collect();
    let account = Account { node: name(status.id).unwrap_or_default(), events };
    serde_json::to_string(&account).expect("strings and numbers only")
}

fn past(event: &Event, name: impl Fn(NodeId) -> Option<String>) -> Option<Past> {
    let at_ms = event.at.0 / 1_000;
    let decision = match &event.what {
        EventKind::Decided(decision) => decision,
        EventKind::Follows(leader) => {
            let about = name(*leader);
            return Some(Past { at_ms, term: event.term.0, what: What::Follows, about });
        }
    };
    let (what, about) = match decision {
        Decision::Became(Role::Leader, _) => (What::Leads, None),
        Decision::Became(Role::Candidate, _) => (What::Stands, None),
        Decision::VoteGranted(to, _) => (What::Votes, Some(*to)),
        Decision::VoteRefused(to, why) => {
            let what = match why {
                Refusal::HearsLeader => What::HearsLeader,
                Refusal::LogBehind => What::LogBehind,
                Refusal::VotedForOther => What::HasVoted,
                Refusal::Forgetful => What::Forgetful,
                Refusal::OldTerm => return None,
            };
            (what, Some(*to))
        }
        Decision::LostQuorum => (What::LostMajority, None),
        Decision::Suspects(leader) => (What::LostLeader, Some(*leader)),
        Decision::HandsOver(to) => (What::HandsOver, Some(*to)),
        Decision::NoSpace => (What::NoSpace, None),
        Decision::SlowDisk(true) => (What::SlowDisk, None),
        Decision::SlowDisk(false) => (What::QuickDisk, None),
        Decision::Forgetful => (What::Forgetful, None),
        _ => return None,
    };
    Some(Past { at_ms, term: event.term.0, what, about: about.and_then(name) })
}
