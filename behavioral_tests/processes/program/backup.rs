//! `raft backup` and `raft restore` with real processes. A backup has everything that was answered
//! before the command began, as it was at one moment, whichever node makes it. A restored cluster
//! serves it. Bad input changes nothing.

use std::cell::Cell;
use std::fs;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread;

use client::{Client, Reply};
use messages::Level;
use tempfile::TempDir;
use testbed::fake::FakeServer;
use testbed::links::Cut;

use crate::common::application::{self, also_embedded, data_address, is_embedded};
use crate::common::cluster::{
    CALM, Cluster, Info, ask, await_some, builder, bulk, is_uncertain, ok,
};
use crate::common::shape::{Additions, Shape, WITNESS, tool_variables};
use crate::common::socket::Socket;
use crate::common::{Ports, Process, TIMEOUT, init, namespace, program, raft};
use crate::program::output::{done, failed, run};

fn names(directory: &Path) -> Vec<String> {
    let files = fs::read_dir(directory).expect("a folder").map(|file| file.expect("a file"));
    files.map(|file| file.file_name().to_string_lossy().into_owned()).collect()
}

/// A cluster of three that began with a backup.
struct Restored {
    nodes: Vec<Process>,
    ports: Ports,
    _directory: TempDir,
    _additions: Option<Additions>,
}

impl Restored {
    fn start(file: &Path, options: &[&str]) -> Restored {
        let (directory, ports) = (tempfile::tempdir().expect("a folder"), Ports::claim(3));
        let ports = ports.expect("free ports");
        let members = [0, 1, 2].map(|number| ports.address(number).to_string()).join(",");
        let shape = Shape::current();
        if is_embedded() {
            let start = |name| {
                let mut serve = application::serve();
                serve.arg("--restore").arg(file).env("RAFT_DATA", directory.path().join(name));
                let named = members.split(',').zip(1..).map(|(at, name)| format!("{name}={at}"));
                serve.env("RAFT_CLUSTER_MEMBERS", Vec::from_iter(named).join(","));
                serve.env("RAFT_NAME", name).env("RAFT_CLUSTER_SECRET", "7c1f09b2e4d6a8350b9d");
                serve.envs((shape == Shape::Witness && name == "3").then_some(WITNESS));
                Process::start(serve.envs(CALM).envs(shape.node_variables(name)))
            };
            return Restored {
                nodes: ["1", "2", "3"].map(start).into(),
                ports,
                _directory: directory,
                _additions: None,
            };
        }
        let at_node = |number: usize, subcommand| {
            let (mut command, config) = (raft(), directory.path().join(format!("n{number}.toml")));
            command.arg(subcommand).arg("--config").arg(config).envs(CALM);
            command.envs(shape.node_variables(&number.to_string()));
            command.envs((shape == Shape::Witness && number == 3).then_some(WITNESS));
            command
        };
        if shape == Shape::Witness {
            // `--members` would give every node the data, so each one restores in place.
            init(directory.path(), &ports, 3);
            for number in 1..=3 {
                let mut restore = at_node(number, "restore");
                done(&restore.arg(file).arg("--yes").args(options).output().expect("it runs"));
            }
        } else {
            let mut command = raft();
            command.arg("restore").arg(file).arg(directory.path()).args(["--members", &members]);
            let said = done(&command.args(options).output().expect("it runs"));
            assert!(said.starts_with("restored ") && said.contains("\ncreated cluster "), "{said}");
        }
        let nodes = [1, 2, 3].map(|number| Process::start(&mut at_node(number, "serve"))).into();
        let voters = [0, 1, 2].map(|at| ((at + 1).to_string(), ports.address(at).to_string()));
        let additions = Some(shape.complete(&voters, &Vec::new()));
        Restored { nodes, ports, _directory: directory, _additions: additions }
    }

    /// Connects to a node, by its number from 0.
    fn client(&mut self, number: usize) -> Client {
        self.nodes[number].log_where(|line| line.contains(" ready: "));
        let address = data_address(&self.ports.address(number as u16).to_string());
        Client::connect(&address, TIMEOUT).expect("it listens")
    }
}

/// What one client has done: each of its transactions adds one to two counters.
#[derive(Default)]
struct Count {
    begun: AtomicU64,
    answered: AtomicU64,
}

