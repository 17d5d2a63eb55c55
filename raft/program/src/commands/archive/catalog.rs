//! The files of an archive, as `docs/archive.md` describes them. Their names alone tell where to
//! resume, what a restore needs, and what can be deleted.

use console::exit::{self, Failure};
use jiff::Timestamp;
use messages::{ClusterId, LogIndex, LogPosition, SnapshotMeta};
use serde::{Deserialize, Serialize};
use states::WallTime;

use super::place::ArchiveDirectory;

/// The beginning of the name of a cluster's directory. Its ID follows.
pub const PREFIX: &str = "archive-";

/// A file that never changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Piece {
    pub cluster: ClusterId,
    /// The last entry that it covers.
    pub last: LogPosition,
    pub kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A full backup, with the time of its last entry.
    Full(WallTime),
    /// The entries from this index on.
    Log(LogIndex),
    /// Records that no node had the entries from this index on any more.
    Gap(LogIndex),
}

impl Piece {
    pub fn full(cluster: ClusterId, meta: &SnapshotMeta) -> Piece {
        let time = WallTime(meta.time.0.saturating_add_signed(meta.wall_ahead()));
        Piece { cluster, last: meta.position, kind: Kind::Full(time) }
    }

    pub fn name(&self) -> String {
        let rest = match self.kind {
            Kind::Full(time) => {
                let time = Timestamp::from_microsecond(time.0.cast_signed()).unwrap_or_default();
                format!("{}.raft", time.strftime("%Y%m%dT%H%M%S%.6fZ"))
            }
            Kind::Log(first) => format!("from{first}.log"),
            Kind::Gap(first) => format!("from{first}.gap"),
        };
        format!("{:016x}-{:016}-{}-{rest}", self.cluster.0, self.last.index.0, self.last.term)
    }

    pub fn parse(name: &str) -> Option<Piece> {
        let (stem, ending) = name.rsplit_once('.')?;
        let [cluster, index, term, rest] = Vec::from_iter(stem.split('-'))[..] else { return None };
        let first = || rest.strip_prefix("from")?.parse().ok().map(LogIndex);
        let kind = match ending {
            "log" => Kind::Log(first()?),
            "gap" => Kind::Gap(first()?),
            _ => Kind::Full(WallTime(rest.parse::<Timestamp>().ok()?.as_microsecond() as u64)),
        };
        let cluster = ClusterId(u64::from_str_radix(cluster, 16).ok()?);
        let last = LogPosition::new(index.parse().ok()?, term.parse().ok()?);
        Some(Piece { cluster, last, kind }).filter(|piece| piece.name() == name)
    }
}

/// The pieces of an archive, ordered by their last index. Pieces of the log may overlap.
pub struct Catalog(Vec<Piece>);

impl Catalog {
    /// Lists a directory. All pieces must be of one cluster, and of this one if it is given.
    pub fn list(place: &ArchiveDirectory, cluster: Option<ClusterId>) -> Result<Catalog, Failure> {
        let catalog = Catalog::of(place.list()?.iter().filter_map(|name| Piece::parse(name)));
        let own = cluster.or(catalog.0.first().map(|piece| piece.cluster)).unwrap_or_default();
        match catalog.0.iter().find(|piece| piece.cluster != own) {
            Some(other) => Err(foreign(&place.join(&other.name()), other.cluster, own)),
            None => Ok(catalog),
        }
    }

    fn of(pieces: impl IntoIterator<Item = Piece>) -> Catalog {
        let mut pieces = Vec::from_iter(pieces);
        pieces.sort_by_key(|piece| piece.last.index);
        Catalog(pieces)
    }

    /// Returns the full backups with their times.
    pub fn fulls(&self) -> impl DoubleEndedIterator<Item = (Piece, WallTime)> {
        self.0.iter().filter_map(|piece| match piece.kind {
            Kind::Full(time) => Some((*piece, time)),
            Kind::Log(_) | Kind::Gap(_) => None,
        })
    }

    /// Returns the pieces that end after an index.
    pub fn beyond(&self, index: LogIndex) -> impl Iterator<Item = Piece> {
        self.0[self.0.partition_point(|piece| piece.last.index <= index)..].iter().copied()
    }

    /// Returns a piece of the log that has the entry after an index.
    pub fn log_after(&self, index: LogIndex) -> Option<Piece> {
        self.beyond(index).find(|it| matches!(it.kind, Kind::Log(first) if first <= index.next()))
    }

    /// Returns the index up to which the log was followed. A full backup may be ahead of it.
    pub fn end(&self) -> LogIndex {
        let last = self.0.iter().rfind(|piece| !matches!(piece.kind, Kind::Full(_)));
        last.map_or(LogIndex(0), |piece| piece.last.index)
    }

