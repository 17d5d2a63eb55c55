//! Profiles force a few features and faults on together, and most others off. Ordinary seeds
//! generate each of them independently, so they reach such combinations too rarely.

mod faults;
mod scenario;

use messages::Level;
use rand::RngExt;
use servers::storage::retention::Policy;
use states::Micros;
use states::random::SplitMix64;

pub use self::faults::{Fault, Trigger};
pub use self::scenario::{Scenario, Witness};
use crate::counters::{Named, named};
use crate::settings::{Conditions, FAULTS};

named! {
    /// A combination of features and faults.
    Profile {
        /// A node is replaced while its old process runs, and partitions move.
        Twins = "twins",
        /// Several nodes are empty at once, and snapshots are slow.
        EmptyNodes = "empty-nodes",
        /// Nodes start on damaged logs and snapshots.
        Damage = "damage",
        /// Nodes restart within a second while their forwarded requests are under way.
        Restarts = "restarts",
        /// Initial data directories and older copies are deployed again.
        Copies = "copies",
        /// Files rot while other nodes are refilled and leaders change.
        Quarantine = "quarantine",
        /// Nodes start with wrong wall clocks, and lose their disks.
        Clocks = "clocks",
        /// Memory is corrupted while other nodes restart.
        Divergence = "divergence",
        /// Disks are lost during membership changes.
        Membership = "membership",
        /// An older program's cluster restarts with this one, and nodes crash and lose disks while the
        /// level is raised.
        Upgrade = "upgrade",
        /// Nodes with hashed ids lose disks.
        HashedIds = "hashed-ids",
        /// Nodes with priorities shut down, are throttled, and lose disks.
        Priorities = "priorities",
        /// The faults of two of the profiles above together.
        Mixed = "mixed",
        /// A leader with corrupt memory refills a node that has lost its disk.
        Refills = "refills",
        /// Empty hosts form a cluster while they crash.
        Bootstrap = "bootstrap",
        /// Members are removed, and their hosts join again under new ids.
        Joins = "joins",
        /// Listed hosts answer for another cluster.
        Foreign = "foreign",
        /// Nodes lose their data again within the replacement interval.
        RepeatedLosses = "repeated-losses",
        /// The files and the memory of nodes with hashed ids are damaged.
        HashedDamage = "hashed-damage",
        /// Leaders and links fail while the fence for a running node is on its way.
        Fences = "fences",
        /// Power and disks fail in the middle of slow syncs.
        Outages = "outages",
        /// The files of a sole node are damaged.
        SoleNode = "sole-node",
        /// Slow disks make leaders roll membership changes back while nodes are readmitted.
        Rollbacks = "rollbacks",
        /// Entries, snapshots and forwarded writes take many heartbeats to pass the links.
        SlowLinks = "slow-links",
        /// Nodes retain history while they crash and install snapshots.
        Retention = "retention",
        /// Hosts have different member lists while disks are lost.
        Lists = "lists",
        /// A minority of the wall clocks is wrong while all nodes restart.
        WrongClocks = "wrong-clocks",
        /// Sectors become unreadable at running nodes and before starts.
        BadSectors = "bad-sectors",
        /// Power failures tear writes in reused segments.
        TornWrites = "torn-writes",
        /// The links of one host lose large frames until the end.
        SmallMtu = "small-mtu",
        /// Leaders change during slow restores, and some nodes keep their whole log.
        Restores = "restores",
        /// A replaced host keeps calling and restarting, while its replacement is paused or down.
        OldHosts = "old-hosts",
        /// One node misses that the others are removed, and join again under new ids.
        Renewals = "renewals",
        /// Voters and standbys trade places while nodes fail.
        Sites = "sites",
        /// A witness has a small budget, while nodes, links and disks fail.
        Witness = "witness",
        /// Disks are lost and hosts are replaced in a cluster with a witness.
        WitnessDisks = "witness-disks",
        /// The members change in a cluster with a witness.
        WitnessMembers = "witness-members",
        /// The witness and data nodes are removed, and their hosts join again under new ids.
        WitnessJoins = "witness-joins",
        /// A minority has persistent faults, while other nodes restart and the members change.
        SickMinority = "sick-minority",
        /// The same in a cluster with a witness.
        SickWitness = "sick-witness",
        /// Syncs take longer than an election timeout, while leaders fail.
        SlowDisks = "slow-disks",
        /// Equal, healthy hosts get bursts of slow or large writes, from clients that give up and retry.
        Overload = "overload",
        /// Nodes fail while the store's workload moves proxied connections between them.
        Proxy = "proxy",
    }
}

