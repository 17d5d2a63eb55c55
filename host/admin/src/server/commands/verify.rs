//! `RAFT.VERIFY`: tells a person what all nodes have found in their data and their files.

use std::collections::BTreeSet;

use messages::NodeId;
use messages::health::DataCondition;
use servers::group::integrity::digests::{VerifyError, VerifyOutcome};

use super::{View, not_caught_up};
use crate::protocol::resp::Reply;

/// The beginning of the reply's last line if nothing is amiss.
pub const ALL_WELL: &str = "all members hold the same data";

const UNSUPPORTED: &str = "ERR nodes do not compare their data while storage.verify is 0";

impl View {
    /// Replies to `RAFT.VERIFY` with a line for each member, and one with the verdict.
    pub(super) fn verified(
        &self,
        verified: &Result<VerifyOutcome, VerifyError>,
        witnesses: &BTreeSet<NodeId>,
    ) -> Reply {
        Reply::Error(match verified {
            Ok(verified) => {
                let members = self.status.membership.all().map(|id| (self.name(id), id)).collect();
                return Reply::text(lines(verified, members, witnesses).join("\n"));
            }
            Err(VerifyError::NotLeader) => self.not_leader("nothing was compared"),
            Err(VerifyError::Unsupported) if !self.has_data => not_caught_up(self.unavailable),
            Err(VerifyError::Unsupported) => UNSUPPORTED.into(),
            Err(VerifyError::Stopped) => {
                format!("{} the node is stopping; see `raft status`", self.unavailable.word())
            }
        })
    }
}

fn lines(
    VerifyOutcome { index, answers }: &VerifyOutcome,
    mut members: Vec<(String, NodeId)>,
    witnesses: &BTreeSet<NodeId>,
) -> Vec<String> {
    members.sort();
    let line = |(name, id): &(String, NodeId)| {
        let Some((digest, condition)) = answers.get(id) else {
            return format!("node {name}: no answer");
        };
        let more = match condition {
            DataCondition::Healthy => "",
            DataCondition::DamagedLog => "; its log is damaged",
            DataCondition::DivergedState => "; a majority has shown it to be wrong",
        };
        match witnesses.contains(id) {
            true => format!("node {name}: a witness, without data{more}"),
            false => format!("node {name}: digest {digest:016x}{more}"),
        }
    };
    let digests =
        || answers.iter().filter(|(id, _)| !witnesses.contains(id)).map(|(_, (digest, _))| digest);
    let verdict = if digests().min() != digests().max() {
        format!("the members hold different data after entry {index}; see `raft status`")
    } else if answers.values().any(|(_, condition)| *condition != DataCondition::Healthy) {
        "not all members are healthy; see `raft status`".to_owned()
    } else if members.iter().any(|(_, id)| !answers.contains_key(id)) {
        "not all members have answered; see `raft status`".to_owned()
    } else {
        format!("{ALL_WELL} after entry {index}, and their logs are intact")
    };
    members.iter().map(line).chain([verdict]).collect()
}
