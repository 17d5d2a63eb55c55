//! The second site takes over, and is restored before the first site returns.

use super::super::{NAMES, Site, logs};
use crate::common::Process;
use crate::program::output::done;

impl Site {
    /// Restores the second site host by host, with a list of only its own hosts.
    fn restore_second_site(&self, backup: &str) -> [Process; 3] {
        let list = [2, 3, 4].map(|it| format!("{}={}", NAMES[it], self.address(it))).join(",");
        let settings = [("RAFT_CLUSTER_MEMBERS", &*list), ("RAFT_STANDBY", "false")];
        let nodes = [2, 3, 4].map(|node| {
            let said = self.ok(node, &format!("restore {backup}"));
            assert_eq!(said.contains("the source has superseded"), backup == "after", "{said}");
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

#[test]
#[ignore = "slow"]
fn a_sole_voter_that_has_stopped_does_not_stop_the_restored_cluster() {
    let site = Site { listed: 2, ..Site::new() };
    let (voter, standby) = (site.start(0, &[]), site.start(1, &[("RAFT_STANDBY", "true")]));
    site.awaits(0, &["member", "list"], |list| list.contains("stands by"));
    site.ok(0, "cli set kept yes");
    site.await_key(1);
    drop(voter);
    site.awaits(1, &["takeover", "--force", "--yes"], |_| true);
    site.ok(1, "backup after");
    drop(standby);
    site.ok(1, "restore after");
    let _restored = site.start(1, &[("RAFT_CLUSTER_MEMBERS", &format!("b={}", site.address(1)))]);
    site.await_key(1);

    let mut voter = site.start(0, &[]);
    logs(&mut voter, "has superseded this one");
    // Only calls over some time would stop the restored cluster.
    std::thread::sleep(std::time::Duration::from_secs(2));
    site.awaits(1, &["cli", "set", "later", "yes"], |_| true);
}

#[test]
#[ignore = "slow"]
fn a_copy_stops_a_resumed_cluster_only_for_a_takeover_that_was_not_undone() {
    let site = Site { listed: 2, ..Site::new() };
    let own = format!("b={}", site.address(1));
    let alone = [("RAFT_CLUSTER_MEMBERS", &*own)];
    let take_over = |voter: Process, backup: &str| {
        let _standby = site.start(1, &[("RAFT_STANDBY", "true")]);
        site.awaits(0, &["member", "list"], |list| list.contains("stands by"));
        site.awaits(0, &["cli", "set", "kept", "yes"], |_| true);
        site.await_key(1);
        drop(voter);
        site.awaits(1, &["takeover", "--force", "--yes"], |_| true);
        site.ok(1, &format!("backup {backup} --at {}", site.address(1)));
        let mut voter = site.start(0, &[]);
        logs(&mut voter, "has superseded this one");
        voter
    };
    let restore = |line: &str| {
        site.empty(1);
        site.ok(1, line);
        site.start(1, &alone)
    };
    let voter = take_over(site.start(0, &[]), "abandoned");
    site.awaits(0, &["takeover", "--resume", "--yes"], |_| true);

    drop(voter);
    let copy = restore("restore abandoned");
    site.await_key(1);
    site.ok(1, &format!("backup copied --at {}", site.address(1)));
    let mut voter = site.start(0, &[]);
    site.awaits(0, &["cli", "set", "later", "yes"], |_| true);
    assert!(!site.run(0, &["takeover", "--rejoin", "--yes"]).status.success());

    // A copy of the copy, by the other way to restore.
    drop((voter, copy));
    site.empty(1);
    let copy = site.start(1, &alone);
    site.awaits(1, &["cli", "set", "kept", "no"], |_| true);
    let mut command = site.raft(1, &["restore", "copied", "--cluster", "--yes"]);
    done(&command.envs(alone).output().expect("it runs"));
    voter = site.start(0, &[]);
    site.awaits(0, &["cli", "set", "later", "yes"], |_| true);
    drop(copy);

    let superseding = restore("restore abandoned --supersede");
    logs(&mut voter, "has superseded this one");
    drop(superseding);
    site.awaits(0, &["takeover", "--resume", "--yes"], |_| true);

    site.empty(1);
    site.awaits(0, &["cli", "set", "kept", "no"], |_| true);
    let marks = std::fs::read(site.data(0).join("takeover")).expect("a file");
    drop(take_over(voter, "second"));
    // The first site forgets that it has stopped.
    std::fs::write(site.data(0).join("takeover"), marks).expect("a file");
    let _copy = restore("restore second");
    site.await_key(1);
    logs(&mut site.start(0, &[]), "has superseded this one");
}

#[test]
#[ignore = "slow"]
fn a_removed_node_that_still_runs_does_not_prevent_a_takeover() {
    let (site, mut nodes, _) = Site::two();
    site.ok(0, "member remove e --yes");
    for node in 2..4 {
        site.awaits(node, &["member", "list"], |list| list.matches("stands by").count() == 2);
    }
    nodes.drain(..2);
    site.awaits(2, &["takeover", "--force", "--yes"], |it| it.ends_with("done: c, d vote\n"));
}
