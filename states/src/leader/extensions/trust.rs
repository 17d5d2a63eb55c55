//! Followers that may have forgotten votes and entries ([`crate::extensions::recovering`] has the
//! rule, and why it is safe). Must never count such a follower before it has an entry that was
//! appended after this leader heard that it is recovering, and that a quorum without it has
//! committed.

use messages::{Level, LogIndex, LogPosition, Message, NodeId, Payload, Recovering, Round};

use super::readmission::{Barrier, Readmission, uses_fences};
use crate::leader::Leader;
use crate::leader::progress::Progress;
use crate::{Decision, Replica, quorum};

impl Leader {
    /// Notes that a follower was recovering when it sent a reply. Returns whether the reply says
    /// anything: if the follower counts by now, the reply is late, and what the reply promised does
    /// not count.
    pub(in crate::leader) fn on_recovering(
        &mut self,
        replica: &mut Replica,
        from: NodeId,
        marked: &Recovering,
    ) -> bool {
        let Some(progress) = self.progress.get(&from) else { return true };
        if let Some(present) = progress.readmission.filter(|it| it.run == marked.run) {
            return !present.is_complete();
        }
        // Two processes with one id would otherwise displace each other for ever.
        let has_answered = progress.readmission.is_some() || progress.echoed() > Round(0);
        if uses_fences(replica) && has_answered && self.hears(replica, from) {
            return false;
        }
        self.distrust(replica, from, marked);
        true
    }

    /// Returns whether a reply counts that is neither marked as recovering nor fenced.
    pub(in crate::leader) fn believes(
        &mut self,
        replica: &Replica,
        from: NodeId,
        reply: &Message,
    ) -> bool {
        let Some(progress) = self.progress.get_mut(&from) else { return true };
        if uses_fences(replica) {
            progress.counted_at = Some(replica.now);
        }
        if let Some(readmission) = &mut progress.readmission {
            if !matches!(reply, Message::HeartbeatReply(_)) {
                readmission.on_promise();
            }
            if readmission.needs_fence(replica) {
                progress.restart(replica, None); // the directory that counts is still there
            }
        }
        progress.counts()
    }

    /// Reminds a follower of the entries that it has acknowledged in this term, and seems to lack.
    /// A late reply may be the reason, so only the follower knows whether that is so.
    pub(in crate::leader) fn remind(&mut self, replica: &mut Replica, follower: NodeId) {
        if self.level_of(follower).is_some_and(|level| level >= Level::NINTH) {
            let index = self.matched(follower).unwrap_or_default();
            let term = replica.log.term_at(index).unwrap_or_default();
            replica.send(follower, Message::Remind(LogPosition { term, index }));
        }
    }

    fn distrust(&mut self, replica: &mut Replica, follower: NodeId, marked: &Recovering) {
        let Some(progress) = self.progress.get_mut(&follower) else { return };
        let is_first = self.no_op == LogIndex(1) && replica.log.fence(follower) == LogIndex(0);
        // In a new cluster nobody has acknowledged anything yet. A follower may know better than a
        // first leader that was deposed without noticing.
        let is_new = is_first && replica.commit_index == LogIndex(0) && !marked.established;
        // The first leader knows of all that was ever acknowledged: this may be a late first start.
        let is_late = is_first && progress.matched() == LogIndex(0);
        let emptied = (marked.was_empty && !is_late)
            || progress.readmission.is_some_and(|it| it.emptied && it.needs_fence(replica));
        let next = replica.log.last().index.next();
        let barrier = if is_new { Barrier::None } else { Barrier::Entry(next) };
        progress.restart(replica, Some(Readmission::new(marked.run, emptied, barrier)));
        if !is_new && !is_late {
            replica.decide(Decision::Distrusts(follower));
        }
    }

    /// Trusts followers again that have everything which they may have forgotten, and tells them
    /// until they know. Appends the entries for which others wait.
    pub(in crate::leader) fn restore_trust(&mut self, replica: &mut Replica) {
        let (mut needs_entry, mut unfenced) = (false, Vec::new());
        for (peer, progress) in &mut self.progress {
            let matched = progress.matched();
            let Some(readmission) = &mut progress.readmission else { continue };
            let is_news = readmission.is_catching_up();
            if let Some(trust) = readmission.advance(replica, matched) {
                progress.counted_at = Some(replica.now);
                replica.send(*peer, Message::Trust(trust));
                if is_news && replica.commit_index > LogIndex(1) {
                    replica.decide(Decision::Trusts(*peer));
                }
            }
            needs_entry |= readmission.needs_entry(replica) && matched == replica.log.last().index;
            if readmission.needs_fence(replica) {
                unfenced.push((*peer, *readmission));
            }
        }
        if needs_entry && self.refusal(replica, &Payload::NoOp).is_none() {
            self.append(replica, Payload::NoOp);
        }
        for (node, Readmission { run, emptied, .. }) in unfenced {
            let fence = Payload::Fence { node, emptied };
            if self.may_fence(replica, node) && self.refusal(replica, &fence).is_none() {
                let barrier = Barrier::Fence(self.append(replica, fence).index);
                let fenced = Some(Readmission::new(run, emptied, barrier));
                self.progress.entry(node).and_modify(|progress| progress.readmission = fenced);
            }
        }
    }

    /// Returns whether the member's directory that counts is silent, and both its replacement and a
    /// quorum without it answer. A fence that cannot be committed would only shut out a directory
    /// that may return. Safety does not depend on this.
    fn may_fence(&self, replica: &Replica, node: NodeId) -> bool {
        let answers = |peer| {
            self.progress.get(&peer).and_then(Progress::level).is_some_and(|(level, at)| {
                level >= replica.log.level() && replica.now <= at + replica.config.election
            })
        };
        let counts = |peer| self.progress.get(&peer).is_some_and(Progress::counts);
        let counted_at = self.progress[&node].counted_at;
        replica.membership().is_member(node)
            && counted_at.is_none_or(|at| replica.now >= at + replica.config.election)
            && answers(node)
            && quorum::agrees(replica.membership(), |voter| {
                voter == replica.id || (counts(voter) && answers(voter))
            })
    }

    /// Handles a reply to entries, a heartbeat or a snapshot.
    pub(in crate::leader) fn on_reply(
        &mut self,
        replica: &mut Replica,
        from: NodeId,
        reply: &Message,
    ) {
        match reply {
            Message::AppendEntriesReply(reply) => {
                self.on_append_entries_reply(replica, from, reply.outcome.clone());
            }
            Message::HeartbeatReply(reply) => self.on_heartbeat_reply(replica, from, reply),
            Message::SnapshotReply(reply) => self.on_snapshotted(replica, from, reply.position),
            Message::PreVote(_)
            | Message::PreVoteReply(_)
            | Message::RequestVote(_)
            | Message::RequestVoteReply(_)
            | Message::AppendEntries(_)
            | Message::Heartbeat(_)
            | Message::TimeoutNow
            | Message::Stamped(_)
            | Message::Recovering(_)
            | Message::Remind(_)
            | Message::Fenced(_)
            | Message::Trust(_)
            | Message::AskForEntries(_)
            | Message::LentEntries(_) => {
                replica.decide(Decision::Impossible(from, "another message where a reply belongs"));
            }
        }
    }
}
