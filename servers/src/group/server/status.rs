//! Read-only accessors for a server's state, used for status reports, clients and tests. Nothing
//! here may modify the server.

use std::sync::Arc;

use messages::{LogIndex, LogTime, NodeId, Term};
use states::{Replica, Role, State, Time};

use super::Server;
use crate::group::api::{Filled, PeerStatus, Snapshot, Status, Usage};
use crate::group::apply::sessions::Sessions;
use crate::machine::StateMachine;

/// A node's own role and term, and the leader that it knows of. The node logs each change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// The node's own role.
    pub role: Role,
    /// The node's term.
    pub term: Term,
    /// The leader of the node's current term, if known.
    pub leader: Option<NodeId>,
}

/// The lengths of a server's internal queues, recounted on each call of `Server::queue_lengths`.
/// Used to check that a server stays within its limits, and that its queues drain when clients are
/// idle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueueLengths {
    /// Number of request batches, from clients or forwarded by other nodes, that await a reply.
    pub requests: usize,
    /// Total size of the batches that await a reply, in bytes, as counted towards their limit.
    pub request_bytes: usize,
    /// Number of outstanding requests to the leader for a read index. They are included in
    /// `requests`.
    pub read_index_requests: usize,
    /// Number of batches that were appended to the log but are not applied yet.
    pub proposals: usize,
    /// Number of read batches that wait for the log to be applied up to their read index.
    pub reads: usize,
    /// Number of read batches that wait for a no-op entry to advance the log's clock.
    pub reads_awaiting_no_op: usize,
    /// Number of copies of batches that were forwarded to a leader and may still be answered. A
    /// batch can have several, since it is forwarded again after a change of leader.
    pub forwarded_batches: usize,
    /// Number of replies that are being sent to other nodes in parts, because they did not fit into
    /// one frame or into the transport's queue.
    pub multipart_replies: usize,
}

impl<M: StateMachine> Server<M> {
    /// Returns the monotonic time of the server's latest event loop iteration.
    pub(crate) fn now(&self) -> Time {
        self.now
    }

    /// Returns the current log time (the replicated clock): this node's own on the leader,
    /// otherwise an estimate from what a leader last sent. `None` if no leader has sent any since
    /// this node started.
    pub(crate) fn current_log_time(&self) -> Option<LogTime> {
        self.leader_log_time.or_else(|| self.raft.replica.estimate_log_time(self.now))
    }

    /// Returns the Raft state that is common to all roles: term, vote and log.
    pub fn replica(&self) -> &Replica {
        &self.raft.replica
    }

    /// Returns the index of the last entry that is completely applied. The next entry may be partly
    /// applied.
    pub fn applied(&self) -> LogIndex {
        self.applier.applied()
    }

    /// Returns the state machine, for example to compare it with those of other replicas.
    pub fn machine(&self) -> &M {
        self.applier.machine()
    }

    /// Returns the table of client sessions, for example to compare it with those of other
    /// replicas.
    pub fn sessions(&self) -> &Sessions {
        self.applier.sessions()
    }

    /// Returns the role-specific Raft state (follower, candidate, leader and so on). Only valid
    /// between two inputs.
    pub fn state(&self) -> &State {
        self.raft.state()
    }

    /// Returns the number of request batches that await a reply.
    pub fn pending_request_count(&self) -> usize {
        self.requests.pending.count()
    }

    /// Returns whether messages from `node` are passed to the Raft core, which the handshake
    /// between the two nodes decides.
    pub fn accepts_messages_from(&self, node: NodeId) -> bool {
        self.health.handshake.admits(node)
    }

    /// Returns this node's role and term, and the leader that it knows of.
    pub fn leadership(&self) -> Leadership {
        let (state, replica) = (self.state(), self.replica());
        Leadership { role: state.role(), term: replica.term(), leader: state.leader(replica) }
    }

    /// Returns the server's view of itself and its peers. `refused_frames`, `survives` and
    /// `troubles` are left empty: the node that drives the server fills them in, since they come
    /// from the transport or from observation over time.
    pub fn status(&self) -> Status {
        let (state, replica) = (self.state(), self.replica());
        let log = replica.log();
        let peer_status = |id: NodeId| PeerStatus {
            id,
            matched: state.match_index(id),
            heard_ago: self.peers.last_heard_at(id).map(|heard| (self.now - heard).0),
            level: state.max_supported_level(id),
            boot: self.peers.incarnation(id).max(self.health.handshake.known_incarnation(id)),
            frames: self.peers.frame_count(id),
            replicates: self.members().is_healthy(id),
            clock_ahead: state.wall_clock_offset_micros(id),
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
            durable: log.durable_index(),
            log_base: log.base(),
            log_bytes: log.in_memory_bytes(),
            space: replica.disk_space(),
            snapshot: self.snapshot(),
            replicates: self.members().is_healthy(replica.id),
            survives: None,
            peers: members.followers(replica.id).map(peer_status).collect(),
            membership: Arc::clone(members),
            refused_frames: 0,
            usage: self.usage(),
            wrong_clocks: replica.wrong_clocks().to_vec(),
            level: self.applier.level(),
            upgrade: self.admin.upgrade.pending(self.view()),
            troubles: Arc::default(),
        }
    }

    /// Returns the current use of each resource that has a limit.
    fn usage(&self) -> Usage {
        let filled = |used: usize, limit: usize| Filled { used: used as u64, limit: limit as u64 };
        let (replica, sessions) = (self.replica(), self.sessions());
        let (rules, log, limits) = (&replica.config, replica.log(), self.settings.sessions);
        let in_flight =
            |peer| self.state().in_flight_appends_and_bytes(peer).map(|(_, bytes)| bytes);
        let in_flight = replica.membership().followers(replica.id).filter_map(in_flight).max();
        let uncommitted = self.state().uncommitted_or_unsynced_bytes().unwrap_or(0);
        Usage {
            since_snapshot: Filled {
                used: self.applier.bytes_since_snapshot(),
                limit: self.snapshots.local.threshold_bytes(),
            },
            log: filled(
                log.in_memory_bytes(),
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

    /// Returns the latest complete snapshot on this node's disk.
    pub fn snapshot(&self) -> Option<Snapshot> {
        self.snapshots.newest()
    }

    /// Counts the requests, forwarded batches and replies that are queued in the server.
    pub fn queue_lengths(&self) -> QueueLengths {
        let (requests, request_bytes) = self.requests.pending.recount();
        let (proposals, reads) = self.applier.waiting();
        let (reads_awaiting_no_op, forwarded_batches) =
            (self.requests.no_ops.held().len(), self.requests.forwarded.count());
        let (multipart_replies, read_index_requests) =
            (self.requests.long_replies.count(), self.requests.read_index_requests.count());
        QueueLengths {
            requests,
            request_bytes,
            read_index_requests,
            proposals,
            reads,
            reads_awaiting_no_op,
            forwarded_batches,
            multipart_replies,
        }
    }
}
