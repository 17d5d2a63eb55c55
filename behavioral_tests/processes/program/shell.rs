//! What people are used to from redis-cli and from other programs of the shell: options, URLs, `-`
//! for a pipe, and names for nodes.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::{Output, Stdio};

use client::Client;
use testbed::fake::FakeServer;

use crate::common::cluster::{CALM, Cluster, ask, await_some, bulk, ok};
use crate::common::shape::Shape;
use crate::common::{Ports, Process, TIMEOUT, raft};
use crate::program::output::{done, failed, run};

/// Runs a line of words, with `usual` as the cluster that is meant unless the line names one.
fn typed(usual: &str, line: &str) -> Output {
    raft().env("RAFT_AT", usual).args(line.split(' ')).output().expect("it runs")
}

fn port(address: &str) -> &str {
    address.rsplit_once(':').expect("a port").1
}

fn agreeing() -> FakeServer {
    FakeServer::start(|_| Some("+OK\r\n"))
}

#[test]
fn a_command_goes_to_the_cluster_that_its_line_names_or_nowhere() {
    let (usual, meant) = (agreeing(), agreeing());
    let (at, port) = (&meant.address, port(&meant.address));
    let lines = [
        format!("cli get k --at {at}"),
        format!("cli get k --at={at}"),
        format!("cli get k --at redis://{at}"),
        format!("cli -p {port} get k"),
        format!("cli -h 127.0.0.1 -p {port} get k"),
        format!("cli -u REDIS://:{port}/0 get k"),
    ];
    for line in &lines {
        assert_eq!(done(&typed(&usual.address, line)), "OK\n", "{line}");
    }
    for line in [
        format!("cli del --at {at} k"),
        format!("cli del k --at {port}"),
        format!("cli del k -p {port}"),
        format!("cli del k -u redis://{at}"),
        format!("cli --at {} del k --at {at}", usual.address),
        "cli del k -h localhost".to_owned(),
        "cli del k --at".to_owned(),
    ] {
        failed(&typed(&usual.address, &line), 2, "nothing was sent");
    }
    for (line, what) in [
        ("cli --tls get k".to_owned(), "unknown option --tls"),
        (format!("cli -h {at} get k"), "-p for the port"),
        (format!("cli -p {port} --at {at} get k"), "cannot be used with"),
        (format!("cli -u redis://{at}/16 get k"), "a database from 0 to 15"),
        (format!("cli -u redis://{at}/1,redis://{at}/2 get k"), "the same user"),
    ] {
        failed(&typed(&usual.address, &line), 2, what);
    }
    failed(&typed(&usual.address, &format!("cli -u rediss://:pw@{at} get k")), 1, "$RAFT_CACERT");
    assert_eq!(
        (usual.received_commands(), meant.received_commands()),
        (vec![], vec!["get k".to_owned(); lines.len()])
    );
}

#[test]
fn words_that_look_like_options_can_be_data_and_h_alone_is_help() {
    let usual = agreeing();
    let at = &usual.address;
    for line in ["-- echo --at", &format!("-- echo --at {at}"), "echo -h", "echo -a b -n 1 --raw"] {
        done(&typed(at, &format!("cli {line}")));
        assert_eq!(
            usual.received_commands().last().expect("it was sent"),
            line.trim_start_matches("-- ")
        );
    }
    for line in ["cli -h", "cli --raw -h", "cli -h --raw", "status -h"] {
        assert!(done(&typed(at, line)).contains("USAGE:"), "{line}");
    }
}

#[test]
fn passwords_users_and_databases_come_from_options_and_urls() {
    let mut cluster = Cluster::bootstrap(1, &[("RAFT_CLIENT_PASSWORD", "p@ss,w/rd")]);
    cluster.start_all();
    let at = &cluster.address(1);
    let user = "cli -a p@ss,w/rd acl setuser shop on >s:3 ~* +@all";
    await_some("a write", || typed(at, user).status.success().then_some(()));
    done(&typed(at, "cli --user shop --pass s:3 -n 2 set k two"));
    for (line, printed) in [
        (format!("cli -u redis://shop:s%3A3@{at}/2 get k"), "two\n"),
        (format!("cli -u redis://shop:s:3@{at} acl whoami"), "shop\n"),
        (format!("cli -u redis://p@ss,w/rd@{at},{at} acl whoami"), "default\n"),
        (format!("cli -u redis://shop:wrong@{at}/2 -a s:3 -n 0 exists k"), "0\n"),
    ] {
        assert_eq!(done(&typed(at, &line)), printed, "{line}");
    }
    let mut by_both = raft();
    by_both
        .env("RAFT_PASSWORD", "s:3")
        .args(["cli", "--at", at, "--user", "shop", "acl", "whoami"]);
    assert_eq!(done(&by_both.output().expect("it runs")), "shop\n");
    // This one asks the leader over a second connection.
    done(&typed(&format!("redis://:p%40ss%2Cw%2Frd@{at}"), "member list"));
    for url in
        [format!("redis://:hidden@{at}"), format!("http://:hidden@{at}"), format!("hidden@{at}")]
    {
        let output = typed(&url, "status");
        assert!(
            !output.status.success() && !String::from_utf8_lossy(&output.stderr).contains("hidden")
        );
    }
}

