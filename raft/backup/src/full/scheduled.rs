//! `raft backup --to`: stores a backup at a place, verifies it there, and deletes the oldest
//! backups. Must never delete a backup before the new one has been read back, nor the newest
//! verified one, nor one whose header it has not read.

use std::cmp::Reverse;
use std::path::Path;

use client::cluster::Cluster;
use console::exit::{self, Failure};
use console::logging;
use jiff::{SignedDuration, Timestamp};
use messages::ClusterId;
use states::WallTime;

use super::comparison::Comparison;
use super::download::{self, Request};
use super::existing;
use crate::formats::content::{CheckedBackup, KeyLocation};
use crate::formats::digest::RecordedDigest;
use crate::formats::header::Header;
use crate::storage::place::{Listing, Place, Reserve, UNFINISHED_SUFFIX};

/// Age from which an unfinished upload counts as abandoned, rather than as in progress on another
/// host that shares the place.
const ABANDONED_AFTER: SignedDuration = SignedDuration::from_hours(24);
/// How far a backup's time may be ahead of this host's clock.
const CLOCK_TOLERANCE: SignedDuration = SignedDuration::from_hours(1);

/// The parsed file name of a scheduled backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ScheduledBackup {
    pub cluster: ClusterId,
    pub time: Timestamp,
    pub is_unverified: bool,
}

impl ScheduledBackup {
    pub fn name(&self) -> String {
        let mark = if self.is_unverified { ".unverified" } else { "" };
        format!("raft-{:016x}-{}{mark}.raft", self.cluster.0, self.time.strftime("%Y%m%dT%H%M%SZ"))
    }

    pub fn parse(name: &str) -> Option<ScheduledBackup> {
        let (cluster, rest) = name.strip_prefix("raft-")?.split_once('-')?;
        let (time, ending) = rest.split_once('.')?;
        let cluster = ClusterId(u64::from_str_radix(cluster, 16).ok()?);
        let is_unverified = ending.starts_with("unverified");
        Some(ScheduledBackup { cluster, time: time.parse().ok()?, is_unverified })
            .filter(|it| it.name() == name)
    }

    /// Returns the time in the file name, according to the clock of the host that took the backup.
    pub fn wall(&self) -> WallTime {
        WallTime(self.time.as_microsecond().unsigned_abs())
    }

    /// Returns the backups with their sizes, ordered by the times in their names.
    pub fn newest_first(listing: &Listing) -> Vec<(ScheduledBackup, u64)> {
        let parsed =
            listing.iter().filter_map(|(name, size)| Some((ScheduledBackup::parse(name)?, *size)));
        let mut all = Vec::from_iter(parsed);
        all.sort_by_key(|(backup, _)| Reverse(backup.time));
        all
    }

    /// Returns whether the backup's time is too far ahead of this host's clock to be correct.
    pub fn is_dated_in_future(&self) -> bool {
        self.time > Timestamp::now() + CLOCK_TOLERANCE
    }

    /// Reads the header of this backup, and checks that it belongs to the cluster in its file name.
    pub fn read_header(&self, place: &Place, size: u64) -> Result<Header, Failure> {
        let file = place.join(&self.name());
        let header = Header::read(&file, size)?;
        if header.cluster != self.cluster {
            let text = format!("{file} is misnamed: it is of cluster {:016x}", header.cluster.0);
            return Err(Failure::new(exit::DATA, text));
        }
        Ok(header)
    }
}

/// Returns the name of the file next to a backup that stores the other nodes' digest, for drills.
/// Patterns that match backups must not match this name.
fn digest_name(backup: &str) -> String {
    format!(".{backup}.digest")
}

/// Returns the digest that was recorded for a backup.
pub(crate) fn recorded_digest(backup: &Place) -> Result<Option<RecordedDigest>, Failure> {
    let (directory, name) = backup.split();
    let name = digest_name(&name);
    let Some((_, size)) = directory.list()?.into_iter().find(|(it, _)| *it == name) else {
        return Ok(None);
    };
    let file = directory.join(&name);
    serde_json::from_slice(&file.read(size)?)
        .map_err(|_| Failure::new(exit::DATA, format!("{file} is damaged")))
}

/// The settings of [`store()`].
#[derive(Clone, Copy)]
pub struct Settings {
    /// The number of the cluster's backups to keep, including the new one.
    pub keep: usize,
    /// Bytes to keep free on a local volume, or `None` for the default.
    pub reserve: Option<u64>,
    /// Accepts what the node has applied, without asking a leader whether that is current.
    pub allow_stale: bool,
}

