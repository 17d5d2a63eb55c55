//! Runs subcommands on a host, with only that host's program and settings.

use std::fs::File;
use std::io::{Read, Seek};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};
use std::{fmt, thread};

use anyhow::{Result, anyhow, ensure};
use console::exit::UNAVAILABLE;
use rand::RngExt;
use testbed::os::ProcessHandle;

use super::deployment::{Deployment, HostId};
use crate::cluster_options::TIMEOUT;
use crate::operator::isolated_command;

/// How long the operator repeats a command that says that the cluster is unavailable.
const RETRY_PERIOD: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The share of the commands that change something which are interrupted.
const INTERRUPTED: f64 = 0.3;

/// How a command has ended.
#[derive(Debug)]
pub struct CommandOutcome {
    line: String,
    host: String,
    /// `None` if a signal has ended it.
    pub code: Option<i32>,
    /// Its standard output and standard error.
    pub text: String,
}

impl CommandOutcome {
    pub fn is_success(&self) -> bool {
        self.code == Some(0)
    }

    /// Returns whether the command may work later.
    pub fn is_temporary(&self) -> bool {
        self.code == Some(UNAVAILABLE.into()) || self.text.contains("TRYAGAIN")
    }

    /// Returns the outcome if it is a success.
    pub fn success(self) -> Result<CommandOutcome> {
        if self.is_success() { Ok(self) } else { Err(self.error("fails")) }
    }

    /// Returns an error that says what is wrong with the command, and quotes it.
    pub fn error(&self, what: &str) -> anyhow::Error {
        let is_fixed = |word: &&str| word.chars().all(|it| it.is_ascii_lowercase() || it == '-');
        let name = Vec::from_iter(self.line.split(' ').take_while(is_fixed).take(2)).join(" ");
        anyhow!("`raft {name}` {what}\n{self}")
    }

    /// Returns the word after the last occurrence of a phrase, without punctuation at its end.
    pub fn word_after(&self, phrase: &str) -> Option<&str> {
        let word = self.text.rsplit_once(phrase)?.1.split_whitespace().next()?;
        Some(word.trim_end_matches(['.', ',', ';', '`']))
    }
}

impl fmt::Display for CommandOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}$ raft {}", self.host, self.line)?;
        self.text.lines().try_for_each(|line| writeln!(f, "        {line}"))?;
        match self.code {
            Some(code) => write!(f, "        [exit code {code}]"),
            None => write!(f, "        [killed]"),
        }
    }
}

/// A command that was started.
struct Running {
    child: Child,
    output: File,
    line: String,
    host: String,
}

impl Running {
    fn ends_within(&self, time: Duration) -> Result<bool> {
        Ok(ProcessHandle::open(self.child.id())?.ends_within(time))
    }

    /// Kills the command unless it has ended.
    fn kill(mut self) -> Result<CommandOutcome> {
        self.child.kill()?;
        let (code, mut text) = (self.child.wait()?.code(), Vec::new());
        self.output.rewind()?;
        self.output.read_to_end(&mut text)?;
        let text = String::from_utf8_lossy(&text).into_owned();
        Ok(CommandOutcome { line: self.line, host: self.host, code, text })
    }

    fn finish(self) -> Result<CommandOutcome> {
        let has_ended = self.ends_within(2 * TIMEOUT)?;
        let outcome = self.kill()?;
        ensure!(has_ended, outcome.error("does not end"));
        Ok(outcome)
    }
}

impl Deployment<'_> {
    /// Starts a subcommand. The words of `line` are separated by single spaces.
    pub fn spawn(&mut self, host: HostId, line: &str, output: &File) -> Result<Child> {
        let mut command = isolated_command(&self[host].node.program);
        let node = &self[host].node;
        // A host has no file yet when it runs `raft init`.
        command.envs(node.config.exists().then_some(("RAFT_CONFIG", &node.config)));
        command.envs(&node.settings).current_dir(&self[host].directory);
        command.args(line.split(' ')).stdin(Stdio::null());
        let child = command.stdout(output.try_clone()?).stderr(output.try_clone()?).spawn()?;
        self.guard.watch(&child)?;
        Ok(child)
    }

    fn begin(&mut self, host: HostId, line: &str) -> Result<Running> {
        let output = tempfile::tempfile()?;
        let child = self.spawn(host, line, &output)?;
        Ok(Running { child, output, line: line.to_owned(), host: self.name(host) })
    }

    /// Runs a command once, without an entry in the journal.
    pub fn run_quietly(&mut self, host: HostId, line: &str) -> Result<CommandOutcome> {
        self.begin(host, line)?.finish()
    }

    /// Runs a command once.
    pub fn run(&mut self, host: HostId, line: &str) -> Result<CommandOutcome> {
        self.run_quietly(host, line).inspect(|outcome| self.note(format_args!("{outcome}")))
    }

    /// Repeats a command for a while as long as `is_worth_repeating` says so of its failure.
    pub fn repeat_while(
        &mut self,
        host: HostId,
        line: &str,
        mut is_worth_repeating: impl FnMut(&mut Self, &CommandOutcome) -> bool,
    ) -> Result<CommandOutcome> {
        let start = Instant::now();
        loop {
            self.supervise()?;
            let is_last = start.elapsed() > RETRY_PERIOD;
            let outcome = self.run(host, line)?;
            if outcome.is_success() || is_last || !is_worth_repeating(self, &outcome) {
                return Ok(outcome);
            }
            thread::sleep(RETRY_INTERVAL);
        }
    }

    /// Repeats a command for a while as long as it says that it may work later.
    pub fn persist(&mut self, host: HostId, line: &str) -> Result<CommandOutcome> {
        self.repeat_while(host, line, |_, outcome| outcome.is_temporary())
    }

    /// Like [`persist`](Self::persist), for a command that must succeed.
    pub fn insist(&mut self, host: HostId, line: &str) -> Result<CommandOutcome> {
        self.persist(host, line)?.success()
    }

    /// Like [`insist`](Self::insist), on a random host whose node is up.
    pub fn insist_anywhere(&mut self, line: &str) -> Result<CommandOutcome> {
        let host = self.any_host()?;
        self.insist(host, line)
    }

    /// Sometimes starts a command, and at a random moment either kills it, or crashes and restarts
    /// one of `victims`. The caller then repeats the command. Returns whether it was started.
    pub fn maybe_interrupt(
        &mut self,
        host: HostId,
        line: &str,
        victims: &[HostId],
    ) -> Result<bool> {
        if !self.chance(INTERRUPTED) {
            return Ok(false);
        }
        // Commands take from milliseconds to seconds, so each order of magnitude is equally likely.
        let delay = Duration::from_secs_f64(10_f64.powf(self.random.random_range(-2.0..0.3)));
        let crashes_node = self.chance(0.5) && !victims.is_empty();
        let victim = crashes_node.then(|| self.choose(victims.to_vec())).transpose()?;
        let running = self.begin(host, line)?;
        running.ends_within(delay)?;
        let outcome = match victim {
            Some(victim) => {
                self.crash_and_restart(victim)?;
                running.finish()?
            }
            None => running.kill()?,
        };
        self.note(format_args!("interrupted within {delay:.0?}: {outcome}"));
        Ok(true)
    }

    pub fn crash_and_restart(&mut self, host: HostId) -> Result<()> {
        self.expects_outage |= !self.can_spare(host);
        self.kill(&[host])?;
        self.start(host)
    }
}
