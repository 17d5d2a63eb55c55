//! The witness in a node's status, metrics and error messages.

use config::limits::Limit;
use messages::{NodeId, NodeKind, WitnessDiskBudget};
use servers::group::api::{NodeRefusal, Outcome};
use servers::group::health::member_health::SelfCheck;
use servers::monitoring::warnings::overload::OVERLOADED;
use servers::monitoring::warnings::witness::REMEDIES;

use super::node::Admin;
use crate::protocol::exposition::Page;
use crate::protocol::status::{ClusterStatus, MemberStatus, Name};
use crate::protocol::witness::{ASK_A_DATA_NODE, HAS_NO_DATA};

/// Names the witnesses in a status, and adds their budget to its limits.
pub(crate) fn complete(status: &mut ClusterStatus, check: &SelfCheck) {
    let role = NodeKind::Witness.name();
    if check.kind == NodeKind::Witness {
        role.clone_into(&mut status.role);
    }
    for row in status.members.iter_mut().filter(|row| row.role.as_deref() != Some("silent")) {
        let is_logged = crate::protocol::report::id(&row.id)
            .is_some_and(|id| check.roles.witnesses.contains(&NodeId(id)));
        if is_logged || (check.kind == NodeKind::Witness && row.name == status.node) {
            row.role = Some(role.to_owned());
        }
    }
    status.limits.extend(check.budget.map(|WitnessDiskBudget { used, limit, abandon_after }| {
        Limit {
            name: "log_of_the_witness".to_owned(),
            used: Some(used),
            limit: Some(limit),
            unit: "bytes".to_owned(),
            also: None,
            key: Some("witness.log".to_owned()),
            then: if abandon_after > 0 {
                "a data node is abandoned"
            } else {
                "writes are refused: TRYAGAIN"
            }
            .to_owned(),
        }
    }));
}

impl Admin {
    /// Returns the kind of a member, as this node's log states it.
    pub fn kind_of(&self, member: &MemberStatus) -> NodeKind {
        let (status, check) = self.mailbox.published().checked_status();
        let node = NodeId(crate::protocol::report::id(&member.id).unwrap_or_default());
        check.roles.kind_of(&status.membership, node)
    }

    /// Returns why a batch was not applied, if a witness or overload is the reason.
    pub fn explain(&self, outcome: &Outcome) -> Option<String> {
        let (status, check) = self.mailbox.published().checked_status();
        let find = |node| self.settings.names.find(&status, node);
        if *outcome == Outcome::Refused(NodeRefusal::Witness) {
            let others = status.membership.others(status.id).filter_map(find);
            let place =
                |it: Name| if it.has_address() { it.client } else { format!("node {}", it.name) };
            let places = Vec::from_iter(others.map(place)).join(", ");
            return Some(format!("{HAS_NO_DATA}{ASK_A_DATA_NODE}{places}"));
        }
        let awaited = Vec::from_iter(check.awaited.into_iter().filter_map(find).map(|it| it.name));
        if *outcome != Outcome::Busy {
            return None;
        }
        if awaited.is_empty() {
            let warning = status.troubles.iter().find(|it| it.kind == OVERLOADED)?;
            return Some(format!("overloaded: {}", warning.text));
        }
        Some(format!(
            "the witness's budget is used up, and node {} lacks its entries: {REMEDIES}",
            awaited.join(" and node ")
        ))
    }

    /// Returns the error for a request for the data, if this node is a witness.
    pub(crate) fn refusal_of_witness(&self) -> Option<String> {
        (!self.settings.kind.holds_data()).then(|| {
            format!(
                "ERR {}",
                self.explain(&Outcome::Refused(NodeRefusal::Witness)).unwrap_or_default()
            )
        })
    }

    /// Returns the metrics of the witness's budget, if this node knows it.
    pub fn witness_metrics(&self) -> String {
        let mut page = Page::default();
        if let Some(budget) = self.mailbox.published().checked_status().1.budget {
            page.gauge("raft_witness_used_bytes", "Entries that the witness may not drop yet.")
                .is(budget.used);
            page.gauge("raft_witness_limit_bytes", "The witness's budget for them.")
                .is(budget.limit);
        }
        page.text
    }
}
