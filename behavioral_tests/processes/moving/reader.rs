//! `raft restore` with the files of real servers, and their `MIGRATE` to a cluster.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Output};

use client::{Client, Reply};
use tempfile::TempDir;

use super::redis::Redis;
use crate::common::cluster::{CALM, Cluster, ask, await_some, bulk, ok};
use crate::common::{Ports, Process, TIMEOUT, raft};
use crate::program::output::{done, failed};

/// Each type in its small and its large form, with integers of each width, and texts that are
/// compressed.
const KEYS: &str = "
    local function call(...) return redis.call(...) end
    for _, size in ipairs {3, 700} do
        for i = 1, size do
            local number = string.format('%d', (-7) ^ (i % 19) + i)
            local text = i % 3 == 0 and number or string.rep('ab', i % 50 == 0 and 3000 or 4) .. i
            call('rpush', 'list' .. size, text)
            call('sadd', 'set' .. size, text)
            call('sadd', 'numbers' .. size, number)
            call('hset', 'hash' .. size, i, text)
            call('zadd', 'sorted' .. size, i == 1 and '-inf' or i / 4, text)
            call('xadd', 'stream' .. size, i .. '-1', i % 5 == 0 and 'other' or 'field', text)
            call('set', 'string' .. i, text)
        end
    end";

const MORE: &str = "xgroup create stream700 g 0; xreadgroup group g ada count 150 streams stream700 >; \
    xgroup createconsumer stream700 g idle; xack stream700 g 2-1; xgroup create bare g $ mkstream; \
    pexpireat hash3 4000000000000; set binary\0\u{ff} \r\n pxat 4000000000001; pfadd visitors a b; \
    select 15; set last 1";

/// Each server takes those that it knows.
const NEWER: &str = "hpexpireat hash700 4000000000000 fields 2 1 2; hset few a 1 b 2; \
    hpexpireat few 4000000000000 fields 1 a; function load #!lua\tname=lib\n\
    redis.register_function('one',function()return(1)end)";

fn send(redis: &Redis, lines: &str) -> Vec<Reply> {
    let mut client = redis.client();
    let call = |line: &str| client.call(&Vec::from_iter(line.split(' '))).expect("an answer");
    lines.split("; ").map(call).collect()
}

fn filled(name: &str, arguments: &[&str]) -> Redis {
    let redis = Redis::named(name, arguments);
    let replies = [vec![redis.ask(&["eval", KEYS, "0"])], send(&redis, MORE)].concat();
    assert!(!replies.iter().any(|reply| matches!(reply, Reply::Error(_))), "{replies:?}");
    send(&redis, NEWER);
    redis
}

/// A cluster that `raft restore` was asked to create.
struct Restored {
    output: Output,
    nodes: Vec<Process>,
    ports: Ports,
    directory: TempDir,
}

impl Restored {
    fn of(nodes: u16, path: &Path, change: impl FnOnce(&mut Command) -> &mut Command) -> Restored {
        let (directory, ports) = (tempfile::tempdir().unwrap(), Ports::claim(nodes).unwrap());
        let members = Vec::from_iter((0..nodes).map(|node| ports.address(node).to_string()));
        let mut command = raft();
        command
            .arg("restore")
            .arg(path)
            .arg(directory.path())
            .args(["--members", &members.join(",")]);
        Restored {
            output: change(&mut command).output().unwrap(),
            nodes: Vec::new(),
            ports,
            directory,
        }
    }

    /// Starts the nodes, and connects to the last one.
    fn start(&mut self, nodes: u16) -> Client {
        done(&self.output);
        self.nodes = Vec::from_iter((1..=nodes).map(|node| {
            let file = self.directory.path().join(format!("n{node}.toml"));
            Process::start(raft().envs(CALM).args(["serve", "--config"]).arg(file))
        }));
        self.nodes.last_mut().unwrap().log_where(|line| line.contains(" ready: "));
        let address = self.ports.address(nodes - 1).to_string();
        let mut client = Client::connect(&address, TIMEOUT).expect("it listens");
        ask(&mut client, &["dbsize"]);
        client
    }

    #[track_caller]
    fn is_refused(&self, what: &str) {
        failed(&self.output, 65, what);
        failed(&self.output, 65, "Nothing was changed");
        assert_eq!(fs::read_dir(self.directory.path()).unwrap().count(), 0);
    }
}

