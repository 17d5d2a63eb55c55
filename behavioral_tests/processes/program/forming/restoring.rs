//! A restore in place, and the import of selected keys, as `docs/disasters.md` promises.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use client::{Client, Reply};
use tls::testing::CertificateAuthority;

use super::{Site, logs};
use crate::common::cluster::{CALM, await_some};
use crate::common::{Process, TIMEOUT, init, namespace, raft};
use crate::program::output::{done, failed};

impl Site {
    /// Runs a subcommand that must succeed.
    #[track_caller]
    pub(super) fn ok(&self, node: usize, line: &str) -> String {
        let output = self.run(node, &Vec::from_iter(line.split(' ')));
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).expect("text")
    }

    /// Returns a command without the variables of a node.
    pub(super) fn bare(&self, line: &str) -> Command {
        let mut command = raft();
        command.args(line.split(' ')).envs(CALM).current_dir(self.directory.path());
        command
    }

    fn files(&self, node: usize) -> BTreeSet<String> {
        let files = self.data(node).read_dir().expect("a folder").flatten();
        files.map(|file| file.file_name().to_string_lossy().into_owned()).collect()
    }

    /// Returns a cluster of one, which has lost the key that the backup `good` has.
    fn after_a_mistake() -> (Site, Process) {
        let site = Site { listed: 1, ..Site::new() };
        let node = site.start(0, &[]);
        site.awaits(0, &["cli", "set", "kept", "yes"], |_| true);
        site.ok(0, "backup good");
        site.ok(0, "cli set kept no");
        (site, node)
    }
}

#[test]
#[ignore = "slow"]
fn a_restore_at_every_start_replaces_only_the_named_cluster() {
    let site = Site::new();
    let (nodes, old) = site.bootstrap();
    site.ok(0, "backup good");
    site.ok(0, "cli set kept no");
    drop(nodes);
    assert!(site.ok(0, "restore good --once").contains(&format!("this node holds cluster {old}")));
    let superblock = site.data(0).join("superblock");
    let intact = fs::read(&superblock).expect("a superblock");
    fs::write(&superblock, vec![0; intact.len()]).expect("a file");
    assert!(site.ok(0, "restore good --once").contains("superblock cannot be read"));
    fs::remove_file(&superblock).expect("a file");
    assert!(site.ok(0, "restore good --once").contains("superblock cannot be read"));
    fs::write(&superblock, intact).expect("a file");
    assert!(!site.files(0).contains("restore-pending"));

    let line = format!("restore good --once --replaces {old}");
    let start = |node| (site.ok(node, &line), site.start(node, &[]));
    fs::remove_dir_all(site.data(1)).expect("a directory");
    let nodes = [0, 1, 2].map(start);
    site.await_key(1);
    site.await_voters(3);
    site.ok(0, "cli set later 1");

    drop(nodes);
    let [_a, b, _c] = [0, 1, 2].map(start);
    site.awaits(1, &["cli", "get", "later"], |value| value == "1\n");
    site.awaits(0, &["status"], |it| it.contains("survives 1 more"));

    // A node that has lost its disk must rejoin, whether or not it can ask the others.
    drop(b);
    fs::remove_dir_all(site.data(1)).expect("a directory");
    let mut pinned = site.raft(1, &Vec::from_iter(line.split(' ')));
    let output = pinned.env("RAFT_CLUSTER_ID", "00000000000000ab").output().expect("it runs");
    assert!(done(&output).contains("cluster.id names cluster 00000000000000ab"));
    let (said, _b) = start(1);
    assert!(said.contains("node a runs in cluster"), "{said}");
    site.awaits(1, &["cli", "get", "later"], |value| value == "1\n");
}

#[test]
#[ignore = "slow"]
fn hosts_serve_only_when_all_have_restored_the_same() {
    let site = Site { authority: Some(CertificateAuthority::default()), ..Site::new() };
    let ([a, b, c], old) = site.bootstrap();
    let pin = [("RAFT_CLUSTER_ID", &*old)];
    let restore = |node, running: Process, line| {
        drop(running);
        site.ok(node, line);
        site.start(node, &pin)
    };
    site.ok(0, "cli config set changes-max-bytes 1mb");
    site.ok(0, "backup good");
    site.ok(0, "cli set kept no");

    let mut a = restore(0, a, "restore good");
    logs(&mut a, &format!("node b belongs to cluster {old}"));
    let b = restore(1, b, "restore good --keys other --yes");
    let c = restore(2, c, "restore good");
    logs(&mut a, "node b restores 0 keys");
    failed(&site.run(0, &["status"]), 69, "Every member needs the same `raft restore`");
    let b = restore(1, b, "restore good");
    (0..3).for_each(|node| site.await_key(node));
    site.awaits(0, &["verify"], |_| true);
    logs(&mut a, "cluster.id names the cluster from before the restore");
    site.awaits(1, &["status"], |it| it.contains("node a says: cluster.id names the cluster from"));

    // A repetition on one host must not give it the votes of the member that it was.
    site.ok(0, "cli set later 1");
    let mut c = restore(2, c, "restore good");
    logs(&mut c, "node a belongs to cluster");
    drop((a, b, c));
    fs::remove_file(site.data(2).join("restore-under-way")).expect("the file");
    let [a, b, mut c] = [0, 1, 2].map(|node| site.start(node, &pin));
    logs(&mut c, "this node has everything, and votes");
    site.awaits(2, &["cli", "get", "later"], |value| value == "1\n");

    site.ok(0, "recover --from a/aside-1 --from b/aside-1 --save old");
    let _nodes = [(0, a), (1, b), (2, c)].map(|(node, it)| restore(node, it, "restore old"));
    site.awaits(1, &["cli", "get", "kept"], |value| value == "no\n");
}

