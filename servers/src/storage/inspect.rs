//! Reads the directory of a stopped node, and changes nothing.

use messages::{ClusterId, Entry, LogPosition, Membership, Payload, SnapshotMeta};
use states::{EvictedEntries, HardState, WallTime};

use crate::storage::format::segment::{HEAD_BYTES, Head, SegmentId};
use crate::storage::format::snapshot;
use crate::storage::recovery::{self, ExaminedLog, ReadExtent};
use crate::storage::retention::{self, WithRetained};
use crate::storage::{
    Damage, Disk, Fetcher, OpenError, Options, Superblock, TruncatedTail, WalError, has_wrong_data,
    is_disputed,
};

/// The content of a data directory.
#[derive(Clone, Debug)]
pub struct Inspection {
    /// The directory's owner. The log can be read even if the superblock is damaged.
    pub superblock: Result<Superblock, OpenError>,
    /// Term and vote; if the log is damaged, as they were before the damage.
    pub hard_state: HardState,
    /// The snapshot from which the log was read.
    pub snapshot: Option<SnapshotMeta>,
    /// The entries after that snapshot that did not fit into memory.
    pub evicted: EvictedEntries,
    /// The entries after the evicted ones; if the log is damaged, only those before the damage.
    pub entries: Vec<Entry>,
    /// The log's files, in order.
    pub segments: Vec<SegmentReport>,
    /// The result that recovery would have at the next start.
    pub verdict: LogVerdict,
    /// A majority was confirmed to hold other data.
    pub is_wrong: bool,
    /// The node's data is [disputed](super::DISPUTED_DATA).
    pub is_disputed: bool,
    /// Why a part of the retained log cannot be used. The node does not need it.
    pub lost_history: Option<String>,
}

impl Inspection {
    /// Returns whether the node's data differed from that of a majority when last compared.
    pub fn is_suspect(&self) -> bool {
        self.superblock.as_ref().is_ok_and(|superblock| superblock.known_incarnations.is_suspect())
    }

    /// Drops the entries if the snapshot before them is lost, since they cannot be applied then.
    pub fn drop_detached_entries(&mut self) {
        let covered = self.snapshot.as_ref().map_or(LogPosition::ZERO, |meta| meta.position);
        if self.span().is_some_and(|[first, _]| first.index != covered.index.next()) {
            (self.evicted, self.entries) = Default::default();
        }
    }

    /// Returns the positions of the first and the last entry.
    pub fn span(&self) -> Option<[LogPosition; 2]> {
        let first = self.evicted.first().or(self.entries.first().map(|entry| entry.position))?;
        Some([first, self.entries.last().map(|entry| entry.position).or(self.evicted.last())?])
    }

    /// Returns the position of the last entry, which the snapshot may cover.
    pub fn last(&self) -> LogPosition {
        let covered = self.snapshot.as_ref().map(|meta| meta.position);
        self.span().map(|[_, last]| last).or(covered).unwrap_or_default()
    }

    /// Returns the membership of the last membership entry in the log.
    pub fn logged_members(&self) -> Option<&Membership> {
        self.evicted.metadata_entries().iter().chain(&self.entries).rev().find_map(|entry| {
            match &entry.payload {
                Payload::Members(members) => Some(&**members),
                _ => None,
            }
        })
    }

    pub(crate) fn fetcher(&self) -> Fetcher {
        Fetcher::up_to(self.segments.last().map(|segment| segment.sequence))
    }

    /// Calls `show` for each entry after the snapshot, with its wall-clock time.
    ///
    /// # Errors
    /// If an entry cannot be read again, or `show` fails.
    pub fn visit<E: From<WalError>>(
        &self,
        disk: &impl Disk,
        mut show: impl FnMut(&Entry, WallTime) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut ahead = self.snapshot.as_ref().map_or(0, SnapshotMeta::wall_ahead);
        self.fetcher().visit(&WithRetained::new(disk), &self.evicted, &self.entries, |entry| {
            if let Payload::WallClock(wall) = entry.payload {
                ahead = entry.time.to_wall(wall);
            }
            show(entry, WallTime(entry.time.0.saturating_add_signed(ahead)))
        })
    }
}

/// One file of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentReport {
    /// Name of the file.
    pub file: String,
    /// Number of the file in the log, from one.
    pub sequence: u64,
    /// Offset in the log at which the file begins.
    pub base: u64,
    /// Size of the file in bytes.
    pub length: u64,
    /// Number of bytes up to the end of the last whole batch.
    pub used: u64,
}

