//! Finds the newest state of one cluster that a place can restore, from its archive or its
//! scheduled backups. Restores, imports, drills and `raft inspect` all use [`Contents::newest`]. A
//! restore must never return an older state than the place should have, unless the user names it.

use std::fmt;

use console::exit::{self, Failure};
use messages::LogIndex;
use states::WallTime;

use super::archive_reader::Archive;
use super::archive_verification::Inspector;
use super::state::State;
use super::survey::HistoryFiles;
use crate::formats::content::{CheckedBackup, Content, KeyLocation};
use crate::formats::head::{Head, LogTracker};
use crate::formats::timeline::{Cursor, EntryId};
use crate::full::scheduled::ScheduledBackup;
use crate::output::{with_sentence, without_unchanged_note};
use crate::storage::place::Place;

/// A scheduled backup whose header was read.
#[derive(Clone)]
pub struct Backup {
    pub(super) file: Place,
    pub(super) name: ScheduledBackup,
    size: u64,
    last: Cursor,
}

impl Backup {
    pub(super) fn load(&self, keys: KeyLocation) -> Result<Content, Failure> {
        let name = self.file.to_string();
        CheckedBackup::read(self.file.open(self.size)?, &name, keys)?.into_store_content(&name)
    }
}

/// The location of the newest restorable state.
pub enum NewestState {
    /// In the archive in this directory, at this entry.
    Archive(Place, LogIndex),
    /// In a scheduled backup.
    Backup(Backup),
}

/// Formats the arguments that restore this state.
impl fmt::Display for NewestState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NewestState::Archive(directory, last) => write!(f, "{directory} --until {last}"),
            NewestState::Backup(Backup { file, last, .. }) => {
                write!(f, "{file}, which ends with {}", last.position())
            }
        }
    }
}

/// The archive and the scheduled backups of one history.
pub struct Contents {
    pub(super) files: HistoryFiles,
    /// The archive, or why it is too damaged to be opened.
    pub(super) archive: Option<Result<Archive, Failure>>,
    head: Option<Head>,
    /// The backup with the newest state.
    pub(super) backup: Option<Backup>,
    /// The backup with the latest name among those that cannot be read.
    unreadable: Option<(ScheduledBackup, Failure)>,
}

impl Contents {
    pub(super) fn open(files: HistoryFiles) -> Result<Contents, Failure> {
        let archive = files.open_archive();
        let head = match (&archive, &files.archive) {
            (Some(Ok(archive)), _) => archive.head.clone(),
            (Some(Err(failure)), _) if failure.code() != exit::DATA => return Err(failure.clone()),
            (_, Some(directory)) => Head::peek(directory)?,
            (_, None) => None,
        };
        let mut contents = Contents { files, archive, head, backup: None, unreadable: None };
        contents.find_newest_backup();
        Ok(contents)
    }

    /// Finds the backup with the newest state. A stale backup, or one that was named by a wrong
    /// clock, may have older data than its predecessor, so headers are read back to the first
    /// trustworthy name.
    fn find_newest_backup(&mut self) {
        let HistoryFiles { place, backups, .. } = &self.files;
        let mut read = Vec::new();
        for &(name, size) in backups {
            match name.read_header(place, size) {
                Ok(header) => {
                    read.push(Backup {
                        file: place.join(&name.name()),
                        name,
                        size,
                        last: header.last,
                    });
                    if !name.is_unverified && !name.is_dated_in_future() {
                        break;
                    }
                }
                Err(failure) => _ = self.unreadable.get_or_insert((name, failure)),
            }
        }
        self.backup =
            read.into_iter().max_by_key(|it| (it.last.mark.time, it.last.position().index));
    }

    /// Returns the newest state that can be restored, as far as is known without reading more. Files
    /// that turn out to be damaged no longer count at the next call.
    pub fn newest(&self) -> Option<NewestState> {
        let archive = self.archive.as_ref().and_then(|opened| opened.as_ref().ok());
        let archived = archive.and_then(|it| Some((it.place.clone(), it.last_restorable()?)));
        let is_newer = |backup: &Backup| {
            archived.as_ref().is_none_or(|(_, last)| self.reaches(backup, last.next()))
        };
        let backup = self.backup.clone().filter(is_newer).map(NewestState::Backup);
        backup.or(archived.map(|(directory, last)| NewestState::Archive(directory, last)))
    }

    fn reaches(&self, backup: &Backup, index: LogIndex) -> bool {
        let archived =
            self.head.as_ref().and_then(|head| head.log.as_ref()).map(LogTracker::entry_id);
        reaches(backup.last.mark, index, archived)
    }

    /// Returns the last entry that was archived, whether or not it can be restored.
    pub(super) fn last_archived(&self) -> LogIndex {
        match &self.archive {
            Some(Ok(archive)) => archive.end,
            _ => LogIndex(self.head.as_ref().map_or(0, |head| head.index)),
        }
    }

    /// Returns the backup that has the newest state, if that includes all that was archived.
    fn backup_to_restore(&self) -> Option<Backup> {
        let NewestState::Backup(backup) = self.newest()? else { return None };
        self.reaches(&backup, self.last_archived()).then_some(backup)
    }

