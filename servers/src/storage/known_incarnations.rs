//! The incarnations that a data directory knows: those of its own node, and the newest one of each
//! other node. They reveal an outdated copy of a directory, even if the whole cluster was stopped
//! meanwhile. Also records which level the cluster has reached, how long the node has supported
//! a higher one, and whether the node's data is suspect.

use std::collections::BTreeMap;

use messages::{Boot, HandshakeRequest, Level, LogIndex, LogPosition, NodeId, Term};
use states::Micros;

/// Maximum number of the node's own incarnations that are kept. Another node that has met none of
/// them since is out of date itself.
const MAX_OWN: usize = 32;
/// Maximum number of other nodes that are remembered. Those that have been gone for longest are
/// forgotten first.
const MAX_OTHERS: usize = 64;

/// The incarnations that a data directory knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownIncarnations {
    /// The node's own incarnations, in order; the present one is the last.
    own: Vec<Boot>,
    /// The promises of incarnations before this one are assumed to be lost.
    forgotten: Boot,
    others: BTreeMap<NodeId, LastIncarnation>,
    is_suspect: bool,
    /// The highest level that the node has applied; 0 if unknown.
    level: u64,
    /// For how long the node has run a program that supports the newest level, while its cluster
    /// was below that level.
    pub(crate) run_time: Micros,
}

/// What is known of another node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LastIncarnation {
    /// The other node's newest incarnation that may have counted.
    pub incarnation: Boot,
    /// The generation of the other node's directory when that node introduced `incarnation`.
    pub generation: LogIndex,
    /// The other node's log reached at least up to here, and all of that was committed.
    pub kept: LogPosition,
}

impl LastIncarnation {
    fn recency(&self) -> (LogPosition, Boot) {
        (self.kept, self.incarnation)
    }
}

impl KnownIncarnations {
    /// Returns the handshake that lists the node's incarnations; `None` if it has none.
    pub fn introduction(&self) -> Option<HandshakeRequest> {
        let (recent_incarnations, incarnations_recovered_before) =
            (self.own.clone(), self.forgotten);
        (!recent_incarnations.is_empty()).then_some(HandshakeRequest {
            recent_incarnations,
            incarnations_recovered_before,
            ..HandshakeRequest::default()
        })
    }

    /// Returns the present incarnation of the node; zero if none is known.
    pub(in crate::storage) fn present(&self) -> Boot {
        self.own.last().copied().unwrap_or_default()
    }

    /// Adds the present incarnation of the node.
    pub fn add(&mut self, incarnation: Boot) {
        self.own.push(incarnation);
        if self.own.len() > MAX_OWN {
            self.own.remove(0);
            self.forgotten = self.forgotten.max(self.own[0]);
        }
    }

    /// Records that the promises of all earlier incarnations must be assumed lost. Returns whether
    /// anything has changed.
    pub fn mark_promises_lost(&mut self) -> bool {
        let present = self.present();
        std::mem::replace(&mut self.forgotten, present) != present
    }

    /// Returns whether the current incarnation assumes that the promises of earlier ones are lost.
    pub fn is_recovering(&self) -> bool {
        self.own.last() == Some(&self.forgotten)
    }

    /// Returns an incarnation of another node that the directory of that node has lost; `None` if
    /// it has lost none, as far as is known here.
    pub fn lost_incarnation(&self, node: NodeId, introduction: &HandshakeRequest) -> Option<Boot> {
        let LastIncarnation { incarnation: newest, generation, .. } = *self.others.get(&node)?;
        let is_known = introduction.recent_incarnations.contains(&newest)
            || newest < introduction.incarnations_recovered_before
            || generation < introduction.directory_generation;
        (!is_known).then_some(newest)
    }

    /// Returns whether an incarnation of another node may count, and so replaces the one that is
    /// known. With fences, an incarnation of a recovering or replaced directory cannot count before
    /// the directory has a new generation.
    pub fn may_count(&self, node: NodeId, incarnation: Boot, told: &HandshakeRequest) -> bool {
        self.others.get(&node).filter(|_| self.has_fences()).is_none_or(|last| {
            told.directory_generation > last.generation
                || (told.directory_generation == last.generation
                    && told.incarnations_recovered_before != incarnation)
        })
    }

    pub(crate) fn has_fences(&self) -> bool {
        self.level() >= Level::ELEVENTH
    }

    /// Returns what is known of another node.
    pub fn of(&self, node: NodeId) -> LastIncarnation {
        self.others.get(&node).copied().unwrap_or_default()
    }

