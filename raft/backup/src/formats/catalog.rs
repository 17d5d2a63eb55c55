//! The files of an archive, as `docs/internals/design.md` describes them. Their names alone
//! determine what a restore needs, what is lost, and what can be deleted. This module does no I/O.

use std::cmp::Reverse;

use console::exit::{self, Failure};
use jiff::Timestamp;
use messages::{ClusterId, LogIndex, LogPosition, SnapshotMeta};
use states::WallTime;

use super::timeline::Cursor;
use crate::storage::place::{Listing, Place};

/// One history of a cluster, which has its own archive directory. A cluster has several histories
/// if it was rolled back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct History {
    pub cluster: ClusterId,
    /// The history's sequence number, starting at 1.
    pub number: u32,
}

impl History {
    pub fn name(&self) -> String {
        match self.number {
            1 => format!("archive-{:016x}", self.cluster.0),
            number => format!("archive-{:016x}-{number}", self.cluster.0),
        }
    }

    pub fn parse(name: &str) -> Option<History> {
        let rest = name.strip_prefix("archive-")?;
        let (id, number) = rest.split_once('-').unwrap_or((rest, "1"));
        let cluster = ClusterId(u64::from_str_radix(id, 16).ok()?);
        Some(History { cluster, number: number.parse().ok()? }).filter(|it| it.name() == name)
    }

    /// Returns the cluster's latest history among these directories, or its first.
    pub fn latest(listing: &Listing, cluster: ClusterId) -> History {
        let all = listing.iter().filter_map(|(name, _)| History::parse(name));
        let number = all.filter(|it| it.cluster == cluster).map(|it| it.number).max();
        History { cluster, number: number.unwrap_or(1) }
    }
}

/// An immutable file of an archive: a full backup, a part of the log, or the record of a gap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Piece {
    pub cluster: ClusterId,
    /// The last entry that the piece covers.
    pub last: LogPosition,
    pub kind: PieceKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PieceKind {
    /// A full backup, with the time of its last entry.
    Full(WallTime),
    /// The log entries from this index on.
    Log(LogIndex),
    /// A gap: the entries from this index on could not be archived, because no node had them any
    /// more.
    Gap(LogIndex),
}

impl Piece {
    pub fn full(cluster: ClusterId, meta: &SnapshotMeta) -> Piece {
        Piece { cluster, last: meta.position, kind: PieceKind::Full(Cursor::after(meta).wall()) }
    }

    /// Returns the index before the first entry of a log piece or gap, or a full backup's last
    /// index.
    pub fn after(&self) -> LogIndex {
        match self.kind {
            PieceKind::Full(_) => self.last.index,
            PieceKind::Log(first) | PieceKind::Gap(first) => LogIndex(first.0.saturating_sub(1)),
        }
    }

    pub fn name(&self) -> String {
        let rest = match self.kind {
            PieceKind::Full(time) => {
                let time = Timestamp::from_microsecond(time.0.cast_signed()).unwrap_or_default();
                format!("{}.raft", time.strftime("%Y%m%dT%H%M%S%.6fZ"))
            }
            PieceKind::Log(first) => format!("from{first}.log"),
            PieceKind::Gap(first) => format!("from{first}.gap"),
        };
        format!("{:016x}-{:016}-{}-{rest}", self.cluster.0, self.last.index.0, self.last.term)
    }

    pub fn parse(name: &str) -> Option<Piece> {
        let (stem, ending) = name.rsplit_once('.')?;
        let [cluster, index, term, rest] = Vec::from_iter(stem.split('-'))[..] else { return None };
        let first = || rest.strip_prefix("from")?.parse().ok().map(LogIndex);
        let kind = match ending {
            "log" => PieceKind::Log(first()?),
            "gap" => PieceKind::Gap(first()?),
            _ => PieceKind::Full(WallTime(rest.parse::<Timestamp>().ok()?.as_microsecond() as u64)),
        };
        let cluster = ClusterId(u64::from_str_radix(cluster, 16).ok()?);
        let last = LogPosition::new(index.parse().ok()?, term.parse().ok()?);
        Some(Piece { cluster, last, kind }).filter(|piece| piece.name() == name)
    }
}

/// A piece, and the size of its file.
pub type ListedPiece = (Piece, u64);

/// A continuous range of the archive in which every point in time can be restored.
#[derive(Clone, Copy)]
pub struct RestorableRange {
    /// The time of the full backup with which the range begins.
    pub from: WallTime,
    /// The entry with which the range ends.
    pub last: LogIndex,
}

/// The pieces of an archive. Those of each kind are ordered by their last index.
#[derive(Clone, Default)]
pub struct Catalog {
    fulls: Vec<ListedPiece>,
    /// The log pieces. They may overlap, but none is contained in another.
    logs: Vec<ListedPiece>,
    /// The log pieces that are contained in one of `logs`.
    redundant: Vec<ListedPiece>,
    gaps: Vec<ListedPiece>,
}

