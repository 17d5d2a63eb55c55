//! The situations in which checks begin. Each can follow on any other, so a check that fails does
//! not make the next one fail, unless the node has lost what was committed.

use std::time::Duration;

use super::kit::{A, Answers, B, Kit, TIMEOUT, Wrong, wrong};
use super::log::{Position, at};
use super::words::{append, heartbeat, heartbeat_reply, matched};

/// For how long a node hears a leader after its last message, with some time to spare.
const SILENCE: Duration = Duration::from_millis(600);

/// Maximum time until a node has started.
pub const START: Duration = Duration::from_secs(20);

/// What a check knows when A leads.
#[derive(Clone, Copy, Debug)]
pub struct Scene {
    /// The term that A leads.
    pub term: u64,
    /// The last committed position. The entries that the check named are behind it.
    pub committed: Position,
    base: u64,
}

impl Scene {
    /// Returns the position of the n-th entry behind what is committed; `term` as the check named
    /// it.
    pub fn entry(&self, n: u64, term: u64) -> Position {
        at(self.committed.index + n, self.base + term)
    }
}

impl Kit {
    /// Waits until both played members have a stream with the node.
    pub fn connect(&mut self) -> Result<(), Wrong> {
        let both = |kit: &mut Kit| kit.played.iter().all(|it| it.line.is_some()).then_some(());
        match self.wait(TIMEOUT * 2, both) {
            Some(()) => Ok(()),
            None => wrong("a stream between the node and each member", "there is none"),
        }
    }

    /// Kills the node, starts it again, and waits until it is back.
    pub fn restart(&mut self) -> Result<(), Wrong> {
        let process = self.process.as_mut().expect("only some checks restart the node");
        process.kill();
        let gone = |kit: &mut Kit| kit.played.iter().all(|it| it.line.is_none()).then_some(());
        if self.wait(TIMEOUT, gone).is_none() {
            return wrong("a node that is dead after a kill", "its streams are still open");
        }
        if let Err(why) = self.process.as_mut().expect("it is there").start() {
            return wrong("a node that starts again", why);
        }
        self.played.iter_mut().for_each(|it| it.inbox.clear());
        match self.wait(START, |kit| kit.played.iter().all(|it| it.line.is_some()).then_some(())) {
            Some(()) => Ok(()),
            None => wrong("a node that starts again", format!("no streams within {START:?}")),
        }
    }

    /// Lets A lead a new term. The node gets the log that the check wants: what is committed, and
    /// behind it an entry for each of `terms`. They are small numbers, counted from the last term.
    pub fn follow(&mut self, terms: &[u64]) -> Result<Scene, Wrong> {
        self.connect()?;
        let status = self.status()?;
        let base = self.term.max(status.term);
        self.term = base + 10;
        let mut log = self.played[B].log.clone();
        log.cut(status.commit);
        let committed = log.last();
        let terms: Vec<u64> = terms.iter().map(|term| base + term).collect();
        // These terms are new, so whatever the node has there is replaced.
        self.send(A, self.term, append(committed, &terms, 0));
        terms.iter().for_each(|term| log.push(*term));
        self.expect(A, self.term, matched(log.last().index))?;
        self.confirmed = self.term;
        self.played.iter_mut().for_each(|it| it.log = log.clone());
        Ok(Scene { term: self.term, committed, base })
    }

    /// Sees to it that the node hears no leader, so that it may vote. Returns its term.
    pub fn leaderless(&mut self) -> Result<u64, Wrong> {
        // In a new term there is no leader yet. A reply tells the node of it, as replies are not
        // refused.
        let term = self.term + 1;
        self.send(A, term, heartbeat_reply(0));
        for _ in 0..20 {
            let status = self.status()?;
            if status.term == term {
                self.term = term;
                return Ok(term);
            }
            self.pause(Duration::from_millis(5));
        }
        // This node breaks that rule, which has a check of its own. Silence does it, too.
        self.pause(SILENCE);
        Ok(self.status()?.term)
    }

    /// Sends a heartbeat of A, and waits for the answer: then the node has also taken what A sent
    /// before.
    pub fn beat(&mut self, term: u64, round: u64, commit: u64) -> Result<(), Wrong> {
        self.send(A, term, heartbeat(round, commit));
        self.expect(A, term, heartbeat_reply(round))
    }

    /// Lets the node lead, with A and B as good followers. Returns its term when it has committed
    /// its log.
    pub fn let_it_lead(&mut self) -> Result<u64, Wrong> {
        self.connect()?;
        self.played.iter_mut().for_each(|it| it.answers = Answers::ALL);
        let leads = "role leader, and everything committed";
        let status = self
            .status_with(leads, |it| it.role == "leader" && it.commit == it.last && it.last > 0)?;
        self.term = self.term.max(status.term);
        Ok(status.term)
    }
}
