//! The history for point-in-time recovery: obsolete segments and snapshots, renamed so that no
//! start and no older program reads them. Nothing about a retained file may ever stop the node.
//!
//! `plan` decides what stays, and `view` reads it.

// Design notes:
//
// - Why are the files renamed? A start, scrubbing and older programs then do not see them. So they
//   cost no time or memory, and their damage stops nothing.
// - Why only some snapshots? All of them would take half of the budget. With only the oldest, the
//   reach would drop to nothing when it goes.
// - Which clock ages them? The monotonic one, from when the process first saw a file. By any other,
//   a jump or a night's downtime would erase the history that an operator is about to need.
// - Why do segments outlast their snapshot? An archive can still read them. And erased one at a
//   time, they are all reused as new segments. While the history is still growing, none is free for
//   reuse, so a node fills up to one budget of new files with zeros.
// - What is `gap-INDEX.retained`? An empty file that says where a leader's snapshot has replaced
//   the log. Headers do not show that, and the reported reach must end there.

mod plan;
mod view;

use std::collections::{BTreeMap, BTreeSet};

use messages::{ClusterId, LogIndex, LogPosition};
use rustix::io::Errno;
use states::{Micros, Time, WallTime};

pub use self::plan::Base;
use self::plan::{File, Inventory, Segment};
pub use self::view::WithRetained;
pub(super) use self::view::present_name;
use crate::os::log::{debug, warn};
use crate::storage::files::disk::{RETAINED, Volume};
use crate::storage::format::segment::SegmentId;
use crate::storage::format::snapshot::{self, Reader};
use crate::storage::manifest::{Manifest, SharedManifest};
use crate::storage::segment_reader::BatchReader;
use crate::storage::{Disk, OpenError, Options};

/// The history takes at most the volume's size divided by this.
const VOLUME_SHARE_DIVISOR: u64 = 10;
/// Even if the node needs less, the same share of the volume should stay free, up to this many
/// bytes.
const MARGIN: u64 = 1 << 30;
/// Prefix of the name of the empty file that records the log's last gap.
const GAP_FILE_PREFIX: &str = "gap-";

/// How much history a node retains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    /// How far back the history should reach.
    pub period: Micros,
    /// The history's maximum size, in bytes.
    pub bytes: u64,
}

impl Policy {
    /// Obsolete files are removed at once.
    pub const NONE: Policy = Policy { period: Micros(0), bytes: 0 };

    fn is_on(self) -> bool {
        self.period.0 > 0 && self.bytes > 0
    }
}

/// The inputs for retention decisions, which the node provides periodically.
#[derive(Clone, Copy, Debug)]
pub struct RetentionInputs {
    /// The time by the monotonic clock.
    pub now: Time,
    /// The estimated size of the next snapshot, in bytes.
    pub snapshot: u64,
}

/// The state of a node's volume and history. Sizes are in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskUsage {
    /// The volume, with the history counted as available; `None` if the system does not tell.
    pub volume: Option<Volume>,
    /// What should be available for the next snapshot and segment, with a margin.
    pub needed: u64,
    /// The size of the history.
    pub retained: u64,
    /// The current limit on the size of the history.
    pub budget: u64,
    /// The earliest state that can be recovered.
    pub reach: Option<Base>,
}

impl DiskUsage {
    /// Returns whether the disk is about to fill up.
    pub fn is_low(&self) -> bool {
        self.volume.is_some_and(|volume| volume.available < self.needed)
    }
}

/// What is known about a file from its header. The log's first segment also counts as a base.
#[derive(Clone, Copy)]
struct FileInfo {
    segment: Option<Segment>,
    base: Option<Base>,
    size: u64,
    /// When this process first saw the file. No other clock is used, so no clock jump erases
    /// anything.
    since: Time,
}

/// Retains and erases the history of one directory.
pub(super) struct Retention {
    options: Options,
    cluster: ClusterId,
    manifest: SharedManifest,
    known: BTreeMap<String, FileInfo>,
    /// The gap that this process has made durable.
    recorded_gap: LogIndex,
    /// The older live snapshot, and since when it has been the fallback.
    fallback: Option<(LogPosition, Time)>,
    pub outlook: Option<RetentionInputs>,
}