/// Runs the program in a directory, with these bytes in a pipe as its input.
fn fed(directory: &Path, arguments: &[&str], input: &[u8]) -> Output {
    let started = raft().args(arguments).current_dir(directory).stdin(Stdio::piped()).spawn();
    let mut child = started.expect("it starts");
    child.stdin.take().expect("piped").write_all(input).expect("it reads");
    child.wait_with_output().expect("it ends")
}

fn serve(file: &Path, more: &[&str]) -> Process {
    let name = file.file_stem().and_then(|stem| stem.to_str()).expect("a name");
    let mut command = raft();
    command.envs(CALM).envs(Shape::current().node_variables(name));
    let mut node = Process::start(command.args(["serve", "--config"]).arg(file).args(more));
    node.log_where(|line| line.contains(" ready: "));
    node
}

#[test]
fn a_backup_goes_through_pipes_onto_a_new_volume() {
    let cluster = Cluster::start_new(1, &[]);
    let (at, value) = (&cluster.address(1), "x".repeat(200_000));
    assert_eq!(cluster.ask(1, &["set", "k", &value]), ok());
    let (directory, ports) =
        (tempfile::tempdir().expect("a folder"), Ports::claim(1).expect("a port"));
    let directory = directory.path();
    let backup = fed(directory, &["backup", "-", "--at", at], b"");
    assert!(backup.status.success() && backup.stderr.starts_with(b"standard output: 1 key "));
    let commands = fed(directory, &["backup", "/dev/stdout", "--format", "redis", "--at", at], b"");
    assert!(commands.status.success() && commands.stdout.starts_with(b"*"));
    assert_eq!(directory.read_dir().expect("a folder").count(), 0);
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    let unread = raft().args(["backup", "-", "--at", at]).stdout(writer).output();
    failed(&unread.expect("it runs"), 74, "there is no backup");

    let (whole, cut) = (&backup.stdout[..], &backup.stdout[..100_000]);
    fs::write(directory.join("stored"), whole).expect("room");
    for (name, input) in [("stored", &[][..]), ("-", whole), ("/dev/fd/0", whole)] {
        let said = done(&fed(directory, &["inspect", name], input));
        assert!(said.contains(" 1 key ") && said.ends_with("nothing is damaged\n"), "{said}");
    }
    failed(&fed(directory, &["inspect", "-"], cut), 65, "is damaged at byte");
    failed(&fed(directory, &["inspect", "-"], b"\x1f\x8b\x08"), 65, "it is compressed");

    fs::create_dir_all(directory.join("volume/lost+found")).expect("room");
    let members = format!("oslo={}", ports.address(0));
    let restore = |input| fed(directory, &["restore", "-", "volume", "--members", &members], input);
    failed(&restore(cut), 65, "is damaged at byte");
    failed(&restore(b""), 65, "it is empty");
    done(&restore(whole));
    let _node = serve(&directory.join("volume/oslo.toml"), &[]);
    let mut client = Client::connect(&ports.address(0).to_string(), TIMEOUT).expect("it listens");
    assert_eq!(ask(&mut client, &["get", "k"]), bulk(&value));
}

#[test]
#[ignore = "slow"]
fn nodes_have_the_names_that_they_were_given() {
    let (directory, ports) =
        (tempfile::tempdir().expect("a folder"), Ports::claim(3).expect("ports"));
    let path = directory.path().to_str().expect("text");
    let [one, two, three] = [0, 1, 2].map(|number| ports.address(number).to_string());
    let init = |members: String| run(&["init", path, "--members", &members]);
    failed(&init(format!("a={one},a={two}")), 2, "two members are called");
    failed(&init(format!("../a={one}")), 2, "expected a name of 1 to 32");
    done(&init(format!("berlin={one},{two}")));
    let _initial_members =
        ["berlin.toml", "n2.toml"].map(|file| serve(&directory.path().join(file), &[]));
    let join = |member: String| run(&["init", path, "--join", &one, "--member", &member]);
    failed(&join(format!("berlin={three}")), 2, "two members are called");
    done(&join(format!("Paris-1={three}")));
    let _joined = serve(&directory.path().join("Paris-1.toml"), &["--join", &one]);
    let leads = || typed(&one, "transfer Paris-1").status.success().then_some(());
    await_some("the new node as the leader", leads);
    assert!(done(&typed(&two, "member list")).contains("\nberlin "));
}

#[test]
fn a_second_at_is_refused_without_a_port_too() {
    for host in ["localhost", "127.0.0.1"] {
        let output = raft().args(["cli", "--at", "127.0.0.1:1", "del", "k", "--at", host]).output();
        failed(&output.expect("it runs"), 2, "nothing was sent");
    }
}
