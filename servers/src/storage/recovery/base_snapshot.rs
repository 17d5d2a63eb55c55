//! Finds the snapshot that a log continues from, and drops the entries that it covers.

use messages::{ClusterId, Level, LogIndex, LogPosition, Payload, SnapshotMeta, Term};

use super::{ExaminedLog, examine_log};
use crate::storage::format::snapshot;
use crate::storage::{Damage, Disk, OpenError};

/// How far back a log is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadExtent {
    /// To the newest snapshot, as at a start.
    Newest,
    /// To the oldest snapshot that the log continues from, or to the first entry if that is there.
    /// A damaged log gets its snapshot too, so that what lies before the damage can be recovered.
    Oldest,
    /// Like `Oldest`, but only to the newest snapshot that ends at this index or before.
    Index(LogIndex),
}

/// Reads the whole log and changes nothing. Damage is part of the result; an error only means that
/// the log could not be read. Snapshots must belong to `cluster`, or without one to the cluster
/// that the log names. `recorded` is the synced offset in the superblock. The newest entries stay
/// in memory, up to `resident` bytes.
pub(crate) fn examine(
    disk: &impl Disk,
    cluster: Option<ClusterId>,
    reach: ReadExtent,
    recorded: u64,
    resident: usize,
) -> Result<ExaminedLog, OpenError> {
    let mut log = examine_log(disk, resident)?;
    log.check_level(disk)?;
    if let Some(last) = log.segments.last().filter(|_| recorded > log.end) {
        let what = "the log ends here, but was synced further: its end or a later segment is lost";
        log.damage.get_or_insert(Damage {
            file: disk.describe(&last.id.name()),
            offset: last.end,
            what,
        });
    }
    let cluster = cluster.or(log.owner.map(|owner| owner.cluster));
    if let Some(cluster) = cluster.filter(|_| log.damage.is_none() || reach != ReadExtent::Newest) {
        let all = snapshot::all(disk)?;
        log.snapshot = first_intact(disk, cluster, all.iter().rev(), &mut log.lost)?;
        let is_joined = log.snapshot.as_ref().is_some_and(|meta| log.holds(meta.position));
        if reach != ReadExtent::Newest && is_joined {
            let held = all.iter().filter(|position| log.holds(**position));
            let is_early =
                |it: &&LogPosition| matches!(reach, ReadExtent::Index(at) if it.index <= at);
            let early = held.clone().rev().filter(is_early);
            let nearest = first_intact(disk, cluster, early, &mut Vec::new())?;
            log.snapshot = match log.before.index {
                _ if nearest.is_some() => nearest,
                LogIndex(0) => None,
                _ => first_intact(disk, cluster, held, &mut Vec::new())?,
            };
        }
        log.join(disk);
    }
    Ok(log)
}

/// Returns the first of these snapshots that is intact. Describes those before it in `lost`.
fn first_intact<'a>(
    disk: &impl Disk,
    cluster: ClusterId,
    positions: impl Iterator<Item = &'a LogPosition>,
    lost: &mut Vec<String>,
) -> Result<Option<SnapshotMeta>, OpenError> {
    for &position in positions {
        let name = snapshot::name(position);
        match snapshot::check(disk, &name, cluster) {
            Ok(meta) if meta.position == position => return Ok(Some(meta)),
            Ok(_) => lost.push(format!("{} has been renamed", disk.describe(&name))),
            Err(OpenError::Damaged(damage)) => lost.push(damage.to_string()),
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}

impl ExaminedLog {
    /// Fails if the log reaches a level that this program does not know. Everything else that it
    /// cannot read comes after that.
    fn check_level(&self, disk: &impl Disk) -> Result<(), OpenError> {
        let levels = self.entries.in_memory().filter_map(|entry| match entry.payload {
            Payload::RaiseLevel(level) => Some(level),
            Payload::NoOp
            | Payload::Batch(_)
            | Payload::WallClock(_)
            | Payload::Members(_)
            | Payload::Roles(_)
            | Payload::Fence { .. } => None,
        });
        match levels.max().filter(|level| *level > Level::NEWEST) {
            Some(level) => Err(OpenError::Outdated { file: disk.describe(""), level }),
            None => Ok(()),
        }
    }

    /// Returns whether the log contains this position, or begins right after it.
    fn holds(&self, position: LogPosition) -> bool {
        if position.index != self.before.index {
            return self.entries.holds(position);
        }
        // If the term before the first entry is unknown, nothing contradicts the position.
        self.before.term == Term(0) || self.before == position
    }

    /// Combines snapshot and log (paper, section 7): entries that the snapshot covers are dropped,
    /// and all entries if the log does not contain the snapshot's last one.
    fn join(&mut self, disk: &impl Disk) {
        let covered = self.snapshot.as_ref().map_or(LogPosition::ZERO, |meta| meta.position);
        let damage = |position, what| {
            let file = disk.describe(&snapshot::name(position));
            Damage { file, offset: 0, what }
        };
        if self.before.index > covered.index {
            let what = "the log begins after a snapshot that is not there";
            self.damage.get_or_insert(damage(self.before, what));
            return;
        }
        if covered.term > self.hard_state.term {
            // A term is durable before a snapshot of that term is installed.
            self.damage
                .get_or_insert(damage(covered, "the snapshot is of a term above the node's"));
        }
        if self.holds(covered) {
            self.entries.forget_up_to(covered.index);
        } else {
            self.entries.clear();
            self.contradicted = true;
        }
    }
}