fn gap_name(index: LogIndex) -> String {
    format!("{GAP_FILE_PREFIX}{index}{RETAINED}")
}

fn parse_gap(name: &str) -> Option<LogIndex> {
    name.strip_prefix(GAP_FILE_PREFIX)?.strip_suffix(RETAINED)?.parse().ok().map(LogIndex)
}

fn is_data(name: &str) -> bool {
    SegmentId::parse(name).is_some() || snapshot::parse(name).is_some()
}

/// Returns whether this is a retained segment or snapshot.
pub(super) fn is_history(name: &str) -> bool {
    name.strip_suffix(RETAINED).is_some_and(is_data)
}

impl Retention {
    pub fn new(options: Options, cluster: ClusterId, manifest: SharedManifest) -> Retention {
        let (known, recorded_gap, fallback, outlook) = Default::default();
        Retention { options, cluster, manifest, known, recorded_gap, fallback, outlook }
    }

    /// Adds an obsolete file to the history. Returns false if it is to be removed instead.
    pub fn adopt(&mut self, disk: &mut impl Disk, name: &str) -> bool {
        let retained = format!("{name}{RETAINED}");
        let is_adopted = self.options.retention.is_on()
            && is_data(name)
            && self.record_gap(disk)
            && disk.rename(name, &retained).is_ok();
        // A segment ages from now on, since it was written to after it was first seen.
        if let Some(known) = self.known.remove(name).filter(|it| it.segment.is_none()) {
            self.known.insert(retained, known);
        }
        is_adopted
    }

    /// Durably records the log's last gap, and returns whether that succeeded. Startup finds a gap
    /// only in live segments, so it must be recorded before one of them is retained.
    fn record_gap(&mut self, disk: &mut impl Disk) -> bool {
        let gap = self.manifest.lock().gap;
        if gap > self.recorded_gap {
            let name = gap_name(gap);
            let exists = disk.size(&name).is_ok() || disk.create(&name, 0).is_ok();
            if !exists || disk.sync_dir().is_err() {
                return false;
            }
            self.recorded_gap = gap;
        }
        true
    }

    /// Erases what the plan does not keep. `drafted` bytes of the next snapshot are written.
    /// Returns `None` if the directory cannot be examined now.
    pub fn trim(&mut self, disk: &mut impl Disk, drafted: u64) -> Option<DiskUsage> {
        let (RetentionInputs { now, snapshot }, policy) = (self.outlook?, self.options.retention);
        let manifest = self.manifest.lock().clone();
        let names = BTreeSet::from_iter(disk.list().ok()?);
        let mut inventory = self.inventory(disk, &names, &manifest, now)?;
        let newest = manifest.snapshot.unwrap_or(LogPosition::ZERO).index;
        let gaps = names.iter().filter_map(|name| parse_gap(name));
        let recorded = gaps.filter(|gap| *gap <= newest).max();
        inventory.gap = manifest.gap.max(recorded.unwrap_or_default());

        let history = self.known.iter().filter(|(name, _)| is_history(name));
        let reclaimable = drafted + history.map(|(_, known)| known.size).sum::<u64>();
        let volume = disk.volume().map(|it| Volume { available: it.available + reclaimable, ..it });
        let segment = inventory.segments.last().map_or(0, |(_, file)| 2 * file.size);
        let needed = snapshot.max(drafted) / 2 * 3 + segment.min(self.options.segment);
        let needed = needed.max(volume.map_or(0, |it| MARGIN.min(it.size / VOLUME_SHARE_DIVISOR)));
        let room = volume
            .map(|it| it.available.saturating_sub(needed).min(it.size / VOLUME_SHARE_DIVISOR));
        let budget = if policy.is_on() { policy.bytes.min(room.unwrap_or(u64::MAX)) } else { 0 };

        let plan = inventory.plan(policy.period, budget);
        let kept = BTreeSet::from_iter(plan.kept.iter().map(|file| &file.name));
        for name in names.iter().filter(|name| !kept.contains(name)) {
            if (is_history(name) || parse_gap(name).is_some_and(|gap| Some(gap) != recorded))
                && let Err(error) = disk.remove(name)
            {
                debug!("cannot remove {}: {error}", disk.describe(name));
            }
        }

        let older = || names.iter().filter_map(|name| snapshot::parse(name)).nth_back(1);
        self.fallback = manifest.fallback.or_else(older).map(|position| {
            self.fallback.filter(|(known, _)| *known == position).unwrap_or((position, now))
        });
        let pinned = self.fallback.filter(|(position, since)| {
            budget > 0
                && now < *since + policy.period
                && inventory.should_pin(position.index, budget)
        });
        self.manifest.lock().pinned = pinned.map(|(position, _)| position);
        // A base beyond the period is not kept, but serves while its log is live.
        let reach =
            inventory.oldest_live_base().into_iter().chain(plan.reach).min_by_key(|it| it.index);
        let reach = reach.filter(|_| self.options.kind.holds_data());
        Some(DiskUsage { volume, needed, retained: plan.cost(), budget, reach })
    }

