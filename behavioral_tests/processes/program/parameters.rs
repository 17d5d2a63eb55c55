//! `CONFIG SET` of the parameters that all nodes share, and settings that differ between nodes.

use std::fs;

use client::{Client, Reply};

use super::encryption::{fails, succeeds};
use super::full_ports::{PASSWORD, SECRET, pool};
use crate::common::cluster::{Cluster, ask, await_some, builder, bulk, ok};
use crate::common::raft;

pub fn value(client: &mut Client, name: &str) -> Reply {
    match ask(client, &["CONFIG", "GET", name]) {
        Reply::Array(mut pair) if pair.len() == 2 => pair.remove(1),
        other => other,
    }
}

fn await_value(cluster: &Cluster, node: usize, name: &str, wanted: &str) {
    let has_it = || (value(&mut cluster.admin(node), name) == bulk(wanted)).then_some(());
    await_some(&format!("{name} {wanted} at node {node}"), has_it);
}

fn restart(cluster: &mut Cluster, node: usize) {
    cluster.kill(node);
    cluster.start(node);
}

#[test]
fn parameters_outlast_a_restart_of_all_nodes_and_reach_a_replacement() {
    let mut cluster = Cluster::create(&builder(3, &[]).spare_nodes(4));
    cluster.start_all();
    let parameters = [
        ("timeout", "300"),
        ("maxclients", "123"),
        ("slowlog-log-slower-than", "0"),
        ("loglevel", "debug"),
    ];
    for ((name, value), node) in parameters.into_iter().zip([1, 2, 3, 1]) {
        assert_eq!(cluster.ask(node, &["CONFIG", "SET", name, value]), ok());
    }
    cluster.caught_up();
    // One node starts from a snapshot, and the others from their logs.
    assert!(matches!(cluster.ask(2, &["RAFT.SNAPSHOT"]), Reply::Array(_)));
    cluster.kill_all();
    cluster.start_all();
    cluster.leader();
    let new = cluster.join().unwrap();
    let (at, address) = (cluster.address(2), cluster.address(new));
    succeeds(raft().args(["member", "replace", "1", &address, "--yes", "--at", &at]));
    cluster.kill(1);
    for node in [2, 3, new] {
        await_some("the limit", || (cluster.info(node).number("maxclients") == 123).then_some(()));
        for (name, wanted) in parameters {
            assert_eq!(value(&mut cluster.admin(node), name), bulk(wanted), "{name} at {node}");
        }
        assert_ne!(cluster.admin(node).call(&["SLOWLOG", "LEN"]).unwrap(), Reply::Integer(0));
    }
    cluster.log_where(new, |line| line.contains(" DEBUG "));
    succeeds(raft().args(["verify", "--at", &at]));
}

#[test]
fn only_an_edit_of_the_configuration_undoes_config_set() {
    let variable = "RAFT_CLIENT_MAX_CLIENTS";
    let mut cluster = Cluster::bootstrap(3, &[]);
    cluster.set(2, variable, "200");
    cluster.set(3, variable, "300");
    cluster.start_all();
    cluster.await_memory_reports();
    let await_all = |cluster: &Cluster, values: [&str; 3]| {
        (1..=3).for_each(|node| await_value(cluster, node, "maxclients", values[node - 1]));
    };
    cluster.set(3, variable, "350");
    restart(&mut cluster, 3);
    cluster.await_written(3, "raft.configured", 4);
    await_all(&cluster, ["10000", "200", "350"]);

    assert_eq!(cluster.ask(1, &["CONFIG", "SET", "maxclients", "50"]), ok());
    restart(&mut cluster, 2);
    await_all(&cluster, ["50"; 3]);

    cluster.kill(3);
    fs::remove_dir_all(cluster.data_directory(3)).unwrap();
    cluster.set(3, variable, "400");
    cluster.start(3);
    cluster.await_written(1, "raft.configured", 5);
    cluster.caught_up();
    await_all(&cluster, ["50"; 3]);

    cluster.set(2, variable, "250");
    restart(&mut cluster, 2);
    await_all(&cluster, ["250"; 3]);
    cluster.set(2, variable, "10000");
    restart(&mut cluster, 2);
    await_all(&cluster, ["10000", "10000", "400"]);
}

