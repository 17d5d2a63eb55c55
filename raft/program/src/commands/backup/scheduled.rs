//! `raft backup --to`: stores a backup at a place, checks it there, and deletes the oldest ones.
//! Must never delete one before the new one has been read again.

use std::path::Path;

use client::cluster::Cluster;
use console::exit::{self, Failure};
use console::{logging, print};
use jiff::Timestamp;

use super::content::{Checked, Keys};
use super::fetching;
use crate::commands::archive::place::{Listing, Place, Reserve};
use crate::options;

pub fn store(path: &Path, cluster: &mut Cluster, options: &options::Backup) -> Result<(), Failure> {
    let (place, time) = (Place::new(path)?, Timestamp::now().strftime("%Y%m%dT%H%M%SZ"));
    let (listing, staged) = (place.list()?, place.stage()?);
    let room = |backup_size| {
        place.require_room_to_stage(&staged, Reserve { given: options.reserve, backup_size })
    };
    let fetched = fetching::fetch(cluster, &staged, "the backup", Keys::InFile, &room)?;
    // Only those of this cluster count, so that a new, empty one cannot push out those of the old.
    let prefix = format!("raft-{:016x}-", fetched.cluster().0);
    drop(fetched);
    let size = staged.file().metadata().map_err(|error| staged.failed(&error))?.len();
    let name = format!("{prefix}{time}.raft");
    let file = place.join(&name);
    file.publish(staged)?;
    if let Err(failure) = Checked::read(file.open(size)?, &file.to_string(), Keys::InFile) {
        if failure.code() == exit::DATA {
            remove(&place, &[name])?;
        }
        return Err(failure);
    }
    print::line(format_args!("stored and checked: {file}"))?;
    remove(&place, &surplus(listing, &prefix, &name, options.keep.map_or(usize::MAX, usize::from)))
}

/// Returns the oldest backups beyond `keep`. The new one stays, whatever the clock has said.
fn surplus(before: Listing, prefix: &str, new: &str, keep: usize) -> Vec<String> {
    let is_scheduled = |name: &String| {
        let time = name.strip_prefix(prefix).and_then(|rest| rest.strip_suffix(".raft"));
        name != new && time.is_some_and(|time| time.parse::<Timestamp>().is_ok())
    };
    let mut names = Vec::from_iter(before.into_iter().map(|(name, _)| name).filter(is_scheduled));
    names.sort();
    names.truncate(names.len().saturating_sub(keep - 1));
    names
}

fn remove(place: &Place, names: &[String]) -> Result<(), Failure> {
    if let Err(failure) = place.remove(names) {
        logging::say(&format!("raft: warning: {failure}"));
        return Ok(());
    }
    names.iter().try_for_each(|name| print::line(format_args!("removed: {}", place.join(name))))
}
