//! The tools against applications that embed a node, and against their files.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use library::batteries::{Batteries, Objects};
use library::{Builder, Handle, Node, Untyped};
use serde_json::Value;
use tempfile::TempDir;
use tls::testing::CertificateAuthority;

use super::encryption::{fails, outcome, succeeds};
use super::page::Page;
use crate::common::cluster::await_some;
use crate::common::http::{get, metric};
use crate::common::{Ports, raft};

const SECRET: &str = "7c1f09b2e4d6a8350b9d";
const OWNER: &str = "the application \"objects\"";

/// Ports, and a directory in which the tools run.
struct Site {
    ports: Ports,
    directory: TempDir,
}

impl Site {
    fn new() -> Site {
        Site { ports: Ports::claim(4).unwrap(), directory: tempfile::tempdir().unwrap() }
    }

    fn address(&self, node: u16) -> String {
        self.ports.address(node).to_string()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Starts the nodes `n0`, `n1` and so on, and writes something.
    async fn start(
        &self,
        count: u16,
        adjust: impl Fn(&str, Builder<Untyped>) -> Builder<Untyped>,
    ) -> Vec<Handle<Untyped>> {
        let members = Vec::from_iter((0..count).map(|it| format!("n{it}={}", self.address(it))));
        let mut nodes = Vec::new();
        for (name, address) in members.iter().filter_map(|member| member.split_once('=')) {
            let builder = Node::builder_of_bytes("objects", Objects::default);
            let builder = builder.address(address).members(&members).data(self.path(name));
            nodes.push(adjust(name, builder).start().await.unwrap());
        }
        await_some("a leader", || nodes[0].status()?.leader);
        Batteries::new(&nodes[0]).counter("visits").add(1).await.unwrap();
        nodes
    }

    /// Makes `n0` a directory that `Node::start` of 0.5.0 wrote.
    fn of_node_start(name: &str) -> Site {
        let all = Path::new(env!("CARGO_MANIFEST_DIR")).join("../behavioral_tests/node_start");
        let site = Site::new();
        super::released::restore_data(&all.join(name), &site.path("n0"));
        site
    }

    fn tool(&self, line: &str) -> Command {
        let mut command = raft();
        command.current_dir(&self.directory).env("RAFT_AT", self.address(0)).args(line.split(' '));
        command
    }

    fn files(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        let paths = fs::read_dir(self.path("n0")).unwrap().map(|file| file.unwrap().path());
        paths.map(|path| (path.clone(), fs::read(path).unwrap())).collect()
    }

    /// Checks that no tool takes the directory `n0` or its snapshots for the store's.
    fn assert_refused(&self, owner: &str) {
        let (before, port) = (self.files(), self.ports.port(0));
        for line in [
            "recover --from n0 new --members a:7001",
            &format!("serve --standalone --port {port} --data n0"),
            &format!("run {port} --data n0 --fresh"),
        ] {
            assert_eq!(fails(&mut self.tool(line), owner), Some(65), "{line}");
        }
        let (_, said) = outcome(&mut self.tool("inspect n0"));
        assert!(said.contains(owner) && !said.contains("visits"), "{said}");
        for snapshot in before.keys().filter(|path| path.extension() == Some("snap".as_ref())) {
            fails(self.tool("inspect").arg(snapshot), "another application");
            fails(
                self.tool("restore").arg(snapshot).args(["new", "--members", "a:7001"]),
                "another application",
            );
        }
        assert!(self.files() == before && !self.path("new").exists());
    }
}

fn administer(tool: impl Fn(&str) -> Command) {
    for (line, expected) in [
        ("verify", "all members hold the same data"),
        ("status --limits", "application \"objects\", version 1\n"),
        ("status --output json", "\"application_version\":1"),
        ("transfer n1", "node n1 leads"),
        ("doctor --last 5s", "No problem found"),
        ("why-leader", "n1"),
        ("why-no-leader", "n1"),
        ("snapshot", "node n0 has a snapshot"),
        ("upgrade", "nothing to do"),
        ("set lease 20ms", "for 20 ms"),
        ("backup backup", OWNER),
        ("inspect backup", OWNER),
        ("member remove n2 --yes", "n0, n1 vote"),
        ("member list", "votes"),
    ] {
        let said = succeeds(&mut tool(line));
        assert!(said.contains(expected) && !said.contains("keys"), "{line}: {said}");
    }
    let is_named = |data: &Value| data["now"][1]["application"]["name"] == "objects";
    let data = Page::start(&mut tool("web")).when("another node's application", is_named);
    assert!(!data.to_string().contains("visits"));
}

#[tokio::test]
#[ignore = "slow"]
async fn the_tools_work_for_those_who_know_the_secret() {
    let site = Site::new();
    let nodes = site.start(3, |_, builder| builder.secret(SECRET)).await;
    for line in ["status", "backup backup", "cli raft.transfer"] {
        fails(&mut site.tool(line), "Set $RAFT_CLUSTER_SECRET");
        fails(site.tool(line).env("RAFT_CLUSTER_SECRET", SECRET.repeat(2)), "secret");
    }
    nodes[0].transfer_leadership(Some("n2")).await.unwrap();
    administer(|line| {
        let mut tool = site.tool(line);
        tool.env("RAFT_CLUSTER_SECRET", SECRET);
        tool
    });
}

#[tokio::test]
#[ignore = "slow"]
async fn the_tools_work_for_those_who_have_a_certificate() {
    let (site, authority) = (Site::new(), CertificateAuthority::default());
    let certify = |name: &str, builder: Builder<Untyped>| {
        let own = authority.member(name);
        builder.certificates(&own, &own, authority.file())
    };
    let nodes = site.start(3, certify).await;
    fails(&mut site.tool("status"), "only TLS");
    fails(site.tool("status").env("RAFT_CACERT", authority.file()), "certificate");
    nodes[0].transfer_leadership(Some("n2")).await.unwrap();
    let own = authority.issue(&["operator"], 4000);
    administer(|line| {
        let mut tool = site.tool(line);
        tool.env("RAFT_CACERT", authority.file()).env("RAFT_CERT", &own);
        tool
    });
}

#[tokio::test]
#[ignore = "slow"]
async fn probes_and_metrics_follow_the_majority() {
    let site = Site::new();
    let http = site.ports.address(3);
    let mut nodes =
        site.start(2, |name, it| if name == "n0" { it.http(http.to_string()) } else { it }).await;
    await_some("readiness", || (get(http, "/readyz").0 == 200).then_some(()));
    assert!(metric(http, "etcd_server_leader_changes_seen_total") >= 1.0);
    nodes.pop().expect("a second node").shutdown().await.unwrap();
    assert_eq!((get(http, "/readyz").0, get(http, "/livez").0), (503, 200));
}

#[tokio::test]
async fn the_tools_of_the_store_refuse_an_application() {
    let site = Site::new();
    let nodes = site.start(1, |_, builder| builder).await;
    succeeds(&mut site.tool("backup backup"));
    for line in [
        "cli get a",
        "watch",
        "import backup",
        "backup new --format rdb",
        "backup new --keys a*",
        "restore backup new --members a:7001",
        &format!("init new --join {} --member a:7001", site.address(0)),
    ] {
        fails(&mut site.tool(line), OWNER);
    }
    nodes[0].shutdown().await.unwrap();
    site.assert_refused(OWNER);
    let backup = fs::read(site.path("backup")).unwrap();
    fs::write(site.path("backup"), &backup[..backup.len() - 20]).unwrap();
    fails(&mut site.tool("inspect backup"), "is damaged");
}

#[test]
fn a_directory_of_node_start_is_refused_even_without_its_identity() {
    for name in ["objects-log", "objects-snapshot"] {
        let site = Site::of_node_start(name);
        site.assert_refused("Node::start");
        assert!(succeeds(&mut site.tool("inspect n0")).contains("intact"));
        fs::remove_file(site.path("n0/superblock")).unwrap();
        site.assert_refused("Node::start");
    }
}

#[test]
fn a_store_that_node_start_has_run_is_recovered() {
    let site = Site::of_node_start("store");
    assert!(
        succeeds(&mut site.tool("recover --from n0 new --members a:7001")).contains(": 1 key ")
    );
}
