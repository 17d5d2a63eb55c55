//! Changes of the members (paper, section 6): joint consensus for the voters, a single entry for
//! all else. Each entry is in force as soon as it is in the log. Must never begin a change while
//! another is under way, nor before this leader has committed an entry of its own term: only then
//! does it know whether a change that it has found in its log is committed.

mod stalled;

use std::collections::BTreeSet;
use std::sync::Arc;

use messages::{LONGEST_LEASE, Learner, Level, LogIndex, Membership, NodeId, Payload};

use self::stalled::Stalled;
use super::Leader;
use super::extensions::hooks;
use super::progress::Progress;
use crate::{Answer, Decision, Micros, Replica, Time};

/// Number of election timeouts in which both majorities must commit a change. Meanwhile, nothing
/// else is committed either.
const TIMEOUT: u64 = 2;
/// Number of election timeouts after a change was taken back before learners are promoted again.
const REST: u64 = 20;
/// Number of election timeouts for which a former member gets the log, so that it knows that it is
/// none, and stands for no election.
const FAREWELL: u64 = 10;

/// The changes of the voters that a leader has begun.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Changes {
    /// The one that is not committed yet.
    open: Option<Box<Joint>>,
    /// The learners that are not to be promoted now.
    deferred: Vec<NodeId>,
    /// Time before which no learner is promoted, because the last change was taken back.
    rest: Time,
    /// Set while former members are told that they are none: the time until which that is tried.
    farewell: Option<Time>,
    /// Set while a committed change cannot end, because it waits for data nodes.
    stalled: Option<Stalled>,
}

/// A change of the voters that nobody has committed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Joint {
    /// The entry that begins the change.
    index: LogIndex,
    /// Time until which it must be committed.
    until: Time,
    /// The members before it.
    before: Arc<Membership>,
}

impl Leader {
    /// Changes the members to these, which the caller has made from the present ones.
    pub(crate) fn on_change(&mut self, replica: &mut Replica, wanted: Arc<Membership>) -> Answer {
        let present = replica.membership();
        if replica.log.level() < Level::NINTH {
            return Answer::Outdated(replica.id, replica.log.level());
        }
        if wanted.version != present.version {
            return Answer::OtherVersion(present.version);
        }
        if !self.may_change(replica) {
            return Answer::Changing;
        }
        if wanted.is_joint() || wanted.voters.is_empty() || wanted.lease > LONGEST_LEASE {
            return Answer::InvalidMembers;
        }
        // The next step may append an entry. No member can have that yet, so a member only needs to
        // keep up with the entries before it.
        let (present, last) = (Arc::clone(present), replica.log.last().index);
        let wanted = match self.prepare_change(replica, &wanted) {
            Ok(wanted) => Arc::new(wanted),
            Err(refusal) => return refusal,
        };
        if wanted.voters == present.voters {
            let mut next = Membership { version: present.version + 1, ..(*wanted).clone() };
            next.learners.retain(|learner| !next.voters.contains(&learner.node));
            next.forget_strangers();
            return self.append_members(replica, next);
        }
        let begun = Membership { voters: present.voters.clone(), ..(*wanted).clone() };
        let voters = wanted.voters.clone();
        self.begin_change(replica, &begun, voters, last)
    }

    /// Returns whether no change is under way.
    pub(super) fn may_change(&self, replica: &Replica) -> bool {
        replica.commit_index >= self.no_op
            && replica.log.membership_index() <= replica.commit_index
            && !replica.membership().is_joint()
    }

    /// Appends the entry from which on both majorities decide, if most of the next voters have the
    /// log up to `last` and answer: otherwise the cluster might stand still.
    fn begin_change(
        &mut self,
        replica: &mut Replica,
        members: &Membership,
        next_voters: BTreeSet<NodeId>,
        last: LogIndex,
    ) -> Answer {
        let has_log = |voter| voter == replica.id || self.gets_all_up_to(replica, voter, last);
        if let Some(refusal) = self.check_next_voters(replica, &next_voters, has_log) {
            return refusal;
        }
        let before = Arc::clone(replica.membership());
        let answer = self.append_members(replica, members.towards(next_voters));
        if let Answer::Appended(position) = answer {
            replica.decide(Decision::ChangesVoters(position.index));
            let until = after(replica, TIMEOUT);
            self.changes.open = Some(Box::new(Joint { index: position.index, until, before }));
        }
        answer
    }

    /// Returns whether a member was heard within an election timeout, and all that it lacks of the
    /// log is on its way.
    fn keeps_up(&self, replica: &Replica, member: NodeId) -> bool {
        self.gets_all_up_to(replica, member, replica.log.last().index)
    }

    /// Like [`keeps_up`](Self::keeps_up), for the log up to `last`.
    pub(super) fn gets_all_up_to(&self, replica: &Replica, member: NodeId, last: LogIndex) -> bool {
        let keeps_up = |progress: &Progress| {
            let waiting = hooks::tolerated_lag(replica, member, progress);
            progress.counts() && progress.keeps_up(LogIndex(last.0.saturating_sub(waiting)))
        };
        self.hears(replica, member) && self.progress.get(&member).is_some_and(keeps_up)
    }

