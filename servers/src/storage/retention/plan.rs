//! Decides which retained files stay. A pure function, which must never erase a live file.

use messages::{LogIndex, LogTime};
use states::{Micros, WallTime};

/// Bases are spaced by the budget divided by this, so that erasing the oldest loses little history.
const BASES_PER_BUDGET: u64 = 8;
/// Bases are also spaced by the period divided by this, so that little is older than the period.
const BASES_PER_PERIOD: u64 = 4;

/// A file of the data directory.
#[derive(Clone, Debug)]
pub(super) struct File {
    pub name: String,
    pub size: u64,
    pub is_retained: bool,
    /// Whether the file has existed for the whole retention period.
    pub is_old: bool,
}

impl File {
    /// Returns how many bytes of the budget the file uses.
    fn cost(&self) -> u64 {
        if self.is_retained { self.size } else { 0 }
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Segment {
    pub sequence: u64,
    /// The log ended here when the segment was begun.
    pub after: LogIndex,
}

/// A state from which the log can be replayed: a snapshot, or the empty state at index 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Base {
    /// The last index that the state covers.
    pub index: LogIndex,
    /// The wall-clock time at that index.
    pub wall: WallTime,
    pub(super) time: LogTime,
}

/// The readable files, live and retained, oldest first.
#[derive(Debug, Default)]
pub(super) struct Inventory {
    pub segments: Vec<(Segment, File)>,
    pub bases: Vec<(Base, File)>,
    /// A leader's snapshot has replaced the log up to here.
    pub gap: LogIndex,
}

#[derive(Debug, Default)]
pub(super) struct Plan<'a> {
    /// The files to keep. All other retained files are erased.
    pub kept: Vec<&'a File>,
    /// The oldest base from which the log then continues to its end.
    pub reach: Option<Base>,
}

impl Plan<'_> {
    pub fn cost(&self) -> u64 {
        self.kept.iter().map(|file| file.cost()).sum()
    }
}

impl Inventory {
    /// Returns the segments from a base to the end of the log, unless entries are missing.
    fn log_after(&self, base: &Base) -> Option<&[(Segment, File)]> {
        let chain = self.segments.chunk_by(|a, b| a.0.sequence + 1 == b.0.sequence).next_back()?;
        let first = chain.iter().rposition(|(segment, _)| segment.after <= base.index)?;
        (base.index >= self.gap).then_some(&chain[first..])
    }

    fn bytes_after(&self, base: &Base) -> u64 {
        self.log_after(base).into_iter().flatten().map(|(_, file)| file.size).sum()
    }

    /// Keeps the newest base that is as old as the period, or else the oldest that fits the budget,
    /// with the log after it.
    pub fn plan(&self, period: Micros, budget: u64) -> Plan<'_> {
        let usable = Vec::from_iter(self.bases.iter().filter(|it| self.log_after(&it.0).is_some()));
        let wanted = usable.iter().rposition(|(_, file)| file.is_old).unwrap_or(0);
        let mut plans =
            (wanted..usable.len()).map(|at| self.plan_from(&usable[at..], period, budget));
        let mut plan = plans.find(|plan| plan.cost() <= budget).unwrap_or_default();
        // Segments without a base still serve an archive. Erased one by one, they are all reused.
        let needed = plan.reach.and_then(|base| self.log_after(&base)).map_or(0, <[_]>::len);
        let expired = usable.get(wanted).filter(|(_, file)| file.is_old);
        let recent = expired.and_then(|(base, _)| self.log_after(base)).unwrap_or(&self.segments);
        let mut left = budget - plan.cost();
        for (_, file) in recent.iter().rev().skip(needed).filter(|(_, file)| file.is_retained) {
            if file.is_old || file.size > left {
                break;
            }
            left -= file.size;
            plan.kept.push(file);
        }
        plan
    }

    /// Keeps the first of these bases, its log, and enough later ones to succeed it.
    fn plan_from<'a>(
        &'a self,
        bases: &[&'a (Base, File)],
        period: Micros,
        budget: u64,
    ) -> Plan<'a> {
        let (first, file) = bases[0];
        let log = self.log_after(first).into_iter().flatten().map(|(_, file)| file);
        let mut plan = Plan { kept: log.chain([file]).collect(), reach: Some(*first) };
        let (mut bytes, mut time, mut optional) = (self.bytes_after(first), first.time, Vec::new());
        for (base, file) in bases[1..].iter().filter(|(_, file)| file.is_retained) {
            let after = self.bytes_after(base);
            if bytes - after >= (budget / BASES_PER_BUDGET).max(2 * file.size) {
                (bytes, time) = (after, base.time);
                plan.kept.push(file);
            } else if base.time.0.saturating_sub(time.0) >= period.0 / BASES_PER_PERIOD {
                time = base.time;
                optional.push(file);
            }
        }
        for file in optional {
            if plan.cost() + file.size <= budget {
                plan.kept.push(file);
            }
        }
        plan
    }

    /// Returns the oldest base that needs no retained file.
    pub fn oldest_live_base(&self) -> Option<Base> {
        let mut live =
            self.bases.iter().filter(|(_, file)| !file.is_retained).map(|(base, _)| *base);
        live.find(|base| self.log_after(base).is_some_and(|log| !log[0].1.is_retained))
    }

    /// Returns whether a live snapshot should outlast its successor, because the budget could not
    /// hold it. Its log is then no longer than between two scheduled snapshots.
    pub fn should_pin(&self, index: LogIndex, budget: u64) -> bool {
        self.bases.iter().filter(|(base, _)| base.index == index).any(|(base, file)| {
            let Some([log @ .., _]) = self.log_after(base) else { return false };
            let bytes = |log: &[(Segment, File)]| log.iter().map(|it| it.1.size).sum::<u64>();
            // The first and the last segment may hold almost none of the snapshot's log.
            file.size + bytes(log) > budget && bytes(log.get(1..).unwrap_or(&[])) < file.size
        })
    }
}
