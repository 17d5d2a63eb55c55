//! Persists the ACL users of a witness. A data node recovers its users from its log after a
//! restart. A witness learns them only by asking the leader, so it stores each answer before it
//! acts on it.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use messages::ClusterId;
use servers::os::pool::Pool;
use servers::storage;
use store::users::mirror::UserMirror;

/// The name of the file. It holds a checksum of the rest, the cluster's id, and the leader's
/// answer. Both numbers are little-endian.
const FILE_NAME: &str = "witness-users";
/// The temporary name of the file while it is written. Opening a data directory removes files with
/// this suffix.
const TEMPORARY_FILE_NAME: &str = "witness-users.unfinished";

/// Maximum time that a login waits for the file to be written.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// Keeps the witness's file of users in sync with the leader's answers.
pub struct StoredUsers {
    directory: PathBuf,
    cluster: ClusterId,
    newest: Mutex<LatestAnswer>,
    /// Held while the file is written.
    writing: Mutex<()>,
}

#[derive(Default)]
struct LatestAnswer {
    version: u64,
    /// The answer with that version, until it is on disk.
    unsaved: Option<Bytes>,
    has_warned: bool,
}

impl StoredUsers {
    /// Loads the users stored for this cluster into `mirror`. If the file is unreadable, only the
    /// cluster's secret allows a login until a leader has answered.
    pub fn load(directory: &Path, cluster: ClusterId, mirror: &UserMirror) -> Arc<StoredUsers> {
        let path = directory.join(FILE_NAME);
        let is_readable = match fs::read(&path) {
            Ok(bytes) => {
                decode(&bytes).is_some_and(|(owner, users)| owner != cluster || mirror.learn(users))
            }
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        };
        if !is_readable {
            log::warn!("{} is damaged: no user can log in until a leader answers", path.display());
            mirror.presume_locked();
        }
        let (directory, newest, writing) =
            (directory.to_owned(), Mutex::default(), Mutex::default());
        Arc::new(StoredUsers { directory, cluster, newest, writing })
    }

    /// Stores the leader's answer to [`UserMirror::users_query`] if it has newer users, or else
    /// retries an answer that could not be stored.
    pub async fn save(self: &Arc<Self>, answer: &Bytes, pool: &Pool) {
        let version = UserMirror::version_in(answer);
        let is_due = self.with_newest(|newest| {
            if version > newest.version {
                (newest.version, newest.unsaved) = (version, Some(answer.clone()));
            }
            newest.unsaved.is_some()
        });
        if is_due {
            let stored = Arc::clone(self);
            let writing = pool.run(move || stored.write_newest());
            drop(tokio::time::timeout(WRITE_TIMEOUT, writing).await);
        }
    }

    fn write_newest(&self) {
        // While the disk hangs, further attempts must not pile up. The next answer retries.
        let Ok(_writing) = self.writing.try_lock() else { return };
        let (version, unsaved) = self.with_newest(|it| (it.version, it.unsaved.clone()));
        let Some(answer) = unsaved else { return };
        let written = self.write(&answer);
        if written.is_err() {
            drop(self.invalidate()); // the first error is the one to report
        }
        self.with_newest(|newest| match written {
            Ok(()) => {
                newest.unsaved.take_if(|_| newest.version == version);
                newest.has_warned = false;
            }
            Err(error) if !std::mem::replace(&mut newest.has_warned, true) => log::warn!(
                "cannot write {}: {error}. After a restart, no user could log in at this witness \
                 until a leader answers",
                self.directory.join(FILE_NAME).display()
            ),
            Err(_) => {}
        });
    }

    fn write(&self, answer: &[u8]) -> io::Result<()> {
        let unfinished = self.directory.join(TEMPORARY_FILE_NAME);
        let content = [&self.cluster.0.to_le_bytes(), answer].concat();
        let mut file = storage::private_file().create(true).truncate(true).open(&unfinished)?;
        file.write_all(&[&crc32c::crc32c(&content).to_le_bytes(), &content[..]].concat())?;
        file.sync_all()?;
        fs::rename(&unfinished, self.directory.join(FILE_NAME))?;
        storage::sync_directory(&self.directory)
    }

    /// Empties the file, so that a restart does not bring revoked passwords back. That needs no free
    /// space, and an empty file counts as damaged.
    fn invalidate(&self) -> io::Result<()> {
        let path = self.directory.join(FILE_NAME);
        storage::private_file().create(true).truncate(true).open(path)?.sync_all()
    }

    fn with_newest<T>(&self, act: impl FnOnce(&mut LatestAnswer) -> T) -> T {
        act(&mut self.newest.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// Parses the file into its cluster id and the leader's answer. Returns `None` if it is damaged.
fn decode(bytes: &[u8]) -> Option<(ClusterId, &[u8])> {
    let (checksum, content) = bytes.split_first_chunk()?;
    let (cluster, answer) = content.split_first_chunk()?;
    let is_intact = u32::from_le_bytes(*checksum) == crc32c::crc32c(content);
    is_intact.then_some((ClusterId(u64::from_le_bytes(*cluster)), answer))
}
