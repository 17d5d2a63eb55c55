//! The content of a backup. All of the store's passes through a store, so that nothing is made of a
//! file that a node could not read. Must never change the file.

use std::fs::File;
use std::path::Path;

use console::exit::{self, Failure};
use console::progress::Progress;
use console::units::rounded_size;
use messages::{ClusterId, LogPosition, SnapshotMeta};
use migration::files;
use servers::group::apply::sessions::Sessions;
use servers::group::snapshots::{Replicated, all_chunks, restore_by};
use servers::machine::{Chunks, StateMachine};
use servers::storage::OpenError;
use servers::storage::application::Application;
use servers::storage::backup::{self, LooseFile};
use store::Store;
use store::snapshot_scan::Passed;

use super::chunk_copy::Copying;
use crate::output::unchanged;
use crate::ownership;
use crate::selection::keys::Selection;
use crate::storage::place::Place;
use crate::storage::temporary::spool;

/// Where the keys of a backup are after it was read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Keys {
    /// They are loaded into the store.
    InStore,
    /// They are only checked, and read from the file again when they are needed.
    InFile,
}

/// The state that a backup holds.
pub struct Content {
    /// The cluster that the backup was made of.
    pub cluster: ClusterId,
    /// What the backup covers.
    pub meta: SnapshotMeta,
    /// The store and the clients' sessions.
    pub replicated: Replicated<Store>,
    /// The place to which that cluster was archived, if that is known.
    pub archive: Option<String>,
    /// The keys that the store lacks, and the file that has them.
    passed: Passed,
    file: Option<LooseFile>,
    /// That file, once chunks are made of it. It then stays open until the process exits.
    copied: Option<&'static LooseFile>,
}

/// A backup of which every byte was checked.
pub enum Checked {
    /// A backup of the key-value store.
    Store(Box<Content>),
    /// Only its checksums can be checked.
    Foreign(Application, ClusterId, SnapshotMeta),
}

impl Checked {
    /// Reads the backup that a command line names. Also returns its name for people.
    pub fn open(path: &Path, keys: Keys) -> Result<(Checked, String), Failure> {
        if let Some(remote) = Place::of_remote_backup(path) {
            let (file, name) = (remote.find_and_open().map_err(unchanged)?, remote.to_string());
            return Ok((Checked::read(file, &name, keys)?, name));
        }
        let (file, name) = files::open(path).map_err(unchanged)?;
        let file = if files::is_piped(path) { spool(file, &name)? } else { file };
        Ok((Checked::read(file, &name, keys)?, name))
    }

    /// Reads a backup and checks every byte of it. `name` is the file's name for people.
    pub fn read(file: File, name: &str, keys: Keys) -> Result<Checked, Failure> {
        let mut progress = Progress::default();
        progress.begin(&format!("checking {name}"));
        let show = |size| progress.show(|| format!("checking {name}: {}", rounded_size(size)));
        Checked::check(LooseFile::new(file, name.to_owned()), name, keys, show)
    }

    /// Like [`read`](Checked::read). `show` gets the number of bytes that are checked.
    pub fn check(
        mut file: LooseFile,
        name: &str,
        keys: Keys,
        show: impl FnMut(u64),
    ) -> Result<Checked, Failure> {
        let failed = |error| match error {
            OpenError::Damaged(damage) => unchanged(Failure::new(exit::DATA, damage.to_string())),
            other => other.into(),
        };
        let Some(application) = backup::take_label(&mut file).map_err(failed)? else {
            return Ok(Checked::Store(Content::check(file, name, keys, show)?.into()));
        };
        let mut reader = backup::read(&file).map_err(failed)?;
        reader.verify(show).map_err(failed)?;
        Ok(Checked::Foreign(
            Application::Named(application),
            reader.cluster(),
            reader.meta().clone(),
        ))
    }

    /// Returns the store's content. `name` is the file's name for people.
    pub fn of_store(self, name: &str) -> Result<Content, Failure> {
        match self {
            Checked::Store(content) => Ok(*content),
            Checked::Foreign(owner, ..) => {
                Err(ownership::refusal(name, &owner, "Call Builder::restore in that application"))
            }
        }
    }

    /// Returns the cluster that was backed up.
    pub fn cluster(&self) -> ClusterId {
        match self {
            Checked::Store(content) => content.cluster,
            Checked::Foreign(_, cluster, _) => *cluster,
        }
    }

    /// Returns what the backup covers.
    pub fn meta(&self) -> &SnapshotMeta {
        match self {
            Checked::Store(content) => &content.meta,
            Checked::Foreign(_, _, meta) => meta,
        }
    }

    /// Summarizes the backup for the user.
    pub fn describe(&self) -> String {
        match self {
            Checked::Store(content) => content.describe(),
            Checked::Foreign(owner, _, meta) => {
                format!("{owner} up to {}, level {}", meta.position, meta.level)
            }
        }
    }
}

