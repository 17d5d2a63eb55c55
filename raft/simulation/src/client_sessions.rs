//! Sessions of simulated clients. While the outcome of a command is unknown, its client sends it
//! again with the same number, or asks for the outcome. With another number it could take effect
//! twice.

use bytes::Bytes;
use messages::{CommandNumber, Operation, SessionId};
use rand::RngExt;
use servers::group::api::Outcome;
use servers::group::apply::sessions::SessionAnswer;
use servers::machine::StateMachine;
use states::random::SplitMix64;

use crate::checks::{SafetyChecker, Violation};
use crate::recording_machine::{RecordedReply, number_of};

/// One client's session.
#[derive(Default)]
pub struct ClientSession {
    id: Option<SessionId>,
    last: u64,
    pending: Option<Pending>,
    /// A copy of a command that was reported as not applied. It is sent all the same, as if it had
    /// been delayed on its way.
    late: Option<Operation>,
}

/// A command that is under way.
pub struct Pending {
    /// The command, which begins with its number among all commands.
    pub command: Bytes,
    /// When it was first sent.
    pub moment: u64,
    /// Number of commands that its reply must show at least.
    pub floor: u64,
    /// Whether a copy of it may have taken effect, or still may.
    lost: bool,
}

/// The final outcome of a command, as far as its client knows it.
pub enum KnownOutcome {
    /// The command took effect: the state machine's reply, and the command's place among all
    /// commands.
    Done(Bytes, u64),
    /// The command has not taken effect, and never will.
    Refused,
    /// Whether it took effect will never be known.
    Unknown,
}

/// Whether a batch belongs to a session; simulated ones then have one operation.
pub fn is_of_session(operations: &[Operation]) -> bool {
    matches!(
        operations,
        [Operation::Session { .. }
            | Operation::OpenSession
            | Operation::Outcome { .. }
            | Operation::CloseSession(_)]
    )
}

impl ClientSession {
    /// Ends the command under way, and returns it.
    pub fn take(&mut self) -> Option<Pending> {
        self.pending.take()
    }

    /// Whether something must be sent before the next command can begin.
    pub fn is_under_way(&self) -> bool {
        self.pending.is_some() || self.late.is_some()
    }

    /// Whether the next command can begin: there is a session, and nothing is under way in it.
    pub fn is_idle(&self) -> bool {
        self.id.is_some() && !self.is_under_way()
    }

    /// Begins a command. Returns the operation to send.
    pub fn begin(&mut self, command: Bytes, moment: u64, floor: u64) -> Operation {
        self.last += 1;
        self.pending = Some(Pending { command, moment, floor, lost: false });
        self.command().expect("just begun")
    }

    /// The operation to send while no command can begin.
    pub fn next_operation(&mut self, random: &mut SplitMix64) -> Operation {
        if let Some(late) = self.late.take() {
            return late;
        }
        match (self.command(), self.id) {
            // Gives up: whether the command took effect will never be known.
            (Some(_), Some(session)) if random.random_bool(0.05) => {
                Operation::CloseSession(session)
            }
            (Some(_), Some(session)) if random.random_bool(0.5) => {
                Operation::Outcome { session, number: CommandNumber(self.last) }
            }
            (Some(again), _) => again,
            (None, _) => Operation::OpenSession,
        }
    }

    fn command(&self) -> Option<Operation> {
        let (session, pending) = (self.id?, self.pending.as_ref()?);
        let number = CommandNumber(self.last);
        Some(Operation::Session { session, number, command: pending.command.clone() })
    }

    /// The batch was lost with its node, or its outcome is uncertain.
    pub fn on_batch_lost(&mut self) {
        if let Some(pending) = &mut self.pending {
            pending.lost = true;
        }
    }

    /// Checks the outcome of a batch. Returns what is now known of the command under way, if that
    /// is final.
    pub fn on_outcome<M: StateMachine>(
        &mut self,
        asked: &Operation,
        outcome: &Outcome,
        checks: &mut SafetyChecker<M>,
    ) -> Result<Option<KnownOutcome>, Violation> {
        match outcome {
            Outcome::Done { replies, .. } => {
                let [reply] = &replies[..] else {
                    return Err(format!("session: {} replies for one operation", replies.len()));
                };
                let answer = SessionAnswer::read(reply).ok_or("session: no answer of a session")?;
                self.on_answer(asked, reply, answer, checks)
            }
            Outcome::Uncertain { .. } => {
                self.on_batch_lost();
                Ok(None)
            }
            Outcome::NoLeader { .. }
            | Outcome::Refused(_)
            | Outcome::Busy
            | Outcome::Full
            | Outcome::Stopped => {
                match &self.pending {
                    Some(pending) if !pending.lost => {
                        checks.on_command_refused(number_of(&pending.command))?;
                        self.last -= 1; // it is in no log: the number is free again
                        Ok(Some(KnownOutcome::Refused))
                    }
                    _ => Ok(None),
                }
            }
        }
    }

    /// Whether the session has ended, by the committed log. If so, forgets it, so that another is
    /// opened.
    fn has_ended<M: StateMachine>(&mut self, checks: &SafetyChecker<M>) -> bool {
        let ended = self.id.is_some_and(|id| !checks.is_session_open(id));
        if ended {
            self.id = None;
        }
        ended
    }

    fn on_answer<M: StateMachine>(
        &mut self,
        asked: &Operation,
        reply: &Bytes,
        answer: SessionAnswer,
        checks: &mut SafetyChecker<M>,
    ) -> Result<Option<KnownOutcome>, Violation> {
        if let Operation::OpenSession = asked {
            let SessionAnswer::Opened(id) = answer else {
                return Err(format!("session: opening was answered {answer:?}"));
            };
            (self.id, self.last) = (Some(id), 0);
            return Ok(None);
        }
        if let Operation::CloseSession(_) = asked {
            self.late = self.command(); // as if a copy had been delayed
            let is_over = answer == SessionAnswer::Ended && self.has_ended(checks);
            let wrong = || format!("session: closing was answered {answer:?}");
            return is_over.then_some(Some(KnownOutcome::Unknown)).ok_or_else(wrong);
        }
        let (Some(command), Some(pending)) = (self.command(), &self.pending) else {
            let has_ended = matches!(asked, Operation::Session { session, .. } if !checks.is_session_open(*session));
            self.has_ended(checks);
            return match answer {
                SessionAnswer::Closed => Ok(None),
                SessionAnswer::NoSession if has_ended => Ok(None),
                other => Err(format!("session: a closed number was answered {other:?}")),
            };
        };
        match answer {
            SessionAnswer::Reply(own) => {
                let own = reply.slice_ref(own);
                let shown =
                    RecordedReply::decode(&own).ok_or("session: a reply that no machine gave")?;
                checks.on_client_reply(&command, &shown, pending.floor)?;
                Ok(Some(KnownOutcome::Done(shown.own, shown.seen.length)))
            }
            SessionAnswer::NotKept => Ok(Some(KnownOutcome::Unknown)),
            SessionAnswer::Closed => {
                checks.on_command_refused(number_of(&pending.command))?;
                self.late = Some(command);
                Ok(Some(KnownOutcome::Refused))
            }
            SessionAnswer::NoSession if self.has_ended(checks) => Ok(Some(KnownOutcome::Unknown)),
            other => Err(format!("session: its newest number was answered {other:?}")),
        }
    }
}
