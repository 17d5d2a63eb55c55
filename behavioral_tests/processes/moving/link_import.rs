//! `raft import`, and what becomes of a link in backups.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use client::{Client, Reply, request};
use migration::link::Phase;

use super::link::{addresses, is_error, link_of};
use super::redis::Redis;
use crate::common::cluster::{CALM, Cluster, ask, await_some, bulk, ok};
use crate::common::shape::Shape;
use crate::common::{Ports, Process, TIMEOUT, raft};
use crate::program::output::{done, failed};

fn import(cluster: &Cluster, path: impl AsRef<Path>) -> Command {
    let mut command = raft();
    command.arg("import").arg(path.as_ref()).args(["--at", &addresses(cluster)]);
    command
}

/// Returns an append-only file with commands that `; ` separates.
fn commands(lines: &str) -> Vec<u8> {
    lines.split("; ").flat_map(|line| request(&Vec::from_iter(line.split(' ')))).collect()
}

#[track_caller]
fn refused(command: &mut Command, code: i32, parts: &[&str]) {
    let output = command.output().unwrap();
    for part in parts {
        failed(&output, code, part);
    }
}

#[test]
#[ignore = "slow"]
fn the_database_in_a_url_is_honoured_or_refused() {
    let (cluster, directory) = (Cluster::start_new(1, &[]), tempfile::tempdir().unwrap());
    let old = commands("SET k old; SELECT 3; SET k old; SELECT 4; SET k old; SET other old");
    fs::write(directory.path().join("old.aof"), old).unwrap();
    let at = |database: &str, line: &str| {
        let mut command = raft();
        command.env("RAFT_AT", format!("redis://{}{database}", cluster.address(1)));
        command.args(line.split(' ')).current_dir(&directory);
        command
    };
    let run = |database: &str, line: &str| done(&at(database, line).output().unwrap());
    let values = || ["/0", "/3", "/4"].map(|database| run(database, "cli get k")).concat();
    run("/0", "import old.aof");
    run("/0", "backup all.raft");
    for database in ["/0", "/3", "/4"] {
        run(database, "cli set k new");
    }
    for (database, line) in [
        ("/3", "import old.aof"),
        ("/0", "import old.aof --replace"),
        ("/3", "backup three.raft --keys k"),
        ("/3", "archive place"),
        ("/3", "bench"),
        ("/3", "switch redis://old.example --yes"),
        ("/0", "follow redis://old.example --replace"),
    ] {
        refused(&mut at(database, line), 2, &["names database", &format!("remove {database}")]);
    }
    refused(&mut at("/3", "import all.raft --keys other"), 1, &["in database 3"]);
    assert!(run("/3", "import all.raft --keys * --dry-run").starts_with("keep [3] k\nwould"));
    assert_eq!(values(), "new\nnew\nnew\n");

    run("/3", "cli config set changes-max-bytes 1mb");
    let mut watch = Process::start(&mut at("/4", "watch --count 1"));
    watch.log_where(|line| line.contains("watching from"));
    let report = run("/3", "import all.raft --keys k --overwrite");
    assert!(report.contains("all.raft: 1 key\n") && !report.contains("--with-users"), "{report}");
    assert_eq!(values(), "new\nold\nnew\n");
    run("/0", "import old.aof --keys k --overwrite");
    assert_eq!(values(), "old\nold\nnew\n");
    run("", "import all.raft --keys k --overwrite");
    assert_eq!(values(), "old\nold\nold\n");
    assert_eq!(watch.line().unwrap().split(' ').nth(1), Some("4"));
}

#[test]
fn files_come_in_whole_or_not_at_all() {
    let (cluster, directory) = (Cluster::start_new(3, &[]), tempfile::tempdir().unwrap());
    let file = |name: &str, bytes: &[u8]| {
        fs::write(directory.path().join(name), bytes).unwrap();
        directory.path().join(name)
    };
    let good = commands("SET k 5 PXAT 1; INCR k; PERSIST k; SELECT 2; RPUSH l a b");
    let (cut, good) = (file("cut.aof", &good[..good.len() - 3]), file("good.aof", &good));
    let unknown = file("unknown.aof", &commands("SET a 1; NONSENSE key"));
    refused(&mut import(&cluster, file("text", b"hello")), 65, &["is not a backup", "Nothing was"]);
    refused(&mut import(&cluster, &cut), 65, &["cut.aof, at byte", "The cluster is empty now"]);
    refused(&mut import(&cluster, &unknown), 65, &["NONSENSE \"key\"", "is empty now"]);
    assert_eq!(cluster.ask(1, &["dbsize"]), Reply::Integer(0));
    assert_eq!(cluster.ask(1, &["set", "own", "1"]), ok());

    refused(&mut import(&cluster, &good), 1, &["not empty (keys: 1", "--replace"]);
    refused(import(&cluster, &cut).arg("--replace"), 65, &["at byte", "Nothing was changed"]);
    assert_eq!(cluster.ask(2, &["get", "own"]), bulk("1"));

    file("users.acl", b"user default off\nuser ada on >secret ~* +@all\n");
    let output = import(&cluster, &good).arg("--replace").output().unwrap();
    assert!(done(&output).contains("good.aof: 2 keys\nusers from "), "{output:?}");
    let mut client = cluster.client(cluster.all()[0]);
    assert_eq!(ask(&mut client, &["auth", "ada", "secret"]), ok());
    assert_eq!(ask(&mut client, &["mget", "own", "k"]), Reply::Array(vec![Reply::Nil, bulk("6")]));
    assert_eq!(ask(&mut client, &["incr", "k"]), Reply::Integer(7));
    refused(&mut import(&cluster, &good), 1, &["NOAUTH", "RAFT_PASSWORD"]);

    file("users.acl", b"user default on nopass ~* +@all\nuser bob on >other ~* +@all\n");
    let mut as_ada = import(&cluster, &good);
    as_ada.arg("--replace").envs([("RAFT_USER", "ada"), ("RAFT_PASSWORD", "secret")]);
    assert!(done(&as_ada.output().unwrap()).contains("default was not imported"));
    refused(&mut import(&cluster, &good), 1, &["NOAUTH"]);
    assert_eq!(ask(&mut client, &["auth", "bob", "other"]), ok());
}

