//! Makes the syncs of a running node fail or take longer: strace is attached to the node and
//! changes their results. It never outlives the node, as it ends when there is nothing left to
//! trace.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};

/// What happens to the syncs of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syncs {
    /// Each sync fails with an input/output error.
    Fail,
    /// Each sync takes longer by this time.
    Slow(Duration),
}

/// Maximum time that strace may take to attach or detach.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Interval at which the state of strace is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A running strace that is attached to a node. It detaches when dropped.
#[derive(Debug)]
pub struct Strace {
    process: Child,
    calls: PathBuf,
}

impl Strace {
    /// Attaches strace to all threads of a process. Its messages go to the file `says`, and the
    /// calls that it sees to another file beside it. Returns `None` if the process had already
    /// ended.
    ///
    /// # Errors
    /// If strace cannot be run, or cannot attach to a living process.
    pub fn attach(pid: u32, syncs: Syncs, says: &Path) -> Result<Option<Strace>> {
        let tampering = match syncs {
            Syncs::Fail => "error=EIO".to_owned(),
            Syncs::Slow(time) => format!("delay_exit={}", time.as_micros()),
        };
        let mut strace = Command::new("strace");
        let calls = says.with_extension("syncs");
        strace.args(["-f", "-e", "trace=fdatasync", "-o"]).arg(&calls);
        strace.args(["-e", &format!("inject=fdatasync:{tampering}"), "-p", &pid.to_string()]);
        strace.stdin(Stdio::null()).stdout(Stdio::null());
        let file =
            File::create(says).with_context(|| format!("cannot write {}", says.display()))?;
        let process = strace.stderr(file).spawn().context("cannot run strace")?;
        Strace { process, calls }.attached(says)
    }

    /// Returns the number of syncs that were changed.
    pub fn tampered(&self) -> usize {
        let calls = fs::read_to_string(&self.calls).unwrap_or_default();
        calls.lines().filter(|line| line.contains("INJECTED")).count()
    }

    fn attached(mut self, says: &Path) -> Result<Option<Strace>> {
        let start = Instant::now();
        while start.elapsed() < TIMEOUT {
            let said = fs::read_to_string(says).unwrap_or_default();
            if said.contains(" attached") {
                return Ok(Some(self));
            }
            if self.process.try_wait()?.is_some() {
                match said.contains("No such process") || said.is_empty() {
                    true => return Ok(None),
                    false => bail!("strace cannot attach: {}", said.trim()),
                }
            }
            thread::sleep(POLL_INTERVAL);
        }
        bail!("strace does not attach within {TIMEOUT:?}")
    }
}

impl Drop for Strace {
    fn drop(&mut self) {
        let _ = kill_process(Pid::from_child(&self.process), Signal::TERM);
        let start = Instant::now();
        while start.elapsed() < TIMEOUT {
            if !matches!(self.process.try_wait(), Ok(None)) {
                return;
            }
            thread::sleep(POLL_INTERVAL);
        }
        // The kernel detaches a tracer that is killed.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
