//! The program `raft` from outside: exit codes, complete messages, and the stream each is printed
//! to.

mod cli;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::{Arc, Mutex};

use testbed::fake::FakeServer;

const THREE: &str = "127.0.0.1:11001,127.0.0.1:11002,127.0.0.1:11003";

/// An address where nothing listens: only root can bind a port below 1024.
const NOBODY: &str = "127.0.0.1:1";

/// Returns a command for the program, without the `RAFT_` variables of this process's environment.
fn raft() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_raft"));
    for (name, _) in std::env::vars_os().filter(|(name, _)| is_ours(name)) {
        command.env_remove(name);
    }
    command.stdin(Stdio::null());
    command
}

fn is_ours(name: &std::ffi::OsStr) -> bool {
    name.to_string_lossy().starts_with("RAFT_")
}

fn run(arguments: &[&str]) -> Output {
    raft().args(arguments).output().expect("the program runs")
}

fn code(output: &Output) -> i32 {
    output.status.code().expect("it ended by itself")
}

fn stdout(output: &Output) -> &str {
    std::str::from_utf8(&output.stdout).expect("text")
}

fn stderr(output: &Output) -> &str {
    std::str::from_utf8(&output.stderr).expect("text")
}

/// Checks that the program failed with this exit code, and printed only this line, on stderr.
#[track_caller]
fn failed(output: &Output, expected: i32, line: &str) {
    assert_eq!(stderr(output), format!("raft: {line}\n"));
    assert_eq!(stdout(output), "");
    assert_eq!(code(output), expected);
}

#[track_caller]
fn succeeded(output: &Output, text: &str) {
    assert_eq!(stderr(output), "");
    assert_eq!(stdout(output), text);
    assert_eq!(code(output), 0);
}

#[test]
fn usage_errors_exit_2_with_one_line() {
    let cases: [(&[&str], &str); 8] = [
        (
            &["bogus"],
            "Found argument 'bogus' which wasn't expected, or isn't valid in this context; see raft \
             --help",
        ),
        (
            &["stauts"],
            "The subcommand 'stauts' wasn't recognized; did you mean 'status'? See raft --help",
        ),
        (
            &["status", "--limts"],
            "Found argument '--limts' which wasn't expected, or isn't valid in this context; did you \
             mean --limits? See raft status --help",
        ),
        (
            &["status", "--bogus"],
            "Found argument '--bogus' which wasn't expected, or isn't valid in this context; see raft \
             status --help",
        ),
        (
            &["run", "55536"],
            "Invalid value for '<PORT>': expected a port from 1 to 55535 (peers use the port + 10000); \
             see raft run --help",
        ),
        (
            &["init", "d", "--members", "127.0.0.1:55536"],
            "--members: '127.0.0.1:55536': expected a port from 1 to 55535 (peers use the port + 10000); \
             see raft init --help",
        ),
        (
            &["init", "d", "--members", "127.0.0.1:11001,127.0.0.1:11001"],
            "--members: cluster.members: \"1\" and \"2\" share 127.0.0.1:11001; each member needs its \
             own (peers use each port + 10000); see raft init --help",
        ),
        (
            &["check-config"],
            "expected a configuration file, or $RAFT_CLUSTER_MEMBERS; for a single node, use raft \
             serve --standalone or RAFT_STANDALONE=true; see raft check-config --help",
        ),
    ];
    for (arguments, line) in cases {
        failed(&run(arguments), 2, line);
    }
}

#[test]
fn without_a_subcommand_the_help_is_an_error() {
    let output = run(&[]);
    assert_eq!(code(&output), 2);
    assert_eq!(stdout(&output), "");
    assert!(stderr(&output).contains("SUBCOMMANDS:"));
}

