//! `raft init` as people use it: it accepts exactly the members that `raft serve` accepts, and an
//! interrupted run does not prevent another.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;

use crate::common::raft;

fn init(directory: &Path, members: &[&str]) -> Output {
    raft().arg("init").arg(directory).arg("--members").args(members).output().expect("it runs")
}

fn said(output: &Output) -> String {
    [&output.stdout[..], &output.stderr].concat().try_into().expect("text")
}

/// Returns the members that node 1 reads from its configuration.
fn members(directory: &Path) -> Vec<String> {
    let output =
        raft().arg("check-config").arg(directory.join("n1.toml")).output().expect("it runs");
    assert!(output.status.success(), "raft serve would refuse what was created: {output:?}");
    let text = said(&output);
    let members = text.lines().filter_map(|line| line.strip_prefix("# member "));
    members.map(|line| line.split("  #").next().expect("a part").to_owned()).collect()
}

#[test]
fn what_is_harmless_in_a_list_of_members_is_taken() {
    let directory = tempfile::tempdir().expect("a folder");
    let lists: [&[&str]; 7] = [
        &["127.0.0.1:11001,127.0.0.1:11002,127.0.0.1:11003"],
        &["127.0.0.1:11001, 127.0.0.1:11002, 127.0.0.1:11003"],
        &["127.0.0.1:11001,", "127.0.0.1:11002,", "127.0.0.1:11003"],
        &["127.0.0.1:11001,127.0.0.1:11002,127.0.0.1:11003,"],
        &["127.0.0.1:11001;127.0.0.1:11002;127.0.0.1:11003"],
        &[" 127.0.0.1:11001 127.0.0.1:11002\t127.0.0.1:11003 \n"],
        &["127.0.0.1:11001", "127.0.0.1:11002", "127.0.0.1:11003"],
    ];
    let expected = [1, 2, 3].map(|number| {
        format!("\"{number}\": clients 127.0.0.1:1100{number}, peers 127.0.0.1:2100{number}")
    });
    for (number, list) in lines(&lists) {
        let cluster = directory.path().join(number);
        let output = init(&cluster, list);
        assert!(output.status.success(), "{list:?}: {output:?}");
        assert_eq!(members(&cluster), expected, "{list:?}");
    }
}

fn lines<'l>(lists: &'l [&'l [&'l str]]) -> impl Iterator<Item = (String, &'l [&'l str])> {
    lists.iter().enumerate().map(|(number, list)| (number.to_string(), *list))
}

#[test]
fn what_no_node_could_use_is_refused_with_its_cause_before_anything_is_written() {
    let directory = tempfile::tempdir().expect("a folder");
    let cluster = directory.path().join("c");
    let too_many: Vec<String> = (1..=100).map(|host| format!("h{host}:7001")).collect();
    for (members, cause) in [
        ("::1:11001", "in brackets: \"[::1]:11001\""),
        ("http://127.0.0.1:11001", "without \"http://\""),
        ("n/1=127.0.0.1:11001", "'='"),
        ("0.0.0.0:11001", "an address that other hosts can reach"),
        ("[::]:11001,a:11001", "an address that other hosts can reach"),
        ("a:0", "a port from 1"),
        ("a:55536", "a port from 1 to 55535"),
        ("a:11001,b:11001,A:11001", "\"1\" and \"3\" share A:11001"),
        ("a:11001,a:21001", "\"1\" and \"2\" share a:21001"),
        ("localhost:11001,127.0.0.1:11001", "share"),
        ("7001", "the host is missing"),
        (",", "HOST:PORT"),
        (&too_many.join(","), "at most 99 members"),
    ] {
        let output = init(&cluster, &[members]);
        let said = said(&output);
        assert_eq!(output.status.code(), Some(2), "{members}: {said}");
        assert!(said.starts_with("raft: --members: ") && said.contains(cause), "{members}: {said}");
        assert!(!cluster.exists(), "{members}: something was written");
    }
}

#[test]
fn the_directory_may_stand_behind_the_members() {
    let directory = tempfile::tempdir().expect("a folder");
    let cluster = directory.path().join("c");
    let mut command = raft();
    command.args(["init", "--members", "a:11001,b:11001"]).arg(&cluster);
    assert!(command.output().expect("it runs").status.success());
    assert_eq!(members(&cluster).len(), 2);
}

