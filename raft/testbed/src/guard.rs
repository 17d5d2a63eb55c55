//! Kills a cluster's processes when the program that started them ends, however it ends: a guard
//! process holds the reading end of a pipe, and when the pipe closes, it kills the nodes and
//! removes their directory. Each node also asks the system to kill it when its parent ends. The
//! guard refers to processes by handles, because process ids are reused.

use std::ffi::OsString;
use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use console::exit::{self, Failure};
use console::signals;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Signal, getppid};

use crate::os::{self, ProcessHandle};

/// Start of the guard's answer if it cannot create a directory. No absolute path begins like this.
const REFUSAL: &[u8] = b"refused: ";

/// Maximum time to wait for killed processes to end.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The guard as seen by the program that started it.
#[derive(Debug)]
pub struct Guard {
    process: Child,
    /// The pipe to the guard. No child inherits it, so the system closes it when this process ends
    /// for any reason.
    pipe: Option<ChildStdin>,
    answers: BufReader<ChildStdout>,
    directory: PathBuf,
}

impl Guard {
    /// Starts the guard, a process of `program`, which is `raft`. It creates a temporary directory
    /// in `within`, or in the system's usual place, and removes it at the end.
    pub fn start(program: &Path, within: Option<&Path>) -> anyhow::Result<Guard> {
        let mut process = Command::new(program)
            .arg("guard")
            .args(within)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .process_group(0) // Ctrl-C must not reach it
            .spawn()
            .context("cannot start the guard process")?;
        let pipe = process.stdin.take();
        let stdout = process.stdout.take().context("the guard has no output")?;
        let mut guard =
            Guard { process, pipe, answers: BufReader::new(stdout), directory: PathBuf::new() };
        let answer = guard.answer()?;
        if let Some(why) = answer.strip_prefix(REFUSAL) {
            let why = String::from_utf8_lossy(why);
            return Err(Failure::new(exit::CANNOT_CREATE, why).into());
        }
        guard.directory = PathBuf::from(OsString::from_vec(answer));
        Ok(guard)
    }

    /// Returns the temporary directory.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Puts a child process under guard. It must not have been waited for. Returns when the guard
    /// has taken charge of it.
    pub fn watch(&mut self, child: &Child) -> anyhow::Result<()> {
        let pipe = self.pipe.as_mut().context("the guard was released")?;
        writeln!(pipe, "{}", child.id()).context("the guard process is gone")?;
        self.answer().map(drop)
    }

    /// Ends the guard: it kills the processes and removes the directory. Waits until that is done.
    pub fn release(&mut self) -> anyhow::Result<()> {
        self.pipe = None;
        let status = self.process.wait().context("cannot wait for the guard process")?;
        if !status.success() {
            // The guard was killed before it removed the directory.
            remove(&self.directory)
                .with_context(|| format!("cannot remove {}", self.directory.display()))?;
        }
        Ok(())
    }

    fn answer(&mut self) -> anyhow::Result<Vec<u8>> {
        let mut line = Vec::new();
        self.answers.read_until(b'\n', &mut line)?;
        if line.pop() != Some(b'\n') {
            bail!("the guard process is gone");
        }
        Ok(line)
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        // A caller that needs the result has called `release` itself.
        let _ = self.release();
    }
}

/// Runs the guard process: creates the directory and prints its path, then reads process ids, one
/// per line, and confirms each.
pub fn guard(within: Option<PathBuf>) -> anyhow::Result<()> {
    // A signal to all processes of a terminal or service must not end the guard before its work is
    // done.
    signals::outlast().context("cannot take signals over")?;
    let within = within.unwrap_or_else(std::env::temp_dir);
    let directory = match tempfile::Builder::new().prefix("raft-nodes-").tempdir_in(&within) {
        Ok(directory) => directory,
        Err(error) => return refuse(&within, &error),
    };
    let mut watched = Vec::new();
    let input = io::stdin().lock();
    let _ = take_requests(directory.path(), input, &mut watched); // a broken pipe also means the end
    kill_all(&watched);
    directory.close().context("cannot remove the temporary directory")
}

/// Prints why there is no directory. The parent process reads it from stdout, since stderr is
/// discarded.
fn refuse(within: &Path, error: &io::Error) -> anyhow::Result<()> {
    let error = error.to_string();
    // The rest is a random name that was tried.
    let cause = error.split(" at path ").next().unwrap_or(&error);
    let within = console::text::plain(&within.display().to_string());
    let text = format!(
        "cannot create a temporary directory in {within}: {cause}; let TMPDIR name another \
         directory\n"
    );
    io::stdout().write_all(&[REFUSAL, text.as_bytes()].concat()).context("nobody listens")
}

fn take_requests(
    directory: &Path,
    input: impl BufRead,
    watched: &mut Vec<ProcessHandle>,
) -> io::Result<()> {
    let mut output = io::stdout();
    output.write_all(&[directory.as_os_str().as_bytes(), b"\n"].concat())?;
    output.flush()?;
    for line in input.lines() {
        let line = line?;
        watched.retain(|process| !process.ends_within(Duration::ZERO));
        if let Ok(id) = line.parse() {
            // Fails if the process has already ended: then there is nothing to guard.
            watched.extend(ProcessHandle::open(id));
        }
        writeln!(output, "{line}")?;
        output.flush()?;
    }
    Ok(())
}

fn remove(directory: &Path) -> io::Result<()> {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

fn kill_all(watched: &[ProcessHandle]) {
    for process in watched {
        // Fails only if it has ended. A stopped process is killed too.
        let _ = process.signal(Signal::KILL);
    }
    let start = Instant::now();
    for process in watched {
        process.ends_within(TIMEOUT.saturating_sub(start.elapsed()));
    }
}

/// Waits until the process of a pidfd has ended. Returns whether it ended in time.
pub fn ends_within(process: &OwnedFd, time_limit: Duration) -> bool {
    let timeout = Timespec::try_from(time_limit).ok();
    let mut ready = [PollFd::new(process, PollFlags::IN)];
    matches!(poll(&mut ready, timeout.as_ref()), Ok(count) if count > 0)
}

/// Asks the system to kill this process when its parent ends. A node calls this first. Fails if the
/// parent has already ended.
pub fn die_with_parent(parent: u32) -> anyhow::Result<()> {
    os::kill_when_orphaned().context("cannot ask to be killed with the parent process")?;
    // The parent may have ended before the system was asked.
    match getppid() {
        Some(present) if present.as_raw_nonzero().get() as u32 == parent => Ok(()),
        _ => bail!("the parent process {parent} has ended"),
    }
}
