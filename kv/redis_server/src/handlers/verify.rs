//! `RAFT.VERIFY`: tells a person what all nodes have found in their data and their files.

use messages::NodeId;
use messages::health::Condition;
use servers::group::health::{NotVerified, Verified};
use store::reply;

use crate::state::{Call, ConnectionState};

/// The beginning of the reply's last line if nothing is amiss.
#[doc(hidden)]
pub const ALL_WELL: &str = "all members hold the same data";

/// Executes `RAFT.VERIFY`: replies with a line for each member, and one with the verdict.
pub fn verify(_: &mut ConnectionState, call: Call) {
    let (server, status) = (call.node.server, (call.node.status)());
    let unavailable = server.settings.unavailable.word();
    let refusal = match call.node.fetched.verified.as_ref().expect("the batch has waited for it") {
        Ok(verified) => {
            let name = |id| server.member(&status, id).map_or_else(String::new, |each| each.name);
            let members = status.membership.all().map(|id| (name(id), id)).collect();
            return reply::bulk(call.out, lines(verified, members).join("\n").as_bytes());
        }
        Err(NotVerified::NotLeader) => {
            match status.leader.and_then(|leader| server.member(&status, leader)) {
                Some(leader) => format!("ERR ask the leader, at {}", leader.client),
                None => format!("{unavailable} no leader; nothing was compared"),
            }
        }
        Err(NotVerified::Unsupported) if !server.has_data(call.node.status) => server.not_caught_up(),
        Err(NotVerified::Unsupported) => {
            "ERR nodes compare their data from level 10 on, unless storage.verify is 0; see `raft upgrade`".into()
        }
        Err(NotVerified::Stopped) => format!("{unavailable} the node is stopping; see `raft status`"),
    };
    reply::error(call.out, &refusal);
}

fn lines(
    Verified { index, answers }: &Verified,
    mut members: Vec<(String, NodeId)>,
) -> Vec<String> {
    members.sort();
    let line = |(name, id): &(String, NodeId)| {
        let Some((digest, condition)) = answers.get(id) else {
            return format!("node {name}: no answer");
        };
        let more = match condition {
            Condition::Well => "",
            Condition::DamagedLog => "; its log is damaged",
            Condition::WrongData => "; a majority has shown it to be wrong",
        };
        format!("node {name}: digest {digest:016x}{more}")
    };
    let digests = || answers.values().map(|(digest, _)| digest);
    let verdict = if digests().min() != digests().max() {
        format!("the members hold different data after entry {index}; see `raft status`")
    } else if answers.values().any(|(_, condition)| *condition != Condition::Well) {
        "not all members are healthy; see `raft status`".to_owned()
    } else if members.iter().any(|(_, id)| !answers.contains_key(id)) {
        "not all members have answered; see `raft status`".to_owned()
    } else {
        format!("{ALL_WELL} after entry {index}, and their logs are intact")
    };
    members.iter().map(line).chain([verdict]).collect()
}
