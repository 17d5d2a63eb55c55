//! What the plan promises holds: for users, functions, modules and certificates, and on the way back.

use std::fs;
use std::process::Command;

use client::Reply;

use super::compare::run;
use super::follow::{arrives, caught_up};
use super::redis::Redis;
use super::switch::{LONG, Move, command, ends_with, refuses};
use crate::common::cluster::{Cluster, ask, await_some, bulk, ok};
use crate::common::{Ports, Process};
use crate::program::encryption::succeeds;

fn plan(url: &str, cluster: &Cluster, flags: &[&str], code: i32, texts: &[&str]) {
    ends_with(command("follow", url, cluster).arg("--plan").args(flags), code, texts);
}

fn load(code: &str) -> String {
    format!("function load replace \"#!lua name=shop\\n{code}\"")
}

/// `rules` are those that only this server has, and `lua` is its name in functions.
fn moves_with_users_and_functions(name: &str, rules: &str, lua: Option<&str>) {
    let redis = Redis::named(name, &["--requirepass", "s3cret"]);
    let library = lua.map(|lua| {
        load(&format!(
            "{lua}.register_function('one', function() return {lua}.call('get', 'a') end)"
        ))
    });
    let app = format!("acl setuser app on >pw ~a &* +@read +@write -@dangerous +publish {rules}");
    run(&mut redis.client(), &[&app, &library.unwrap_or_default()]);
    run(&mut redis.client(), &["acl setuser keys on >pw +@keyspace"]);
    let observe = |mut client| {
        let lines = "get a; auth app pw; get a; get b; keys *; publish news 1; \
                     auth default s3cret; fcall one 0; auth keys pw; select 1";
        Vec::from_iter(lines.split("; ").map(|line| {
            match ask(&mut client, &Vec::from_iter(line.split(' '))) {
                Reply::Error(error) => Reply::Error(error.split(' ').take(1).collect()),
                reply => reply,
            }
        }))
    };
    let (flags, told) = (["--allow-less-protection"], ["without a password", "\"app\""]);
    plan(&redis.url(), &Cluster::start_new(1, &[]), &flags, 0, &told);
    let mut it = Move::begin(redis, 1);
    let before = observe(it.redis.stranger());
    it.ends_with(&["--yes"], 1, &["requires a password", "--allow-less-protection"]);
    it.is_as_before();
    it.ends_with(&["--yes", LONG, "--users"], 0, &["Switched"]);
    assert_eq!(it.follower.exit_code(), Some(0));
    assert_eq!(observe(it.cluster.client(1)), before, "{name}");

    let late = "acl setuser late on >pw ~* +get +raft.status";
    run(&mut it.cluster.client(1), &["auth s3cret", late, "set new 1"]);
    let mut back = it.command(&["--back", "--yes", LONG, "--users", "--save", "old.rdb"]);
    back.env("RAFT_PASSWORD", "s3cret").current_dir(it.redis.directory());
    ends_with(&mut back, 1, &["set masterauth"]);
    run(&mut it.redis.client(), &["config set masterauth s3cret"]);
    ends_with(&mut back, 0, &["\"+raft.status\"", "Switched"]);
    assert_eq!(observe(it.redis.stranger()), before, "{name}");
    let mut client = it.redis.stranger();
    run(&mut client, &["auth late pw"]);
    assert_eq!(ask(&mut client, &["GET", "new"]), bulk("1"));
}

#[test]
#[ignore = "needs redis-server"]
fn a_renamed_write_is_reported_and_blocks_the_plan_once_it_is_used() {
    let renames = [("flushdb", "wipe"), ("xgroup", "groups"), ("keys", "find"), ("flushall", "")];
    let arguments = renames.map(|(name, new)| ["--rename-command", name, new]).concat();
    let (redis, cluster) = (Redis::start(&arguments), Cluster::start_new(1, &[]));
    run(&mut redis.client(), &["find *"]);
    let expected = [
        ": flushdb, keys, xgroup. After the switch",
        "Give users the rules -flushall\n",
        "FLUSHDB is renamed there",
        "XGROUP is renamed there",
    ];
    plan(&redis.url(), &cluster, &[], 0, &expected);
    run(&mut redis.client(), &["groups create x g 0 mkstream", "wipe", "wipe"]);
    plan(&redis.url(), &cluster, &[], 1, &["in use (calls: 1)", "in use (calls: 2)"]);

    let silent = Redis::start(&["--rename-command", "command", ""]);
    plan(&silent.url(), &cluster, &[], 0, &["That was not checked"]);
}

#[test]
#[ignore = "needs redis-server"]
fn users_and_functions_move_there_and_back() {
    moves_with_users_and_functions("", "", Some("redis"));
}

