//! Helpers for tests of the whole program: starting processes that never outlive the test, and
//! reading their output.

pub mod application;
pub mod cluster;
pub mod http;
pub mod load;
pub mod namespace;
pub mod shape;
pub mod socket;
pub mod terminal;

use std::io::{BufRead, BufReader, PipeReader, PipeWriter, Read, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant};

use rustix::io::ioctl_fionbio;
use rustix::process::Pid;
use servers::os::is_linux;
use testbed::os::ProcessHandle;

pub use testbed::ports::Ports;

/// Time limit for any single step, long enough for a machine that is busy with other tests.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// The end of the line that `raft --version` prints.
pub const BUILD: &str = if cfg!(debug_assertions) { " (debug build)" } else { "" };

/// Returns whether the program under test is a debug build, which `$TEST_RAFT` need not be.
pub fn is_debug_build() -> bool {
    let version = raft().arg("--version").output().expect("it runs").stdout;
    String::from_utf8_lossy(&version).contains("debug build")
}

/// Returns the program under test. `$TEST_RAFT` names another one, such as a released version.
pub fn program() -> String {
    std::env::var("TEST_RAFT").unwrap_or_else(|_| env!("CARGO_BIN_EXE_raft").to_owned())
}

/// Returns a command for the program. Linux kills the process when the thread that started it
/// ends, so that a killed test leaves no process behind.
pub fn raft() -> Command {
    let mut command = raft_at(&program());
    command.envs(shape::tool_variables());
    command
}

/// Like [`raft`], but logs in with the nodes' own password, if they have one.
pub fn raft_as_operator() -> Command {
    let mut command = raft();
    command.envs(shape::operator_variables());
    command
}

/// Like [`raft`], for the program of any version.
pub fn raft_at(program: &str) -> Command {
    let mut command = Command::new(if is_linux() { "setpriv" } else { program });
    if is_linux() {
        command.args(["--pdeathsig", "KILL", "--", program]);
    }
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Returns the same command with the default action for SIGHUP, as a shell in a terminal starts it.
/// Without this the process would inherit an ignored SIGHUP if the tests run under `nohup`.
pub fn of_a_terminal(command: &Command) -> Command {
    let mut within = Command::new("env");
    if is_linux() {
        within.arg("--default-signal=HUP");
    } else {
        within.args(["perl", "-e", "$SIG{HUP} = 'DEFAULT'; exec @ARGV"]);
    }
    within.arg(command.get_program()).args(command.get_args());
    within.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
    if let Some(directory) = command.get_current_dir() {
        within.current_dir(directory);
    }
    within.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    within
}

/// Returns the most memory that a process has had, unless it has ended. The pages of the program
/// itself do not count, since a debug build has tens of megabytes of them.
pub fn peak_of(id: u32) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{id}/status")).ok()?;
    let bytes = |name: &str| {
        let line = status.lines().find_map(|line| line.strip_prefix(name))?;
        Some(line.trim_end_matches("kB").trim().parse::<u64>().ok()? << 10)
    };
    Some(bytes("VmHWM:")?.saturating_sub(bytes("RssFile:")?))
}

/// Creates a cluster in a directory with `raft init`. Its nodes have no secret.
pub fn init(directory: &Path, ports: &Ports, nodes: u16) {
    let members: Vec<String> = (0..nodes).map(|number| ports.address(number).to_string()).collect();
    let mut command = raft();
    command.arg("init").arg(directory).args(["--members", &members.join(",")]);
    let output = command.output().expect("it runs");
    assert!(output.status.success(), "{output:?}");
    testbed::configuration::remove_secret(directory, nodes.into()).expect("its files");
}

/// A process and the lines that it prints. It is killed when this is dropped.
pub struct Process {
    child: Child,
    lines: Receiver<String>,
    /// Lines of stdout read so far, printed if the test fails.
    read: Vec<String>,
    errors: Receiver<String>,
    /// Lines of stderr read so far.
    logged: Vec<String>,
}

impl Process {
    /// Starts a command whose stdout and stderr are pipes.
    pub fn start(command: &mut Command) -> Process {
        let mut child = command.spawn().expect("the program starts");
        let lines = follow(child.stdout.take().expect("piped"));
        let errors = follow(child.stderr.take().expect("piped"));
        Process { child, lines, read: Vec::new(), errors, logged: Vec::new() }
    }

    /// Returns the process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns the process's standard input. Panics if that is no pipe.
    pub fn input(&mut self) -> &mut std::process::ChildStdin {
        self.child.stdin.as_mut().expect("piped")
    }