#[test]
fn every_help_has_an_example_and_goes_to_stdout() {
    let subcommands = [
        "demo",
        "run",
        "init",
        "serve",
        "cli",
        "watch",
        "check-config",
        "status",
        "clients",
        "backup",
        "archive",
        "restore",
        "follow",
        "recover",
        "import",
        "member",
        "snapshot",
        "inspect",
        "bench",
    ];
    let help = run(&["--help"]);
    assert_eq!(code(&help), 0);
    assert!(stdout(&help).lines().all(|line| line.len() <= 80), "{}", stdout(&help));
    let (_, ungrouped) =
        stdout(&help).split_once("\n    completions ").expect("the last of a group");
    assert!(ungrouped.lines().nth(1).is_some_and(|it| it.starts_with("    help ")), "{ungrouped}");
    assert_eq!(ungrouped.lines().nth(2), Some(""), "each subcommand needs a group");
    for subcommand in subcommands {
        assert!(stdout(&help).contains(&format!("\n    {subcommand} ")), "{subcommand} is listed");
        let output = run(&[subcommand, "--help"]);
        assert_eq!((code(&output), stderr(&output)), (0, ""));
        let (_, example) = stdout(&output).split_once("EXAMPLE").expect("an example");
        assert!(example.contains(&format!("raft {subcommand}")), "{subcommand}: {example}");
    }
}

#[test]
#[cfg(not(feature = "libzmq"))]
fn the_version_is_that_of_the_package() {
    succeeded(
        &run(&["--version"]),
        &format!("raft {}{}\n", env!("CARGO_PKG_VERSION"), crate::common::BUILD),
    );
}

/// For zsh, clap panics if a flag conflicts with a group or a positional argument.
#[test]
fn there_are_completions_for_each_shell() {
    for shell in ["bash", "zsh", "fish"] {
        let output = run(&["completions", shell]);
        assert!(code(&output) == 0 && stdout(&output).contains("takeover"), "{output:?}");
    }
}

#[test]
fn a_closed_stdout_ends_every_subcommand_quietly() {
    let directory = tempfile::tempdir().expect("a folder");
    let file = created(directory.path()).join("n1.toml");
    let other = directory.path().join("other");
    let node = FakeServer::start(|_| Some(b"+PONG\r\n".to_vec()));
    let file = file.to_str().expect("text");
    let cases: [&[&str]; 5] = [
        &["--help"],
        &["--version"],
        &["check-config", file],
        &["cli", "--at", &node.address, "ping"],
        &["init", other.to_str().expect("text"), "--members", THREE],
    ];
    for arguments in cases {
        let (reader, writer) = std::io::pipe().expect("a pipe");
        drop(reader);
        let output = raft().args(arguments).stdout(writer).output().expect("it runs");
        assert_eq!((code(&output), stderr(&output)), (0, ""), "{arguments:?}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /dev/full")]
fn a_full_stdout_is_a_failure() {
    let full = fs::OpenOptions::new().write(true).open("/dev/full").expect("/dev/full");
    let output = raft().arg("--version").stdout(full).output().expect("it runs");
    failed(&output, 1, "cannot write to stdout: No space left on device (os error 28)");
}

/// Creates a cluster of three in the subdirectory `c`, and returns its path.
fn created(directory: &Path) -> PathBuf {
    let cluster = directory.join("c");
    let output = run(&["init", cluster.to_str().expect("text"), "--members", THREE]);
    assert_eq!((code(&output), stderr(&output)), (0, ""));
    cluster
}

#[test]
fn init_writes_files_that_pass_and_prints_how_to_start_them() {
    let directory = tempfile::tempdir().expect("a folder");
    let cluster = directory.path().join("c");
    let shown = cluster.to_str().expect("text");
    let output = run(&["init", shown, "--members", THREE]);
    assert_eq!((code(&output), stderr(&output)), (0, ""));
    for name in ["n1", "n2", "n3"] {
        let start = format!("  raft serve --config {shown}/{name}.toml\n");
        assert!(stdout(&output).contains(&start), "{}", stdout(&output));
        assert!(cluster.join(name).is_dir());
        let checked = run(&["check-config", &format!("{shown}/{name}.toml")]);
        assert_eq!((code(&checked), stderr(&checked)), (0, ""));
        let data = format!("node.data = \"{shown}/{name}\" ");
        assert!(stdout(&checked).contains(&data), "{}", stdout(&checked));
    }
    assert!(stdout(&output).contains(&format!("  raft cli --at {THREE}\n")));
}

#[test]
fn init_writes_the_same_of_the_cluster_for_each_node() {
    let directory = tempfile::tempdir().expect("a folder");
    let cluster = created(directory.path());
    let part = |name: &str| {
        let text = fs::read_to_string(cluster.join(name)).expect("a file");
        let begin = text.find("[cluster]").expect("a cluster");
        let end = text.find("[peer]").expect("the next section");
        text[begin..end].to_owned()
    };
    assert_eq!(part("n1.toml"), part("n2.toml"));
    assert_eq!(part("n1.toml"), part("n3.toml"));
    let other = tempfile::tempdir().expect("a folder");
    let other = fs::read_to_string(created(other.path()).join("n1.toml")).expect("a file");
    assert!(!other.contains(&part("n1.toml")), "another cluster, another id");
}

/// The system uses such ports for outgoing connections, so that a node may find its own port in use
/// when it starts.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn init_warns_of_ports_that_the_system_gives_away() {
    let range = std::fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").expect("Linux");
    let first: u16 =
        range.split_whitespace().next().and_then(|port| port.parse().ok()).expect("two");
    let directory = tempfile::tempdir().expect("a folder");
    for (name, client, warns) in
        [("low", 7001, false), ("high", first - 10_000, servers::os::is_linux())]
    {
        let directory = directory.path().join(name);
        let members = format!("127.0.0.1:{client}");
        let output = run(&["init", directory.to_str().expect("text"), "--members", &members]);
        assert_eq!(code(&output), 0);
        let reserve = format!("ip_local_reserved_ports={first}\n");
        assert_eq!(stderr(&output).contains(&reserve), warns, "{}", stderr(&output));
    }
}

