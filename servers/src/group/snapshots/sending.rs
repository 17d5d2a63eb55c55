//! Sending snapshots to followers whose next entry is no longer in the log: in parts, and continued
//! where a connection broke. Each follower has its own transfer, so none waits for a slow one, and
//! all share one rate. Must never send anything in a term that this node does not lead, nor give up
//! a follower that makes progress.

use std::collections::BTreeSet;

use bytes::Bytes;
use messages::{
    LogPosition, Membership, NodeId, SnapshotMeta, SnapshotPart, SnapshotPartReply, Term,
};
use states::{Config, Input, Micros, Role, State, Time};

use crate::group::api::Filled;
use crate::group::background::BackgroundTask;
use crate::group::settings::ServerSettings;

/// Minimum and maximum number of parts in flight to a follower. With parts of the usual size, the
/// maximum fits into the transport's queue for a lane.
const WINDOW: (u64, u64) = (4, 64);
/// Time without progress after which the follower is asked how much it has; half an election
/// timeout if that is longer.
const SILENCE: Micros = Micros(500_000);
/// Number of silent periods after which a transfer fails.
const MAX_SILENT_PERIODS: u64 = 4;
/// Bytes of a complete snapshot that a follower verifies per microsecond, on a slow disk.
const VERIFIED_BYTES_PER_MICROSECOND: u64 = 32;

/// The followers that need a snapshot, and their transfers.
pub struct SnapshotSender {
    /// Followers whose transfers begin at the end of this turn.
    waiting: Vec<NodeId>,
    /// The transfers in progress. The one whose last part was read longest ago comes first.
    transfers: Vec<Transfer>,
    /// Followers that have the entries, but need a snapshot because their state differs.
    pub repairs: BTreeSet<NodeId>,
    /// Size of a part, in bytes.
    part: u64,
    /// Maximum number of bytes per second; 0 for none.
    rate: u64,
    /// Time when the rate allows the next part.
    next: Time,
    /// Maximum number of bytes in flight to one follower.
    window: u64,
    silence: Micros,
}

/// The transfer of a snapshot to one follower.
struct Transfer {
    to: NodeId,
    meta: SnapshotMeta,
    size: u64,
    /// Offset up to which the follower has the snapshot.
    acknowledged: u64,
    /// Offset up to which the snapshot was sent, or is being read for sending.
    sent: u64,
    /// Offset up to which parts have left this node.
    transmitted: u64,
    /// The follower was asked how much it has. Nothing is read before it replies.
    asked: bool,
    /// Whether the follower has accepted a part of this transfer, and not only reported what it had
    /// before.
    has_advanced: bool,
    /// When the follower last acknowledged new bytes, or said that it has everything.
    progress: Time,
    /// When something was last sent or acknowledged.
    last: Time,
}

impl SnapshotSender {
    /// Creates the initial state, with no transfers.
    pub fn new(settings: &ServerSettings, config: &Config) -> SnapshotSender {
        let part = settings.snapshot_part.max(1);
        SnapshotSender {
            waiting: Vec::new(),
            transfers: Vec::new(),
            repairs: BTreeSet::new(),
            part,
            rate: settings.snapshot_rate,
            next: Time(0),
            window: (config.window_bytes as u64).clamp(WINDOW.0 * part, WINDOW.1 * part),
            silence: SILENCE.max(Micros(config.election.0 / 2)),
        }
    }

    /// Returns when a transfer needs attention.
    pub fn deadline(&self) -> Option<Time> {
        let due = |transfer: &Transfer| {
            let repeat = (transfer.last + self.silence).min(transfer.expires_at(self.silence));
            if transfer.has_room(self.window) { self.next.min(repeat) } else { repeat }
        };
        self.transfers.iter().map(due).min()
    }

