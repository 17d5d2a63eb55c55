//! What happens to a simulated node's data directory as a whole: it is lost, copied, put back, or
//! damaged before a start.

use messages::{Boot, Content, LogIndex, NodeId};
use rand::RngExt;
use servers::machine::StateMachine;
use servers::storage::{self, Superblock};
use states::random::SplitMix64;

use super::health::Flips;
use super::startup::{OPTIONS, initial_disk};
use super::{Cluster, Node};
use crate::checks::Violation;
use crate::disk::SimulatedDisk;
use crate::durable_state::{Change, DurableState, PersistedState};
use crate::offline_damage::{self, DamageVerdict};
use crate::settings::{Conditions, DAMAGES};

/// More starts than an old twin has, so that the runs of twins differ.
const RUNS_APART: u32 = 1_000;

/// An older copy of a node's disk.
pub(super) struct OlderDisk {
    disk: SimulatedDisk,
    held: PersistedState,
    /// The newest incarnation that it knows.
    incarnation: Boot,
    /// The end of its log.
    last: LogIndex,
}

impl<M: StateMachine> Node<M> {
    /// Gives the node, which must not run, an empty disk instead of its own.
    pub fn lose_disk(&mut self) {
        self.swap_disk(SimulatedDisk::new(), PersistedState::default(), Boot(0));
    }

    /// Gives the node, which must not run, the copy of its disk.
    pub fn take_older_disk(&mut self, informants: u32) {
        let OlderDisk { disk, held, incarnation, .. } = self.older.take().expect("there is one");
        self.swap_disk(disk, held, incarnation);
        self.informants = Some(informants);
    }

    fn swap_disk(&mut self, disk: SimulatedDisk, held: PersistedState, incarnation: Boot) {
        (self.disk, self.incarnation, self.older, self.informants) =
            (disk, incarnation, None, None);
        (self.flips, self.change) = (Flips::default(), Change::default());
        self.promises.on_lost(held);
    }

    /// Records that the node takes a new id, under which it has never voted or acknowledged an
    /// entry.
    pub fn begin_as_new(&mut self) {
        self.promises.on_new_id();
    }

    /// Checks that the data directory has recorded a peer's incarnation before the node confirms
    /// that to the peer.
    pub fn check_recognition(&self, to: NodeId, content: &Content) -> Result<(), Violation> {
        if let Content::HandshakeReply(told) = content
            && told.incarnation_unknown_to_receiver == Boot(0)
            && !self.flips.in_files
            && let Ok(superblock) = Superblock::read(&self.disk.fork())
            && superblock.known_incarnations.of(to).incarnation < told.receiver_incarnation
        {
            return Err(format!(
                "promise: the disk of {} does not know the start of {to}",
                self.id
            ));
        }
        Ok(())
    }

    /// Returns a replacement host with this node's name and an empty disk.
    pub fn replacement(&self) -> Node<M> {
        let mut new = Node::with_disk(SimulatedDisk::new(), self.id, self.drift);
        new.run = self.run + RUNS_APART;
        new.lose_disk();
        new
    }

    /// Records that the host which this one has replaced is permanently unreachable.
    pub fn forget_replaced_host(&mut self, old: DurableState, fenced: LogIndex) {
        self.promises.on_twin_lost(old, fenced);
    }

    /// Returns whether an older copy of the node's disk has been kept.
    pub fn has_copy(&self) -> bool {
        self.older.is_some()
    }

    /// Returns whether there is a copy of the node's disk that another node could recognize as
    /// outdated.
    pub fn has_older_disk_for(&self, other: &Node<M>) -> bool {
        let Some(older) = &self.older else { return false };
        let durable = other.disk.fork();
        durable.crash(|| crate::Fate::Lost);
        Superblock::read(&durable).is_ok_and(|superblock| {
            let known = superblock.known_incarnations.of(self.id);
            (known.incarnation > older.incarnation && known.generation >= older.held.generation())
                || known.kept.index > older.last
        })
    }

