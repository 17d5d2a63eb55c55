//! Performs one action: inputs into the production rules, and what a server does with their
//! effects.

use std::fmt::Write as _;
use std::sync::Arc;

use messages::{Message, NodeId};
use rules::notation;
use states::{Decision, Effects, Input, Role, Space};

use crate::action::{Action, GIVES_UP, Parcel, players};
use crate::checks::Rule;
use crate::marks::{Mark, Met};
use crate::node::{Node, Outgoing};
use crate::settings::{DiskPace, Setting};
use crate::world::{Broken, Step, World};
use crate::{checks, script};

/// A world while one action happens to it.
pub(crate) struct Stage<'a> {
    pub setting: &'a Setting,
    pub met: &'a Met,
    pub world: World,
    /// A trace in the notation of the golden scripts, if one is wanted.
    pub trace: Option<String>,
}

/// The world after this action; `None` if nothing changed.
pub(crate) fn act(setting: &Setting, met: &Met, before: &World, action: &Action) -> Option<World> {
    let mut stage = Stage::new(setting, met, before.clone());
    stage.perform(before, action).then_some(stage.world)
}

impl<'a> Stage<'a> {
    pub(crate) fn new(setting: &'a Setting, met: &'a Met, world: World) -> Stage<'a> {
        Stage { setting, met, world, trace: None }
    }

    /// Performs an action in the world, which is still the same as `before`. Returns whether
    /// anything changed.
    pub(crate) fn perform(&mut self, before: &World, action: &Action) -> bool {
        let done = match action {
            Action::Timeout(id) => self.time_out(*id),
            Action::PassTime(id) => {
                let span = self.setting.election.0;
                self.remark(|| format!("{span} µs pass on n{id}'s clock"));
                let node = self.world.node(*id);
                let node = node.at(node.clock() + self.setting.election);
                self.world.put(node);
                true
            }
            Action::Stand { node, asked } => self.stand(*node, *asked),
            Action::Campaign(id) => self.campaign(*id),
            Action::GiveUp(id) => {
                self.remark(|| format!("n{id} has waited for too long"));
                let node = self.world.node(*id);
                let node = node.at(node.clock() + GIVES_UP);
                self.world.put(node);
                self.input(*id, Input::DiskSpaceChanged(Space::Enough)); // any input without news
                true
            }
            Action::Deliver(parcel) => self.deliver(parcel),
            Action::Repeat(parcel) => {
                let arrived = self.deliver(parcel);
                self.world.post(Parcel::clone(parcel));
                self.world.used.repeats += 1;
                arrived
            }
            Action::Write(id) => self.write_one(*id),
            Action::Crash(id) => self.crash(*id),
            Action::Empty(id) => self.empty(*id),
            Action::Lose { node, peer } => {
                self.say(|| format!("lost n{node} peer=n{peer}"));
                self.input(*node, Input::PeerDisconnected(*peer));
                self.world.used.losses += 1;
                true
            }
            Action::Request { client, node } => self.request(*client, *node),
        };
        if self.setting.loses_stale {
            let mut network = std::mem::take(&mut self.world.network);
            network.retain(|parcel| {
                let receiver = self.world.node(parcel.to);
                let is_stale = parcel.term < receiver.disk().hard_state.term;
                // A node that loses its disk is in an older term again.
                self.world.may_lose_disk(self.setting, parcel.to)
                    || !is_stale && !is_spent(receiver, parcel)
            });
            self.world.network = network;
        }
        let is_new = done && !same(before, &self.world);
        if is_new {
            let players = players(action).map(|id| id.0).max().unwrap_or(0);
            self.world.touched = self.world.touched.max(players);
            let step = Step { action: action.clone(), before: before.path.clone() };
            self.world.path = Some(Arc::new(step));
            checks::world(self, before);
        }
        is_new
    }

    /// Records a broken rule, unless one is recorded already.
    pub(crate) fn breaks(&mut self, rule: Rule, what: String) {
        self.world.broken.get_or_insert_with(|| Arc::new(Broken { rule, what }));
    }

    fn time_out(&mut self, id: NodeId) -> bool {
        let node = self.world.node(id);
        let Some(deadline) = node.state().deadline() else { return false };
        let clock = deadline.max(node.clock());
        let node = node.at(clock);
        self.world.put(node);
        self.say(|| format!("timeout n{id}"));
        self.input(id, Input::Timeout);
        true
    }

    /// Lets the node time out until it asks for pre-votes, and get one other node's answer. All
    /// other pre-votes under way are lost.
    fn stand(&mut self, id: NodeId, asked: NodeId) -> bool {
        self.time_out(id);
        if self.world.node(id).role() == Role::Follower {
            self.time_out(id); // it led, and heard no quorum
        }
        for (from, to) in [(id, asked), (asked, id)] {
            let sent = |parcel: &&Arc<Parcel>| {
                is_pre_vote(parcel) && parcel.from == from && parcel.to == to
            };
            let Some(parcel) = self.world.network.iter().find(sent).cloned() else { return false };
            self.deliver(&parcel);
        }
        self.world.network.retain(|parcel| !is_pre_vote(parcel));
        matches!(self.world.node(id).role(), Role::Candidate | Role::Leader)
    }

    /// Lets the node stand, as `stand` does, if enough others would vote for it. Those that would
    /// not do not hear of it.
    fn campaign(&mut self, id: NodeId) -> bool {
        let term = self.world.node(id).term();
        self.time_out(id);
        if self.world.node(id).role() == Role::Follower {
            self.time_out(id); // it led, and heard no quorum
        }
        let is_asked = |parcel: &&Arc<Parcel>| parcel.from == id && is_pre_vote(parcel);
        let asked: Vec<_> = self.world.network.iter().filter(is_asked).cloned().collect();
        for request in asked {
            if self.world.node(id).role() != Role::PreCandidate {
                break;
            }
            let without = (self.world.clone(), self.trace.clone());
            self.deliver(&request);
            let grants = |parcel: &&Arc<Parcel>| {
                let is_yes = matches!(&parcel.message, Message::PreVoteReply(vote) if vote.granted);
                (parcel.from, parcel.to) == (request.to, id) && is_yes
            };
            match self.world.network.iter().find(grants).cloned() {
                Some(vote) => drop(self.deliver(&vote)),
                None => (self.world, self.trace) = without,
            }
        }
        self.world.network.retain(|parcel| !is_pre_vote(parcel));
        self.world.node(id).term() > term
    }

    pub(crate) fn deliver(&mut self, parcel: &Arc<Parcel>) -> bool {
        self.world.network.retain(|other| other != parcel);
        self.say(|| script::arrival(parcel));
        let Parcel { from, to, term, message, .. } = Parcel::clone(parcel);
        let (digest, under_way) = (self.world.node(to).digest(), self.world.network.len());
        let (greets, asks) = (self.greets(&message), message == Message::TimeoutNow);
        self.input(to, Input::Message { from, term, message });
        if greets {
            let answers = |parcel: &&Arc<Parcel>| {
                (parcel.from, parcel.to) == (to, from)
                    && matches!(parcel.message, Message::HeartbeatReply(_))
            };
            if let Some(answer) = self.world.network.iter().find(answers).cloned() {
                self.deliver(&answer);
            }
        }
        if asks && self.world.node(to).term() > term {
            let term = self.world.node(to).term();
            Arc::make_mut(&mut self.world.memory).successors.insert(to, term);
        }
        self.world.node(to).digest() != digest
            || self.world.network.len() > under_way
            || self.world.broken.is_some()
    }

    /// Gives the node one input, as a turn of its own.
    pub(crate) fn input(&mut self, id: NodeId, input: Input) {
        let before = Arc::clone(self.world.node(id));
        if let Some(trace) = &mut self.trace {
            let (term, role) = (before.term(), before.role());
            let _ = writeln!(trace, "n{id}@{term} {role} ← {}", notation::input(&input));
        }
        let (node, effects, waits) = before.turn(input);
        if let Some(trace) = &mut self.trace {
            trace.push_str(&notation::turn(id, node.term(), &effects, waits));
        }
        self.world.put(node);
        checks::turn(self, &before, &effects);
        self.note(id, &effects);
        self.post(id, &effects.immediate_messages);
        if !waits {
            self.release(id, &effects.messages_after_write);
        }
        for (request, answer) in &effects.answers {
            self.answered(*request, answer);
        }
        self.finish_requests(id);
        if !self.disks_lag() {
            self.write_all(id);
        }
    }

    /// The node's disk does the oldest job: its promises leave, then the node learns of the write.
    pub(crate) fn write_one(&mut self, id: NodeId) -> bool {
        let before = self.world.node(id).disk().hard_state;
        let Some((node, job)) = self.world.node(id).write_one() else { return false };
        self.world.put(node);
        checks::write(self, id, before);
        self.say(|| format!("write n{id} jobs=1"));
        if let Some(trace) = &mut self.trace {
            for (to, term, message) in &job.promises {
                let _ = writeln!(trace, "n{id}@{term} → n{to} {}", notation::message(message));
            }
        }
        self.release(id, &job.promises);
        if let Some(write) = job.write {
            self.input(id, Input::WriteDurable(write.id));
        }
        true
    }

    fn crash(&mut self, id: NodeId) -> bool {
        let node = Arc::clone(self.world.node(id));
        let hard_state = node.replica().hard_state();
        if node.is_writing() {
            self.met.add(Mark::CrashLost);
        }
        if hard_state.voted_for.is_some() && hard_state != node.disk().hard_state {
            let memory = Arc::make_mut(&mut self.world.memory);
            memory.lost_votes.insert(id, hard_state.term);
        }
        self.say(|| format!("restart n{id}"));
        self.world.put(node.restart());
        self.world.used.crashes += 1;
        if !self.disks_lag() {
            (1..=self.setting.nodes()).for_each(|node| self.write_all(NodeId(node)));
        }
        true
    }

    fn empty(&mut self, id: NodeId) -> bool {
        let node = Arc::clone(self.world.node(id));
        self.say(|| format!("empty n{id}"));
        let lost = Some((id, Arc::new(node.disk().clone())));
        Arc::make_mut(&mut self.world.memory).lost_disk = lost;
        self.world.put(node.restart_empty());
        self.world.used.disk = true;
        true
    }

    /// Whether writes may wait. Without another crash to come, that would only delay promises,
    /// which the network does as well.
    fn disks_lag(&self) -> bool {
        self.setting.disk == DiskPace::Separate
            && self.world.used.crashes < self.setting.bounds.crashes
    }

    fn write_all(&mut self, id: NodeId) {
        while self.world.node(id).is_writing() {
            self.write_one(id);
        }
    }

    /// Whether the message is a heartbeat in a setting where members change. There a heartbeat only
    /// tells a leader which program a follower has, without which it sends no entries: it goes to
    /// those that have not told, and is answered at once.
    fn greets(&self, message: &Message) -> bool {
        self.setting.changes && matches!(message, Message::Heartbeat(_))
    }

    /// Sends messages, except those that the setting loses.
    fn post(&mut self, from: NodeId, messages: &[Outgoing]) {
        for (to, term, message) in messages {
            let is_lost = self.setting.lost_links.contains(&(from.0, to.0))
                || (self.setting.loses)(*term, message)
                || self.greets(message)
                    && self.world.node(from).state().max_supported_level(*to).is_some();
            if !is_lost {
                self.world.post(Parcel::new(from, *to, *term, message.clone()));
            }
        }
    }

    /// Sends promises, and checks that what they promise is durable.
    fn release(&mut self, id: NodeId, promises: &[Outgoing]) {
        for promise in promises {
            checks::promise(self, id, promise);
        }
        self.post(id, promises);
    }

    fn note(&mut self, id: NodeId, effects: &Effects) {
        for decision in &effects.decisions {
            match decision {
                Decision::Became(Role::Leader, term) => {
                    self.met.add(Mark::Elected);
                    if self.world.nodes.iter().any(|node| node.replica().is_recovering()) {
                        self.met.add(Mark::ElectedWithRecoveringNode);
                    }
                    if self.world.memory.successors.get(&id) == Some(term) {
                        self.met.add(Mark::LeadershipTransferred);
                    }
                }
                Decision::LeadsOn(_) => self.met.add(Mark::LedOn),
                Decision::Became(Role::Candidate, term) | Decision::VoteGranted(_, term) => {
                    if self.world.memory.lost_votes.get(&id) == Some(term) {
                        self.met.add(Mark::VoteLostAndRepeated);
                    }
                }
                Decision::VoteRefused(_, states::Refusal::HearsLeader) => {
                    self.met.add(Mark::HeardLeader);
                }
                Decision::VoteRefused(_, states::Refusal::Forgetful) => {
                    self.met.add(Mark::RecoveringRefused);
                }
                Decision::Trusted => self.met.add(Mark::Trusted),
                Decision::Suspects(_) => self.met.add(Mark::Suspected),
                Decision::HeardAgain(_) => self.met.add(Mark::HeardAgain),
                Decision::LostQuorum => self.met.add(Mark::LostQuorum),
                Decision::Truncated(_) => self.met.add(Mark::Truncated),
                Decision::Mismatched(..) => self.met.add(Mark::Mismatched),
                Decision::Became(..)
                | Decision::NewTerm(_)
                | Decision::VoteRefused(..)
                | Decision::ElectionFailed(_)
                | Decision::MadeWay(_)
                | Decision::Completed(_)
                | Decision::Probing(_)
                | Decision::Forgot(..)
                | Decision::Lacks(..)
                | Decision::Distrusts(_)
                | Decision::Trusts(_)
                | Decision::Forgetful
                | Decision::NeedsSnapshot(_)
                | Decision::SnapshotFailed(_)
                | Decision::Unpinned(_)
                | Decision::Snapshotted(..)
                | Decision::Installed(_)
                | Decision::NoSpace
                | Decision::Raises(_)
                | Decision::HandsOver(_)
                | Decision::Defers(_)
                | Decision::SlowDisk(_)
                | Decision::ChangesVoters(_)
                | Decision::ChangedVoters(_)
                | Decision::TakesChangeBack(_)
                | Decision::Outdated(_)
                | Decision::StrangerIgnored(_)
                | Decision::Impossible(..) => {}
            }
        }
    }
}

/// Whether a reply has lost its purpose: it tells no new term, even after a crash of its receiver,
/// and the receiver has left the candidacy or leadership to which it belongs. By the time the
/// receiver stands again, the reply is of an older term.
fn is_spent(receiver: &Node, parcel: &Parcel) -> bool {
    let role = receiver.role();
    let is_over = match &parcel.message {
        Message::RequestVoteReply(_) => role != Role::Candidate,
        // A candidate may still lead this term, and must not take such a reply for its own.
        Message::AppendEntriesReply(_) | Message::HeartbeatReply(_) => {
            !matches!(role, Role::Candidate | Role::Leader)
        }
        _ => false,
    };
    is_over && parcel.term <= receiver.disk().hard_state.term
}

fn is_pre_vote(parcel: &Parcel) -> bool {
    matches!(parcel.message, Message::PreVote(_) | Message::PreVoteReply(_))
}

/// Whether an action changed neither nodes nor messages under way, and broke no rule.
fn same(before: &World, after: &World) -> bool {
    let nodes = before.nodes.iter().zip(&after.nodes);
    nodes.into_iter().all(|(a, b)| a.digest() == b.digest())
        && before.network.len() == after.network.len()
        && before.network == after.network
        && after.broken.is_none()
}
