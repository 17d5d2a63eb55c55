//! Decides which files of an archive are deleted. Must never let an incomplete or unverified backup
//! displace the last one that can be trusted.

use std::time::Duration;

use states::WallTime;

use crate::formats::catalog::{Catalog, Kind, Piece};
use crate::formats::full_backups::{FullBackups, Quality};
use crate::selection::until::time_here;

/// Says how `--keep` was understood.
pub fn describe(keep: Duration, now: WallTime) -> String {
    let horizon = WallTime(now.0.saturating_sub(keep.as_micros() as u64));
    format!("--keep requires every moment since {}", time_here(horizon))
}

/// The files of an archive, sorted by what becomes of them.
pub struct Pruning {
    /// The full backups to delete.
    pub fulls: Vec<Piece>,
    /// The other files to delete afterwards.
    pub rest: Vec<Piece>,
    /// The complete files that stay with their log.
    pub kept: Catalog,
}

impl Pruning {
    /// `is_old` and `count` are as for [`Catalog::obsolete`].
    pub fn of(
        listed: &Catalog,
        known: &FullBackups,
        is_old: impl Fn(Piece) -> bool,
        count: usize,
    ) -> Pruning {
        let complete = listed.without(|file| match file.0.kind {
            Kind::Full(_) => !known.is_complete(*file),
            Kind::Log(_) | Kind::Gap(_) => file.1 == 0,
        });
        let [obsolete, rest] = complete.obsolete(is_old, count);
        let last_gone = obsolete.last().map(|full| full.last.index);
        let is_gone = |piece: &Piece| Some(piece.last.index) <= last_gone;
        // It stays without its log, which would otherwise grow for as long as a node is missing.
        let newest_good = listed.fulls().rfind(|(it, _)| known.quality(*it) == Some(Quality::Good));
        let is_spared = |full: &Piece| newest_good.is_some_and(|((good, _), _)| good == *full);
        let fulls =
            listed.fulls().map(|((full, _), _)| full).filter(|it| is_gone(it) && !is_spared(it));
        Pruning {
            fulls: fulls.collect(),
            rest,
            kept: complete.without(|(piece, _)| is_gone(piece)),
        }
    }
}