#[test]
fn a_restore_host_by_host_undoes_no_change_to_the_users_that_it_can_know_of() {
    let (site, node) = Site::after_a_mistake();
    site.ok(0, "cli acl setuser fired on >pw ~* +@all");
    site.ok(0, "backup monday");
    site.ok(0, "cli acl deluser fired");
    site.ok(0, "backup tuesday");
    let refuses = |line: &str, holder: &str| {
        let output = site.run(0, &Vec::from_iter(line.split(' ')));
        failed(&output, 1, &format!("{holder} has changes to the users"));
        failed(&output, 1, "--cluster. To go back to the source's, add --with-users");
    };
    refuses("restore monday --data spare", "node a");
    drop(node);
    refuses("restore monday", "a");
    assert!(!site.files(0).contains("restore-pending"));
    site.ok(0, "restore monday --data spare");

    // After this restore, the users are in a snapshot instead of the log.
    site.ok(0, "restore tuesday");
    let node = site.start(0, &[]);
    site.await_logins(0, &["hush"]);
    drop(node);
    refuses("restore monday", "a");
    site.ok(0, "restore monday --with-users");
    let _node = site.start(0, &[]);
    site.await_logins(0, &["hush", "fired pw"]);
}

#[test]
#[ignore = "slow"]
fn the_nodes_of_raft_init_keep_their_files() {
    let (site, _) = Site::after_a_mistake();
    init(site.directory.path(), &site.ports, 2);
    for file in ["n1.toml", "n2.toml"] {
        done(&site.bare(&format!("restore good --config {file}")).output().expect("it runs"));
    }
    for _ in 0..2 {
        let _nodes = ["serve --config n1.toml", "serve --config n2.toml"]
            .map(|line| Process::start(site.bare(line).env("RAFT_CLIENT_PASSWORD", "hush")));
        site.await_key(0);
    }
}

#[test]
#[ignore = "slow"]
fn a_refused_restore_changes_nothing() {
    if !namespace::is_inside(&[]) {
        return;
    }
    let (mut site, node) = Site::after_a_mistake();
    failed(&site.run(0, &["restore", "good"]), 73, "in use by a running node");
    site.ok(0, "cli setrange large 700000 x");
    site.ok(0, "backup large");
    site.ok(0, "backup dump.rdb --format rdb");
    drop(node);
    let (before, directory) = (site.files(0), site.directory.path().to_owned());
    let bytes = fs::read(directory.join("good")).expect("a backup");
    fs::write(directory.join("cut"), &bytes[..bytes.len() - 1]).expect("room");
    failed(&site.run(0, &["restore", "cut"]), 65, "Nothing was changed");
    failed(&site.run(0, &["restore", "good", "a"]), 2, "--members");
    failed(&site.run(0, &["restore", "good", "--save", "cut"]), 73, "already exists");
    site.listed = 2;
    failed(&site.run(0, &["restore", "dump.rdb"]), 2, "--save");
    assert_eq!(site.files(0), before);

    let mount = ["--mkdir", "-t", "tmpfs", "-o", "size=1m", "none"];
    assert!(
        Command::new("mount").args(mount).arg(site.data(1)).status().expect("it runs").success()
    );
    failed(&site.run(1, &["restore", "large"]), 74, "of free space");
    assert_eq!(Vec::from_iter(site.files(1)), ["lock"]);

    site.listed = 1;
    site.ok(0, "restore good");
    fs::copy(directory.join("cut"), site.data(0).join("restore-pending")).expect("room");
    assert_eq!(site.start(0, &[]).exit_code(), Some(65));
    assert!(site.files(0).contains("superblock"));

    site.ok(0, "restore dump.rdb --save converted");
    fs::write(directory.join("env"), "RAFT_CONFIG=toml\nRAFT_DATA=a").expect("room");
    fs::write(directory.join("toml"), "node.data = 'overruled'").expect("room");
    done(&site.bare("restore converted --config env").output().expect("it runs"));
    let _node = site.start(0, &[]);
    site.awaits(0, &["cli", "dbsize"], |count| count == "2\n");
}

