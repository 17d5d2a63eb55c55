//! `raft restore --drill`: restores the newest backup and the archive of a place as a test, checks
//! that they protect the running cluster, and reports the result to the cluster. It uses only
//! unnamed temporary files, so it leaves nothing behind on this host even if it is killed.

mod lag;

use std::io::{BufWriter, Write};
use std::path::Path;
use std::time::Instant;

use admin::protocol::archives::{Damage, DrillReport};
use client::cluster::Cluster;
use client::status::{self, ClusterStatus};
use console::exit::{self, Failure};
use console::progress::Progress;
use console::text;
use jiff::{SignedDuration, Timestamp};
use messages::{ClusterId, LogIndex};
use servers::storage::backup;

use super::archive_reader::Archive;
use super::contents::Contents;
use super::survey::{Survey, other_cluster_error};
use crate::archiver::reports;
use crate::formats::catalog::{History, Piece};
use crate::formats::content::{CheckedBackup, Content, KeyLocation};
use crate::formats::damage::Report;
use crate::formats::pieces::data_error;
use crate::formats::timeline::Cursor;
use crate::full::scheduled::{self, ScheduledBackup};
use crate::output::without_unchanged_note;
use crate::selection::until::time_with_local_zone;
use crate::storage::place::Place;
use crate::storage::temporary::temporary;

/// Age from which the newest backup is too old even for a daily schedule. The drill does not know
/// the actual schedule.
const STALE_BACKUP_AGE: SignedDuration = SignedDuration::from_hours(48);

/// The running cluster, if it has answered.
struct RunningCluster<'a> {
    id: ClusterId,
    status: &'a ClusterStatus,
    cluster: &'a Cluster,
}

struct Drill<'a> {
    running: Option<RunningCluster<'a>>,
    begun: Instant,
    lines: Vec<String>,
    damage: Option<Damage>,
}

/// Runs the drill, and returns the lines of its report. The cluster at `at` need not be reachable.
pub fn run(path: &Path, at: Option<&str>) -> anyhow::Result<Vec<String>> {
    let (begun, place) = (Instant::now(), Place::new(path)?);
    let mut cluster = Cluster::new(at)?;
    let status = status::ask(&mut cluster);
    let running = status.as_ref().ok().and_then(|status| {
        let id = ClusterId(admin::protocol::report::id(&status.cluster)?);
        Some(RunningCluster { id, status, cluster: &cluster })
    });
    let mut drill = Drill { running, begun, lines: Vec::new(), damage: None };
    let result = match path.is_file() || Place::from_remote_backup_path(path).is_some() {
        true => drill.test_file(&place),
        false => drill.test_place(&place),
    };
    let (Drill { mut lines, damage, .. }, took) = (drill, begun.elapsed().as_secs_f64());
    let untold = match &status {
        Ok(status) => {
            let (parent, name) = place.absolute().split();
            let is_part =
                History::parse(&name).is_some() || ScheduledBackup::parse(&name).is_some();
            let report = DrillReport {
                cluster: status.cluster.clone(),
                drilled: place.to_string(),
                place: Some(full_name(&place)),
                parent: is_part.then(|| full_name(&parent)),
                failure: result.as_ref().err().map(Failure::to_string),
                damage,
            };
            reports::report_drill(&cluster, status, report)
        }
        Err(unreachable) => vec![unreachable.to_string()],
    };
    result.map_err(|it| Failure::new(it.code(), format!("the drill has failed: {it}")))?;
    lines.push(format!("the drill has passed in {took:.1} s"));
    let warning =
        |why: &String| format!("warning: not reported for monitoring: {}", text::plain(why));
    lines.extend(untold.iter().map(warning));
    Ok(lines)
}

/// Returns the name by which the nodes know a place.
fn full_name(place: &Place) -> String {
    format!("{}{}", place.absolute(), place.host_suffix())
}

