//! Writes a full backup to a file or to standard output. Must never overwrite anything, and never
//! leave a file that it has not read back completely.

use std::io::{BufWriter, Write};
use std::path::Path;
use std::str::FromStr;

use admin::backup_file::Target;
use client::cluster::Cluster;
use console::exit::Failure;
use console::progress::Progress;
use console::units;
use servers::storage::backup;
use store::{dump, export};

use super::download::{self, Request};
use super::rdb;
use crate::formats::content::{CheckedBackup, Content, KeyLocation};
use crate::ownership;
use crate::selection::keys::Selection;
use crate::storage::temporary::temporary;

/// The file format of a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// A snapshot, as nodes write it.
    Raft,
    /// Redis commands.
    Redis,
    /// An RDB file, the snapshot format of Redis.
    Rdb,
}

impl FromStr for Format {
    type Err = String;

    fn from_str(text: &str) -> Result<Format, String> {
        match &*text.to_lowercase() {
            "raft" => Ok(Format::Raft),
            "redis" => Ok(Format::Redis),
            "rdb" => Ok(Format::Rdb),
            _ => Err("expected raft, rdb or redis".to_owned()),
        }
    }
}

/// What a backup file contains, and how it is checked.
pub struct Settings<'a> {
    /// The format of the file.
    pub format: Format,
    /// The keys to include, or `None` for all.
    pub keys: Option<Selection<'a>>,
    /// Accepts what the node has applied, without asking a leader whether that is current.
    pub allow_stale: bool,
    /// Compares the backup with the digests of the other nodes.
    pub compare: bool,
    /// For an RDB file: the server that must be able to load it.
    pub target: Option<export::Target>,
    /// For an RDB file: omits data that the target server does not support, instead of failing.
    pub drop_unsupported: bool,
    /// For an RDB file: a further file, to which the users are written.
    pub users: Option<&'a Path>,
}

/// Writes a backup to a new file, or to standard output if `file` is `None`. Returns the lines of a
/// report for the user.
pub fn take(
    cluster: &mut Cluster,
    file: Option<&Path>,
    settings: &Settings,
) -> Result<Vec<String>, Failure> {
    let target = match file {
        Some(file) => Target::create(file)?,
        None => Target::piped(temporary()?)?,
    };
    let users = settings.users.map(Target::create).transpose()?;
    let is_unmodified = settings.keys.is_none() && settings.format == Format::Raft;
    let shown = file.map_or("standard output".into(), |file| file.display().to_string());
    let keys = if is_unmodified { KeyLocation::InFile } else { KeyLocation::InStore };
    if !is_unmodified {
        ownership::require_cluster(cluster, "a backup with --format, --keys or --db")?;
    }
    let (allows_stale, compares) = (settings.allow_stale, settings.compare);
    let request = Request { name: &shown, keys, room: None, allows_stale, compares };
    let fetched = download::fetch(cluster, &target, request)?;
    let (caveats, mut content) = (fetched.caveats(), fetched.content);
    if !is_unmodified {
        let mut of_store = content.into_store_content(&shown)?;
        if let Some(selection) = settings.keys {
            of_store.keep_only(selection);
        }
        if settings.format == Format::Rdb {
            rdb::check(&of_store.replicated.0, settings)?;
        }
        if let Some(users) = &users {
            rdb::write_users(&of_store.replicated.0, cluster.address(), settings, users)?;
        }
        write(&mut of_store, settings, &target)?;
        content = CheckedBackup::Store(of_store.into());
    }
    let size = target.finish()?;
    users.map(Target::finish).transpose()?;
    let size = units::rounded_size(size);
    let summary = format!("{shown}: {}, {size}", content.describe());
    // The note is about omitted ACL users, which only our own format can store.
    let note = settings.keys.filter(|_| settings.format == Format::Raft).and_then(Selection::note);
    Ok([summary].into_iter().chain(note).chain(caveats).collect())
}

/// Writes the content, after any selection of keys, in the requested format.
fn write(content: &mut Content, settings: &Settings, target: &Target) -> Result<(), Failure> {
    let (mut out, mut progress) = (BufWriter::new(target.file()), Progress::default());
    progress.begin("writing the backup");
    let (cluster, meta) = (content.cluster, content.meta.clone());
    let written = match settings.format {
        Format::Raft => backup::write(&mut out, cluster, &meta, content.backup_chunks()).map(drop),
        Format::Redis => dump::write(&content.replicated.0, &mut out).map(drop),
        Format::Rdb => {
            let mut parts =
                export::file(&mut content.replicated.0, settings.target.unwrap_or_default());
            parts.try_for_each(|part| out.write_all(&part))
        }
    };
    written.and_then(|()| out.flush()).map_err(|error| target.failed(&error))
}
