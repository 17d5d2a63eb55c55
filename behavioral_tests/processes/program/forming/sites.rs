//! Two sites, as `docs/sites.md` promises: the voters a and b, and the standbys c, d and e.

mod copies;
mod credentials;
mod failures;
mod restores;

use std::fs;

use serde_json::{Value, json};

use super::{NAMES, Site, logs};
use crate::common::cluster::await_some;
use crate::common::{Process, raft};
use crate::program::output::failed;
use crate::program::page::Page;

impl Site {
    fn start_at_its_site(&self, node: usize) -> Process {
        self.start(node, &[("RAFT_STANDBY", if node < 2 { "false" } else { "true" })])
    }

    fn status(&self, node: usize) -> Value {
        serde_json::from_str(&self.awaits(node, &["status", "-o", "json"], |_| true)).expect("JSON")
    }

    /// Sends a command to a node's administrative port until it succeeds.
    fn admin(&self, node: usize, words: &[&str]) -> String {
        self.admin_until(node, words, |_| true)
    }

    fn admin_until(&self, node: usize, words: &[&str], fits: impl Fn(&str) -> bool) -> String {
        await_some(&words.join(" "), || {
            let reply = self.call_admin(node, words)?;
            fits(&reply).then_some(reply)
        })
    }

    /// Returns the text with which a node's administrative port answers, unless that is an error.
    fn call_admin(&self, node: usize, words: &[&str]) -> Option<String> {
        // With `cli` first, an application would be asked at its port for data.
        let of_node = self.raft(node, &["status"]);
        let mut command = raft();
        command.envs(of_node.get_envs().filter_map(|(name, value)| Some((name, value?))));
        let output =
            command.args(["cli", "--at", &self.address(node)]).args(words).output().ok()?;
        String::from_utf8(output.stdout).ok().filter(|_| output.status.success())
    }

    fn two() -> (Site, Vec<Process>, String) {
        Site { listed: 5, ..Site::new() }.start_both()
    }

    /// Starts both sites, and waits until all nodes have a key. Also returns the cluster's id.
    fn start_both(self) -> (Site, Vec<Process>, String) {
        let site = self;
        let nodes = (0..5).map(|node| site.start_at_its_site(node)).collect();
        for count in 0..=3 {
            site.awaits(0, &["member", "list"], |list| list.matches("stands by").count() >= count);
        }
        site.ok(0, "cli set kept yes");
        site.awaits(0, &["status"], |it| it.matches("is 0.0 s behind").count() == 3);
        (2..5).for_each(|node| site.await_key(node));
        let cluster = site.status(0)["cluster"].as_str().expect("an id").to_owned();
        (site, nodes, cluster)
    }

    /// Waits until the standbys answer, and have given up their leader.
    fn await_no_leader(&self) {
        self.awaits(2, &["takeover", "--force", "--plan"], |_| true);
    }

    /// Stops the first site, and lets the second take over. Returns its nodes.
    fn take_over(&self, mut nodes: Vec<Process>) -> Vec<Process> {
        nodes.drain(..2);
        self.await_no_leader();
        self.ok(2, "takeover --force --yes");
        nodes
    }

    /// Starts the first site, which must find that it has been superseded.
    fn first_site_stops(&self, more: &[(&str, &str)]) -> [Process; 2] {
        let settings = [more, &[("RAFT_STANDBY", "false")]].concat();
        let mut first = [0, 1].map(|node| self.start(node, &settings));
        first.iter_mut().for_each(|node| logs(node, "has superseded this one"));
        assert!(!self.run(0, &["cli", "set", "lost", "yes"]).status.success());
        first
    }

    fn await_own_status(&self, node: usize, words: &str) {
        self.admin_until(node, &["raft.status"], |status| status.contains(words));
    }
}

#[test]
fn the_sites_trade_places_and_clients_stay_at_their_own() {
    let (site, _nodes, cluster) = Site::two();
    failed(&site.run(0, &["member", "promote", "c", "--yes"]), 1, "node c is a standby");
    failed(&site.run(2, &["takeover", "--force", "--yes"]), 1, "is still the leader");
    assert!(site.ok(0, "takeover --plan").contains("after:  c, d, e vote; survives 1 failure"));
    for (voters, replicas) in [("c, d, e vote", 2), ("a, b vote", 1)] {
        assert!(site.ok(0, "takeover --yes").ends_with(&format!("{voters}\n")));
        let again = site.ok(0, &format!("takeover --to {} --yes", &voters[..1]));
        assert_eq!(again, format!("nothing to do: {voters}\n"));
        let status = site.status(0);
        assert_eq!(status["cluster"], cluster);
        let leader = NAMES.iter().position(|name| status["leader"] == *name).expect("a leader");
        site.await_key(leader);
        let wanted = format!("connected_slaves:{replicas}");
        site.awaits(leader, &["cli", "info", "replication"], |info| info.contains(&wanted));
    }
}

