//! Opens the data of released versions, which must give the same replies as then, both at
//! first and after `raft upgrade`. `behavioral_tests/released/make.py` creates the directory of a
//! new version.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use client::{Client, Reply};
use messages::Level;

use super::parameters::value;
use crate::common::cluster::{Info, ask, await_some, bulk};
use crate::common::{Ports, Process, TIMEOUT, raft, raft_at};

fn versions() -> Vec<PathBuf> {
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("../behavioral_tests/released");
    let entries = fs::read_dir(released).expect("the released versions");
    let paths: Vec<PathBuf> = entries.map(|entry| entry.expect("readable").path()).collect();
    paths.into_iter().filter(|path| path.is_dir()).collect()
}

/// Restores the data directory that is stored in `stored` as the new directory `data`.
pub fn restore_data(stored: &Path, data: &Path) {
    fs::create_dir(data).expect("an empty folder");
    for line in fs::read_to_string(stored.join("lengths.txt")).expect("lengths").lines() {
        let (name, length) = line.split_once(' ').expect("a name and a length");
        let path = data.join(name);
        fs::copy(stored.join("n1").join(name), &path).expect("a copy");
        let file = File::options().write(true).open(path).expect("just copied");
        file.set_len(length.parse().expect("a number")).expect("room for zeros");
    }
}

/// Restores a version's configuration and data in `directory`, with other ports. Returns the
/// configuration file.
fn restore(version: &Path, directory: &Path, ports: &Ports) -> PathBuf {
    restore_data(version, &directory.join("n1"));
    let text = fs::read_to_string(version.join("n1.toml")).expect("a configuration");
    let [client, peer] = [ports.port(0), ports.port(0) + 10_000].map(|port| port.to_string());
    let file = directory.join("n1.toml");
    fs::write(&file, text.replace("CLIENT", &client).replace("PEER", &peer)).expect("room");
    file
}

fn serve(file: &Path, address: SocketAddr) -> Process {
    let mut node = Process::start(raft().args(["serve", "--config"]).arg(file));
    let mut client = client(address, &mut node);
    assert_eq!(client.call(&["PING"]).expect("an answer"), Reply::Status("PONG".into()));
    node
}

/// Waits until a node listens, and connects to it.
fn client(address: SocketAddr, node: &mut Process) -> Client {
    let begun = std::time::Instant::now();
    loop {
        match Client::connect(&address.to_string(), TIMEOUT) {
            Ok(client) => return client,
            Err(error) => {
                assert!(begun.elapsed() < TIMEOUT, "{error}: {:?}", node.log_so_far());
                std::thread::yield_now();
            }
        }
    }
}

/// Checks that every request gets the same reply as from the released program, byte for byte.
fn check_answers(version: &Path, address: SocketAddr) {
    let answers = fs::read_to_string(version.join("answers.txt")).expect("answers");
    assert!(answers.lines().count() > 5, "{answers}");
    for line in answers.lines() {
        let (question, answer) = line.split_once(" -> ").expect("a question and its answer");
        let answer = answer.replace("\\r\\n", "\r\n");
        let mut stream = TcpStream::connect(address).expect("it serves");
        stream.set_read_timeout(Some(TIMEOUT)).expect("a time-out");
        stream.write_all(format!("{question}\r\n").as_bytes()).expect("it reads");
        let mut given = vec![0; answer.len()];
        stream.read_exact(&mut given).unwrap_or_else(|error| panic!("{question}: {error}"));
        assert_eq!(String::from_utf8_lossy(&given), answer, "{question}");
    }
}

fn upgrade(at: SocketAddr) -> Output {
    raft().args(["upgrade", "--at", &at.to_string()]).output().expect("it runs")
}

fn said(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr[..]].concat()).into_owned()
}

fn info(at: SocketAddr) -> Info {
    Info::ask(&mut Client::connect(&at.to_string(), TIMEOUT).expect("it serves"))
}

fn level(at: SocketAddr) -> u64 {
    info(at).number("raft_level")
}

#[test]
fn directories_of_released_versions_answer_as_they_did() {
    for version in versions() {
        let (ports, directory) =
            (Ports::claim(10).expect("free ports"), tempfile::tempdir().expect("a folder"));
        let file = restore(&version, directory.path(), &ports);
        let address = ports.address(0);
        let mut node = serve(&file, address);
        check_answers(&version, address);
        assert_eq!(level(address), Level::OLDEST_SERVED.0);
        let upgraded = upgrade(address);
        assert!(upgraded.status.success(), "{}", said(&upgraded));
        assert_eq!(level(address), Level::NEWEST.0, "{}", said(&upgraded));
        check_answers(&version, address);
        // After the restart the data must be read from a snapshot of the new level.
        assert!(raft().args(["snapshot", "--at", &address.to_string()]).status().is_ok());
        node.kill();
        let _node = serve(&file, address);
        check_answers(&version, address);
        assert_eq!(level(address), Level::NEWEST.0);
    }
}