/// Result of recovery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogVerdict {
    /// The log is intact.
    Whole,
    /// Recovery truncates this tail of the log. No acknowledgement or vote depends on it.
    Cut(TruncatedTail),
    /// Bytes that were known to be durable are missing. The node does not start.
    Damaged(Damage),
}

/// Reads a data directory without changing it. Damage is part of the result; an error only means
/// that the directory could not be read.
pub fn inspect(disk: &impl Disk) -> Result<Inspection, OpenError> {
    inspect_from(disk, ReadExtent::Newest)
}

/// Like [`inspect`]; the snapshot and the entries after it reach back as far as stated, into
/// the retained log if need be.
pub fn inspect_from(disk: &impl Disk, reach: ReadExtent) -> Result<Inspection, OpenError> {
    let superblock = Superblock::read(disk);
    let recorded = superblock.as_ref().map_or(0, |superblock| superblock.synced);
    let examined =
        recovery::examine(disk, cluster_of(disk), reach, recorded, Options::DEFAULT.resident)?;
    let is_wrong = has_wrong_data(disk)?;
    let verdict = match (&examined.damage, examined.tail_to_truncate(disk)) {
        (Some(damage), _) => LogVerdict::Damaged(damage.clone()),
        (None, Some(cut)) => LogVerdict::Cut(cut),
        (None, None) => LogVerdict::Whole,
    };
    let mut lost_history = None;
    let examined = with_history(disk, &examined, reach, &mut lost_history).unwrap_or(examined);
    let segments = segment_reports(&WithRetained::new(disk), &examined);
    let ExaminedLog { hard_state, snapshot, entries, .. } = examined;
    let (evicted, entries) = entries.into_parts();
    Ok(Inspection {
        superblock,
        hard_state,
        snapshot,
        evicted,
        entries,
        segments,
        verdict,
        is_wrong,
        is_disputed: is_disputed(disk)?,
        lost_history,
    })
}

/// Reads the log again, with the retained segments that lead up to it without damage.
fn with_history(
    disk: &impl Disk,
    live: &ExaminedLog,
    reach: ReadExtent,
    lost: &mut Option<String>,
) -> Option<ExaminedLog> {
    if reach == ReadExtent::Newest || !disk.list().ok()?.iter().any(|it| retention::is_history(it))
    {
        return None;
    }
    let (mut view, first_live) = (WithRetained::new(disk), live.segments.first()?.id.sequence);
    while view.first <= first_live {
        let first = view.list().ok()?.iter().filter_map(|name| SegmentId::parse(name)).min()?;
        let read = recovery::examine(&view, cluster_of(disk), reach, 0, Options::DEFAULT.resident);
        let (last, why) = match read {
            Ok(log) if log.segments.last() == live.segments.last() => return Some(log),
            Ok(log) => (log.segments.last().map(|it| it.id), log.damage.map(|it| it.to_string())),
            Err(error) => (None, Some(error.to_string())),
        };
        (view.first, *lost) = (last.unwrap_or(first).sequence + 1, why);
    }
    None
}

/// Returns the cluster that a data directory belongs to. If the superblock is damaged or missing,
/// the intact heads of segments and snapshots tell it, provided that they agree.
pub fn cluster_of(disk: &impl Disk) -> Option<ClusterId> {
    if let Ok(superblock) = Superblock::read(disk) {
        return Some(superblock.identity.cluster);
    }
    let mut clusters = disk.list().ok()?.into_iter().filter_map(|name| {
        if let Some(id) = SegmentId::parse(&name) {
            return Some(
                Head::decode(&disk.read_at(&name, 0, HEAD_BYTES).ok()?, id).ok()?.owner.cluster,
            );
        }
        snapshot::parse(&name)?;
        Some(snapshot::Reader::open_of(disk, &name, None).ok()?.cluster())
    });
    clusters.next().filter(|first| clusters.all(|other| other == *first))
}

/// Returns a reader for the snapshot up to this position in a node's directory.
///
/// # Errors
/// If the snapshot does not exist or was changed.
pub fn snapshot<D: Disk>(
    disk: &D,
    cluster: ClusterId,
    position: LogPosition,
) -> Result<snapshot::Reader<'_, D>, OpenError> {
    snapshot::Reader::open(disk, &retention::present_name(disk, &snapshot::name(position)), cluster)
}

fn segment_reports(disk: &impl Disk, examined: &ExaminedLog) -> Vec<SegmentReport> {
    let report = |segment: &recovery::Segment| SegmentReport {
        file: disk.describe(&segment.id.name()),
        sequence: segment.id.sequence,
        base: segment.base,
        length: segment.length,
        used: segment.end,
    };
    examined.segments.iter().map(report).collect()
}