impl Content {
    /// Takes a replayed state, unless an import was under way. `name` is its name for people, and
    /// `complete` the last entry before that import.
    pub fn complete(
        cluster: ClusterId,
        meta: SnapshotMeta,
        replicated: Replicated<Store>,
        name: &str,
        complete: Option<LogPosition>,
    ) -> Result<Content, Failure> {
        let Some(why) = half_loaded(&replicated.0) else {
            return Ok(Content::unchecked(cluster, meta, replicated));
        };
        let advice =
            complete.map(|last| format!("; --until {last} restores the state before that"));
        Err(Failure::new(
            exit::DATA,
            format!("{name} cannot be restored: {why}{}", advice.unwrap_or_default()),
        ))
    }

    /// Takes a state that has all its keys in the store. It may be half loaded, so its link must
    /// stay open.
    pub fn unchecked(
        cluster: ClusterId,
        meta: SnapshotMeta,
        replicated: Replicated<Store>,
    ) -> Content {
        let (archive, passed, file, copied) = Default::default();
        Content { cluster, meta, replicated, archive, passed, file, copied }
    }

    fn check(
        file: LooseFile,
        name: &str,
        keys: Keys,
        mut show: impl FnMut(u64),
    ) -> Result<Content, Failure> {
        let (mut passed, mut size) = (Passed::default(), 0);
        let mut replicated = (Store::new(), Sessions::default());
        let read = backup::read(&file).and_then(|mut reader| {
            restore_by(&mut reader, &mut replicated, |store, chunk| {
                size += chunk.len() as u64;
                show(size);
                if keys == Keys::InFile {
                    passed.restore(store, chunk)
                } else {
                    store.restore(chunk)
                }
            })?;
            Ok((reader.cluster(), reader.meta().clone()))
        });
        match read {
            Ok((cluster, meta)) => {
                if let Some(why) = half_loaded(&replicated.0) {
                    return Err(Failure::new(exit::DATA, format!("{name} is not a backup: {why}")));
                }
                let file = (keys == Keys::InFile).then_some(file);
                if file.is_some() {
                    passed.finish(&mut replicated.0);
                }
                Ok(Content { cluster, meta, replicated, archive: None, passed, file, copied: None })
            }
            Err(OpenError::Damaged(damage)) => {
                let text = match &backup::beginning(&file, 512).unwrap_or_default()[..] {
                    [b'R', b'S', b'N', b'P', ..] => damage.to_string(),
                    head => format!("{name} is not a backup: {}", files::other_kind(head)),
                };
                Err(Failure::new(exit::DATA, format!("{text}. Nothing was changed")))
            }
            Err(other) => Err(other.into()),
        }
    }

    /// Returns the chunks of a snapshot of all of it.
    pub fn chunks(&mut self) -> Box<dyn Chunks> {
        let held = all_chunks(&mut self.replicated);
        if let Some(file) = self.file.take() {
            self.copied = Some(Box::leak(Box::new(file)));
        }
        match self.copied {
            Some(file) => Box::new(Copying::new(held, file, &self.meta)),
            None => held,
        }
    }

    /// Keeps only what is selected. Sessions and the history of changes go, since what they remember
    /// may be about other keys. The keys must be in the store.
    pub fn keep_only(&mut self, selection: Selection) {
        let (store, sessions) = &mut self.replicated;
        store.retain(&|database, key| selection.contains(database, key));
        store.restart_feed(self.meta.wall / 1_000);
        *sessions = Sessions::default();
        if !selection.has_users {
            store.remove_users();
        }
    }

    /// Returns the digest that running nodes with this state report for a deep check.
    pub fn deep_digest(&mut self) -> u64 {
        deep_digest(&mut self.replicated, &self.passed)
    }

    /// Returns a description that is equal only for the same state of the same cluster.
    pub fn describe_fully(&self) -> String {
        let rest = self.replicated.1.digest() ^ self.meta.time.0;
        format!("{}-{rest:x} of cluster {:016x}", self.describe(), self.cluster.0)
    }

    /// Describes the content: number of keys, position, level and digest.
    pub fn describe(&self) -> String {
        let store = &self.replicated.0;
        let (count, position, level) =
            (store.len() + self.passed.keys, self.meta.position, self.meta.level);
        let plural = if count == 1 { "key" } else { "keys" };
        let digest = self.passed.digest(store);
        format!("{count} {plural} up to {position}, level {level}, digest {digest:016x}")
    }
}

/// Returns the deep digest of a state, together with the keys that its store has dropped.
pub fn deep_digest((store, sessions): &mut Replicated<Store>, passed: &Passed) -> u64 {
    sessions.digest_steps(false).fold(passed.deep_digest(store), u64::wrapping_add)
}

fn half_loaded(store: &Store) -> Option<String> {
    let link = store.link();
    link.is_partial.then(|| format!("the data of {} were only half loaded", link.source))
}
