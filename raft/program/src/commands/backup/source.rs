//! Opens what `raft restore` and `raft import` are given.

use std::path::Path;

use console::exit::{self, Failure};
use migration::files::Files;
use states::WallTime;

use super::content::{Checked, Content, Keys, spool, unchanged};
use crate::commands::archive::place::Place;
use crate::commands::archive::{Archive, Cursor};
use crate::commands::{inspect, recover};
use crate::options::Until;

/// What a path holds.
pub enum Source {
    Raft(Box<State>),
    /// The files of Redis or Valkey, which are not read yet.
    Redis(Files),
}

/// A verified backup, or the replayed log of an archive or a stopped node.
pub struct State {
    pub content: Content,
    /// Its name for people.
    pub name: String,
    /// The time at which the cluster had it.
    pub moment: WallTime,
    /// Lines for people about how it was chosen.
    pub notes: Vec<String>,
}

impl State {
    /// The moment is that of the last entry.
    pub fn new(content: Content, name: String, notes: Vec<String>) -> State {
        State { moment: Cursor::after(&content.meta).wall(), content, name, notes }
    }
}

/// Opens a path. The keys of a log are always in the store.
pub fn open(path: &Path, until: Option<Until>, keys: Keys) -> Result<Source, Failure> {
    if let Some(archive) = Archive::find(path).map_err(unchanged)? {
        return Ok(Source::Raft(archive.replay(until).map_err(unchanged)?.into()));
    }
    if inspect::is_data_directory(path) {
        return Ok(Source::Raft(recover::read(path, until)?.into()));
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