    /// Returns whether the node unknowingly runs on an older copy of its disk, and the given host
    /// cannot detect that.
    pub fn has_rollback_hidden_from(&self, host: usize) -> bool {
        self.informants().is_some_and(|informants| informants >> host & 1 == 0)
    }

    /// Returns the hosts that can detect the rollback, if the node unknowingly runs on an older
    /// copy of its disk.
    pub fn informants(&self) -> Option<u32> {
        self.informants.filter(|_| self.promises.has_undetected_loss())
    }

    /// Removes `host` from the node's informants.
    pub fn lose_informant(&mut self, host: usize) {
        self.informants = self.informants.map(|informants| informants & !(1 << host));
    }

    /// Copies the disk while nothing is being written, unless there is a copy, or a node that
    /// starts with it would ask no informant.
    pub fn copy_disk(&mut self) {
        let Some(replica) = self.replica().filter(|_| self.older.is_none()) else { return };
        let (log, members) = (replica.log(), replica.membership());
        let asks = !replica.config.is_plain_protocol() && members.others(self.id).next().is_some();
        if self.is_at_rest() && asks && self.is_intact() {
            let (disk, held) = (self.disk.fork(), self.promises.durable());
            self.older = Some(OlderDisk {
                disk,
                held,
                incarnation: self.incarnation(),
                last: log.last().index,
            });
        }
    }

    /// Uses the node's initial data directory as the older copy of its disk.
    pub fn copy_initial_disk(&mut self, cluster: &Cluster, conditions: &Conditions) {
        let disk = initial_disk(cluster, conditions, self.id);
        self.older = Some(OlderDisk {
            disk,
            held: PersistedState::default(),
            incarnation: Boot(0),
            last: LogIndex(0),
        });
    }

    /// Arranges for the node's files to be damaged before its next start.
    pub fn plan_damage(&mut self) {
        self.flips.is_planned = self.is_up() && !self.has_corrupt_file();
    }

    /// Applies the planned damage. Damage that affects only the last writes before a crash is
    /// skipped, because it cannot be distinguished from a torn write, and so the guarantees do not
    /// cover it.
    pub fn damage(
        &mut self,
        cluster: &Cluster,
        random: &mut SplitMix64,
    ) -> Result<Option<DamageVerdict>, Violation> {
        if !std::mem::take(&mut self.flips.is_planned) {
            return Ok(None);
        }
        let disk = self.disk.fork();
        let places = match DAMAGES.get(random.random_range(0..DAMAGES.len() + 2)) {
            Some(kind) => offline_damage::damage(&disk, *kind, random),
            None => offline_damage::damage_tail(&disk, random),
        };
        let opened = storage::open(disk.fork(), &self.expected(cluster), &OPTIONS, 1);
        // A database keeps its notes only back to the older checkpoint, however long the log is.
        let lacks_checkpoints = disk.databases() > 0
            && opened.as_ref().is_ok_and(|it| it.recovered.damaged_snapshots.len() > 1);
        let verdict = match opened {
            Err(_) => DamageVerdict::Refused,
            Ok(it) if self.promises.clone().on_recovered(self.id, &it.recovered).is_ok() => {
                DamageVerdict::Survived
            }
            Ok(it) if self.promises.lacks_only_recent(&it.recovered) => {
                return Ok(Some(DamageVerdict::TailCut));
            }
            Ok(_) => {
                let id = self.id;
                return Err(format!(
                    "damage: {id} starts without what it promised, after {places:?}"
                ));
            }
        };
        if cluster.initial_members.len() == 1 {
            return Ok(Some(verdict)); // nobody could refill it, so it goes on with the original
        }
        self.disk = disk;
        (self.flips.in_files, self.flips.in_log) = (true, true);
        self.flips.is_unreadable = verdict == DamageVerdict::Refused || lacks_checkpoints;
        Ok(Some(verdict))
    }
}
