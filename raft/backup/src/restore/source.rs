//! Opens what `raft restore` and `raft import` are given.

use std::path::Path;

use console::exit::{self, Failure};
use console::progress::Progress;
use messages::{ClusterId, Level, LogIndex, LogPosition, LogTime, SnapshotMeta, Term};
use migration::files::{Drops, Files, Users};
use servers::group::apply::sessions::Sessions;

use super::state::{State, now};
use super::survey::Survey;
use super::{data_directory, recovery};
use crate::formats::content::{Checked, Content, Keys};
use crate::output::{counted, unchanged};
use crate::selection::keys::Selection;
use crate::selection::until::Until;
use crate::storage::place::Place;
use crate::storage::temporary::spool;

/// What a path holds.
pub enum Source {
    /// A backup, an archive or a data directory of this program.
    Raft(Box<State>),
    /// The files of Redis or Valkey, which are not read yet.
    Redis(Files),
}

/// Opens a path. The keys of a log are always in the store.
pub fn open(path: &Path, until: Option<Until>, keys: Keys) -> Result<Source, Failure> {
    if let Some(survey) = Survey::find(path).map_err(unchanged)? {
        return Ok(Source::Raft(of_place(&survey, until, keys).map_err(unchanged)?.into()));
    }
    if data_directory::is_data_directory(path) {
        return Ok(Source::Raft(recovery::read(path, until)?.into()));
    }
    if until.is_some() {
        let text = format!(
            "--until needs an archive or a data directory, and {} is neither",
            path.display()
        );
        return Err(unchanged(Failure::new(exit::USAGE, text)));
    }
    if Place::of_remote_backup(path).is_some() {
        let (checked, name) = Checked::open(path, keys)?;
        return Ok(Source::Raft(State::new(checked.of_store(&name)?, name, Vec::new()).into()));
    }
    let files = Files::open(path).map_err(unchanged)?;
    if files.is_of_redis() {
        return Ok(Source::Redis(files));
    }
    let name = files.name().to_owned();
    let checked = match files.into_stream() {
        Some(stream) => Checked::read(spool(stream, &name)?, &name, keys)?,
        None => Checked::open(path, keys)?.0,
    };
    Ok(Source::Raft(State::new(checked.of_store(&name)?, name, Vec::new()).into()))
}

/// Returns the state at a moment, or else the newest one.
fn of_place(survey: &Survey, until: Option<Until>, keys: Keys) -> Result<State, Failure> {
    if until.is_some() {
        return survey.archive("--until")?.replay(until);
    }
    let (contents, warnings) = survey.choose()?;
    let mut state = contents.restore(keys)?;
    state.notes.extend(warnings);
    Ok(state)
}

/// Reads the users that go with the files of a Redis. Fails if a backup has the options for those.
pub fn users_of(
    source: &Source,
    file: Option<&Path>,
    drops: &Drops,
) -> Result<Option<Users>, Failure> {
    match source {
        Source::Redis(files) => files.users(file, drops).map_err(unchanged),
        Source::Raft(..) if file.is_none() && drops.kinds.is_empty() => Ok(None),
        Source::Raft(state) => {
            let name = &state.name;
            let text = format!("--users and --drop apply only to Redis files; {name} is a backup");
            Err(unchanged(Failure::new(exit::USAGE, text)))
        }
    }
}

/// Returns the state with what is selected, and its description.
pub fn select(
    source: Source,
    users: Option<Users>,
    drops: &Drops,
    keys: Option<Selection>,
) -> anyhow::Result<(State, String)> {
    match source {
        Source::Redis(files) => of_redis(files, users, drops, keys)
            .map_err(|error| error.downcast().map_or_else(|it| it, |it| unchanged(it).into())),
        Source::Raft(mut state) => {
            if let Some(selection) = keys {
                state.content.keep_only(selection);
                state.notes.extend(selection.note());
            }
            let described = state.content.describe();
            Ok((*state, described))
        }
    }
}

fn of_redis(
    files: Files,
    users: Option<Users>,
    drops: &Drops,
    keys: Option<Selection>,
) -> anyhow::Result<(State, String)> {
    let (position, now) =
        (LogPosition { term: Term(1), index: LogIndex(1) }, now().as_micros() as u64);
    let (name, gauge, mut progress) = (files.name().to_owned(), files.gauge(), Progress::default());
    progress.begin(&format!("reading {name}"));
    let mut show = || progress.show(|| format!("reading {name}: {gauge}"));
    let omitted = keys.and_then(Selection::note).filter(|_| users.is_some());
    let users = users.filter(|_| omitted.is_none());
    let (mut store, summary) =
        files.fill(drops, users.as_ref(), (position.index, now), &mut show)?;
    let all = store.len();
    store.remove_expired();
    let expired = all - store.len();
    if let Some(selection) = keys {
        store.retain(&|database, key| selection.contains(database, key));
    }
    let mut described = counted(store.len(), "key");
    if expired > 0 {
        described += &format!("; {expired} more had expired");
    }
    described += &match (&users, omitted) {
        (Some(users), _) => {
            format!("\n{} of {}", counted(users.requests.len(), "user"), users.name)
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
    let content = Content::complete(ClusterId(0), meta, (store, Sessions::default()), &name, None)?;
    Ok((
        State::new(content, name, Vec::new()),
        format!("{described}\n{summary}").trim_end().to_owned(),
    ))
}
