//! The way of a frame from its sender's transport to its arrival.

use messages::Content;
use rand::RngExt;
use servers::group::outbox::Parcel;
use servers::transport::Lane;

use crate::checks::Violation;
use crate::network::{self, LinkId, SendResult};
use crate::settings::Kind;
use crate::small_mtu::FrameFate;
use crate::trace;
use crate::workload::Workload;
use crate::world::{Event, World};

impl<W: Workload> World<W> {
    pub(crate) fn send(
        &mut self,
        from: usize,
        (to, lane, envelopes): Parcel,
    ) -> Result<(), Violation> {
        if self.nodes[from].address_of(to).is_none() {
            self.nodes[from].report_unsent(to, &envelopes);
            return Ok(());
        }
        let Some(target) = self.dial(from, to).filter(|to| !self.lacks_informant((from, *to)))
        else {
            return Ok(());
        };
        let parts = |envelope: &messages::Envelope| {
            matches!(
                envelope.content,
                Content::SnapshotPart(_)
                    | Content::SnapshotPartReply(_)
                    | Content::ForwardReplyPart(_)
                    | Content::ForwardReplyAck(_)
                    | Content::HandshakeRequest(_)
                    | Content::HandshakeReply(_)
                    | Content::OfferToLeadWithPriority(_)
                    | Content::DurableIndexesRequest
                    | Content::Outcomes(_)
                    | Content::LinkTrial(_)
                    | Content::DurableIndexesReply(_)
                    | Content::DurableCommitPosition(_)
                    | Content::HealthReport(_)
            )
        };
        self.report.frames += u64::from(!envelopes.iter().all(parts));
        let link = (from, target);
        let passage = self.frame_fate(link, lane, &envelopes);
        if passage == FrameFate::Refused
            || self.is_queue_full(link, lane, &envelopes)
            || (self.network.is_cut(link) && self.random.random_bool(0.5))
        {
            // The transport reports that there is no connection.
            self.nodes[from].report_unsent(to, &envelopes);
            return Ok(());
        }
        self.trace_all(|| trace::describe_parcel(self.nodes[from].id, to, &envelopes));
        let frame = self.nodes[from].encode_frame(to, lane, &envelopes)?;
        for envelope in &envelopes {
            self.check_acknowledgement(link, &envelope.content)?;
        }
        if passage == FrameFate::Lost {
            return Ok(());
        }
        self.connect(link, lane)?;
        self.transmit(link, lane, &envelopes)?;
        let again =
            self.occurs_with_chance(self.conditions.earlier_incarnations).then(|| frame.clone());
        match self.network.send(link, lane, frame) {
            SendResult::Free(frame) => self.send_frame(link, lane, frame),
            SendResult::Held => {}
            SendResult::Refused => {
                self.nodes[from].report_unsent(to, &envelopes);
                return Ok(());
            }
        }
        if let Some(frame) = again {
            self.network.save_for_replay(link, frame);
        }
        Ok(())
    }

    /// Sends a frame over a link, which may lose, duplicate or corrupt it.
    pub(crate) fn send_frame(&mut self, link: LinkId, lane: Lane, frame: Vec<u8>) {
        let random = &mut self.random;
        let (first, second) = self.network.arrivals(random, &self.conditions, self.now, link, lane);
        if let Some((at, kind)) = second {
            self.report.faults.add(kind);
            self.arrive(at, link.1, frame.clone());
        }
        match first {
            Some(at) => self.arrive(at, link.1, frame),
            None => self.report.faults.add(Kind::Loss),
        }
    }

    fn arrive(&mut self, at: u64, to: usize, frame: Vec<u8>) {
        let corrupt = self.occurs_with_chance(self.conditions.corruption);
        let frame = if corrupt {
            self.report.faults.add(Kind::Corruption);
            network::corrupt(&mut self.random, frame)
        } else {
            frame
        };
        self.schedule(at, Event::Frame { to, frame, corrupt });
    }
}