#[track_caller]
fn assert_equal(redis: &Redis, ours: &mut Client) {
    let outcome =
        migration::compare::compare_servers(&mut redis.client(), ours).expect("both answer");
    assert_eq!(outcome.differences, []);
    assert!(outcome.keys > 700);
}

fn a_snapshot_comes_in_equal(name: &str, nodes: u16) {
    let redis = filled(name, &[]);
    let mut restored = Restored::of(nodes, &redis.save(), |it| it);
    assert_equal(&redis, &mut restored.start(nodes));
}

fn append_only_files_come_in_equal(name: &str, preamble: &str) {
    let redis = filled(name, &["--appendonly", "yes", "--aof-use-rdb-preamble", preamble]);
    redis.ask(&["bgrewriteaof"]);
    await_some("the base", || (redis.info().number("aof_rewrite_in_progress") == 0).then_some(()));
    let later = "multi; set short 5 px 300; incr short; persist short; exec; set gone 1 px 300; \
        spop set700 5; hincrbyfloat few b 0.5; xreadgroup group g bob count 2 streams stream700 >; \
        eval return(redis.call('incr','scripted')) 0; select 3; lpush queue a";
    send(&redis, later);
    await_some("the expiry", || {
        (redis.ask(&["exists", "gone"]) == Reply::Integer(0)).then_some(())
    });
    redis.ask(&["ping"]); // it has written its file before it reads again
    let path = if name == "redis-6.2" { "appendonly.aof" } else { "appendonlydir" };
    let mut restored = Restored::of(1, &redis.directory().join(path), |it| it);
    assert_equal(&redis, &mut restored.start(1));
}

fn keys_migrate(name: &str) {
    let (theirs, same, cluster) =
        (filled(name, &[]), filled(name, &[]), Cluster::start_new(1, &[]));
    let address = cluster.address(1);
    let (host, port) = address.split_once(':').unwrap();
    // `MIGRATE` sends what is left of a time to live, and no functions.
    send(&same, "function flush");
    for redis in [&theirs, &same] {
        send(redis, "persist hash3; persist binary\0\u{ff}");
    }
    for database in ["0", "15"] {
        let mut client = theirs.client();
        client.call(&["select", database]).unwrap();
        let Reply::Array(keys) = client.call(&["keys", "*"]).unwrap() else { panic!("no keys") };
        let keys =
            keys.into_iter().map(|key| if let Reply::Bulk(key) = key { key } else { panic!() });
        let words = ["migrate", host, port, "", database, "30000", "keys"].map(Vec::from);
        assert_eq!(client.call(&Vec::from_iter(words.into_iter().chain(keys))).unwrap(), ok());
    }
    assert_equal(&same, &mut cluster.client(1));
}

#[test]
#[ignore = "needs redis-server"]
fn the_files_and_keys_of_redis_come_in_equal() {
    a_snapshot_comes_in_equal("", 3);
    append_only_files_come_in_equal("", "yes");
    append_only_files_come_in_equal("", "no");
    keys_migrate("");
}

#[test]
#[ignore = "needs redis-server"]
fn the_users_beside_a_file_come_along() {
    let directory = tempfile::tempdir().unwrap();
    let users = directory.path().join("users.acl");
    fs::write(&users, "").unwrap();
    let redis = Redis::start(&["--aclfile", users.to_str().unwrap()]);
    send(
        &redis,
        "set a:1 1; acl setuser ada on >hers ~a:* +get; acl setuser default >own; acl save; save",
    );
    let file = directory.path().join("dump.rdb");
    fs::copy(redis.directory().join("dump.rdb"), &file).unwrap();
    let mut restored = Restored::of(1, &file, |it| it);
    assert!(done(&restored.output).contains("1 key\n2 users of "));
    let mut client = restored.start(1);
    let is = |reply: Reply, code| matches!(reply, Reply::Error(text) if text.starts_with(code));
    assert!(is(ask(&mut client, &["get", "a:1"]), "NOAUTH"));
    assert_eq!(ask(&mut client, &["auth", "ada", "hers"]), ok());
    assert_eq!(ask(&mut client, &["get", "a:1"]), bulk("1"));
    assert!(is(ask(&mut client, &["get", "b"]), "NOPERM"));
}

