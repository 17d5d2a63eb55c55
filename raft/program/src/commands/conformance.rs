//! `raft conformance`: checks a node of any language against `languages/raft.proto`, and prints a
//! row for each rule. With `--start` it must never leave the node running.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::os::unix::process::CommandExt;
use std::process::{self, Child, Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

use anyhow::Context;
use console::exit::{self, Failure};
use console::signals::{self, Hangup};
use console::{print, text};
use grpc::conformance::kit::Process;
use grpc::conformance::{self, Outcome, Row, Unreachable};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process_group, waitid};
use serde_json::{Value, json};

use crate::options;

/// Runs the subcommand.
pub fn conformance(options: options::Conformance) -> anyhow::Result<()> {
    let options::Conformance { node, output, start } = options;
    let process = start.map(NodeProcess::new).transpose()?;
    let process = process.map(|process| Box::new(process) as Box<dyn Process>);
    let mut rows = Vec::new();
    let result = conformance::check(&node, process, |row| {
        if output == "table" {
            print::line(format_row(row))?;
        }
        rows.push(row.clone());
        Ok(())
    });
    let passed = result.map_err(|error| match error.downcast_ref::<Unreachable>() {
        Some(unreachable) => Failure::new(exit::UNAVAILABLE, unreachable.to_string()).into(),
        None => error,
    })?;
    if output == "json" {
        let rules: Vec<Value> = rows.iter().map(row_to_json).collect();
        print::line(json!({ "node": node, "passed": passed, "rules": rules }))?;
    } else {
        let count = |is: fn(&Outcome) -> bool| rows.iter().filter(|row| is(&row.outcome)).count();
        let kept = count(|it| matches!(it, Outcome::Passed));
        let broken = count(|it| matches!(it, Outcome::Failed(..)));
        let open = rows.len() - kept - broken;
        print::line(format_args!("\n{kept} rules passed, {broken} failed, {open} not checked"))?;
    }
    if passed { Ok(()) } else { Err(Failure::quiet(exit::FAILED).into()) }
}

fn format_row(Row { rule, line, outcome }: &Row) -> String {
    let place = format!("{rule} (raft.proto:{line})");
    match outcome {
        Outcome::Passed => format!("ok           {place}"),
        Outcome::NotChecked(why) => format!("not checked  {place}: {why}"),
        Outcome::Failed(wrong, exchanged) => {
            let mut text = format!("FAILED       {place}");
            let (expected, came) = (text::plain(&wrong.expected), text::plain(&wrong.came));
            text.push_str(&format!("\n  expected   {expected}\n  received   {came}"));
            for (place, message) in exchanged.iter().enumerate() {
                let title = if place == 0 { "messages" } else { "" };
                text.push_str(&format!("\n  {title:9}  {}", text::plain(message)));
            }
            text
        }
    }
}

fn row_to_json(Row { rule, line, outcome }: &Row) -> Value {
    let mut object = json!({ "rule": rule, "line": line });
    match outcome {
        Outcome::Passed => object["result"] = "ok".into(),
        Outcome::NotChecked(why) => {
            object["result"] = "not checked".into();
            object["why"] = (*why).into();
        }
        Outcome::Failed(wrong, exchanged) => {
            object["result"] = "failed".into();
            object["expected"] = wrong.expected.clone().into();
            object["came"] = wrong.came.clone().into();
            object["messages"] = exchanged.clone().into();
        }
    }
    object
}

/// The node process that `--start` runs, together with all its child processes.
struct NodeProcess {
    command: String,
    running: SharedChild,
    /// A temporary file that collects the node's standard error.
    stderr: File,
}

type SharedChild = Arc<Mutex<Option<Child>>>;

/// Maximum number of bytes to read from the end of the node's standard error.
const STDERR_TAIL_BYTES: u64 = 4096;

impl NodeProcess {
    /// Prepares to start the node. Installs a signal handler that kills it on Ctrl-C, which would
    /// not reach its separate process group.
    fn new(command: String) -> anyhow::Result<NodeProcess> {
        let running = SharedChild::default();
        let mut stop =
            signals::take_over(Hangup::Stop).context("cannot install signal handlers")?;
        let runtime = tokio::runtime::Builder::new_current_thread().build()?;
        let ended = running.clone();
        thread::spawn(move || {
            runtime.block_on(stop.requested());
            // Hold the lock until exit, so that no other node is started meanwhile.
            let mut running = ended.lock().unwrap_or_else(PoisonError::into_inner);
            kill_and_reap(&mut running);
            process::exit(130);
        });
        Ok(NodeProcess { command, running, stderr: tempfile::tempfile()? })
    }
}

impl Process for NodeProcess {
    fn kill(&mut self) {
        kill_and_reap(&mut self.running.lock().unwrap_or_else(PoisonError::into_inner));
    }

    fn start(&mut self) -> Result<(), String> {
        let mut running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        let mut command = Command::new("sh");
        command.args(["-c", &self.command]).process_group(0);
        let stderr = self.stderr.try_clone().map_err(|error| error.to_string())?;
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(stderr);
        *running = Some(command.spawn().map_err(|error| format!("cannot start sh: {error}"))?);
        Ok(())
    }

    fn ended(&mut self) -> Option<String> {
        let running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        // `NOWAIT` leaves the process unreaped, so that its process group id cannot be reused.
        let wait_options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        let status =
            waitid(WaitId::Pid(Pid::from_child(running.as_ref()?)), wait_options).ok()??;
        let how = match status.exit_status() {
            Some(code) => format!("exit {code}"),
            None => format!("signal {}", status.terminating_signal().unwrap_or_default()),
        };
        let mut stderr = Vec::new();
        let end = self.stderr.metadata().map_or(0, |file| file.len());
        let read = self.stderr.seek(SeekFrom::Start(end.saturating_sub(STDERR_TAIL_BYTES)));
        let _ = read.and_then(|_| self.stderr.read_to_end(&mut stderr));
        let stderr = String::from_utf8_lossy(&stderr);
        let last = stderr.lines().rfind(|line| !line.trim().is_empty()).unwrap_or("no output");
        Some(format!("the --start command exited ({how}): {last}"))
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        self.kill();
    }
}

fn kill_and_reap(running: &mut Option<Child>) {
    if let Some(mut child) = running.take() {
        // The process may have exited already, but its group id cannot be reused until it is
        // reaped.
        let _ = kill_process_group(Pid::from_child(&child), Signal::KILL);
        let _ = child.wait();
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;

    #[test]
    fn a_command_that_ends_at_once_says_why() {
        let command = "echo 'no such module' >&2; exit 3".to_owned();
        let stderr = tempfile::tempfile().expect("a file");
        let mut started = NodeProcess { command, running: SharedChild::default(), stderr };
        assert_eq!(started.ended(), None);
        started.start().expect("it starts");
        let begin = Instant::now();
        let why = loop {
            match started.ended() {
                Some(why) => break why,
                None if begin.elapsed() > Duration::from_secs(10) => panic!("it still runs"),
                None => thread::sleep(Duration::from_millis(5)),
            }
        };
        assert_eq!(why, "the --start command exited (exit 3): no such module");
    }
}