#[test]
#[ignore = "needs redis-server"]
fn less_protection_needs_a_flag_and_users_can_come_later() {
    let it = Move::begin(Redis::start(&["--maxmemory-policy", "allkeys-lru"]), 1);
    let theirs = ["acl setuser default -flushall", "acl setuser app on >pw ~a +get"];
    run(&mut it.redis.client(), &theirs);
    for (rules, why) in
        [("nopass", "can log in"), ("~b", "has additional"), ("+set", "has additional")]
    {
        let app = format!("acl setuser app reset on >pw ~a +get {rules}");
        run(&mut it.cluster.client(1), &[&app]);
        it.ends_with(&["--yes", "--users"], 1, &[&format!("\"app\" {why}")]);
    }
    it.is_as_before();
    let told = ["\"default\" has additional", "config set maxmemory-policy allkeys-lru"];
    it.ends_with(&["--yes", LONG, "--allow-less-protection"], 0, &told);
    it.ends_with(&["--yes", "--users"], 0, &["now has the users \"default\""]);
    assert!(refuses(it.cluster.ask(1, &["FLUSHALL"]), "NOPERM"));
}

#[test]
#[ignore = "needs redis-server"]
fn the_way_back_is_checked_before_the_old_server_drops_its_data() {
    let (redis, cluster) = (Redis::start(&["--databases", "2"]), Cluster::start_new(1, &[]));
    run(&mut redis.client(), &["set old 1", "config set maxmemory 4mb"]);
    let mut back = command("switch", &redis.url(), &cluster);
    back.args(["--back", "--yes", LONG, "--save", "old.rdb"]).current_dir(redis.directory());
    let library = load("server.register_function('one', function() end)");
    for (lines, why) in [
        (["select 2", "set a 1"], "keys in database 2"),
        (["flushall", "setrange a 5000000 x"], "raise its maxmemory"),
        (["flushall", &library], "use redis instead"),
    ] {
        run(&mut cluster.client(1), &lines);
        ends_with(&mut back, 1, &[why]);
        assert_eq!(redis.ask(&["SET", "old", "1", "XX"]), ok());
    }
    // As after an attempt at which it could not log in.
    run(&mut cluster.client(1), &["function flush"]);
    fs::write(redis.directory().join("old.rdb"), "saved").unwrap();
    let attach = format!("replicaof {}", cluster.address(1).replace(':', " "));
    run(&mut redis.client(), &["config set masteruser nobody masterauth wrong", &attach]);
    let mut again = Process::start(&mut back);
    again.log_where(|line| line.contains("kept from the last attempt"));
    run(&mut redis.client(), &["config set masteruser default"]);
    assert_eq!(again.exit_code(), Some(0));
    assert_eq!(fs::read(redis.directory().join("old.rdb")).unwrap(), b"saved");
}

#[test]
#[ignore = "needs redis-server"]
fn what_the_cluster_would_refuse_blocks_the_plan() {
    let (redis, cluster) = (Redis::start(&[]), Cluster::start_new(1, &[]));
    let long = format!("redis.register_function('one', function() end) --{}", "x".repeat(600_000));
    let patterns = String::from_iter((0..1001).map(|number| format!(" ~{number}")));
    run(&mut redis.client(), &[&load(&long), &format!("acl setuser wide{patterns}")]);
    run(&mut cluster.client(1), &["set own 1"]);
    let why = "\"#!lua name=shop\" does not load";
    ends_with(command("follow", &redis.url(), &cluster).arg("--replace"), 65, &[why]);
    assert_eq!(cluster.ask(1, &["GETDEL", "own"]), bulk("1"));
    run(&mut cluster.client(1), &["acl setuser default -@write"]);
    let spool = format!("--spool={}", redis.directory().join("none").display());
    let told = [
        why,
        "\"wide\" cannot be migrated",
        "cannot buffer the replication stream",
        "@admin and @write",
    ];
    plan(&redis.url(), &cluster, &[&spool], 1, &told);
}

/// A module that has no keys, and writes a number into each copy.
const MODULE: &str = r#"
static void (*put)(void *, unsigned long);
static void save(void *file, int when) { put(file, 0); }
int RedisModule_OnLoad(void **context) {
    int (*find)(const char *, void *) = context[0];
    void (*name)(void *, const char *, int, int), *(*type)(void *, const char *, int, void *);
    long methods[10] = {[0] = 2, [8] = (long)save, [9] = 1};
    find("RedisModule_SaveUnsigned", &put);
    find("RedisModule_SetModuleAttribs", &name);
    find("RedisModule_CreateDataType", &type);
    name(context, "idle", 1, 1);
    return !type(context, "idletype0", 1, methods);
}"#;

