//! A restore without `--supersede` stops nobody, and refuses where it could be meant to.

use std::process::Output;

use super::super::{NAMES, Site, logs};
use crate::common::Process;
use crate::common::cluster::await_some;
use crate::program::output::{done, failed};

const STANDBY: [(&str, &str); 1] = [("RAFT_STANDBY", "true")];

impl Site {
    /// Returns a member list of only this node.
    fn only(&self, node: usize) -> String {
        format!("{}={}", NAMES[node], self.address(node))
    }

    pub(super) fn run_alone(&self, node: usize, line: &str) -> Output {
        let mut command = self.raft(node, &Vec::from_iter(line.split(' ')));
        command.env("RAFT_CLUSTER_MEMBERS", self.only(node)).output().expect("it runs")
    }

    pub(super) fn start_alone(&self, node: usize) -> Process {
        self.start(node, &[("RAFT_CLUSTER_MEMBERS", &self.only(node))])
    }

    /// Lets the standbys from `b` on take over from the voter `a`, and saves their backup
    /// `abandoned`. All nodes are stopped afterwards. Also returns the ID of the first cluster.
    fn after_an_abandoned_takeover(listed: usize) -> (Site, String) {
        let site = Site { listed, ..Site::new() };
        let voter = site.start(0, &[]);
        let _standbys = Vec::from_iter((1..listed).map(|node| site.start(node, &STANDBY)));
        site.awaits(0, &["member", "list"], |it| it.matches("stands by").count() == listed - 1);
        site.ok(0, "cli acl setuser fired on >pw ~* +@all");
        site.ok(0, "cli set kept yes");
        (1..listed).for_each(|node| site.await_key(node));
        let cluster = site.status(0)["cluster"].as_str().expect("an id").to_owned();
        drop(voter);
        site.awaits(1, &["takeover", "--force", "--yes"], |_| true);
        site.ok(1, &format!("backup abandoned --at {}", site.address(1)));
        (site, cluster)
    }

    fn start_serving(&self, node: usize) -> Process {
        let process = self.start(node, &[]);
        self.awaits(node, &["cli", "set", "later", "yes"], |_| true);
        process
    }
}

#[test]
fn a_copy_of_an_undone_takeover_stops_nobody_unless_it_is_to_supersede() {
    let (site, _) = Site::after_an_abandoned_takeover(2);
    site.empty(1);
    let said = done(&site.run_alone(1, "restore abandoned"));
    assert!(said.contains("this is a copy, so no cluster will stop"), "{said}");
    let copy = site.start_alone(1);
    site.await_key(1);
    // A node asks its standbys' hosts before it serves.
    let mut kept = site.start_serving(0);
    failed(&site.run(0, &["takeover", "--rejoin", "--yes"]), 1, "no node of a successor");

    drop(copy);
    done(&site.run_alone(1, "restore abandoned --supersede"));
    let _successor = site.start_alone(1);
    logs(&mut kept, "has superseded this one");
    let refused = site.run(0, &["cli", "--at", &site.address(0), "set", "lost", "yes"]);
    let said = String::from_utf8_lossy(&[refused.stdout, refused.stderr].concat()).into_owned();
    assert!(said.contains("has replaced this node's cluster"), "{said}");
}

#[test]
#[ignore = "slow"]
fn a_copy_with_the_pinned_id_stops_nobody() {
    let site = Site::new();
    let ([a, b, c], cluster) = site.bootstrap();
    site.ok(0, "backup monday.raft");
    drop(c);
    site.empty(2);
    let _copy =
        site.start(2, &[("RAFT_CLUSTER_MEMBERS", &site.only(2)), ("RAFT_CLUSTER_ID", &cluster)]);
    let said = await_some("a restore", || {
        let output = site.run_alone(2, "restore monday.raft --cluster --yes");
        output.status.success().then(|| done(&output))
    });
    assert!(said.contains("this is a copy, so no cluster will stop"), "{said}");
    drop((a, b));
    let _production = [site.start(1, &[]), site.start_serving(0)];
}

