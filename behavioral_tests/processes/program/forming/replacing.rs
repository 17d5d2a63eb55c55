//! `raft restore --cluster`, `raft recover` and `--supersede`, as `docs/disasters.md` promises.

use std::fs;
use std::os::unix::fs::FileExt;

use client::{Client, Reply};

use super::{Site, logs};
use crate::common::cluster::await_some;
use crate::common::{Process, TIMEOUT};
use crate::program::output::{done, failed};

impl Site {
    fn uploads(&self, node: usize) -> usize {
        let files = fs::read_dir(self.data(node)).expect("a directory").flatten();
        files.filter(|file| file.file_name().to_string_lossy().contains("upload")).count()
    }

    /// Starts a node with an empty directory, whose settings name this cluster.
    fn start_emptied(&self, node: usize, cluster: &str) -> Process {
        self.empty(node);
        let mut process = self.start(node, &[("RAFT_CLUSTER_ID", cluster)]);
        logs(&mut process, "is empty, and this node waits");
        process
    }

    /// Waits until a node accepts exactly these of the logins that the tests use.
    pub(super) fn await_logins(&self, node: usize, expected: &[&str]) {
        let works = |login: &&str| {
            let words = Vec::from_iter(["AUTH"].into_iter().chain(login.split(' ')));
            let reply = Client::connect(&self.address(node), TIMEOUT).map(|mut it| it.call(&words));
            matches!(reply, Ok(Ok(Reply::Status(_))))
        };
        await_some(&format!("only {expected:?} log in"), || {
            let found = ["hush", "current", "fired pw"].into_iter().filter(works);
            found.eq(expected.iter().copied()).then_some(())
        });
    }

    /// Starts an archiver, and waits until node `a` has saved a report with its range.
    fn start_archiver(&self) -> Process {
        let archiver = Process::start(&mut self.raft(0, &["archive", "place"]));
        await_some("the report is saved", || {
            let report = fs::read_to_string(self.data(0).join("last-archive.json")).ok()?;
            report.contains("\"restorable_us\":[").then_some(())
        });
        archiver
    }
}

#[test]
fn one_command_restores_a_cluster_that_serves() {
    let site = Site::new();
    let (mut nodes, cluster) = site.bootstrap();
    site.ok(0, "backup monday.raft");
    site.ok(0, "cli set kept wrong");

    let plan = site.ok(1, "restore monday.raft --cluster --plan");
    assert!(
        plan.contains("all later writes are lost") && plan.contains("voters: a, b, c"),
        "{plan}"
    );
    failed(&site.run(1, &["restore", "monday.raft", "--cluster"]), 2, "add --yes");
    site.ok(1, "restore monday.raft --cluster --plan --keys kept --supersede");
    let until = site.run(1, &["restore", "monday.raft", "--cluster", "--until", "5"]);
    failed(&until, 2, "--until needs an archive");
    assert_eq!(site.ok(0, "cli get kept"), "wrong\n");

    let restored = site.ok(1, "restore monday.raft --cluster --yes");
    assert!(
        restored.ends_with("done: a, b, c vote\n")
            && restored.contains(&format!("cluster {cluster} will stop"))
            && !restored.contains(&format!("serving as cluster {cluster}")),
        "{restored}"
    );
    assert_eq!(site.ok(0, "cli get kept"), "yes\n");
    for node in 0..3 {
        assert!(site.data(node).join("aside-1/superblock").exists());
        assert_eq!(site.uploads(node), 0);
    }
    logs(&mut nodes[0], "outcome=done command=raft.takeover \"PREPARE\"");
}