#[test]
#[ignore = "slow"]
fn a_new_host_with_the_second_sites_settings_votes_while_that_site_does() {
    for (standby, takeover, role) in
        [("true", "--force", "votes"), ("false", "--to b", "stands by")]
    {
        let site = Site { listed: 2, ..Site::new() };
        let mut nodes = vec![site.start(1, &[("RAFT_STANDBY", "true")]), site.start(0, &[])];
        site.awaits(0, &["member", "list"], |list| list.contains("stands by"));
        nodes.truncate(if takeover == "--force" { 1 } else { 2 });
        let words = Vec::from_iter(["takeover", "--yes"].into_iter().chain(takeover.split(' ')));
        site.awaits(1, &words, |_| true);
        let list = site.members(4).replace(&format!("c={},", site.address(2)), "");
        let _new = site.start(3, &[("RAFT_CLUSTER_MEMBERS", &list), ("RAFT_STANDBY", standby)]);
        let has_role = |row: &str| row.split_whitespace().next() == Some("d") && row.contains(role);
        site.awaits(1, &["member", "list"], |list| list.lines().any(has_role));
    }
}

#[test]
#[ignore = "slow"]
fn the_first_site_stops_for_its_successor_and_becomes_its_standby() {
    let (site, mut nodes, first_cluster) = Site::two();
    let page = Page::start(&mut site.raft(2, &["web"]));
    nodes.drain(..2);
    site.await_no_leader();
    nodes.pop();
    failed(&site.run(2, &["takeover", "--force", "--yes"]), 1, "standby e does not answer");
    assert!(site.ok(2, "takeover --force --without e --yes").ends_with("done: c, d vote\n"));
    site.ok(2, "cli set later yes");
    page.when("the page shows the successor", |data| {
        let mut frames = data["now"].as_array().into_iter().flatten();
        data["cluster"] != first_cluster && frames.any(|it| it["health"]["writes"] == true)
    });
    drop(page);

    let old = || {
        let mut old = [0, 1, 4].map(|node| site.start_at_its_site(node));
        old.iter_mut().for_each(|node| logs(node, "has superseded this one"));
        assert!(!site.run(0, &["cli", "set", "lost", "yes"]).status.success());
        old
    };
    let first = old();
    failed(&site.run(0, &["takeover", "--resume", "--yes"]), 1, "has superseded this one");
    drop((first, nodes));
    let _old = old();
    let _new = [2, 3].map(|node| site.start_at_its_site(node));
    site.await_key(2);
    let rejoined = site.ok(0, "takeover --rejoin --yes");
    assert!(rejoined.ends_with("done: c, d, e vote\n"), "{rejoined}");
    let gives_up = format!("node a gives up the data of cluster {first_cluster} for that of");
    assert!(rejoined.contains(&gives_up) && rejoined.contains("kept: node "), "{rejoined}");
    assert!(site.data(0).join("aside-1/superblock").exists());
    site.awaits(0, &["takeover", "--yes"], |done| done.ends_with("a, b vote\n"));
    assert_eq!(site.ok(0, "cli get later"), "yes\n");
}

#[test]
#[ignore = "slow"]
fn a_restore_keeps_the_roles_of_its_backup_in_whichever_order_the_hosts_come() {
    let (site, nodes, _) = Site::two();
    site.ok(0, "takeover --to c --yes");
    site.ok(2, "backup monday.raft");
    site.ok(2, "cli set kept wrong");
    let restore = |(node, process): (usize, Process)| {
        drop(process);
        let staged = site.ok(node, "restore monday.raft");
        assert!(staged.contains("c, d, e will vote, as in the source; a, b will be standbys"));
        let mut process = site.start_at_its_site(node);
        if node < 4 {
            logs(&mut process, "Every member needs the same `raft restore`");
        }
        process
    };
    let _nodes = Vec::from_iter(nodes.into_iter().enumerate().map(restore));
    (0..5).for_each(|node| site.await_key(node));
    site.awaits(2, &["member", "list"], |list| list.matches("stands by").count() == 2);
    assert_eq!(site.ok(0, "takeover --to c --yes"), "nothing to do: c, d, e vote\n");
}

