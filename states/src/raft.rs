//! The Raft state of one node: its role, and the facts that do not depend on the role.

use messages::{LogTime, NodeId};

use crate::{Effects, Input, Observations, Replica, State, Time, WallTime};

/// A state object with its replica. A turn consists of [`begin`](Raft::begin), any number of
/// [`step`](Raft::step)s, and [`finish`](Raft::finish).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Raft {
    /// `None` only while the state handles an input.
    state: Option<State>,
    /// The facts that do not depend on the role.
    pub replica: Replica,
}

impl Raft {
    /// Creates a follower from what was recovered from its disk, and begins the first turn.
    pub fn new(mut replica: Replica, now: Time, wall: WallTime) -> Raft {
        replica.begin(now, wall);
        let state = Some(State::new(&mut replica));
        Raft { state, replica }
    }

    /// Returns the state object, which tells the node's role.
    pub fn state(&self) -> &State {
        self.state.as_ref().expect("a state between inputs")
    }

    /// Begins a turn. The time must be read after its inputs were gathered.
    pub fn begin(&mut self, now: Time, wall: WallTime) {
        self.replica.begin(now, wall);
    }

    /// Returns what the present turn asks of the server so far.
    pub fn effects(&self) -> &Effects {
        &self.replica.effects
    }

    /// Returns the log time that an entry would get if it were appended now; `None` unless this
    /// node leads. Only within a turn.
    pub fn log_time(&self) -> Option<LogTime> {
        self.state().log_time(&self.replica)
    }

    /// Handles an input, which may change the role.
    pub fn step(&mut self, input: Input) {
        let state = self.state.take().expect("a state between inputs");
        self.state = Some(state.step(&mut self.replica, input));
    }

    /// Keeps a leader from promoting these learners by itself, until the next call.
    pub fn defer_promotion(&mut self, learners: Vec<NodeId>) {
        if let Some(State::Leader(leader)) = &mut self.state {
            leader.defer_promotion(learners);
        }
    }

    /// Tells a leader what its server knows about the other voters, until the next call.
    pub fn observe(&mut self, observations: Observations) {
        if let Some(State::Leader(leader)) = &mut self.state {
            leader.observe(observations);
        }
    }

    /// Tells a leader that the transport has refused an empty append to this follower.
    pub fn on_poll_not_sent(&mut self, follower: NodeId, now: Time) {
        if let Some(State::Leader(leader)) = &mut self.state {
            leader.on_poll_not_sent(follower, now);
        }
    }

    /// Ends the turn, and returns what the server must do.
    pub fn finish(&mut self) -> Effects {
        self.state.as_mut().expect("a state between inputs").finish(&mut self.replica);
        self.replica.end()
    }
}
