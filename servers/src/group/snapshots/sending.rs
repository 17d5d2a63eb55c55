//! Sending snapshots to followers whose next entry is no longer in the log: to one at a time, in
//! parts, and continued where a connection broke. Must never send anything in a
//! term that this node does not lead, nor give up a follower that makes progress, though a learner may
//! have to wait for a voter.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use messages::{
    LogPosition, Membership, NodeId, SnapshotMeta, SnapshotPart, SnapshotPartReply, Term,
};
use states::{Config, Input, Micros, Raft, Role, State, Time};

use crate::group::api::Filled;
use crate::group::background::BackgroundTask;
use crate::group::settings::ServerSettings;

/// Least and greatest number of parts that may be under way to a follower. With parts of the usual
/// size, the greatest fits into the queue that the transport has for a lane.
const WINDOW: (u64, u64) = (4, 64);
/// Time without progress after which the follower is asked how much it has; half an election
/// timeout if that is longer.
const SILENCE: Micros = Micros(500_000);
/// Number of such times after which it is given up.
const TIMEOUT: u64 = 4;
/// Bytes of a complete snapshot that a follower checks in a microsecond, on a slow disk.
const CHECKED: u64 = 32;

/// The followers that need a snapshot, and the present transfer.
pub struct Sending {
    /// Followers that wait for their turn.
    needy: VecDeque<NodeId>,
    transfer: Option<Transfer>,
    /// Followers whose last transfer has made no progress.
    stalled: BTreeSet<NodeId>,
    /// Followers that have the entries, but need a snapshot because their state differs.
    pub repairs: BTreeSet<NodeId>,
    /// Size of a part, in bytes.
    part: u64,
    /// Maximum number of bytes per second; 0 for none.
    rate: u64,
    /// Maximum number of bytes under way.
    window: u64,
    silence: Micros,
}

/// A snapshot under way to a follower.
struct Transfer {
    to: NodeId,
    meta: SnapshotMeta,
    size: u64,
    /// Offset up to which the follower has the snapshot.
    taken: u64,
    /// Offset up to which the snapshot was read and sent.
    sent: u64,
    /// The follower was asked how much it has. Nothing is read before it replies.
    asked: bool,
    /// The follower has taken a part of this transfer, and not only reported what it had before.
    has_advanced: bool,
    /// Time when the follower last took something, or said that it has everything.
    progress: Time,
    /// Time when something was last sent or taken.
    last: Time,
    /// Time when the next part may leave.
    next: Time,
}

impl Sending {
    /// Creates the state of a leader that nobody needs a snapshot from.
    pub fn new(settings: &ServerSettings, config: &Config) -> Sending {
        let part = settings.snapshot_part.max(1);
        Sending {
            needy: VecDeque::new(),
            transfer: None,
            stalled: BTreeSet::new(),
            repairs: BTreeSet::new(),
            part,
            rate: settings.snapshot_rate,
            window: (config.window_bytes as u64).clamp(WINDOW.0 * part, WINDOW.1 * part),
            silence: SILENCE.max(Micros(config.election.0 / 2)),
        }
    }

    /// Returns when the transfer needs attention.
    pub fn deadline(&self) -> Option<Time> {
        let transfer = self.transfer.as_ref()?;
        let repeat = (transfer.last + self.silence).min(transfer.end_of_timeout(self.silence));
        Some(if transfer.has_room(self.window) { transfer.next.min(repeat) } else { repeat })
    }

    /// Returns whether a transfer can begin.
    pub fn has_more(&self) -> bool {
        self.transfer.is_none() && !self.needy.is_empty()
    }

    pub(crate) fn has_needy(&self) -> bool {
        !self.needy.is_empty()
    }

    pub(crate) fn take_needy(&mut self) -> Vec<NodeId> {
        self.needy.drain(..).collect()
    }

    /// Returns which snapshot is being sent.
    pub fn position(&self) -> Option<LogPosition> {
        self.transfer.as_ref().map(|transfer| transfer.meta.position)
    }

    /// Returns how many bytes a follower has of the snapshot that it is sent, and of how many.
    pub fn progress(&self, to: NodeId) -> Option<Filled> {
        let transfer = self.transfer.as_ref().filter(|transfer| transfer.to == to)?;
        Some(Filled { used: transfer.taken, limit: transfer.size })
    }

