//! Checks how a node starts on a disk that was damaged while the node was down. Only a copy of the
//! disk is damaged, and the node itself then starts on the original: so logs of real runs meet
//! every kind of damage, and no quorum is lost. In the profile `damage`, nodes do start on the
//! damaged disks (`peers/registry.rs`).
//!
//! Two losses are accepted, since a single disk cannot tell them from a crash. Batches that no
//! later one proves may be cut off as a torn tail, and with the newest segment all that lies in it.
//! And the superblock does not survive two faults: a start that ended while it wrote one slot, and
//! damage to the other.

use messages::Boot;
use rand::RngExt;
use servers::storage::{self, ExpectedOwner, OpenError, OpenedDirectory, Options};
use states::random::SplitMix64;

use crate::checks::Violation;
use crate::counters::named;
use crate::disk::{Extent, Fate, SECTOR, SimulatedDisk};
use crate::settings::Kind;
use crate::write_history::WriteHistory;

named! {
    /// Result of a start on a damaged disk.
    DamageVerdict {
        /// The start refused the disk, and changed nothing.
        Refused = "refused",
        /// The start found all that was durable.
        Survived = "survived",
        /// The start cut off batches that nothing proved.
        TailCut = "tail cut",
    }
}

/// A disk before its node starts, and what is known of it.
pub struct DamageTrial<'a> {
    /// The node's own disk.
    pub disk: &'a SimulatedDisk,
    /// The batches written to its log.
    pub write_history: &'a WriteHistory,
    /// The newest incarnation that the node ever had.
    pub newest: Boot,
    /// The cluster and the node that the disk belongs to.
    pub expected: &'a ExpectedOwner,
    /// Sizes of its log's segments.
    pub options: &'a Options,
}

impl DamageTrial<'_> {
    /// Damages a copy of the disk and opens it. Returns `None` if this was one fault more than a
    /// disk must survive.
    ///
    /// # Errors
    /// If something is missing that the disk still proves, or something is there that was never
    /// written.
    pub fn run(
        &self,
        kind: Kind,
        random: &mut SplitMix64,
    ) -> Result<Option<DamageVerdict>, Violation> {
        let disk = self.disk.fork();
        if random.random_bool(0.5) {
            disk.crash(|| if random.random_bool(0.5) { Fate::Kept } else { Fate::Lost });
        }
        let whole = disk.fork();
        let damaged = damage(&disk, kind, random);
        let fail = |what: String| Err(format!("damage: {kind:?} at {damaged:?}: {what}"));
        let before = disk.contents();
        let opened = match self.open(&disk, random) {
            Ok(opened) => opened,
            Err(OpenError::Damaged(damage)) if !damage.file.is_empty() => {
                return match disk.contents() == before {
                    true => Ok(Some(DamageVerdict::Refused)),
                    false => fail("it was refused, and changed".to_string()),
                };
            }
            Err(OpenError::Empty { .. }) if !before.contains_key(SUPERBLOCK) => {
                return Ok(Some(DamageVerdict::Refused));
            }
            Err(error) => return fail(error.to_string()),
        };
        if opened.incarnation <= self.newest {
            if self.rests_on_one_slot(&whole, random) {
                return Ok(None);
            }
            return fail(format!("boot {} after {}", opened.incarnation, self.newest));
        }
        let found = &opened.recovered;
        let held = match self.write_history.batches_of(found.hard_state, &found.entries) {
            None => return fail("it opens as a log that never was".to_string()),
            Some(held) => held,
        };
        let proven = self.write_history.proven_batches(&damaged);
        if held < proven {
            return fail(format!("{held} batches are found, {proven} are proven"));
        }
        // What this start has found may be promised to others, so a crash must not change it.
        disk.crash(|| Fate::Lost);
        match self.open(&disk, random) {
            Ok(again)
                if again.incarnation > opened.incarnation
                    && again.recovered.entries == found.entries => {}
            other => {
                return fail(format!(
                    "opened again it is {:?}",
                    other.map(|again| again.incarnation)
                ));
            }
        }
        let is_cut = held < self.write_history.synced_batches();
        Ok(Some(if is_cut { DamageVerdict::TailCut } else { DamageVerdict::Survived }))
    }

    /// Whether only one slot of the superblock holds the newest incarnation.
    fn rests_on_one_slot(&self, whole: &SimulatedDisk, random: &mut SplitMix64) -> bool {
        let mut starts = |disk: SimulatedDisk| {
            self.open(&disk, random).map_or(0, |opened| opened.incarnation.0 >> 32)
        };
        let known = starts(whole.fork());
        [0, 1].into_iter().any(|slot| {
            let disk = whole.fork();
            disk.corrupt(SUPERBLOCK, 0, |bytes| {
                let half = bytes.len() / 2;
                bytes[slot * half..][..half].fill(0);
            });
            starts(disk) != known
        })
    }

    fn open(
        &self,
        disk: &SimulatedDisk,
        random: &mut SplitMix64,
    ) -> Result<OpenedDirectory<SimulatedDisk>, OpenError> {
        storage::open(disk.clone(), self.expected, self.options, random.random())
    }
}

const SUPERBLOCK: &str = "superblock";

/// Overwrites the last sectors that the log has written. Returns where.
pub(crate) fn damage_tail(disk: &SimulatedDisk, random: &mut SplitMix64) -> Vec<Extent> {
    let newest = storage::inspect(disk).ok().and_then(|mut found| found.segments.pop());
    let Some(newest) = newest else { return Vec::new() };
    let (end, byte) =
        ((newest.used as usize).div_ceil(SECTOR), [0, 0xAA][random.random_range(0..2)]);
    let sectors = end.saturating_sub(random.random_range(1..9))..end;
    sectors.map(|it| disk.corrupt_sector(&newest.file, it, |bytes| bytes.fill(byte))).collect()
}

/// Damages the disk. Returns where.
pub(crate) fn damage(disk: &SimulatedDisk, kind: Kind, random: &mut SplitMix64) -> Vec<Extent> {
    let used = disk.used_lengths();
    let mut draw = || {
        let (name, used) = &used[random.random_range(0..used.len())];
        let sectors = used.div_ceil(SECTOR).max(1);
        (name.as_str(), random.random_range(0..sectors))
    };
    let (name, sector) = draw();
    let mut other = draw();
    for _ in 0..20 {
        if other != (name, sector) && (other.0 == SUPERBLOCK) == (name == SUPERBLOCK) {
            break;
        }
        other = draw();
    }
    match kind {
        Kind::BitFlip => {
            let bits: Vec<usize> = (0..random.random_range(1..4))
                .map(|_| random.random_range(0..8 * SECTOR))
                .collect();
            vec![disk.corrupt_sector(name, sector, |bytes| {
                for bit in bits {
                    if let Some(byte) = bytes.get_mut(bit / 8) {
                        *byte ^= 1 << (bit % 8);
                    }
                }
            })]
        }
        Kind::ZeroedSector => vec![disk.corrupt_sector(name, sector, |bytes| bytes.fill(0))],
        Kind::StaleSector => disk.revert_sector(name, random.random()).into_iter().collect(),
        Kind::SwappedSectors => disk.swap_sectors((name, sector), other).into(),
        _ if random.random_bool(0.3) => vec![disk.remove_durably(name)],
        _ => vec![disk.truncate_at(name, sector * SECTOR + random.random_range(0..SECTOR))],
    }
}
