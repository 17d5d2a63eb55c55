//! `raft backup --to`: stores a backup at a place, checks it there, and deletes the oldest ones.
//! Must never delete one before the new one has been read again, nor the newest verified one, nor one
//! whose header it has not read.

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
use crate::formats::content::{Checked, Keys};
use crate::formats::digest::RecordedDigest;
use crate::formats::header::Header;
use crate::storage::place::{Listing, Place, Reserve, UNFINISHED};

/// Age from which an unfinished upload is not that of another host that shares the place.
const ABANDONED: SignedDuration = SignedDuration::from_hours(24);
/// How far a backup's time may be ahead of this host's clock.
const CLOCK_TOLERANCE: SignedDuration = SignedDuration::from_hours(1);

/// What the name of a scheduled backup says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Scheduled {
    pub cluster: ClusterId,
    pub time: Timestamp,
    pub is_unverified: bool,
}

impl Scheduled {
    pub fn name(&self) -> String {
        let mark = if self.is_unverified { ".unverified" } else { "" };
        format!("raft-{:016x}-{}{mark}.raft", self.cluster.0, self.time.strftime("%Y%m%dT%H%M%SZ"))
    }

    pub fn parse(name: &str) -> Option<Scheduled> {
        let (cluster, rest) = name.strip_prefix("raft-")?.split_once('-')?;
        let (time, ending) = rest.split_once('.')?;
        let cluster = ClusterId(u64::from_str_radix(cluster, 16).ok()?);
        let is_unverified = ending.starts_with("unverified");
        Some(Scheduled { cluster, time: time.parse().ok()?, is_unverified })
            .filter(|it| it.name() == name)
    }

    /// Returns the time in its name, which is by the clock of the host that took it.
    pub fn wall(&self) -> WallTime {
        WallTime(self.time.as_microsecond().unsigned_abs())
    }

    /// Returns the backups with their sizes, ordered by the times in their names.
    pub fn newest_first(listing: &Listing) -> Vec<(Scheduled, u64)> {
        let parsed =
            listing.iter().filter_map(|(name, size)| Some((Scheduled::parse(name)?, *size)));
        let mut all = Vec::from_iter(parsed);
        all.sort_by_key(|(backup, _)| Reverse(backup.time));
        all
    }

    /// Returns whether its time is too far ahead of this host's clock to be right.
    pub fn is_dated_in_future(&self) -> bool {
        self.time > Timestamp::now() + CLOCK_TOLERANCE
    }

    /// Reads the header of this backup, which must be of the cluster that its name says.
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

/// Returns the name of the file beside a backup that keeps the other nodes' digest for drills.
/// Patterns that match the backups must not match it.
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
    /// The number of backups of the cluster that stay, including the new one.
    pub keep: usize,
    /// Bytes that stay free on a local volume, unless that is the default.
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
    let request =
        Request { name: "the backup", keys: Keys::InFile, room, allows_stale, compares: true };
    let fetched = download::fetch(cluster, &staged, request)?;
    let (caveats, comparison, is_stale) = (fetched.caveats(), fetched.comparison, fetched.is_stale);
    let is_unverified = is_stale || comparison.doubt().is_some();
    let new = Scheduled { cluster: fetched.content.cluster(), time, is_unverified };
    drop(fetched.content);
    let size = staged.file().metadata().map_err(|error| staged.failed(&error))?.len();
    let file = place.join(&new.name());
    file.publish(staged)?;
    if let Err(failure) = Checked::read(file.open(size)?, &file.to_string(), Keys::InFile) {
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
    let opens = |backup: Scheduled, size| {
        let warn = |failure: &Failure| {
            logging::say(&format!(
                "raft: warning: {failure}; this backup is neither counted nor deleted"
            ));
        };
        backup.read_header(&place, size).inspect_err(warn).is_ok()
    };
    remove(&place, &surplus(&listing, new, settings.keep, opens))
}

/// Returns the oldest backups beyond `keep` with their digests, and abandoned uploads. The new backup
/// stays, whatever the clock has said. Only those of its cluster count, so that a new, empty cluster
/// cannot push out the backups of the old one, and only those for which `opens` holds.
fn surplus(
    before: &Listing,
    new: Scheduled,
    keep: usize,
    opens: impl Fn(Scheduled, u64) -> bool,
) -> Vec<String> {
    let parse = |name: &str| Scheduled::parse(name).filter(|it| it.cluster == new.cluster);
    let mut listed = Scheduled::newest_first(before);
    listed.retain(|(backup, size)| backup.cluster == new.cluster && *size > 0 && *backup != new);
    let is_full = listed.len() >= keep;
    listed.retain(|(backup, size)| is_full && opens(*backup, *size));
    let mut old = Vec::from_iter(listed.into_iter().rev().map(|(backup, _)| backup));
    let spared = old.iter().copied().rfind(|backup| new.is_unverified && !backup.is_unverified);
    old.truncate(old.len().saturating_sub(keep - 1));
    let old = Vec::from_iter(old.iter().filter(|it| Some(**it) != spared).map(Scheduled::name));
    let is_abandoned = |name: &str| {
        let backup = name.strip_suffix(UNFINISHED).and_then(|it| parse(it.rsplit_once('.')?.0));
        backup.is_some_and(|backup| new.time.duration_since(backup.time) > ABANDONED)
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
        let surplus = |ending, keep| {
            let new = Scheduled::parse(&name(9, ending)).unwrap();
            let mut names = surplus(&listing, new, keep, |_, size| size != UNREADABLE);
            assert_eq!(names.pop().as_ref(), Some(&abandoned));
            names
        };
        let oldest = [digest_name(&first), first];
        assert_eq!(surplus("raft", 4), [""; 0]);
        assert_eq!(surplus("raft", 3), oldest);
        assert_eq!(surplus("raft", 2), [&oldest[..], &[second]].concat());
        assert_eq!(surplus("unverified.raft", 1), [&oldest[..], &[unverified]].concat());
    }
}
