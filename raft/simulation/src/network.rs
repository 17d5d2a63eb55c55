//! The links between simulated nodes, one for each direction: which are cut or stuck, and when a
//! frame arrives.

use std::collections::VecDeque;

use rand::RngExt;
use servers::transport::Lane;
use states::random::SplitMix64;

use crate::settings::{Conditions, Kind};

/// Sender and receiver, by their positions in the cluster.
pub type LinkId = (usize, usize);

/// Maximum number of frames remembered, to arrive again in a later incarnation of their sender or
/// receiver.
const REMEMBERED: usize = 64;

/// All links of a cluster.
pub struct Network {
    /// Number of hosts that there are links for: the members, and an old twin.
    nodes: usize,
    /// Number of hosts at present.
    hosts: usize,
    links: Vec<Link>,
    partitions: Vec<Partition>,
    next_partition: u64,
    remembered: VecDeque<(LinkId, Vec<u8>)>,
}

/// One direction between two nodes.
#[derive(Default)]
struct Link {
    /// Number of partitions that cut it.
    cuts: u32,
    /// Arrival time of the last frame of each lane, duplicates excepted.
    last_arrival: [u64; 3],
    /// When each lane has carried the data that it was given, if its bandwidth is limited.
    busy_until: [u64; 3],
    /// Latest arrival time of all frames, duplicates excepted. It may be that of an earlier frame,
    /// if frames overtake each other.
    latest: u64,
    /// Loss and delay in percent of the usual ones.
    loss: u64,
    delay: u64,
    stuck: Option<Stuck>,
}

/// Links that were cut together.
struct Partition {
    id: u64,
    links: Vec<LinkId>,
    /// Whether the links are healed for the moment, since the partition flaps.
    open: bool,
}

/// A link that delivers nothing for a while, and then all that it holds.
struct Stuck {
    until: u64,
    room: StuckBehavior,
    frames: VecDeque<(Lane, Vec<u8>)>,
}

/// How a link that is stuck treats frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StuckBehavior {
    /// Frames wait somewhere on the way, where space is unlimited.
    Endless,
    /// Frames wait in the sender's queue, which holds this many. Later ones are refused, and the
    /// sender learns of that.
    RefusesNewest(usize),
    /// Frames wait in the sender's queue, which holds this many. The oldest are dropped, and the
    /// sender does not learn of that.
    DropsOldest(usize),
}

impl StuckBehavior {
    /// Whether frames wait in the sender's memory.
    fn is_senders(self) -> bool {
        self != StuckBehavior::Endless
    }
}

/// Result of handing a frame to a link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SendResult {
    /// The link is not stuck: the frame can travel.
    Free(Vec<u8>),
    /// The frame waits, perhaps instead of an older one.
    Held,
    /// The queue is full.
    Refused,
}

impl Network {
    /// Links between all nodes. If `uneven`, some are slower or lose more than others.
    pub fn new(hosts: usize, uneven: bool, random: &mut SplitMix64) -> Network {
        let nodes = hosts + 1;
        let mut percent =
            || if uneven { [10, 50, 100, 400][random.random_range(0..4)] } else { 100 };
        let links = (0..nodes * nodes)
            .map(|_| Link { loss: percent(), delay: percent(), ..Link::default() })
            .collect();
        Network {
            nodes,
            hosts,
            links,
            partitions: Vec::new(),
            next_partition: 0,
            remembered: VecDeque::new(),
        }
    }

    /// Sets the number of hosts on the network.
    pub fn set_hosts(&mut self, hosts: usize) {
        self.hosts = hosts;
    }

    fn link(&mut self, (from, to): LinkId) -> &mut Link {
        &mut self.links[from * self.nodes + to]
    }

    /// All links between two different nodes.
    pub fn all(&self) -> impl Iterator<Item = LinkId> + use<> {
        let nodes = self.hosts;
        let from = move |from| (0..nodes).map(move |to| (from, to));
        (0..nodes).flat_map(from).filter(|(from, to)| from != to)
    }

    /// Whether no frame passes.
    pub fn is_cut(&self, (from, to): LinkId) -> bool {
        self.links[from * self.nodes + to].cuts > 0
    }

    /// Cuts these links. Returns the number of the partition, for `heal` and `flap`.
    pub fn cut(&mut self, links: Vec<LinkId>) -> u64 {
        self.next_partition += 1;
        for link in &links {
            self.link(*link).cuts += 1;
        }
        self.partitions.push(Partition { id: self.next_partition, links, open: false });
        self.next_partition
    }

    /// Ends a partition, if it has not ended yet.
    pub fn heal(&mut self, partition: u64) {
        self.set_open(partition, |_| true);
        self.partitions.retain(|other| other.id != partition);
    }

    /// Heals the links of a partition, or cuts them again. Returns false if the partition has
    /// ended.
    pub fn flap(&mut self, partition: u64) -> bool {
        self.set_open(partition, |open| !open)
    }

    fn set_open(&mut self, partition: u64, change: impl Fn(bool) -> bool) -> bool {
        let Some(found) = self.partitions.iter_mut().find(|other| other.id == partition) else {
            return false;
        };
        let open = change(found.open);
        if open != std::mem::replace(&mut found.open, open) {
            for link in found.links.clone() {
                let cuts = &mut self.link(link).cuts;
                *cuts = if open { *cuts - 1 } else { *cuts + 1 };
            }
        }
        true
    }

    /// Ends all partitions.
    pub fn heal_all(&mut self) {
        self.partitions.clear();
        for link in &mut self.links {
            link.cuts = 0;
        }
    }

    /// Makes the link hold its frames until then. Does nothing if the link is stuck already.
    pub fn hold_frames_until(&mut self, link: LinkId, until: u64, room: StuckBehavior) {
        let stuck = Stuck { until, room, frames: VecDeque::new() };
        self.link(link).stuck.get_or_insert(stuck);
    }