#[test]
fn hosts_need_no_port_and_are_never_taken_for_the_directory() {
    let directory = tempfile::tempdir().expect("a folder");
    let run = |line: &str| {
        raft().current_dir(&directory).args(line.split(' ')).output().expect("it runs")
    };
    assert!(said(&run("init --members a,b,c")).contains("DIR is missing"));
    assert!(said(&run("init --members a b c")).contains("'c' may be a host or a path"));
    run("init --members a,b bare");
    run("init --members a:7001,b:7001 full");
    assert_eq!(members(&directory.path().join("bare")), members(&directory.path().join("full")));
}

#[test]
fn it_says_what_the_cluster_survives() {
    let directory = tempfile::tempdir().expect("a folder");
    for (nodes, line) in [
        (1, "it survives no failure; 3 nodes survive the failure of 1"),
        (2, "it survives no failure; 3 nodes survive the failure of 1"),
        (3, "it survives the failure of 1 node"),
        (4, "it survives the failure of 1 node; 5 nodes survive the failure of 2"),
    ] {
        let members: Vec<String> = (0..nodes).map(|node| format!("h{node}:11001")).collect();
        let output = init(&directory.path().join(nodes.to_string()), &[&members.join(",")]);
        assert_eq!(said(&output).lines().nth(1), Some(line));
    }
}

fn names(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).expect("a folder").map(|entry| entry.expect("an entry"));
    let mut names: Vec<String> =
        entries.map(|entry| entry.file_name().into_string().expect("text")).collect();
    names.sort();
    names
}

/// Kills `raft init` at different moments. Run again it must succeed, or find the cluster complete,
/// and leave no other files.
#[test]
#[ignore = "slow"]
fn an_interrupted_init_is_no_obstacle() {
    let directory = tempfile::tempdir().expect("a folder");
    let expected = ["n1", "n1.toml", "n2", "n2.toml"];
    let mut interrupted = 0;
    for attempt in 0.. {
        let cluster = directory.path().join(attempt.to_string());
        let mut command = raft();
        command.arg("init").arg(&cluster).args(["--members", "a:11001,b:11001"]);
        let mut process = command.spawn().expect("it runs");
        // Each attempt lets it create one more file or directory before it is killed, the cluster's
        // own directory first.
        let seen = || fs::read_dir(&cluster).map_or(0, |entries| 1 + entries.count());
        while seen() < attempt && process.try_wait().expect("a child").is_none() {}
        process.kill().expect("it runs, or has ended");
        if process.wait().expect("a child").success() {
            break;
        }
        interrupted += 1;
        let again = init(&cluster, &["a:11001,b:11001"]);
        let said = said(&again);
        assert!(again.status.success() || said.contains("already exists"), "{said}");
        assert_eq!(names(&cluster), expected, "after {attempt}: {said}");
    }
    assert!(interrupted > 2, "it was hardly ever interrupted");
}

/// `raft init` notes which files are unfinished, and removes them when it is run again. It must not
/// remove those that a node has used since, even if the note still names them.
#[test]
fn what_a_node_has_used_is_never_taken_for_unfinished() {
    let directory = tempfile::tempdir().expect("a folder");
    let ports = crate::common::Ports::claim(10).expect("free ports");
    crate::common::init(directory.path(), &ports, 1);
    let (config, note) =
        (directory.path().join("n1.toml"), directory.path().join("raft-init.unfinished"));
    let address = ports.address(0).to_string();
    let created: Vec<PathBuf> = vec![config.clone(), directory.path().join("n1")];
    let mut serve = raft();
    serve.arg("serve").arg("--config").arg(&config);
    let mut node = crate::common::Process::start(&mut serve);
    node.log_where(|line| line.contains(" ready: "));
    for running in [true, false] {
        fs::write(&note, "n1\nn1.toml\n").expect("a note");
        let again = init(directory.path(), &[&address]);
        assert_eq!(again.status.code(), Some(73), "{running}: {again:?}");
        assert!(said(&again).contains("n1.toml already exists"), "{again:?}");
        assert!(created.iter().all(|path| path.exists()) && !note.exists());
        node.kill();
    }
}

#[test]
fn what_is_no_data_directory_names_those_that_are() {
    let directory = tempfile::tempdir().expect("a folder");
    let cluster = directory.path().join("c");
    assert!(init(&cluster, &["a:11001,b:11001"]).status.success());
    let shown = cluster.display();
    for (path, expected) in [
        (
            "n1.toml",
            format!("{shown}/n1.toml is a configuration file; its data directory is {shown}/n1"),
        ),
        ("", format!("is not a data directory, but contains these: {shown}/n1, {shown}/n2")),
    ] {
        let output = raft().arg("inspect").arg(cluster.join(path)).output().expect("it runs");
        assert_eq!(output.status.code(), Some(65));
        assert!(said(&output).contains(&expected), "{output:?}");
    }
}
