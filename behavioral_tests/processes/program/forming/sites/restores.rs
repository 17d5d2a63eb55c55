//! The second site takes over, and is restored before the first site returns.

use super::super::{NAMES, Site, logs};
use crate::common::Process;
use crate::program::output::{done, failed};

impl Site {
    /// Restores the second site host by host, with a list of only its own hosts.
    fn restore_second_site(&self, arguments: &str) -> [Process; 3] {
        let list = [2, 3, 4].map(|it| format!("{}={}", NAMES[it], self.address(it))).join(",");
        let settings = [("RAFT_CLUSTER_MEMBERS", &*list), ("RAFT_STANDBY", "false")];
        let nodes = [2, 3, 4].map(|node| {
            let words = Vec::from_iter(["restore"].into_iter().chain(arguments.split(' ')));
            done(&self.raft(node, &words).envs(settings).output().expect("it runs"));
            self.start(node, &settings)
        });
        (2..5).for_each(|node| self.await_key(node));
        nodes
    }
}

#[test]
#[ignore = "slow"]
fn the_first_site_stops_for_a_second_site_that_was_restored_with_supersede() {
    let (site, nodes, _) = Site::two();
    site.ok(0, "backup before");
    drop(nodes);
    let nodes = site.restore_second_site("before --supersede");
    site.first_site_stops(&[]);
    drop(nodes);

    // The first site forgets that it has stopped.
    (0..2).for_each(|it| std::fs::remove_file(site.data(it).join("takeover")).expect("a file"));
    (2..5).for_each(|node| site.empty(node));
    let _nodes = [2, 3, 4].map(|node| site.start_at_its_site(node));
    let restore = "restore before --cluster --without a --without b --supersede --yes";
    site.awaits(2, &Vec::from_iter(restore.split(' ')), |_| true);
    site.first_site_stops(&[]);
    site.awaits(2, &["cli", "set", "later", "yes"], |_| true);
}

#[test]
#[ignore = "slow"]
fn all_restored_hosts_get_the_mandate_of_any_replaced_directory() {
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
fn an_older_backup_supersedes_the_present_cluster_and_resuming_stops_the_new_hosts() {
    let site = Site { listed: 1, ..Site::new() };
    let mut old = site.start(0, &[]);
    site.awaits(0, &["cli", "set", "kept", "yes"], |_| true);
    site.ok(0, "backup monday.raft");
    site.ok(0, "restore monday.raft --cluster --yes");
    let supersede = format!("restore monday.raft --supersede --old-members {}", site.address(0));
    done(&site.run_alone(1, &supersede));
    let new = site.start_alone(1);
    logs(&mut old, "has superseded this one");
    failed(&site.run(0, &["takeover", "--resume", "--yes"]), 1, "and is running at");

    drop(new);
    site.ok(0, "takeover --resume --yes");
    logs(&mut site.start_alone(1), "has superseded this one");
    site.await_key(0);

    // A copy begins another service, which the backup cannot stop.
    drop(old);
    site.empty(0);
    site.ok(0, "restore monday.raft");
    let _copy = site.start(0, &[]);
    site.await_key(0);
    site.empty(1);
    failed(&site.run_alone(1, &supersede), 1, "does not continue the source's");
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