    fn inventory(
        &mut self,
        disk: &impl Disk,
        names: &BTreeSet<String>,
        manifest: &Manifest,
        now: Time,
    ) -> Option<Inventory> {
        self.known.retain(|name, known| disk.size(name).is_ok_and(|size| size == known.size));
        let (first, last) = (manifest.segments.first()?, manifest.segments.last()?);
        let mut inventory = Inventory::default();
        for name in names {
            let former = name.strip_suffix(RETAINED).unwrap_or(name);
            let is_retained = former != name;
            // Later files are not durable yet, or were left by an earlier use of the directory.
            let counts = match SegmentId::parse(former) {
                Some(id) if is_retained => id.sequence < first.sequence,
                Some(id) => id <= *last,
                None => snapshot::parse(former).is_some_and(|it| Some(it) <= manifest.snapshot),
            };
            if !counts {
                continue;
            }
            let known = self.known.get(name).copied().filter(|it| !it.lacks_first_entry());
            let known = match known.map_or_else(|| self.read(disk, name, former, now), Ok) {
                Ok(known) => known,
                Err(error) if is_transient(&error) => return None,
                Err(error) => {
                    if is_retained {
                        warn!("a file retained for point-in-time recovery is lost: {error}");
                    }
                    let size = disk.size(name).unwrap_or(0);
                    FileInfo { segment: None, base: None, size, since: now }
                }
            };
            if is_retained || known.segment.is_some() || known.base.is_some() {
                self.known.insert(name.clone(), known);
            }
            let is_old = now >= known.since + self.options.retention.period;
            let file = File { name: name.clone(), size: known.size, is_retained, is_old };
            let size = if known.segment.is_some() { 0 } else { file.size };
            inventory.bases.extend(known.base.map(|base| (base, File { size, ..file.clone() })));
            inventory.segments.extend(known.segment.map(|segment| (segment, file)));
        }
        Some(inventory)
    }

    fn read(
        &self,
        disk: &impl Disk,
        name: &str,
        former: &str,
        since: Time,
    ) -> Result<FileInfo, OpenError> {
        let Some(id) = SegmentId::parse(former) else {
            let reader = Reader::open(disk, name, self.cluster)?;
            let (meta, size) = (reader.meta(), disk.size(name).unwrap_or(0));
            reader.probe(size)?;
            let wall = WallTime(meta.time.0.saturating_add_signed(meta.wall_ahead()));
            let base = Base { index: meta.position.index, wall, time: meta.time };
            return Ok(FileInfo { segment: None, base: Some(base), size, since });
        };
        let view = WithRetained::new(disk);
        let mut batches = BatchReader::open(&view, id, || true)?;
        batches.probe(None)?;
        let (after, size) = (batches.head.last.index, batches.head.length);
        let mut entries = std::iter::from_fn(|| batches.read().ok()).flatten();
        let first = if after == LogIndex(0) { entries.next() } else { None };
        let base = first.map(|it| Base { index: after, wall: WallTime(it.time.0), time: it.time });
        Ok(FileInfo { segment: Some(Segment { sequence: id.sequence, after }), base, size, since })
    }
}

impl FileInfo {
    fn lacks_first_entry(&self) -> bool {
        self.base.is_none() && self.segment.is_some_and(|it| it.after == LogIndex(0))
    }
}

/// Returns whether an error is due to a lack of resources, and says nothing about the file.
fn is_transient(error: &OpenError) -> bool {
    let OpenError::Io(error) = error else { return false };
    matches!(Errno::from_io_error(&error.error), Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM))
}