    /// Hands a frame to a link.
    pub fn send(&mut self, link: LinkId, lane: Lane, frame: Vec<u8>) -> SendResult {
        let Some(stuck) = &mut self.link(link).stuck else { return SendResult::Free(frame) };
        match stuck.room {
            StuckBehavior::RefusesNewest(room) if stuck.frames.len() >= room => {
                return SendResult::Refused;
            }
            StuckBehavior::DropsOldest(room) if stuck.frames.len() >= room => {
                stuck.frames.pop_front();
            }
            StuckBehavior::Endless
            | StuckBehavior::RefusesNewest(_)
            | StuckBehavior::DropsOldest(_) => {}
        }
        stuck.frames.push_back((lane, frame));
        SendResult::Held
    }

    /// Lets data take so much of a lane's time, behind what it has been given. Returns the end.
    pub fn occupy(&mut self, link: LinkId, lane: Lane, now: u64, time: u64) -> u64 {
        let until = &mut self.link(link).busy_until[lane as usize];
        *until = now.max(*until) + time;
        *until
    }

    /// Lets later frames to a node wait for no earlier ones.
    pub fn clear_lanes_to(&mut self, node: usize) {
        for link in self.links.iter_mut().skip(node).step_by(self.nodes) {
            (link.busy_until, link.last_arrival) = Default::default();
        }
    }

    /// Returns the frames that the link held, in order, if its time is over.
    pub fn release(&mut self, link: LinkId, now: u64) -> VecDeque<(Lane, Vec<u8>)> {
        match self.link(link).stuck.take_if(|stuck| stuck.until <= now) {
            Some(stuck) => stuck.frames,
            None => VecDeque::new(),
        }
    }

    /// Drops the frames in the queues of a process that has ended.
    pub fn forget_queues(&mut self, from: usize) {
        for link in &mut self.links[from * self.nodes..(from + 1) * self.nodes] {
            if let Some(stuck) = link.stuck.as_mut().filter(|stuck| stuck.room.is_senders()) {
                stuck.frames.clear();
            }
        }
    }

    /// Keeps a frame, to be sent again much later.
    pub fn save_for_replay(&mut self, link: LinkId, frame: Vec<u8>) {
        if self.remembered.len() == REMEMBERED {
            self.remembered.pop_front();
        }
        self.remembered.push_back((link, frame));
    }

    /// Removes the remembered frames from and to a node. Returns them, oldest first, with their
    /// receivers.
    pub fn take_saved_frames(&mut self, node: usize) -> Vec<(usize, Vec<u8>)> {
        let of_node = |link: LinkId| link.0 == node || link.1 == node;
        let (recalled, kept): (VecDeque<_>, VecDeque<_>) =
            self.remembered.drain(..).partition(|(link, _)| of_node(*link));
        self.remembered = kept;
        recalled.into_iter().map(|(link, frame)| (link.1, frame)).collect()
    }

    /// Arrival time of a frame, unless it is lost; and that of its second copy, if there is one.
    pub fn arrivals(
        &mut self,
        random: &mut SplitMix64,
        conditions: &Conditions,
        now: u64,
        link: LinkId,
        lane: Lane,
    ) -> (Option<u64>, Option<(u64, Kind)>) {
        let cut = self.is_cut(link);
        let loss = u64::from(conditions.loss) * self.link(link).loss / 100;
        if cut || random.random_range(0..10_000) < loss {
            return (None, None);
        }
        let first = self.arrival(random, conditions, now, link, lane);
        let latest = &mut self.link(link).latest;
        *latest = first.max(*latest);
        if random.random_range(0..10_000) >= conditions.duplication {
            return (Some(first), None);
        }
        let second = if conditions.stragglers && random.random_bool(0.7) {
            (now + random.random_range(0..1_500_000), Kind::Straggler)
        } else {
            (self.arrival(random, conditions, now, link, lane), Kind::Duplication)
        };
        (Some(first), Some(second))
    }

    /// Latest arrival time of the frames sent so far, duplicates excepted.
    pub fn last_arrival(&self, (from, to): LinkId) -> u64 {
        self.links[from * self.nodes + to].latest
    }

    fn arrival(
        &mut self,
        random: &mut SplitMix64,
        conditions: &Conditions,
        now: u64,
        link: LinkId,
        lane: Lane,
    ) -> u64 {
        let link = self.link(link);
        let delay = conditions.delay + random.random_range(0..=conditions.jitter);
        let at = now.max(link.busy_until[lane as usize])
            + if conditions.uneven { delay * link.delay / 100 } else { delay };
        if conditions.reorder {
            return at;
        }
        let last = &mut link.last_arrival[lane as usize];
        *last = at.max(*last + 1);
        *last
    }
}

/// Changes a frame as a bad link or bad memory would. The result always differs.
pub fn corrupt(random: &mut SplitMix64, mut frame: Vec<u8>) -> Vec<u8> {
    let length = frame.len();
    match random.random_range(0..5) {
        0 => frame.truncate(random.random_range(0..length)),
        1 => {
            let garbage = random.random_range(1..40);
            frame.extend((0..garbage).map(|_| random.random_range(0..=255u8)));
        }
        2 => {
            // A run of bytes, as of a buffer that was used twice.
            let from = random.random_range(0..length);
            let to = (from + random.random_range(1..64)).min(length);
            for byte in &mut frame[from..to] {
                *byte ^= random.random_range(1..=255u8);
            }
        }
        _ => {
            let bit = random.random_range(0..8 * length);
            frame[bit / 8] ^= 1 << (bit % 8);
        }
    }
    frame
}
