//! Compares a recovered log with its cluster's archive, which may have acknowledged writes that no
//! surviving node has. The archive is read directly, since nodes without a leader get no reports
//! from the archiver.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use admin::protocol::archives::ArchiveStatus;
use console::exit::{self, Failure};
use console::text;
use messages::LogPosition;

use super::archive_reader::Archive;
use super::recovery::{ReportFn, SurvivingNode};
use crate::output::{with_unchanged_note, without_unchanged_note};
use crate::selection::until::Until;
use crate::storage::place::Place;

/// Maximum time to find the end of an archive. The cluster is down meanwhile.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Fails if a reported archive has entries that a recovery from `chosen` would lose, unless `until`
/// discards them deliberately. Returns a description of each archive that cannot be read.
pub fn compare<'a>(
    chosen: &SurvivingNode,
    reports: impl IntoIterator<Item = &'a ArchiveStatus>,
    until: Option<Until>,
    say: ReportFn,
) -> Result<Vec<String>, Failure> {
    let (cluster, last) = (format!("{:016x}", chosen.cluster.0), chosen.last);
    // A time after the end of the log does not show that the operator knows of later writes.
    if until.is_some_and(|until| chosen.kept() < last || !matches!(until, Until::Time(_))) {
        return Ok(Vec::new());
    }
    let own = reports.into_iter().filter(|report| report.cluster == cluster);
    let mut unread = Vec::new();
    for name in BTreeSet::from_iter(own.map(|report| &report.place)) {
        say(text::plain(&format!("reading the archive {name}; to skip it, add --until {last}")))?;
        let place = name.clone();
        match within(TIMEOUT, move || last_entry(&place)) {
            Ok(end) if end > last => {
                let text = text::plain(&format!(
                    "the archive {name} has acknowledged writes up to entry {end}, but the nodes \
                     only up to {last}. Restore the archive instead, with `raft restore`. To \
                     discard those writes, add --until {last}"
                ));
                return Err(with_unchanged_note(Failure::new(exit::FAILED, text)));
            }
            Ok(_) => {}
            Err(why) => unread.push(text::plain(&format!(
                "the archive {name} may have writes after entry {last}, but cannot be read here ({})",
                without_unchanged_note(why)
            ))),
        }
    }
    Ok(unread)
}

/// Gives up on a read that takes too long, as from a store that accepts connections without
/// answering.
fn within(
    timeout: Duration,
    read: impl FnOnce() -> Result<LogPosition, Failure> + Send + 'static,
) -> Result<LogPosition, Failure> {
    let (sender, result) = mpsc::channel();
    thread::spawn(move || drop(sender.send(read())));
    result.recv_timeout(timeout).unwrap_or_else(|_| {
        Err(Failure::new(exit::UNAVAILABLE, format!("no answer within {} s", timeout.as_secs())))
    })
}

fn last_entry(name: &str) -> Result<LogPosition, Failure> {
    let unusable =
        || Failure::new(exit::USAGE, "it is neither a directory nor a configured remote");
    let archive = Archive::open(Place::new(Path::new(path_in(name).ok_or_else(unusable)?))?)?;
    Ok(archive.catalog.furthest_piece().map_or(LogPosition::ZERO, |(piece, _)| piece.last))
}

/// Returns the path in an archive's reported name. The name comes from another process, so it must
/// not be a connection string, with which rclone can be made to run any program.
fn path_in(name: &str) -> Option<&str> {
    if name.starts_with('/') {
        return Some(name.rsplit_once(" on ").map_or(name, |(path, _host)| path));
    }
    let (remote, _) = name.split_once(':')?;
    let is_plain = remote.starts_with(char::is_alphanumeric)
        && remote.chars().all(|it| it.is_alphanumeric() || "_-.+@ ".contains(it));
    is_plain.then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_archive_that_does_not_answer_counts_as_unreadable() {
        let (_open, silence) = mpsc::channel::<()>();
        let hangs = move || {
            let _ = silence.recv();
            Ok(LogPosition::ZERO)
        };
        assert!(within(Duration::from_millis(1), hangs).is_err());
        assert!(within(TIMEOUT, || Ok(LogPosition::ZERO)).is_ok());
    }

    #[test]
    fn only_directories_and_configured_remotes_are_read() {
        for (name, path) in [
            ("/a on b/archive-1 on host", Some("/a on b/archive-1")),
            ("my-s3:bucket/archive-1", Some("my-s3:bucket/archive-1")),
            (":local:archive-1", None),
            ("s3,region=x:archive-1", None),
            ("--config=x:y", None),
        ] {
            assert_eq!(path_in(name), path, "{name}");
        }
    }
}