#[test]
fn init_writes_over_nothing() {
    let directory = tempfile::tempdir().expect("a folder");
    let cluster = created(directory.path());
    let before = tree(&cluster);
    let output = run(&["init", cluster.to_str().expect("text"), "--members", THREE]);
    let there = cluster.join("n1.toml");
    let line = format!(
        "{} already exists; nothing was changed; start the existing nodes with raft serve, or \
         choose another directory",
        there.display()
    );
    failed(&output, 73, &line);
    assert_eq!(tree(&cluster), before);

    let other = directory.path().join("other");
    fs::create_dir(&other).expect("a folder");
    fs::write(other.join("n3"), "mine").expect("a file");
    let output = run(&["init", other.to_str().expect("text"), "--members", THREE]);
    assert_eq!(code(&output), 73);
    let kept = BTreeMap::from([(other.join("n3"), b"mine".to_vec())]);
    assert_eq!(tree(&other), kept, "nothing but what was there");
}

#[test]
fn init_where_nothing_can_be_made_exits_73() {
    let directory = tempfile::tempdir().expect("a folder");
    let file = directory.path().join("file");
    fs::write(&file, "").expect("a file");
    let inside = file.join("c");
    let output = run(&["init", inside.to_str().expect("text"), "--members", THREE]);
    let line = format!(
        "{} cannot be created: Not a directory (os error 20); no cluster was created",
        inside.display()
    );
    failed(&output, 73, &line);
}

/// Returns all files under a directory with their contents.
fn tree(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(directory).expect("a folder") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            files.extend(tree(&path));
        } else {
            files.insert(path.clone(), fs::read(&path).expect("a file"));
        }
    }
    files
}

