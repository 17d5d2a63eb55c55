//! Records whose state machine a data directory holds. An application that uses the builder has an
//! empty marker file with its name. The directories of the store and of `Node::start` have none, as
//! in released versions.

use std::fmt;
use std::path::Path;

use crate::storage::identity::has_hashed_ids;
use crate::storage::{DirectoryDisk, Disk, Identity, OpenError, Superblock, WalError};

const PREFIX: &str = "raft-application-";

/// The owner of a data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Application {
    /// The key-value store.
    Store,
    /// An application that uses `Node::start`.
    Unnamed,
    /// An application that uses the builder.
    Named(String),
}

impl Application {
    /// Returns the name that was given to the builder.
    pub fn name(&self) -> Option<&str> {
        match self {
            Application::Named(name) => Some(name),
            Application::Store | Application::Unnamed => None,
        }
    }

    /// Returns why this application must not use a directory of `found`. A node that `migrates` from
    /// `Node::start` takes an unnamed one, if its ids are the expected ones.
    pub fn refusal(&self, found: &Application, migrates: bool) -> Option<String> {
        let advice = match (self, found) {
            _ if self == found => return None,
            (Application::Named(_), Application::Unnamed) if migrates => return None,
            (Application::Named(_), Application::Unnamed) => {
                "If that is this application, use Node::builder_of_bytes, with migrate_from or recover"
            }
            _ => "Use another directory",
        };
        Some(format!("belongs to {found}, not to {self}. Nothing was changed. {advice}"))
    }

    /// Infers the owner of a directory without a marker file. Besides `Node::start`, only `raft
    /// run` hashes its ids, and it names its nodes by their ports.
    fn without_file(identity: &Identity) -> Application {
        match has_hashed_ids(identity) && identity.name().parse::<u16>().is_err() {
            true => Application::Unnamed,
            false => Application::Store,
        }
    }
}

impl fmt::Display for Application {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Application::Store => f.write_str("the key-value store"),
            Application::Unnamed => f.write_str("an application that uses Node::start"),
            Application::Named(name) => write!(f, "the application {name:?}"),
        }
    }
}

/// Returns the owner of a directory; `None` if it has neither a name nor a readable identity.
///
/// # Errors
/// If the disk fails.
pub fn of(disk: &impl Disk) -> Result<Option<Application>, OpenError> {
    let files = disk.list().map_err(|error| WalError::new(disk.describe(""), "list", error))?;
    if let Some(name) = files.iter().find_map(|file| application_from_file_name(file)) {
        return Ok(Some(Application::Named(name.to_owned())));
    }
    match Superblock::read(disk) {
        Ok(superblock) => Ok(Some(Application::without_file(&superblock.identity))),
        Err(OpenError::Empty { .. } | OpenError::Damaged(_)) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Like [`of`], before a directory is opened for writing, which removes unfinished files. Errors are
/// left to that step.
pub fn at(path: &Path) -> Option<Application> {
    of(&DirectoryDisk::open_read_only(path).ok()?).ok()?
}

/// Durably names the application of a directory. A new one must be named before it has an identity.
///
/// # Errors
/// If the disk fails.
pub fn mark(disk: &mut impl Disk, name: &str) -> Result<(), OpenError> {
    let file = format!("{PREFIX}{name}");
    let marked = disk.list().and_then(|files| {
        if !files.contains(&file) {
            disk.create(&file, 0)?;
        }
        disk.sync_dir()
    });
    Ok(marked.map_err(|error| WalError::new(disk.describe(&file), "create", error))?)
}

/// Returns the application name in the name of a marker file, or `None` for any other file.
pub(crate) fn application_from_file_name(file: &str) -> Option<&str> {
    file.strip_prefix(PREFIX)
}