/// Stores a new backup at a place, reads it back, and deletes the oldest ones. Prints each step.
pub fn store(path: &Path, cluster: &mut Cluster, settings: Settings) -> Result<(), Failure> {
    let (place, time) = (Place::new(path)?, Timestamp::now());
    let listing = place.list()?;
    existing::require_readable(&place, &listing)?;
    let staged = place.stage()?;
    let room = &|backup_size| {
        place.require_room_to_stage(&staged, Reserve { given: settings.reserve, backup_size })
    };
    let allows_stale = settings.allow_stale;
    let request = Request {
        name: "the backup",
        keys: KeyLocation::InFile,
        room: Some(room),
        allows_stale,
        compares: true,
    };
    let fetched = download::fetch(cluster, &staged, request)?;
    let (caveats, comparison, is_stale) = (fetched.caveats(), fetched.comparison, fetched.is_stale);
    let is_unverified = is_stale || comparison.why_unverified().is_some();
    let new = ScheduledBackup { cluster: fetched.content.cluster(), time, is_unverified };
    drop(fetched.content);
    let size = staged.file().metadata().map_err(|error| staged.failed(&error))?.len();
    let file = place.join(&new.name());
    file.publish(staged)?;
    if let Err(failure) =
        CheckedBackup::read(file.open(size)?, &file.to_string(), KeyLocation::InFile)
    {
        if failure.code() == exit::DATA {
            remove(&place, &[new.name()])?;
        }
        return Err(failure);
    }
    if let Comparison::Verified(recorded) = comparison {
        let json = serde_json::to_vec(&recorded).expect("numbers");
        place.join(&digest_name(&new.name())).write(&json)?;
    }
    logging::report(format_args!("stored and checked: {file}"))?;
    caveats.iter().try_for_each(logging::report)?;
    if is_stale {
        return Ok(()); // earlier backups may have newer data
    }
    let opens = |backup: ScheduledBackup, size| {
        let warn = |failure: &Failure| {
            logging::say(&format!(
                "raft: warning: {failure}; this backup is neither counted nor deleted"
            ));
        };
        backup.read_header(&place, size).inspect_err(warn).is_ok()
    };
    remove(&place, &files_to_delete(&listing, new, settings.keep, opens))
}

/// Returns the files to delete: the oldest backups beyond `keep` with their digests, and abandoned
/// uploads. The new backup is always kept, whatever its timestamp. A backup counts only if `opens`
/// accepts it and it belongs to the same cluster, so that a new, empty cluster cannot push out the
/// backups of the old one.
fn files_to_delete(
    before: &Listing,
    new: ScheduledBackup,
    keep: usize,
    opens: impl Fn(ScheduledBackup, u64) -> bool,
) -> Vec<String> {
    let parse = |name: &str| ScheduledBackup::parse(name).filter(|it| it.cluster == new.cluster);
    let mut listed = ScheduledBackup::newest_first(before);
    listed.retain(|(backup, size)| backup.cluster == new.cluster && *size > 0 && *backup != new);
    let is_full = listed.len() >= keep;
    listed.retain(|(backup, size)| is_full && opens(*backup, *size));
    let mut old = Vec::from_iter(listed.into_iter().rev().map(|(backup, _)| backup));
    let spared = old.iter().copied().rfind(|backup| new.is_unverified && !backup.is_unverified);
    old.truncate(old.len().saturating_sub(keep - 1));
    let old =
        Vec::from_iter(old.iter().filter(|it| Some(**it) != spared).map(ScheduledBackup::name));
    let is_abandoned = |name: &str| {
        let backup =
            name.strip_suffix(UNFINISHED_SUFFIX).and_then(|it| parse(it.rsplit_once('.')?.0));
        backup.is_some_and(|backup| new.time.duration_since(backup.time) > ABANDONED_AFTER)
    };
    let is_surplus = |name: &&String| {
        is_abandoned(name) || old.iter().any(|it| it == *name || digest_name(it) == **name)
    };
    let mut names = Vec::from_iter(before.iter().map(|(name, _)| name).filter(is_surplus).cloned());
    names.sort();
    names
}

fn remove(place: &Place, names: &[String]) -> Result<(), Failure> {
    if let Err(failure) = place.remove(names) {
        logging::say(&format!("raft: warning: {failure}"));
        return Ok(());
    }
    let mut backups = names.iter().filter(|name| !name.starts_with('.'));
    backups.try_for_each(|name| logging::report(format_args!("removed: {}", place.join(name))))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The size of the files that cannot be opened.
    const UNREADABLE: u64 = 2;

    fn name(day: u8, ending: &str) -> String {
        format!("raft-00000000000000c1-202701{day:02}T000000Z.{ending}")
    }

    #[test]
    fn only_readable_backups_count_and_the_newest_verified_one_stays() {
        let complete = [name(1, "raft"), name(2, "raft"), name(3, "unverified.raft")];
        let [first, second, unverified] = complete.clone();
        let (abandoned, under_way) = (name(4, "raft.1f.unfinished"), name(9, "raft.2e.unfinished"));
        let others = [digest_name(&first), abandoned.clone(), under_way, first.replace("c1", "c2")];
        let mut listing = Listing::from_iter(complete.into_iter().chain(others).map(|it| (it, 1)));
        listing.push((name(5, "raft"), 0));
        listing.extend([(name(6, "raft"), UNREADABLE), (name(1, "unverified.raft"), UNREADABLE)]);
        let files_to_delete = |ending, keep| {
            let new = ScheduledBackup::parse(&name(9, ending)).unwrap();
            let mut names = files_to_delete(&listing, new, keep, |_, size| size != UNREADABLE);
            assert_eq!(names.pop().as_ref(), Some(&abandoned));
            names
        };
        let oldest = [digest_name(&first), first];
        assert_eq!(files_to_delete("raft", 4), [""; 0]);
        assert_eq!(files_to_delete("raft", 3), oldest);
        assert_eq!(files_to_delete("raft", 2), [&oldest[..], &[second]].concat());
        assert_eq!(files_to_delete("unverified.raft", 1), [&oldest[..], &[unverified]].concat());
    }
}
