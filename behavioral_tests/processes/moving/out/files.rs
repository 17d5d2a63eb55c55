//! `raft backup --format rdb`, and `redis-cli --rdb`.

use std::fs;
use std::process::Output;

use client::Reply;

use super::load;
use crate::common::cluster::{Cluster, bulk, ok};
use crate::common::{raft, raft_at};
use crate::moving::redis::Redis;
use crate::program::output::{done, failed};

/// Runs `raft backup` in the cluster's directory.
fn backup(cluster: &Cluster, line: &str) -> Output {
    let mut command = raft();
    command.current_dir(cluster.directory()).args(["backup", "--at", &cluster.address(1)]);
    command.args(line.split(' ')).output().expect("it runs")
}

fn read(cluster: &Cluster, name: &str) -> Vec<u8> {
    fs::read(cluster.directory().join(name)).expect("a file")
}

#[track_caller]
fn assert_loaded_equal(cluster: &Cluster, server: &str, name: &str) {
    let redis = Redis::loading(server, &read(cluster, name), &[]);
    let outcome =
        migration::compare::compare_servers(&mut redis.client(), &mut cluster.client(1)).unwrap();
    assert_eq!(outcome.differences, [], "{server}");
    assert!(outcome.keys > 60, "{}", outcome.keys);
}

pub fn goes_out_equal(server: &str, target: &str) {
    let cluster = Cluster::start_new(1, &[]);
    load::fill(&mut cluster.client(1), target.parse().unwrap());
    done(&backup(&cluster, &format!("dump.rdb --format rdb --target {target}")));
    assert_loaded_equal(&cluster, server, "dump.rdb");
}

#[test]
#[ignore = "needs redis-server"]
fn redis_loads_data_of_all_types() {
    goes_out_equal("", "redis-7.0");
}

#[test]
#[ignore = "needs redis-server"]
fn redis_cli_gets_a_file_from_a_follower() {
    let cluster = Cluster::start_new(3, &[]);
    load::fill(&mut cluster.client(cluster.leader()), Default::default());
    let mut cli = raft_at("redis-cli");
    let url = format!("redis://{}", cluster.address(cluster.others(cluster.leader())[0]));
    cli.current_dir(cluster.directory()).args(["-u", &url, "--rdb", "dump.rdb"]);
    let output = cli.output().expect("it runs");
    assert!(output.status.success(), "{output:?}");
    assert_loaded_equal(&cluster, "", "dump.rdb");
}

#[test]
fn what_the_target_cannot_hold_is_refused_by_its_name() {
    let cluster = Cluster::start_new(1, &[]);
    cluster.ask(
        1,
        &["function", "load", "#!lua name=one\nredis.register_function('f',function()end)"],
    );
    cluster.ask(1, &["hsetex", "odd\n\x1bkey", "ex", "1000", "fields", "1", "f", "v"]);
    cluster.ask(1, &["acl", "setuser", "anna", "%R~*"]);
    for (options, code, what) in [
        ("--format rdb", 65, r#"fields in the key "odd\n\x1bkey" of database 0"#),
        ("--format rdb --target valkey-8.1", 65, "redis-7.0 cannot hold"),
        ("--format rdb --target redis-6.2 --keys none", 65, r#"functions "one""#),
        ("--format rdb --target redis-5", 2, "redis-6.2 or later"),
        ("--target redis-7.4", 2, "need --format rdb"),
    ] {
        failed(&backup(&cluster, &format!("dump.rdb {options}")), code, what);
    }
    cluster.ask(1, &["function", "flush"]);
    let line = "dump.rdb --format rdb --target redis-6.2 --keys none --users users.acl";
    let output = backup(&cluster, line);
    assert_eq!(output.status.code(), Some(65));
    assert!(String::from_utf8_lossy(&output.stderr).contains(r#"the user "anna""#), "{output:?}");
    assert!(["dump.rdb", "users.acl"].iter().all(|name| !cluster.directory().join(name).exists()));
}

#[test]
fn the_exported_default_user_is_open_only_if_the_cluster_is() {
    for password in [None, Some("ours")] {
        let setting = password.map(|it| ("RAFT_CLIENT_PASSWORD", it));
        let mut cluster = Cluster::bootstrap(1, setting.as_slice());
        cluster.start_all();
        let mut command = raft();
        command.current_dir(cluster.directory()).envs(password.map(|it| ("RAFT_PASSWORD", it)));
        command.args(["backup", "dump.rdb", "--format", "rdb", "--users", "users.acl", "--at"]);
        let output = command.arg(cluster.address(1)).output().expect("it runs");
        assert!(output.status.success(), "{output:?}");
        let users = String::from_utf8(read(&cluster, "users.acl")).expect("text");
        assert!(users.starts_with("user default on "), "{users}");
        assert_eq!(users.contains("nopass"), password.is_none(), "{users}");
    }
}

#[test]
#[ignore = "needs redis-server"]
fn users_go_along_and_a_flag_drops_the_times_of_fields() {
    let cluster = Cluster::start_new(1, &[]);
    cluster.ask(1, &["hsetex", "h", "ex", "1000", "fields", "1", "f", "v"]);
    let anna = "acl setuser anna on >secret ~h +hget +raft.status (%R~r* +raft.log +get)";
    assert_eq!(cluster.ask(1, &Vec::from_iter(anna.split(' '))), ok());
    let output = backup(&cluster, "dump.rdb --format rdb --drop-unsupported --users users.acl");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        said.contains("dropped the times to live") && said.contains("has no password"),
        "{said}"
    );
    let users = cluster.directory().join("users.acl");
    let redis =
        Redis::loading("", &read(&cluster, "dump.rdb"), &["--aclfile", users.to_str().unwrap()]);
    let mut client = redis.client();
    assert_eq!(client.call(&["auth", "anna", "secret"]).unwrap(), ok());
    assert_eq!(client.call(&["hget", "h", "f"]).unwrap(), bulk("v"));
    assert_eq!(client.call(&["get", "report"]).unwrap(), Reply::Nil);
    assert!(
        matches!(client.call(&["get", "h"]).unwrap(), Reply::Error(it) if it.starts_with("NOPERM"))
    );
}
