//! Admin requests to a leader: to transfer leadership, to change the members, and to raise the
//! log's level. Must never decide whether an admin request is allowed: the Raft core does that.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use messages::{Level, LogIndex, LogPosition, Membership, NodeId};
use states::{Answer, Input, Micros, Raft, RequestId, Role, Time};

use crate::os::log::warn;

/// The id under which admin requests are passed to the Raft core. No client request has this id.
pub(crate) const ADMIN_REQUEST: RequestId = RequestId(u64::MAX);

/// An admin request to a leader.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(alias = "admin_request")]
pub enum Order {
    /// Transfer leadership to this voter, or else to the best-prepared one.
    #[doc(alias = "leadership_transfer")]
    HandOver(Option<NodeId>),
    /// Change to this membership, which must be derived from the current one.
    Change(Arc<Membership>),
    /// Raise the log's level to the newest that this program knows.
    RaiseLevel,
}

impl Order {
    /// Returns whether a member may lead once this request has been carried out by the `leader`.
    pub(crate) fn lets_lead(&self, node: NodeId, leader: NodeId, present: &Membership) -> bool {
        match self {
            Order::HandOver(Some(to)) => node == *to && node != leader && present.is_voter(node),
            Order::HandOver(None) => node != leader && present.is_voter(node),
            Order::Change(wanted) if wanted.is_joint() => wanted.next_voters.contains(&node),
            Order::Change(wanted) => wanted.voters.contains(&node),
            Order::RaiseLevel => node == leader,
        }
    }
}

/// Result of an admin request that was carried out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdminSuccess {
    /// The given node is now the leader.
    LedBy(NodeId),
    /// The membership entry is at this position. If it changes the voters, the leader completes the
    /// change by itself.
    Stated(LogPosition),
    /// The applied log has the newest level.
    Raised,
}

/// Reason why an admin request was not carried out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdminError {
    /// This node does not lead.
    NotLeader,
    /// The leader has not heard from this member recently.
    Unheard(NodeId),
    /// This member's version supports only levels up to the given one, or the log has not been
    /// raised above that level.
    Outdated(NodeId, Level),
    /// This member knows of an archiver that could not read the entries of the newest level.
    OlderArchiver(NodeId),
    /// No other voter could lead, or the requested one could not.
    NoSuccessor,
    /// This voter was asked to take over, but did not do so in time.
    LeadsOn(NodeId),
    /// Another change is under way, or the leader is new.
    Changing,
    /// The present members have this version, and the admin request was made for another.
    OtherVersion(u64),
    /// Too few of the new voters are up to date and responsive. The given voter is not, or is cut
    /// off from another one, so the new voters could not elect a leader.
    Lags(NodeId),
    /// There would be no voter.
    InvalidMembers,
    /// Too many writes are pending.
    Busy,
    /// The disk is full.
    Full,
    /// The admin request may still be carried out.
    Uncertain,
    /// The node is stopping.
    Stopped,
}

impl fmt::Display for AdminError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            AdminError::NotLeader => "this node is not the leader",
            AdminError::Unheard(_) => "a member is not responding",
            AdminError::Outdated(..) => {
                "not all nodes run this version, or the log was not upgraded"
            }
            AdminError::OlderArchiver(_) => "an archiver runs an older version",
            AdminError::NoSuccessor => "no such voter could lead now",
            AdminError::LeadsOn(_) => "the other node did not take over in time",
            AdminError::Changing => {
                "another membership change is in progress, or the leader is new"
            }
            AdminError::OtherVersion(_) => "the members have changed meanwhile",
            AdminError::Lags(_) => "most of the new voters must have the log and answer",
            AdminError::InvalidMembers => "a cluster needs a voter",
            AdminError::Busy => "too many writes wait",
            AdminError::Full => "no space left on the disk",
            AdminError::Uncertain => "it is not committed yet, but may still take effect",
            AdminError::Stopped => "the node is stopping",
        })
    }
}

impl std::error::Error for AdminError {}

