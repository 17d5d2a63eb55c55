//! A `redis-server` of the test's own, for comparisons.

use std::io::{BufRead, BufReader};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::resp_server::Client;

/// The commands whose arity or flags are those of Redis 7.4, and not of 7.0.
pub const DESCRIBED_AS_IN_7_4: [&str; 9] =
    ["blmove", "blpop", "brpop", "brpoplpush", "bzpopmax", "bzpopmin", "wait", "zrank", "zrevrank"];

/// Those whose examples are answered so. Since 7.2 a consumer is made even if it gets no entry, and
/// has the time `inactive`.
pub const ANSWERED_AS_IN_7_4: [&str; 4] = ["xautoclaim", "xclaim", "xreadgroup", "xinfo|consumers"];

/// A running Redis, with a socket in a directory of its own.
pub struct Redis {
    process: Child,
    socket: PathBuf,
    _directory: tempfile::TempDir,
}

impl Redis {
    /// Starts Redis 7.0.
    pub fn start() -> Redis {
        let mut redis = Redis::run(Path::new("redis-server"));
        let server = String::from_utf8(redis.connect().call("info server")).expect("text");
        assert!(server.contains("redis_version:7.0."), "not Redis 7.0: {server}");
        redis
    }

    /// Starts a program below the directory that `NEWER_SERVERS` names.
    pub fn newer(program: &str) -> Redis {
        let directory = std::env::var_os("NEWER_SERVERS")
            .unwrap_or_else(|| panic!("set NEWER_SERVERS to a folder with {program}"));
        Redis::run(&Path::new(&directory).join(program))
    }

    fn run(program: &Path) -> Redis {
        let directory = tempfile::tempdir().expect("a folder");
        let socket = directory.path().join("redis");
        let mut process = Command::new(program)
            .args(["--hz", "500"]) // or each time-out of a pop takes 100 ms
            .args(["--port", "0", "--save", "", "--appendonly", "no", "--unixsocket"])
            .arg(&socket)
            .current_dir(directory.path())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap_or_else(|error| panic!("install {}: {error}", program.display()));
        let lines = BufReader::new(process.stdout.take().expect("piped")).lines();
        let mut lines = lines.map(|line| line.expect("text"));
        assert!(
            lines.any(|line| line.to_lowercase().contains("ready to accept connections")),
            "redis-server ended before it was ready"
        );
        Redis { process, socket, _directory: directory }
    }

    /// Returns whether it has a command or a subcommand.
    pub fn knows(&mut self, name: &str) -> bool {
        self.connect().call(&format!("command info {name}")) != b"*1\r\n$-1\r\n"
    }

    pub fn connect(&mut self) -> Client<UnixStream> {
        let stream = UnixStream::connect(&self.socket).expect("redis-server listens");
        stream.set_read_timeout(Some(Duration::from_secs(20))).expect("a time-out");
        Client::new(stream)
    }
}

impl Drop for Redis {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Puts the keys in a reply to `KEYS` in order, because Redis leaves their order open.
pub fn in_order(sent: &[u8], reply: Vec<u8>) -> Vec<u8> {
    if !sent.to_ascii_lowercase().windows(10).any(|part| part == b"$4\r\nkeys\r\n") {
        return reply;
    }
    let text: String = reply.iter().map(|&byte| char::from(byte)).collect();
    let mut parts: Vec<&str> = text.split("\r\n$").collect();
    parts[1..].sort_unstable();
    let joined = parts.join("\r\n$");
    let mut letters: Vec<u8> = joined.chars().map(|letter| letter as u8).collect();
    letters.sort_unstable();
    letters
}