#[test]
fn a_restore_keeps_the_current_users_unless_told_otherwise() {
    let site = Site::new();
    let ([a, b, c], cluster) = site.bootstrap();
    site.ok(0, "cli acl setuser fired on >pw ~* +@all");
    site.ok(0, "backup monday.raft");
    site.ok(0, "cli acl deluser fired");
    site.ok(0, "cli acl setuser default resetpass >current");
    site.await_logins(0, &["current"]);

    // Only a restarted node without a leader knows the users.
    drop((a, b, c));
    let _nodes =
        [site.start(0, &[]), site.start_emptied(1, &cluster), site.start_emptied(2, &cluster)];
    let plan = site.awaits(1, &["restore", "monday.raft", "--cluster", "--plan"], |_| true);
    site.ok(1, "restore monday.raft --cluster --yes");
    site.await_logins(1, &["current"]);
    assert!(plan.contains("users and passwords stay as they are now"), "{plan}");

    site.ok(1, "restore monday.raft --cluster --yes --with-users");
    site.await_logins(1, &["hush", "fired pw"]);
}

#[test]
fn a_password_that_the_source_has_revoked_stays_revoked_on_new_disks() {
    let site = Site { listed: 1, ..Site::new() };
    let start = || {
        let node = site.start(0, &[]);
        site.awaits(0, &["cli", "set", "kept", "yes"], |_| true);
        node
    };
    let node = start();
    site.ok(0, "cli acl setuser default resetpass >current");
    site.ok(0, "backup monday.raft");
    drop(node);
    site.empty(0);

    let _node = start();
    for options in ["--supersede", "--supersede", "--with-users"] {
        site.ok(0, &format!("restore monday.raft --cluster --yes {options}"));
        site.await_logins(0, &["current"]);
    }
}

#[test]
#[ignore = "slow"]
fn new_hosts_get_the_users_of_the_source_unless_those_lock_the_operator_out() {
    let site = Site { listed: 1, ..Site::new() };
    let start = || {
        let node = site.start(0, &[]);
        site.awaits(0, &["cli", "set", "kept", "yes"], |_| true);
        node
    };
    let without_secret = |options: &str| {
        let line = format!("restore --cluster --yes --at {} {options}", site.address(0));
        site.bare(&line).env("RAFT_PASSWORD", "hush").output().expect("it runs")
    };
    let node = start();
    site.ok(0, "cli acl setuser fired on >pw ~* +@all");
    site.ok(0, "backup monday.raft");
    site.ok(0, "cli acl setuser default off");
    site.ok(0, "backup tuesday.raft");
    drop(node);
    site.empty(0);

    let _node = start();
    failed(&without_secret("tuesday.raft"), 1, "would refuse this command's login");
    site.ok(0, "restore tuesday.raft --cluster --plan");
    done(&without_secret("monday.raft"));
    site.await_logins(0, &["hush", "fired pw"]);
    failed(&without_secret("tuesday.raft --with-users"), 1, "the nodes have switched");
    site.await_logins(0, &["fired pw"]);
}

#[test]
fn a_partial_copy_does_not_pass_for_a_backup() {
    let site = Site { listed: 1, has_password: false, ..Site::new() };
    let node = site.start(0, &[]);
    site.awaits(0, &["cli", "set", "kept", "yes"], |_| true);
    site.ok(0, "cli acl setuser default >current");
    site.ok(0, "backup full.raft");
    site.ok(0, "backup taken.raft --keys k*");
    site.ok(0, "restore full.raft --keys k* --save selected.raft");
    site.ok(0, "restore selected.raft --save copied.raft");
    let mark = "a partial copy, with each key that matches \"k*\", and no users";
    for file in ["taken.raft", "selected.raft", "copied.raft"] {
        failed(&site.run(0, &["restore", file, "--cluster", "--yes"]), 2, mark);
        failed(&site.run(0, &["restore", file, "--drill"]), 65, mark);
        assert!(site.ok(0, &format!("inspect {file}")).contains(mark));
    }
    let with_users = ["restore", "taken.raft", "--cluster", "--keys", "*", "--with-users"];
    failed(&site.run(0, &with_users), 2, "needs a source that includes the users");

    site.ok(0, "restore taken.raft --cluster --yes --keys *");
    site.await_key(0);
    site.await_logins(0, &["current"]);
    drop(node);
    failed(&site.run(0, &["restore", "taken.raft", "--yes"]), 2, mark);
}

