//! The settings that a seed generates: how large the cluster is, which kinds of faults it has, and
//! how strong. A fixed mix of faults hides bugs, so not only the moments of faults are generated,
//! but also their kinds.

use messages::Level;
use rand::RngExt;
use servers::group::apply::sessions::Limits;
use states::Micros;
use states::random::SplitMix64;

use crate::counters::named;
use crate::profiles::Scenario;

named! {
    /// A kind of fault: reports count them, and each can be left out of a seed. Those that last for
    /// a whole run are counted once.
    Kind {
        /// Frames are lost.
        Loss = "loss",
        /// Frames arrive twice.
        Duplication = "duplication",
        /// Second copies of frames arrive seconds later, when their incarnation or term may be
        /// over.
        Straggler = "straggler",
        /// Frames arrive again right after their sender or receiver was started again.
        #[doc(alias = "incarnation")]
        EarlierBoot = "earlier-boot",
        /// Frames arrive with other bytes than were sent.
        Corruption = "corrupt-frame",
        /// Frames are slow.
        SlowFrames = "slow-frames",
        /// Frames overtake each other.
        Reordering = "reordering",
        /// Some links are slower and lose more than others.
        UnevenLinks = "uneven-links",
        /// Links between two halves are cut.
        Halves = "halves",
        /// The links of one node are cut.
        Isolated = "isolated",
        /// Links are cut in one direction.
        OneWay = "one-way",
        /// Links between two halves are cut, but one node reaches both.
        Bridge = "bridge",
        /// Some links are cut, some not.
        Patchy = "patchy",
        /// Links are cut and healed again and again.
        Flapping = "flapping",
        /// A link delivers nothing for seconds, and then all of it.
        Clog = "clog",
        /// A link delivers nothing for a while, and its queue is limited.
        FullQueue = "full-queue",
        /// A node's host loses power.
        Crash = "crash",
        /// All hosts lose power at once.
        CrashOfAll = "crash-of-all",
        /// A node's process is killed; its host keeps running.
        Kill = "kill",
        /// A node ends, and a peer learns that its connection is closed.
        Closed = "closed-connection",
        /// One node loses the connection to another for a moment, and nothing else is wrong.
        FlapAtOne = "flap-at-one",
        /// Most nodes lose the connection to one for a moment, and nothing else is wrong.
        FlapAtMany = "flap-at-many",
        /// A node crashes between two effects of a turn.
        CrashInTurn = "crash-in-turn",
        /// A node crashes after a sync has returned, before it has sent all the promises that
        /// waited for it.
        CrashInSync = "crash-in-sync",
        /// A node crashes when only some of its queued jobs are written.
        CrashInStaging = "crash-in-staging",
        /// A node crashes while it starts.
        CrashInStart = "crash-in-start",
        /// A node pauses for a while.
        Pause = "pause",
        /// A node pauses after it has gathered what has arrived, before it reads the clock.
        PauseAtClock = "pause-at-clock",
        /// A node pauses between two effects of a turn.
        PauseInTurn = "pause-in-turn",
        /// Clocks run at different rates.
        Drift = "clock-drift",
        /// A wall clock is set wrong.
        WallJump = "wall-jump",
        /// The log's level is raised. Nodes of an older program first restart together with this one.
        Raise = "level-raised",
        /// A leader is asked to change the members.
        Change = "members-changed",
        /// A leader is asked to let another node lead.
        #[doc(alias = "leadership_transfer")]
        HandOver = "handed-over",
        /// A leader that may hold a lease is cut off, and the others notice at once.
        CutOff = "leader-cut-off",
        /// A node crashes, and starts again with an empty disk.
        EmptiedDisk = "emptied-disk",
        /// Some nodes crash, perhaps all, and one starts again with an older copy of its disk.
        OlderDisk = "older-disk",
        /// Operations of a disk fail.
        DiskError = "disk-error",
        /// A sync fails, and what it should have written is lost, though it can still be read.
        FailingSync = "failing-sync",
        /// A disk is full for a while.
        FullDisk = "full-disk",
        /// Syncs are slow.
        SlowSync = "slow-sync",
        /// A disk's syncs take up to two seconds for a while.
        GrayDisk = "gray-disk",
        /// Bits flip on a disk, or in the memory of a running node.
        BitFlip = "bit-flip",
        /// A sector becomes zeros while its node is down.
        ZeroedSector = "zeroed-sector",
        /// A sector has its earlier content again.
        StaleSector = "stale-sector",
        /// Two sectors have changed places.
        SwappedSectors = "swapped-sectors",
        /// A file is shorter, or gone.
        TruncatedFile = "truncated-file",
    }
}

