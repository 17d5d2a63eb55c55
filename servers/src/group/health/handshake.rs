//! Nodes remember each other's starts, so that one whose data folder is an older copy is
//! recognized, even if the whole cluster was stopped meanwhile. Must never let a message of the
//! rules in whose sender does not remember the present start of this node: with whom it votes and
//! stores entries, that one must be able to say so later, when the folder was replaced.
//!
//! A copy that was made while its node ran knows the newest start. So nodes also remember how far
//! each other's logs reach.

use std::collections::BTreeMap;

use messages::{Boot, Content, Introduction, Level, LogIndex, LogPosition, NodeId, Recognition};
use states::{Config, Input, Micros, Raft, Replica, Time};

use crate::group::peers::Peers;
use crate::storage::{LastStart, Lineage};

/// Interval at which a node tells how far its log reaches, and writes down what the others have
/// told. That costs a sync, for which entries wait.
const EXCHANGE_EVERY: Micros = Micros(1_000_000);

/// What a server has told other nodes of its starts, and they to it.
#[derive(Debug, Default)]
pub(crate) struct Introductions {
    /// This start.
    boot: Boot,
    lineage: Lineage,
    /// The lineage has changed since it was last written.
    is_changed: bool,
    /// This log or that of another node reaches further than is written down.
    has_news: bool,
    /// How far this node's log reaches, as each of the others was last told.
    told: BTreeMap<NodeId, LogPosition>,
    next_exchange: Time,
    /// Whether others must remember this start before they are listened to. A node whose log was at
    /// a lower level when it started may have heard them before.
    is_strict: bool,
    /// The boots of the nodes that remember this start.
    known_to: BTreeMap<NodeId, Boot>,
    /// The generation that they were told.
    generation: LogIndex,
    /// The incarnation that has introduced itself last for each other node, and its generation.
    introduced: BTreeMap<NodeId, (Boot, LogIndex)>,
    /// When others were asked, within the last heartbeat interval.
    asked: BTreeMap<NodeId, Time>,
    /// Messages that leave when the lineage is durable.
    promises: Vec<(NodeId, Content)>,
}

/// Returns whether all members know introductions. An empty log has no level yet, but its directory
/// has a first one, or was created to join, which needs level 9 as well.
pub(crate) fn are_understood(replica: &Replica) -> bool {
    replica.log().level().max(replica.config.first_level) >= Level::NINTH
        || replica.membership().voters.is_empty()
}

impl Introductions {
    pub fn new(boot: Boot, mut lineage: Lineage, replica: &Replica) -> Introductions {
        let is_strict = lineage.introduction().is_some() && are_understood(replica);
        let is_changed = replica.is_forgetful() && lineage.forget();
        Introductions { boot, lineage, is_strict, is_changed, ..Introductions::default() }
    }

    /// Begins anew for the next incarnation of a running node.
    pub fn restart(&mut self, boot: Boot, replica: &Replica) {
        let mut lineage = std::mem::take(&mut self.lineage);
        lineage.add(boot);
        *self = Introductions { is_changed: true, ..Introductions::new(boot, lineage, replica) };
    }

    /// Returns whether a node has answered this one's introduction, if it has any.
    pub fn is_known_to(&self, node: NodeId) -> bool {
        self.known_to.contains_key(&node) || self.lineage.introduction().is_none()
    }

    /// Returns the newest incarnation of another node that the directory knows.
    pub fn remembered(&self, node: NodeId) -> Option<Boot> {
        Some(self.lineage.of(node).boot).filter(|boot| *boot != Boot(0))
    }

    /// Returns the generation of another node's incarnation, if that was the last to introduce itself.
    pub fn generation_of(&self, node: NodeId, boot: Boot) -> Option<LogIndex> {
        self.introduced
            .get(&node)
            .filter(|(last, _)| *last == boot)
            .map(|(_, generation)| *generation)
    }

    /// Returns the newest incarnation of another node that may have counted. Returns `None` without
    /// fences, where any may have.
    pub fn last_counted(&self, node: NodeId) -> Option<LastStart> {
        self.lineage.has_fences().then(|| self.lineage.of(node))
    }

    /// Has the directory remember whether its data is suspect.
    pub fn set_suspect(&mut self, is_suspect: bool) {
        self.is_changed |= self.lineage.set_suspect(is_suspect);
    }

    /// Has the directory remember the applied level.
    pub fn note_level(&mut self, level: Level) {
        self.has_news |= self.lineage.note_level(level);
    }

    /// Returns whether a node may be listened to.
    pub fn admits(&self, node: NodeId) -> bool {
        !self.is_strict || self.known_to.contains_key(&node)
    }

    /// Notes how far the log of another node reaches, unless that is of a start that does not count.
    pub fn on_kept(&mut self, node: NodeId, kept: LogPosition) {
        let counts =
            self.introduced.get(&node).is_none_or(|(boot, _)| *boot == self.lineage.of(node).boot);
        self.has_news |= counts && self.lineage.note_kept(node, kept);
    }

    /// Notes that this node's log has grown. The writer records its end with the next lineage.
    pub fn on_written(&mut self) {
        self.has_news = true;
    }

    /// Returns whether the folder remembers that the level is to rise. It does from when the record
    /// of that is committed, before a snapshot can replace it.
    pub fn remembers_rising(&mut self, is_committed: bool) -> bool {
        self.is_changed |= is_committed && self.lineage.note_rising();
        self.lineage.rises()
    }