#[test]
#[ignore = "slow"]
fn a_restore_refuses_nodes_that_are_too_small_for_the_data() {
    let site = Site { listed: 1, ..Site::new() };
    let start = |memory| {
        let node = site.start(0, &[("RAFT_MEMORY", memory), ("RAFT_MAXMEMORY", "100MiB")]);
        site.awaits(0, &["cli", "set", "kept", "yes"], |_| true);
        node
    };
    let fill = |file: &str| {
        (0..6).for_each(|key| drop(site.ok(0, &format!("cli setrange {key} 5000000 x"))));
        site.ok(0, &format!("backup {file}"));
    };
    let large = start("1GiB");
    fill("large.raft");
    drop(large);
    site.empty(0);

    let mut staging = site.raft(0, &["restore", "large.raft"]);
    let output = staging.env("RAFT_MEMORY", "160MiB").output().expect("it runs");
    failed(&output, 1, "the memory of this node allows only 24 MiB of data");
    // Only the node may know its limit.
    site.ok(0, "restore large.raft");
    let output = site
        .raft(0, &["serve"])
        .envs([("RAFT_MEMORY", "160MiB"), ("RAFT_LOG_LEVEL", "error")])
        .output()
        .expect("it runs");
    failed(&output, 64, "restore-pending to cancel the restore");
    site.empty(0);

    let _small = start("160MiB");
    let output = site.run(0, &["restore", "large.raft", "--cluster", "--yes"]);
    failed(&output, 1, "the memory of node a allows only 24 MiB of data");
    site.ok(0, "restore large.raft --cluster --plan --keys 1");
    // A node can take back what it has held, even if that is more than is safe.
    fill("own.raft");
    site.ok(0, "restore own.raft --cluster --plan");
}

#[test]
#[ignore = "slow"]
fn a_recovery_does_not_drop_what_the_archive_has() {
    let site = Site::new();
    let ([a, b, c], cluster) = site.bootstrap();
    site.ok(0, "cli acl setuser fired on >pw ~* +@all");
    let mut archiver = site.start_archiver();
    site.await_logins(0, &["hush", "fired pw"]);
    drop(a);
    site.awaits(1, &["cli", "set", "later", "yes"], |_| true);
    site.ok(1, "cli acl deluser fired");
    archiver.signal(rustix::process::Signal::TERM);
    assert_eq!(archiver.exit_code(), Some(0));
    drop((b, c));
    let newer = "has acknowledged writes up to entry";
    let from = site.run(0, &["recover", "--from", "a", "--plan"]);
    let _nodes =
        [site.start(0, &[]), site.start_emptied(1, &cluster), site.start_emptied(2, &cluster)];
    site.await_logins(0, &["hush", "fired pw"]);
    let output = site.run(0, &["recover", "--yes"]);
    failed(&output, 1, newer);
    failed(&from, 1, newer);
    let refusal = String::from_utf8_lossy(&output.stderr);
    let (_, until) = refusal.split_once("add --until ").expect("advice");
    site.ok(0, &format!("recover --plan --until {}", until.split('.').next().expect("a word")));

    let [place, moved] = ["place", "moved"].map(|name| site.directory.path().join(name));
    fs::rename(place, moved).expect("a directory");
    failed(&site.run(0, &["recover", "--yes"]), 1, "cannot be read here");

    // The archive also has newer users than the surviving node.
    site.ok(0, "restore moved --cluster --yes");
    site.awaits(1, &["cli", "get", "later"], |value| value == "yes\n");
    site.await_logins(1, &["hush"]);
}

#[test]
#[ignore = "slow"]
fn emptied_nodes_expect_the_archiver_after_a_recovery_or_a_restore() {
    let site = Site::new();
    let ([a, b, c], cluster) = site.bootstrap();
    drop(site.start_archiver());
    let expects_archiver = || site.data(1).join("last-archive.json").exists();
    drop((b, c));
    let others = [1, 2].map(|node| site.start_emptied(node, &cluster));
    site.ok(0, "recover --yes");
    assert!(expects_archiver());

    drop((a, others));
    let _nodes = [0, 1, 2].map(|node| site.start_emptied(node, &cluster));
    site.ok(0, "restore place --cluster --yes");
    assert!(expects_archiver());
}

