//! Nodes remember each other's starts, so that one whose data folder is an older copy is recognized, even if
//! the whole cluster was stopped meanwhile. Must never let a message of the rules in whose sender does not
//! remember the present start of this node: with whom it votes and stores entries, that one must be able to
//! say so later, when the folder was replaced.
//!
//! A copy that was made while its node ran knows the newest start. So nodes also remember how far each other's
//! logs reach.

use std::collections::BTreeMap;

use messages::{Boot, Content, Introduction, Level, LogPosition, NodeId, Recognition};
use states::{Config, Input, Micros, Replica, Time};

use crate::group::server::Server;
use crate::machine::StateMachine;
use crate::storage::Lineage;

/// Interval at which a node tells how far its log reaches, and writes down what the others have told. That
/// costs a sync, for which entries wait.
const EXCHANGE_EVERY: Micros = Micros(1_000_000);

/// What a server has told other nodes of its starts, and they to it.
#[derive(Debug)]
pub(crate) struct Introductions {
    lineage: Lineage,
    /// The lineage has changed since it was last written.
    is_changed: bool,
    /// The logs of others reach further than is written down.
    has_news: bool,
    /// How far this node's log reaches, as each of the others was last told.
    told: BTreeMap<NodeId, LogPosition>,
    next_exchange: Time,
    /// Whether others must remember this start before they are listened to. A node whose log was at a
    /// lower level when it started may have heard them before.
    is_strict: bool,
    /// The boots of the nodes that remember this start.
    known_to: BTreeMap<NodeId, Boot>,
    /// When others were asked, within the last heartbeat interval.
    asked: BTreeMap<NodeId, Time>,
    /// Messages that leave when the lineage is durable.
    pub promises: Vec<(NodeId, Content)>,
}

impl Introductions {
    pub fn new(lineage: Lineage, replica: &Replica) -> Introductions {
        Introductions {
            is_strict: lineage.introduction().is_some() && replica.log().level() >= Level::SIXTH,
            lineage,
            is_changed: false,
            has_news: false,
            told: BTreeMap::new(),
            next_exchange: Time(0),
            known_to: BTreeMap::new(),
            asked: BTreeMap::new(),
            promises: Vec::new(),
        }
    }

    /// Returns whether a node may be listened to.
    pub fn admits(&self, node: NodeId) -> bool {
        !self.is_strict || self.known_to.contains_key(&node)
    }

    /// Notes how far the log of another node reaches.
    pub fn on_kept(&mut self, node: NodeId, kept: LogPosition) {
        self.has_news |= self.lineage.note_kept(node, kept);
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
}

impl<M: StateMachine> Server<M> {
    /// Tells a node that was heard of this start, until it remembers that.
    pub(crate) fn introduce(&mut self, to: NodeId, its_boot: Boot) {
        let Introductions { lineage, known_to, asked, promises, .. } = &mut self.introductions;
        let replica = &self.raft.replica;
        if known_to.get(&to) == Some(&its_boot)
            || replica.log().level() < Level::SIXTH
            || asked.get(&to).is_some_and(|at| self.now < *at + replica.config.heartbeat)
        {
            return;
        }
        let Some(introduction) = lineage.introduction() else { return };
        asked.insert(to, self.now);
        promises.push((to, Content::Introduction(introduction)));
    }

    /// Returns when an introduction is to be repeated.
    pub(crate) fn introductions_deadline(&self) -> Option<Time> {
        self.introductions.asked.values().min().map(|at| *at + self.replica().config.heartbeat)
    }

    /// Repeats introductions to nodes that were heard lately. The first one often comes before the connection,
    /// and without a leader no other frame follows until the election, which must find the logs compared.
    pub(crate) fn repeat_introductions(&mut self) {
        let Config { heartbeat, election, .. } = self.replica().config;
        let due = self.introductions.asked.extract_if(.., |_, at| *at + heartbeat <= self.now);
        for (node, _) in due.collect::<Vec<_>>() {
            let is_heard = self.peers.heard(node).is_some_and(|at| self.now < at + election);
            if let Some(boot) = self.peers.boot(node).filter(|_| is_heard) {
                self.introduce(node, boot);
            }
        }
    }

    /// Returns whether the rules get the messages of a node.
    pub fn listens_to(&self, node: NodeId) -> bool {
        self.introductions.admits(node)
    }

    /// Remembers the start of another node, unless its folder is an older copy.
    pub(crate) fn on_introduction(&mut self, from: NodeId, boot: Boot, told: &Introduction) {
        let Introductions { lineage, is_changed, promises, .. } = &mut self.introductions;
        let missing = lineage.missing(from, told);
        if missing.is_none() {
            *is_changed |= lineage.remember(from, boot);
        }
        let kept = lineage.of(from).kept;
        let recognition = Recognition { boot, missing: missing.unwrap_or_default(), kept };
        promises.push((from, Content::Recognition(recognition)));
    }

    /// Learns what another node remembers of this one. The node is forgetful if its folder lacks something.
    pub(crate) fn on_recognition(&mut self, from: NodeId, its_boot: Boot, answer: Recognition) {
        let Recognition { boot, missing, kept } = answer;
        if boot != self.settings.boot {
            return;
        }
        let is_known = missing == Boot(0);
        if is_known {
            self.introductions.known_to.insert(from, its_boot);
            self.introductions.told.remove(&from); // it may have been down
        }
        // A node that was forgetful in this start has told that, or will.
        if !self.introductions.lineage.is_forgetful() {
            self.step(Input::Recognized { by: from, is_older: !is_known, kept });
        }
    }

    /// Calls [`exchange_kept`](Server::exchange_kept) at intervals. Heartbeats bring enough turns for that.
    pub(crate) fn exchange_kept_if_due(&mut self) {
        if self.now >= self.introductions.next_exchange {
            self.introductions.next_exchange = self.now + EXCHANGE_EVERY;
            self.exchange_kept();
        }
    }

    /// Tells the others how far this node's log reaches, and writes down how far theirs do.
    pub(crate) fn exchange_kept(&mut self) {
        let (replica, introductions) = (&self.raft.replica, &mut self.introductions);
        let commit = replica.commit_index();
        let position = |index| Some(LogPosition { term: replica.log().term_at(index)?, index });
        for node in replica.membership().followers(replica.id) {
            if !introductions.known_to.contains_key(&node) {
                continue;
            }
            // A leader knows it sooner than the follower itself.
            let matched = self.raft.state().matched(node);
            if let Some(kept) = matched.and_then(|matched| position(matched.min(commit))) {
                introductions.on_kept(node, kept);
            }
            if let Some(own) = position(commit)
                && introductions.told.insert(node, own) != Some(own)
            {
                introductions.promises.push((node, Content::Kept(own)));
            }
        }
        introductions.is_changed |= std::mem::take(&mut introductions.has_news);
    }
}