impl Drill<'_> {
    fn test_file(&mut self, file: &Place) -> Result<(), Failure> {
        let name = file.to_string();
        let content = CheckedBackup::read(file.find_and_open()?, &name, KeyLocation::InStore)?
            .into_store_content(&name)?;
        if self.running.as_ref().is_some_and(|running| running.id != content.cluster) {
            return Err(other_cluster_error(file));
        }
        self.compare_backup(file, content)
    }

    /// Tests both the backups and the archive, since users may rely on either. No failure hides another.
    fn test_place(&mut self, place: &Place) -> Result<(), Failure> {
        let running = self.running.as_ref().map(|running| running.id);
        let mut contents = Survey::of(place.clone())?.choose_for_drill(running)?;
        let is_current = match (&self.running, &contents.archive) {
            (Some(running), Some(Ok(archive))) => {
                lag::require_current(archive, running, self.begun)
            }
            _ => Ok(()),
        };
        let results =
            [self.test_newest_backup(&contents), self.test_archive(&mut contents), is_current];
        let failures = results.into_iter().filter_map(Result::err).map(without_unchanged_note);
        let both = |first: Failure, next| Failure::new(first.code(), format!("{first}; {next}"));
        failures.reduce(both).map_or(Ok(()), Err)?;
        self.lines.extend(contents.newest().map(|newest| format!("newest state: {newest}")));
        Ok(())
    }

    fn test_newest_backup(&mut self, contents: &Contents) -> Result<(), Failure> {
        let Some((latest, _)) = contents.files.backups.first() else { return Ok(()) };
        // Fail, because rotation would keep this backup until that date, instead of a newer one.
        if latest.is_dated_in_future() {
            return Err(data_error(format!(
                "{} is dated in the future. Correct the clocks of the hosts, or delete that file",
                contents.files.place.join(&latest.name())
            )));
        }
        let readable = contents.backup.as_ref();
        contents.unreadable_after(readable.map(|it| it.name.wall())).map_or(Ok(()), Err)?;
        let backup = readable.expect("otherwise one is unreadable");
        self.compare_backup(&backup.file, backup.load(KeyLocation::InStore)?)?;
        let age = Timestamp::now().duration_since(latest.time);
        if age > STALE_BACKUP_AGE && contents.archive.is_none() {
            let days = age.as_hours() / 24;
            self.lines.push(format!("warning: the last backup was taken {days} days ago"));
        }
        Ok(())
    }

    fn compare_backup(&mut self, file: &Place, mut content: Content) -> Result<(), Failure> {
        if let Some(partial) = &content.partial {
            return Err(data_error(format!("{file} is only {partial}")));
        }
        let (index, recorded) = (content.meta.position.index, scheduled::recorded_digest(file)?);
        if recorded.is_some_and(|it| (it.index, it.digest) != (index.0, content.deep_digest())) {
            return Err(data_error(format!(
                "{file} has other data than the cluster had at entry {index}"
            )));
        }
        self.lines.extend([
            format!("restored {file}: {}", content.describe()),
            format!("reached {}", time_with_local_zone(Cursor::after(&content.meta).wall())),
            describe_comparison(recorded.map(|_| index)),
        ]);
        Ok(())
    }

    fn test_archive(&mut self, contents: &mut Contents) -> Result<(), Failure> {
        let Some((opened, directory)) =
            contents.archive.as_mut().zip(contents.files.archive.as_ref())
        else {
            return Ok(());
        };
        let result = opened.as_mut().map_err(|it| it.clone()).and_then(|it| self.replay(it));
        if result.as_ref().is_err_and(|failure| failure.code() == exit::DATA) {
            let archive = opened.as_ref().ok();
            let file = archive.and_then(|it| it.damaged.last().copied());
            if file.is_some() || archive.is_none_or(|it| it.last_restorable() < Some(it.end)) {
                self.note_damage(directory, file);
            }
        }
        result
    }

    fn replay(&mut self, archive: &mut Archive) -> Result<(), Failure> {
        let (state, compared) = archive.replay_and_compare()?;
        let (name, described) = (&archive.place, state.content.describe());
        let loaded = write_and_load(state.content)?.describe();
        if loaded != described {
            return Err(data_error(format!(
                "{name} gives {described}, but its snapshot loads as {loaded}"
            )));
        }
        self.lines.extend([
            format!("restored {name}: {described}"),
            format!("reached {}", time_with_local_zone(state.moment)),
            describe_comparison(compared),
        ]);
        Ok(())
    }

    /// Reports damage to the archiver, so that it takes a full backup.
    fn note_damage(&mut self, archive: &Place, file: Option<Piece>) {
        let report = Report { id: rand::random(), file };
        if let Some(marker) = report.marker() {
            // Ignore errors: a drill needs no write permission, since the nodes also forward the
            // report.
            let _ =
                archive.join(&marker).write(b"A restore drill found this file to be damaged.\n");
        }
        let file = file.as_ref().map(Piece::name);
        self.damage = Some(Damage { id: report.id, archive: full_name(archive), file });
    }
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
    CheckedBackup::read(file, name, KeyLocation::InFile)?.into_store_content(name)
}

fn describe_comparison(compared: Option<LogIndex>) -> String {
    match compared {
        Some(index) => {
            format!("the data match the digest that the cluster recorded at entry {index}")
        }
        None => "replayed, but could not compare: no digest was recorded for these entries".into(),
    }
}