/// The kinds of faults that come at random moments.
pub const FAULTS: [Kind; 20] = [
    Kind::Halves,
    Kind::Isolated,
    Kind::OneWay,
    Kind::Bridge,
    Kind::Patchy,
    Kind::Flapping,
    Kind::Clog,
    Kind::FullQueue,
    Kind::Crash,
    Kind::CrashOfAll,
    Kind::Kill,
    Kind::Pause,
    Kind::WallJump,
    Kind::Raise,
    Kind::DiskError,
    Kind::FailingSync,
    Kind::FullDisk,
    Kind::GrayDisk,
    Kind::FlapAtOne,
    Kind::FlapAtMany,
];

/// The kinds of damage to a disk while its node is down.
pub const DAMAGES: [Kind; 5] = [
    Kind::BitFlip,
    Kind::ZeroedSector,
    Kind::StaleSector,
    Kind::SwappedSectors,
    Kind::TruncatedFile,
];

/// Longest time of a frame or sync that does not count as slow, microseconds.
const QUICK_FRAME: u64 = 2_000;
pub(crate) const QUICK_SYNC: u64 = 5_000;

/// Largest difference between the rates of clocks that leases allow for, out of 10,000.
const LEASED_DRIFT: u32 = 200;

/// The settings of one simulated run. Times are in microseconds, chances out of 10,000.
#[derive(Clone, Debug)]
pub struct Conditions {
    /// Nodes in the cluster.
    pub nodes: usize,
    /// The log's level when the cluster is created.
    pub first_level: Level,
    /// The lowest level at which the nodes' program leads. Until [`Kind::Raise`] replaces the program,
    /// that may be an older one.
    pub min_level: Level,
    /// How long each node must support the newest level before the leader raises the level by itself.
    pub auto_upgrade: Option<Micros>,
    /// Clients, each with one batch at a time.
    pub clients: usize,
    /// Maximum number of operations in a batch.
    pub batch: usize,
    /// Chance that a batch is of queries, and its client accepts stale reads.
    pub stale: u32,
    /// Chance that a client sends its next command in its session.
    pub sessions: u32,
    /// When sessions end.
    pub session_limits: Limits,
    /// Maximum time between two batches of a client.
    pub think: u64,
    /// Chance that a frame is lost.
    pub loss: u32,
    /// Chance that a frame arrives twice.
    pub duplication: u32,
    /// The least delay of a frame.
    pub delay: u64,
    /// Maximum random delay on top of `delay`.
    pub jitter: u64,
    /// Whether second copies of frames may arrive seconds later, when their incarnation or term may
    /// be over.
    pub stragglers: bool,
    /// Chance that a frame arrives again after the next start of its sender or receiver.
    pub earlier_incarnations: u32,
    /// Chance that a frame is corrupted.
    pub corruption: u32,
    /// Whether some links are worse than others.
    pub uneven: bool,
    /// Whether frames may overtake each other on a lane.
    pub reorder: bool,
    /// Maximum time of a sync.
    pub sync: u64,
    /// Average time between two of the [`FAULTS`]; zero: none.
    pub fault_every: u64,
    /// How often each of [`FAULTS`] is picked, relative to the others.
    pub weights: [u32; FAULTS.len()],
    /// Chance that a fault of one node hits the leader, if there is one.
    pub at_leader: u32,
    /// Chance that each peer of a node that ends learns that its connection is closed.
    pub told: u32,
    /// Chance of a crash between two effects of a turn.
    pub crash_in_turn: u32,
    /// Chance of a crash after a sync, before all the promises that waited for it are sent.
    pub crash_in_sync: u32,
    /// Chance of a crash when only some of the queued jobs are written.
    pub crash_in_staging: u32,
    /// Chance of a crash while a node starts.
    pub crash_in_start: u32,
    /// Chance of a pause after gathering events, before reading the clock.
    pub pause_at_clock: u32,
    /// Chance of a pause between two effects of a turn.
    pub pause_in_turn: u32,
    /// Chance that, before a node starts, its start is also tried on a damaged copy of its disk.
    pub damage: u32,
    /// How often each of [`DAMAGES`] is picked, relative to the others.
    pub damages: [u32; DAMAGES.len()],
    /// Average time between two admin requests to a leader; zero: none.
    pub admin_request_every: u64,
    /// Whether the operator changes the membership.
    pub changes: bool,
    /// Whether the operator transfers leadership.
    pub transfers: bool,
    /// Whether the operator sets leases. Only if clocks run at nearly the same rate, and never
    /// stand still.
    pub leases: bool,
    /// Average time between two moments when a node loses its disk; zero: none.
    pub empty_every: u64,
    /// Whether an older copy may take the place of a lost disk.
    pub older_disks: bool,
    /// Interval at which nodes compare all their data and read their files; zero: never.
    pub verify_every: u64,
    /// Average time between two moments when bits flip at a running node; zero: none.
    pub flip_every: u64,
    /// Maximum duration of a fault.
    pub fault_length: u64,
    /// Maximum difference between the rates of node clocks, out of 10,000.
    pub clock_drift: u32,
    /// The least election timeout; a heartbeat is a sixth of it.
    pub election: u64,
    /// Maximum number of appends in flight to one follower.
    pub window: usize,
    /// Maximum bytes of entries in one append.
    pub append_bytes: usize,
    /// Maximum number of operations executed in one turn.
    pub apply_budget: usize,
    /// Maximum bytes uncommitted on a leader, and maximum bytes of requests waiting on a node.
    pub waiting_bytes: usize,
    /// Bytes by which the log grows until a snapshot is taken.
    pub snapshot_bytes: u64,
    /// Bytes of a snapshot sent in a second.
    pub snapshot_rate: u64,
    /// Bytes in one part of a snapshot.
    pub snapshot_part: u64,
    /// Bytes of entries that are kept for slower followers though a snapshot covers them.
    pub kept_bytes: usize,
    /// Maximum bytes of entries kept for a follower that makes progress.
    pub pinned_bytes: usize,
    /// Size of the log in memory above which applied entries are left to the disk, in bytes.
    pub resident_bytes: usize,
    /// Size of a received snapshot from which the old state goes before it is restored, in bytes.
    pub unloads_from: u64,
    /// How nodes are deployed, and what a profile adds.
    pub scenario: Scenario,
}