#[test]
fn a_bad_configuration_exits_64_with_file_line_key_and_what_was_expected() {
    let directory = tempfile::tempdir().expect("a folder");
    let file = created(directory.path()).join("n1.toml");
    let good = fs::read_to_string(&file).expect("the file");
    let shown = file.to_str().expect("text");
    let cases = [
        (
            "timeout = \"2.5s\"",
            "timeout = \"2.5\"",
            "client.timeout = \"2.5\": expected a duration \
          from \"50ms\" to \"600s\", with its unit",
        ),
        (
            "timeout = \"2.5s\"",
            "timout = \"2.5s\"",
            "unknown key client.timout; the nearest known key \
          is client.timeout",
        ),
    ];
    for (right, wrong, text) in cases {
        let at = good.lines().position(|line| line == right).expect("the line") + 1;
        fs::write(&file, good.replacen(right, wrong, 1)).expect("the file");
        let line = format!("{shown}:{at}: {text}");
        failed(&run(&["check-config", shown]), 64, &line);
        failed(&run(&["serve", "--config", shown]), 64, &line);
    }
    let missing = directory.path().join("none.toml");
    let line =
        format!("{}: cannot be read: No such file or directory (os error 2)", missing.display());
    failed(&run(&["check-config", missing.to_str().expect("text")]), 64, &line);
}

#[test]
fn check_config_says_when_protected_mode_refuses_remote_clients() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let node = "RAFT_CLUSTER_MEMBERS=a=127.0.0.1:7001\nRAFT_NAME=a\nRAFT_DATA=/data\n\
        RAFT_CLUSTER_SECRET=3f9c1e7a5b2d48c6a0e4f7b1d9c30001\n";
    let listen = "RAFT_CLIENT_LISTEN=0.0.0.0:7001\n";
    for (settings, warns) in [
        (String::new(), false),
        (listen.to_owned(), true),
        (format!("{listen}RAFT_CLIENT_PROTECTED=false\n"), false),
        (format!("{listen}RAFT_CLIENT_PASSWORD=horse\n"), false),
    ] {
        fs::write(&file, format!("{node}{settings}")).expect("the file");
        let output = run(&["check-config", file.path().to_str().expect("text")]);
        let seen = (code(&output), stderr(&output).contains("protected mode refuses"));
        assert_eq!(seen, (0, warns), "{settings}{}", stderr(&output));
    }
}

#[test]
fn check_config_reads_the_env_files_of_all_services() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let node = "RAFT_STANDALONE=true\nRAFT_DATA=/data\nBACKUP_KEEP=3\n";
    for (text, code, words) in [
        ("BACKUP_TO=s3:my-bucket/raft\nRCLONE_CONFIG_S3_TYPE=s3\n", 0, "describes no node"),
        ("FOLLOW_URL=redis://old.example:6379\nRAFT_AT=a.example\n", 0, "describes no node"),
        ("BACKUP_TO=s3:bucket # off site\n", 64, "a comment would become part of the value"),
        (node, 0, "node.standalone = true"),
        ("RAFT_NAME=a\nRAFT_TLS_CLIENT=required\nAWS_REGION=x\n", 64, "RAFT_TLS_CLIENT"),
        (&format!("{node}OPTIONS=--peer-listen 0.0.0.0:16379\n"), 0, "OPTIONS are not checked"),
    ] {
        fs::write(&file, text).expect("the file");
        let output = raft().arg("check-config").arg(file.path()).output().expect("it runs");
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(format!("{output:?}").contains(words), "{output:?}");
    }
}