impl Profile {
    /// Default number of inputs that the servers of a seed take.
    pub const STEPS: u64 = 5_000;

    fn faults(self) -> &'static [Fault] {
        use Fault::*;
        match self {
            Profile::Twins => {
                &[Replace, Replace, Replace, Split, Split, Split, Split, Restart, Transfer]
            }
            Profile::EmptyNodes => &[Empty, Empty, Crash, Isolate],
            Profile::Damage => &[Corrupt, Corrupt, Corrupt, Crash, Blackout, Isolate],
            Profile::Restarts => &[Restart, Restart, Restart, Shutdown],
            Profile::Copies => &[Redeploy, Redeploy, RollBack, RollBack, Isolate, Split, Blackout],
            Profile::Quarantine => &[Rot, Rot, Empty, Transfer, Transfer],
            Profile::Clocks => &[WrongClock, WrongClock, Empty, Empty, Blackout],
            Profile::Divergence => &[Flip, Restart, Shutdown, Transfer],
            Profile::Refills => &[Flip, Empty],
            Profile::Membership => &[Change, Change, Change, Empty, Replace, Split, Crash],
            Profile::Upgrade => &[Raise, Empty, Empty, Crash, Isolate],
            Profile::HashedIds => &[Empty, Crash, Restart, Isolate],
            Profile::Priorities => &[Shutdown, Shutdown, Throttle, Empty, Isolate, Transfer],
            Profile::Bootstrap => &[Restart, Restart, Restart, Crash, Empty, Empty],
            Profile::Joins => {
                &[Remove, Remove, Rejoin, Rejoin, Rejoin, Empty, Rot, Rot, Crash, Isolate]
            }
            Profile::Foreign => &[Foreign, Foreign, Restart, Isolate, Remove, Empty, Rot],
            Profile::RepeatedLosses => &[Empty, Empty, Rot, Restart, Restart, Restart, Transfer],
            Profile::HashedDamage => &[Corrupt, Corrupt, Corrupt, Rot, Rot, Flip, Crash, Restart],
            Profile::Fences => {
                &[Replace, Replace, Replace, Split, Split, Restart, Transfer, Transfer, Transfer]
            }
            Profile::Rollbacks => &[Empty, Empty, Change, Change, Change, Change, SlowDisks],
            Profile::Outages => &[Blackout, FailDisk, FailDisk, FailDisk, Restart],
            Profile::SoleNode => &[Corrupt],
            Profile::SlowLinks => &[Crash, Transfer],
            Profile::Retention => &[Crash, Restart, Restart, Isolate, FailDisk, Empty],
            Profile::Lists => &[
                EditList, EditList, EditList, EditList, Empty, Empty, Transfer, Change, Isolate,
                Rot,
            ],
            Profile::WrongClocks => &[MinorityClock, Blackout, Blackout, Crash, Isolate],
            Profile::BadSectors => &[BadSector, BadSector, BadSector, Crash, Transfer],
            Profile::TornWrites => &[TornWrites, Crash],
            Profile::SmallMtu => &[SmallMtu, SmallMtu, Transfer, Restart],
            Profile::Restores => &[Crash, Crash, Crash, Transfer],
            Profile::OldHosts => {
                &[Replace, Replace, RestartTwin, RestartTwin, Pause, Pause, Crash, Split, Transfer]
            }
            Profile::Renewals => {
                &[LongIsolation, Remove, Remove, Rejoin, Rejoin, Transfer, Restart]
            }
            Profile::Sites => {
                &[Takeover, Takeover, Takeover, Takeover, Crash, Restart, Split, Isolate, Empty]
            }
            Profile::Witness => {
                &[Crash, Crash, Crash, Restart, Isolate, Blackout, Transfer, HangDisk]
            }
            Profile::WitnessDisks => &[Empty, Empty, Replace, Rot, Crash, Crash, Restart, Isolate],
            Profile::WitnessMembers => {
                &[Change, Change, Change, Change, Empty, Crash, Crash, Split, HangDisk]
            }
            Profile::WitnessJoins => &[Remove, Remove, Rejoin, Rejoin, Rejoin, Empty, Crash],
            Profile::SlowDisks => &[Crash, Restart, Transfer],
            Profile::Proxy => &[Crash, Restart, Shutdown, Pause, Isolate, Transfer, Empty],
            Profile::Mixed | Profile::SickMinority | Profile::SickWitness | Profile::Overload => {
                &[]
            }
        }
    }

    fn triggers(self) -> &'static [Trigger] {
        use Trigger::*;
        match self {
            Profile::Twins | Profile::Clocks | Profile::OldHosts => &[Readmitted, Elected],
            Profile::EmptyNodes | Profile::Quarantine => &[Distrusted, Lagging, Installed, Elected],
            Profile::Damage | Profile::Copies | Profile::Divergence => &[Elected, Installed],
            Profile::Refills => &[Distrusted, Lagging],
            Profile::Restarts | Profile::Proxy => &[Forwarded],
            Profile::Retention => &[Installed],
            Profile::Lists | Profile::Sites => &[Changing, Elected],
            Profile::WrongClocks => &[Elected],
            Profile::BadSectors => &[Lagging],
            Profile::TornWrites | Profile::Renewals | Profile::Overload => &[],
            Profile::SickMinority | Profile::SickWitness | Profile::SlowDisks => &[],
            Profile::Restores => &[Restoring],
            Profile::SmallMtu => &[Lagging],
            Profile::Priorities => &[Forwarded, Elected],
            Profile::Membership => &[Changing, Distrusted, Readmitted],
            Profile::Upgrade => &[Raising, Distrusted, Elected],
            Profile::HashedIds => &[Distrusted, Elected],
            Profile::Bootstrap => &[Elected, Readmitted],
            Profile::Foreign | Profile::Outages => &[Elected],
            Profile::Joins => &[Changing, Quarantined],
            Profile::RepeatedLosses | Profile::HashedDamage => &[Readmitted],
            Profile::Fences => &[Fencing, Readmitted],
            Profile::Witness => &[Elected, Roles, Lending],
            Profile::WitnessDisks => &[Distrusted, Fencing, Readmitted],
            Profile::WitnessMembers | Profile::WitnessJoins => &[Changing, Roles],
            Profile::Mixed | Profile::SoleNode | Profile::Rollbacks | Profile::SlowLinks => &[],
        }
    }

    /// The names of the faults and triggers that a batch of seeds must reach.
    pub(crate) fn required(self) -> impl Iterator<Item = &'static str> {
        let triggers = self.triggers().iter().map(|trigger| trigger.name());
        self.faults().iter().map(|fault| fault.name()).chain(triggers)
    }

    /// The situations that it must reach.
    pub(crate) fn situations(self) -> &'static [&'static str] {
        use crate::coverage::*;
        match self {
            Profile::Bootstrap => &[BOOTSTRAPPED],
            Profile::Joins => &[JOINED, JOINED_REPLACED, REMOVED, STAYED_OUT],
            Profile::Foreign => &[YIELDED, QUARANTINED],
            Profile::RepeatedLosses => &[POSTPONED],
            Profile::HashedDamage => &[REPAIRED],
            Profile::Lists => &[QUARANTINED],
            Profile::SmallMtu | Profile::SlowDisks => &[SERVED_BY_MAJORITY],
            Profile::SickMinority | Profile::SickWitness => &[SERVED_BESIDE_SICK],
            Profile::Overload => {
                &[SERVED_AFTER_OVERLOAD, SERVED_DURING_OVERLOAD, ABANDONED_REFUSED]
            }
            Profile::OldHosts => &[SERVED_BESIDE_TWIN],
            Profile::Renewals => &[JOINED, REMOVED],
            Profile::Sites => &[crate::sites::TAKEN_OVER],
            Profile::Witness => &[
                BUDGET_HELD,
                ABANDONED,
                LENT_FROM_DISK,
                LENT_SLOWLY,
                STUCK_IN_SNAPSHOT,
                WITNESS_SKIPPED,
            ],
            Profile::WitnessDisks => &[BUDGET_HELD, ABANDONED, WITNESS_SKIPPED, QUARANTINED],
            Profile::WitnessMembers => {
                &[BUDGET_HELD, ABANDONED, WITNESS_SKIPPED, LOST_IN_PROMOTION]
            }
            Profile::WitnessJoins => &[JOINED, REMOVED, WITNESS_SKIPPED],
            _ => &[],
        }
    }

    /// Turns the settings that a seed has generated into those of this profile.
    pub(crate) fn apply(self, drawn: &Conditions, random: &mut SplitMix64) -> Conditions {
        let mut conditions = Conditions {
            nodes: [3, 3, 3, 4, 5, 5][random.random_range(0..6)],
            first_level: Level::NEWEST,
            min_level: Level::OLDEST_SERVED,
            clients: random.random_range(2..5),
            batch: drawn.batch.min(3),
            think: 200_000,
            loss: drawn.loss / 4,
            duplication: drawn.duplication / 4,
            stragglers: drawn.stragglers,
            earlier_incarnations: drawn.earlier_incarnations,
            reorder: drawn.reorder,
            crash_in_start: drawn.crash_in_start / 2,
            weights: [0; FAULTS.len()],
            damage: 0,
            changes: false,
            verify_every: 0,
            flip_every: 0,
            fault_length: random.random_range(500_000..3_000_000),
            election: 300_000,
            scenario: Scenario {
                profile: Some(self),
                interval: random.random_range(300_000..1_800_000),
                is_reckless: random.random_bool(0.15),
                ..Scenario::default()
            },
            ..drawn.without_faults()
        };
        conditions.generate_snapshots(random);
        self.force(&mut conditions, random);
        conditions
    }

    fn force(self, conditions: &mut Conditions, random: &mut SplitMix64) {
        let scenario = &mut conditions.scenario;
        scenario.faults.extend(self.faults());
        scenario.triggers.extend(self.triggers());
        match self {
            Profile::EmptyNodes | Profile::Quarantine => {
                scenario.is_reckless =
                    random.random_bool(if self == Profile::Quarantine { 0.6 } else { 0.3 });
                if random.random_bool(0.5) {
                    conditions.nodes = 3;
                }
                scenario.starts_late = self == Profile::EmptyNodes && random.random_bool(0.9);
                (conditions.snapshot_bytes, conditions.kept_bytes) = (1_000, 0);
                (conditions.snapshot_rate, conditions.snapshot_part) = (1_000, 200);
                conditions.pinned_bytes = 1 << 20;
            }
            Profile::Restarts => {
                scenario.has_hashed_ids |= random.random_bool(0.7);
                (conditions.clients, conditions.stale) = (6, 0);
                (conditions.sync, conditions.earlier_incarnations) = (60_000, 5_000);
                scenario.interval *= 4; // timed faults would often leave no leader to forward to
            }
            Profile::Upgrade => {
                let levels =
                    [Level::FIRST, Level::NINTH, Level::TENTH, Level::TWELFTH, Level::THIRTEENTH];
                conditions.set_initial_level(levels[random.random_range(0..levels.len())]);
            }
            Profile::Refills => {
                (conditions.nodes, scenario.is_reckless) = (3, false);
                scenario.interval += 2_000_000; // time for the nodes to confirm each other
                (conditions.snapshot_bytes, conditions.kept_bytes) = (300, 0);
            }
            Profile::Fences => {
                (conditions.nodes, conditions.fault_length, scenario.is_reckless) =
                    (3, 1_000_000, false);
                (conditions.think, conditions.batch, conditions.stale, conditions.jitter) =
                    (1_500_000, 1, 0, 10_000);
                (conditions.clients, conditions.sync, scenario.interval) = (6, 500, 200_000);
            }
            Profile::Rollbacks => {
                (conditions.nodes, conditions.think, scenario.is_reckless) = (5, 1_000_000, false);
                scenario.interval = 100_000;
            }
            Profile::SlowLinks => {
                let bandwidth = random.random_range(300..3_000);
                (scenario.bandwidth, scenario.interval) = (Some(bandwidth), 5_000_000);
                // Like TCP, since a loss is a reason to send again.
                (conditions.loss, conditions.duplication, conditions.earlier_incarnations) =
                    (0, 0, 0);
                (conditions.reorder, conditions.clock_drift) = (false, 0);
                conditions.delay = random.random_range(1_000..40_000);
                conditions.snapshot_part = bandwidth * 2 / 3;
                (conditions.snapshot_bytes, conditions.kept_bytes) = (1_000, 0);
            }
            Profile::Retention => {
                let period = Micros(random.random_range(300_000..4_000_000));
                let bytes =
                    [random.random_range(2_000..40_000), u64::MAX][random.random_range(0..2)];
                (scenario.retention, scenario.is_reckless) =
                    (Some(Policy { period, bytes }), false);
                (conditions.nodes, conditions.think) = (3, 100_000);
                (conditions.snapshot_bytes, conditions.kept_bytes) = (1_000, 0);
            }
            Profile::Lists => {
                (scenario.bootstraps, scenario.is_reckless) = (random.random_bool(0.7), false);
                scenario.interval /= 3;
            }
            Profile::WrongClocks => {
                (conditions.clock_drift, conditions.fault_length) = (0, 6_000_000);
                (conditions.think, scenario.interval) = (400_000, 5_000_000);
            }
            Profile::BadSectors => {
                (conditions.snapshot_bytes, conditions.kept_bytes) = (1_000, 0);
                scenario.is_reckless = false;
            }
            Profile::TornWrites => {
                (conditions.snapshot_bytes, conditions.kept_bytes) = (1_000, 0);
                (conditions.think, scenario.interval) = (100_000, 3_000_000);
            }
            Profile::SmallMtu => scenario.interval *= 4,
            Profile::SickMinority => conditions.draw_sick_minority(random),
            Profile::SickWitness => {
                conditions.draw_sick_minority(random);
                conditions.generate_witness(random);
                conditions.scenario.bandwidth = None; // its check of copies allows no lost frames
            }
            Profile::SlowDisks => conditions.draw_slow_disks(random),
            Profile::Overload => conditions.generate_overload(random),
            Profile::Proxy => {
                (conditions.snapshot_bytes, conditions.kept_bytes) = (1_000, 0);
                scenario.is_reckless = false;
            }
            Profile::Restores => {
                (scenario.restore_time, scenario.has_long_logs) = (400_000, true);
                conditions.delay = 30_000; // the restore must end within one round trip of a probe
                (scenario.interval, conditions.fault_length) = (800_000, 1_500_000);
                (conditions.nodes, conditions.clients, conditions.stale) = (3, 6, 0);
                (conditions.think, conditions.batch, conditions.sync) = (100_000, 20, 1_000);
                (conditions.snapshot_bytes, conditions.kept_bytes) = (1_000, 0);
                (conditions.pinned_bytes, conditions.resident_bytes) = (0, usize::MAX);
                (conditions.snapshot_rate, conditions.snapshot_part) = (1 << 30, 256 << 10);
            }
            Profile::Twins => conditions.fault_length = 3_000_000,
            Profile::OldHosts => {
                (conditions.fault_length, scenario.is_reckless) = (4_000_000, false);
                conditions.think = 600_000;
            }
            Profile::Renewals => {
                (scenario.bootstraps, scenario.is_reckless) = (true, false);
                (conditions.nodes, conditions.think) = (random.random_range(4..=5), 600_000);
                scenario.interval = 400_000;
            }
            Profile::Sites => {
                (conditions.nodes, scenario.is_reckless) = (random.random_range(4..=7), false);
                (conditions.think, scenario.interval) = (600_000, 400_000);
                (conditions.snapshot_bytes, conditions.kept_bytes) = (1_000, 0);
            }
            Profile::Divergence => scenario.interval *= 2,
            Profile::HashedIds | Profile::HashedDamage => scenario.has_hashed_ids = true,
            Profile::Bootstrap | Profile::Joins => {
                (scenario.bootstraps, scenario.is_reckless) = (true, false)
            }
            Profile::Foreign => {
                scenario.foreign_hosts = random.random_range(2..=conditions.nodes + 1);
                scenario.is_pinned = random.random_bool(0.4);
            }
            Profile::RepeatedLosses => {
                scenario.replacement_interval = random.random_range(2_000_000..5_000_000);
                (conditions.clock_drift, conditions.sync) = (0, 60_000);
            }
            Profile::Outages => {
                (conditions.sync, conditions.think, conditions.batch) = (40_000, 20_000, 20)
            }
            Profile::SoleNode => {
                (conditions.nodes, scenario.is_reckless) = (1, true);
                (conditions.clients, conditions.batch, conditions.think) = (2, 1, 1_000_000);
                scenario.interval += 20_000_000; // time to record the end of the log
            }
            Profile::Priorities => scenario.has_priorities = true,
            Profile::Witness
            | Profile::WitnessDisks
            | Profile::WitnessMembers
            | Profile::WitnessJoins => {
                (scenario.bootstraps, scenario.is_reckless) =
                    (self == Profile::WitnessJoins, false);
                if self == Profile::Witness {
                    (conditions.weights, conditions.fault_every) = ([1; FAULTS.len()], 2_000_000);
                }
                conditions.generate_witness(random);
            }
            Profile::Mixed => {
                for _ in 0..2 {
                    Profile::ALL[random.random_range(0..self.place())].force(conditions, random);
                }
            }
            _ => {}
        }
        let damages =
            |it: &Fault| matches!(it, Fault::Rot | Fault::Flip | Fault::Corrupt | Fault::BadSector);
        if self.faults().iter().any(damages) {
            conditions.verify_every = if self == Profile::Refills { 5_000_000 } else { 1_000_000 };
        }
    }
}
