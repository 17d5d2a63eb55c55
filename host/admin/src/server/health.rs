//! A leader's verdict on the health of its cluster, for its status and its metrics.

use messages::NodeId;
use servers::group::health::verdict::Obstacle;
use servers::lifecycle::ServiceState;
use states::Role;

use super::node::Admin;
use crate::protocol::exposition::Page;
use crate::protocol::health::Health;

impl Admin {
    /// Returns the verdict on the cluster, if this node leads it. `of_machine` is the state machine's
    /// own reason to refuse writes.
    pub fn health(&self, of_machine: Option<Obstacle>) -> Option<Health> {
        let status = self.mailbox.published().status();
        let mut situation =
            self.mailbox.published().situation().filter(|_| status.role == Role::Leader)?;
        let of_lifecycle = matches!(
            self.lifecycle_status.borrow().service,
            ServiceState::OtherCluster | ServiceState::Superseded
        )
        .then_some(Obstacle::OtherCluster);
        situation.evidence.obstacle = of_lifecycle.or(situation.evidence.obstacle).or(of_machine);
        let name = |node: NodeId| match self.settings.names.find(&status, node) {
            Some(member) => member.name,
            None => format!("{:016x}", node.0),
        };
        Some(Health::new(&situation, name))
    }

    /// Returns the metrics of that verdict.
    pub fn health_metrics(&self, of_machine: Option<Obstacle>) -> String {
        let mut page = Page::default();
        if let Some(health) = self.health(of_machine) {
            page.gauge("raft_writes_available", "1 if writes work.").is(u8::from(health.writes));
            page.gauge("raft_reads_available", "1 if reads work.").is(u8::from(health.reads));
            page.gauge("raft_write_obstacle", "1 for the reason why writes do not work.")
                .by("reason", health.obstacle.iter().map(|name| (name, 1)));
            page.gauge("raft_write_copies", "Nodes that store a new write.").is(health.copies);
            page.gauge("raft_broken_links", "Broken links between healthy voters.")
                .is(health.broken_links.len());
        }
        page.text
    }
}
