//! The way of a frame from its sender's transport to its arrival.

use messages::Content;
use rand::RngExt;
use servers::group::outbox::Parcel;
use servers::transport::Lane;

use crate::checks::Violation;
use crate::network::{self, Handed, LinkId};
use crate::settings::Kind;
use crate::small_mtu::Passage;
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
            self.nodes[from].not_sent(to, &envelopes);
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
        let passage = self.passage(link, lane, &envelopes);
        if passage == Passage::Refused
            || self.is_queue_full(link, lane, &envelopes)
            || (self.network.is_cut(link) && self.random.random_bool(0.5))
        {
            // The transport reports that there is no connection.
            self.nodes[from].not_sent(to, &envelopes);
            return Ok(());
        }
        self.note_all(|| trace::describe_parcel(self.nodes[from].id, to, &envelopes));
        let frame = self.nodes[from].seal(to, lane, &envelopes)?;
        for envelope in &envelopes {
            self.check_promise(link, &envelope.content)?;
        }
        if passage == Passage::Lost {
            return Ok(());
        }
        self.connect(link, lane)?;
        self.transmit(link, lane, &envelopes)?;
        let again = self.happens(self.conditions.earlier_incarnations).then(|| frame.clone());
        match self.network.hand(link, lane, frame) {
            Handed::Free(frame) => self.travel(link, lane, frame),
            Handed::Held => {}
            Handed::Refused => {
                self.nodes[from].not_sent(to, &envelopes);
                return Ok(());
            }
        }
        if let Some(frame) = again {
            self.network.remember(link, frame);
        }
        Ok(())
    }

    /// Sends a frame over a link, which may lose, duplicate or corrupt it.
    pub(crate) fn travel(&mut self, link: LinkId, lane: Lane, frame: Vec<u8>) {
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
        let corrupt = self.happens(self.conditions.corruption);
        let frame = if corrupt {
            self.report.faults.add(Kind::Corruption);
            network::corrupt(&mut self.random, frame)
        } else {
            frame
        };
        self.schedule(at, Event::Frame { to, frame, corrupt });
    }
}