    /// Closes the process's standard input.
    pub fn end_input(&mut self) {
        self.child.stdin = None;
    }

    /// Returns the next line of stdout, `None` after the last.
    pub fn line(&mut self) -> Option<String> {
        self.line_within(TIMEOUT)
    }

    pub fn line_within(&mut self, time: Duration) -> Option<String> {
        match self.lines.recv_timeout(time) {
            Ok(line) => {
                self.read.push(line.clone());
                Some(line)
            }
            Err(RecvTimeoutError::Disconnected) => None,
            Err(RecvTimeoutError::Timeout) => panic!("silent for {time:?}\n{}", self.last_words()),
        }
    }

    /// Reads stdout up to the first line that `accepts` accepts, and returns it.
    pub fn line_where(&mut self, accepts: impl Fn(&str) -> bool) -> String {
        let start = Instant::now();
        while let Some(line) = self.line() {
            if accepts(&line) {
                return line;
            }
            assert!(start.elapsed() < TIMEOUT, "not the line\n{}", self.last_words());
        }
        panic!("it ended before the line\n{}", self.last_words());
    }

    /// Returns all lines of stdout read so far.
    pub fn lines_read(&self) -> &[String] {
        &self.read
    }

    /// Reads stderr up to the first line that `accepts` accepts, and returns it.
    pub fn log_where(&mut self, accepts: impl Fn(&str) -> bool) -> String {
        let start = Instant::now();
        loop {
            match self.errors.recv_timeout(TIMEOUT) {
                Ok(line) => {
                    self.logged.push(line.clone());
                    if accepts(&line) {
                        return line;
                    }
                }
                Err(_) => panic!("not the line\n{}", self.last_words()),
            }
            assert!(start.elapsed() < TIMEOUT, "not the line\n{}", self.last_words());
        }
    }

    /// Waits until the process has ended, and returns the lines of stderr not read before.
    pub fn rest_of_log(&mut self) -> Vec<String> {
        self.errors.iter().collect()
    }

    /// Returns all lines of stderr so far, without waiting for more.
    pub fn log_so_far(&mut self) -> &[String] {
        self.logged.extend(self.errors.try_iter());
        &self.logged
    }

    /// Waits until the process has ended, and returns all lines of its stderr.
    pub fn whole_log(&mut self) -> Vec<String> {
        self.logged.extend(self.errors.iter());
        std::mem::take(&mut self.logged)
    }

    /// Sends SIGKILL and waits until the process has ended.
    pub fn kill(&mut self) {
        self.child.kill().expect("it runs or has ended");
        self.child.wait().expect("it is a child");
    }

    /// Returns whether the process has ended, without waiting.
    pub fn has_ended(&mut self) -> bool {
        self.child.try_wait().expect("it is a child").is_some()
    }

    /// Sends a signal.
    pub fn signal(&self, signal: rustix::process::Signal) {
        let pid = Pid::from_child(&self.child);
        rustix::process::kill_process(pid, signal).expect("it runs");
    }

    /// Waits until the process has ended. Returns its exit code, `None` if a signal ended it.
    pub fn exit_code(&mut self) -> Option<i32> {
        assert!(handle(self.pid()).ends_within(TIMEOUT), "it never ends\n{}", self.last_words());
        self.child.wait().expect("it is a child").code()
    }

    /// Waits until the process has ended, and returns the lines of stderr not read before.
    pub fn errors(&self) -> Vec<String> {
        self.errors.iter().collect()
    }

    fn last_words(&self) -> String {
        let errors: Vec<String> = self.errors.try_iter().collect();
        let errors = [&self.logged[..], &errors].concat();
        format!("stdout:\n{}\nstderr:\n{}", self.read.join("\n"), errors.join("\n"))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the two ends of a full pipe: writes to it block until something is read.
pub fn full_pipe() -> (PipeReader, PipeWriter) {
    let (reader, mut writer) = std::io::pipe().expect("a pipe");
    ioctl_fionbio(&writer, true).expect("a pipe");
    while writer.write(b".").is_ok() {}
    ioctl_fionbio(&writer, false).expect("a pipe");
    (reader, writer)
}

fn follow(pipe: impl Read + Send + 'static) -> Receiver<String> {
    let (sender, receiver) = channel();
    thread::spawn(move || {
        for line in BufReader::new(pipe).lines() {
            let Ok(line) = line else { break };
            if sender.send(line).is_err() {
                break;
            }
        }
    });
    receiver
}

/// Returns a handle to a running process.
pub fn handle(pid: u32) -> ProcessHandle {
    ProcessHandle::open(pid).expect("the process runs")
}
