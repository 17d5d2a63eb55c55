//! The second site takes over, and is restored before the first site returns.

use super::super::{NAMES, Site};
use crate::common::Process;

impl Site {
    /// Restores the second site host by host, with a list of only its own hosts.
    fn restore_second_site(&self, backup: &str) -> [Process; 3] {
        let list = [2, 3, 4].map(|it| format!("{}={}", NAMES[it], self.address(it))).join(",");
        let settings = [("RAFT_CLUSTER_MEMBERS", &*list), ("RAFT_STANDBY", "false")];
        let nodes = [2, 3, 4].map(|node| {
            self.ok(node, &format!("restore {backup}"));
            self.start(node, &settings)
        });
        (2..5).for_each(|node| self.await_key(node));
        nodes
    }
}

#[test]
#[ignore = "slow"]
fn every_restore_inherits_the_superseded_clusters_of_its_source() {
    let (site, nodes, _) = Site::two();
    let nodes = site.take_over(nodes);
    site.ok(2, "backup after");
    drop(nodes);

    (2..5).for_each(|node| site.empty(node));
    let nodes = [2, 3, 4].map(|node| site.start_at_its_site(node));
    let restore = ["restore", "after", "--cluster", "--without", "a", "--without", "b", "--yes"];
    site.awaits(2, &restore, |_| true);
    site.first_site_stops(&[]);
    drop(nodes);

    // The first site forgets that it has stopped.
    (0..2).for_each(|it| std::fs::remove_file(site.data(it).join("takeover")).expect("a file"));
    (2..5).for_each(|node| site.empty(node));
    let _nodes = site.restore_second_site("after");
    site.first_site_stops(&[]);
    site.awaits(2, &["cli", "set", "later", "yes"], |_| true);
}

#[test]
#[ignore = "slow"]
fn all_restored_hosts_inherit_what_any_replaced_directory_had_superseded() {
    let (site, nodes, _) = Site::two();
    site.ok(0, "backup before");
    drop(site.take_over(nodes));
    (3..5).for_each(|node| site.empty(node));
    let [informed, _d, _e] = site.restore_second_site("before");
    drop(informed);
    site.first_site_stops(&[]);
    site.awaits(3, &["cli", "set", "later", "yes"], |_| true);
}