#[test]
fn without_a_leader_a_change_holds_at_one_node_until_the_cluster_sets_another() {
    let mut cluster = Cluster::start_new(3, &[]);
    assert_eq!(cluster.ask(1, &["CONFIG", "SET", "slowlog-max-len", "7"]), ok());
    cluster.kill_at_once(&[2, 3]);
    await_some("no leader", || cluster.info(1).leader().is_none().then_some(()));
    let set =
        |words: &[&str]| cluster.admin(1).call(&[&["CONFIG", "SET"], words].concat()).unwrap();
    assert!(set(&["slowlog-max-len", "8", "maxmemory", "1gb"]).is_unavailable());
    assert_eq!(value(&mut cluster.admin(1), "slowlog-max-len"), bulk("7"));
    assert_eq!(set(&["slowlog-max-len", "9"]), ok());
    let told = "slowlog-max-len is 9 on this node only";
    assert!(cluster.log_where(1, |line| line.contains(told)).ends_with("has no leader"));

    cluster.start_all();
    assert_eq!(cluster.ask(2, &["CONFIG", "SET", "timeout", "300"]), ok());
    await_value(&cluster, 1, "timeout", "300");
    assert_eq!(value(&mut cluster.admin(1), "slowlog-max-len"), bulk("9"));
    await_value(&cluster, 2, "slowlog-max-len", "7");
    assert_eq!(cluster.ask(2, &["CONFIG", "SET", "slowlog-max-len", "7"]), ok());
    await_value(&cluster, 1, "slowlog-max-len", "7");
}

#[test]
fn a_witness_follows_the_cluster_and_refers_changes_to_a_data_node() {
    let mut cluster = Cluster::create(&builder(3, &[]).witness(true));
    cluster.start_all();
    assert_eq!(
        cluster.ask(1, &["CONFIG", "SET", "timeout", "300", "replica-target", "redis-7.4"]),
        ok()
    );
    await_value(&cluster, 3, "timeout", "300");
    assert_eq!(value(&mut cluster.admin(1), "replica-target"), bulk("redis-7.4"));
    assert_eq!(value(&mut cluster.admin(2), "replica-target"), bulk("redis-7.0"));
    let cli = |line: &str| {
        succeeds(raft().args(["cli", "--at", &cluster.address(3)]).args(line.split(' ')))
    };
    cli("config set timeout 400");
    (1..=3).for_each(|node| await_value(&cluster, node, "timeout", "400"));
    assert!(cli("config get maxmemory-policy").contains("noeviction"));
    assert!(matches!(ask(&mut cluster.admin(3), &["CONFIG", "GET", "*"]), Reply::Array(_)));
}

#[test]
fn the_lowest_limit_of_clients_can_be_raised_again() {
    for setting in [PASSWORD, SECRET] {
        let mut cluster = Cluster::bootstrap(1, &[setting]);
        cluster.start_all();
        let cli = |line: &str| {
            let mut command = raft();
            command
                .envs([setting])
                .args(["cli", "--at", &cluster.address(1)])
                .args(line.split(' '));
            command
        };
        succeeds(&mut cli("config set maxclients 1"));
        let _pool = await_some("a full node", || {
            let pool = pool(&cluster, 1, 1);
            (!cli("get a").output().unwrap().status.success()).then_some(pool)
        });
        fails(&mut cli("get a"), "max number of clients");
        succeeds(&mut cli("config set maxclients 100"));
        succeeds(&mut cli("get a"));
    }
}

#[test]
fn the_doctor_names_the_node_whose_settings_differ() {
    let mut cluster = Cluster::bootstrap(3, &[]);
    cluster.set(2, "RAFT_CLIENT_SENTINEL_NAME", "other");
    cluster.set(2, "RAFT_PRIORITY", "1");
    cluster.start_all();
    cluster.caught_up();
    let found = "settings-differ: client.sentinel_name is \"other\" on node 2, but \"mymaster\" on nodes 1, 3.\n  \
                 A node does not answer Sentinel clients";
    let said = await_some("the finding", || {
        let output = raft().args(["doctor", "--at", &cluster.address(1)]).output().unwrap();
        let said = String::from_utf8(output.stdout).unwrap();
        (said.contains(found) && output.status.code() == Some(1)).then_some(said)
    });
    assert_eq!(said.matches("settings-differ").count(), 1, "{said}");
}

#[test]
fn the_doctor_compares_protected_mode_only_without_a_password() {
    for has_password in [false, true] {
        let mut cluster = Cluster::bootstrap(3, &[]);
        cluster.set(2, "RAFT_CLIENT_PROTECTED", "false");
        cluster.set(2, "RAFT_CLIENT_SENTINEL_NAME", "other");
        if has_password {
            (1..=3).for_each(|node| cluster.set(node, "RAFT_CLIENT_PASSWORD", "hush"));
        }
        cluster.start_all();
        let said = await_some("the findings of all nodes", || {
            let mut doctor = raft();
            doctor.envs(has_password.then_some(("RAFT_PASSWORD", "hush")));
            let output = doctor.args(["doctor", "--at", &cluster.address(1)]).output().unwrap();
            let said = String::from_utf8(output.stdout).unwrap();
            let is_complete = has_password || said.contains("access-settings");
            (is_complete && said.contains("on nodes 1, 3")).then_some(said)
        });
        assert_eq!(said.contains("the same client.protected"), !has_password, "{said}");
    }
}
