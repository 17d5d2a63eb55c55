//! How subcommands reach a cluster: from a host whose node is down, and through a tunnel to one node.

use std::process::{Command, Output};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use client::{Client, Reply};
use rustix::process::Signal;
use testbed::fake::FakeServer;

use crate::common::application::also_embedded;
use crate::common::cluster::{Cluster, ask, await_some, builder, ok};
use crate::common::{Process, TIMEOUT, raft};
use crate::program::members::Club;
use crate::program::output::{done, failed, run};

impl Club {
    /// Returns a subcommand that has only the settings of a node's host.
    pub fn on_host(&self, number: usize, words: &[&str]) -> Command {
        let mut command = raft();
        command.args(words).env("RAFT_CONFIG", self.file(number));
        command
    }

    fn run_on_host(&self, number: usize, words: &[&str]) -> Output {
        self.on_host(number, words).output().expect("it runs")
    }

    /// Passes requests to these nodes in turn. In the replies, all members have an address at which
    /// nobody listens.
    fn tunnel_to(&self, nodes: &[usize]) -> FakeServer {
        let targets = Vec::from_iter(nodes.iter().map(|node| self.address(*node)));
        let members = [1, 2, 3].map(|node| self.address(node));
        let (nowhere, turn) = (self.address(6), AtomicUsize::new(0));
        FakeServer::start(move |words| {
            let target = &targets[turn.fetch_add(1, Relaxed) % targets.len()];
            let mut reply = Client::connect(target, TIMEOUT).ok()?.call(words).ok()?;
            if let Reply::Bulk(bytes) = &mut reply {
                let text = String::from_utf8_lossy(bytes).into_owned();
                *bytes = members.iter().fold(text, |text, it| text.replace(it, &nowhere)).into();
            }
            let mut bytes = Vec::new();
            reply.encode(&mut bytes);
            Some(bytes)
        })
    }
}

#[test]
fn commands_for_the_leader_work_through_a_tunnel_or_a_load_balancer() {
    let club = Club::start();
    let [leader, follower, third] = club.roles();
    let (tunnel, balancer) = (club.tunnel_to(&[follower]), club.tunnel_to(&[1, 2, 3]));
    let through =
        |way: &FakeServer, words: &[&str]| run(&[words, &["--at", &way.address]].concat());
    for way in [&tunnel, &balancer] {
        assert_eq!(done(&through(way, &["member", "list"])).matches(" votes").count(), 3);
        done(&through(way, &["set", "lease", "0ms"]));
        assert!(done(&through(way, &["upgrade"])).contains("nothing to do"));
    }
    await_some("the leader's view, and who was not asked", || {
        let status = done(&through(&tunnel, &["status"]));
        let is_named = status.contains(&format!("node {leader} was not asked"));
        (is_named && status.contains("survives 1 more")).then_some(())
    });
    let verified = String::from_utf8(through(&tunnel, &["verify"]).stdout).expect("text");
    assert!(verified.contains(&format!("node {leader}: digest")), "{verified}");
    // The node at the end of the tunnel must also tell of its own removal.
    let removal = ["member", "remove", &follower.to_string(), "--yes"];
    let removed = done(&through(&club.tunnel_to(&[follower]), &removal));
    assert!(removed.contains("done after"), "{removed}");
    let tunnel = club.tunnel_to(&[if club.leader() == leader { third } else { leader }]);
    assert!(done(&through(&tunnel, &["transfer"])).contains("leads, replacing"));
}

#[test]
fn a_follower_forwards_only_what_the_user_may_do() {
    let cluster = Cluster::start_new(3, &[]);
    let [leader, follower, _] = cluster.roles();
    let create = ["ACL", "SETUSER", "tuner", "on", ">pw", "+raft.status", "+raft.set"];
    assert_eq!(cluster.ask(leader, &create), ok());
    let mut client = cluster.admin(follower);
    assert_eq!(ask(&mut client, &["AUTH", "tuner", "pw"]), ok());
    assert!(matches!(ask(&mut client, &["RAFT.SET", "lease", "0"]), Reply::Bulk(_)));
    let is_refused = |reply| matches!(reply, Reply::Error(text) if text.starts_with("NOPERM"));
    assert!(is_refused(ask(&mut client, &["RAFT.TRANSFER"])));
    assert_eq!(cluster.ask(leader, &["ACL", "SETUSER", "tuner", "-raft.set"]), ok());
    assert!(is_refused(ask(&mut client, &["RAFT.SET", "lease", "0"])));
}

