//! The Raft core of one node, as the server drives it: the current role together with the state
//! that all roles share.

use messages::{LogTime, NodeId};

use crate::{Effects, Input, PeerObservations, Replica, State, Time, WallTime};

/// The Raft core of one node. It performs no I/O. The server drives it in *turns*: it calls
/// [`begin_turn`](Raft::begin_turn) with the current time, [`step`](Raft::step) for each input, and
/// [`finish_turn`](Raft::finish_turn) to get the messages to send and the data to persist.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Raft {
    /// The current role. `None` only during `step`, which moves the state out to replace it.
    state: Option<State>,
    /// The term, vote, log and other state that all roles share.
    pub replica: Replica,
}

impl Raft {
    /// Creates a node in the follower role from the replica loaded from disk. This also begins the
    /// first turn, so the caller can pass in inputs without calling [`begin_turn`](Raft::begin_turn).
    pub fn new(mut replica: Replica, now: Time, wall: WallTime) -> Raft {
        replica.begin_turn(now, wall);
        let state = Some(State::new(&mut replica));
        Raft { state, replica }
    }

    /// Returns the current role with its role-specific state.
    pub fn state(&self) -> &State {
        self.state.as_ref().expect("a state between inputs")
    }

    /// Begins a turn (one batch of inputs) at the given monotonic and wall clock time. Read the
    /// clocks after gathering the inputs, so that no input is handled with a time before its
    /// arrival.
    pub fn begin_turn(&mut self, now: Time, wall: WallTime) {
        self.replica.begin_turn(now, wall);
    }

    /// Returns the effects accumulated so far in the current turn, without taking them.
    pub fn effects(&self) -> &Effects {
        &self.replica.effects
    }

    /// Returns the timestamp that an entry would get if it were appended now, on the cluster's
    /// replicated clock. Returns `None` unless this node is the leader. Call this only between
    /// [`begin_turn`](Raft::begin_turn) and [`finish_turn`](Raft::finish_turn).
    pub fn log_time(&self) -> Option<LogTime> {
        self.state().log_time(&self.replica)
    }

    /// Handles one input, which may change the role. Its effects accumulate until
    /// [`finish_turn`](Raft::finish_turn) returns them.
    pub fn step(&mut self, input: Input) {
        let state = self.state.take().expect("a state between inputs");
        self.state = Some(state.step(&mut self.replica, input));
    }

    /// Prevents the leader from automatically promoting these learners to voters. Each call
    /// replaces the previous list. Does nothing unless this node is the leader.
    pub fn defer_promotion(&mut self, learners: Vec<NodeId>) {
        if let Some(State::Leader(leader)) = &mut self.state {
            leader.defer_promotion(learners);
        }
    }

    /// Gives the leader health information about the other voters that Raft messages do not carry,
    /// such as which of them cannot lead. Each call replaces the previous information. Does nothing
    /// unless this node is the leader.
    pub fn set_voter_health_observations(&mut self, observations: PeerObservations) {
        if let Some(State::Leader(leader)) = &mut self.state {
            leader.set_peer_observations(observations);
        }
    }

    /// Tells the followers of this turn's commits at once, instead of with the next entries or
    /// heartbeat. Does nothing unless this node is the leader.
    pub fn announce_commit(&mut self) {
        if let Some(State::Leader(leader)) = &mut self.state {
            leader.announce_commit(&self.replica);
        }
    }

    /// Reports that the transport could not accept even an empty AppendEntries for `follower`. The
    /// leader counts that as a lost message. Does nothing unless this node is the leader.
    pub fn on_empty_append_not_sent(&mut self, follower: NodeId, now: Time) {
        if let Some(State::Leader(leader)) = &mut self.state {
            leader.on_send_queue_refused_empty_append(follower, now);
        }
    }

    /// Ends the current turn (batch of inputs) and returns its effects: the messages to send, the
    /// data to persist, and the other work for the server.
    pub fn finish_turn(&mut self) -> Effects {
        self.state.as_mut().expect("a state between inputs").finish_turn(&mut self.replica);
        self.replica.end_turn()
    }
}
