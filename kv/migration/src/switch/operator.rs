//! Interaction with the person who runs the switch: prompts, and Ctrl-C, which must never leave a
//! fence in place.

use std::io::{self, IsTerminal, Write};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use console::exit::{self, Failure};
use console::signals::{self, Hangup, Stop};

/// Time between two checks for a signal.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub struct Operator {
    stop: Stop,
    /// Whether `--yes` was given.
    pub assumes_yes: bool,
}

impl Operator {
    /// Installs the signal handlers. Fails if confirmation will be needed, but there is no
    /// terminal.
    pub fn new(assumes_yes: bool) -> anyhow::Result<Operator> {
        if !assumes_yes && !io::stdin().is_terminal() {
            let text = "a switch changes the old server, and there is no terminal for \
                 confirmation; use --yes, or --compare to change nothing";
            bail!(Failure::new(exit::USAGE, text));
        }
        Ok(Operator { stop: signals::take_over(Hangup::Stop)?, assumes_yes })
    }

    /// Fails if a stop signal has been received.
    pub fn check_interrupt(&self) -> anyhow::Result<()> {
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
            self.check_interrupt()?;
            if !matches!(received, Err(RecvTimeoutError::Timeout)) {
                return Ok(Some(received?));
            }
        }
        Ok(None)
    }

    /// Asks a question, and returns whether the answer is yes.
    pub fn ask(&self, question: &str) -> anyhow::Result<bool> {
        write!(io::stderr(), "{question} [y/N] ").context("cannot prompt for confirmation")?;
        let (sender, receiver) = mpsc::channel();
        thread::spawn(move || sender.send(io::stdin().lines().next()));
        let answer = self.wait_for(&receiver, None)?.flatten().and_then(Result::ok);
        Ok(answer.is_some_and(|line| ["y", "yes"].contains(&&*line.trim().to_lowercase())))
    }

    /// Fails unless the user agrees.
    pub fn confirm(&self, question: &str) -> anyhow::Result<()> {
        if !self.assumes_yes && !self.ask(question)? {
            bail!("the answer was not yes");
        }
        Ok(())
    }
}
