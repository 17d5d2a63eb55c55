//! `raft restore --drill`: restores the newest backup and the archive of a place as a test, and tells
//! the cluster how that went. Its files have no names, so it leaves nothing behind even if it is killed.

use std::collections::BTreeMap;
use std::io::{BufWriter, Write};
use std::path::Path;
use std::time::Instant;

use client::cluster::Cluster;
use client::status;
use console::exit::{self, Failure};
use console::progress::Progress;
use console::text;
use jiff::{SignedDuration, Timestamp};
use messages::{ClusterId, LogIndex};
use servers::storage::backup;

use super::archive_reader::{Archive, has_archive_files};
use crate::archiver::reports;
use crate::formats::catalog::History;
use crate::formats::content::{Checked, Content, Keys};
use crate::formats::head::Head;
use crate::formats::pieces::bad;
use crate::formats::timeline::Cursor;
use crate::full::scheduled::{self, Scheduled};
use crate::selection::until::time_here;
use crate::storage::place::Place;
use crate::storage::temporary::temporary;

/// How far a backup's time may be ahead of this host's clock.
const CLOCK_TOLERANCE: SignedDuration = SignedDuration::from_hours(1);

/// What a drill restores. A place can hold both, and users may rely on either.
struct Sources {
    backup: Option<Place>,
    archive: Option<Place>,
}

/// A drill that has passed.
struct Passed {
    cluster: ClusterId,
    report: String,
}

/// Runs the drill, and returns the lines of its report. The cluster at `at` need not be reachable.
pub fn run(path: &Path, at: Option<&str>) -> anyhow::Result<Vec<String>> {
    let (begun, place) = (Instant::now(), Place::new(path)?);
    let mut cluster = Cluster::new(at)?;
    let status = status::ask(&mut cluster);
    let own =
        status.as_ref().ok().and_then(|it| admin::protocol::report::id(&it.cluster)).map(ClusterId);
    let result = choose(path, &place, own).and_then(restore);
    let took = begun.elapsed().as_secs_f64();
    let untold = match (&status, &result) {
        (Err(unreachable), _) => vec![unreachable.to_string()],
        (Ok(_), Ok(passed)) if Some(passed.cluster) != own => {
            vec![format!("{place} has no backup of the running cluster, only of another one")]
        }
        (Ok(status), _) => {
            reports::report_drill(&cluster, status, &place.to_string(), result.as_ref().err())
        }
    };
    let report =
        result.map_err(|it| Failure::new(it.code(), format!("the drill has failed: {it}")))?.report;
    let warnings = untold
        .iter()
        .map(|why| format!("warning: not reported for monitoring: {}", text::plain(why)));
    Ok([format!("{report}\nthe drill has passed in {took:.1} s")]
        .into_iter()
        .chain(warnings)
        .collect())
}

/// Returns the newest backup and the archive of one cluster: `own`, or else the one that has stored
/// something last.
fn choose(path: &Path, place: &Place, own: Option<ClusterId>) -> Result<Sources, Failure> {
    if path.is_file() || Place::of_remote_backup(path).is_some() {
        return Ok(Sources { backup: Some(place.clone()), archive: None });
    }
    let listing = place.list()?;
    if has_archive_files(&listing) {
        return Ok(Sources { backup: None, archive: Some(place.clone()) });
    }
    let (mut times, mut archives) = (Vec::new(), BTreeMap::new());
    for (name, _) in &listing {
        if let Some(Scheduled { cluster, time, .. }) = Scheduled::parse(name) {
            times.push((cluster, time.as_microsecond().unsigned_abs()));
        } else if let Some(history) = History::parse(name)
            && history == History::latest(&listing, history.cluster)
        {
            // An archive that has lost its head must fail the drill, and not be passed over.
            let reach = Head::peek(&place.join(name))?.map_or(u64::MAX, |head| head.reach);
            times.push((history.cluster, reach));
            archives.insert(history.cluster, place.join(name));
        }
    }
    let newest = times.into_iter().max_by_key(|(cluster, time)| (Some(*cluster) == own, *time));
    let (cluster, _) =
        newest.ok_or_else(|| bad(format!("{place} holds no backup and no archive")))?;
    let backup = Scheduled::newest(&listing, cluster);
    // It would pass for the newest until that time, and hide all later backups from the drills.
    if let Some(backup) = backup.filter(|it| it.time > Timestamp::now() + CLOCK_TOLERANCE) {
        return Err(bad(format!(
            "{} is dated in the future, so the newest backup is unknown. Correct the clocks of the \
             hosts, or delete that file",
            place.join(&backup.name())
        )));
    }
    let backup = backup.map(|backup| place.join(&backup.name()));
    Ok(Sources { backup, archive: archives.remove(&cluster) })
}