#[test]
fn a_witness_without_a_password_does_not_open_the_leader() {
    let mut cluster = Cluster::create(&builder(3, &[]).witness(true));
    let secret = "5f1c0e7a9b3d48e2a6c47d10b8f3e95c";
    (1..=3).for_each(|node| cluster.set(node, "RAFT_CLUSTER_SECRET", secret));
    cluster.start_all();
    cluster.ask(1, &["SET", "a", "1"]);
    cluster.caught_up();
    // While node 2 has no password, the cluster requires none.
    cluster.kill_at_once(&[1, 2]);
    cluster.set(1, "RAFT_CLIENT_PASSWORD", "hush");
    cluster.start(1);
    await_some("a refusal", || {
        let mut stranger = Client::connect(&cluster.address(3), TIMEOUT).ok()?;
        let Reply::Error(error) = stranger.call(&["RAFT.SET", "lease", "0"]).ok()? else {
            panic!("the witness has forwarded it");
        };
        error.starts_with("NOPERM this node does not require client.password").then_some(())
    });
}

#[test]
fn a_level_that_this_version_does_not_serve_fails_every_check() {
    let cluster = Cluster::start_new(3, &[]);
    let (leader, _) = (cluster.leader(), cluster.caught_up());
    let address = cluster.address(leader);
    let at_level_12 = FakeServer::start(move |words| {
        let mut reply = Client::connect(&address, TIMEOUT).ok()?.call(words).ok()?;
        if let Reply::Bulk(bytes) = &mut reply
            && let Ok(mut status) = serde_json::from_slice::<serde_json::Value>(bytes)
            && let Some(level) = status.get_mut("level")
        {
            *level = 12.into();
            *bytes = status.to_string().into();
        }
        let mut bytes = Vec::new();
        reply.encode(&mut bytes);
        Some(bytes)
    });
    let ask = |words: &[&str]| run(&[words, &["--at", &at_level_12.address]].concat());
    let problem = "at level 12, and this version refuses clients below level 14";
    failed(&ask(&["status", "--can-stop", "1"]), 69, problem);
    let status = done(&ask(&["status"]));
    assert!(status.contains(problem) && status.contains("survives 0 more"), "{status}");
    assert!(String::from_utf8_lossy(&ask(&["doctor"]).stdout).contains(problem));
}

#[test]
fn a_host_whose_node_is_down_uses_the_listed_members_of_its_own_cluster() {
    let mut club = Club::start();
    let [_, host, _] = club.roles();
    club.nodes[host - 1] = None;
    let written = club.run_on_host(host, &["cli", "set", "a", "1"]);
    assert_eq!(written.stdout, b"OK\n", "{written:?}");
    assert!(String::from_utf8_lossy(&written.stderr).contains("instead of this host's node"));
    assert!(club.run_on_host(host, &["member", "list"]).status.success());
    for own in [&["snapshot"][..], &["cli", "ping"], &["status", "--at", &club.address(host)]] {
        failed(&club.run_on_host(host, own), 69, "no node answers");
    }
    let place = tempfile::tempdir().expect("a directory");
    let mut archiver = Process::start(club.on_host(host, &["archive"]).arg(place.path()));
    archiver.log_where(|line| line.contains("archiving to"));

    // Another cluster with the same names gets the same addresses.
    drop(archiver);
    club.nodes.fill_with(|| None);
    let directory = tempfile::tempdir().expect("a directory");
    crate::common::init(directory.path(), &club.ports, 3);
    let other = host % 3 + 1;
    let mut serve = raft();
    serve.args(["serve", "--config"]).arg(directory.path().join(format!("n{other}.toml")));
    let mut stranger = Process::start(&mut serve);
    stranger.log_where(|line| line.contains(" ready: "));
    let mut write = club.on_host(host, &["cli", "set", "a", "2"]);
    let output = write.env("RAFT_CLUSTER_SECOND_SECRET", "none").output().expect("it runs");
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(69) && error.contains("belongs to cluster"), "{error}");
}

#[test]
#[ignore = "slow"]
fn a_host_whose_node_hangs_uses_the_listed_members() {
    let club = Club::start();
    let [_, host, _] = club.roles();
    club.nodes[host - 1].as_ref().expect("it runs").signal(Signal::STOP);
    let output = club.run_on_host(host, &["member", "list"]);
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn a_client_does_not_continue_at_another_cluster() {
    let (mut ours, theirs) = (Cluster::start_new(1, &[]), Cluster::start_new(1, &[]));
    let addresses = [ours.address(ours.leader()), theirs.address(theirs.leader())].join(",");
    let mut client = client::cluster::Cluster::new(Some(&addresses)).expect("addresses");
    assert_eq!(client.call(&["SET", "a", "1"]).expect("a reply"), ok());
    ours.kill(1);
    client.switch_to_next_node();
    let error = client.call(&["SET", "a", "2"]).expect_err("it belongs to the first cluster");
    assert!(error.to_string().contains("belongs to cluster"), "{error}");
}

also_embedded![commands_for_the_leader_work_through_a_tunnel_or_a_load_balancer];
