//! Admin requests of an embedded application to its leader. Nobody is there to repeat or interrupt
//! them, so they outlast an election, and give up by themselves. All of it blocks.

use std::thread;
use std::time::{Duration, Instant};

use console::exit::{self, Failure};

use crate::client::members::Plan;
use crate::protocol::status::ClusterStatus;
use crate::server::node::Admin;

/// Maximum time without a leader that accepts an admin request, without an answer of a new member,
/// or in which something else keeps it from voting.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum time in which a new member answers but gets no further, as while it imports a snapshot.
const STALL_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Admin {
    /// Calls `act` with the leader's status, and again while that fails for a passing reason and
    /// without an effect.
    pub fn at_leader<T>(
        &self,
        act: impl Fn(&ClusterStatus) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let begun = Instant::now();
        loop {
            match self.leader().and_then(|status| act(&status)) {
                Err(failure)
                    if failure.code() == exit::UNAVAILABLE
                        && begun.elapsed() < TIMEOUT
                        && !self.mailbox.is_stopping() =>
                {
                    thread::sleep(POLL_INTERVAL);
                }
                result => return result,
            }
        }
    }

    /// Orders the change that `plan` returns, if any, and waits until it is complete.
    pub fn change_members(
        &self,
        plan: impl Fn(&ClusterStatus) -> Result<Option<Plan>, Failure>,
    ) -> Result<(), Failure> {
        let ordered = self.at_leader(|status| {
            let Some(plan) = plan(status)? else { return Ok(None) };
            self.settings.dialer.administer(status, plan.command()).map(|_| Some(plan))
        })?;
        let Some(plan) = ordered else { return Ok(()) };
        let (mut heard, mut advanced, mut furthest) = (Instant::now(), Instant::now(), None);
        let mut problem = None;
        while heard.elapsed() < TIMEOUT
            && advanced.elapsed() < STALL_TIMEOUT
            && !self.mailbox.is_stopping()
        {
            if let Ok(status) = self.leader() {
                if plan.is_done(&status)? {
                    return Ok(());
                }
                let new = plan.new_voter(&status).filter(|it| it.role.as_deref() != Some("silent"));
                let progress = new.map(|it| (it.matched, it.snapshot.map(|sent| sent.bytes)));
                problem = plan.promotion_problem(&status);
                if progress.is_some() && problem.is_none() {
                    heard = Instant::now();
                }
                if progress > furthest {
                    (advanced, furthest) = (heard, progress);
                }
            }
            thread::sleep(POLL_INTERVAL);
        }
        let text = "the change was ordered but is not complete, and may still happen; see `raft member list`";
        Err(Failure::new(exit::UNAVAILABLE, problem.as_deref().unwrap_or(text)))
    }

    /// Returns the status of the leader.
    pub fn leader(&self) -> Result<ClusterStatus, Failure> {
        self.settings.dialer.find_leader(self.leader_search())
    }
}
