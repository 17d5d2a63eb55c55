//! Counts the data on links of limited bandwidth, and checks that little of it is a copy of what is
//! still on its way. Only data takes time there: simulated commands are as short as a frame's header,
//! and stand for long ones.

use std::collections::BTreeMap;

use messages::link_trials::TrialMessage;
use messages::{Content, Envelope, Message, Operation, Term};
use servers::transport::Lane;

use crate::checks::Violation;
use crate::network::LinkId;
use crate::workload::Workload;
use crate::world::World;

/// Maximum number of bytes sent for 100 that had to be. A restart may cause a few copies.
const MOST_PERCENT: u64 = 120;
/// Number of bytes that may be sent besides that share. A late acknowledgement ends a probe, whose
/// entries the leader then sends again, and early in a run that alone can exceed the share.
const FEW: u64 = 2_000;

/// Time that the frames in the queue of a slow link may need, in microseconds.
const LONGEST_QUEUE: u64 = 30_000_000;

/// A piece of data: its kind, the term in which it is sent, and two numbers that name it there.
type Piece = (&'static str, Term, u64, u64);

/// The data that has been sent.
#[derive(Default)]
pub struct Traffic {
    /// When each piece has passed a link to a run of its receiver.
    passed: BTreeMap<(LinkId, u32, Piece), u64>,
    /// For each kind, the bytes that had to be sent, and all that were.
    bytes: BTreeMap<&'static str, (u64, u64)>,
}

impl<W: Workload> World<W> {
    /// Returns whether a sick node's slow link would take so long that the transport refuses a frame.
    pub(crate) fn is_queue_full(
        &mut self,
        link: LinkId,
        lane: Lane,
        envelopes: &[Envelope],
    ) -> bool {
        let Some(bandwidth) = self.sickness.bandwidth(link) else { return false };
        let size: usize = pieces(envelopes).iter().map(|(_, size)| size).sum();
        let arrival =
            self.network.occupy(link, lane, self.now, 0) + size as u64 * 1_000_000 / bandwidth;
        arrival > self.now + LONGEST_QUEUE
    }

    /// Lets the data in a frame take its time on a link, if the bandwidth is limited.
    pub(crate) fn transmit(
        &mut self,
        link: LinkId,
        lane: Lane,
        envelopes: &[Envelope],
    ) -> Result<(), Violation> {
        let slow_link = self.sickness.bandwidth(link);
        let Some(bandwidth) = slow_link.or(self.conditions.scenario.bandwidth) else {
            return Ok(());
        };
        if !self.nodes[link.1].is_up() {
            return Ok(()); // without a connection, nothing leaves
        }
        // The random faults of the profiles with a witness lose frames, which is a reason for copies.
        // So do those of a sick minority.
        let is_lossy =
            slow_link.is_some() || (self.conditions.scenario.witness.is_some() && self.flipping);
        for (piece, size) in pieces(envelopes) {
            let until =
                self.network.occupy(link, lane, self.now, size as u64 * 1_000_000 / bandwidth);
            if is_lossy {
                continue;
            }
            self.traffic.on_sent(
                (link, self.nodes[link.1].start_count()),
                (piece, size),
                (self.now, until),
            )?;
        }
        Ok(())
    }
}

/// Returns the data in a frame, with the size of each piece.
pub(crate) fn pieces(envelopes: &[Envelope]) -> Vec<(Piece, usize)> {
    let mut pieces = Vec::new();
    for envelope in envelopes {
        match &envelope.content {
            Content::Raft { term, message: Message::AppendEntries(append) } => {
                for entry in &append.entries {
                    pieces.push((("entries", *term, entry.position.index.0, 0), entry.size()));
                }
            }
            Content::Raft { term, message: Message::LentEntries(lent) } => {
                for entry in &lent.entries {
                    pieces.push((("lent entries", *term, entry.position.index.0, 0), entry.size()));
                }
            }
            Content::SnapshotPart(part) if !part.bytes.is_empty() => {
                let piece = ("snapshots", part.term, part.meta.position.index.0, part.offset);
                pieces.push((piece, part.bytes.len()));
            }
            Content::Forward(copy) if copy.operations.iter().any(Operation::is_command) => {
                let piece =
                    ("forwarded writes", copy.leader_term, copy.first_attempt_request_id, 0);
                pieces.push((piece, envelope.content.size()));
            }
            Content::LinkTrial(TrialMessage::Probe { trial, padding }) => {
                pieces.push((("probes", Term(0), *trial, padding.len() as u64), padding.len()));
            }
            Content::LinkTrial(TrialMessage::Echo { trial, padding }) => {
                pieces.push((("echoes", Term(0), *trial, padding.len() as u64), padding.len()));
            }
            _ => {}
        }
    }
    pieces
}

impl Traffic {
    /// Returns the bytes of entries that had to be sent so far, over all links.
    pub(crate) fn entry_bytes(&self) -> u64 {
        self.bytes.get("entries").map_or(0, |(needed, _)| *needed)
    }

    /// Forgets what is on its way over these links. Their sender was told that the connection is lost,
    /// so it has to send that again.
    pub(crate) fn forget(&mut self, is_lost: impl Fn(LinkId) -> bool) {
        self.passed.retain(|(link, ..), _| !is_lost(*link));
    }

    /// Notes a piece that is on a link from `now` until `until`.
    fn on_sent(
        &mut self,
        (link, run): (LinkId, u32),
        (piece, size): (Piece, usize),
        (now, until): (u64, u64),
    ) -> Result<(), Violation> {
        let (kind, size) = (piece.0, size as u64);
        let is_copy = self.passed.insert((link, run, piece), until).is_some_and(|at| at > now);
        let (needed, sent) = self.bytes.entry(kind).or_default();
        *needed += if is_copy { 0 } else { size };
        *sent += size;
        if 100 * sent.saturating_sub(FEW) > MOST_PERCENT * *needed {
            return Err(format!("flood: {sent} bytes of {kind} were sent where {needed} would do"));
        }
        Ok(())
    }
}