#[test]
#[ignore = "needs gzip, zstd, xz, bzip2 and lz4"]
fn compressed_files_are_read_in_all_their_parts_and_refused_if_they_are_cut() {
    let directory = tempfile::tempdir().unwrap();
    let (plain, file) = (directory.path().join("plain"), directory.path().join("file"));
    for program in ["gzip", "zstd", "pzstd", "xz", "bzip2", "lz4"] {
        let [first, second] = [0..300, 300..500].map(|keys| {
            let set = |key| client::request(&["set", &format!("key{key}"), "value"]);
            fs::write(&plain, Vec::from_iter(keys.flat_map(set))).unwrap();
            let input = File::open(&plain).unwrap();
            Command::new(program).arg("-c").stdin(input).output().expect(program).stdout
        });
        let both = [first, second].concat();
        fs::write(&file, &both).unwrap();
        let piped = Restored::of(1, Path::new("-"), |it| it.stdin(File::open(&file).unwrap()));
        assert!(
            done(&piped.output).starts_with("restored standard input: 500 keys\n"),
            "{program}"
        );
        let mut flipped = both.clone();
        flipped[both.len() - 2] ^= 0x10;
        for bytes in [&both[..both.len() - 8], &both[..both.len() - 200], &flipped] {
            fs::write(&file, bytes).unwrap();
            let restored = Restored::of(1, &file, |it| it.args(["--drop", "torn-end"]));
            restored.is_refused("truncated or damaged");
        }
    }
}

#[test]
fn nothing_is_written_of_a_bad_file_and_what_is_left_out_is_told() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("dump.rdb");
    let keys = b"REDIS0004\x00\x01a\x011\x00\x01b\x012\xfd\x01\0\0\0\x00\x01c\x013\xfe\x10\x00\x01d\x014\xff";
    fs::write(&file, keys).unwrap();
    Restored::of(1, &file, |it| it).is_refused("key \"d\" of database 16");
    let mut restored =
        Restored::of(1, &file, |it| it.args(["--drop", "databases", "--keys", "[a]"]));
    let said = done(&restored.output);
    assert!(said.contains(": 1 key; 1 more had expired\nno users: "), "{said}");
    assert!(
        said.contains("\ndropped (databases): key \"d\" of database 16\nthis is a copy"),
        "{said}"
    );
    assert_eq!(ask(&mut restored.start(1), &["incr", "a"]), Reply::Integer(2));
}

mod newer {
    use super::*;
    use crate::moving::redis::NEWER;

    #[test]
    #[ignore = "needs $NEWER_SERVERS"]
    fn snapshots_come_in_equal() {
        NEWER.iter().for_each(|name| a_snapshot_comes_in_equal(name, 1));
    }

    #[test]
    #[ignore = "needs $NEWER_SERVERS"]
    fn append_only_files_do_so_with_and_without_a_preamble() {
        for name in NEWER {
            ["yes", "no"].iter().for_each(|with| append_only_files_come_in_equal(name, with));
        }
    }

    #[test]
    #[ignore = "needs $NEWER_SERVERS"]
    fn their_keys_migrate() {
        NEWER.iter().for_each(|name| keys_migrate(name));
    }

    #[test]
    #[ignore = "needs $NEWER_SERVERS"]
    fn released_entries_stay_pending_and_arrays_and_producers_need_their_flags() {
        let redis = Redis::named("redis", &[]);
        let lines = "xadd s 1 f 1; xadd s 2 f 2; xgroup create s g 0; xreadgroup group g c streams s >; \
            xnack s g fail ids 1 1-0; xadd once idmp p i * f 1; arset array 0 a 1 1.5 longer-than-inline; \
            arinsert array x";
        send(&redis, lines);
        let file = redis.save();
        Restored::of(1, &file, |it| it.args(["--drop", "arrays"])).is_refused("key \"once\"");
        Restored::of(1, &file, |it| it.args(["--drop", "producers"])).is_refused("key \"array\"");
        let mut restored = Restored::of(1, &file, |it| it.args(["--drop", "arrays,producers"]));
        let mut client = restored.start(1);
        assert_eq!(ask(&mut client, &["xlen", "once"]), Reply::Integer(1));
        let claim = ["xautoclaim", "s", "g", "next", "3600000", "0", "justid"];
        assert_eq!(ask(&mut client, &claim), redis.ask(&claim));
    }
}
