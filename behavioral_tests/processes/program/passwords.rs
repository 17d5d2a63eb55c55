//! Clusters with a password or with users, and the subcommands that log in to them.

use std::fs;
use std::io::Write;
use std::process::{Output, Stdio};

use client::{Client, Reply};

use crate::common::cluster::{Cluster, ask, await_some, bulk, ok};
use crate::common::{Process, raft};
use crate::program::output::{done, failed};

const SECRET: &str = "pä$$ 'w\\ord#";

fn run(cluster: &Cluster, node: usize, password: &str, arguments: &[&str]) -> Output {
    let variables = [("RAFT_AT", &*cluster.address(node)), ("RAFT_PASSWORD", password)];
    raft().envs(variables).args(arguments).output().expect("it runs")
}

#[track_caller]
fn keeps_out(mut client: Client) {
    for line in ["READONLY", "GET a", "RAFT.STATUS", "RAFT.BACKUP BEGIN", "RAFT.MEMBER REMOVE 0 2"]
    {
        let reply = client.call(&Vec::from_iter(line.split(' '))).expect("an answer");
        assert_eq!(reply, Reply::Error("NOAUTH Authentication required.".into()), "{line}");
    }
}

#[track_caller]
fn holds_no_secret(cluster: &Cluster, node: usize) {
    assert!(!cluster.log(node).concat().contains(SECRET));
    let mut grep = std::process::Command::new("grep");
    let found =
        grep.env("LC_ALL", "C").args(["-rqF", SECRET]).arg(cluster.data_directory(node)).status();
    assert_eq!(found.expect("it runs").code(), Some(1));
}

#[test]
fn subcommands_and_an_emptied_node_log_in_with_the_password() {
    let mut cluster = Cluster::bootstrap(3, &[("RAFT_CLIENT_PASSWORD", SECRET)]);
    cluster.start_all();
    keeps_out(cluster.client(1));
    await_some("a write", || {
        run(&cluster, 1, SECRET, &["cli", "set", "a", "1"]).status.success().then_some(())
    });
    failed(&run(&cluster, 1, "", &["status"]), 1, "Set $RAFT_PASSWORD");
    failed(&run(&cluster, 1, "guess", &["status"]), 1, "WRONGPASS");
    let file = cluster.directory().join("backup");
    done(&run(&cluster, 2, SECRET, &["backup", file.to_str().expect("text")]));
    for line in
        ["member list", "why-leader", "snapshot", "set lease 1ms", "bench --clients 1 --time 1s"]
    {
        let output =
            run(&cluster, 1, &format!("\"{SECRET}\"\r\n"), &Vec::from_iter(line.split(' ')));
        assert!(output.status.success(), "{line}: {output:?}");
    }
    cluster.kill(3);
    holds_no_secret(&cluster, 3);
    fs::remove_dir_all(cluster.data_directory(3)).expect("a folder");
    cluster.start(3);
    cluster.log_where(3, |line| line.contains("this node has everything, and votes"));
    assert_eq!(done(&run(&cluster, 3, SECRET, &["cli", "get", "a"])), "1\n");
}

#[test]
#[ignore = "slow"]
fn a_node_that_starts_alone_or_has_missed_the_users_lets_no_stranger_in() {
    let mut cluster = Cluster::start_new(3, &[]);
    assert_eq!(cluster.ask(1, &["SET", "a", "1"]), ok());
    cluster.caught_up();
    for node in [1, 3] {
        done(&run(&cluster, node, "needed by nobody", &["snapshot"]));
    }
    cluster.kill(3);
    assert_eq!(cluster.ask(1, &["SET", "b", "1"]), ok());
    let rule = format!(">{SECRET}");
    assert!(!run(&cluster, 1, "", &["cli", "acl", "setuser", "default", SECRET]).status.success());
    done(&run(&cluster, 1, "", &["cli", "acl", "setuser", "default", &rule]));
    cluster.kill_all();
    holds_no_secret(&cluster, 1);

    cluster.start(1);
    keeps_out(cluster.client(1));
    done(&run(&cluster, 1, SECRET, &["why-no-leader"]));

    cluster.start(3);
    let mut client = cluster.client(3);
    let reply = ask(&mut client, &["RAFT.BACKUP", "BEGIN"]);
    assert!(matches!(&reply, Reply::Error(text) if text.starts_with("NOAUTH")), "{reply:?}");
    keeps_out(cluster.client(3));
    assert_eq!(ask(&mut client, &["AUTH", SECRET]), ok());
    assert_eq!(ask(&mut client, &["GET", "b"]), bulk("1"));
}

#[test]
fn the_prompt_keeps_its_user_and_database_over_a_new_connection() {
    let mut cluster = Cluster::start_new(1, &[]);
    let mut cli =
        Process::start(raft().args(["cli", "--at", &cluster.address(1)]).stdin(Stdio::piped()));
    let mut say = |line: &str| {
        writeln!(cli.input(), "{line}").expect("it reads");
        cli.line().expect("a reply")
    };
    for line in
        ["acl setuser ann on >pw ~* +@all -@dangerous", "auth ann pw", "select 3", "set a 3"]
    {
        assert_eq!(say(line), "OK", "{line}");
    }
    cluster.kill(1);
    cluster.start(1);
    cluster.leader();
    assert_eq!([say("get a"), say("acl whoami")], ["3", "ann"]);
}

#[test]
fn the_configuration_never_shows_its_password() {
    let mut cluster = Cluster::bootstrap(1, &[]);
    let file = cluster.node(1).config.clone();
    let written = fs::read_to_string(&file).expect("a file");
    for (value, code) in
        [("'73917391'", 0), ("73917391", 64), ("x73917391", 64), ("\"7\\n73917391\"", 64)]
    {
        let text = written.replace("password = \"\"", &format!("password = {value}"));
        fs::write(&file, text).expect("a file");
        let output = raft().arg("check-config").arg(&file).output().expect("it runs");
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(!format!("{output:?}").contains("73917391"), "{output:?}");
    }
}