/// Adds to the client's counters, and writes large values so that nodes take snapshots all the
/// time.
fn add(client: &mut Client, number: usize, count: &Count, over: &AtomicBool, is_embedded: bool) {
    let [one, other] = ["one", "other"].map(|name| format!("{name}{number}"));
    let large = "x".repeat(10_000);
    while !over.load(SeqCst) {
        let round = count.begun.fetch_add(1, SeqCst);
        if is_embedded {
            assert_eq!(client.call(&["INCR", &one, &other]).expect("an answer"), ok());
        } else {
            for words in [&["MULTI"][..], &["INCR", &one], &["INCR", &other]] {
                client.call(words).expect("an answer");
            }
            let reply = client.call(&["EXEC"]).expect("an answer");
            assert!(matches!(reply, Reply::Array(_)), "nothing fails here: {reply:?}");
        }
        count.answered.fetch_add(1, SeqCst);
        let key = format!("large{}", round % 50);
        assert!(!is_uncertain(&client.call(&["SET", &key, &large]).expect("an answer")));
    }
}

/// The index up to which a backup goes, by the line that `raft backup` prints.
fn index(line: &str) -> u64 {
    let position = line.split(" up to ").nth(1).and_then(|rest| rest.split('@').next());
    position.and_then(|index| index.parse().ok()).expect("a position")
}

#[test]
#[ignore = "slow"]
fn a_restored_cluster_keeps_the_limit_that_was_set_and_forgets_the_memory_of_the_old_voters() {
    let cluster = Cluster::start_new(1, &[("RAFT_MEMORY", "128MiB")]);
    let small = |info: Info| info.number("raft_memory_of_smallest_voter") == 128 << 20;
    await_some("its memory", || small(cluster.info(1)).then_some(()));
    assert_eq!(cluster.ask(1, &["config", "set", "maxmemory", "3mb"]), ok());
    let directory = tempfile::tempdir().expect("a folder");
    let file = directory.path().join("backup");
    done(&raft().arg("backup").arg(&file).args(["--at", &cluster.address(1)]).output().unwrap());
    let mut restored = Restored::start(&file, &[]);
    let mut client = restored.client(1);
    let is_new = |info: Info| info.number("maxmemory") == 3 << 20 && !small(info);
    await_some("the limit", || is_new(Info::ask(&mut client)).then_some(()));
}

#[test]
fn a_restored_cluster_keeps_the_feed_on_and_refuses_the_cursors_of_the_old_one() {
    let cluster = Cluster::start_new(1, &[]);
    assert_eq!(cluster.ask(1, &["config", "set", "changes-max-bytes", "1mb"]), ok());
    let Reply::Array(now) = cluster.ask(1, &["raft.changes", "$"]) else { panic!("no array") };
    let Reply::Bulk(cursor) = &now[0] else { panic!("no cursor") };
    let directory = tempfile::tempdir().expect("a folder");
    let file = directory.path().join("backup");
    done(&raft().arg("backup").arg(&file).args(["--at", &cluster.address(1)]).output().unwrap());
    let mut restored = Restored::start(&file, &[]);
    let reply = ask(&mut restored.client(1), &["raft.changes", str::from_utf8(cursor).unwrap()]);
    assert!(matches!(&reply, Reply::Error(text) if text.starts_with("COMPACTED ")), "{reply:?}");
}