#[test]
#[ignore = "slow"]
fn the_old_cluster_can_be_kept_whether_or_not_it_has_seen_its_successor() {
    for has_seen in [false, true] {
        let (site, mut second_site, cluster) = Site::two();
        second_site.drain(..2);
        site.await_no_leader();
        site.awaits(2, &["takeover", "--force", "--yes"], |it| it.ends_with("c, d, e vote\n"));
        let start_first_site = || [0, 1].map(|node| site.start_at_its_site(node));
        if has_seen {
            start_first_site().iter_mut().for_each(|node| logs(node, "has superseded this one"));
        }
        drop(second_site);
        (2..5).for_each(|node| fs::remove_dir_all(site.data(node)).expect("a directory"));

        let _first_site = start_first_site();
        (0..2).for_each(|node| site.await_own_status(node, "cluster"));
        site.awaits(0, &["takeover", "--resume", "--yes"], |it| it.contains("is chosen to serve"));
        site.awaits(0, &["cli", "set", "later", "yes"], |_| true);
        let _second_site = [2, 3, 4].map(|node| site.start_at_its_site(node));
        for node in 2..5 {
            site.awaits(node, &["cli", "get", "later"], |value| value == "yes\n");
            assert_eq!(site.status(node)["cluster"], cluster);
        }
        site.awaits(0, &["member", "list"], |list| list.matches("stands by").count() == 3);
    }
}

#[test]
#[ignore = "slow"]
fn a_takeover_that_version_0_4_has_begun_is_cancelled_or_finished_from_each_step() {
    let steps = ["one stopped", "all stopped", "chosen", "quarantined", "created", "one told"];
    for step in steps {
        let (site, mut nodes, old) = Site::two();
        nodes.drain(..2);
        site.await_no_leader();
        let all = Vec::from_iter((0..5).map(|node| site.address(node)));
        nodes.clear();
        for node in 2..if step == "one stopped" { 3 } else { 5 } {
            let marks = json!({ "stopped": old }).to_string();
            fs::write(site.data(node).join("takeover"), marks).expect("a file");
        }
        let mark = |node, part: &str, hosts: &[String]| {
            let succession = json!({ "from": old, "to": "2a", "part": part, "hosts": hosts });
            let marks = json!({ "succession": succession }).to_string();
            fs::write(site.data(node).join("takeover"), marks).expect("a file");
        };
        if !step.ends_with("stopped") {
            mark(2, "founder", &all);
        }
        match step {
            "quarantined" => drop(servers::storage::quarantine(&site.data(2)).expect("a disk")),
            "created" | "one told" => {
                logs(&mut site.start_at_its_site(2), "ready");
                if step == "created" {
                    mark(2, "founder", &all)
                } else {
                    mark(3, "voter", &all[2..3])
                }
            }
            _ => {}
        }
        nodes.extend((2..5).map(|node| site.start_at_its_site(node)));
        if step == "all stopped" {
            let _voters = [0, 1].map(|node| site.start_at_its_site(node));
            site.awaits(0, &["cli", "set", "later", "yes"], |_| true);
            (2..5).for_each(|node| site.await_own_status(node, "has stopped following"));
            failed(&site.run(2, &["takeover", "--force", "--yes"]), 1, "is still the leader");
            site.ok(2, "takeover --cancel --yes");
            (2..5).for_each(|node| drop(site.awaits(node, &["cli", "get", "later"], |_| true)));
        }
        (2..5).for_each(|node| site.await_own_status(node, "cluster"));
        site.awaits(2, &["takeover", "--force", "--yes"], |it| it.ends_with("c, d, e vote\n"));
        (2..5).for_each(|node| site.await_key(node));
        assert_ne!(site.status(2)["cluster"], old, "{step}");
    }
}

#[test]
#[ignore = "slow"]
fn only_a_restore_with_the_flag_supersedes_and_a_person_can_undo_that() {
    let site = Site::new();
    let ([mut a, _b, c], _) = site.bootstrap();
    site.ok(0, "backup good");
    drop(c);
    let alone = format!("c={}", site.address(2));
    let restored = |line| {
        site.ok(2, line);
        site.start(2, &[("RAFT_CLUSTER_MEMBERS", &alone)])
    };
    site.empty(2);
    let mut plain = restored("restore good");
    logs(&mut plain, "another cluster counts this address");
    assert!(!site.ok(2, "cli raft.status").contains("superseded"));
    site.await_key(0);
    drop(plain);
    let successor = restored("restore good --supersede");
    site.await_key(2);
    logs(&mut a, "has superseded this one");
    site.await_own_status(1, "has superseded this one");
    site.ok(2, "backup newer");
    drop(successor);
    let later = restored("restore newer --supersede");
    site.await_key(2);
    let status: Value = serde_json::from_str(&site.admin(2, &["raft.status"])).expect("JSON");
    assert_eq!(status["lifecycle"]["superseded"].as_array().map(Vec::len), Some(2));
    drop(later);
    site.ok(0, "takeover --resume --yes");
    site.await_key(0);
}