#[test]
#[ignore = "needs redis-server"]
fn a_module_without_keys_blocks_the_plan_if_it_stores_data() {
    let cluster = Cluster::start_new(1, &[]);
    let [source, module] = ["idle.c", "idle.so"].map(|name| cluster.directory().join(name));
    fs::write(&source, MODULE).unwrap();
    succeeds(Command::new("cc").args(["-shared", "-fPIC", "-o"]).args([&module, &source]));
    let redis = Redis::start(&["--loadmodule", module.to_str().unwrap()]);
    plan(&redis.url(), &cluster, &[], 1, &["modules: idle", "idletype0", "--drop modules"]);
    plan(&redis.url(), &cluster, &["--drop=modules"], 0, &["dropped (modules)"]);
}

#[test]
#[ignore = "needs redis-server"]
fn a_self_signed_certificate_is_trusted_only_if_it_is_given_and_names_no_other_host() {
    let (cluster, ports) = (Cluster::start_new(1, &[]), Ports::claim(1).unwrap());
    let extensions = ["subjectAltName=IP:127.0.0.1", "nsComment=none", "subjectAltName=DNS:other"];
    let [named, nameless, other] = extensions.map(|extension| {
        let file = cluster.directory().join(extension).display().to_string();
        let words = "req -x509 -nodes -newkey ed25519 -subj /CN=redis -addext".split(' ');
        let rest = [extension, "-out", &file, "-keyout", &format!("{file}.key")];
        succeeds(Command::new("openssl").args(words).args(rest));
        file
    });
    for (shown, given, code, text) in [
        (&named, &named, 0, "Nothing blocks"),
        (&nameless, &nameless, 0, "Nothing blocks"),
        (&other, &other, 1, "does not name 127.0.0.1"),
        (&named, &nameless, 1, "--old-ca"),
    ] {
        let (port, key) = (ports.first().to_string(), format!("{shown}.key"));
        let files = ["--tls-cert-file", shown, "--tls-key-file", &key];
        let _redis =
            Redis::start(&[["--tls-port", &port, "--tls-auth-clients", "no"], files].concat());
        let url = format!("rediss://{}", ports.address(0));
        plan(&url, &cluster, &["--old-ca", given], code, &[text]);
    }
}

fn survives_failovers(name: &str) {
    let (old, cluster) = (Redis::named(name, &[]), Cluster::start_new(1, &[]));
    let mut follower = caught_up(&mut command("follow", &old.url(), &cluster));
    run(&mut old.client(), &["set a 1", "wait 1 0", "failover"]);
    follower.log_where(|line| line.contains("The failover was aborted"));
    assert_eq!(old.ask(&["SET", "a", "2"]), ok());
    follower.kill();

    let new = Redis::named(name, &["--replicaof", "127.0.0.1", &old.port().to_string()]);
    await_some("the replica", || (new.ask(&["GET", "a"]) == bulk("2")).then_some(()));
    let _follower = caught_up(&mut command("follow", &old.url(), &cluster));
    run(&mut old.client(), &["set a 3", "wait 2 0", "set a 4", "failover"]);
    await_some("a new master", || (new.ask(&["SET", "a", "5"]) == ok()).then_some(()));
    arrives(&cluster, "0", "a", "5");
}

#[test]
#[ignore = "needs redis-server"]
fn a_failover_of_the_old_server_leaves_a_master() {
    survives_failovers("");
}

mod newer {
    use super::*;

    #[test]
    #[ignore = "needs $NEWER_SERVERS"]
    fn users_and_functions_of_each_server_move_there_and_back() {
        moves_with_users_and_functions("redis-6.2", "+client|none", None);
        moves_with_users_and_functions("redis", "-@array (~c +get +@array)", Some("redis"));
        moves_with_users_and_functions("valkey", "+commandlog|get (~c +get)", Some("server"));
    }

    #[test]
    #[ignore = "needs $NEWER_SERVERS"]
    fn a_failover_of_valkey_leaves_a_master() {
        survives_failovers("valkey");
    }

    #[test]
    #[ignore = "needs $NEWER_SERVERS"]
    fn a_user_with_only_some_databases_stops_plan_and_switch() {
        let it = Move::begin(Redis::named("valkey", &[]), 1);
        run(&mut it.redis.client(), &["acl setuser default db=0,3"]);
        let why = ["\"default\" cannot be migrated", "some databases"];
        plan(&it.redis.url(), &it.cluster, &[], 1, &why);
        it.ends_with(&["--yes", "--users"], 1, &why);
        it.ends_with(&["--yes"], 1, &["less protected"]);
        it.is_as_before();
    }

    #[test]
    #[ignore = "needs $NEWER_SERVERS"]
    fn producers_of_streams_block_the_plan() {
        let (redis, cluster) = (Redis::named("redis", &[]), Cluster::start_new(1, &[]));
        run(&mut redis.client(), &["xadd jobs idmp p 1 * f v", "config resetstat"]);
        plan(&redis.url(), &cluster, &[], 1, &["\"jobs\"", "--drop producers"]);
    }
}