#[test]
#[ignore = "slow"]
fn a_backup_under_load_has_all_that_was_answered_as_it_was_at_one_moment() {
    let settings = [
        ("RAFT_STORAGE_SNAPSHOT", "64KiB"),
        ("RAFT_STORAGE_SNAPSHOT_RATE", "512KiB"), // so newer snapshots replace the one that is read
        ("RAFT_CLIENT_TIMEOUT", "20s"),
    ];
    let cluster = Cluster::start_new(3, &settings);
    let directory = tempfile::tempdir().expect("a folder");
    let counts: Vec<Count> = (0..6).map(|_| Count::default()).collect();
    let (over, embedded) = (AtomicBool::new(false), is_embedded());
    let mut backups = Vec::new();
    thread::scope(|scope| {
        for (number, count) in counts.iter().enumerate() {
            let (mut client, over) = (cluster.client(1 + number % 3), &over);
            scope.spawn(move || add(&mut client, number, count, over, embedded));
        }
        await_some("load", || (counts[0].answered.load(SeqCst) > 100).then_some(()));
        for node in cluster.data_nodes() {
            let file = directory.path().join(node.to_string());
            let taken = || cluster.info(node).number("raft_snapshot_index");
            let answered: Vec<u64> = counts.iter().map(|one| one.answered.load(SeqCst)).collect();
            let mut command = raft();
            command.arg("backup").arg(&file).args(["--at", &cluster.address(node)]);
            let output = command.output().expect("it runs");
            let begun: Vec<u64> = counts.iter().map(|one| one.begun.load(SeqCst)).collect();
            // The node goes on: it does not wait for who reads an older snapshot.
            let covered = index(&done(&output));
            await_some("a newer snapshot", || (taken() > covered).then_some(()));
            backups.push((file, answered, begun));
        }
        over.store(true, SeqCst);
    });
    for (file, answered, begun) in backups {
        let mut restored = Restored::start(&file, &[]);
        let mut client = restored.client(1);
        for number in 0..counts.len() {
            let value = |reply| match reply {
                Reply::Bulk(digits) => String::from_utf8(digits).expect("text").parse().ok(),
                _ => None,
            };
            let [one, other] = ["one", "other"]
                .map(|name| value(ask(&mut client, &["GET", &format!("{name}{number}")])));
            let one: u64 = one.expect("a counter");
            assert_eq!(Some(one), other, "half a transaction");
            let possible = answered[number]..=begun[number];
            assert!(possible.contains(&one), "counter {number} is {one}, not in {possible:?}");
        }
        assert_eq!(ask(&mut client, &["INCR", "new"]), Reply::Integer(1));
    }
}

/// A node that is cut off from the others has an old state, and does not know it.
#[test]
#[ignore = "slow"]
fn a_node_that_is_cut_off_makes_no_backup() {
    let mut cluster = Cluster::create(&builder(3, &[]).links());
    cluster.start_all();
    let leader = cluster.leader();
    let alone = cluster.others(leader)[0];
    assert_eq!(cluster.ask(leader, &["SET", "a", "old"]), ok());
    cluster.caught_up();
    for other in cluster.others(alone) {
        cluster.links.cut(alone, other, Cut::Silent);
        cluster.links.cut(other, alone, Cut::Silent);
    }
    assert_eq!(cluster.ask(leader, &["SET", "a", "new"]), ok());
    let directory = tempfile::tempdir().expect("a folder");
    let file = directory.path().join("backup");
    let mut command = raft();
    command.arg("backup").arg(&file).args(["--at", &cluster.address(alone)]);
    failed(&command.output().expect("it runs"), 69, "no leader for ");
    assert_eq!(names(directory.path()), [""; 0]);
    cluster.links.heal();
    await_some("a backup", || command.output().expect("it runs").status.success().then_some(()));
    let mut restored = Restored::start(&file, &[]);
    assert_eq!(ask(&mut restored.client(0), &["GET", "a"]), bulk("new"));
}

/// A cluster of one with some keys, and a backup of it in a directory.
fn small() -> (Cluster, TempDir, PathBuf) {
    let cluster = Cluster::start_new(1, &[]);
    for words in [
        &["SET", "user:1", "Ann"][..],
        &["SET", "user:2", "\r\n\0 Bob"],
        &["SET", "other", "1", "EX", "1000"],
        &["SET", "gone", "1", "PX", "1"],
        &["SET", "day", "1", "EXAT", "4000000000"],
    ] {
        assert_eq!(cluster.ask(1, words), ok());
    }
    let directory = tempfile::tempdir().expect("a folder");
    let file = directory.path().join("backup");
    let mut command = raft();
    command.arg("backup").arg(&file).args(["--at", &cluster.address(1)]);
    let said = done(&command.output().expect("it runs"));
    assert!(said.contains(&format!(" level {}, digest ", Level::NEWEST)), "{said}");
    (cluster, directory, file)
}

fn check(client: &mut Client) {
    assert_eq!(ask(client, &["GET", "user:2"]), bulk("\r\n\0 Bob"));
    assert_eq!(ask(client, &["EXPIRETIME", "day"]), Reply::Integer(4_000_000_000));
    let Reply::Integer(left) = ask(client, &["TTL", "other"]) else { panic!("a number") };
    assert!((900..=1000).contains(&left), "{left}");
    assert_eq!(ask(client, &["EXISTS", "gone"]), Reply::Integer(0));
}