    /// Returns the follower whose snapshot is getting through. A transfer that stalls ends by itself.
    pub fn advancing(&self) -> Option<NodeId> {
        self.transfer.as_ref().filter(|transfer| transfer.has_advanced).map(|transfer| transfer.to)
    }

    /// Returns the present transfer if it sends this snapshot to this follower.
    fn transfer_to(&mut self, to: NodeId, position: LogPosition) -> Option<&mut Transfer> {
        self.transfer.as_mut().filter(|each| (each.to, each.meta.position) == (to, position))
    }

    /// Returns whether this node leads, and has to send a snapshot to this follower.
    pub(crate) fn is_needed_by(&self, follower: NodeId, state: &State) -> bool {
        is_needed(&self.repairs, follower, state)
    }

    /// Returns whether a follower is being sent a snapshot, or waits for its turn.
    pub(crate) fn includes(&self, follower: NodeId) -> bool {
        self.needy.contains(&follower) || self.progress(follower).is_some()
    }

    /// Ends the transfer to a follower that needs a newer snapshot.
    pub(crate) fn restart(&mut self, follower: NodeId) {
        self.transfer.take_if(|transfer| transfer.to == follower);
    }

    /// Adds followers that need a snapshot according to the rules.
    pub fn add(&mut self, followers: Vec<NodeId>) {
        for follower in followers {
            if !self.needy.contains(&follower) {
                self.needy.push_back(follower);
            }
        }
    }

    /// Forgets the followers that need no snapshot any more, and gives up one that makes no
    /// progress.
    pub fn give_up(&mut self, now: Time, state: &State) -> Option<Input> {
        self.needy.retain(|peer| is_needed(&self.repairs, *peer, state));
        self.transfer.take_if(|each| !is_needed(&self.repairs, each.to, state));
        let given_up = self.transfer.take_if(|each| now >= each.end_of_timeout(self.silence))?;
        self.needy.retain(|peer| *peer != given_up.to);
        self.stalled.insert(given_up.to);
        Some(Input::SnapshotFailed(given_up.to))
    }

    /// Lets a waiting voter go first, since the quorum may need it, while the transfer to a distant
    /// standby may take hours. The learner continues afterwards. A voter that takes no parts keeps its
    /// place in the queue, or no learner would ever get a snapshot.
    pub fn prefer_voters(&mut self, members: &Membership) {
        self.stalled.retain(|peer| members.is_member(*peer));
        let is_urgent = |peer: &NodeId| members.is_voter(*peer) && !self.stalled.contains(peer);
        let Some(place) = self.needy.iter().position(is_urgent) else { return };
        if let Some(interrupted) = self.transfer.take_if(|each| !members.is_voter(each.to)) {
            self.add(vec![interrupted.to]);
        }
        if self.transfer.is_none() {
            self.needy.make_contiguous()[..=place].rotate_right(1);
        }
    }

    /// Returns an empty part that begins the next transfer, or continues one after silence. Its
    /// reply tells how much the follower has, perhaps from an earlier connection.
    pub fn ask_how_far(
        &mut self,
        now: Time,
        term: Term,
        newest: Option<(&SnapshotMeta, u64)>,
    ) -> Option<(NodeId, SnapshotPart)> {
        let transfer = match &mut self.transfer {
            Some(transfer) if now < transfer.last + self.silence => return None,
            Some(transfer) => transfer,
            none => none.insert(Transfer::new(self.needy.pop_front()?, newest?, now)),
        };
        (transfer.asked, transfer.last) = (true, now);
        Some((transfer.to, transfer.part(term, transfer.taken, Bytes::new())))
    }

    /// Returns the next part that is to be read now. The rate does not limit a node that `hurries`.
    pub fn next_read(&mut self, now: Time, hurries: bool) -> Option<BackgroundTask> {
        let transfer = self.transfer.as_mut().filter(|each| each.has_room(self.window))?;
        if !hurries && now < transfer.next {
            return None;
        }
        let (to, position, offset) = (transfer.to, transfer.meta.position, transfer.sent);
        let length = self.part.min(transfer.size - offset);
        transfer.next = transfer.next.max(now)
            + Micros((length * 1_000_000).checked_div(self.rate).unwrap_or(0));
        transfer.sent += length;
        transfer.last = now;
        let length = usize::try_from(length).expect("a part is small");
        Some(BackgroundTask::Read { to, position, offset, length })
    }

