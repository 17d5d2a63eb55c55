//! The age of an archive's full backups, which decides when the next one is due and which are
//! pruned.

use std::time::Duration;

use messages::LogTime;
use states::WallTime;

use super::Maintenance;
use crate::archiver::continuity::LogFollower;
use crate::formats::catalog::{Catalog, Piece, PieceKind};

impl Maintenance {
    /// Forgets the backups that no longer exist, and estimates the log time of those that another
    /// version has stored.
    pub(super) fn update_backup_times(&mut self, catalog: &Catalog, follower: &LogFollower) {
        let dated = catalog.full_backups().filter_map(|((full, _), at)| {
            let age = follower.reach.0.saturating_sub(at.0);
            let estimate = || Some(follower.log_time()?.0.saturating_sub(age));
            Some((
                full.last.index.0,
                self.backups.get(&full.last.index.0).copied().or_else(estimate)?,
            ))
        });
        self.backups = dated.collect();
    }

    /// Returns the age of a full backup, by log time if that is known.
    pub(super) fn age(&self, full: Piece, follower: &LogFollower) -> Duration {
        let by_log = follower.log_time().zip(self.backups.get(&full.last.index.0));
        Duration::from_micros(match (by_log, full.kind) {
            (Some((LogTime(now), taken)), _) => now.saturating_sub(*taken),
            (None, PieceKind::Full(taken)) => follower.reach.0.saturating_sub(taken.0),
            (None, _) => 0,
        })
    }

    /// Returns whether a full backup is older than `keep`. Log time jumps if a whole cluster starts
    /// with wrong clocks, so this host's clock must agree.
    pub(super) fn is_old(
        &self,
        full: Piece,
        keep: Duration,
        follower: &LogFollower,
        here: WallTime,
    ) -> bool {
        let is_recent_here = matches!(full.kind, PieceKind::Full(at) if at <= here && here.0 - at.0 < keep.as_micros() as u64);
        self.age(full, follower) >= keep && !is_recent_here
    }
}