#[test]
#[ignore = "slow"]
fn a_restore_that_may_be_a_rescue_or_a_copy_is_refused() {
    let (site, _) = Site::after_an_abandoned_takeover(3);
    let omits = "has members that cluster.members lacks, or has at other addresses: c";
    failed(&site.run_alone(1, "restore abandoned"), 1, omits);
    assert!(!site.data(1).join("restore-pending").exists());
    // The command may see another list than the node.
    site.ok(1, "restore abandoned");
    logs(&mut site.start_alone(1), omits);
    std::fs::remove_file(site.data(1).join("restore-pending")).expect("it is still staged");

    let successor = [1, 2].map(|node| site.start(node, &STANDBY));
    site.await_key(1);
    logs(&mut site.start(0, &[]), "has superseded this one");
    drop(successor);
    failed(&site.run(0, &["restore", "abandoned"]), 1, "which has stopped for cluster");

    site.empty(1);
    let _empty = site.start(1, &[]);
    await_some("the refusal", || {
        let line =
            ["restore", "abandoned", "--cluster", "--yes", "--without", "a", "--without", "c"];
        String::from_utf8(site.run(1, &line).stderr)
            .ok()?
            .contains("all nodes are empty")
            .then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn a_newer_backup_of_the_first_site_keeps_no_deleted_user_unnoticed() {
    let (site, _) = Site::after_an_abandoned_takeover(2);
    let first = site.start_serving(0);
    site.ok(0, "cli acl deluser fired");
    site.ok(0, "backup newer");
    drop(first);
    let _second = site.start_serving(1);
    let restore = ["restore", "newer", "--cluster", "--without", "a", "--yes"];
    failed(&site.run(1, &restore), 1, "changes to the users that this cluster has missed");
    let plan = site.ok(1, "restore newer --cluster --without a --keys * --plan");
    assert!(plan.contains("users and passwords stay as they are now"), "{plan}");
    done(&site.run(1, &[&restore[..], &["--with-users"]].concat()));
    assert!(!site.ok(1, "cli acl users").contains("fired"));
}

#[test]
#[ignore = "slow"]
fn the_backup_of_an_abandoned_cluster_revives_no_user_that_was_deleted_since() {
    let (site, _) = Site::after_an_abandoned_takeover(2);
    site.empty(1);
    let kept = site.start_serving(0);
    site.ok(0, "cli acl deluser fired");
    let plan = site.ok(0, "restore abandoned --cluster --without b --plan");
    assert!(plan.contains("users and passwords stay as they are now"), "{plan}");
    drop(kept);
    failed(&site.run(0, &["restore", "abandoned"]), 1, "has changes to the users");
    site.ok(0, "restore abandoned --with-users");
}

#[test]
#[ignore = "slow"]
fn the_directory_of_a_removed_node_leads_no_restore_to_its_former_cluster() {
    let site = Site::new();
    let ([_a, _b, c], _) = site.bootstrap();
    site.ok(0, "backup monday.raft");
    site.awaits(0, &["member", "remove", "c", "--yes"], |_| true);
    drop(c);
    let _leftover = site.start_alone(2);
    await_some("the refusal", || {
        let output = site.run_alone(2, "restore monday.raft --cluster --yes");
        assert!(!output.status.success());
        let said = String::from_utf8(output.stderr).ok()?;
        eprintln!("{said}");
        said.contains("has members that cluster.members lacks").then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn a_restore_that_is_begun_again_still_replaces_the_old_data() {
    let site = Site::new();
    let (nodes, cluster) = site.bootstrap();
    site.ok(0, "backup monday.raft");
    drop(nodes);
    for _ in 0..2 {
        let said = site.ok(0, "restore monday.raft");
        assert!(said.contains(&format!("cluster {cluster} will stop")), "{said}");
        let _waiting = site.start(0, &[]);
        let has_begun = || !site.data(0).join("restore-pending").exists();
        await_some("the old data is quarantined", || has_begun().then_some(()));
    }
}

#[test]
#[ignore = "slow"]
fn the_first_host_stops_although_it_was_off_during_two_moves() {
    let site = Site::new();
    let first = site.start_alone(0);
    await_some("a write", || site.run_alone(0, "cli set kept yes").status.success().then_some(()));
    done(&site.run_alone(0, "backup 1"));
    drop(first);
    let move_to = |node: usize| {
        done(&site.run_alone(node, &format!("restore {node} --supersede")));
        let process = site.start_alone(node);
        site.await_key(node);
        process
    };
    let mut second = move_to(1);
    done(&site.run_alone(1, "backup 2"));
    let _third = move_to(2);
    logs(&mut second, "has superseded this one");
    drop(second);
    logs(&mut site.start_alone(0), "has superseded this one");
}

#[test]
#[ignore = "slow"]
fn an_old_host_that_does_not_stop_causes_a_warning() {
    let site = Site::new();
    let first = site.start_alone(0);
    await_some("a write", || site.run_alone(0, "cli set kept yes").status.success().then_some(()));
    done(&site.run_alone(0, "backup monday.raft"));
    drop(first);
    site.empty(0);
    done(&site.run_alone(0, "restore monday.raft"));
    done(&site.run_alone(1, "restore monday.raft --supersede"));
    let _copy = site.start_alone(0);
    site.await_key(0);
    logs(&mut site.start_alone(1), "which does not stop for this one");
}
