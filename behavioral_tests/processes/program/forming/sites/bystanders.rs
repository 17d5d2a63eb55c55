//! A restore without `--supersede` refuses to stop a serving cluster that it does not replace.

use std::fs;
use std::process::Output;

use super::super::{NAMES, Site, logs};
use crate::common::Process;
use crate::program::output::{done, failed};

const STANDBY: [(&str, &str); 1] = [("RAFT_STANDBY", "true")];

impl Site {
    /// Returns a member list of only this node.
    fn only(&self, node: usize) -> String {
        format!("{}={}", NAMES[node], self.address(node))
    }

    fn run_alone(&self, node: usize, line: &str) -> Output {
        let mut command = self.raft(node, &Vec::from_iter(line.split(' ')));
        command.env("RAFT_CLUSTER_MEMBERS", self.only(node)).output().expect("it runs")
    }

    fn start_alone(&self, node: usize) -> Process {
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
#[ignore = "slow"]
fn a_restore_refuses_to_stop_a_cluster_that_was_kept_without_resume() {
    let (site, cluster) = Site::after_an_abandoned_takeover(3);
    let mut kept = site.start_serving(0);
    let refusal = format!("cluster {cluster} is serving, with node ");

    // Only the directory records the first site.
    failed(&site.run_alone(1, "restore abandoned"), 1, &format!("a at {}", site.address(0)));
    failed(&site.run_alone(1, "restore abandoned --with-users"), 1, &refusal);
    assert!(!site.data(1).join("restore-pending").exists());
    (1..3).for_each(|node| site.empty(node));
    let unseen = done(&site.run_alone(1, "restore abandoned"));
    assert!(unseen.contains(&format!("the source has superseded cluster {cluster}")), "{unseen}");
    site.empty(1);

    // A host that the source records has joined the kept cluster.
    let _standby = site.start(2, &STANDBY);
    site.awaits(2, &["cli", "get", "later"], |value| value == "yes\n");
    failed(&site.run_alone(1, "restore abandoned"), 1, &refusal);
    let spare = site.start_alone(3);
    site.awaits(3, &["cli", "set", "kept", "no"], |_| true);
    failed(&site.run_alone(3, "restore abandoned --cluster --yes"), 1, &refusal);
    done(&site.run_alone(3, "restore abandoned --cluster --supersede --plan"));
    drop(spare);

    // These replace the kept cluster itself.
    site.ok(1, "restore abandoned");
    site.ok(0, "restore abandoned --cluster --without b --plan");

    done(&site.run_alone(1, "restore abandoned --supersede"));
    let _copy = site.start_alone(1);
    logs(&mut kept, "has superseded this one");
}

#[test]
#[ignore = "slow"]
fn a_resumed_cluster_prevents_only_the_restore_of_a_successor_that_it_has_not_abandoned() {
    let (site, cluster) = Site::after_an_abandoned_takeover(2);
    let successor = site.start(1, &STANDBY);
    site.await_key(1);
    let mut kept = site.start(0, &[]);
    logs(&mut kept, "has superseded this one");
    drop(successor);
    site.awaits(0, &["takeover", "--resume", "--yes"], |_| true);
    site.awaits(0, &["cli", "set", "later", "yes"], |_| true);
    done(&site.run_alone(1, "restore abandoned"));

    // The kept cluster has never met this successor.
    drop(kept);
    let marks = fs::read(site.data(1).join("takeover")).expect("a file");
    done(&site.run_alone(1, "restore abandoned --supersede"));
    let restored = site.start_alone(1);
    site.await_key(1);
    site.ok(1, &format!("backup restored --at {}", site.address(1)));
    drop(restored);
    site.empty(1);
    fs::create_dir(site.data(1)).expect("a directory");
    fs::write(site.data(1).join("takeover"), marks).expect("a file");
    let _kept = site.start_serving(0);
    failed(&site.run_alone(1, "restore restored"), 1, &format!("cluster {cluster} is serving"));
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
    failed(&site.run_alone(0, "restore abandoned"), 1, "has changes to the users");
    done(&site.run_alone(0, "restore abandoned --with-users"));
}
