//! A second failure during a forced takeover, and takeovers that must be refused.

use std::fs;

use serde_json::json;

use super::{Site, logs};
use crate::common::Process;
use crate::common::application::also_embedded;
use crate::program::output::failed;

impl Site {
    /// Has node c found the successor of a plan that all standbys have accepted, and node d enter
    /// it. Node c is lost before d gets any data.
    fn lose_the_founder(&self, nodes: &mut [Process], old: &str) {
        let state = |node| -> serde_json::Value {
            serde_json::from_str(&self.admin(node, &["raft.takeover"])).expect("JSON")
        };
        let voter = |(place, name): (usize, &str)| {
            let rows = state(2)["status"]["members"].as_array().cloned().expect("rows");
            let row = rows.into_iter().find(|row| row["name"] == name).expect("a member");
            json!({ "id": format!("a{place}"), "name": name, "peer": row["peer"], "address": row["address"] })
        };
        let voters = Vec::from_iter(["c", "d", "e"].into_iter().enumerate().map(voter));
        let (last, sites) = (state(2)["last"].clone(), json!([["c", "d", "e"], ["a", "b"]]));
        let plan = json!({
            "from": old, "to": "2a", "last": last, "voters": voters, "replaces": [], "sites": sites
        });
        (2..5)
            .for_each(|it| drop(self.admin(it, &["raft.takeover", "prepare", &plan.to_string()])));
        self.await_own_status(4, "step 1 of 3");
        for node in [2, 3] {
            // The node may close the connection before it has answered.
            self.call_admin(node, &["raft.takeover", "enter", old, "2a"]);
            self.await_own_status(node, "step 2 of 3");
            if node == 2 {
                nodes[2].kill();
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn the_others_take_over_without_a_lost_founder_which_then_rejoins() {
    let (site, mut nodes, old) = Site::two();
    nodes[..2].iter_mut().for_each(Process::kill);
    site.await_no_leader();
    site.lose_the_founder(&mut nodes, &old);
    failed(&site.run(3, &["takeover", "--force", "--yes"]), 1, "add --without c");
    let output = site.ok(3, "takeover --force --without c --yes");
    assert!(output.contains("left out: c. Writes that only they have are lost"), "{output}");
    assert!(output.ends_with("done: d, e vote\n"), "{output}");
    site.await_key(3);

    nodes[2] = site.start_at_its_site(2);
    site.await_own_status(2, "has superseded this one");
    failed(&site.run(3, &["takeover", "--rejoin", "--yes"]), 69, "do not answer: a, b");
    site.await_key(2);
    for (node, process) in nodes.iter_mut().enumerate().take(2) {
        site.empty(node);
        *process = site.start_at_its_site(node);
    }
    (0..2).for_each(|node| site.await_key(node));
    assert!(site.ok(3, "takeover --rejoin --yes").ends_with("done: c, d, e vote\n"));
}

#[test]
#[ignore = "slow"]
fn a_cancelled_takeover_gives_the_standbys_their_files_back_and_stops_nobody() {
    let (site, mut nodes, old) = Site::two();
    nodes[..2].iter_mut().for_each(Process::kill);
    site.await_no_leader();
    site.lose_the_founder(&mut nodes, &old);
    site.ok(3, "takeover --cancel --without c --yes");
    assert!(!site.data(3).join("aside-1").exists(), "its old files are back");
    (0..3).for_each(|node| nodes[node] = site.start_at_its_site(node));
    site.await_own_status(2, "has superseded this one");
    site.awaits(0, &["cli", "set", "later", "yes"], |_| true);
    site.awaits(0, &["takeover", "--rejoin", "--yes"], |it| it.ends_with("done: a, b vote\n"));
    (2..5).for_each(|node| drop(site.awaits(node, &["cli", "get", "later"], |it| it == "yes\n")));
}

#[test]
#[ignore = "slow"]
fn standbys_that_version_0_4_left_without_their_founder_return_to_their_files() {
    let (site, mut nodes, old) = Site::two();
    nodes.iter_mut().for_each(Process::kill);
    for (node, process) in nodes.iter_mut().enumerate().skip(3) {
        let moved = json!({ "from": old, "to": "2a", "part": "voter", "hosts": [site.address(2)] });
        let marks = json!({ "stopped": null, "superseded_by": null, "succession": moved });
        fs::write(site.data(node).join("takeover"), marks.to_string()).expect("a file");
        servers::storage::quarantine(&site.data(node)).expect("a disk");
        *process = site.start_at_its_site(node);
    }
    (3..5).for_each(|node| logs(&mut nodes[node], "back to its earlier files"));
    let words = ["takeover", "--force", "--without", "c", "--yes"];
    site.awaits(3, &words, |output| output.ends_with("done: d, e vote\n"));
    site.await_key(4);
}

#[test]
#[ignore = "slow"]
fn bad_input_changes_nothing_and_users_need_not_be_confirmed() {
    let (site, mut nodes, _) = Site::two();
    site.ok(0, "cli acl setuser shop on >s3cret ~shop:* +@all");
    site.awaits(0, &["status"], |it| it.matches("is 0.0 s behind").count() == 3);
    failed(&site.run(0, &["takeover", "--rejoin", "--yes"]), 1, "no node of a successor");
    failed(&site.run(0, &["takeover", "--to", "x", "--yes"]), 1, "no member called x");
    nodes.iter_mut().for_each(Process::kill);
    (2..5).for_each(|node| nodes[node] = site.start_at_its_site(node));
    site.await_no_leader();
    let mistyped = site.run(2, &["takeover", "--force", "--without", "ee", "--yes"]);
    failed(&mistyped, 1, "--without ee: there is no such node; the names are a, b, c, d, e");
    let mut stranger = site.raft(2, &["takeover", "--force", "--yes"]);
    stranger.env("RAFT_CLUSTER_SECRET", "a secret that nobody else has");
    stranger.env_remove("RAFT_CLIENT_PASSWORD");
    failed(&stranger.output().expect("it runs"), 69, "secret");
    assert!((2..5).all(|node| !site.data(node).join("takeover").exists()));
    assert!(site.ok(2, "takeover --force --yes").ends_with("done: c, d, e vote\n"));
}

#[test]
#[ignore = "slow"]
fn the_secret_alone_gets_a_backup_and_a_takeover_from_restarted_standbys_with_users() {
    let (site, mut nodes, _) = Site { listed: 5, has_password: false, ..Site::new() }.start_both();
    site.ok(0, "cli acl setuser shop on >s3cret ~shop:* +@all");
    site.awaits(0, &["cli", "wait", "4", "1000"], |copies| copies.ends_with("4\n"));
    nodes.iter_mut().for_each(Process::kill);
    (2..5).for_each(|node| nodes[node] = site.start_at_its_site(node));
    site.await_no_leader();
    assert!(site.ok(2, "backup saved --allow-stale").contains("stale: "));
    assert!(site.ok(2, "takeover --force --yes").ends_with("done: c, d, e vote\n"));
    site.await_key(3);
}

also_embedded!(the_others_take_over_without_a_lost_founder_which_then_rejoins);