#[test]
#[ignore = "slow"]
fn times_to_live_go_on_and_only_the_keys_that_match_are_taken() {
    let (cluster, directory, file) = small();
    check(&mut Restored::start(&file, &[]).client(0));
    let some = directory.path().join("some");
    let mut command = raft();
    command.arg("backup").arg(&some).args(["--keys", "user:*", "--at", &cluster.address(1)]);
    assert!(done(&command.output().expect("it runs")).contains("some: 2 keys up to "));
    // Beside a witness, the nodes restore in place, which needs consent to discard all other keys.
    let consent: &[&str] = if Shape::current() == Shape::Witness { &["--keys", "*"] } else { &[] };
    for (file, options) in [(&some, consent), (&file, &["--keys", "user:[0-9]"])] {
        let mut restored = Restored::start(file, options);
        let mut client = restored.client(1);
        let keys = ["user:1", "user:2"].map(bulk).to_vec();
        assert_eq!(ask(&mut client, &["KEYS", "*"]), Reply::Array(keys));
    }
}

/// Writes a backup as Redis commands.
fn dump(cluster: &Cluster, directory: &Path) -> PathBuf {
    let file = directory.join("commands");
    let mut command = raft();
    command.arg("backup").arg(&file).args(["--format", "redis", "--at", &cluster.address(1)]);
    done(&command.output().expect("it runs"));
    file
}

/// Sends a file of commands to a cluster, and returns the replies.
fn send(file: &Path, cluster: &Cluster) -> String {
    let commands = fs::read(file).expect("a file");
    let mut stream = Socket::connect(&cluster.address(1));
    stream.write_all(&[&commands[..], b"*1\r\n$4\r\nQUIT\r\n"].concat()).expect("it reads");
    let mut replies = String::new();
    stream.read_to_string(&mut replies).expect("text");
    replies
}

#[test]
fn a_backup_as_commands_can_be_sent_to_a_cluster() {
    let ((cluster, directory, _), empty) = (small(), Cluster::start_new(1, &[]));
    let replies = send(&dump(&cluster, directory.path()), &empty);
    assert!(replies.lines().all(|line| line == "+OK") && replies.lines().count() > 4, "{replies}");
    check(&mut empty.client(1));
}

#[test]
#[ignore = "slow"]
fn the_times_to_live_of_fields_go_on_after_either_kind_of_backup() {
    let (cluster, empty) = (Cluster::start_new(1, &[]), Cluster::start_new(1, &[]));
    for line in [
        "hset h stays 1",
        "hsetex h ex 1000 fields 1 span 2",
        "hsetex h exat 4000000000 fields 1 day 3",
    ] {
        assert_eq!(cluster.ask(1, &Vec::from_iter(line.split(' '))), Reply::Integer(1));
    }
    let directory = tempfile::tempdir().expect("a folder");
    let file = directory.path().join("backup");
    done(&raft().arg("backup").arg(&file).args(["--at", &cluster.address(1)]).output().unwrap());
    let replies = send(&dump(&cluster, directory.path()), &empty);
    assert!(!replies.contains('-'), "{replies}");
    let mut restored = Restored::start(&file, &[]);
    for mut client in [restored.client(1), empty.client(1)] {
        let times = ask(&mut client, &["HEXPIRETIME", "h", "FIELDS", "2", "stays", "day"]);
        assert_eq!(times, Reply::Array([-1, 4_000_000_000].map(Reply::Integer).into()));
        let Reply::Array(left) = ask(&mut client, &["HTTL", "h", "FIELDS", "1", "span"]) else {
            panic!("a list")
        };
        assert!(matches!(left[..], [Reply::Integer(900..=1001)]), "{left:?}");
    }
}

