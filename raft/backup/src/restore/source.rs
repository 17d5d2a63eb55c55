//! Opens the source of `raft restore` and `raft import`.

use std::path::Path;

use console::exit::{self, Failure};
use console::progress::Progress;
use messages::{ClusterId, Level, LogIndex, LogPosition, LogTime, SnapshotMeta, Term};
use migration::files::{AllowedDrops, Files, Users};
use servers::group::apply::sessions::Sessions;

use super::state::{State, now};
use super::survey::Survey;
use super::{data_directory, recovery};
use crate::formats::content::{CheckedBackup, Content, KeyLocation};
use crate::formats::partial_copy::PartialCopy;
use crate::output::{count_with_noun, with_unchanged_note};
use crate::selection::keys::Selection;
use crate::selection::until::Until;
use crate::storage::place::Place;
use crate::storage::temporary::spool;

/// An opened source of data.
pub enum DataSource {
    /// A backup, an archive or a data directory of this program.
    Raft(Box<State>),
    /// The files of Redis or Valkey, which are not read yet.
    Redis(Files),
}

/// Opens the source at `path`. If a log is replayed, the keys are always loaded into the store,
/// regardless of `keys`.
pub fn open(path: &Path, until: Option<Until>, keys: KeyLocation) -> Result<DataSource, Failure> {
    if let Some(survey) = Survey::find(path).map_err(with_unchanged_note)? {
        return Ok(DataSource::Raft(
            state_from_place(&survey, until, keys).map_err(with_unchanged_note)?.into(),
        ));
    }
    if data_directory::is_data_directory(path) {
        return Ok(DataSource::Raft(recovery::read(path, until)?.into()));
    }
    if until.is_some() {
        let text = format!(
            "--until needs an archive or a data directory, and {} is neither",
            path.display()
        );
        return Err(with_unchanged_note(Failure::new(exit::USAGE, text)));
    }
    if Place::from_remote_backup_path(path).is_some() {
        let (checked, name) = CheckedBackup::open(path, keys)?;
        return Ok(DataSource::Raft(
            State::new(checked.into_store_content(&name)?, name, Vec::new()).into(),
        ));
    }
    let files = Files::open(path).map_err(with_unchanged_note)?;
    if files.is_of_redis() {
        return Ok(DataSource::Redis(files));
    }
    let name = files.name().to_owned();
    let checked = match files.into_stream() {
        Some(stream) => CheckedBackup::read(spool(stream, &name)?, &name, keys)?,
        None => CheckedBackup::open(path, keys)?.0,
    };
    Ok(DataSource::Raft(State::new(checked.into_store_content(&name)?, name, Vec::new()).into()))
}

/// Returns the state at a moment, or else the newest one.
fn state_from_place(
    survey: &Survey,
    until: Option<Until>,
    keys: KeyLocation,
) -> Result<State, Failure> {
    if until.is_some() {
        return survey.archive("--until")?.replay(until);
    }
    let (contents, warnings) = survey.choose()?;
    let mut state = contents.restore(keys)?;
    state.notes.extend(warnings);
    Ok(state)
}

/// Reads the users that accompany Redis files. Fails if `--users` or `--drop` is given for a
/// backup.
pub fn users_of(
    source: &DataSource,
    file: Option<&Path>,
    drops: &AllowedDrops,
) -> Result<Option<Users>, Failure> {
    match source {
        DataSource::Redis(files) => files.users(file, drops).map_err(with_unchanged_note),
        DataSource::Raft(..) if file.is_none() && drops.kinds.is_empty() => Ok(None),
        DataSource::Raft(state) => {
            let name = &state.name;
            let text = format!("--users and --drop apply only to Redis files; {name} is a backup");
            Err(with_unchanged_note(Failure::new(exit::USAGE, text)))
        }
    }
}

/// Loads the source, keeping only the selected keys. Returns the state and its description.
pub fn select(
    source: DataSource,
    users: Option<Users>,
    drops: &AllowedDrops,
    keys: Option<Selection>,
) -> anyhow::Result<(State, String)> {
    match source {
        DataSource::Redis(files) => state_from_redis(files, users, drops, keys).map_err(|error| {
            error.downcast().map_or_else(|it| it, |it| with_unchanged_note(it).into())
        }),
        DataSource::Raft(mut state) => {
            let partial = state.content.partial.as_ref();
            state.notes.extend(partial.map(|partial| format!("{} is {partial}", state.name)));
            if let Some(selection) = keys {
                state.content.keep_only(selection);
                state.notes.extend(selection.note());
            }
            let described = state.content.describe();
            Ok((*state, described))
        }
    }
}

fn state_from_redis(
    files: Files,
    users: Option<Users>,
    drops: &AllowedDrops,
    keys: Option<Selection>,
) -> anyhow::Result<(State, String)> {
    let (position, now) =
        (LogPosition { term: Term(1), index: LogIndex(1) }, now().as_micros() as u64);
    let (name, gauge, mut progress) =
        (files.name().to_owned(), files.progress(), Progress::default());
    progress.begin(&format!("reading {name}"));
    let mut show = || progress.show(|| format!("reading {name}: {gauge}"));
    let omitted = keys.and_then(Selection::note).filter(|_| users.is_some());
    let users = users.filter(|_| omitted.is_none());
    let (mut store, summary) =
        files.build_store(drops, users.as_ref(), (position.index, now), &mut show)?;
    let all = store.len();
    store.remove_expired();
    let expired = all - store.len();
    if let Some(selection) = keys {
        store.retain(&|database, key| selection.contains(database, key));
    }
    let mut described = count_with_noun(store.len(), "key");
    if expired > 0 {
        described += &format!("; {expired} more had expired");
    }
    described += &match (&users, omitted) {
        (Some(users), _) => {
            format!("\n{} of {}", count_with_noun(users.requests.len(), "user"), users.name)
        }
        (None, Some(note)) => format!("\n{note}"),
        (None, None) => {
            "\nno users: Redis stores users and passwords in separate files; see --users".to_owned()
        }
    };
    described.extend(users.iter().flat_map(|users| &users.notes).map(|note| format!("\n{note}")));
    let (time, level, membership) = (LogTime(now), Level::NEWEST, Default::default());
    let meta = SnapshotMeta {
        position,
        time,
        membership,
        level,
        wall: now,
        fences: Vec::new(),
        roles: Default::default(),
    };
    let replicated = (store, Sessions::default());
    let mut content = Content::complete(ClusterId(0), meta, replicated, &name, None)?;
    content.partial = keys.map(|selection| PartialCopy::of(selection, None));
    Ok((
        State::new(content, name, Vec::new()),
        format!("{described}\n{summary}").trim_end().to_owned(),
    ))
}
