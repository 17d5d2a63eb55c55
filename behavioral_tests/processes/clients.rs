//! Existing Redis clients against real nodes. The environment variable `TEST_CLIENTS` names the
//! directory where they are installed: a Python environment with redis-py in `venv`, and the
//! packages from npm in `node`.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use client::Reply;

use crate::common::cluster::{Cluster, await_some};
use crate::common::http::{get, metric, monitored};
use crate::common::{Ports, Process};

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../behavioral_tests/processes/clients");

fn installed() -> PathBuf {
    std::env::var_os("TEST_CLIENTS").expect("TEST_CLIENTS names the clients' folder").into()
}

fn python(script: &str) -> Command {
    let mut command = Command::new(installed().join("venv/bin/python"));
    command.arg(format!("{SCRIPTS}/{script}"));
    command
}

fn node(script: &str) -> Command {
    let mut command = Command::new("node");
    command.env("NODE_PATH", installed().join("node/node_modules"));
    command.arg(format!("{SCRIPTS}/{script}"));
    command
}

/// Runs a command, which must succeed. Returns its stdout and stderr.
fn succeed(command: &mut Command) -> (String, String) {
    let Output { status, stdout, stderr } = command.output().expect("it is installed");
    let (stdout, stderr) = (String::from_utf8_lossy(&stdout), String::from_utf8_lossy(&stderr));
    assert!(status.success(), "{command:?}: {status}\n{stdout}{stderr}");
    (stdout.into_owned(), stderr.into_owned())
}

fn cluster() -> (Cluster, Vec<String>) {
    let cluster = Cluster::start_new(3, &[]);
    let port = |node| cluster.address(node).rsplit_once(':').expect("HOST:PORT").1.to_owned();
    let ports = cluster.all().into_iter().map(port).collect();
    (cluster, ports)
}

fn redis_cli(port: &str, words: &[&str]) -> String {
    let (stdout, stderr) = succeed(Command::new("redis-cli").args(["-p", port]).args(words));
    assert_eq!(stderr, "");
    stdout
}

#[test]
#[ignore = "needs redis-cli, redis-py and node-redis"]
fn redis_cli_finds_the_hot_key_at_any_node() {
    let (cluster, ports) = cluster();
    redis_cli(&ports[0], &["mset", "a", "1", "hot", "1", "z", "1"]);
    redis_cli(&ports[0], &["-r", "20", "incr", "hot"]);
    cluster.caught_up();
    for port in &ports {
        let said = redis_cli(port, &["--hotkeys"]);
        let first = said.lines().find(|line| line.starts_with("hot key found"));
        assert!(first.is_some_and(|line| line.ends_with("\"hot\"")), "{said}");
    }
}

#[test]
#[ignore = "needs redis-cli, redis-py and node-redis"]
fn redis_cli_reads_through_any_node_what_it_just_wrote_through_another() {
    let (_cluster, ports) = cluster();
    for writer in &ports {
        for reader in &ports {
            let value = format!("from {writer} to {reader}");
            assert_eq!(redis_cli(writer, &["set", "greeting", &value]), "OK\n");
            assert_eq!(redis_cli(reader, &["get", "greeting"]), format!("{value}\n"));
            assert_eq!(redis_cli(reader, &["-3", "get", "greeting"]), format!("{value}\n"));
        }
    }
}

#[test]
#[ignore = "needs redis-cli, redis-py and node-redis"]
fn redis_py_works_with_its_defaults_and_with_each_protocol() {
    let (_cluster, ports) = cluster();
    let (_, warnings) = succeed(python("redis_py.py").args(ports));
    assert_eq!(warnings, "");
}

#[test]
#[ignore = "needs redis-cli, redis-py and node-redis"]
fn node_redis_works_with_its_defaults_and_with_each_protocol() {
    let (_cluster, ports) = cluster();
    let (_, warnings) = succeed(node("node_redis.cjs").args(ports));
    assert_eq!(warnings, "");
}

#[test]
#[ignore = "needs redis-cli, redis-py and node-redis"]
fn redis_benchmark_runs_without_a_warning() {
    let (_cluster, ports) = cluster();
    let mut command = Command::new("redis-benchmark");
    command.args(["-p", &ports[0], "-q", "-n", "400", "-c", "8", "-P", "4"]);
    let (stdout, stderr) = succeed(command.args(["-t", "ping,set,get,incr,mset"]));
    assert_eq!(stderr, "");
    let ends = stdout.lines().filter(|line| line.contains("requests per second"));
    assert_eq!(ends.count(), 6, "{stdout}"); // one for each command, and two for PING
    assert!(!stdout.contains("WARN") && !stdout.to_lowercase().contains("error"), "{stdout}");
}