#[test]
#[ignore = "slow"]
fn a_recovery_names_damage_that_the_running_node_has_not_found() {
    let site = Site::new();
    let ([_a, b, c], cluster) = site.bootstrap();
    // A node writes the last page of its log again, which would undo damage there.
    for value in ["marked", &"x".repeat(8192), "last"] {
        site.ok(0, &format!("cli set other {value}"));
    }
    drop((b, c));
    let _emptied = [1, 2].map(|node| site.start_emptied(node, &cluster));
    let files = fs::read_dir(site.data(0)).expect("a directory").flatten().map(|file| file.path());
    for log in files.filter(|path| path.extension().is_some_and(|it| it == "log")) {
        let bytes = fs::read(&log).expect("a file");
        if let Some(offset) = bytes.windows(6).position(|word| word == b"marked") {
            let file = fs::File::options().write(true).open(log).expect("a file");
            file.write_all_at(b"X", offset as u64).expect("a write");
        }
    }
    failed(&site.run(0, &["recover", "--yes"]), 65, "raft backup --allow-stale");
}

#[test]
fn one_command_recovers_from_two_lost_disks() {
    let site = Site::new();
    let ([_a, b, c], cluster) = site.bootstrap();
    site.awaits(0, &["status"], |status| status.contains("survives 1 more failure"));
    failed(&site.run(0, &["recover", "--yes"]), 1, "there is nothing to recover");
    drop((b, c));
    let _b = site.start_emptied(1, &cluster);
    await_some("the lost host is named", || {
        let refusal = String::from_utf8(site.run(1, &["recover", "--yes"]).stderr).ok()?;
        refusal.contains("add --without c").then_some(())
    });

    let _c = site.start_emptied(2, &cluster);
    let recovered = site.ok(1, "recover --yes");
    assert!(recovered.contains("node b is empty"), "{recovered}");
    assert!(recovered.ends_with("done: a, b, c vote\n"), "{recovered}");
    site.await_key(1);
    assert!(!site.data(1).join("aside-1").exists());
    assert!(site.ok(1, "recover --yes").starts_with("nothing left to do"));
    failed(&site.run(1, &["recover", "--until", "5", "--yes"]), 1, "there is nothing to recover");
}

#[test]
#[ignore = "slow"]
fn a_node_starts_beside_the_majority_that_an_earlier_recovery_has_left_out() {
    let site = Site::new();
    let start = |node| site.start(node, &[("RAFT_WITNESS", "false")]);
    let [a, b, c] = [0, 1, 2].map(start);
    site.awaits(0, &["cli", "set", "kept", "yes"], |_| true);
    site.ok(0, "backup monday.raft");
    drop((b, c));
    site.awaits(0, &["recover", "--without", "b", "--without", "c", "--yes"], |_| true);
    site.ok(0, "restore monday.raft --cluster --without b --without c --yes");
    site.ok(0, "cli set later yes");
    drop(a);

    let mut returned = [1, 2].map(start);
    site.await_key(1);
    let _a = start(0);
    returned.iter_mut().for_each(|node| logs(node, "has superseded this one"));
    site.awaits(0, &["cli", "get", "later"], |value| value == "yes\n");
}

