//! Named locks, whose leases expire unless they are renewed.

use std::collections::BTreeMap;

use raft::{Application, At, LogTime, MemoryMachine};
use serde::{Deserialize, Serialize};

/// The locks that are held.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Locks(BTreeMap<String, Lease>);

/// The right to a lock.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Lease {
    /// Rises with each holder. A protected resource rejects tokens below the highest it has seen.
    pub token: u64,
    /// Its beginning, in microseconds of log time.
    pub since: u64,
    /// Its end, likewise.
    pub until: u64,
}

/// A change of the locks. Only the timer proposes `Expire`.
#[derive(Debug, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Command {
    Acquire { lock: String, millis: u32 },
    Renew { lock: String, token: u64, millis: u32 },
    Release { lock: String, token: u64 },
    Expire,
}

/// What a command has done.
#[derive(Debug, Serialize, Deserialize)]
pub enum Reply {
    /// This lock is held.
    Granted(String, Lease),
    /// These locks are free.
    Freed(Vec<String>),
    /// Another holder has the lock, or the lease has ended.
    Refused,
}

impl Application for Locks {
    type Command = Command;
    type Reply = Reply;
    type Query = String;
    type Answer = Option<Lease>;
}

impl MemoryMachine for Locks {
    fn apply(&mut self, at: At, command: Command) -> Reply {
        let now = at.time.0;
        let holder = |lock: &String| self.query_at(lock.clone(), at.time);
        let (lock, lease, millis) = match command {
            Command::Acquire { lock, millis } if holder(&lock).is_none() => {
                (lock, Lease { token: at.revision(), since: now, until: now }, millis)
            }
            Command::Renew { lock, token, millis } => match holder(&lock) {
                Some(lease) if lease.token == token => (lock, lease, millis),
                _ => return Reply::Refused,
            },
            Command::Release { lock, token }
                if holder(&lock).is_some_and(|it| it.token == token) =>
            {
                self.0.remove(&lock);
                return Reply::Freed(vec![lock]);
            }
            Command::Expire => {
                let expired = self.0.extract_if(.., |_, lease| lease.until <= now);
                return Reply::Freed(expired.map(|(lock, _)| lock).collect());
            }
            Command::Acquire { .. } | Command::Release { .. } => return Reply::Refused,
        };
        let lease = Lease { until: lease.until.max(now + u64::from(millis) * 1_000), ..lease };
        self.0.insert(lock.clone(), lease.clone());
        Reply::Granted(lock, lease)
    }

    fn query(&self, lock: String) -> Option<Lease> {
        self.0.get(&lock).cloned()
    }

    /// A lease ends at its time, even if the timer's command comes a moment later.
    fn query_at(&self, lock: String, now: LogTime) -> Option<Lease> {
        self.query(lock).filter(|lease| now.0 < lease.until)
    }

    fn next_timer(&self) -> Option<(LogTime, Command)> {
        let first = self.0.values().map(|lease| lease.until).min()?;
        Some((LogTime(first), Command::Expire))
    }
}
