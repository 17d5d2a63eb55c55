//! Opens what `raft restore` and `raft import` are given.

use std::path::Path;

use console::exit::{self, Failure};
use moving::files::Files;

use super::content::{Checked, Content, Keys, spool, unchanged};
use crate::commands::archive::Archive;
use crate::options::Until;

/// What a path holds.
pub enum Source {
    /// A verified backup or a replayed archive, with its name for people.
    Raft(Box<Content>, String),
    /// The files of Redis or Valkey, which are not read yet.
    Redis(Files),
}

/// Opens a path. The keys of an archive are always in the store.
pub fn open(path: &Path, until: Option<Until>, keys: Keys) -> Result<Source, Failure> {
    if let Some(archive) = Archive::find(path).map_err(unchanged)? {
        let (content, name) = archive.replay(until).map_err(unchanged)?;
        return Ok(Source::Raft(content.into(), name));
    }
    if until.is_some() {
        let text = format!("--until needs an archive, and {} holds none", path.display());
        return Err(unchanged(Failure::new(exit::USAGE, text)));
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
    Ok(Source::Raft(checked.of_store(&name)?.into(), name))
}
