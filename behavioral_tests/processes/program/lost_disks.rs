//! Nodes that lose their data directories, get older ones, or run twice; and clusters that have
//! lost most nodes. What was answered is there, or the program says what is missing.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::Signal;
use servers::storage::{DirectoryDisk, Superblock};

use crate::common::application::{also_embedded, failure_code, is_embedded, serve};
use crate::common::cluster::{Cluster, ask, await_some, builder, bulk, ok};
use crate::common::shape::Shape;
use crate::common::{Ports, Process, raft};
use crate::program::output::{done, failed};

/// Writes some keys, all of which were answered.
fn fill(cluster: &Cluster, keys: std::ops::Range<usize>) {
    let mut client = cluster.client(cluster.leader());
    for key in keys {
        assert_eq!(ask(&mut client, &["SET", &format!("key{key}"), &key.to_string()]), ok());
    }
}

fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").args([from, to]).status().expect("it runs");
    assert!(copied.success());
}

/// A node's directory, and a copy of it.
type Directories = (PathBuf, PathBuf);

fn put_back((data, copied): &Directories) {
    fs::remove_dir_all(data).expect("a folder");
    copy(copied, data);
}

/// Stops a node, copies its directory, and starts it again.
fn copy_directory(cluster: &mut Cluster, node: usize) -> Directories {
    let (data, copied) = (cluster.data_directory(node), cluster.directory().join("yesterday"));
    cluster.kill(node);
    copy(&data, &copied);
    cluster.start(node);
    (data, copied)
}

/// Waits until a node has everything and votes.
fn votes_again(cluster: &mut Cluster, node: usize) {
    cluster.log_where(node, |line| line.contains("this node has everything, and votes"));
    cluster.caught_up();
}

#[test]
#[ignore = "slow"]
fn a_node_whose_directory_was_removed_gets_everything_again() {
    let mut cluster = Cluster::start_new(3, &[]);
    fill(&cluster, 0..200);
    cluster.caught_up();
    let [_, lost, other] = cluster.roles();
    cluster.kill(lost);
    fs::remove_dir_all(cluster.data_directory(lost)).expect("a folder");
    cluster.start(lost);
    votes_again(&mut cluster, lost);
    for next in [lost, cluster.leader()] {
        let words = ["transfer", &next.to_string(), "--at", &cluster.address(lost)];
        await_some("it leads", || {
            raft().args(words).output().ok().filter(|it| it.status.success())
        });
    }
    // With another node gone, nothing is written without it.

    cluster.kill(other);
    fill(&cluster, 200..210);
    for key in [0, 199, 209] {
        assert_eq!(cluster.ask(lost, &["GET", &format!("key{key}")]), bulk(&key.to_string()));
    }
    // Twice in an hour is no accident.
    cluster.start(other);
    cluster.kill(lost);
    fs::remove_dir_all(cluster.data_directory(lost)).expect("a folder");
    cluster.start_node(lost).expect("it starts");
    cluster.log_where(lost, |line| line.contains("empty within the last hour, too"));
}

#[test]
#[ignore = "slow"]
fn a_node_with_an_older_directory_gets_what_it_lacks() {
    let (mut cluster, [_, old, _]) = filled();
    let directories = copy_directory(&mut cluster, old);
    fill(&cluster, 10..300);
    cluster.caught_up();
    cluster.kill(old);
    put_back(&directories);
    cluster.start(old);
    votes_again(&mut cluster, old);
    assert_eq!(cluster.ask(old, &["GET", "key299"]), bulk("299"));
    assert_eq!(cluster.ask(old, &["SET", "after", "it"]), ok());
}