#[test]
fn check_config_says_where_each_value_comes_from() {
    let directory = tempfile::tempdir().expect("a folder");
    let file = directory.path().join("n1.toml");
    let text = "[node]\nname = \"1\"\ndata = \"/data\"\n[cluster]\nid = \"00000000000000c1\"\n\
                [[cluster.members]]\nname = \"1\"\n\
                client = \"127.0.0.1:11001\"\npeer = \"127.0.0.1:21001\"\n";
    fs::write(&file, text).expect("the file");
    let shown = file.to_str().expect("text");
    let output = raft()
        .args(["check-config", shown])
        .env("RAFT_LOG_LEVEL", "warn")
        .output()
        .expect("it runs");
    let member = format!("{shown}: this node's member");
    let lines = [
        ("node.name = \"1\"", format!("{shown}:2")),
        ("node.data = \"/data\"", format!("{shown}:3")),
        ("node.memory = \"0B\"", "default".into()),
        ("node.priority = 0", "default".into()),
        ("node.standalone = false", "default".into()),
        ("node.witness = false", "default".into()),
        ("node.standby = false", "default".into()),
        ("cluster.id = \"00000000000000c1\"", format!("{shown}:5")),
        ("cluster.auto_upgrade = \"86400s\"", "default".into()),
        ("cluster.readmit = true", "default".into()),
        ("cluster.secret = \"\"", "default".into()),
        ("cluster.secret_file = \"\"", "default".into()),
        ("cluster.second_secret = \"\"", "default".into()),
        ("cluster.second_secret_file = \"\"", "default".into()),
        ("cluster.insecure = false", "default".into()),
        ("peer.listen = \"127.0.0.1:21001\"", member.clone()),
        ("peer.transport = \"zeromq\"", "default".into()),
        ("client.listen = \"127.0.0.1:11001\"", member.clone()),
        ("client.password = \"\"", "default".into()),
        ("client.password_file = \"\"", "default".into()),
        ("client.protected = true", "default".into()),
        ("client.timeout = \"2.5s\"", "default".into()),
        ("client.max_request = \"64MiB\"", "default".into()),
        ("client.max_clients = 10000", "default".into()),
        ("client.max_waiting = \"64MiB\"", "default".into()),
        ("client.stall = \"30s\"", "default".into()),
        ("client.unavailable = \"clusterdown\"", "default".into()),
        ("client.mode = \"plain\"", "default".into()),
        ("client.sentinel = \"127.0.0.1:31001\"", member),
        ("client.sentinel_name = \"mymaster\"", "default".into()),
        ("http.listen = \"off\"", "default".into()),
        ("tls.clients = \"off\"", "default".into()),
        ("tls.peers = \"off\"", "default".into()),
        ("tls.certificate = \"\"", "default".into()),
        ("tls.key = \"\"", "default".into()),
        ("tls.authority = \"\"", "default".into()),
        ("tls.client_certificates = false", "default".into()),
        ("tls.public_certificate = \"\"", "default".into()),
        ("tls.public_certificate_key = \"\"", "default".into()),
        ("raft.heartbeat = \"50ms\"", "default".into()),
        ("raft.election = \"300ms\"", "default".into()),
        ("raft.max_busy = \"10s\"", "default".into()),
        ("raft.max_uncommitted = \"64MiB\"", "default".into()),
        ("raft.max_in_flight = \"4MiB\"", "default".into()),
        ("storage.maxmemory = \"0B\"", "default".into()),
        ("storage.maxmemory_policy = \"noeviction\"", "default".into()),
        ("storage.retention = \"3600s\"", "default".into()),
        ("storage.retention_size = \"2GiB\"", "default".into()),
        ("storage.segment = \"64MiB\"", "default".into()),
        ("storage.snapshot = \"16MiB\"", "default".into()),
        ("storage.snapshot_rate = \"0B\"", "default".into()),
        ("storage.verify = \"600s\"", "default".into()),
        ("witness.log = \"1GiB\"", "default".into()),
        ("witness.abandon_after = \"never\"", "default".into()),
        ("log.level = \"warn\"", "environment RAFT_LOG_LEVEL".into()),
        ("log.format = \"text\"", "default".into()),
    ];
    let mut expected: String =
        lines.iter().map(|(value, origin)| format!("{value:39}  # {origin}\n")).collect();
    expected.push_str(&format!(
        "# member \"1\": clients 127.0.0.1:11001, peers 127.0.0.1:21001  # \
         {shown}:6\n"
    ));
    succeeded(&output, &expected);
}

