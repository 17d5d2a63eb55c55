//! A real Redis or Valkey of the test's own. Errors panic.

use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};

use client::{Client, Reply};
use tempfile::TempDir;

use crate::common::cluster::{Info, ok};
use crate::common::{Ports, Process, TIMEOUT, raft_at};

/// The servers besides Debian's: directories in `$NEWER_SERVERS`.
pub const NEWER: [&str; 5] = ["redis-6.2", "redis-7.2", "redis-7.4", "redis", "valkey"];

/// A server on a free port, with a directory of its own. It is killed when this is dropped.
pub struct Redis {
    process: Process,
    /// The program and its arguments.
    words: Vec<String>,
    ports: Ports,
    directory: TempDir,
}

impl Redis {
    /// Starts Debian's Redis.
    pub fn start(arguments: &[&str]) -> Redis {
        Redis::named("", arguments)
    }

    /// Starts one of [`NEWER`], or Debian's if the name is empty.
    pub fn named(name: &str, arguments: &[&str]) -> Redis {
        Redis::within(tempfile::tempdir().expect("a folder"), name, arguments)
    }

    /// Like [`named`](Redis::named), with the data of an RDB file.
    pub fn loading(name: &str, rdb: &[u8], arguments: &[&str]) -> Redis {
        let directory = tempfile::tempdir().expect("a folder");
        fs::write(directory.path().join("dump.rdb"), rdb).expect("written");
        Redis::within(directory, name, arguments)
    }

    fn within(directory: TempDir, name: &str, arguments: &[&str]) -> Redis {
        let ports = Ports::claim(1).expect("a free port");
        let (program, port) = (program(name), ports.first().to_string());
        let mut words = vec![&*program, "--bind", "127.0.0.1", "--port", &port, "--save", ""];
        words.extend(["--repl-diskless-sync-delay", "0"]);
        if name != "redis-6.2" {
            words.extend(["--enable-debug-command", "yes"]);
        }
        let words = Vec::from_iter(words.iter().chain(arguments).map(ToString::to_string));
        Redis { process: run(&words, directory.path()), words, ports, directory }
    }

    pub fn port(&self) -> u16 {
        self.ports.first()
    }

    /// Returns `HOST:PORT`.
    pub fn address(&self) -> String {
        self.ports.address(0).to_string()
    }

    /// Returns its URL, without a password.
    pub fn url(&self) -> String {
        format!("redis://{}", self.address())
    }

    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Opens a connection, and does not log in.
    pub fn stranger(&self) -> Client {
        let without_tls = |_: &str, socket: TcpStream| Ok(socket.into());
        Client::open_with(&self.address(), TIMEOUT, without_tls).expect("it listens")
    }

    /// Opens a connection, and logs in if the server was started with `--requirepass`.
    pub fn client(&self) -> Client {
        let mut client = self.stranger();
        if let Some(pair) = self.words.windows(2).find(|pair| pair[0] == "--requirepass") {
            assert_eq!(client.call(&["AUTH", &pair[1]]).expect("an answer"), ok());
        }
        client
    }

    /// Sends a command over a new connection.
    pub fn ask(&self, words: &[&str]) -> Reply {
        self.client().call(words).expect("an answer")
    }

    pub fn info(&self) -> Info {
        Info::ask(&mut self.client())
    }

    /// Lets it write an RDB file, and returns that.
    pub fn save(&self) -> PathBuf {
        assert_eq!(self.ask(&["SAVE"]), ok());
        self.directory().join("dump.rdb")
    }

    pub fn kill(&mut self) {
        self.process.kill();
    }

    /// Kills it, and starts it again with the same port and directory.
    pub fn restart(&mut self) {
        self.kill();
        self.process = run(&self.words, self.directory.path());
    }
}

fn program(name: &str) -> String {
    if name.is_empty() {
        return "redis-server".to_owned();
    }
    let directory = std::env::var("NEWER_SERVERS").expect("NEWER_SERVERS names a folder");
    let kind = name.split('-').next().unwrap_or(name);
    format!("{directory}/{name}/bin/{kind}-server")
}

fn run(words: &[String], directory: &Path) -> Process {
    let mut process = Process::start(raft_at(&words[0]).args(&words[1..]).current_dir(directory));
    process.line_where(|line| line.contains("Ready to accept connections"));
    process
}