    /// Returns the position after which archiving continues, if there is a full backup.
    pub fn resume_after(&self) -> Option<LogPosition> {
        let reached = self.fulls().rfind(|(full, _)| full.last.index <= self.end());
        let start = reached.or_else(|| self.fulls().next()).map(|(full, _)| full);
        Some(std::iter::successors(start, |piece| self.log_after(piece.last.index)).last()?.last)
    }

    /// Returns what no restore to `horizon` or later needs, sparing at least `count` full backups:
    /// the full backups, and the rest. Deleting in that order leaves none without its log.
    pub fn obsolete(&self, horizon: WallTime, count: usize) -> [Vec<String>; 2] {
        let oldest = self.fulls().take((self.fulls().count() + 1).saturating_sub(count));
        let Some((kept, _)) = oldest.take_while(|(_, time)| *time <= horizon).last() else {
            return Default::default();
        };
        let older = self.0.iter().filter(|it| it.last.index <= kept.last.index && **it != kept);
        [true, false].map(|is_full| {
            let chosen = older.clone().filter(|it| matches!(it.kind, Kind::Full(_)) == is_full);
            chosen.map(Piece::name).collect()
        })
    }
}

/// The error for a file of another cluster.
pub fn foreign(file: &ArchiveDirectory, found: ClusterId, own: ClusterId) -> Failure {
    let text = format!(
        "{file} belongs to cluster {:016x}, but the archive to {:016x}: move it away (a restored \
         or recovered cluster is a new one)",
        found.0, own.0
    );
    Failure::new(exit::DATA, text)
}

/// The only file that changes. It reveals a lost last piece, and tells an idle cluster from a dead
/// archiver.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    pub cluster: String,
    /// The last index that was stored.
    pub index: u64,
    /// Every write acknowledged before this time has at most that index. Microseconds since 1970.
    pub reach: u64,
    /// The running archiver; empty after it has stopped.
    pub archiver: String,
    /// Counts the writes of this file.
    pub heartbeat: u64,
}

impl Head {
    pub const NAME: &str = "head.json";

    /// Returns `None` if the file is missing or damaged.
    pub fn read(place: &ArchiveDirectory) -> Result<Option<Head>, Failure> {
        Ok(serde_json::from_slice(&place.read(Head::NAME)?).ok())
    }

    pub fn cluster(&self) -> Option<ClusterId> {
        u64::from_str_radix(&self.cluster, 16).ok().map(ClusterId)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn piece(kind: Kind, last: u64) -> Piece {
        Piece { cluster: ClusterId(0xc1), last: LogPosition::new(last, 2), kind }
    }

    fn full(last: u64) -> Piece {
        piece(Kind::Full(WallTime(last)), last)
    }

    fn log(first: u64, last: u64) -> Piece {
        piece(Kind::Log(LogIndex(first)), last)
    }

    #[test]
    fn names_keep_their_format() {
        for (piece, rest) in [
            (full(7), "19700101T000000.000007Z.raft"),
            (log(3, 7), "from3.log"),
            (piece(Kind::Gap(LogIndex(3)), 7), "from3.gap"),
        ] {
            let name = format!("00000000000000c1-0000000000000007-2-{rest}");
            assert_eq!(Piece::parse(&name), Some(piece));
            assert!((0..name.len()).all(|end| Piece::parse(&name[..end]).is_none()));
        }
    }

    #[test]
    fn archiving_resumes_at_the_first_entry_that_is_missing() {
        let resumed = |all: &[Piece]| Catalog::of(all.to_vec()).resume_after().map(|it| it.index.0);
        assert_eq!(resumed(&[log(1, 5)]), None);
        assert_eq!(resumed(&[full(2), log(3, 5), full(9)]), Some(5));
        assert_eq!(resumed(&[full(2), log(3, 4), log(3, 7), log(9, 9)]), Some(7));
        assert_eq!(resumed(&[full(2), piece(Kind::Gap(LogIndex(3)), 9), full(9)]), Some(9));
    }

    #[test]
    fn pruning_keeps_the_full_backup_before_the_horizon_and_its_log() {
        let catalog = Catalog::of([full(2), log(3, 4), full(6), log(5, 8), full(9), log(9, 12)]);
        assert!(catalog.obsolete(WallTime(5), 0).concat().is_empty());
        assert_eq!(catalog.obsolete(WallTime(8), 0), [[full(2).name()], [log(3, 4).name()]]);
        assert_eq!(catalog.obsolete(WallTime(999), 2), catalog.obsolete(WallTime(8), 0));
    }
}