impl Catalog {
    /// Parses a listing. Fails unless all pieces belong to one cluster, which must be `cluster` if
    /// given.
    pub fn new(
        place: &Place,
        listing: &Listing,
        cluster: Option<ClusterId>,
    ) -> Result<Catalog, Failure> {
        let parsed = listing.iter().filter_map(|(name, size)| Some((Piece::parse(name)?, *size)));
        let pieces = Vec::from_iter(parsed);
        let own = cluster.or(pieces.first().map(|(piece, _)| piece.cluster)).unwrap_or_default();
        match pieces.iter().find(|(piece, _)| piece.cluster != own) {
            Some((other, _)) => {
                Err(wrong_cluster_error(&place.join(&other.name()), other.cluster, own))
            }
            None => Ok(Catalog::of(pieces)),
        }
    }

    fn of(mut pieces: Vec<ListedPiece>) -> Catalog {
        pieces
            .sort_by_key(|(piece, _)| (piece.after(), Reverse(piece.last.index), piece.last.term));
        let mut catalog = Catalog::default();
        for stored @ (piece, _) in pieces {
            let covered = catalog.logs.last().map(|(log, _)| log.last.index);
            match piece.kind {
                PieceKind::Full(_) => catalog.fulls.push(stored),
                PieceKind::Gap(_) => catalog.gaps.push(stored),
                PieceKind::Log(_) if covered >= Some(piece.last.index) => {
                    catalog.redundant.push(stored)
                }
                PieceKind::Log(_) => catalog.logs.push(stored),
            }
        }
        catalog.gaps.sort_by_key(|(gap, _)| gap.last.index);
        catalog
    }

    pub fn all(&self) -> impl Iterator<Item = ListedPiece> {
        [&self.fulls, &self.logs, &self.redundant, &self.gaps].into_iter().flatten().copied()
    }

    /// Returns the catalog without some of its pieces.
    pub fn without(&self, is_unwanted: impl Fn(&ListedPiece) -> bool) -> Catalog {
        Catalog::of(self.all().filter(|stored| !is_unwanted(stored)).collect())
    }

    pub fn has(&self, piece: Piece) -> bool {
        self.all().any(|(other, _)| other == piece)
    }

    /// Returns the full backups with their times.
    pub fn full_backups(&self) -> impl DoubleEndedIterator<Item = (ListedPiece, WallTime)> {
        self.fulls.iter().filter_map(|stored| match stored.0.kind {
            PieceKind::Full(time) => Some((*stored, time)),
            PieceKind::Log(_) | PieceKind::Gap(_) => None,
        })
    }

    /// Returns the newest full backup that ends at or before `index`.
    pub fn full_up_to(&self, index: LogIndex) -> Option<ListedPiece> {
        self.fulls.iter().rfind(|(full, _)| full.last.index <= index).copied()
    }

    /// Returns the log piece that contains the entry after `index`, and reaches furthest beyond it.
    pub fn log_after(&self, index: LogIndex) -> Option<ListedPiece> {
        let begun = self.logs.partition_point(|(log, _)| log.after() <= index);
        self.logs[..begun].last().copied().filter(|(log, _)| log.last.index > index)
    }

    /// Returns the recorded gap that contains the entry after `index`.
    pub fn gap_after(&self, index: LogIndex) -> Option<Piece> {
        self.gaps
            .iter()
            .map(|(gap, _)| *gap)
            .find(|gap| gap.after() <= index && index < gap.last.index)
    }

    /// Returns the last index of the hole that follows `index`, in a log that ends at `end`.
    pub fn end_of_hole(&self, index: LogIndex, end: LogIndex) -> LogIndex {
        let starts = self.logs.iter().chain(&self.gaps).map(|(piece, _)| piece.after());
        starts.filter(|start| *start > index).fold(end, LogIndex::min)
    }

    /// Returns the index up to which the log was archived. A full backup may be ahead of it.
    pub fn end(&self) -> LogIndex {
        let last = self.logs.last().into_iter().chain(self.gaps.last());
        last.map(|(piece, _)| piece.last.index).max().unwrap_or_default()
    }

    /// Returns the piece of the log or the full backup that reaches furthest.
    pub fn furthest_piece(&self) -> Option<ListedPiece> {
        let last = self.fulls.last().into_iter().chain(self.logs.last());
        last.copied().max_by_key(|(piece, _)| piece.last.index)
    }

    /// Returns the index after which the log is unbroken up to `end`.
    fn unbroken_after(&self, end: LogIndex) -> LogIndex {
        let extend = |start: LogIndex, (log, _): &ListedPiece| match log.last.index >= start {
            true => start.min(log.after()),
            false => start,
        };
        self.logs.iter().rev().fold(end, extend)
    }

    /// Returns the earlier full backups that can stand in for `full`, because the log leads from
    /// them to it.
    pub fn substitutes_for(&self, full: Piece) -> impl Iterator<Item = ListedPiece> {
        let reach = self.unbroken_after(full.last.index)..full.last.index;
        self.fulls.iter().copied().filter(move |(earlier, _)| reach.contains(&earlier.last.index))
    }