fn restore(Sources { backup, archive }: Sources) -> Result<Passed, Failure> {
    let of_backup = backup.as_ref().map(of_backup).transpose()?;
    let of_archive = archive.map(of_archive).transpose()?;
    let both = |first: Passed, second: Passed| Passed {
        report: format!("{}\n{}", first.report, second.report),
        ..second
    };
    Ok(of_backup.into_iter().chain(of_archive).reduce(both).expect("`choose` finds a source"))
}

fn of_backup(file: &Place) -> Result<Passed, Failure> {
    let name = file.to_string();
    let mut content =
        Checked::read(file.find_and_open()?, &name, Keys::InStore)?.of_store(&name)?;
    let (index, recorded) = (content.meta.position.index, scheduled::recorded_digest(file)?);
    if recorded.is_some_and(|it| (it.index, it.digest) != (index.0, content.deep_digest())) {
        return Err(bad(format!("{name} has other data than the cluster had at entry {index}")));
    }
    let moment = time_here(Cursor::after(&content.meta).wall());
    let lines = [format!("restored {name}: {}", content.describe()), format!("reached {moment}")];
    let report = [&lines[..], &[verdict(recorded.map(|_| index))]].concat().join("\n");
    Ok(Passed { cluster: content.cluster, report })
}

fn of_archive(directory: Place) -> Result<Passed, Failure> {
    let name = directory.to_string();
    let archive = Archive::at(directory)?.ok_or_else(|| bad(format!("{name} is empty")))?;
    let (state, compared) = archive.replay_and_compare()?;
    let (cluster, described) = (state.content.cluster, state.content.describe());
    let moment = time_here(state.moment);
    let loaded = write_and_load(state.content)?.describe();
    if loaded != described {
        return Err(bad(format!("{name} gives {described}, but its snapshot loads as {loaded}")));
    }
    let lines = [format!("restored {name}: {described}"), format!("reached {moment}")];
    Ok(Passed { cluster, report: [&lines[..], &[verdict(compared)]].concat().join("\n") })
}

/// Writes a state to a temporary file and reads it again, as a restore and the node's start do.
fn write_and_load(mut content: Content) -> Result<Content, Failure> {
    let (file, mut progress) = (temporary()?, Progress::default());
    progress.begin("writing the data");
    let (mut out, chunks) = (BufWriter::new(&file), content.chunks());
    backup::write(&mut out, content.cluster, &content.meta, chunks)
        .and_then(|_| out.flush())
        .map_err(|error| {
            Failure::new(exit::STORAGE, format!("cannot write to $TMPDIR: {error}"))
        })?;
    drop((out, progress));
    std::mem::forget(content); // the keys are not loaded into memory a second time
    let name = "the restored snapshot";
    Checked::read(file, name, Keys::InFile)?.of_store(name)
}

fn verdict(compared: Option<LogIndex>) -> String {
    match compared {
        Some(index) => {
            format!("the data match the digest that the cluster recorded at entry {index}")
        }
        None => "replayed, but could not compare: no digest was recorded for these entries".into(),
    }
}
