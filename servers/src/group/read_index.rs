//! Reads of this node's clients that run here although another node leads: the leader only says up to which
//! index the log must be applied, once for all that wait. Must never let a read join a question that was sent
//! before it arrived.

use std::collections::BTreeMap;

use messages::{ForwardOutcome, Level, LogIndex, LogTime, NodeId, Term};
use states::{Micros, RequestId, Time};

use crate::group::api::ANY_AGE;
use crate::group::applier::AsOf;
use crate::group::requests::{Request, Requester, Stage};
use crate::group::server::Server;
use crate::machine::StateMachine;

/// Maximum number of questions under way. With two, a read need not wait for the answer to a question that
/// was sent before it arrived. With more, there would be many questions for few reads.
const MOST: usize = 2;

/// Number of heartbeat intervals after which the leader runs a read itself, if this node has not applied
/// the log that far.
const PATIENCE: u64 = 4;

/// The questions to the leader.
#[derive(Debug, Default)]
pub(crate) struct Questions {
    /// Those under way, each with the reads that wait for its answer.
    open: BTreeMap<RequestId, Vec<RequestId>>,
    /// When the last answered one was asked, and its index: what is applied up to there is not older.
    answered: Option<(Time, LogIndex)>,
}

impl<M: StateMachine> Server<M> {
    /// Returns whether a request may run here once the leader has told the index.
    pub(crate) fn may_run_here(&self, request: &Request) -> bool {
        !request.writes
            && !request.is_for_leader
            && matches!(request.requester, Requester::Client(_))
            // The leader takes a question for an echo, and that of a forgetful node must not count.
            && !self.replica().is_forgetful()
            // What is applied is committed, so every leader from now on knows such questions.
            && self.applier.level() >= Level::SIXTH
    }

    /// Asks the leader at which index these reads may run. If enough questions are under way, they wait.
    pub(crate) fn ask_index(&mut self, reads: Vec<RequestId>, leader: NodeId, term: Term) {
        if reads.is_empty() || self.questions.open.len() >= MOST {
            return;
        }
        let expires = self.now + self.settings.client_timeout;
        let question = Request::new(Requester::Reads, Vec::new(), self.now, expires);
        let Some(question) = self.requests.add(question) else { return };
        for read in &reads {
            self.requests.set(*read, Stage::Asked);
        }
        self.questions.open.insert(question, reads);
        self.forward(question, leader, term);
    }

    /// Returns whether this node's state is at most so old. Its age counts from when a leader was asked, not
    /// from when the answer came.
    pub(crate) fn is_fresh(&self, age: Micros) -> bool {
        age == ANY_AGE
            || self.questions.answered.is_some_and(|(asked, index)| {
                self.now - asked <= age && index <= self.applier.applied()
            })
    }

    /// Lets a read run at this index, or tells it to the node that has asked.
    pub(crate) fn on_read_index(&mut self, id: RequestId, index: LogIndex) {
        match self.requests.get(id) {
            Some(Request { requester: Requester::Peer { copy, .. }, operations, .. })
                if operations.is_empty() =>
            {
                let (copy, time) = (*copy, self.log_time.unwrap_or_default());
                self.release(id);
                self.reply_to_peer(copy, ForwardOutcome::ReadAt(index, time));
            }
            _ if index <= self.replica().commit_index() => {
                self.read_at(id, index, AsOf::Now, NEVER)
            }
            _ => {
                // If this node is deposed meanwhile, the log may never reach that index.
                if !self.inherit_read(id, index, self.log_time.unwrap_or_default()) {
                    self.read_at(id, index, AsOf::Now, self.end_of_patience());
                }
            }
        }
    }

    /// Lets the reads of a question run when the log is applied up to this index. `time` is the leader's.
    pub(crate) fn on_index(&mut self, question: RequestId, index: LogIndex, time: LogTime) {
        let reads = self.questions.open.remove(&question).unwrap_or_default();
        let asked = self.release(question).map(|question| question.arrived);
        self.questions.answered = self.questions.answered.max(asked.map(|asked| (asked, index)));
        self.place_again = true; // others have waited for a question to end
        let until = self.end_of_patience();
        for read in reads {
            if self.stage(read) == Some(&Stage::Asked) && !self.inherit_read(read, index, time) {
                self.read_at(read, index, AsOf::Then(time), until);
            }
        }
    }

    fn end_of_patience(&self) -> Time {
        self.now + Micros(PATIENCE * self.replica().config.heartbeat.0)
    }

    /// Places the reads of a question again that has ended without an answer.
    pub(crate) fn drop_question(&mut self, question: RequestId) {
        for read in self.questions.open.remove(&question).unwrap_or_default() {
            if self.stage(read) == Some(&Stage::Asked) {
                self.requests.set(read, Stage::Unplaced { avoid: None });
            }
        }
        self.place_again = true;
    }

    /// Lets the leader run a read that cannot run here soon.
    pub(crate) fn leave_to_leader(&mut self, read: RequestId) {
        if let Some(Stage::ReadAt(index, _)) = self.stage(read) {
            self.applier.forget_read(*index, read);
        }
        self.requests.set_for_leader(read);
        self.not_appended(read);
    }
}

/// The time until which a read waits that no other node could run sooner.
pub(crate) const NEVER: Time = Time(u64::MAX);