    /// Returns the newest range that these pieces can restore, of a log that was stored up to `end`.
    /// The archiver's status, restores, drills and `raft inspect` all judge an archive by it.
    pub fn newest_range(&self, end: LogIndex) -> Option<RestorableRange> {
        let mut last = self.fulls.last()?.0.last.index;
        while let Some((log, _)) = self.log_after(last).filter(|_| last < end) {
            last = log.last.index.min(end);
        }
        let start = self.unbroken_after(last.min(end));
        let (_, from) = self.full_backups().find(|((full, _), _)| full.last.index >= start)?;
        Some(RestorableRange { from, last })
    }

    /// Returns the last range of entries before `end` that was archived but is lost, as the index
    /// before its first entry and the index of its last. Entries before a gap are ignored, since
    /// they may belong to another history.
    pub fn last_hole(&self, end: LogIndex) -> Option<[LogIndex; 2]> {
        let last = self.unbroken_after(end);
        let ends = self.logs.iter().map(|(log, _)| log.last.index).filter(|index| *index < last);
        let after = ends.chain([self.fulls.first()?.0.last.index]).max()?;
        let after = self.gaps.last().map_or(after, |(gap, _)| after.max(gap.last.index));
        (after < last).then_some([after, last])
    }

    /// Returns the full backups and the other pieces that can be deleted, in that order. A full
    /// backup is kept until the next one is old, and at least `count` are always kept.
    pub fn obsolete(&self, is_old: impl Fn(Piece) -> bool, count: usize) -> [Vec<Piece>; 2] {
        let candidates = self.fulls.iter().take((self.fulls.len() + 1).saturating_sub(count));
        let kept = candidates.take_while(|(full, _)| is_old(*full)).last();
        let kept = kept.map_or(LogIndex(0), |(full, _)| full.last.index);
        let fulls = self.fulls.iter().filter(|(full, _)| full.last.index < kept);
        let rest = self.logs.iter().chain(&self.gaps).filter(|(piece, _)| piece.last.index <= kept);
        [fulls.map(|it| it.0).collect(), rest.chain(&self.redundant).map(|it| it.0).collect()]
    }
}

/// The error for a file of another cluster.
pub fn wrong_cluster_error(file: &Place, found: ClusterId, own: ClusterId) -> Failure {
    let text = format!(
        "{file} belongs to cluster {:016x}, but the archive to {:016x}: move it away (a restored \
         or recovered cluster is a new one)",
        found.0, own.0
    );
    Failure::new(exit::DATA, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn piece(kind: PieceKind, last: u64) -> Piece {
        Piece { cluster: ClusterId(0xc1), last: LogPosition::new(last, 2), kind }
    }

    fn full(last: u64) -> Piece {
        piece(PieceKind::Full(WallTime(last)), last)
    }

    fn log(first: u64, last: u64) -> Piece {
        piece(PieceKind::Log(LogIndex(first)), last)
    }

    fn catalog(pieces: &[Piece]) -> Catalog {
        Catalog::of(pieces.iter().map(|piece| (*piece, 1)).collect())
    }

    #[test]
    fn names_keep_their_format() {
        for (piece, rest) in [
            (full(7), "19700101T000000.000007Z.raft"),
            (log(3, 7), "from3.log"),
            (piece(PieceKind::Gap(LogIndex(3)), 7), "from3.gap"),
        ] {
            let name = format!("00000000000000c1-0000000000000007-2-{rest}");
            assert_eq!(Piece::parse(&name), Some(piece));
            assert!((0..name.len()).all(|end| Piece::parse(&name[..end]).is_none()));
        }
    }

    #[test]
    fn the_restorable_range_begins_after_the_last_hole() {
        let judge = |pieces: &[Piece]| {
            let (catalog, end) = (catalog(pieces), LogIndex(9));
            (
                catalog.newest_range(end).map(|it| [it.from.0, it.last.0]),
                catalog.last_hole(end).map(|it| it.map(|it| it.0)),
            )
        };
        assert_eq!(
            judge(&[full(2), log(3, 4), log(3, 7), log(6, 9), full(8)]),
            (Some([2, 9]), None)
        );
        assert_eq!(judge(&[log(1, 9)]), (None, None));
        assert_eq!(judge(&[full(2), log(3, 7), log(9, 9)]), (Some([2, 7]), Some([7, 8])));
        assert_eq!(judge(&[full(2), log(3, 5), full(9)]), (Some([9, 9]), Some([5, 9])));
        assert_eq!(
            judge(&[full(2), piece(PieceKind::Gap(LogIndex(5)), 9), full(9)]),
            (Some([9, 9]), None)
        );
    }

    #[test]
    fn pruning_keeps_the_newest_old_backup_and_its_log() {
        let catalog = catalog(&[full(2), log(3, 4), full(6), log(5, 8), log(7, 8), full(9)]);
        let obsolete =
            |old, count| catalog.obsolete(|full| full.last.index.0 <= old, count).concat();
        assert_eq!(obsolete(5, 0), [log(7, 8)]);
        assert_eq!(obsolete(8, 0), [full(2), log(3, 4), log(7, 8)]);
        assert_eq!(obsolete(999, 2), obsolete(8, 0));
    }
}
