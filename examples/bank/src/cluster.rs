//! Three processes with limited memory, and their clients.

use std::error::Error;
use std::io::{BufReader, Write};
use std::net::{Shutdown, TcpListener};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use replicated_sqlite::{Rows, Value};
use serde::de::DeserializeOwned;
use tempfile::TempDir;

use crate::node::{Request, State};

pub const NODES: [usize; 3] = [0, 1, 2];
pub const MEMORY_KIB: u64 = 256 << 10;

pub struct Cluster {
    processes: [Mutex<Option<Child>>; 3],
    members: Vec<String>,
    directory: TempDir,
    timeout: Duration,
    /// The largest resident memory of any process that was stopped or killed.
    pub peak_kib: AtomicU64,
}

impl Cluster {
    pub fn new(timeout: Duration) -> Cluster {
        let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
        let ports = 10_000 + (std::process::id() % 9000) as u16..20_000;
        let ports = ports.filter(|&port| is_free(port) && is_free(port + 10_000));
        Cluster {
            processes: Default::default(),
            members: ports.take(NODES.len()).map(|port| format!("127.0.0.1:{port}")).collect(),
            directory: TempDir::new().unwrap(),
            timeout,
            peak_kib: AtomicU64::new(0),
        }
    }

    pub fn data(&self, node: usize) -> PathBuf {
        self.directory.path().join(node.to_string())
    }

    pub fn start(&self, node: usize, version: u32) {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!(r#"ulimit -d {MEMORY_KIB} && exec "$0" "$@""#)]);
        shell.arg(env::current_exe().unwrap()).arg(format!("v{version}")).arg(self.data(node));
        shell.arg(&self.members[node]).args(&self.members).stdin(Stdio::piped());
        *self.processes[node].lock().unwrap() = Some(shell.spawn().unwrap());
    }

    pub fn stop(&self, node: usize) {
        assert!(self.take(node).wait().unwrap().success(), "node {node} failed to shut down");
    }

    pub fn kill(&self, node: usize) {
        let mut process = self.take(node);
        process.kill().and_then(|()| process.wait()).unwrap();
    }

    fn take(&self, node: usize) -> Child {
        let process = self.processes[node].lock().unwrap().take().unwrap();
        let status = fs::read_to_string(format!("/proc/{}/status", process.id())).unwrap();
        let peak = status.split_whitespace().skip_while(|&word| word != "VmHWM:").nth(1);
        self.peak_kib.fetch_max(peak.expect("a running node").parse().unwrap(), Ordering::Relaxed);
        fs::remove_file(self.data(node).with_extension("socket")).unwrap();
        process
    }

    pub fn call<T: DeserializeOwned>(
        &self,
        node: usize,
        request: &Request,
    ) -> Result<T, Box<dyn Error>> {
        let mut socket = UnixStream::connect(self.data(node).with_extension("socket"))?;
        socket.set_read_timeout(Some(self.timeout))?;
        socket.write_all(&serde_json::to_vec(request)?)?;
        socket.shutdown(Shutdown::Write)?;
        Ok(serde_json::from_reader::<_, Result<T, String>>(BufReader::new(socket))??)
    }

    /// Repeats a request at one node after another, until one answers.
    pub fn call_any<T: DeserializeOwned>(&self, mut node: usize, request: &Request) -> T {
        self.retry(|| {
            node = (node + 1) % NODES.len();
            self.call(node, request)
        })
    }

    /// Returns a column of numbers from this node's own database.
    pub fn numbers(&self, node: usize, sql: &str) -> Vec<i64> {
        let rows: Rows = self.retry(|| self.call(node, &Request::Query(sql.into())));
        let number = |row: &Vec<Value>| row[0].to_string().parse().unwrap();
        rows.iter().map(number).collect()
    }

    /// Waits until the node has caught up and votes.
    pub fn state(&self, node: usize) -> State {
        self.retry(|| {
            let state: State = self.call(node, &Request::State)?;
            if state.votes { Ok(state) } else { Err("still recovering".into()) }
        })
    }

    pub fn leader(&self) -> usize {
        self.retry(|| Ok(NODES.into_iter().find(|&it| self.state(it).leads).ok_or("no leader")?))
    }

    pub fn retry<T>(&self, mut attempt: impl FnMut() -> Result<T, Box<dyn Error>>) -> T {
        let start = Instant::now();
        loop {
            match attempt() {
                Ok(value) => return value,
                Err(error) => assert!(start.elapsed() < self.timeout, "timed out: {error}"),
            }
            for (node, process) in self.processes.iter().enumerate() {
                let exit = process.lock().unwrap().as_mut().and_then(|it| it.try_wait().unwrap());
                assert_eq!(exit, None, "node {node} has exited");
            }
            thread::sleep(Duration::from_millis(10));
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for process in self.processes.iter_mut().flat_map(Mutex::get_mut).flatten() {
            let _ = process.kill().and_then(|()| process.wait());
        }
    }
}