/// Sends the dump as people do, and compares what a Redis makes of it.
#[test]
#[ignore = "needs redis-server"]
fn redis_cli_sends_a_backup_to_a_cluster_and_to_redis() {
    let (cluster, directory, _) = small();
    let long = "long value ".repeat(50_000);
    for _ in 0..4 {
        cluster.ask(1, &["APPEND", "long", &long]);
    }
    let commands = dump(&cluster, directory.path());
    let ports = Ports::claim(1).expect("a free port");
    let port = ports.port(0).to_string();
    let mut redis = Command::new("setpriv");
    redis.args(["--pdeathsig", "KILL", "--", "redis-server", "--save", "", "--port", &port]);
    redis.current_dir(directory.path()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut redis = Process::start(&mut redis);
    redis.line_where(|line| line.contains("Ready to accept connections"));
    let empty = Cluster::start_new(1, &[]);
    for address in [format!("127.0.0.1:{port}"), empty.address(1)] {
        let mut pipe = Command::new("redis-cli");
        pipe.args(["--pipe", "-p", address.split(':').nth(1).expect("a port")]);
        let output = pipe.stdin(fs::File::open(&commands).expect("a file")).output();
        let said = String::from_utf8(output.expect("it runs").stdout).expect("text");
        assert!(said.contains("errors: 0, replies: "), "{address}: {said}");
        let mut client = Client::connect(&address, TIMEOUT).expect("it listens");
        check(&mut client);
        assert_eq!(ask(&mut client, &["GET", "long"]), bulk(&long.repeat(4)));
    }
}

#[test]
#[ignore = "slow"]
fn what_is_no_whole_backup_is_refused_before_anything_is_written() {
    let (cluster, directory, file) = small();
    let bytes = fs::read(&file).expect("a backup");
    let mut flipped = bytes.clone();
    flipped[bytes.len() / 2] ^= 1;
    let snapshot =
        names(&cluster.data_directory(1)).into_iter().find(|name| name.ends_with(".snap"));
    let snapshot = cluster.data_directory(1).join(snapshot.expect("the backup made one"));
    let (bad, new) = (directory.path().join("bad"), directory.path().join("new"));
    let restore = |file: &Path| {
        let mut command = raft();
        command.arg("restore").arg(file).arg(&new).args(["--members", "a:7001,b:7001"]);
        command.output().expect("it runs")
    };
    for (bytes, what) in [
        (&bytes[..bytes.len() - 1], "is damaged at byte "),
        (&bytes[..30], "is damaged at byte "),
        (&flipped, "is damaged at byte "),
        (b"", "is not a backup: it is empty"),
        (b"some text\n", "is not a backup: "),
        (b"REDIS0010", "it is truncated"),
        (b"*3\r\n$3\r\nSET\r\n", "an incomplete command"),
    ] {
        fs::write(&bad, bytes).expect("room");
        failed(&restore(&bad), 65, what);
    }
    failed(&restore(directory.path()), 1, "it is not a regular file");
    failed(&restore(Path::new("nowhere")), 1, "cannot read nowhere: No such file");
    assert!(!new.exists());
    done(&restore(&snapshot)); // a snapshot in a node's directory has the same format
    failed(&restore(&file), 73, "n1.toml already exists; nothing was changed");
    fs::remove_dir_all(&new).and_then(|()| fs::create_dir(&new)).expect("a folder");
    fs::write(new.join("mine"), "").expect("room");
    failed(&restore(&file), 73, "new is not empty; nothing was changed");
    assert_eq!(names(&new), ["mine"]);
    let output = run(&["restore", "x", "--members", "a:7001"]);
    failed(&output, 2, "DIR is missing; see raft restore --help");
}

#[test]
fn a_denial_is_shown_although_the_node_closes_the_connection_late() {
    thread_local!(static WAS_DENIED: Cell<bool> = const { Cell::new(false) }); // one for each connection
    let node =
        FakeServer::start(|_| (!WAS_DENIED.replace(true)).then_some("-DENIED no secret\r\n"));
    let directory = tempfile::tempdir().expect("a folder");
    let file = directory.path().join("backup").to_string_lossy().into_owned();
    failed(&run(&["backup", &file, "--at", &node.address]), 1, "DENIED no secret");
}

#[test]
fn a_backup_that_fails_leaves_no_file() {
    let directory = tempfile::tempdir().expect("a folder");
    let file = directory.path().join("backup").to_string_lossy().into_owned();
    let at = |address: &str| run(&["backup", &file, "--at", address]);
    failed(&at("127.0.0.1:1"), 69, "no node answers at 127.0.0.1:1");
    let other = FakeServer::start(|_| Some("-ERR unknown command 'RAFT.BACKUP'\r\n"));
    failed(&at(&other.address), 1, "it is not a Raft node");
    let begun = "*3\r\n$3\r\n5@3\r\n:4\r\n$1\r\n1\r\n";
    let sent = AtomicBool::new(false);
    let changed = FakeServer::start(move |words| match &*words[1] {
        "BEGIN" => Some(begun),
        _ if sent.swap(true, SeqCst) => Some("*2\r\n:4\r\n$0\r\n\r\n"),
        _ => Some("*2\r\n:0\r\n$4\r\nRSNP\r\n"),
    });
    failed(&at(&changed.address), 65, "backup is damaged at byte 0: ");
    let dying = FakeServer::start(move |words| (words[1] == "BEGIN").then_some(begun));
    let output = at(&dying.address);
    let lines = String::from_utf8(output.stderr).expect("text");
    assert_eq!(output.status.code(), Some(69), "{lines}");
    assert_eq!(lines.matches("was lost; restarting the backup\n").count(), 2, "{lines}");
    assert!(lines.ends_with(" was lost; there is no backup\n"), "{lines}");
    failed(&run(&["backup", &format!("{file}/x")]), 73, "cannot be created: No such file");
    assert_eq!(names(directory.path()), [""; 0]);
    failed(&run(&["backup", &format!("{file}/")]), 73, "/' is not a file name");
    fs::write(&file, "mine").expect("room");
    failed(&at("127.0.0.1:1"), 73, "backup already exists; nothing was changed");
    assert_eq!(fs::read(&file).expect("a file"), b"mine");
}

#[test]
#[ignore = "needs the right to mount"]
fn a_backup_for_which_there_is_no_room_leaves_no_file() {
    if !namespace::is_inside(&[]) {
        return;
    }
    let cluster = Cluster::start_new(1, &[]);
    assert_eq!(cluster.ask(1, &["SET", "large", &"x".repeat(200_000)]), ok());
    let directory = tempfile::tempdir().expect("a folder");
    let mut mount = Command::new("mount");
    mount.args(["-t", "tmpfs", "-o", "size=100k", "tmpfs"]).arg(directory.path());
    assert!(mount.status().expect("mount runs").success(), "mounted");
    for format in ["raft", "redis"] {
        let mut command = raft();
        command.arg("backup").arg(directory.path().join("b")).args(["--format", format]);
        let output = command.args(["--at", &cluster.address(1)]).output().expect("it runs");
        failed(&output, 74, "No space left on device (os error 28); there is no backup");
        assert_eq!(names(directory.path()), [""; 0]);
    }
}

/// Without `/proc`, a file cannot be made without a name, as on some file systems.
#[test]
#[ignore = "needs the right to mount"]
fn a_backup_can_have_a_temporary_name() {
    if !namespace::is_inside(&[]) {
        return;
    }
    let cluster = Cluster::start_new(1, &[]);
    assert_eq!(cluster.ask(1, &["SET", "a", "1"]), ok());
    let directory = tempfile::tempdir().expect("a folder");
    let backup = |name: &str, options: &[&str]| {
        let mut command = Command::new("unshare");
        let script = r#"mount -t tmpfs none /proc && exec "$0" "$@""#;
        command.args(["--mount", "sh", "-c", script, &program(), "backup"]);
        command.arg(directory.path().join(name)).args(options).envs(tool_variables());
        command.output().expect("it runs")
    };
    let at = cluster.address(1);
    done(&backup("whole", &["--at", &at]));
    done(&backup("commands", &["--at", &at, "--format", "redis"]));
    failed(&backup("whole", &["--at", &at]), 73, "already exists");
    failed(&backup("none", &["--at", "127.0.0.1:1"]), 69, "no node answers");
    let mut names = names(directory.path());
    names.sort();
    assert_eq!(names, ["commands", "whole"]);
}

also_embedded![
    a_backup_under_load_has_all_that_was_answered_as_it_was_at_one_moment,
    a_node_that_is_cut_off_makes_no_backup,
];

#[test]
fn a_snapshot_is_read_while_it_is_written() {
    let cluster = Cluster::start_new(1, &CALM);
    let client = &mut cluster.client(cluster.leader());
    assert_eq!(ask(client, &["SETRANGE", "first", "9000000", "x"]), Reply::Integer(9_000_001));
    let begun = ask(client, &["RAFT.BACKUP", "BEGIN", "COMPARE", "GROWING"]);
    assert!(matches!(&begun, Reply::Array(it) if it[1] == Reply::Integer(0)), "{begun:?}");
    let mut file = tempfile::NamedTempFile::new().expect("a file");
    while let Reply::Array(part) = ask(client, &["RAFT.BACKUP", "READ"])
        && let Reply::Bulk(bytes) = &part[1]
        && !bytes.is_empty()
    {
        file.write_all(bytes).expect("room");
    }
    let inspected = raft().arg("inspect").arg(file.path()).output().expect("it runs");
    assert!(done(&inspected).contains("1 key"), "{inspected:?}");
}