impl Conditions {
    /// Generates a run.
    pub fn generate(random: &mut SplitMix64) -> Conditions {
        let lossy = random.random_bool(0.5);
        let slow = random.random_bool(0.3);
        let faulty = random.random_bool(0.8);
        let weights = self::weights(random, 0.4);
        let damages = self::weights(random, 0.6);
        let mut seldom = |most: u32| match random.random_bool(0.4) {
            true if faulty => random.random_range(1..most),
            _ => 0,
        };
        let (crash_in_turn, crash_in_sync) = (seldom(10), seldom(15));
        let (crash_in_staging, crash_in_start) = (seldom(10), seldom(5_000));
        let (pause_at_clock, pause_in_turn) = (seldom(10), seldom(10));
        let (earlier_incarnations, corruption) = (seldom(3_000), seldom(200));
        let damage = seldom(10_000);
        let (sessions, session_limits) = sessions(random.clone());
        let (first_level, auto_upgrade) = levels(random.clone());
        Conditions {
            sessions,
            session_limits,
            first_level,
            min_level: first_level.min(Level::OLDEST_SERVED),
            auto_upgrade,
            nodes: [1, 2, 3, 3, 3, 3, 3, 3, 4, 5, 5, 5, 6, 7][random.random_range(0..14)],
            clients: random.random_range(1..8),
            batch: [1, 5, 20][random.random_range(0..3)],
            stale: [200, 500, 3_000][random.random_range(0..3)],
            think: [20_000, 100_000, 500_000][random.random_range(0..3)],
            loss: if lossy { random.random_range(0..2_000) } else { 0 },
            duplication: if lossy { random.random_range(0..2_000) } else { 0 },
            delay: random.random_range(20..2_000),
            jitter: if slow {
                random.random_range(0..100_000)
            } else {
                random.random_range(0..2_000)
            },
            stragglers: lossy && random.random_bool(0.7),
            earlier_incarnations,
            corruption,
            uneven: random.random_bool(0.3),
            reorder: random.random_bool(0.5),
            sync: if slow {
                random.random_range(100..200_000)
            } else {
                random.random_range(50..5_000)
            },
            fault_every: if faulty { random.random_range(100_000..2_000_000) } else { 0 },
            weights,
            at_leader: random.random_range(0..10_000),
            told: [0, 5_000, 10_000, 10_000][random.random_range(0..4)],
            crash_in_turn,
            crash_in_sync,
            crash_in_staging,
            crash_in_start,
            pause_at_clock,
            pause_in_turn,
            damage,
            damages,
            admin_request_every: 0,
            changes: false,
            transfers: false,
            leases: false,
            empty_every: 0,
            older_disks: false,
            verify_every: 0,
            flip_every: 0,
            fault_length: random.random_range(50_000..3_000_000),
            clock_drift: [0, 0, random.random_range(0..1_000), random.random_range(0..15_000)]
                [random.random_range(0..4)],
            election: [100_000, 150_000, 300_000][random.random_range(0..3)],
            window: [1, 4, 16][random.random_range(0..3)],
            append_bytes: [200, 4 << 10, 64 << 10][random.random_range(0..3)],
            apply_budget: [1, 3, 64][random.random_range(0..3)],
            waiting_bytes: [2 << 10, 1 << 20, 1 << 20][random.random_range(0..3)],
            snapshot_bytes: u64::MAX,
            snapshot_rate: 1 << 30,
            snapshot_part: 256 << 10,
            kept_bytes: 0,
            pinned_bytes: 0,
            resident_bytes: usize::MAX,
            unloads_from: u64::MAX,
            scenario: Scenario::default(),
        }
    }