/// The leader that knows what the older directory lacks is gone. With the vote of that node, one
/// might lead that lacks it, too.
#[test]
#[ignore = "slow"]
fn a_node_with_an_older_directory_elects_nobody() {
    let (mut cluster, [leader, old, other]) = filled();
    let directories = copy_directory(&mut cluster, old);
    fill(&cluster, 10..20);
    remembered(&cluster, other, old);
    cluster.kill(old);
    cluster.kill(leader);
    put_back(&directories);
    cluster.start(old);
    let older = |line: &String| line.contains("is older than this node's state when it last ran");
    assert!(cluster.log(old).iter().any(older));
    let reply = cluster.client(other).call(&["GET", "key19"]).expect("an answer");
    assert!(reply.is_unavailable(), "{reply:?}");
    cluster.start(leader);
    votes_again(&mut cluster, old);
    assert_eq!(cluster.ask(old, &["GET", "key19"]), bulk("19"));
}

/// A cluster that has answered ten writes, with its leader and the two others.
fn filled() -> (Cluster, [usize; 3]) {
    let cluster = Cluster::start_new(3, &[]);
    fill(&cluster, 0..10);
    cluster.caught_up();
    let roles = cluster.roles();
    (cluster, roles)
}

/// Copies the directory of a node that runs.
fn copy_running(cluster: &mut Cluster, node: usize) -> Directories {
    let (data, copied) = (cluster.data_directory(node), cluster.directory().join("yesterday"));
    cluster.pause(node);
    copy(&data, &copied);
    cluster.resume(node);
    (data, copied)
}

/// Waits until the disk of `observer` knows that `node` has all entries so far.
fn remembered(cluster: &Cluster, observer: usize, node: usize) {
    let last = cluster.caught_up();
    // The directories themselves are locked.
    let beside = tempfile::tempdir().expect("a folder");
    let read = |node| {
        fs::copy(cluster.data_directory(node).join("superblock"), beside.path().join("superblock"))
            .ok()?;
        Superblock::read(&DirectoryDisk::open_read_only(beside.path()).ok()?).ok()
    };
    await_some("a disk that remembers another", || {
        let (own, other) = (read(node)?, read(observer)?);
        let known = other.known_incarnations.of(own.identity.node);
        (known.incarnation == own.incarnation && known.kept.index.0 >= last).then_some(())
    });
}

/// Writes without `other`, kills all, and starts `other` beside an older copy of `old`: together
/// they lack the last writes, and must elect nobody.
fn is_noticed_after_a_stop(
    mut cluster: Cluster,
    [old, other]: [usize; 2],
    directories: &Directories,
) {
    remembered(&cluster, other, old);
    cluster.kill(other);
    fill(&cluster, 20..30);
    cluster.kill_all();
    put_back(directories);
    cluster.start(old);
    cluster.start(other);
    cluster.log_where(old, |line| line.contains("lacks entries that it had acknowledged"));
    let reply = cluster.client(other).call(&["GET", "key29"]).expect("an answer");
    assert!(reply.is_unavailable(), "{reply:?}");
    cluster.start_all();
    votes_again(&mut cluster, old);
    assert_eq!(cluster.ask(old, &["GET", "key29"]), bulk("29"));
}

#[test]
#[ignore = "slow"]
fn an_older_directory_is_noticed_though_all_nodes_had_stopped() {
    let (mut cluster, [_, old, other]) = filled();
    let directories = copy_directory(&mut cluster, old);
    is_noticed_after_a_stop(cluster, [old, other], &directories);
}

#[test]
#[ignore = "slow"]
fn a_copy_of_a_running_leader_is_noticed_though_all_nodes_had_stopped() {
    let (mut cluster, [old, other, _]) = filled();
    let directories = copy_running(&mut cluster, old);
    fill(&cluster, 10..20);
    is_noticed_after_a_stop(cluster, [old, other], &directories);
}

/// Nobody has had the time to remember anything. The data node with the last writes is too slow
/// to be elected.
#[test]
#[ignore = "slow"]
fn a_copy_that_nobody_notices_loses_nothing_if_all_nodes_start() {
    let (mut cluster, [old, complete, other]) = filled();
    let directories = copy_running(&mut cluster, old);
    cluster.kill(other);
    fill(&cluster, 10..12);
    cluster.kill_all();
    put_back(&directories);
    cluster.set(complete, "RAFT_ELECTION", "2s");
    cluster.start(complete);
    cluster.start_all();
    assert_eq!(cluster.ask(cluster.leader(), &["GET", "key11"]), bulk("11"));
}

