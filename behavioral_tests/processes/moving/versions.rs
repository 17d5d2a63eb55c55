//! Whole migrations from each kind of server, under a load of its own commands, and the exceptions
//! of `docs/migration.md`. `SEED` generates another load.

mod load;

use std::process::Command;

use client::Reply;

use self::load::Load;
use super::compare::run;
use super::follow::{arrives, caught_up, fails, follow};
use super::redis::Redis;
use crate::common::cluster::{Cluster, ask, bulk};
use crate::common::raft;
use crate::program::encryption::outcome;

/// The beginnings of the writes that the load leaves out: other types, Redis Cluster, and what is
/// sent separately.
const NOT_IN_LOAD: [&str; 8] =
    ["ar", "V", "trimslots", "restore-asking", "migrate", "flush", "xcfgset", "xidmprecord"];

const LIBRARY: &str = "function load \"#!lua name=shop\\nredis.register_function('sell', \
    function(keys) return redis.call('incr', keys[1]) end)\"";

#[track_caller]
fn says(command: &mut Command, text: &str) {
    let (code, said) = outcome(command);
    assert!(code == Some(0) && said.contains(text), "no {text:?} in\n{said}");
}

fn assert_covers_writes(load: &Load, redis: &Redis) {
    let Reply::Array(commands) = redis.ask(&["COMMAND"]) else { panic!("no commands") };
    for command in commands {
        let Reply::Array(parts) = command else { panic!("no command") };
        let [Reply::Bulk(name), _, Reply::Array(flags), ..] = &parts[..] else {
            panic!("no flags")
        };
        let is_due = flags.contains(&Reply::Status("write".into()))
            && !NOT_IN_LOAD.iter().any(|start| name.starts_with(start.as_bytes()));
        assert!(!is_due || load.accepted.contains(name), "no {}", name.escape_ascii());
    }
}

fn there_and_back(name: &str) {
    let seed = std::env::var("SEED").map_or(1, |seed| seed.parse().expect("a number"));
    let redis =
        Redis::named(name, &["--requirepass", "s3cret", "--masterauth", "s3cret", "--hz", "500"]);
    let mut cluster = Cluster::bootstrap(1, &[("RAFT_CLIENT_PASSWORD", "s3cret")]);
    cluster.start_all();
    let tool = |line: &str| {
        let mut command = raft();
        command.args(line.split(' ')).arg(redis.url()).current_dir(redis.directory());
        command.env("RAFT_AT", cluster.address(1));
        command.env("RAFT_PASSWORD", "s3cret").env("REDIS_PASSWORD", "s3cret");
        command
    };
    let (mut old, mut new) = (redis.client(), cluster.client(1));
    let [library, sell] =
        if name == "redis-6.2" { ["", "incr sold"] } else { [LIBRARY, "fcall sell 1 sold"] };
    run(&mut new, &["auth s3cret", "dbsize"]);
    run(&mut old, &["acl setuser shop on >pw ~sold +@all -@dangerous", library, "set a 1"]);
    let Reply::Bulk(dump) = ask(&mut old, &["DUMP", "a"]) else { panic!("no dump") };
    let mut load = Load::new(seed, dump);
    load.send(&mut old, 15);

    says(&mut tool("follow --plan"), "Nothing blocks the migration");
    let mut follower = caught_up(&mut tool("follow"));
    load.accepted.clear();
    run(&mut old, &["select 5", "flushdb", "select 0", sell]);
    load.send(&mut old, 60);
    assert_covers_writes(&load, &redis);
    says(&mut tool("switch --yes --users --pause=20s"), "Switched");
    assert_eq!(follower.exit_code(), Some(0));

    let mut shop = cluster.client(1);
    run(&mut shop, &["auth shop pw", sell]);
    super::link::is_error(ask(&mut shop, &["GET", "a"]), "NOPERM");
    if matches!(name, "redis-6.2" | "") {
        // These cannot hold the TTLs of fields.
        run(
            &mut new,
            &["acl setuser default -hexpire -hpexpire -hexpireat -hpexpireat -hgetex -hsetex"],
        );
    }
    load.send(&mut new, 5);
    run(&mut new, &["acl setuser default +@all"]);
    says(&mut tool("switch --back --yes --pause=20s --save=old.rdb"), "Switched");
    says(&mut tool("switch --compare"), "No difference");
    run(&mut redis.client(), &["auth shop pw", sell]);
    assert_eq!(redis.ask(&["GET", "sold"]), bulk("3"));
}

mod newer {
    use super::*;

    #[test]
    #[ignore = "needs redis-server"]
    fn redis_7_ends_equal() {
        there_and_back("");
    }

    #[test]
    #[ignore = "needs $NEWER_SERVERS"]
    fn redis_6_ends_equal() {
        there_and_back("redis-6.2");
    }

    #[test]
    #[ignore = "needs $NEWER_SERVERS"]
    fn redis_8_ends_equal() {
        there_and_back("redis");
    }

    #[test]
    #[ignore = "needs $NEWER_SERVERS"]
    fn valkey_ends_equal() {
        there_and_back("valkey");
    }

    #[test]
    #[ignore = "needs $NEWER_SERVERS"]
    fn the_plan_names_each_exception_and_the_link_stops_at_it() {
        let cluster = Cluster::start_new(1, &[]);
        let script = "eval redis.call('incr','a')error() 0";
        for (name, write, planned, told) in [
            ("redis", "xadd x idmp p 1 * f 1", "IDMP", "--drop producers"),
            ("redis", "xcfgset x idmp-maxsize 5", "XCFGSET", "--drop producers"),
            ("valkey", "move x 16", "above 15", "MOVE \"x\" in database 0: ERR DB index"),
            ("", "georadius g 0x1 1 9 km store h", "hexadecimal", "GEORADIUS \"g\""),
            ("redis-6.2", script, "lua-replicate-commands yes", "cannot execute EVAL"),
        ] {
            let redis =
                Redis::named(name, &["--databases", "17", "--lua-replicate-commands", "no"]);
            run(&mut redis.client(), &["xadd x 1 f 1", "geoadd g 1 1 a", "georadius g 1 1 9 km"]);
            let command = || follow(&redis.url(), &cluster);
            says(command().args(["--plan", "--replace"]), planned);
            let mut follower = caught_up(command().arg("--replace"));
            redis.ask(&Vec::from_iter(write.split(' ')));
            assert_eq!(follower.exit_code(), Some(65), "{write}");
            fails(&mut command(), told);
            if told.starts_with("--drop") {
                let _follower = caught_up(command().args(told.split(' ')));
                redis.ask(&["SET", "last", "1"]);
                arrives(&cluster, "0", "last", "1");
                assert_eq!(cluster.ask(1, &["XLEN", "x"]), redis.ask(&["XLEN", "x"]));
            }
            cluster.ask(1, &["RAFT.LINK", "END", "DISCARD"]);
        }
    }
}