    /// Chooses which admin requests are made.
    pub fn draw_admin_requests(&mut self, random: &mut SplitMix64) {
        self.changes = random.random_bool(0.6);
        self.transfers = random.random_bool(0.4);
        self.admin_request_every = random.random_range(100_000..2_000_000);
    }

    /// Decides randomly whether the operator sets leases.
    pub fn generate_leases(&mut self, random: &mut SplitMix64) {
        self.leases = self.clock_drift <= LEASED_DRIFT && random.random_bool(0.6);
    }

    /// Decides randomly whether nodes lose their disks. The checks of damage know only logs that
    /// stay.
    pub fn draw_lost_disks(&mut self, random: &mut SplitMix64) {
        if self.damage == 0 && self.nodes >= 3 && random.random_bool(0.4) {
            self.empty_every = random.random_range(500_000..5_000_000);
            self.older_disks = random.random_bool(0.5);
        }
    }

    /// Decides randomly whether nodes check their data, and whether bits flip. Flips meet
    /// membership changes and older copies in the profile `mixed`.
    pub fn generate_health_checks(&mut self, random: &mut SplitMix64) {
        if self.damage > 0 || !random.random_bool(0.3) {
            return;
        }
        self.verify_every = random.random_range(1_000_000..5_000_000);
        if self.nodes >= 3 && random.random_bool(0.7) {
            self.flip_every = random.random_range(1_000_000..6_000_000);
            (self.changes, self.older_disks) = (false, false);
            self.set_initial_level(Level::NEWEST);
        }
    }