/// The only node that could have noticed the copy comes too late.
#[test]
#[ignore = "slow"]
fn a_node_keeps_answered_writes_from_a_leader_that_a_copy_has_elected() {
    let (mut cluster, [old, complete, other]) = filled();
    let directories = copy_running(&mut cluster, old);
    cluster.kill(other);
    fill(&cluster, 10..20);
    remembered(&cluster, complete, old);
    cluster.kill_all();
    put_back(&directories);
    cluster.set(old, "RAFT_ELECTION", "2s");
    cluster.start(other);
    cluster.start(old);
    fill(&cluster, 20..21);
    cluster.start(complete);
    // Beside a witness, the stale leader usually steps down before it has sent any entries.
    let may_lack_leader = Shape::current() == Shape::Witness;
    cluster.log_where(complete, |line| {
        line.contains("acknowledged writes that this node has")
            || (may_lack_leader && line.contains("no leader"))
    });
    assert!(cluster.client(complete).call(&["GET", "key19"]).expect("a reply").is_unavailable());
    cluster.kill(complete);
    let entries = cluster.entries(complete);
    assert!(entries.len() > 20); // the commands of an application are not shown
    assert!(is_embedded() || entries.iter().any(|entry| entry.contains("key19")));
}

/// A second process for a node, with another directory and other ports.
fn serve_beside(cluster: &Cluster, node: usize, data: &Path, ports: &Ports) -> Command {
    let mut serve = serve();
    serve.arg("--config").arg(cluster.directory().join(format!("n{node}.toml")));
    serve.envs(&cluster.nodes[node - 1].settings);
    serve.arg("--data").arg(data);
    let [client, peer] = [0, 1].map(|number| ports.address(number).to_string());
    serve.args(["--client-listen", &client, "--peer-listen", &peer]);
    serve
}

#[test]
#[ignore = "slow"]
fn an_empty_directory_does_not_take_the_name_of_a_living_voter() {
    let (cluster, nodes) = filled();
    let (empty, ports) = (cluster.directory().join("empty"), Ports::claim(2).expect("free ports"));
    for node in nodes {
        let mut second = Process::start(&mut serve_beside(&cluster, node, &empty, &ports));
        let said = second.log_where(|line| {
            line.contains("another process") || line.contains("readmitting this node")
        });
        assert!(said.contains("this node waits"), "{said}");
        assert_eq!(cluster.ask(node, &["SET", "still", "there"]), ok());
    }
}

#[test]
#[ignore = "slow"]
fn late_frames_of_its_last_run_do_not_make_a_node_a_copy() {
    let mut cluster = Cluster::create(&builder(3, &[]).links());
    cluster.start_all();
    let [leader, slow, _] = cluster.roles();
    cluster.caught_up();
    cluster.links.throttle(slow, leader, Some(2_000));
    fill(&cluster, 0..100);
    cluster.kill(slow);
    cluster.start(slow);
}

#[test]
#[ignore = "slow"]
fn a_copy_of_a_node_refuses_to_run_beside_it() {
    let cluster = Cluster::start_new(3, &[]);
    fill(&cluster, 0..10);
    cluster.caught_up();
    let ports = Ports::claim(2).expect("free ports");
    for node in cluster.all() {
        let copied = cluster.directory().join(format!("copy{node}"));
        copy(&cluster.data_directory(node), &copied);
        let _ = fs::remove_file(copied.join("lock"));
        let mut serve = serve_beside(&cluster, node, &copied, &ports);
        failed(&serve.output().expect("it runs"), failure_code(65), "is already running");
    }
    fill(&cluster, 10..20);
    cluster.caught_up();
    assert_eq!(cluster.ask(1, &["GET", "key19"]), bulk("19"));
}

