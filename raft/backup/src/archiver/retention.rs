//! Decides which files of an archive are deleted, and deletes them. Must never let an incomplete or
//! unverified backup displace the last trustworthy one, nor delete a backup that it cannot open.

use std::time::Duration;

use console::exit::{self, Failure};
use states::WallTime;

use crate::formats::catalog::{Catalog, ListedPiece, Piece, PieceKind};
use crate::formats::damage::KnownDamage;
use crate::formats::full_backups::{FullBackups, Quality};
use crate::formats::header::Header;
use crate::selection::until::time_with_local_zone;
use crate::storage::place::Place;

/// Describes the time range that `--keep` requires.
pub fn describe(keep: Duration, now: WallTime) -> String {
    let horizon = WallTime(now.0.saturating_sub(keep.as_micros() as u64));
    format!("--keep requires every moment since {}", time_with_local_zone(horizon))
}

/// The files of an archive, divided into those to delete and those to keep.
pub struct PruningPlan {
    /// The full backups to delete.
    pub fulls: Vec<ListedPiece>,
    /// The other files to delete afterwards.
    pub rest: Vec<Piece>,
    /// The complete files that are kept, together with their log.
    pub kept: Catalog,
}

impl PruningPlan {
    /// Decides which files to delete. `is_old` and `count` are as for [`Catalog::obsolete`].
    pub fn of(
        listed: &Catalog,
        known: &FullBackups,
        damage: &KnownDamage,
        is_old: impl Fn(Piece) -> bool,
        count: usize,
    ) -> PruningPlan {
        let complete = listed.without(|file| match file.0.kind {
            _ if damage.contains(file.0) => true,
            PieceKind::Full(_) => !known.is_complete(*file),
            PieceKind::Log(_) | PieceKind::Gap(_) => file.1 == 0,
        });
        let [obsolete, mut rest] = complete.obsolete(is_old, count);
        let last_gone = obsolete.last().map(|full| full.last.index);
        let is_gone = |piece: &Piece| Some(piece.last.index) <= last_gone;
        let is_damaged_log =
            |it: &Piece| matches!(it.kind, PieceKind::Log(_)) && damage.contains(*it);
        rest.extend(listed.all().map(|(it, _)| it).filter(|it| is_damaged_log(it) && is_gone(it)));
        // Keep the newest good backup, but not its log, which would grow for as long as a node is
        // missing.
        let newest_good =
            complete.full_backups().rfind(|(it, _)| known.quality(*it) == Some(Quality::Good));
        let is_spared = |full: &Piece| newest_good.is_some_and(|((good, _), _)| good == *full);
        let fulls = listed
            .full_backups()
            .map(|(full, _)| full)
            .filter(|(it, _)| is_gone(it) && !is_spared(it));
        PruningPlan {
            fulls: fulls.collect(),
            rest,
            kept: complete.without(|(piece, _)| is_gone(piece)),
        }
    }
}

/// The files that are to be deleted.
#[derive(Default)]
pub struct Garbage {
    /// The full backups, which are deleted first so that none is left without its log.
    pub fulls: Vec<ListedPiece>,
    /// The names of the other files.
    pub rest: Vec<String>,
}

impl Garbage {
    pub fn is_empty(&self) -> bool {
        self.fulls.is_empty() && self.rest.is_empty()
    }

    /// Deletes the files, except for full backups that cannot be read. If none of those can be
    /// read, the password may have changed, so nothing is deleted. If the last deletion failed
    /// (`has_worked` is false), a single file is tried first.
    pub fn delete(self, place: &Place, has_worked: bool) -> Result<(), Failure> {
        let (mut fulls, mut read_result) = (Vec::new(), Ok(()));
        let mut is_permitted = has_worked;
        let mut try_once = |name: Option<&String>| {
            if let Some(name) = name.filter(|_| !is_permitted) {
                place.remove(std::slice::from_ref(name))?;
                is_permitted = true;
            }
            Ok::<(), Failure>(())
        };
        for (full, size) in self.fulls {
            match Header::read(&place.join(&full.name()), size) {
                Err(failure) if failure.code() != exit::DATA => read_result = Err(failure),
                _ => fulls.push(full.name()),
            }
            try_once(fulls.first())?;
        }
        if fulls.is_empty() && read_result.is_err() {
            return read_result;
        }
        try_once(self.rest.first())?;
        place.remove(&fulls)?;
        fulls.iter().for_each(|name| log::info!("deleted {name}"));
        place.remove(&self.rest).and(read_result)
    }
}