    /// Lets a program whose highest level is `level` create the cluster.
    pub fn set_initial_level(&mut self, level: Level) {
        (self.first_level, self.min_level) = (level, level.min(Level::OLDEST_SERVED));
    }

    /// Chooses when snapshots are taken, and how they are sent. There are none if disks are
    /// damaged, since the checks of damage know only logs.
    pub fn generate_snapshots(&mut self, random: &mut SplitMix64) {
        if self.damage > 0 || random.random_bool(0.2) {
            return;
        }
        self.snapshot_bytes = [500, 3_000, 20_000][random.random_range(0..3)];
        self.snapshot_rate = [20_000, 1 << 20, 1 << 30][random.random_range(0..3)];
        self.snapshot_part = [100, 1_000, 256 << 10][random.random_range(0..3)];
        self.kept_bytes = [0, 500, 10_000][random.random_range(0..3)];
        self.pinned_bytes = [0, 2_000, 1 << 20][random.random_range(0..3)];
        // From a copy, so that a seed keeps its other settings.
        let mut random = SplitMix64::new(random.clone().random());
        self.resident_bytes = [0, 1_000, usize::MAX][random.random_range(0..3)];
        self.unloads_from = [0, u64::MAX][random.random_range(0..2)];
    }

    /// Chooses how processes ask each other. Where no data is lost, they start at once, as with the
    /// library.
    pub fn generate_status_requests(&mut self, random: &mut SplitMix64) {
        let scenario = &mut self.scenario;
        let loses_data = scenario.profile.is_some() || self.empty_every + self.flip_every > 0;
        scenario.asks_peers = loses_data && !scenario.has_hashed_ids;
        scenario.unreliable_answers = [0, 300, 1_500][random.random_range(0..3)];
    }

    /// The same settings without one kind of fault.
    pub fn without(mut self, kind: Kind) -> Conditions {
        for (place, fault) in FAULTS.iter().enumerate() {
            self.weights[place] *= u32::from(*fault != kind);
        }
        for (place, damage) in DAMAGES.iter().enumerate() {
            self.damages[place] *= u32::from(*damage != kind);
        }
        match kind {
            Kind::Loss => self.loss = 0,
            Kind::Duplication => self.duplication = 0,
            Kind::Straggler => self.stragglers = false,
            Kind::EarlierBoot => self.earlier_incarnations = 0,
            Kind::Corruption => self.corruption = 0,
            Kind::SlowFrames => self.jitter = self.jitter.min(QUICK_FRAME),
            Kind::Reordering => self.reorder = false,
            Kind::UnevenLinks => self.uneven = false,
            Kind::Closed => self.told = 0,
            Kind::Change => self.changes = false,
            Kind::HandOver => self.transfers = false,
            Kind::CutOff => self.leases = false,
            Kind::EmptiedDisk => self.empty_every = 0,
            Kind::BitFlip => self.flip_every = 0,
            Kind::OlderDisk => self.older_disks = false,
            Kind::CrashInTurn => self.crash_in_turn = 0,
            Kind::CrashInSync => self.crash_in_sync = 0,
            Kind::CrashInStaging => self.crash_in_staging = 0,
            Kind::CrashInStart => self.crash_in_start = 0,
            Kind::PauseAtClock => self.pause_at_clock = 0,
            Kind::PauseInTurn => self.pause_in_turn = 0,
            Kind::Drift => self.clock_drift = 0,
            Kind::SlowSync => self.sync = self.sync.min(QUICK_SYNC),
            // The others are picked by weight, which is zero by now.
            _ => {}
        }
        self
    }