    /// Returns the error of an unreadable backup whose name is later than `time`, if there is one.
    pub(super) fn unreadable_after(&self, time: Option<WallTime>) -> Option<Failure> {
        let (name, failure) = self.unreadable.as_ref()?;
        (Some(name.wall()) > time).then(|| failure.clone())
    }

    /// Restores the newest state. If damage has made it older than it should be, fails with advice
    /// on how to restore what is left.
    pub(super) fn restore(mut self, keys: KeyLocation) -> Result<State, Failure> {
        let reach = self.head.as_ref().map(Head::restorable_until);
        let stored = reach.max(self.backup.as_ref().map(|backup| backup.name.wall()));
        if let Some(failure) = self.unreadable_after(stored) {
            return Err(self.with_advice(failure));
        }
        let mut damage = None;
        if self.backup_to_restore().is_none() {
            match self.replay() {
                Err(failure) if failure.code() == exit::DATA => damage = Some(failure),
                replayed => return replayed,
            }
        }
        let Some(backup) = self.backup_to_restore() else {
            let damage = damage.expect("the archive was tried");
            // The archive's own errors name the last entry that it restores.
            let is_advised = matches!(self.newest(), Some(NewestState::Archive(..)));
            return Err(if is_advised { damage } else { self.with_advice(damage) });
        };
        let mut content = backup.load(keys).map_err(|failure| {
            self.discard(backup.name, &failure);
            if failure.code() == exit::DATA { self.with_advice(failure) } else { failure }
        })?;
        content.archive = self.files.archive.as_ref().map(Place::to_string);
        let mut notes = vec![
            "it has the newest state in this place; on other hosts, pass this file".to_owned(),
        ];
        notes.extend(damage.map(|why| {
            format!("warning: the archive was not used: {}", without_unchanged_note(why))
        }));
        if backup.name.is_unverified {
            notes.push(format!(
                "unverified: no second node has confirmed the digest of {}",
                backup.file
            ));
        }
        Ok(State::new(content, backup.file.to_string(), notes))
    }

    fn with_advice(&self, failure: Failure) -> Failure {
        match self.newest() {
            Some(left) => with_sentence(
                without_unchanged_note(failure),
                &format!("The newest state that is left is {left}"),
            ),
            None => failure,
        }
    }

    fn replay(&mut self) -> Result<State, Failure> {
        match self.archive.as_mut().expect("without an archive, a backup is restored or unreadable")
        {
            Ok(archive) => archive.replay(None),
            Err(failure) => Err(failure.clone()),
        }
    }

    /// Stops counting a backup that could not be loaded because it is damaged.
    fn discard(&mut self, backup: ScheduledBackup, failure: &Failure) {
        if failure.code() == exit::DATA {
            self.files.backups.retain(|(name, _)| *name != backup);
            self.find_newest_backup();
        }
    }

    /// Verifies the archive, and with `with_backups` also every scheduled backup. Continues after
    /// damage, and returns the first error.
    pub fn verify(
        &mut self,
        inspector: &mut dyn Inspector,
        with_backups: bool,
    ) -> Result<(), Failure> {
        let mut result = match &mut self.archive {
            Some(Ok(archive)) => archive.verify(None, inspector, true),
            Some(Err(failure)) => Err(failure.clone()),
            None => Ok(()),
        };
        let backups = if with_backups { self.files.backups.clone() } else { Vec::new() };
        for (backup, size) in backups.into_iter().rev() {
            let file = self.files.place.join(&backup.name());
            let read = |opened| CheckedBackup::read(opened, &file.to_string(), KeyLocation::InFile);
            match file.open(size).and_then(read) {
                Ok(content) => inspector.say(format!("backup {file}: {}", content.describe()))?,
                Err(_) if file.exists() == Ok(false) => {
                    inspector.say(format!("pruned: {file} was deleted during the check"))?;
                }
                Err(failure) => {
                    self.discard(backup, &failure);
                    result = result.and(Err(failure));
                }
            }
        }
        result
    }
}

/// Returns whether a backup includes the archive's entry at `index`, or the entry that replaced it.
/// `last_archived` is the archive's last entry. Index and log time rise together, unless the
/// cluster was rolled back between the two, in which case the time decides.
fn reaches(backup: EntryId, index: LogIndex, archived: Option<EntryId>) -> bool {
    match archived {
        Some(last) if backup.position.index > last.position.index && backup.time < last.time => {
            false
        }
        Some(last) if backup.position.index <= last.position.index && backup.time > last.time => {
            true
        }
        _ => backup.position.index >= index,
    }
}

#[cfg(test)]
mod tests {
    use messages::{LogPosition, LogTime};

    use super::*;

    #[test]
    fn a_backup_is_compared_with_an_archive_by_index_unless_there_was_a_rollback() {
        let mark =
            |index, time| EntryId { position: LogPosition::new(index, 1), time: LogTime(time) };
        let is_newer = |index, time| reaches(mark(index, time), LogIndex(11), Some(mark(10, 100)));
        assert_eq!([is_newer(9, 90), is_newer(10, 100), is_newer(11, 100)], [false, false, true]);
        assert_eq!([is_newer(20, 90), is_newer(5, 110)], [false, true]);
    }
}