#[test]
fn an_imported_default_never_locks_the_backups_out() {
    let (cluster, directory) = (Cluster::start_new(1, &[]), tempfile::tempdir().unwrap());
    assert_eq!(cluster.ask(1, &["acl", "setuser", "default", ">word"]), ok());
    let data = directory.path().join("data.aof");
    std::fs::write(&data, commands("SET k 1")).unwrap();
    for (rules, is_left_out) in
        [("off", true), ("on >word ~* +@all -@admin", true), ("on >word ~* +@all -flushall", false)]
    {
        let users = format!("user default {rules}\n");
        std::fs::write(directory.path().join("users.acl"), users).unwrap();
        let output = import(&cluster, &data).arg("--replace").env("RAFT_PASSWORD", "word").output();
        assert_eq!(done(&output.unwrap()).contains("default was left out"), is_left_out, "{rules}");
    }
}

#[test]
#[ignore = "slow"]
fn after_a_killed_import_nothing_is_served_and_the_same_command_goes_on() {
    let (cluster, directory) = (Cluster::start_new(1, &[]), tempfile::tempdir().unwrap());
    let all = commands(&["INCR n"; 60_000].join("; "));
    let start = || {
        let mut process = Process::start(import(&cluster, "-").stdin(Stdio::piped()));
        process.input().write_all(&all).unwrap();
        process
    };
    let mut first = start();
    await_some("some items", || (link_of(&cluster).status().unwrap().serial != 0).then_some(()));
    first.kill();
    is_error(cluster.client(1).call(&["get", "n"]).unwrap(), "LOADING");
    let info = cluster.info(1);
    assert_eq!(info.number("loading"), 1);
    assert!(info.text("raft_trouble0").contains("start it again"));
    let backup = directory.path().join("backup");
    refused(raft().arg("backup").arg(&backup).args(["--at", &cluster.address(1)]), 65, &["half"]);
    assert!(!backup.exists());

    let mut second = start();
    second.end_input();
    assert_eq!(second.line().unwrap(), "imported standard input: 1 key");
    assert_eq!((second.exit_code(), cluster.ask(1, &["get", "n"])), (Some(0), bulk("60000")));
}

#[test]
fn expired_keys_are_not_counted_as_imported() {
    let (cluster, directory) = (Cluster::start_new(1, &[]), tempfile::tempdir().unwrap());
    let file = directory.path().join("appendonly.aof");
    let lines = "SET lasting 1; SET over 1 PXAT 1000; SELECT 3; SET later 1 EX 1000; SET old 1; \
                 PEXPIREAT old 1000; SET kept 1 PXAT 1000; PERSIST kept";
    fs::write(&file, commands(lines)).unwrap();
    let said = done(&import(&cluster, &file).output().unwrap());
    assert!(said.contains(": 3 keys; 2 more had expired\n"), "{said}");
}

#[test]
fn a_cluster_that_is_restored_from_one_with_a_link_takes_writes() {
    let (cluster, directory) = (Cluster::start_new(1, &[]), tempfile::tempdir().unwrap());
    let (backup, new) = (directory.path().join("backup"), directory.path().join("new"));
    link_of(&cluster).fence().unwrap();
    done(&raft().arg("backup").arg(&backup).args(["--at", &cluster.address(1)]).output().unwrap());
    let ports = Ports::claim(1).unwrap();
    let address = ports.address(0).to_string();
    done(
        &raft()
            .arg("restore")
            .args([&backup, &new])
            .args(["--members", &address])
            .output()
            .unwrap(),
    );
    let mut serve = raft();
    serve.envs(CALM).envs(Shape::current().node_variables("1"));
    let mut node = Process::start(serve.args(["serve", "--config"]).arg(new.join("n1.toml")));
    node.log_where(|line| line.contains(" ready: "));
    assert_eq!(ask(&mut Client::connect(&address, TIMEOUT).unwrap(), &["set", "a", "1"]), ok());
    assert_eq!(link_of(&cluster).status().unwrap().phase, Phase::Fenced);
}

#[test]
#[ignore = "needs redis-server"]
fn a_snapshot_of_redis_comes_in_unless_memory_lacks() {
    let (cluster, redis) = (Cluster::start_new(3, &[]), Redis::start(&[]));
    let filling = "for i = 1, 30000 do redis.call('hset', 'h', i, i) redis.call('set', i, i) end";
    redis.ask(&["eval", filling, "0"]);
    redis.ask(&["setrange", "long", "20000000", "x"]);
    let file = redis.save();
    assert_eq!(cluster.ask(1, &["config", "set", "maxmemory", "2mb"]), ok());
    refused(&mut import(&cluster, &file), 1, &["OOM", "maxmemory", "The cluster is empty now"]);
    assert_eq!(link_of(&cluster).status().unwrap().phase, Phase::Ended);
    assert_eq!(cluster.ask(1, &["config", "set", "maxmemory", "100mb"]), ok());
    assert!(done(&import(&cluster, &file).output().unwrap()).contains("30002 keys"));
    for words in [&["hlen", "h"][..], &["strlen", "long"], &["get", "29999"]] {
        assert_eq!(cluster.ask(2, words), redis.ask(words));
    }
}
