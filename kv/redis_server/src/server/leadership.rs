//! What the server knows about the leader, and how clients wait for one or are refused without one.

use std::time::Duration;

use servers::group::api::{Outcome, Status};
use states::{Micros, Time};
use tokio::time::Instant;

use super::RedisServer;

/// How long a request for the leader's address waits for an election. Most elections take
/// milliseconds, while a client that finds no leader fails its command or sleeps for a second.
const ELECTION_WAIT: Duration = Duration::from_millis(500);

impl RedisServer {
    /// Returns the refusal for a client whose last request failed at `gave_up`. Returns `None` if a
    /// leader has been known since then, or if a reachable majority may soon elect one.
    pub(crate) fn no_leader_refusal(
        &self,
        gave_up: Time,
        status: impl FnOnce() -> Status,
    ) -> Option<Outcome> {
        let since = self.leaderless_since.get().filter(|since| gave_up >= *since)?;
        let mut peers = status().peers;
        peers.retain(|peer| self.kind_of(peer.id).can_vote());
        let own = usize::from(self.kind().can_vote());
        // The count includes this node, so it is at least one, also on a node that does not vote.
        let (heard, members) =
            ((own + self.reachable_peers(&peers).count()).max(1), own + peers.len());
        let Micros(waited) = (self.settings.clock)() - since;
        (2 * heard <= members).then_some(Outcome::NoLeader { waited, heard, members })
    }

    pub(crate) fn is_leader_known(&self) -> bool {
        self.leaderless_since.get().is_none()
    }

    /// Records whether the leader is another node.
    pub fn set_replica(&self, is_replica: bool) {
        self.is_replica.set(is_replica);
    }

    /// Records whether a leader is known.
    pub fn set_leader_known(&self, led: bool) {
        let since = self.leaderless_since.get().unwrap_or_else(self.settings.clock);
        self.leaderless_since.set((!led).then_some(since));
        if led {
            self.election_wait_deadline.set(None);
            self.leader_elected.notify_waiters();
        }
    }

    /// Waits briefly for an election if there is no leader to send clients to.
    pub(crate) async fn await_election(&self, status: impl Fn() -> Status) {
        let until =
            self.election_wait_deadline.get().unwrap_or_else(|| Instant::now() + ELECTION_WAIT);
        let mut presence = self.presence.clone();
        while self.topology(&status()).master().is_none() {
            self.election_wait_deadline.set(Some(until));
            tokio::select! {
                () = self.leader_elected.notified() => {}
                Ok(()) = presence.changed() => {}
                () = tokio::time::sleep_until(until) => return,
            }
        }
        self.election_wait_deadline.set(None);
    }
}
