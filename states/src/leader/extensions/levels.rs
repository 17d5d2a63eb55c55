//! Feature levels in a cluster whose members run different releases. A feature level is a version
//! of the rules by which the log is applied.
//!
//! The leader must never send entries or snapshots to a follower until that follower has reported,
//! since its last restart, that it supports the log's level. The first level needs no report.

use messages::{Level, NodeId, Payload};

use crate::leader::Leader;
use crate::leader::progress::Progress;
use crate::{Answer, Config, Decision, Replica, RequestId};

/// Returns the payload of a new leader's first entry, which is normally a no-op. In an empty log,
/// the entry instead sets the level with which the cluster was created. In a log that an older
/// release has left below the minimum level, it raises the level. Like any first entry, that needs
/// only a majority, so old data also opens after the loss of a node. Every entry of this leader
/// then follows the rules of at least that level.
pub(in crate::leader) fn first_entry_payload(replica: &mut Replica) -> Payload {
    let Config { first_level, min_level, .. } = replica.config;
    let is_new_cluster = replica.log.last().index.0 == 0;
    let level = if is_new_cluster { first_level.max(min_level) } else { min_level };
    if replica.log.level() >= level {
        return Payload::NoOp;
    }
    if !is_new_cluster {
        replica.record_decision(Decision::Raises(level));
    }
    Payload::RaiseLevel(level)
}

impl Leader {
    /// Returns the highest feature level that this follower supports, if it has reported one.
    pub(crate) fn max_supported_level(&self, follower: NodeId) -> Option<Level> {
        self.progress
            .get(&follower)
            .and_then(Progress::supported_level_and_report_time)
            .map(|(level, _)| level)
    }

    /// Handles a request to raise the cluster's feature level. Appends an entry that does so if
    /// every member, except silent standbys, supports the new level, and refuses the request otherwise.
    pub(crate) fn on_raise_level_request(
        &mut self,
        replica: &mut Replica,
        id: RequestId,
        level: Level,
    ) {
        let payload = Payload::RaiseLevel(level);
        let blocker = self.level_raise_rejection(replica, level);
        let answer = match blocker.or_else(|| self.proposal_rejection(replica, &payload)) {
            Some(refusal) => refusal,
            None => {
                replica.record_decision(Decision::Raises(level));
                Answer::Appended(self.append(replica, payload))
            }
        };
        replica.answer_request(id, answer);
    }

    /// Returns a refusal that names a member which does not support `level`, or which has not been
    /// heard from within an election timeout. Returns `None` if there is no such member. A silent
    /// standby does not count, since its site may be lost. If it returns with an older release, it
    /// receives no entries.
    fn level_raise_rejection(&self, replica: &Replica, level: Level) -> Option<Answer> {
        if replica.config.is_plain_protocol() {
            return Some(Answer::LevelTooLow(replica.id, Level::FIRST));
        }
        self.progress.iter().find_map(|(peer, progress)| {
            match progress.supported_level_and_report_time() {
                Some((known, heard)) if replica.now < heard + replica.config.election => {
                    (known < level).then_some(Answer::LevelTooLow(*peer, known))
                }
                Some(_) | None => {
                    (!replica.is_standby(*peer)).then_some(Answer::MemberUnresponsive(*peer))
                }
            }
        })
    }
}