    /// Returns whether something waits to be written or told.
    pub fn has_more(&self) -> bool {
        self.is_changed || !self.promises.is_empty()
    }

    /// Returns the lineage if it must be written, after what else is to be written now.
    pub fn take_changed(&mut self, replica: &Replica) -> Option<Lineage> {
        self.is_changed |= replica.is_forgetful() && self.lineage.forget();
        std::mem::take(&mut self.is_changed).then(|| self.lineage.clone())
    }

    /// Returns the messages that may leave when the lineage is durable.
    pub fn take_promises(&mut self) -> Vec<(NodeId, Content)> {
        std::mem::take(&mut self.promises)
    }

    /// Tells a node that was heard of this start, until it remembers that.
    pub fn introduce(&mut self, to: NodeId, its_boot: Boot, now: Time, replica: &Replica) {
        if std::mem::replace(&mut self.generation, replica.generation()) != self.generation {
            self.known_to.values_mut().for_each(|boot| *boot = Boot(0)); // all are told again
        }
        if self.known_to.get(&to) == Some(&its_boot)
            || !(self.is_strict || are_understood(replica))
            || self.asked.get(&to).is_some_and(|at| now < *at + replica.config.heartbeat)
        {
            return;
        }
        let Some(introduction) = self.lineage.introduction() else { return };
        let introduction = Introduction { generation: replica.generation(), ..introduction };
        self.asked.insert(to, now);
        self.promises.push((to, Content::Introduction(introduction)));
    }

    /// Returns when an introduction is to be repeated, or the ends of logs are to be written down.
    pub fn deadline(&self, replica: &Replica) -> Option<Time> {
        let repeats = self.asked.values().map(|at| *at + replica.config.heartbeat);
        repeats.chain(self.has_news.then_some(self.next_exchange)).min()
    }

    /// Repeats introductions to nodes that were heard lately. The first one often comes before the
    /// connection, and without a leader no other frame follows until the election, which must find
    /// the logs compared.
    pub fn repeat(&mut self, now: Time, replica: &Replica, peers: &Peers) {
        let Config { heartbeat, election, .. } = replica.config;
        let due = self.asked.extract_if(.., |_, at| *at + heartbeat <= now);
        for (node, _) in due.collect::<Vec<_>>() {
            let is_heard = peers.heard(node).is_some_and(|at| now < at + election);
            if let Some(boot) = peers.boot(node).filter(|_| is_heard) {
                self.introduce(node, boot, now, replica);
            }
        }
    }

    /// Remembers the start of another node, unless its folder is an older copy. `fence` is
    /// that of the [`Recognition`].
    pub fn on_introduction(
        &mut self,
        from: NodeId,
        boot: Boot,
        told: &Introduction,
        fence: LogIndex,
    ) {
        let missing = self.lineage.missing(from, told);
        self.introduced.insert(from, (boot, told.generation));
        if missing.is_none() && self.lineage.may_count(from, boot, told) {
            self.is_changed |= self.lineage.remember(from, boot, told.generation);
        }
        let LastStart { generation, kept, .. } = self.lineage.of(from);
        let missing = missing.unwrap_or_default();
        let recognition =
            Recognition { boot, missing, kept, generation, fence, is_harmless: false };
        self.promises.push((from, Content::Recognition(recognition)));
    }

    /// Learns what another node remembers of this one. The node is forgetful if its folder lacks
    /// something.
    pub fn on_recognition(
        &mut self,
        from: NodeId,
        its: Boot,
        told: Recognition,
        is_older: bool,
    ) -> Option<Input> {
        let Recognition { boot, missing, kept, .. } = told;
        if boot != self.boot {
            return None;
        }
        if missing == Boot(0) {
            self.known_to.insert(from, its);
            self.repeat_kept(from); // it may have been down
        }
        // A node that was forgetful in this start has told that, or will.
        let is_news = !self.lineage.is_forgetful();
        is_news.then_some(Input::Recognized { by: from, is_older, kept })
    }

    /// Tells a node again how far this log reaches. An empty one must learn of commits before it votes.
    pub fn repeat_kept(&mut self, node: NodeId) {
        self.told.remove(&node);
        self.next_exchange = Time(0);
    }

    /// Calls [`exchange_kept`](Self::exchange_kept) at intervals.
    pub fn exchange_kept_if_due(&mut self, now: Time, raft: &Raft) {
        if now >= self.next_exchange {
            self.next_exchange = now + EXCHANGE_EVERY;
            self.exchange_kept(raft);
        }
    }

    /// Tells the others how far this node's log reaches, and writes down how far theirs do.
    pub fn exchange_kept(&mut self, raft: &Raft) {
        let replica = &raft.replica;
        let commit = replica.commit_index();
        let position = |index| Some(LogPosition { term: replica.log().term_at(index)?, index });
        for node in replica.membership().followers(replica.id) {
            if !self.known_to.contains_key(&node) {
                continue;
            }
            // A leader knows it sooner than the follower itself.
            let matched = raft.state().matched(node);
            if let Some(kept) = matched.and_then(|matched| position(matched.min(commit))) {
                self.on_kept(node, kept);
            }
            if let Some(own) = position(commit)
                && self.told.insert(node, own) != Some(own)
            {
                self.promises.push((node, Content::Kept(own)));
            }
        }
        self.is_changed |= std::mem::take(&mut self.has_news);
    }
}