    /// Returns whether this member was heard within an election timeout.
    pub(super) fn hears(&self, replica: &Replica, member: NodeId) -> bool {
        let heard = self.progress.get(&member).and_then(Progress::level);
        heard.is_some_and(|(_, at)| replica.now < at + replica.config.election)
    }

    /// Goes on with what the members state: ends a change, lets learners vote, or takes a change
    /// back that takes too long.
    pub(super) fn advance_members(&mut self, replica: &mut Replica) {
        self.let_former_members_go(replica);
        if replica.commit_index < self.no_op {
            return;
        }
        if replica.log.membership_index() > replica.commit_index {
            if self.changes.open.as_ref().is_some_and(|joint| replica.now >= joint.until) {
                self.roll_back(replica);
            }
            return;
        }
        self.changes.open = None;
        if replica.membership().is_joint() {
            self.end_change(replica);
        } else if replica.now >= self.changes.rest {
            self.promote(replica);
        }
    }

    /// Ends a change that both majorities have committed. A leader that is no voter afterwards lets
    /// one of the next voters do that.
    fn end_change(&mut self, replica: &mut Replica) {
        if !self.may_end_change(replica) {
            return self.revert_if_stalled(replica);
        }
        self.changes.stalled = None;
        if !replica.membership().next_voters.contains(&replica.id) {
            if self.transfer.is_none() {
                self.on_transfer(replica, None);
            }
            return;
        }
        let members = replica.membership().changed();
        if let Answer::Appended(position) = self.append_members(replica, members) {
            replica.decide(Decision::ChangedVoters(position.index));
        }
    }

    pub(crate) fn defer_promotion(&mut self, learners: Vec<NodeId>) {
        self.changes.deferred = learners;
    }

    /// Begins to make voters of the learners that join and have the log.
    fn promote(&mut self, replica: &mut Replica) {
        let members = replica.membership();
        if members.learners.is_empty() {
            return;
        }
        let is_ready = |learner: &&Learner| {
            learner.joins
                && !self.changes.deferred.contains(&learner.node)
                && self.keeps_up(replica, learner.node)
        };
        let mut ready: Vec<&Learner> = members.learners.iter().filter(is_ready).collect();
        self.limit_promotions(replica, &mut ready);
        if ready.is_empty() {
            return;
        }
        let mut voters = members.voters.clone();
        for learner in ready {
            voters.insert(learner.node);
            voters.retain(|voter| !learner.replaces.contains(voter));
        }
        let members = Arc::clone(members);
        self.begin_change(replica, &members, voters, replica.log.last().index);
    }

    /// States the members again as they were before a change that is not committed. Allowed only to
    /// the leader that has begun the change, in the same term, and only until it is committed: a
    /// later leader would go on with it.
    pub(super) fn roll_back(&mut self, replica: &mut Replica) {
        let Some(joint) = &self.changes.open else { return };
        if joint.index <= replica.commit_index || joint.index != replica.log.membership_index() {
            return;
        }
        let version = replica.membership().version + 1;
        let before = Membership { version, ..(*joint.before).clone() };
        if let Answer::Appended(position) = self.append_members(replica, before) {
            replica.decide(Decision::TakesChangeBack(position.index));
            self.changes.open = None; // only now: without disk space, the next turn tries again
            self.changes.rest = after(replica, REST);
        }
    }

    /// Returns whether this leader has begun a change that is neither committed nor overdue. It must
    /// keep leading until then, because no other leader may roll the change back.
    pub(super) fn may_still_roll_back(&self, replica: &Replica) -> bool {
        let is_open =
            |joint: &Joint| joint.index > replica.commit_index && replica.now < joint.until;
        self.changes.open.as_deref().is_some_and(is_open)
    }

    /// Appends an entry that states the members, if there is room for it.
    fn append_members(&mut self, replica: &mut Replica, members: Membership) -> Answer {
        let payload = Payload::Members(Arc::new(members));
        if let Some(refusal) = self.refusal(replica, &payload) {
            return refusal;
        }
        let position = self.append(replica, payload);
        let followers: BTreeSet<NodeId> = replica.followers().into_iter().collect();
        if self.progress.keys().any(|peer| !followers.contains(peer)) {
            self.changes.farewell = Some(after(replica, FAREWELL));
        }
        let next = replica.log.last().index.next();
        for peer in followers {
            let new = || Progress::new(next, None, replica.now);
            self.progress.entry(peer).or_insert_with(new);
        }
        Answer::Appended(position)
    }

    /// Sends nothing more to former members that know that they are none, or that do not answer.
    fn let_former_members_go(&mut self, replica: &Replica) {
        let Some(until) = self.changes.farewell else { return };
        let (members, index) = (replica.membership(), replica.log.membership_index());
        let stays = |peer: &NodeId, progress: &Progress| {
            members.is_member(*peer) || (progress.matched() < index && replica.now < until)
        };
        self.progress.retain(|peer, progress| stays(peer, progress));
        if self.progress.keys().all(|peer| members.is_member(*peer)) {
            self.changes.farewell = None;
        }
    }
}

/// Returns the time after this number of election timeouts.
fn after(replica: &Replica, timeouts: u64) -> Time {
    replica.now + Micros(timeouts * replica.config.election.0)
}
