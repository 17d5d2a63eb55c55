//! The reports that archivers and restore drills send to every member, and the file in which a node
//! keeps the last one.

use std::fs;
use std::io::{self, ErrorKind, Write};
use std::path::Path;

use messages::Level;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use servers::storage;

/// The kind of warning for a cluster whose archivers have stopped reporting.
pub const SILENT: &str = "archive-silent";

/// The kind of warning for an archiver that reports a problem.
pub const FAILING: &str = "archive-failing";

/// The file of the last report, in the data directory.
pub const FILE: &str = "last-archive.json";

/// What an archiver says of its archive. Times are microseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveStatus {
    /// The archived cluster's id.
    pub cluster: String,
    /// Where the archive is, with the host if it is a directory.
    pub place: String,
    /// Every moment from the first time to the second can be restored. `None` while the newest
    /// writes cannot.
    pub restorable_us: Option<[u64; 2]>,
    /// Why the archiver cannot do its work.
    pub problem: Option<String>,
    /// The last attempt to delete old files has failed.
    pub cannot_delete: bool,
    /// The highest level whose entries the archiver can read. A report that 0.5.0 has stored
    /// lacks it.
    #[serde(default)]
    pub supported_level: u64,
    /// The IDs of the [`Damage`] reports that the range takes into account.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub known_damage: Vec<u32>,
}

impl ArchiveStatus {
    /// Maximum size in JSON, in bytes.
    pub const MAX_SIZE: usize = 16 << 10;

    /// Returns whether the archiver could not follow a cluster that this program has upgraded.
    pub fn is_outdated(&self) -> bool {
        self.supported_level < Level::NEWEST.0
    }

    /// Reads the report that a data directory keeps.
    pub fn stored_in(data: &Path) -> Option<ArchiveStatus> {
        read_json(data, FILE)
    }

    /// Makes the node of a data directory expect an archiver for a place.
    pub fn expect_in(data: &Path, place: &str) -> io::Result<()> {
        let report = ArchiveStatus {
            place: place.to_owned(),
            supported_level: Level::NEWEST.0,
            ..ArchiveStatus::default()
        };
        save_json(data, FILE, Some(&report))
    }
}

pub(crate) fn read_json<T: DeserializeOwned>(data: &Path, name: &str) -> Option<T> {
    serde_json::from_slice(&fs::read(data.join(name)).ok()?).ok()
}

/// Replaces a file in the data directory durably, or removes it if there is no content.
pub(crate) fn save_json(
    data: &Path,
    name: &str,
    content: Option<&impl Serialize>,
) -> io::Result<()> {
    if let Some(content) = content {
        let new = data.join(format!("{name}.unfinished"));
        let mut file = storage::private_file().create(true).truncate(true).open(&new)?;
        file.write_all(&serde_json::to_vec(content)?)?;
        file.sync_all()?;
        fs::rename(new, data.join(name))?;
    } else if let Err(error) = fs::remove_file(data.join(name)) {
        return if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) };
    }
    storage::sync_directory(data)
}

/// What `raft restore --drill` says when it ends.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrillReport {
    /// The ID of the cluster that is told.
    pub cluster: String,
    /// The place or file that was restored, as the user has named it.
    pub drilled: String,
    /// Its absolute path, with the host if it is local. A result that 0.5.0 has stored lacks it.
    pub place: Option<String>,
    /// Likewise the place that contains it, if it is one archive or one scheduled backup.
    pub parent: Option<String>,
    /// Why the drill has failed, if it has.
    pub failure: Option<String>,
    /// The damage that it has found in an archive.
    pub damage: Option<Damage>,
}

/// Damage in an archive. Nodes pass it on in their reply to an archiver's report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Damage {
    /// A random number, so that an archiver acts on each report once.
    pub id: u32,
    /// The archive, named as in [`ArchiveStatus::place`].
    pub archive: String,
    /// The name of the damaged file. `None` if files are missing.
    pub file: Option<String>,
}