/// Whether a leader of an application may give way, as far as the state of its successor goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Clearance {
    /// It may, to this voter or to any.
    Granted(Option<NodeId>),
    /// This voter has not confirmed the leader's state yet.
    Awaits(NodeId),
    /// This voter cannot, since it does not answer.
    Unheard(NodeId),
}

/// The admin requests of one server.
#[derive(Debug)]
pub(crate) struct AdminRequests {
    /// Maximum time by which busy nodes prolong a leadership transfer.
    max_busy: Micros,
    /// Number of the next admin request.
    next: u64,
    open: VecDeque<PendingAdminRequest>,
    done: Vec<(u64, Result<AdminSuccess, AdminError>)>,
}

#[derive(Debug)]
struct PendingAdminRequest {
    number: u64,
    order: Order,
    stage: AdminStage,
    began: Time,
    timeout: Micros,
    /// When the admin request times out.
    until: Time,
    /// For a transfer, the sum of the followers' match indexes at the last attempt.
    match_index_sum: u64,
    /// This node is to stop leading even if the transfer fails.
    must_resign: bool,
    /// The request ends this node's leadership, and so begins with a check.
    is_planned_handover: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AdminStage {
    /// The request waits for a [`Clearance`], until this time.
    Checking(Time),
    /// The request has yet to be passed to the Raft core.
    Wanted,
    /// The request was passed to the Raft core in this turn.
    Asked,
    /// The entry is in the log at this position.
    Appended(LogPosition),
    /// Leadership is being transferred to the given node.
    Transferring(NodeId),
    /// The transfer to the given node has failed, and will be retried.
    Retrying(NodeId),
    /// The transfer to the given node cannot finish, so the leader will step down in its favour.
    Resigning(NodeId),
    /// The Raft core was told to step down in favour of the given node.
    Resigned(NodeId),
}

impl AdminRequests {
    pub fn new(max_busy: Micros) -> AdminRequests {
        AdminRequests { max_busy, next: 0, open: VecDeque::new(), done: Vec::new() }
    }

    /// Adds an admin request that ends after `timeout`. Returns its number. An admin request to
    /// raise the level joins one that is under way.
    pub fn add(&mut self, order: Order, now: Time, timeout: Micros) -> u64 {
        if order == Order::RaiseLevel
            && let Some(open) = self.open.iter().find(|it| it.order == order)
        {
            return open.number;
        }
        let number = self.next;
        self.next += 1;
        self.open.push_back(PendingAdminRequest {
            number,
            order,
            stage: AdminStage::Wanted,
            began: now,
            timeout,
            until: now + timeout,
            match_index_sum: 0,
            must_resign: false,
            is_planned_handover: false,
        });
        number
    }

    /// Adds a leadership transfer after which this node steps down if it still leads.
    pub fn add_resignation(&mut self, successor: NodeId, now: Time, timeout: Micros) {
        self.add(Order::HandOver(Some(successor)), now, timeout);
        self.open.back_mut().expect("it was just added").must_resign = true;
    }

    /// Makes the request that was just added wait for a [`Clearance`], but only until `deadline`.
    pub fn require_clearance(&mut self, deadline: Time) {
        let open = self.open.back_mut().expect("it was just added");
        (open.stage, open.is_planned_handover) = (AdminStage::Checking(deadline), true);
        open.until = deadline + open.timeout;
    }

    /// Returns whether a request that has required a [`Clearance`] is open.
    pub fn has_planned_handover(&self) -> bool {
        self.open.iter().any(|open| open.is_planned_handover)
    }

    /// Lets the requests go on that get a clearance for their successor, and fails those that cannot.
    pub fn clear_successors(&mut self, now: Time, mut clear: impl FnMut(&Order) -> Clearance) {
        self.open.retain_mut(|open| {
            let AdminStage::Checking(deadline) = open.stage else { return true };
            let refusal = match clear(&open.order) {
                Clearance::Granted(to) => {
                    if let Order::HandOver(successor) = &mut open.order {
                        *successor = to;
                    }
                    open.stage = AdminStage::Wanted;
                    (open.began, open.until) = (now, now + open.timeout);
                    return true;
                }
                Clearance::Awaits(_) if now < deadline => return true,
                Clearance::Awaits(node) => {
                    warn!("staying the leader, since node {} has not confirmed its state", node.0);
                    AdminError::LeadsOn(node)
                }
                Clearance::Unheard(node) => AdminError::Unheard(node),
            };
            self.done.push((open.number, Err(refusal)));
            false
        });
    }

