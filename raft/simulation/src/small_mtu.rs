//! A host whose links lose large frames and carry small ones, as behind a switch port with too small
//! an MTU. Only data makes a frame large: simulated commands are as short as a frame's header, and
//! stand for long ones.

use std::collections::BTreeMap;

use messages::Envelope;
use rand::RngExt;
use servers::transport::Lane;

use crate::bandwidth::pieces;
use crate::network::LinkId;
use crate::node::Node;
use crate::workload::Workload;
use crate::world::World;

/// Time after which a connection whose data is not acknowledged is replaced, in microseconds.
const CONNECTION_TIMEOUT: u64 = 3_000_000;

/// Size of the data from which no small MTU lets a frame pass, in bytes.
pub(crate) const LARGE_FRAME: usize = 150;

/// The links of one host, which stay faulty until they are repaired or the run ends.
pub(crate) struct SmallMtu {
    pub host: usize,
    /// Size of the data from which a frame is large, in bytes.
    limit: usize,
    /// Whether large frames to the host are lost, too.
    is_symmetric: bool,
    aftermath: Aftermath,
    /// When each lane last met a large frame.
    hit_at: BTreeMap<(LinkId, Lane), u64>,
}

/// What a large frame does to the later frames of its lane.
#[derive(Clone, Copy, Debug)]
enum Aftermath {
    /// Nothing.
    None,
    /// Later frames are lost until the connection times out, as with TCP.
    Timeout,
    /// The lane of the log gets no new connection after that.
    NoConnection,
}

/// What a link with a small MTU does with a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FrameFate {
    Open,
    Lost,
    /// The transport reports that there is no connection.
    Refused,
}

impl SmallMtu {
    fn pass(&mut self, link: LinkId, lane: Lane, envelopes: &[Envelope], now: u64) -> FrameFate {
        if link.0 != self.host && !(self.is_symmetric && link.1 == self.host) {
            return FrameFate::Open;
        }
        let is_blocked = self.hit_at.get(&(link, lane)).map(|at| now < at + CONNECTION_TIMEOUT);
        match (self.aftermath, is_blocked) {
            (Aftermath::Timeout | Aftermath::NoConnection, Some(true)) => FrameFate::Lost,
            (Aftermath::NoConnection, Some(false)) if lane == Lane::Log => FrameFate::Refused,
            _ if data_size(envelopes) < self.limit => FrameFate::Open,
            _ => {
                self.hit_at.insert((link, lane), now);
                FrameFate::Lost
            }
        }
    }
}

impl<W: Workload> World<W> {
    /// Decides what becomes of a frame. Both ends of its link may have a small MTU.
    pub(crate) fn frame_fate(
        &mut self,
        link: LinkId,
        lane: Lane,
        envelopes: &[Envelope],
    ) -> FrameFate {
        let now = self.now;
        let mut passages = self.small_mtus.iter_mut().map(|it| it.pass(link, lane, envelopes, now));
        passages.find(|it| *it != FrameFate::Open).unwrap_or(FrameFate::Open)
    }

    /// Gives the leader a small MTU as a rule, or else this node. Repairs the previous host.
    pub(crate) fn shrink_mtu(&mut self, node: usize) {
        self.small_mtus.clear();
        let leader =
            self.nodes.iter().position(Node::is_leader).filter(|_| self.thief.random_bool(0.8));
        self.shrink_mtu_of(leader.unwrap_or(node));
    }

    pub(crate) fn shrink_mtu_of(&mut self, host: usize) {
        let random = &mut self.thief;
        let aftermaths = [Aftermath::None, Aftermath::Timeout, Aftermath::NoConnection];
        let limit = random.random_range(40..LARGE_FRAME);
        let (is_symmetric, aftermath) =
            (random.random_bool(0.5), aftermaths[random.random_range(0..aftermaths.len())]);
        self.trace(|| {
            format!("n{} loses frames of {limit} bytes: {aftermath:?}", self.nodes[host].id)
        });
        let hit_at = BTreeMap::new();
        self.small_mtus.push(SmallMtu { host, limit, is_symmetric, aftermath, hit_at });
    }
}

fn data_size(envelopes: &[Envelope]) -> usize {
    pieces(envelopes).iter().map(|(_, size)| *size).sum()
}