#[test]
#[ignore = "slow"]
fn a_restore_survives_a_crash_before_any_sync() {
    let (site, _) = Site::after_a_mistake();
    let pin = [("RAFT_CLUSTER_ID", "00000000000000aa"), ("RAFT_ELECTION", "200ms")];
    let killed_at = |sync: usize, words: &[&str]| {
        let (plain, mut strace) = (site.raft(0, words), crate::common::raft_at("strace"));
        strace.args(["-D", "-o", "/dev/null", "-e", "trace=fsync", "-e"]);
        strace.arg(format!("inject=fsync:signal=KILL:when={sync}"));
        strace.arg(plain.get_program()).args(plain.get_args()).current_dir(site.directory.path());
        strace.envs(plain.get_envs().filter_map(|(name, value)| Some((name, value?)))).envs(pin);
        Process::start(&mut strace)
    };
    for sync in 1.. {
        if killed_at(sync, &["restore", "good"]).exit_code() != Some(0) {
            site.ok(0, "restore good");
        }
        assert_eq!(killed_at(sync, &["serve"]).exit_code(), None);
        let was_done = !site.files(0).iter().any(|name| name.starts_with("restore-"));
        let _node = site.start(0, &pin);
        site.await_key(0);
        site.ok(0, "cli set kept no");
        assert!(site.ok(0, &format!("inspect a/aside-{sync}")).contains("kept no"));
        assert!(!site.files(0).iter().any(|name| name.starts_with("restore-")));
        if was_done {
            return assert!(sync > 5);
        }
    }
}

#[test]
#[ignore = "slow"]
fn selected_keys_return_to_a_serving_cluster() {
    let (site, _node) = Site::after_a_mistake();
    let mut client = Client::connect(&site.address(0), TIMEOUT).expect("a node");
    let mut call = |line: &str| match client.call(&Vec::from_iter(line.split(' '))) {
        Ok(Reply::Error(why)) => panic!("{why}"),
        reply => reply.expect("a reply"),
    };
    let long = "x".repeat(300_000);
    let writes = format!(
        "AUTH hush,SET u:1 old,SELECT 3,HSET u:h a 1 b 2,HEXPIRE u:h 900 FIELDS 1 a,\
         SET u:s {long}{long} EX 900,RPUSH u:l {long} a {long} b {long},XADD u:x 1 f {long},\
         XADD u:x 2 f {long},XGROUP CREATE u:x g 0,XREADGROUP GROUP g c COUNT 1 STREAMS u:x >,\
         HSET u:fields a 1,HEXPIRE u:fields 2 FIELDS 1 a,SET u:brief 1 EX 2"
    );
    writes.split(',').for_each(|line| drop(call(line)));
    let reads = [
        "HPEXPIRETIME u:h FIELDS 2 a b",
        "GET u:s",
        "EXPIRETIME u:s",
        "LRANGE u:l 0 -1",
        "TTL u:l",
        "XRANGE u:x - +",
        "XPENDING u:x g",
    ];
    let before = reads.map(&mut call);
    site.ok(0, "backup all");
    await_some("the expiry", || (call("GET u:brief") == Reply::Nil).then_some(()));
    call("FLUSHALL");
    call("MSET u:l new u:h new u:brief new u:fields new");

    failed(&site.run(0, &["import", "all"]), 1, "--keys to add");
    failed(&site.run(0, &["import", "all", "--keys", "u:*", "--replace"]), 2, "--overwrite");
    failed(&site.run(0, &["import", "all", "--keys", "v*"]), 1, "no key in all matches");
    assert!(site.ok(0, "import all --keys u:*").contains(": 3 keys; kept 2 existing keys"));
    assert_eq!(call("STRLEN u:l"), Reply::Integer(3));
    assert!(site.ok(0, "import all --keys u:* --overwrite").contains(": 5 keys"));
    assert!(reads.map(&mut call) == before);
    assert_eq!(call("DBSIZE"), Reply::Integer(6));
    assert_eq!(site.ok(0, "cli keys *"), "u:1\n");

    call("ACL SETUSER narrow on >pw ~u:1 +@all");
    let at = format!("redis://narrow:pw@{}", site.address(0));
    failed(&site.run(0, &["import", "all", "--keys", "u:h", "--at", &at]), 1, "NOPERM");
    site.ok(0, "import all --replace");
    assert!(reads.map(&mut call) == before);
    assert_eq!(site.ok(0, "cli get kept"), "no\n");
}

#[test]
#[ignore = "slow"]
fn an_import_of_keys_outlives_its_node() {
    let site = Site::new();
    let ([mut a, _b, _c], _) = site.bootstrap();
    let commands =
        (10_000..22_000).map(|key| format!("*3\r\n$3\r\nSET\r\n$5\r\n{key}\r\n$1\r\nv\r\n"));
    fs::write(site.directory.path().join("aof"), String::from_iter(commands)).expect("room");
    let at = format!("{},{}", site.address(0), site.address(1));
    let mut import =
        Process::start(&mut site.raft(1, &["import", "aof", "--keys", "*", "--at", &at]));
    site.awaits(1, &["cli", "dbsize"], |count| count != "1\n");
    a.kill();
    assert_eq!(import.exit_code(), Some(0));
    site.awaits(1, &["cli", "dbsize"], |count| count == "12001\n");
}