    /// Returns whether a leadership transfer is between two attempts. New entries would keep the
    /// successor from catching up.
    pub fn retries_transfer(&self) -> bool {
        self.open
            .iter()
            .any(|it| matches!(it.stage, AdminStage::Retrying(_) | AdminStage::Resigning(_)))
    }

    /// Refuses an admin request without passing it to the Raft core. Returns its number.
    pub fn refuse(&mut self, why: AdminError) -> u64 {
        self.done.push((self.next, Err(why)));
        self.next += 1;
        self.next - 1
    }

    /// Returns the results since the last call, each with the number of its admin request.
    pub fn take_results(&mut self) -> Vec<(u64, Result<AdminSuccess, AdminError>)> {
        std::mem::take(&mut self.done)
    }

    /// Returns whether a request for a leadership transfer is open.
    pub fn has_transfer(&self) -> bool {
        self.open.iter().any(|open| matches!(open.order, Order::HandOver(_)))
    }

    /// Returns the Raft input for the next admin request that is due. `level` is the level of the
    /// applied log.
    pub fn next_input(&mut self, level: Level, raft: &Raft) -> Option<Input> {
        let open = self.open.iter_mut().find(|open| open.is_due() && !open.is_met_by(level))?;
        if let AdminStage::Resigning(to) | AdminStage::Retrying(to) = open.stage {
            let resigns = open.stage == AdminStage::Resigning(to);
            if resigns || raft.state().role() != Role::Leader {
                open.stage = AdminStage::Resigned(to);
                return Some(Input::Resign(to));
            }
        }
        (open.stage, open.match_index_sum) = (AdminStage::Asked, match_index_sum(raft));
        Some(match &open.order {
            Order::HandOver(to) => Input::TransferLeadership(ADMIN_REQUEST, *to),
            Order::Change(wanted) => Input::ChangeMembership(ADMIN_REQUEST, Arc::clone(wanted)),
            Order::RaiseLevel => Input::RaiseLevel(ADMIN_REQUEST, Level::NEWEST),
        })
    }

    /// Handles the Raft core's answer to the oldest admin request that was passed to it.
    pub fn on_answer(&mut self, answer: Answer) {
        let asked = self.open.iter_mut().find(|open| open.stage == AdminStage::Asked);
        let Some(open) = asked else { return };
        let refusal = match answer {
            Answer::Appended(position) => return open.stage = AdminStage::Appended(position),
            Answer::TransferringLeadership(to) => return open.stage = AdminStage::Transferring(to),
            Answer::NotLeader | Answer::ReadAt(_) => AdminError::NotLeader,
            Answer::Busy => AdminError::Busy,
            Answer::DiskFull => AdminError::Full,
            Answer::MemberUnresponsive(peer) => AdminError::Unheard(peer),
            Answer::LevelTooLow(peer, known) => AdminError::Outdated(peer, known),
            Answer::NoTransferTarget => AdminError::NoSuccessor,
            Answer::MembershipChangeInProgress => AdminError::Changing,
            Answer::MembershipVersionMismatch(version) => AdminError::OtherVersion(version),
            Answer::NewVoterLagging(voter) => AdminError::Lags(voter),
            Answer::InvalidMembership => AdminError::InvalidMembers,
        };
        let number = open.number;
        self.open.retain(|open| open.number != number);
        self.done.push((number, Err(refusal)));
    }

