//! Checks the nodes' applied state and their replies against the command history: the sequence of
//! all committed commands that have taken effect, as executed by the reference state machine.

use bytes::Bytes;
use messages::{Boot, Entry, NodeId, Operation, Payload, SessionId, split_origin};
use servers::group::api::Outcome;
use servers::machine::{Applied, StateMachine};

use super::{AppliedState, SafetyChecker, Violation};
use crate::coverage::Mark;
use crate::recording_machine::{
    CommandHistory, RecordedReply, TIMER_COMMAND_NUMBER, number_of, user_command,
};

impl<M: StateMachine> SafetyChecker<M> {
    /// Checks that a node's command history, state machine and sessions are those expected at its
    /// applied index. All nodes must have the same state at the same index, also after restarts.
    pub fn on_applied(&mut self, node: NodeId, progress: AppliedState) -> Result<(), Violation> {
        let AppliedState { applied, command_history: seen, digest, sessions_digest: sessions } =
            progress;
        if let Some(sessions) = sessions
            && *self.session_digests.entry(applied).or_insert(sessions) != sessions
        {
            return Err(format!("state-machine safety: {node}'s sessions differ at {applied}"));
        }
        let place = applied.0 as usize;
        let (full, expected) = match place.checked_sub(1) {
            None => (0, None),
            Some(place) => match self.command_count_and_digest_by_entry.get(place) {
                Some((full, digest)) => (*full, Some(*digest)),
                None => {
                    return Err(format!("state-machine safety: {node} applied {applied} early"));
                }
            },
        };
        let next =
            self.command_count_and_digest_by_entry.get(place).map_or(full, |(next, _)| *next);
        if self.history_prefix_digest(seen.length) != Some(seen)
            || seen.length < full
            || seen.length > next
        {
            return Err(format!(
                "state-machine safety: {node} at {applied} has a list of {}, not {full} to {next}",
                seen.length
            ));
        }
        let comparable = (seen.length == full).then(|| expected.zip(digest)).flatten();
        if comparable.is_some_and(|(expected, digest)| expected != digest) {
            return Err(format!("state-machine safety: {node}'s machine differs at {applied}"));
        }
        Ok(())
    }

    /// Returns whether the node has already executed some commands of the entry after
    /// `progress.applied`.
    pub fn is_mid_entry(&self, progress: AppliedState) -> bool {
        let place = progress.applied.0 as usize;
        let full =
            place.checked_sub(1).map_or(0, |place| self.command_count_and_digest_by_entry[place].0);
        progress.command_history.length > full
    }

    /// Applies a newly committed entry to the reference state machine, and appends its commands to
    /// the history. Fails if a command takes effect twice, or after its client was told that it
    /// never would.
    pub(super) fn apply_to_reference(&mut self, entry: &Entry) -> Result<(), Violation> {
        let mut at = Applied { index: entry.position.index, place: 0, time: entry.time };
        let before = self.reference.machine().digest();
        if let Payload::RaiseLevel(level) = entry.payload {
            self.reference.raise_level(level);
            self.level_rose_since_last_command = true;
        }
        self.reference.advance(at);
        if let Payload::WallClock(wall) = entry.payload {
            self.reference.on_wall_time(at, wall);
        }
        self.reference_changed_without_command |= self.reference.machine().digest() != before;
        self.session_model.begin(entry);
        let Payload::Batch(items) = &entry.payload else { return Ok(()) };
        for (place, item) in split_origin(items).1.iter().enumerate() {
            let executes = self.session_model.executes(place, item);
            let Some(command) = item.command().filter(|_| executes) else { continue };
            at.place = place;
            let number = number_of(command);
            self.reference.apply(at, command, &mut Vec::new());
            self.reference_changed_without_command = false;
            self.level_rose_since_last_command = false;
            self.newly_committed_commands.push(user_command(command));
            self.history_hash_after_each_command.push(self.reference.seen());
            if self
                .history_position_by_command_id
                .insert(number, self.history_hash_after_each_command.len() as u64)
                .is_some()
                && number != TIMER_COMMAND_NUMBER
            {
                return Err(format!("exactly once: command {number} takes effect twice"));
            }
            if self.refused_commands.contains(&number) {
                return Err(format!("outcome: {number} was refused, and committed afterwards"));
            }
            if self.overtaken_commands.contains(&number) {
                return Err(format!(
                    "order: {number} takes effect after its client's next command"
                ));
            }
        }
        Ok(())
    }

    /// Returns whether the reference state machine has changed since the last command without
    /// executing one, for example because time has passed.
    pub fn reference_changed_since_last_command(&self) -> bool {
        self.reference_changed_without_command
    }

