//! A server's view of itself and its peers, for people and for clients. Must never change anything.

use std::sync::Arc;

use messages::{LogIndex, LogTime, NodeId, Term};
pub use states::quorum::more_failures;
use states::{Replica, Role, State, Time};

use super::Server;
use crate::group::api::{Filled, PeerStatus, Snapshot, Status, Usage};
use crate::group::apply::sessions::Sessions;
use crate::machine::StateMachine;

/// The leader and the node's own role, as one node sees them. Changes are logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// The node's own role.
    pub role: Role,
    /// The node's term.
    pub term: Term,
    /// The leader of that term, if known.
    pub leader: Option<NodeId>,
}

/// Number of things that wait inside a server, counted anew for each call. Used to check that a
/// server stays within its limits, and that nothing waits when no client asks anything.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// Batches of clients and other nodes that wait for a reply.
    pub requests: usize,
    /// Size of these batches in bytes, as it counts towards the limit.
    pub request_bytes: usize,
    /// Those of them that only ask for a read index.
    pub questions: usize,
    /// Batches in the log that are not applied yet.
    pub proposals: usize,
    /// Batches of reads that wait until the log is applied.
    pub reads: usize,
    /// Batches of reads that wait for a no-op entry.
    pub held: usize,
    /// Copies sent to a leader that may still be answered.
    pub copies: usize,
    /// Long replies under way to other nodes.
    pub answers: usize,
}

impl<M: StateMachine> Server<M> {
    /// Returns the time of the last turn.
    pub(crate) fn now(&self) -> Time {
        self.now
    }

    /// Returns the leader's log time, as far as this node knows it.
    pub(crate) fn present_log_time(&self) -> Option<LogTime> {
        self.log_time.or_else(|| self.raft.replica.heard_log_time(self.now))
    }

    /// Returns what all states share: term, vote and log.
    pub fn replica(&self) -> &Replica {
        &self.raft.replica
    }

    /// Returns the last index that is applied completely. The next entry may be applied in part.
    pub fn applied(&self) -> LogIndex {
        self.applier.applied()
    }

    /// Returns whether the entry after `applied` was begun, even if only its time was applied.
    pub fn is_within_entry(&self) -> bool {
        self.applier.is_within_entry()
    }

    /// Returns the state machine, to compare replicas.
    pub fn machine(&self) -> &M {
        self.applier.machine()
    }

    /// Returns the sessions of all clients, to compare replicas.
    pub fn sessions(&self) -> &Sessions {
        self.applier.sessions()
    }

    /// Returns the state object between two inputs.
    pub fn state(&self) -> &State {
        self.raft.state()
    }

    /// Returns the number of requests that wait.
    pub fn waiting(&self) -> usize {
        self.requests.pending.count()
    }

    /// Returns whether the rules get the messages of a node.
    pub fn listens_to(&self, node: NodeId) -> bool {
        self.health.handshake.admits(node)
    }

    /// Returns the leader as this server sees it.
    pub fn leadership(&self) -> Leadership {
        let (state, replica) = (self.state(), self.replica());
        Leadership { role: state.role(), term: replica.term(), leader: state.leader(replica) }
    }

    /// Returns the server's view of itself and its peers. The node adds what only it knows: refused
    /// frames, and what must be observed over time.
    pub fn status(&self) -> Status {
        let (state, replica) = (self.state(), self.replica());
        let log = replica.log();
        let peer_status = |id: NodeId| PeerStatus {
            id,
            matched: state.matched(id),
            heard_ago: self.peers.heard(id).map(|heard| (self.now - heard).0),
            level: state.level_of(id),
            boot: self.peers.incarnation(id).max(self.health.handshake.remembered(id)),
            frames: self.peers.frames(id),
            replicates: self.is_healthy(id),
            clock_ahead: state.clock_ahead(id),
            snapshot: self.snapshots.sending.progress(id),
        };
        let members = replica.membership();
        Status {
            id: replica.id,
            role: state.role(),
            term: replica.term(),
            leader: state.leader(replica),
            forgetful: replica.is_recovering(),
            commit_index: replica.commit_index(),
            applied_index: self.applied(),
            last: log.last(),
            durable: log.durable(),
            log_base: log.base(),
            log_bytes: log.bytes(),
            space: replica.space(),
            snapshot: self.snapshot(),
            replicates: self.is_healthy(replica.id),
            survives: None,
            peers: members.followers(replica.id).map(peer_status).collect(),
            membership: Arc::clone(members),
            refused_frames: 0,
            usage: self.usage(),
            wrong_clocks: replica.wrong_clocks().to_vec(),
            level: self.applier.level(),
            troubles: Arc::default(),
        }
    }

    /// Returns the use of everything whose amount is limited.
    fn usage(&self) -> Usage {
        let filled = |used: usize, limit: usize| Filled { used: used as u64, limit: limit as u64 };
        let (replica, sessions) = (self.replica(), self.sessions());
        let (rules, log, limits) = (&replica.config, replica.log(), self.settings.sessions);
        let in_flight = |peer| self.state().in_flight(peer).map(|(_, bytes)| bytes);
        let in_flight = replica.membership().followers(replica.id).filter_map(in_flight).max();
        let uncommitted = self.state().unsettled_bytes().unwrap_or(0);
        Usage {
            since_snapshot: Filled {
                used: self.applier.logged(),
                limit: self.snapshots.own.due_after(),
            },
            log: filled(
                log.bytes(),
                rules.pinned_bytes.min(self.settings.resident_bytes.saturating_mul(2)),
            ),
            log_entries: log.last().index.0 - log.last_evicted().index.0,
            sessions: filled(sessions.len(), limits.sessions),
            answers: filled(sessions.answer_bytes(), limits.bytes),
            waiting: filled(self.requests.pending.bytes(), self.settings.waiting_bytes),
            uncommitted: filled(uncommitted, rules.uncommitted_bytes),
            in_flight: filled(in_flight.unwrap_or(0), rules.window_bytes),
        }
    }

    /// Returns the newest snapshot in place.
    pub fn snapshot(&self) -> Option<Snapshot> {
        let (meta, bytes) = self.snapshots.own.newest()?;
        Some(Snapshot { position: meta.position, bytes: *bytes })
    }

    /// Returns the number of requests, copies and replies that wait in the server.
    pub fn load(&self) -> Load {
        let (requests, request_bytes) = self.requests.pending.load();
        let (proposals, reads) = self.applier.waiting();
        let (held, copies) = (self.requests.no_ops.held().len(), self.requests.forwarded.count());
        let (answers, questions) =
            (self.requests.long_replies.count(), self.requests.questions.count());
        Load { requests, request_bytes, questions, proposals, reads, held, copies, answers }
    }
}