/// Kills the leader three times while a client writes that finds it through the ports for clients
/// plus `offset`. The client must go on each time, and the store must have the last number that it
/// was told.
fn goes_on(mode: &'static str, offset: u16, client: &mut Command) {
    let mut cluster = Cluster::start_new(3, &[("RAFT_CLIENT_MODE", mode)]);
    let port = |node| cluster.address(node).rsplit_once(':').expect("HOST:PORT").1.parse::<u16>();
    let ports = cluster.all().into_iter().map(|node| port(node).expect("a port") + offset);
    let client = client.args(ports.map(|port| port.to_string())).stdout(Stdio::piped());
    let mut client = client.spawn().expect("it is installed");
    let mut numbers = BufReader::new(client.stdout.take().expect("piped")).lines();
    let mut last = 0;
    let mut go_on = || {
        for _ in 0..20 {
            let line = numbers.next().expect("it goes on").expect("text");
            last = line.parse::<u64>().expect("a number");
        }
        last
    };
    for _ in 0..3 {
        go_on();
        let leader = cluster.leader();
        cluster.kill(leader);
        go_on();
        cluster.start(leader);
        cluster.wait_until_all_follow().expect("it comes back");
    }
    let stored = go_on();
    client.kill().expect("it runs");
    client.wait().expect("it ends");
    let Reply::Bulk(number) = cluster.ask(1, &["GET", "number"]) else { panic!("no number") };
    let number = String::from_utf8(number).expect("text").parse::<u64>().expect("a number");
    assert!(number >= stored, "{number} after {stored}");
}

#[test]
#[ignore = "needs redis-cli, redis-py and node-redis"]
fn clients_of_redis_sentinel_find_the_next_leader() {
    goes_on("plain", 20_000, &mut python("sentinel_redis_py.py"));
    goes_on("plain", 20_000, &mut node("sentinel_node_redis.cjs"));
}

#[test]
#[ignore = "needs redis-cli, redis-py and node-redis"]
fn a_client_of_redis_cluster_finds_the_next_leader() {
    goes_on("cluster", 0, &mut python("cluster_redis_py.py"));
}

#[test]
#[ignore = "needs Socket.IO, ioredis and node-redis"]
fn socket_io_finds_all_sockets_after_a_change_of_the_leader() {
    let mut cluster = Cluster::start_new(3, &[("RAFT_CLIENT_MODE", "cluster")]);
    let port = |node| cluster.address(node).rsplit_once(':').expect("HOST:PORT").1.to_owned();
    let ports = Vec::from_iter(cluster.all().into_iter().map(port));
    for (library, steps) in [("node-redis", 2), ("ioredis", 3)] {
        let mut command = node("cluster_socket_io.cjs");
        command.arg(library).args(&ports).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut client = command.spawn().expect("it is installed");
        let mut times = BufReader::new(client.stdout.take().expect("piped")).lines();
        for step in ["start", "transfer", "kill"].into_iter().take(steps) {
            let leader = cluster.leader();
            match step {
                "transfer" => {
                    assert!(matches!(cluster.ask(leader, &["RAFT.TRANSFER"]), Reply::Bulk(_)))
                }
                "kill" => cluster.kill(leader),
                _ => {}
            }
            writeln!(client.stdin.as_ref().expect("piped"), "{step}").expect("it runs");
            println!("{library}, {step}: {} ms", times.next().expect(step).expect("text"));
        }
        assert!(client.wait().expect("it ends").success());
    }
}

/// A server that counts `INCR` commands, and closes the connection instead of replying to one. To
/// the client it looks like a server that crashed before or after it applied the command.
struct Dying {
    ports: Ports,
    counts: Arc<AtomicUsize>,
}

impl Dying {
    fn start() -> Dying {
        let ports = Ports::claim(10).expect("free ports");
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, ports.port(0))).expect("its port");
        let counts = Arc::new(AtomicUsize::new(0));
        let dying = Dying { ports, counts: Arc::clone(&counts) };
        // The thread ends with the test's process.
        thread::spawn(move || {
            for connection in listener.incoming() {
                let counts = Arc::clone(&counts);
                thread::spawn(move || connection.and_then(|open| serve(&open, &counts)));
            }
        });
        dying
    }

    /// Runs a client that increments a key once. Returns how often it sent the command.
    fn receives(&self, client: &mut Command, way: &str) -> usize {
        self.counts.store(0, Ordering::SeqCst);
        succeed(client.args([way, &self.ports.port(0).to_string()]));
        self.counts.load(Ordering::SeqCst)
    }
}