    /// Returns the commands committed since the last call, in log order, as the workload generated
    /// them (without the simulator's header).
    pub fn take_newly_committed_commands(&mut self) -> Vec<Bytes> {
        std::mem::take(&mut self.newly_committed_commands)
    }

    /// Returns the coverage marks that the model of sessions has reached since the last call.
    pub fn take_coverage_marks(&mut self) -> Vec<Mark> {
        std::mem::take(&mut self.session_model.marks)
    }

    /// Returns whether a client session is open after all committed entries are applied.
    pub fn is_session_open(&self, session: SessionId) -> bool {
        self.session_model.is_open(session.0)
    }

    /// Records that a client was told that the command with this number will never take effect.
    /// Fails if it already has.
    pub fn on_command_refused(&mut self, number: u64) -> Result<(), Violation> {
        self.refused_commands.insert(number);
        match self.history_position_by_command_id.get(&number) {
            Some(_) => Err(format!("outcome: {number} was committed, and refused afterwards")),
            None => Ok(()),
        }
    }

    /// Checks that the commands which a client sends to one process take effect in that order, or
    /// not at all. Commands of sessions are exempt, since their clients repeat them.
    pub fn check_order(
        &mut self,
        connection: (usize, NodeId, Boot),
        operations: &[Operation],
        outcome: &Outcome,
    ) -> Result<(), Violation> {
        let mut numbers = operations.iter().filter_map(|operation| match operation {
            Operation::Command(command) => Some(number_of(command)),
            _ => None,
        });
        if let Outcome::Uncertain { .. } = outcome {
            self.uncertain_commands.entry(connection).or_default().extend(numbers);
        } else if let (Outcome::Done { .. }, Some(later)) = (outcome, numbers.next()) {
            let positions = &self.history_position_by_command_id;
            for earlier in self.uncertain_commands.remove(&connection).unwrap_or_default() {
                match positions.get(&earlier) {
                    None => self.overtaken_commands.extend([earlier]),
                    position if position < positions.get(&later) => {}
                    Some(_) => return Err(format!("order: {earlier} took effect after {later}")),
                }
            }
        }
        Ok(())
    }

    /// Returns the number of committed commands, whether or not they were acknowledged. An
    /// operation that starts now must observe all of them, since no quorum follows a leader that
    /// lacks one.
    pub fn committed_command_count(&self) -> u64 {
        self.history_hash_after_each_command.len() as u64
    }

    /// Checks the reply to an operation that started when `floor` commands were committed.
    ///
    /// Every reply carries the length and hash of the command history from which it was computed.
    /// That must be a prefix of the committed history with at least `floor` commands; for an
    /// append-only history this is stricter than linearizability. The state machine's own reply
    /// must equal that of the reference state machine. For a query, this is checked only if the
    /// reference is still in the same state.
    pub fn on_client_reply(
        &self,
        operation: &Operation,
        shown: &RecordedReply,
        floor: u64,
    ) -> Result<(), Violation> {
        let (seen, own) = (shown.seen, &shown.own[..]);
        let length = seen.length;
        if self.history_prefix_digest(length) != Some(seen) {
            return Err(format!("answer: it shows a list of {length} that never was"));
        }
        let commands = match operation {
            Operation::Command(command) | Operation::Session { command, .. } => {
                let number = number_of(command);
                if self.history_position_by_command_id.get(&number) != Some(&length) {
                    return Err(format!("answer: command {number} got another's place"));
                }
                if self.history_prefix_digest(length - 1).map(|list| list.then(command, own))
                    != Some(seen)
                {
                    return Err(format!("answer: command {number} got another's reply"));
                }
                1
            }
            Operation::Query(query) => {
                let comparable = self.reference.seen() == seen
                    && !self.reference_changed_without_command
                    && !self.level_rose_since_last_command;
                if comparable && self.reference.ask(query, shown.now) != own {
                    return Err(format!("answer: a query at {length} got another's reply"));
                }
                0
            }
            Operation::OpenSession | Operation::Outcome { .. } | Operation::CloseSession(_) => 0,
        };
        if length < floor + commands {
            return Err(format!(
                "stale: an answer shows {length} commands, {floor} were there before it was asked"
            ));
        }
        Ok(())
    }

    /// Returns the length and hash of the first `length` commands of the history, or `None` if
    /// fewer are committed.
    fn history_prefix_digest(&self, length: u64) -> Option<CommandHistory> {
        match length {
            0 => Some(CommandHistory::EMPTY),
            length => self.history_hash_after_each_command.get(length as usize - 1).copied(),
        }
    }
}