#[test]
#[ignore = "slow"]
fn two_emptied_directories_of_three_elect_nobody() {
    let mut cluster = Cluster::start_new(3, &[]);
    fill(&cluster, 0..20);
    cluster.caught_up();
    cluster.kill_all();
    for node in [1, 2] {
        fs::remove_dir_all(cluster.data_directory(node)).expect("a folder");
    }
    cluster.start(3);
    for node in [1, 2] {
        cluster.start_node(node).expect("it starts");
        cluster.log_where(node, |line| line.contains("this node waits: the others have no leader"));
    }
    let reply = cluster.admin(3).call(&["GET", "key1"]).expect("an answer");
    assert!(reply.is_unavailable(), "{reply:?}");
    cluster.signal(1, Signal::TERM);
    assert_eq!(cluster.exit_code(1), Some(0));
    if is_embedded() {
        return; // an application recovers by `Builder::recover`
    }

    // What is left makes a new cluster, and nothing that node 3 had is lost.
    cluster.kill_all();
    let (new, left) = (cluster.directory().join("new"), cluster.data_directory(3));
    let recover = |words: &[&str]| {
        let mut recover = raft();
        recover.arg("recover").arg(&new).arg("--from").arg(&left).args(words);
        recover.output().expect("it runs")
    };
    assert!(done(&recover(&["--plan"])).ends_with("nothing was changed\n"));
    let mut mistyped = raft();
    mistyped.arg("recover").arg(&new).arg("--from").arg(left.join("missing")).arg("--plan");
    failed(&mistyped.output().expect("it runs"), 65, "--from expects");
    assert!(!new.exists());
    let address = cluster.address(1);
    let said = done(&recover(&["--members", &address]));
    assert!(said.contains("recovered ") && said.contains(": 20 keys up to "), "{said}");
    failed(&recover(&["--members", &address]), 73, "nothing was changed");
    let mut serve = raft();
    serve.envs(Shape::current().node_variables("1"));
    let _node = Process::start(serve.arg("serve").arg("--config").arg(new.join("n1.toml")));
    let value = await_some("an answer", || {
        let mut client = client::Client::connect(&address, crate::common::TIMEOUT).ok()?;
        client.call(&["GET", "key19"]).ok().filter(|reply| !reply.is_unavailable())
    });
    assert_eq!(value, bulk("19"));
}

#[test]
#[ignore = "slow"]
fn an_emptied_directory_is_refused_if_nobody_is_there_or_it_is_not_wanted() {
    let mut cluster = Cluster::create(&builder(3, &[("RAFT_CLUSTER_READMIT", "false")]));
    fs::remove_dir_all(cluster.data_directory(1)).expect("a folder");
    cluster.start_node(1).expect("it starts");
    assert_eq!(cluster.exit_code(1), Some(failure_code(65)));
    cluster.set(1, "RAFT_CLUSTER_READMIT", "true");
    cluster.start_node(1).expect("it starts");
    cluster.log_where(1, |line| line.contains("no other member answers"));
    assert_eq!(cluster.exit_code(1), Some(failure_code(65)));
}

also_embedded![
    a_node_whose_directory_was_removed_gets_everything_again,
    a_node_with_an_older_directory_gets_what_it_lacks,
    a_node_with_an_older_directory_elects_nobody,
    an_older_directory_is_noticed_though_all_nodes_had_stopped,
    a_copy_of_a_running_leader_is_noticed_though_all_nodes_had_stopped,
    a_copy_that_nobody_notices_loses_nothing_if_all_nodes_start,
    a_node_keeps_answered_writes_from_a_leader_that_a_copy_has_elected,
    an_empty_directory_does_not_take_the_name_of_a_living_voter,
    late_frames_of_its_last_run_do_not_make_a_node_a_copy,
    a_copy_of_a_node_refuses_to_run_beside_it,
    two_emptied_directories_of_three_elect_nobody,
    an_emptied_directory_is_refused_if_nobody_is_there_or_it_is_not_wanted,
];