    /// Returns the part to send when its bytes were read, or what the rules are to be told if the
    /// snapshot no longer exists. Returns `None` if the transfer has ended.
    pub fn on_read(
        &mut self,
        raft: &Raft,
        to: NodeId,
        position: LogPosition,
        offset: u64,
        bytes: Option<Vec<u8>>,
    ) -> Option<Result<SnapshotPart, Input>> {
        // This node may have lost its leadership earlier in this turn; then it sends nothing.
        let leads = self.is_needed_by(to, raft.state());
        let transfer = self.transfer_to(to, position).filter(|_| leads)?;
        let Some(bytes) = bytes else {
            self.transfer = None; // the file was replaced, or is unreadable
            return Some(Err(Input::SnapshotFailed(to)));
        };
        Some(Ok(transfer.part(raft.replica.term(), offset, bytes.into())))
    }

    /// Returns whether a reply says that the follower has dropped what it had got.
    pub fn is_thrown_away(&mut self, from: NodeId, reply: SnapshotPartReply) -> bool {
        let transfer = self.transfer_to(from, reply.position);
        transfer.is_some_and(|transfer| reply.next_offset == 0 && transfer.sent == transfer.size)
    }

    /// Ends the present transfer. Returns what the rules are to be told.
    pub fn abort(&mut self) -> Option<Input> {
        self.transfer.take().map(|transfer| Input::SnapshotFailed(transfer.to))
    }

    /// Handles a follower's reply, which tells how much it has. Returns what the rules are to be
    /// told if that is more than before.
    pub fn on_reply(&mut self, from: NodeId, reply: SnapshotPartReply, now: Time) -> Option<Input> {
        let transfer = self.transfer_to(from, reply.position)?;
        let wanted = reply.next_offset.min(transfer.size);
        let accepted = Input::SnapshotPartAcknowledged {
            follower: from,
            position: reply.position,
            received_bytes: wanted,
        };
        let accepted = (wanted > transfer.taken).then_some(accepted);
        if wanted > transfer.taken || wanted == transfer.size {
            transfer.progress = now;
        }
        if wanted > transfer.taken {
            // This may be the late reply to a part. That to the question then comes behind the rest.
            transfer.last = now;
            transfer.has_advanced |= !transfer.asked;
            transfer.asked &= wanted < transfer.sent;
        } else if std::mem::take(&mut transfer.asked) || wanted < transfer.taken {
            transfer.sent = wanted; // what was sent got lost, or the follower has lost its part
        }
        transfer.taken = wanted;
        transfer.sent = transfer.sent.max(wanted);
        if transfer.has_advanced {
            self.stalled.remove(&from);
        }
        accepted
    }
}

fn is_needed(repairs: &BTreeSet<NodeId>, follower: NodeId, state: &State) -> bool {
    state.needs_snapshot(follower) || (repairs.contains(&follower) && state.role() == Role::Leader)
}

impl Transfer {
    fn new(to: NodeId, (meta, size): (&SnapshotMeta, u64), now: Time) -> Transfer {
        let (meta, progress, last, next) = (meta.clone(), now, now, now);
        Transfer {
            to,
            meta,
            size,
            taken: 0,
            sent: 0,
            asked: false,
            has_advanced: false,
            progress,
            last,
            next,
        }
    }

    fn end_of_timeout(&self, silence: Micros) -> Time {
        let is_being_checked = self.sent == self.size && self.taken < self.size;
        let check = if is_being_checked { self.size / CHECKED } else { 0 };
        self.progress + Micros(TIMEOUT * silence.0 + check)
    }

    fn part(&self, term: Term, offset: u64, bytes: Bytes) -> SnapshotPart {
        SnapshotPart { term, meta: self.meta.clone(), file_size: self.size, offset, bytes }
    }

    /// Returns whether another part may be sent before the next reply.
    fn has_room(&self, window: u64) -> bool {
        !self.asked && self.sent < self.size && self.sent < self.taken + window
    }
}