    /// The faults of these settings that last for the whole run.
    pub fn permanent_faults(&self) -> impl Iterator<Item = Kind> {
        let lasting = [
            (Kind::SlowFrames, self.jitter > QUICK_FRAME),
            (Kind::Reordering, self.reorder),
            (Kind::UnevenLinks, self.uneven),
            (Kind::Drift, self.clock_drift > 0),
            (Kind::SlowSync, self.sync > QUICK_SYNC),
        ];
        lasting.into_iter().filter(|(_, present)| *present).map(|(kind, _)| kind)
    }

    /// The same settings without faults.
    pub fn without_faults(&self) -> Conditions {
        Conditions {
            loss: 0,
            duplication: 0,
            stragglers: false,
            earlier_incarnations: 0,
            corruption: 0,
            uneven: false,
            // Transports promise order (`servers::transport`). Without it, a part of a snapshot
            // that overtakes another makes that one count as lost, and it is sent again after half
            // a second.
            reorder: false,
            jitter: self.jitter.min(QUICK_FRAME),
            sync: self.sync.min(QUICK_SYNC),
            fault_every: 0,
            admin_request_every: 0,
            empty_every: 0,
            older_disks: false,
            think: if self.scenario.profile.is_some() { self.think } else { 20_000 },
            crash_in_turn: 0,
            crash_in_sync: 0,
            crash_in_staging: 0,
            crash_in_start: 0,
            pause_at_clock: 0,
            pause_in_turn: 0,
            scenario: Scenario {
                faults: Vec::new(),
                triggers: Vec::new(),
                unreliable_answers: 0,
                bandwidth: None,
                ..self.scenario
            },
            ..self.clone()
        }
    }
}

/// Chooses how often clients use sessions, and when these end. Gets a copy of the generator, so
/// that this changes nothing else that a seed generates.
fn sessions(mut random: SplitMix64) -> (u32, Limits) {
    let often = [0, 0, 2_000, 9_000][random.random_range(0..4)];
    let limits = match random.random_range(0..3) {
        0 => Limits::default(),
        1 => Limits { sessions: 2, ..Limits::default() },
        _ => Limits { idle: Micros(1_000_000), ..Limits::default() },
    };
    (often, limits)
}

/// Generates the level at which the cluster is created, and the delay of its automatic upgrade.
fn levels(mut random: SplitMix64) -> (Level, Option<Micros>) {
    let levels = [Level::FIRST, Level::OLDEST_SERVED, Level::NEWEST];
    let delay = Micros(random.random_range(0..5_000_000));
    (levels[random.random_range(0..levels.len())], random.random_bool(0.5).then_some(delay))
}

/// Generates weights: each kind is present with this chance, otherwise its weight is zero.
fn weights<const KINDS: usize>(random: &mut SplitMix64, present: f64) -> [u32; KINDS] {
    std::array::from_fn(|_| match random.random_bool(present) {
        true => random.random_range(1..10),
        false => 0,
    })
}

/// Picks one of the kinds by weight. Returns `None` if all weights are zero.
pub fn pick(random: &mut SplitMix64, kinds: &[Kind], weights: &[u32]) -> Option<Kind> {
    let total: u32 = weights.iter().sum();
    if total == 0 {
        return None;
    }
    let mut pick = random.random_range(0..total);
    kinds.iter().zip(weights).find_map(|(kind, weight)| {
        let hit = pick < *weight;
        pick = pick.saturating_sub(*weight);
        hit.then_some(*kind)
    })
}