    /// Records the current incarnation of another node. Returns whether anything has changed.
    pub fn remember(&mut self, node: NodeId, incarnation: Boot, generation: LogIndex) -> bool {
        let last = self.others.entry(node).or_default();
        let is_news = (last.incarnation, last.generation) != (incarnation, generation);
        (last.incarnation, last.generation) = (incarnation, generation);
        if self.others.len() > MAX_OTHERS {
            let oldest = self
                .others
                .iter()
                .min_by_key(|(id, last)| (**id == node, last.recency()))
                .map(|(node, _)| *node);
            oldest.and_then(|node| self.others.remove(&node));
        }
        is_news
    }

    /// Records how far the log of another node reaches, if an incarnation of it is known. Returns
    /// whether anything has changed.
    pub fn record_log_end(&mut self, node: NodeId, kept: LogPosition) -> bool {
        let last = self.others.get_mut(&node).filter(|last| last.kept < kept);
        last.map(|last| last.kept = kept).is_some()
    }

    /// Returns positions that are known to be committed.
    pub fn committed(&self) -> impl Iterator<Item = LogPosition> {
        self.others.values().map(|last| last.kept)
    }

    /// Records an applied level. Returns whether it is higher than the recorded one.
    pub(crate) fn note_level(&mut self, Level(level): Level) -> bool {
        let is_news = level > self.level;
        self.level = self.level.max(level);
        is_news
    }

    /// Returns a lower bound for the cluster's level, without reading the log.
    pub(crate) fn level(&self) -> Level {
        Level(self.level)
    }

    /// Records whether the node's data differs from that of an agreeing majority. Returns whether
    /// anything has changed.
    pub fn set_suspect(&mut self, is_suspect: bool) -> bool {
        std::mem::replace(&mut self.is_suspect, is_suspect) != is_suspect
    }

    /// Returns whether the node's data differed from that of a majority when last compared.
    pub fn is_suspect(&self) -> bool {
        self.is_suspect
    }

    /// Returns whether `self` and `other` agree in all that must survive the loss of a slot.
    pub(in crate::storage) fn has_promises_of(&self, other: &KnownIncarnations) -> bool {
        let start = |(node, last): (&NodeId, &LastIncarnation)| (*node, last.incarnation);
        self.introduction() == other.introduction()
            && self.is_suspect == other.is_suspect
            && self.others.iter().map(start).eq(other.others.iter().map(start))
    }

    /// Encodes as much as fits into `room` numbers: all own incarnations or nothing, and the newest
    /// incarnations of others. The superblock stores the run time itself.
    pub(in crate::storage) fn encode(&self, room: usize) -> Vec<u64> {
        let Some(room) = room.checked_sub(MAX_OWN + 8) else { return Vec::new() };
        let mut words = vec![self.forgotten.0, self.own.len() as u64];
        words.extend(self.own.iter().map(|incarnation| incarnation.0));
        let mut others: Vec<_> = self.others.iter().collect();
        others.sort_by_key(|(_, last)| std::cmp::Reverse(last.recency()));
        others.truncate(room / 5);
        words.push(others.len() as u64);
        for (node, LastIncarnation { incarnation, kept, .. }) in &others {
            words.extend([node.0, incarnation.0, kept.term.0, kept.index.0]);
        }
        // The first of these words is no longer used.
        words.extend([0, self.is_suspect.into(), self.level]);
        words.extend(others.iter().map(|(_, last)| last.generation.0));
        words.extend([0, 0]); // no longer used
        words
    }

    /// Decodes what [`KnownIncarnations::encode`] has encoded. Directories of older programs have
    /// zeros there.
    pub(in crate::storage) fn decode(mut words: impl Iterator<Item = u64>) -> KnownIncarnations {
        let mut next = || words.next().unwrap_or(0);
        let forgotten = Boot(next());
        let own = (0..next().min(MAX_OWN as u64)).map(|_| Boot(next())).collect();
        let others = (0..next().min(MAX_OTHERS as u64)).map(|_| {
            let (node, incarnation) = (NodeId(next()), Boot(next()));
            let kept = LogPosition { term: Term(next()), index: LogIndex(next()) };
            (node, incarnation, kept)
        });
        let others = Vec::from_iter(others);
        let (_unused, is_suspect, level) = (next(), next() == 1, next());
        let complete = |(node, incarnation, kept)| {
            (node, LastIncarnation { incarnation, generation: LogIndex(next()), kept })
        };
        let others = others.into_iter().map(complete).collect();
        let _unused = (next(), next());
        KnownIncarnations { own, forgotten, others, is_suspect, level, run_time: Micros(0) }
    }
}