/// Clusters of these versions had no memory limit, and get one with the raise at their first start.
#[test]
#[ignore = "slow"]
fn the_first_memory_limit_neither_evicts_old_keys_nor_stops_writes() {
    let had_no_limit = |it: &PathBuf| it.ends_with("63a381b") || it.ends_with("d0e0c67");
    let settings = [("0", "allkeys-lru"), ("1", "allkeys-lru"), ("1", "noeviction")];
    for version in versions().into_iter().filter(had_no_limit) {
        for (limit, policy) in settings {
            let (ports, directory) = (Ports::claim(10).unwrap(), tempfile::tempdir().unwrap());
            let (file, address) = (restore(&version, directory.path(), &ports), ports.address(0));
            for _start in 0..2 {
                let mut command = raft();
                command.env("RAFT_MAXMEMORY", limit).env("RAFT_MAXMEMORY_POLICY", policy);
                let mut node = Process::start(command.args(["serve", "--config"]).arg(&file));
                let mut client = client(address, &mut node);
                await_some("a limit", || (info(address).number("maxmemory") > 0).then_some(()));
                assert_eq!(ask(&mut client, &["SET", "new", "1"]), Reply::Status("OK".into()));
                assert_eq!(ask(&mut client, &["DEL", "new"]), Reply::Integer(1));
                check_answers(&version, address);
                let memory = info(address);
                assert_eq!(
                    (memory.number("evicted_keys"), memory.text("maxmemory_policy")),
                    (0, policy)
                );
                node.kill();
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn large_requests_need_a_file_without_the_old_limit() {
    let version = versions().into_iter().find(|it| it.ends_with("a6e9e4e")).expect("0.2.0");
    let (ports, directory) = (Ports::claim(10).unwrap(), tempfile::tempdir().unwrap());
    let (file, address) = (restore(&version, directory.path(), &ports), ports.address(0));
    let value = "v".repeat(17 << 20);
    let set = |node: &mut Process| {
        format!("{:?}", ask(&mut client(address, node), &["set", "k", &value]))
    };
    assert!(set(&mut serve(&file, address)).contains("(client.max_request): 16.0 MiB"));
    fs::write(&file, fs::read_to_string(&file).unwrap().replace("max_request =", "#")).unwrap();
    let mut node = serve(&file, address);
    assert_eq!(set(&mut node), "Status(\"OK\")");
}

#[test]
fn a_new_cluster_of_raft_run_begins_at_the_newest_level() {
    let (ports, directory) =
        (Ports::claim(10).expect("free ports"), tempfile::tempdir().expect("a folder"));
    let run = |own: u16| -> Command {
        let mut command = raft();
        command.arg("run").arg(ports.port(own).to_string());
        command
            .args((0..3).filter(|other| *other != own).map(|other| ports.port(other).to_string()));
        command.args(["--every", "0"]).current_dir(directory.path());
        command
    };
    let mut nodes: Vec<Process> = (0..2).map(|own| Process::start(&mut run(own))).collect();
    let mut client = client(ports.address(0), &mut nodes[0]);
    assert_eq!(client.call(&["SET", "a", "1"]).expect("an answer"), Reply::Status("OK".into()));
    assert_eq!(level(ports.address(0)), Level::NEWEST.0);
    assert_eq!(ask(&mut client, &["HSET", "h", "a", "2"]), Reply::Integer(1));

    nodes.push(Process::start(&mut run(2)));
    assert_eq!(ask(&mut self::client(ports.address(2), &mut nodes[2]), &["GET", "a"]), bulk("1"));
    let again = upgrade(ports.address(2));
    assert!(again.status.success() && said(&again).contains("already"), "{}", said(&again));
    // Only the first leader can tell a late first start from an emptied directory.
    let logs: String = nodes.iter_mut().map(|node| node.log_so_far().concat()).collect();
    let is_first_leader = (0..3).all(|node| info(ports.address(node)).number("raft_term") == 1);
    assert!(!is_first_leader || !logs.contains("may have lost entries"), "{logs}");
}

#[test]
fn a_password_needs_no_upgrade_and_holds_through_one() {
    for version in versions() {
        let (directory, ports) =
            (tempfile::tempdir().expect("a folder"), Ports::claim(1).expect("a port"));
        let file = restore(&version, directory.path(), &ports);
        let mut node = Process::start(
            raft().env("RAFT_CLIENT_PASSWORD", "pw").args(["serve", "--config"]).arg(file),
        );
        let mut client = client(ports.address(0), &mut node);
        let mut fails = |line: &str| {
            matches!(ask(&mut client, &Vec::from_iter(line.split(' '))), Reply::Error(_))
        };
        assert!(fails("get a"));
        for line in [
            "auth pw",
            "set a 1",
            "raft.backup begin",
            "raft.upgrade",
            "acl setuser default off",
            "get a",
        ] {
            assert!(!fails(line), "{line}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn the_level_rises_by_itself_unless_a_setting_or_an_older_archiver_holds_it_back() {
    let version = versions().into_iter().find(|it| it.ends_with("0c02839d")).expect("0.6.0");
    let (ports, directory) = (Ports::claim(10).unwrap(), tempfile::tempdir().unwrap());
    let (file, address) = (restore(&version, directory.path(), &ports), ports.address(0));
    let serve_with = |delay: &str| {
        let mut command = raft();
        command.env("RAFT_CLUSTER_AUTO_UPGRADE", delay).args(["serve", "--config"]).arg(&file);
        Process::start(&mut command)
    };
    let status = |options: &[&str]| {
        said(&raft().args(["status", "--at", &address.to_string()]).args(options).output().unwrap())
    };
    let await_status = |text: &str| await_some(text, || status(&[]).contains(text).then_some(()));

    let mut node = serve(&file, address);
    await_status("rises by itself in 24 h 0 min");
    node.kill();
    let mut node = serve_with("never");
    await_status("node 1 has cluster.auto_upgrade");

    let json: serde_json::Value = serde_json::from_str(&status(&["-o", "json"])).unwrap();
    let older_report = serde_json::json!({
        "cluster": json["cluster"], "place": "/archive", "restorable_us": null, "problem": null,
        "cannot_delete": false, "supported_level": Level::OLDEST_SERVED.0,
    });
    let report = ["RAFT.BACKUP", "REPORT", &older_report.to_string()];
    assert_eq!(ask(&mut client(address, &mut node), &report), Reply::Status("OK".into()));
    let refused = upgrade(address);
    let names_the_way_on = said(&refused).contains("restart it with this version, or run `raft");
    assert!(!refused.status.success() && names_the_way_on, "{}", said(&refused));
    node.kill();
    let mut node = serve_with("1s");
    await_status("an archiver that runs an older version");
    assert_eq!(level(address), Level::OLDEST_SERVED.0);

    ask(&mut client(address, &mut node), &["RAFT.BACKUP", "FORGET"]);
    await_some("the newest level", || (level(address) == Level::NEWEST.0).then_some(()));
    check_answers(&version, address);
}

#[test]
fn a_cluster_of_level_13_logs_parameters_from_its_first_request_on() {
    let version = versions().into_iter().find(|path| path.ends_with("09bffddc")).expect("0.5.0");
    let (directory, ports) = (tempfile::tempdir().unwrap(), Ports::claim(1).unwrap());
    let (file, address) = (restore(&version, directory.path(), &ports), ports.address(0));
    let mut node = serve(&file, address);
    let mut operator = client(address, &mut node);
    ask(&mut operator, &["CONFIG", "SET", "timeout", "300"]);
    node.kill();

    let mut node = serve(&file, address);
    let mut operator = client(address, &mut node);
    ask(&mut operator, &["DBSIZE"]);
    assert_eq!(value(&mut operator, "timeout"), bulk("300"));
}

#[test]
#[ignore = "needs the newest released program in $RELEASED_RAFT"]
fn a_rollback_starts_the_wait_for_the_upgrade_again() {
    let released = std::env::var("RELEASED_RAFT").expect("$RELEASED_RAFT");
    let version = versions().into_iter().find(|path| path.ends_with("0c02839d")).expect("0.6.0");
    let (directory, ports) = (tempfile::tempdir().unwrap(), Ports::claim(1).unwrap());
    let (file, address) = (restore(&version, directory.path(), &ports), ports.address(0));
    let seconds_left = || {
        let status = raft().args(["status", "-o", "json", "--at", &address.to_string()]).output();
        let status: serde_json::Value = serde_json::from_slice(&status.ok()?.stdout).ok()?;
        status["upgrade"]["in_seconds"].as_u64()
    };
    let mut node = serve(&file, address);
    let left = await_some("run time", || seconds_left().filter(|left| *left < 86_400 - 8));
    node.kill();
    let mut node = serve(&file, address);
    assert!(await_some("a leader", seconds_left) <= left + 2, "a restart keeps the time");
    node.kill();

    let mut node = Process::start(raft_at(&released).args(["serve", "--config"]).arg(&file));
    assert_eq!(ask(&mut client(address, &mut node), &["DEL", "absent"]), Reply::Integer(0));
    node.kill();
    let _node = serve(&file, address);
    assert!(await_some("a leader", seconds_left) > left + 2);
}
