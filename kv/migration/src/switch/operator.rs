//! The person who switches: questions, and Ctrl-C, which must never leave a fence standing.

use std::io::{self, IsTerminal, Write};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use console::exit::{self, Failure};
use console::signals::{self, Hangup, Stop};

/// Time between two checks for a signal.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub struct User {
    stop: Stop,
    /// Whether `--yes` was given.
    pub agrees: bool,
}

impl User {
    /// Takes over the signals. Fails if there will be a question that nobody can answer.
    pub fn new(agrees: bool) -> anyhow::Result<User> {
        if !agrees && !io::stdin().is_terminal() {
            let text = "a switch changes the old server, and there is no terminal for \
                 confirmation; use --yes, or --compare to change nothing";
            bail!(Failure::new(exit::USAGE, text));
        }
        Ok(User { stop: signals::take_over(Hangup::Stop)?, agrees })
    }

    /// Fails after a signal.
    pub fn goes_on(&self) -> anyhow::Result<()> {
        if self.stop.is_requested() {
            bail!("interrupted");
        }
        Ok(())
    }

    /// Waits for a message; `None` if there is none in time. Fails after a signal.
    pub fn wait_for<T>(
        &self,
        from: &Receiver<T>,
        until: Option<Instant>,
    ) -> anyhow::Result<Option<T>> {
        while until.is_none_or(|until| Instant::now() < until) {
            let received = from.recv_timeout(POLL_INTERVAL);
            self.goes_on()?;
            if !matches!(received, Err(RecvTimeoutError::Timeout)) {
                return Ok(Some(received?));
            }
        }
        Ok(None)
    }

    /// Returns whether the answer is yes.
    pub fn ask(&self, question: &str) -> anyhow::Result<bool> {
        write!(io::stderr(), "{question} [y/N] ").context("cannot prompt for confirmation")?;
        let (sender, receiver) = mpsc::channel();
        thread::spawn(move || sender.send(io::stdin().lines().next()));
        let answer = self.wait_for(&receiver, None)?.flatten().and_then(Result::ok);
        Ok(answer.is_some_and(|line| ["y", "yes"].contains(&&*line.trim().to_lowercase())))
    }

    /// Fails unless the user agrees.
    pub fn confirm(&self, question: &str) -> anyhow::Result<()> {
        if !self.agrees && !self.ask(question)? {
            bail!("the answer was not yes");
        }
        Ok(())
    }
}