    /// Completes the admin requests that have a result or have timed out. Until `busy_until`,
    /// delays are tolerated, because some node is running a long command.
    pub fn complete_finished(
        &mut self,
        now: Time,
        applied: LogIndex,
        level: Level,
        (raft, busy_until): (&Raft, Time),
    ) {
        self.open.retain_mut(|open| {
            if matches!(open.order, Order::HandOver(_)) {
                let latest = open.began + open.timeout + self.max_busy;
                open.retry_transfer_if_backlogged(now, raft, busy_until.min(latest));
            }
            let late = (open.until <= now).then_some(Err(AdminError::Uncertain));
            let result = open.result(applied, level, raft).or(late);
            self.done.extend(result.map(|result| (open.number, result)));
            result.is_none()
        });
    }

    /// Returns when `complete_finished` must be called at the latest. The time is in the past while
    /// a request has yet to be passed to the Raft core.
    pub fn deadline(&self) -> Option<Time> {
        let due = |open: &PendingAdminRequest| match open.stage {
            _ if open.is_due() => Time(0),
            AdminStage::Checking(deadline) => deadline,
            _ => open.until,
        };
        self.open.iter().map(due).min()
    }
}

/// Returns a number that grows whenever a follower of this leader stores entries.
fn match_index_sum(raft: &Raft) -> u64 {
    let followers = raft.replica.membership().others(raft.replica.id);
    followers.filter_map(|follower| raft.state().match_index(follower)).map(|index| index.0).sum()
}

impl PendingAdminRequest {
    /// Returns whether the request must be passed to the Raft core.
    fn is_due(&self) -> bool {
        matches!(
            self.stage,
            AdminStage::Wanted | AdminStage::Retrying(_) | AdminStage::Resigning(_)
        )
    }

    /// Retries a transfer that has failed only because of a backlog, as long as nodes are busy or
    /// replication makes progress. If the backlog takes too long to drain, the leader steps down.
    fn retry_transfer_if_backlogged(&mut self, now: Time, raft: &Raft, busy_until: Time) {
        let (state, replica) = (raft.state(), &raft.replica);
        if now < busy_until {
            self.until = self.until.max(busy_until + Micros(self.timeout.0 / 2));
        }
        let AdminStage::Transferring(to) = self.stage else { return };
        if state.role() != Role::Leader || state.transfer_target().is_some() {
            return;
        }
        let is_draining = replica.commit_index() < replica.log().last().index
            && match_index_sum(raft) > self.match_index_sum;
        let is_late = now >= self.began + Micros(self.timeout.0 / 2);
        if self.must_resign || (is_draining && is_late && now >= busy_until) {
            (self.stage, self.until) = (AdminStage::Resigning(to), now + self.timeout);
        } else if is_draining || now < busy_until {
            self.stage = AdminStage::Retrying(to);
        }
    }

    fn is_met_by(&self, level: Level) -> bool {
        self.order == Order::RaiseLevel && level >= Level::NEWEST
    }

    fn result(
        &self,
        applied: LogIndex,
        level: Level,
        raft: &Raft,
    ) -> Option<Result<AdminSuccess, AdminError>> {
        let (state, replica) = (raft.state(), &raft.replica);
        match self.stage {
            _ if self.is_met_by(level) => Some(Ok(AdminSuccess::Raised)),
            AdminStage::Appended(position) if applied >= position.index => {
                Some(match replica.log().term_at(position.index) {
                    Some(term) if term == position.term => Ok(AdminSuccess::Stated(position)),
                    // An installed snapshot tells its level, but not which entries it covers.
                    None if self.order != Order::RaiseLevel => Err(AdminError::Uncertain),
                    _ => Err(AdminError::NotLeader), // another entry took its place
                })
            }
            AdminStage::Transferring(to) | AdminStage::Resigned(to) => {
                match state.leader(replica)? {
                    leader if leader != replica.id => Some(Ok(AdminSuccess::LedBy(leader))),
                    _ => state.transfer_target().is_none().then_some(Err(AdminError::LeadsOn(to))),
                }
            }
            AdminStage::Checking(_)
            | AdminStage::Wanted
            | AdminStage::Asked
            | AdminStage::Appended(_)
            | AdminStage::Retrying(_)
            | AdminStage::Resigning(_) => None,
        }
    }
}
