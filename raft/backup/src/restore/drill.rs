//! `raft restore --drill`: restores the newest backup or archive of a place as a test, and tells the
//! cluster how that went. Its files have no names, so it leaves nothing behind even if it is killed.

use std::io::{BufWriter, Write};
use std::path::Path;
use std::time::Instant;

use client::cluster::Cluster;
use client::status;
use console::exit::{self, Failure};
use console::progress::Progress;
use console::text;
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

enum Source {
    Backup(Place),
    Archive(Place),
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
    let result = choose(path, &place, own).and_then(|source| match source {
        Source::Backup(file) => of_backup(&file),
        Source::Archive(directory) => of_archive(directory),
    });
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

/// Returns the newest backup or archive of a place. Those of the cluster `own` come first.
fn choose(path: &Path, place: &Place, own: Option<ClusterId>) -> Result<Source, Failure> {
    if path.is_file() || Place::of_remote_backup(path).is_some() {
        return Ok(Source::Backup(place.clone()));
    }
    let listing = place.list()?;
    if has_archive_files(&listing) {
        return Ok(Source::Archive(place.clone()));
    }
    let mut found = Vec::new();
    for (name, _) in &listing {
        if let Some(Scheduled { cluster, time, .. }) = Scheduled::parse(name) {
            let time = time.as_microsecond().unsigned_abs();
            found.push((cluster, time, Source::Backup(place.join(name))));
        } else if let Some(history) = History::parse(name)
            && history == History::latest(&listing, history.cluster)
        {
            // An archive that has lost its head must fail the drill, and not be passed over.
            let reach = Head::peek(&place.join(name))?.map_or(u64::MAX, |head| head.reach);
            found.push((history.cluster, reach, Source::Archive(place.join(name))));
        }
    }
    let newest = found.into_iter().max_by_key(|(cluster, time, _)| (Some(*cluster) == own, *time));
    Ok(newest.ok_or_else(|| bad(format!("{place} holds no backup and no archive")))?.2)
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
    let cluster = content.cluster;
    std::mem::forget(content); // to free millions of keys one by one would take seconds
    Ok(Passed { cluster, report })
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
