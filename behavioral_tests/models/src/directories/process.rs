//! One process with a data directory of its own, whose writes are durable at once.

use std::hash::{Hash, Hasher};

use messages::{Entry, LogIndex, Membership, Message, NodeId};
use states::{
    Config, Decision, HardState, Input, Log, Micros, Raft, Replica, Role, Time, WallTime,
};

use super::Scenario;
use crate::digest::hasher;
use crate::node::{Outgoing, TIMEOUT};

#[derive(Clone, Debug)]
pub(super) struct Process {
    pub raft: Raft,
    pub clock: Time,
    /// The first heartbeat of the term that it leads.
    pub heartbeat: Option<Message>,
    /// It has rejected a leader's log.
    pub is_contradicted: bool,
    seed: u64,
    /// How often it has begun to recover. With the seed, that determines its run.
    recoveries: u8,
    digest: u64,
}

impl Process {
    /// Creates the process at this place, with an empty directory.
    pub fn new(scenario: &Scenario, place: usize, id: u64) -> Process {
        let (heartbeat, election) = (Micros(1_000), Micros(0));
        let config =
            Config { heartbeat, election, first_level: scenario.level, ..Config::default() };
        let (initial_members, seed) =
            (Membership::of((1..=scenario.voters).map(NodeId)), (place as u64) << 8);
        let mut replica = Replica::from_persisted_state(
            NodeId(id),
            initial_members,
            config,
            seed,
            HardState::NEW,
            None,
            Log::default(),
        );
        if scenario.is_replacement(place) {
            replica.init_as_recovering(scenario.hashed_ids);
        }
        Process::launch(replica, seed)
    }

    pub fn restarted(&self) -> Process {
        let (old, seed) = (self.replica(), self.seed + 1);
        let initial_members = Membership::clone(old.log().membership_at(LogIndex(0)));
        let (config, log) = (old.config.clone(), Log::recovered(self.entries().cloned().collect()));
        let replica = Replica::from_persisted_state(
            old.id,
            initial_members,
            config,
            seed,
            old.hard_state(),
            None,
            log,
        );
        Process::launch(replica, seed)
    }

    fn launch(replica: Replica, seed: u64) -> Process {
        let clock = Time(0);
        let raft = Raft::new(replica, clock, WallTime(0));
        let mut process = Process {
            raft,
            clock,
            heartbeat: None,
            is_contradicted: false,
            seed,
            recoveries: 0,
            digest: 0,
        };
        process.idle();
        process.seal();
        process
    }

    /// Handles an input and the writes that follow. Returns all messages but heartbeats.
    pub fn turn(&mut self, input: Input) -> Vec<Outgoing> {
        // A change needs members that were heard within the timeout.
        let is_change = matches!(input, Input::ChangeMembership(..));
        self.raft.replica.config.election = if is_change { TIMEOUT } else { Micros(0) };
        self.raft.begin_turn(self.clock, WallTime(0));
        self.raft.step(input);
        let effects = self.raft.finish_turn();
        for decision in effects.decisions {
            self.recoveries += u8::from(decision == Decision::Forgetful);
            self.is_contradicted |=
                matches!(decision, Decision::Impossible(_, Decision::TWO_PASTS));
        }
        let mut sent = effects.immediate_messages;
        for (_, _, heartbeat) in sent.extract_if(.., |it| matches!(it.2, Message::Heartbeat(_))) {
            self.heartbeat = Some(heartbeat);
        }
        if self.role() != Role::Leader {
            self.heartbeat = None;
        }
        sent.extend(effects.messages_after_write);
        if let Some(write) = effects.write {
            sent.extend(self.turn(Input::WriteDurable(write.id)));
        }
        sent
    }

    /// Takes a turn in which nothing arrives.
    pub fn idle(&mut self) -> Vec<Outgoing> {
        self.turn(Input::DiskSpaceChanged(self.replica().disk_space()))
    }

    /// Computes the digest after the turns of an action.
    pub fn seal(&mut self) {
        let (mut hasher, replica) = (hasher(), self.replica());
        (self.raft.state(), replica.hard_state(), replica.log()).hash(&mut hasher);
        (replica.commit_index(), replica.match_index()).hash(&mut hasher);
        (self.clock, self.seed, self.recoveries).hash(&mut hasher);
        self.digest = hasher.finish();
    }

    pub fn replica(&self) -> &Replica {
        &self.raft.replica
    }

    pub fn role(&self) -> Role {
        self.raft.state().role()
    }

    pub fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.replica().log().entries_within_bytes(LogIndex(1), usize::MAX)
    }
}

impl Hash for Process {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.digest.hash(hasher);
    }
}

impl PartialEq for Process {
    fn eq(&self, other: &Process) -> bool {
        self.digest == other.digest
    }
}