fn serve(stream: &TcpStream, counts: &AtomicUsize) -> io::Result<()> {
    let mut requests = BufReader::new(stream);
    loop {
        let words = request(&mut requests)?;
        let mut answer: &TcpStream = stream;
        match words.first().map(|name| name.to_uppercase()).as_deref() {
            Some("INCR" | "INCRBY") => {
                counts.fetch_add(1, Ordering::SeqCst);
                return Ok(());
            }
            Some("HELLO") => answer.write_all(b"%2\r\n+server\r\n+redis\r\n+proto\r\n:3\r\n")?,
            Some("PING") => answer.write_all(b"+PONG\r\n")?,
            Some(_) => answer.write_all(b"+OK\r\n")?,
            None => return Ok(()),
        }
    }
}

/// Reads the words of the next request. Returns none at the end of the connection.
fn request(requests: &mut impl BufRead) -> io::Result<Vec<String>> {
    let number = |requests: &mut dyn BufRead| -> io::Result<usize> {
        let mut line = String::new();
        requests.read_line(&mut line)?;
        Ok(line.trim_end().get(1..).and_then(|digits| digits.parse().ok()).unwrap_or(0))
    };
    let mut words = Vec::new();
    for _ in 0..number(requests)? {
        let mut word = vec![0; number(requests)? + 2];
        requests.read_exact(&mut word)?;
        words.push(String::from_utf8_lossy(&word[..word.len() - 2]).into_owned());
    }
    Ok(words)
}

#[test]
#[ignore = "needs redis-cli, redis-py and node-redis"]
fn clients_send_a_count_again_as_readme_says() {
    let dying = Dying::start();
    assert!(dying.receives(&mut python("resend_redis_py.py"), "defaults") > 1);
    assert_eq!(dying.receives(&mut python("resend_redis_py.py"), "advised"), 1);
    assert_eq!(dying.receives(&mut node("resend_node_redis.cjs"), "defaults"), 1);
    assert_eq!(dying.receives(&mut node("resend_node_redis.cjs"), "advised"), 1);
}

#[test]
#[ignore = "needs promtool"]
fn prometheus_finds_no_fault_in_the_metrics() {
    let (cluster, http) = monitored(3);
    let file = tempfile::NamedTempFile::new().expect("a file");
    for node in cluster.all() {
        cluster.ask(node, &["SET", "a", "x"]);
        cluster.ask(node, &["INCR", "a"]);
        std::fs::write(&file, get(http(node), "/metrics").1).expect("room");
        let page = file.reopen().expect("it exists");
        succeed(Command::new("promtool").args(["check", "metrics"]).stdin(page));
    }
}

#[test]
#[ignore = "needs prometheus-redis-exporter"]
fn the_exporter_for_redis_reads_every_node() {
    let (cluster, _) = cluster();
    for node in cluster.all() {
        cluster.ask(node, &["CONFIG", "SET", "slowlog-log-slower-than", "0"]);
        cluster.ask(node, &["SET", "a", "1"]);
        cluster.caught_up();
        let ports = Ports::claim(1).expect("a free port");
        let address = ports.address(0);
        let mut exporter = Process::start(
            Command::new("prometheus-redis-exporter")
                .args(["-redis.addr", &cluster.address(node), "-export-client-list"])
                .args(["-web.listen-address", &address.to_string()])
                .stdout(Stdio::piped())
                .stderr(Stdio::piped()),
        );
        await_some("the exporter", || TcpStream::connect(address).ok());
        for name in ["up", r#"db_keys{db="db0"}"#, r#"commands_total{cmd="set"}"#] {
            assert_eq!(metric(address, &format!("redis_{name}")), 1.0, "{name}");
        }
        for name in ["slowlog_length", "memory_used_peak_bytes", "net_input_bytes_total"] {
            assert!(metric(address, &format!("redis_{name}")) > 0.0, "{name}");
        }
        let (_, page) = get(address, "/metrics");
        for part in ["\"noeviction\"", "name=\"redis_exporter\"", "redis_cpu_user_seconds_total"] {
            assert!(page.contains(part), "no {part} in {page}");
        }
        exporter.kill();
        let log = exporter.whole_log().join("\n");
        assert!(!log.contains("level=error"), "{log}");
    }
}
