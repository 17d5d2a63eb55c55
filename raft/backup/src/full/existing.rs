//! Checks that the existing files in a place can be opened, before more are added. With a wrong
//! password, new backups would be useless, and would later be mistaken for proof that the password
//! is right.

use console::exit::{self, Failure};

use super::scheduled::ScheduledBackup;
use crate::formats::catalog::History;
use crate::formats::head::Head;
use crate::output::{with_sentence, with_unchanged_note};
use crate::storage::place::{Listing, Place};

/// Maximum number of backups that are tried, since each failure is retried for some seconds.
const MAX_BACKUPS_TRIED: usize = 16;

/// Fails if the place has backups, and none can be opened. A single one may just be damaged.
pub(super) fn require_readable(place: &Place, listing: &Listing) -> Result<(), Failure> {
    match open_any_backup(place, listing) {
        Ok(()) => Ok(()),
        Err(mut failures) if failures.len() > 1 => {
            Err(unreadable_backups_error(place, failures.remove(0)))
        }
        Err(failures) => require_other_proof(place, listing, failures),
    }
}

/// Fails if the place has files that the remote's current password may not be able to decrypt.
pub fn require_password(place: &Place) -> Result<(), Failure> {
    let listing = place.list()?;
    open_any_backup(place, &listing)
        .or_else(|failures| require_other_proof(place, &listing, failures))
}

/// Tries to open a backup of any cluster, newest first. If none opens, returns all the failures.
fn open_any_backup(place: &Place, listing: &Listing) -> Result<(), Vec<Failure>> {
    let mut failures = Vec::new();
    let backups = ScheduledBackup::newest_first(listing).into_iter().filter(|(_, size)| *size > 0);
    for (backup, size) in backups.take(MAX_BACKUPS_TRIED) {
        match backup.read_header(place, size) {
            Ok(_) => return Ok(()),
            Err(failure) => failures.push(failure),
        }
    }
    Err(failures)
}

/// Checks the password against other files, since rclone reports a damaged encrypted file in the
/// same way as a wrong password.
fn require_other_proof(
    place: &Place,
    listing: &Listing,
    mut failures: Vec<Failure>,
) -> Result<(), Failure> {
    let is_decrypted = |failure: &Failure| failure.code() == exit::DATA;
    if !place.is_remote || failures.iter().any(is_decrypted) {
        return Ok(());
    }
    let are_names_encrypted = place.check_names()?;
    if are_names_encrypted && !failures.is_empty() {
        return Ok(());
    }
    let mut digests = listing.iter().filter(|(name, size)| *size > 0 && name.ends_with(".digest"));
    if digests.next_back().is_some_and(|(name, size)| place.join(name).read(*size).is_ok()) {
        return Ok(());
    }
    for (name, _) in listing.iter().filter(|(name, _)| History::parse(name).is_some()) {
        let archive = place.join(name);
        match Head::read(&archive, &archive.list()?) {
            Ok(Some(_)) => return Ok(()),
            Ok(None) => {}
            Err(failure) => failures.push(failure),
        }
    }
    failures
        .into_iter()
        .next()
        .map_or(Ok(()), |failure| Err(unreadable_backups_error(place, failure)))
}

fn unreadable_backups_error(place: &Place, cause: Failure) -> Failure {
    let text = format!("the existing backups in {place} cannot be opened: {cause}");
    let advice = match place.is_remote {
        true => "If they are encrypted, check the password. If they are damaged, move them away",
        false => "If they are damaged, move them away",
    };
    with_unchanged_note(with_sentence(Failure::new(cause.code(), text), advice))
}
