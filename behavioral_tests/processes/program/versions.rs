//! Versions can be told apart: by the program, by `INFO`, and for a whole cluster by `raft status`.

use std::sync::{Arc, OnceLock};

use serde_json::{Value, json};
use testbed::fake::FakeServer;
use testbed::view::Info;

use crate::common::cluster::Cluster;
use crate::common::raft;

/// The newest released version.
const RELEASED: &str = "0.6.0";

fn printed(arguments: &[&str]) -> String {
    String::from_utf8(raft().args(arguments).output().expect("it runs").stdout).expect("text")
}

/// Returns the members' versions in the table of `raft status`, and in its JSON.
fn shown(at: &str, members: usize) -> (Vec<String>, Value) {
    let table = printed(&["status", "--at", at]);
    let last_word = |line: &str| line.split_whitespace().last().expect("a row").to_owned();
    let json = printed(&["status", "--at", at, "-o", "json"]);
    let json: Value = serde_json::from_str(&json).expect("JSON");
    let version = |place: usize| json["members"][place].get("version").expect("the key").clone();
    (
        table.lines().skip(1).take(members).map(last_word).collect(),
        (0..members).map(version).collect(),
    )
}

#[test]
fn program_and_node_name_one_version_that_no_release_has() {
    let said = printed(&["--version"]);
    let version = said.split_whitespace().nth(1).expect("a version");
    assert_ne!(version, RELEASED);
    let cluster = Cluster::start_new(1, &[]);
    let node = cluster.leader();
    let info = Info::ask(&mut cluster.client(node), "server");
    assert_eq!(info.expect("an answer").expect("a text").text("raft_version"), Some(version));
    assert_eq!(shown(&cluster.address(node), 1), (vec![version.to_owned()], json!([version])));
}

/// Returns the key `lifecycle` for the status of a fake node.
pub fn lifecycle() -> Value {
    json!({
        "integrity": "intact", "recovering": false, "emptied_ago_ms": {}, "counted_boots": {},
        "one_way": [], "needed_capacity": 0, "voters": [],
        "takeover": {
            "tentative": false, "stopped": false, "closed": false, "configured_standby": false,
            "abandoned": [], "sites": [[], []],
        },
    })
}

fn bulk(text: &str) -> String {
    format!("${}\r\n{text}\r\n", text.len())
}

/// Starts a server that gives the status of `node` in `cluster`, and this reply to `INFO`.
fn member(node: &str, cluster: &str, info: String, members: &Arc<OnceLock<Value>>) -> FakeServer {
    let members = Arc::clone(members);
    let status = json!({
        "cluster": cluster, "node": node, "role": "follower", "term": 1, "refused_frames": 0,
        "lifecycle": lifecycle(), "settings": {},
    });
    FakeServer::start(move |words| {
        let mut status = status.clone();
        status["members"] = members.wait().clone();
        let reply = if words[0] == "INFO" { info.clone() } else { bulk(&status.to_string()) };
        Some(reply.into_bytes())
    })
}

#[test]
fn status_shows_the_version_that_each_member_names() {
    let members = Arc::new(OnceLock::new());
    let runs = |version: &str| bulk(&format!("# Server\r\nraft_version:{version}\r\n"));
    let nodes = [
        member("1", "ours", runs("0.7.0"), &members),
        member("2", "ours", runs(RELEASED), &members),
        member("3", "ours", "-NOPERM no right to INFO\r\n".to_owned(), &members),
        member("4", "another", runs("0.8.0"), &members),
    ];
    let row = |(number, node): (u8, &FakeServer)| json!({"name": number.to_string(), "id": "0", "address": node.address, "voter": true});
    members.set((1..).zip(&nodes).map(row).collect()).expect("set once");
    let (table, json) = shown(&nodes[0].address, nodes.len());
    assert_eq!(table, ["0.7.0", RELEASED, "-", "-"]);
    assert_eq!(json, json!(["0.7.0", RELEASED, null, null]));
}

/// Starts a server that answers as a leader of version 0.5.0 does.
fn outdated_leader() -> FakeServer {
    let status = json!({
        "cluster": "00000000000000c1", "node": "1", "role": "leader", "leader": "1", "term": 1,
        "level": 13, "refused_frames": 0, "members": [], "lifecycle": lifecycle(),
    });
    FakeServer::start(move |words| match &*words[0] {
        "RAFT.STATUS" => Some(bulk(&status.to_string()).into_bytes()),
        "RAFT.TAKEOVER" => Some(bulk(&json!({"status": status}).to_string()).into_bytes()),
        _ => Some(b"-ERR wrong number of arguments\r\n".to_vec()),
    })
}

const OUTDATED: &str = "runs a version before 0.6.0, which this version cannot work with. Stop all";

#[test]
fn every_subcommand_names_the_step_to_take_about_an_outdated_node() {
    let (node, directory) = (outdated_leader(), tempfile::tempdir().expect("a directory"));
    let backup = directory.path().join("backup").to_string_lossy().into_owned();
    for command in [
        &["status"][..],
        &["doctor"],
        &["why-leader"],
        &["upgrade"],
        &["member", "list"],
        &["takeover", "--force", "--yes"],
        &["backup", &backup],
    ] {
        let output = super::output::run(&[command, &["--at", &node.address]].concat());
        super::output::failed(&output, 1, OUTDATED);
    }
}

#[test]
fn an_upgrade_never_goes_to_another_cluster_at_the_address_that_the_leader_states() {
    let other = Cluster::start_new(1, &[]);
    let stated = other.address(other.leader());
    for count in [1, 2] {
        let row = json!({"name": "1", "id": "0", "address": stated, "voter": true});
        let status = json!({
            "cluster": "ours", "node": "1", "role": "leader", "leader_address": stated, "term": 1,
            "refused_frames": 0, "members": vec![row; count], "lifecycle": lifecycle(),
            "settings": {},
        });
        let mapped = FakeServer::start(move |words| match &*words[0] {
            "RAFT.STATUS" => Some(bulk(&status.to_string()).into_bytes()),
            _ => Some(b"-ERR it has arrived\r\n".to_vec()),
        });
        for command in ["upgrade", "verify"] {
            super::output::failed(
                &super::output::run(&[command, "--at", &mapped.address]),
                1,
                "it has arrived",
            );
        }
    }
}