#[test]
#[ignore = "slow"]
fn a_recovery_does_not_pass_over_a_member_whose_addition_the_survivor_has_missed() {
    let site = Site::new();
    let start = |node| site.start(node, &[("RAFT_WITNESS", "false")]);
    let [a, b, c] = [0, 1, 2].map(start);
    site.awaits(0, &["cli", "set", "kept", "yes"], |_| true);
    site.await_key(2);
    drop(c);
    let _d = site.start(3, &[("RAFT_CLUSTER_MEMBERS", &site.members(4))]);
    site.awaits(0, &["status", "-o", "json"], |it| it.matches(r#""voter":true"#).count() == 4);
    site.awaits(0, &["cli", "set", "later", "yes"], |_| true);
    drop((a, b));
    (0..2).for_each(|node| site.empty(node));
    let _nodes = [0, 1, 2].map(start);
    await_some("the unknown member is named", || {
        let refusal = String::from_utf8(site.run(0, &["recover", "--plan"]).stderr).ok()?;
        refusal.contains("a node of its cluster that it does not know").then_some(())
    });
    let recovered = site.ok(0, &format!("recover --at {} --yes", site.address(3)));
    assert!(recovered.ends_with("done: a, b, c, d vote\n"), "{recovered}");
    site.awaits(0, &["cli", "get", "later"], |value| value == "yes\n");
}

#[test]
#[ignore = "slow"]
fn a_failed_upload_leaves_the_cluster_as_it_was() {
    let site = Site::new();
    let (_nodes, cluster) = site.bootstrap();
    site.ok(0, "backup monday.raft");
    site.ok(0, "cli set kept later");
    // A node first deletes what earlier commands have left, and cannot delete this.
    let obstacle = site.data(1).join(".partial-upload-0000000000000001");
    fs::create_dir(&obstacle).expect("a directory");
    let output = site.run(0, &["restore", "monday.raft", "--cluster", "--yes"]);
    failed(&output, 69, "cannot send the data to node b");
    failed(&output, 69, "Nothing was changed");
    assert_eq!(site.ok(0, "cli get kept"), "later\n");
    assert!(site.ok(0, "status -o json").contains(&cluster));
    assert_eq!(site.uploads(0), 0);
}

#[test]
#[ignore = "slow"]
fn hosts_that_a_recovery_has_left_out_stop_and_rejoin() {
    let site = Site::new();
    let start = |node| site.start(node, &[("RAFT_WITNESS", "false")]);
    let [_a, b, c] = [0, 1, 2].map(start);
    site.awaits(0, &["cli", "set", "kept", "yes"], |_| true);
    drop((b, c));
    site.awaits(0, &["recover", "--without", "b", "--without", "c", "--plan"], |_| true);
    let recovered = site.ok(0, "recover --without b --without c --yes");
    assert!(recovered.ends_with("done: a votes\n"), "{recovered}");
    site.ok(0, "cli set later yes");

    let mut returned = [1, 2].map(start);
    returned.iter_mut().for_each(|node| logs(node, "has superseded this one"));
    assert!(site.ok(1, "takeover --rejoin --yes").ends_with("done: a, b, c vote\n"));
    site.awaits(2, &["cli", "get", "later"], |value| value == "yes\n");
}

#[test]
#[ignore = "slow"]
fn a_witness_that_a_restore_has_left_out_rejoins() {
    let site = Site::new();
    let start =
        |node| site.start(node, &[("RAFT_WITNESS", if node == 2 { "true" } else { "false" })]);
    let [_a, _b, c] = [0, 1, 2].map(start);
    site.awaits(0, &["status"], |status| status.contains("survives 1 more failure"));
    site.ok(0, "backup monday.raft");
    drop(c);
    site.ok(0, "restore monday.raft --cluster --without c --yes");
    let mut c = start(2);
    logs(&mut c, "has superseded this one");
    assert!(site.ok(0, "takeover --rejoin --yes").ends_with("done: a, b, c vote\n"));
}

#[test]
#[ignore = "slow"]
fn the_first_sites_witness_waits_until_that_site_votes_again() {
    let site = Site { listed: 4, ..Site::new() };
    let start = |node: usize| {
        let [witness, standby] = [2, 3].map(|it| (it == node).to_string());
        site.start(node, &[("RAFT_WITNESS", &witness), ("RAFT_STANDBY", &standby)])
    };
    let (first, _d) = ([0, 1, 2].map(start), start(3));
    site.awaits(0, &["member", "list"], |list| list.contains("stands by"));
    site.awaits(0, &["cli", "set", "kept", "yes"], |_| true);
    site.await_key(3);
    drop(first);
    site.awaits(3, &["takeover", "--force", "--yes"], |_| true);
    let mut first = [0, 1, 2].map(start);
    first.iter_mut().for_each(|node| logs(node, "has superseded this one"));
    let rejoined = site.ok(3, "takeover --rejoin --yes");
    assert!(rejoined.contains("done: d votes; the witness c joins once"), "{rejoined}");
    site.awaits(3, &["takeover", "--to", "a", "--yes"], |_| true);
    site.awaits(0, &["status"], |status| status.contains("survives 1 more failure"));
}

#[test]
#[ignore = "slow"]
fn a_recovery_keeps_the_writes_that_only_the_witness_has() {
    let site = Site::new();
    let start =
        |node| site.start(node, &[("RAFT_WITNESS", if node == 2 { "true" } else { "false" })]);
    let [a, b, _c] = [0, 1, 2].map(start);
    site.awaits(0, &["status"], |status| status.contains("survives 1 more failure"));
    drop(b);
    site.awaits(0, &["cli", "set", "kept", "yes"], |_| true);
    drop(a);
    site.empty(0);
    // With its usual timeout, it would win an election, and heal the cluster by itself.
    let b = site.start(1, &[("RAFT_WITNESS", "false"), ("RAFT_ELECTION", "60s")]);
    let mut a = start(0);
    logs(&mut a, "is empty, and this node waits");
    let recovered = site.ok(0, "recover --yes");
    drop(b);
    site.await_key(0);
    // Node b borrows the entries as soon as the witness has connected to it, which may be first.
    let last_entry = |node: &str| {
        let line =
            recovered.lines().find(|line| line.starts_with(&format!("node {node} has the writes")));
        line.and_then(|line| line.split_once("(entry ")).expect("a last entry").1
    };
    let is_extended = recovered.contains("the log of the witness in node c extends");
    assert_eq!(is_extended, last_entry("b") != last_entry("c"), "{recovered}");
    assert!(recovered.ends_with("done: a, b, c vote\n"), "{recovered}");
}

#[test]
fn an_empty_node_takes_no_step_from_a_stranger() {
    let site = Site::new();
    let mut a = site.start(0, &[]);
    logs(&mut a, "is empty, and this node waits");
    let mut stranger = Client::connect(&site.address(0), TIMEOUT).expect("a connection");
    stranger.call(&["AUTH", "hush"]).expect("a reply");
    for words in [&["RAFT.TAKEOVER"][..], &["RAFT.TAKEOVER", "UPLOAD", "1", "0", "data"]] {
        let reply = stranger.call(words).expect("a reply");
        assert!(matches!(&reply, Reply::Error(why) if why.starts_with("DENIED")), "{reply:?}");
    }
    assert_eq!(site.uploads(0), 0);
}

#[test]
#[ignore = "slow"]
fn a_restore_on_new_hosts_stops_the_old_cluster() {
    let site = Site::new();
    let (mut old, _) = site.bootstrap();
    site.ok(0, "backup monday.raft");
    let members = format!("d={},e={}", site.address(3), site.address(4));
    let list = ("RAFT_CLUSTER_MEMBERS", &*members);
    let restore = |node| {
        let mut command = site.raft(node, &["restore", "monday.raft", "--supersede"]);
        command.envs([list]);
        command
    };
    let stranger = restore(3).env("RAFT_CLUSTER_SECRET", "another secret, and a long one").output();
    failed(&stranger.expect("it runs"), 1, "--supersede cannot stop the old cluster");

    let _new = [3, 4].map(|node| {
        let staged = done(&restore(node).output().expect("it runs"));
        assert!(staged.contains("d, e will vote"), "{staged}");
        site.start(node, &[list])
    });
    site.awaits(3, &["cli", "--at", &site.address(3), "set", "lock", "new"], |_| true);
    assert!(
        !site.run(0, &["cli", "--at", &site.address(0), "set", "lock", "old"]).status.success()
    );
    old.iter_mut().for_each(|node| logs(node, "has superseded this one"));
}