    /// Returns whether a transfer can begin.
    pub fn has_more(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub(crate) fn take_waiting(&mut self) -> Vec<NodeId> {
        std::mem::take(&mut self.waiting)
    }

    /// Returns whether any snapshot is being sent.
    pub fn is_active(&self) -> bool {
        !self.transfers.is_empty()
    }

    /// Returns whether this snapshot is being sent.
    pub fn is_sending(&self, position: LogPosition) -> bool {
        self.transfers.iter().any(|transfer| transfer.meta.position == position)
    }

    /// Returns how many bytes of the snapshot a follower has received, and the snapshot's size.
    pub fn progress(&self, to: NodeId) -> Option<Filled> {
        let transfer = self.transfers.iter().find(|transfer| transfer.to == to)?;
        Some(Filled { used: transfer.acknowledged, limit: transfer.size })
    }

    /// Returns a voter whose snapshot is getting through. A transfer that stalls ends by itself.
    pub fn advancing_voter(&self, members: &Membership) -> Option<NodeId> {
        let advancing = self.transfers.iter().filter(|transfer| transfer.has_advanced);
        advancing.map(|transfer| transfer.to).filter(|to| members.is_voter(*to)).min()
    }

    /// Returns the transfer of this snapshot to this follower.
    fn transfer_to(&mut self, to: NodeId, position: LogPosition) -> Option<&mut Transfer> {
        self.transfers.iter_mut().find(|each| (each.to, each.meta.position) == (to, position))
    }

    /// Returns whether this node leads, and has to send a snapshot to this follower.
    pub(crate) fn is_needed_by(&self, follower: NodeId, state: &State) -> bool {
        is_needed(&self.repairs, follower, state)
    }

    /// Returns whether a follower is being sent a snapshot, or is about to be.
    pub(crate) fn includes(&self, follower: NodeId) -> bool {
        self.waiting.contains(&follower) || self.progress(follower).is_some()
    }

    /// Ends the transfer to a follower that needs a newer snapshot.
    pub(crate) fn restart(&mut self, follower: NodeId) {
        self.transfers.retain(|transfer| transfer.to != follower);
    }

    /// Adds followers that need a snapshot according to the Raft core.
    pub fn add(&mut self, followers: Vec<NodeId>) {
        for follower in followers {
            if !self.includes(follower) {
                self.waiting.push(follower);
            }
        }
    }

    /// Forgets the followers that no longer need a snapshot, and fails the transfers that make no
    /// progress. Returns the inputs for the Raft core.
    pub fn drop_stale_transfers(&mut self, now: Time, state: &State) -> Vec<Input> {
        self.waiting.retain(|peer| is_needed(&self.repairs, *peer, state));
        self.transfers.retain(|each| is_needed(&self.repairs, each.to, state));
        let given_up = self.transfers.extract_if(.., |each| now >= each.expires_at(self.silence));
        given_up.map(|transfer| Input::SnapshotFailed(transfer.to)).collect()
    }

    /// Returns the empty parts that begin transfers, or continue them after silence. Their replies
    /// tell how much each follower has, perhaps from an earlier connection.
    pub fn probe_offsets(
        &mut self,
        now: Time,
        term: Term,
        newest: Option<(&SnapshotMeta, u64)>,
    ) -> Vec<(NodeId, SnapshotPart)> {
        let first_new = self.transfers.len();
        let new = self.waiting.drain(..).filter_map(|to| Some(Transfer::new(to, newest?, now)));
        self.transfers.extend(new);
        let mut probes = Vec::new();
        for (place, transfer) in self.transfers.iter_mut().enumerate() {
            if place >= first_new || now >= transfer.last + self.silence {
                (transfer.asked, transfer.last) = (true, now);
                probes
                    .push((transfer.to, transfer.part(term, transfer.acknowledged, Bytes::new())));
            }
        }
        probes
    }

    /// Returns the task that reads the next part, if one is due. The rate limit does not apply if
    /// `is_urgent`.
    ///
    /// Followers take turns, but learners get only the part of the rate that voters do not use,
    /// since the quorum may need the voters.
    pub fn next_read(
        &mut self,
        now: Time,
        is_urgent: bool,
        members: &Membership,
    ) -> Option<BackgroundTask> {
        if !is_urgent && now < self.next {
            return None;
        }
        let ready =
            self.transfers.iter().enumerate().filter(|(_, each)| each.has_room(self.window));
        let (place, _) = ready.min_by_key(|(_, each)| !members.is_voter(each.to))?;
        self.transfers[place..].rotate_left(1);
        let transfer = self.transfers.last_mut()?;
        let (to, position, offset) = (transfer.to, transfer.meta.position, transfer.sent);
        let length = self.part.min(transfer.size - offset);
        self.next = now + Micros((length * 1_000_000).checked_div(self.rate).unwrap_or(0));
        transfer.sent += length;
        transfer.last = now;
        let length = usize::try_from(length).expect("a part is small");
        Some(BackgroundTask::Read { to, position, offset, length })
    }

    /// Returns the part to send once its bytes were read, or the input for the Raft core if the
    /// snapshot no longer exists. Returns `None` if the transfer has ended.
    pub fn on_read(
        &mut self,
        now: Time,
        term: Term,
        state: &State,
        (to, position, offset): (NodeId, LogPosition, u64),
        bytes: Option<Vec<u8>>,
    ) -> Option<Result<SnapshotPart, Input>> {
        // Time spent on this part, for the rate limit or the disk, must not count as silence of
        // other followers.
        for other in self.transfers.iter_mut().filter(|each| each.to != to && each.awaits_leader())
        {
            (other.progress, other.last) = (now, now);
        }
        // This node may have lost its leadership earlier in this turn; then it sends nothing.
        let leads = self.is_needed_by(to, state);
        let transfer = self.transfer_to(to, position).filter(|_| leads)?;
        let Some(bytes) = bytes else {
            self.restart(to); // the file was replaced, or is unreadable
            return Some(Err(Input::SnapshotFailed(to)));
        };
        // If slow reads counted as silence, each probe would queue their window again behind them.
        (transfer.transmitted, transfer.last) = (offset + bytes.len() as u64, now);
        Some(Ok(transfer.part(term, offset, bytes.into())))
    }

    /// Returns whether a reply says that the follower has discarded the snapshot that it was sent.
    pub fn is_thrown_away(&mut self, from: NodeId, reply: SnapshotPartReply) -> bool {
        let transfer = self.transfer_to(from, reply.position);
        transfer.is_some_and(|transfer| reply.next_offset == 0 && transfer.sent == transfer.size)
    }

    /// Ends all transfers. Returns the inputs for the Raft core.
    pub fn abort(&mut self) -> Vec<Input> {
        self.transfers.drain(..).map(|transfer| Input::SnapshotFailed(transfer.to)).collect()
    }

    /// Handles a follower's reply, which says how much it has. Returns the input for the Raft core
    /// if that is more than before.
    pub fn on_reply(&mut self, from: NodeId, reply: SnapshotPartReply, now: Time) -> Option<Input> {
        let transfer = self.transfer_to(from, reply.position)?;
        let wanted = reply.next_offset.min(transfer.size);
        let accepted = Input::SnapshotPartAcknowledged {
            follower: from,
            position: reply.position,
            received_bytes: wanted,
        };
        let accepted = (wanted > transfer.acknowledged).then_some(accepted);
        if wanted > transfer.acknowledged || wanted == transfer.size {
            transfer.progress = now;
        }
        if wanted > transfer.acknowledged {
            // This may be the late reply to a part. The reply to the probe then follows later.
            transfer.last = now;
            transfer.has_advanced |= !transfer.asked;
            transfer.asked &= wanted < transfer.sent;
        } else if std::mem::take(&mut transfer.asked) || wanted < transfer.acknowledged {
            transfer.sent = wanted; // what was sent got lost, or the follower has lost its part
        }
        transfer.acknowledged = wanted;
        transfer.sent = transfer.sent.max(wanted);
        transfer.transmitted = transfer.transmitted.min(transfer.sent);
        accepted
    }
}

fn is_needed(repairs: &BTreeSet<NodeId>, follower: NodeId, state: &State) -> bool {
    state.needs_snapshot(follower) || (repairs.contains(&follower) && state.role() == Role::Leader)
}

impl Transfer {
    fn new(to: NodeId, (meta, size): (&SnapshotMeta, u64), now: Time) -> Transfer {
        Transfer {
            to,
            meta: meta.clone(),
            size,
            acknowledged: 0,
            sent: 0,
            transmitted: 0,
            asked: false,
            has_advanced: false,
            progress: now,
            last: now,
        }
    }

    fn expires_at(&self, silence: Micros) -> Time {
        let is_being_checked = self.sent == self.size && self.acknowledged < self.size;
        let check = if is_being_checked { self.size / VERIFIED_BYTES_PER_MICROSECOND } else { 0 };
        self.progress + Micros(MAX_SILENT_PERIODS * silence.0 + check)
    }

    fn part(&self, term: Term, offset: u64, bytes: Bytes) -> SnapshotPart {
        SnapshotPart { term, meta: self.meta.clone(), file_size: self.size, offset, bytes }
    }

    /// Returns whether the follower has acknowledged all that it was sent, and needs more.
    fn awaits_leader(&self) -> bool {
        !self.asked && self.transmitted <= self.acknowledged && self.acknowledged < self.size
    }

    /// Returns whether another part may be sent before the next reply.
    fn has_room(&self, window: u64) -> bool {
        !self.asked && self.sent < self.size && self.sent < self.acknowledged + window
    }
}