/// Encodes the `RAFT.STATUS` of node 1 in a cluster of three whose other nodes are silent.
fn said(leader: Option<&str>, role: &str, own: &str) -> Vec<u8> {
    const VERDICT: &str = r#""health":{"survives":-1,"reason":"without a majority: writes wait"},"#;
    let leader = leader.map_or("null".into(), |name| format!("\"{name}\""));
    let others = ["2", "3"].map(|name| {
        format!(
            r#"{{"name":"{name}","id":"0","address":"{NOBODY}","role":"silent","voter":true,"match":4,"commit":null,"applied":null,"last":null,"lag_ms":9000}}"#
        )
    });
    let json = format!(
        r#"{{"cluster":"00000000000000c1","node":"1","role":"{role}","leader":{leader},"leader_address":null,"term":3,"survives":{survives},"refused_frames":0,"lifecycle":{lifecycle},"settings":{{}},{health}"members":[{{"name":"1","id":"0","address":"{own}","role":"{role}","voter":true,"match":5,"commit":4,"applied":4,"last":5,"lag_ms":0}},{}]}}"#,
        others.join(","),
        survives = if role == "leader" { "-1" } else { "null" },
        health = if role == "leader" { VERDICT } else { "" },
        lifecycle = super::versions::lifecycle(),
    );
    format!("${}\r\n{json}\r\n", json.len()).into_bytes()
}

#[test]
fn status_exits_69_without_a_leader_and_0_with_one() {
    let lost = FakeServer::start(|_| Some(said(None, "candidate", NOBODY)));
    let output = run(&["status", "--at", &lost.address]);
    assert_eq!((code(&output), stderr(&output)), (69, ""));
    assert!(stdout(&output).ends_with("term 3, no leader; writes wait for one\n"));

    let address = Arc::new(Mutex::new(String::new()));
    let own = Arc::clone(&address);
    let node =
        FakeServer::start(move |_| Some(said(Some("1"), "leader", &own.lock().expect("no panic"))));
    node.address.clone_into(&mut address.lock().expect("no panic"));
    let output = run(&["status", "--at", &node.address]);
    assert_eq!((code(&output), stderr(&output)), (0, ""));
    let lines: Vec<&str> = stdout(&output).lines().collect();
    let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
    assert_eq!(words(lines[0]), "node address role match commit applied last heard version");
    assert_eq!(words(lines[1]), format!("1 {} leader 5 4 4 5 0 ms ago -", node.address));
    assert_eq!(words(lines[2]), format!("2 {NOBODY} silent 4 - - - 9000 ms ago -"));
    assert_eq!(lines[4], "term 3, leader 1; without a majority: writes wait");
}

#[test]
fn status_as_json_has_the_documented_fields() {
    let node = FakeServer::start(|_| Some(said(Some("1"), "leader", NOBODY)));
    let output = run(&["status", "--at", &node.address, "-o", "json"]);
    assert_eq!((code(&output), stderr(&output)), (0, ""));
    let json: serde_json::Value = serde_json::from_str(stdout(&output)).expect("JSON");
    for field in ["cluster", "node", "leader", "term", "members"] {
        assert!(json.get(field).is_some(), "{field} is there");
    }
    let fields =
        ["name", "address", "role", "voter", "match", "commit", "applied", "last", "lag_ms"];
    for member in json["members"].as_array().expect("members") {
        assert!(fields.iter().all(|field| member.get(field).is_some()), "{member}");
    }
}

#[test]
fn snapshot_prints_one_line_or_says_why_there_is_none() {
    let node =
        FakeServer::start(|_| Some(b"*3\r\n$3\r\n5@3\r\n:12897485\r\n$2\r\nn1\r\n".to_vec()));
    let taken = run(&["snapshot", "--at", &node.address]);
    succeeded(&taken, "node n1 has a snapshot up to 5@3, 12.3 MiB\n");
    let cases: [(&[u8], i32, &str); 3] = [
        (b"-CLUSTERDOWN no snapshot: x\r\n", 69, "CLUSTERDOWN no snapshot: x"),
        (b"-ERR broken\r\n", 1, "ERR broken"),
        (b"-ERR unknown command 'RAFT.SNAPSHOT'\r\n", 1, ""),
    ];
    for (reply, code, text) in cases {
        let node = FakeServer::start(move |_| Some(reply.to_vec()));
        let address = &node.address;
        let line = match text {
            "" => format!("{address} does not support snapshots: is it a Raft node?"),
            text => format!("{address}: {text}"),
        };
        failed(&run(&["snapshot", "--at", address]), code, &line);
    }
    let nobody = run(&["snapshot", "--at", NOBODY]);
    assert_eq!((code(&nobody), stdout(&nobody)), (69, ""));
}
