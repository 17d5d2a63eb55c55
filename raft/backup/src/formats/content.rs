//! The content of a backup. A backup of the store is always read through a [`Store`], so that
//! nothing is made from a file that a node could not read. Must never change the file.

use std::fs::File;
use std::path::Path;

use console::exit::{self, Failure};
use console::progress::Progress;
use console::units::rounded_size;
use messages::{ClusterId, Level, LogPosition, SnapshotMeta};
use migration::files;
use servers::group::apply::sessions::Sessions;
use servers::group::snapshots::{ReplicatedState, all_chunks, restore_with};
use servers::machine::{Chunks, StateMachine};
use servers::storage::OpenError;
use servers::storage::application::Application;
use servers::storage::backup::{self, StandaloneFile};
use store::snapshot_scan::{SnapshotScan, is_key_chunk};
use store::users::Users;
use store::users::access_policy::AccessPolicy;
use store::{Store, export};

use super::chunk_copy::ChunkCopy;
use super::partial_copy::PartialCopy;
use crate::output::with_unchanged_note;
use crate::ownership;
use crate::selection::keys::Selection;
use crate::storage::place::Place;
use crate::storage::temporary::spool;

/// Where the keys of a backup are kept after it has been read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum KeyLocation {
    /// The keys are loaded into the store.
    InStore,
    /// The keys are only verified, and are read from the file again when they are needed.
    InFile,
}

/// The state that a backup holds.
pub struct Content {
    /// The cluster that the backup was made of.
    pub cluster: ClusterId,
    /// What the backup covers.
    pub meta: SnapshotMeta,
    /// The store and the clients' sessions.
    pub replicated: ReplicatedState<Store>,
    /// The place to which that cluster was archived, if that is known.
    pub archive: Option<String>,
    /// Set if only selected keys were kept.
    pub partial: Option<PartialCopy>,
    /// A summary of the keys that were left in `file` instead of being loaded into the store.
    passed: SnapshotScan,
    /// The file with those keys, and the metadata that it had when it was verified.
    file: Option<(StandaloneFile, SnapshotMeta)>,
    /// Replaces `file` once chunks are copied from it. It then stays open until the process exits.
    copied: Option<&'static (StandaloneFile, SnapshotMeta)>,
    /// The size of that file in bytes, if the keys are in one.
    pub(crate) file_size: Option<u64>,
}

/// What is done with a chunk of keys while a backup is read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum KeyHandling {
    Load,
    Scan,
    /// Only its checksum is verified.
    Skip,
}

/// A backup, every byte of which has been verified.
pub enum CheckedBackup {
    /// A backup of the key-value store.
    Store(Box<Content>),
    /// A backup of another application, of which only the checksums can be verified.
    Foreign(Application, ClusterId, SnapshotMeta),
}

impl CheckedBackup {
    /// Reads and verifies the backup at a path from the command line. Also returns its display
    /// name.
    pub fn open(path: &Path, keys: KeyLocation) -> Result<(CheckedBackup, String), Failure> {
        if let Some(remote) = Place::from_remote_backup_path(path) {
            let (file, name) =
                (remote.find_and_open().map_err(with_unchanged_note)?, remote.to_string());
            return Ok((CheckedBackup::read(file, &name, keys)?, name));
        }
        let (file, name) = files::open(path).map_err(with_unchanged_note)?;
        let file = if files::is_piped(path) { spool(file, &name)? } else { file };
        Ok((CheckedBackup::read(file, &name, keys)?, name))
    }

    /// Reads a backup and verifies every byte of it. `name` is the file's display name.
    pub fn read(file: File, name: &str, keys: KeyLocation) -> Result<CheckedBackup, Failure> {
        let mut progress = Progress::default();
        progress.begin(&format!("checking {name}"));
        let show = |size| progress.show(|| format!("checking {name}: {}", rounded_size(size)));
        CheckedBackup::check(StandaloneFile::new(file, name.to_owned()), name, keys, show)
    }

    /// Like [`read`](CheckedBackup::read), but reports the number of bytes verified so far to
    /// `show`.
    pub fn check(
        mut file: StandaloneFile,
        name: &str,
        keys: KeyLocation,
        show: impl FnMut(u64),
    ) -> Result<CheckedBackup, Failure> {
        let failed = |error| match error {
            OpenError::Damaged(damage) => {
                with_unchanged_note(Failure::new(exit::DATA, damage.to_string()))
            }
            other => other.into(),
        };
        let Some(application) = backup::take_label(&mut file).map_err(failed)? else {
            let keys = match keys {
                KeyLocation::InStore => KeyHandling::Load,
                KeyLocation::InFile => KeyHandling::Scan,
            };
            return Ok(CheckedBackup::Store(Content::check(file, name, keys, show)?.into()));
        };
        let mut reader = backup::read(&file).map_err(failed)?;
        reader.verify(show).map_err(failed)?;
        Ok(CheckedBackup::Foreign(
            Application::Named(application),
            reader.cluster(),
            reader.meta().clone(),
        ))
    }

    /// Returns the content, or fails if this is not a backup of the store. `name` is its display
    /// name.
    pub fn into_store_content(self, name: &str) -> Result<Content, Failure> {
        match self {
            CheckedBackup::Store(content) => Ok(*content),
            CheckedBackup::Foreign(owner, ..) => {
                Err(ownership::refusal(name, &owner, "Call Builder::restore in that application"))
            }
        }
    }

    /// Returns the cluster that was backed up.
    pub fn cluster(&self) -> ClusterId {
        match self {
            CheckedBackup::Store(content) => content.cluster,
            CheckedBackup::Foreign(_, cluster, _) => *cluster,
        }
    }

    /// Returns what the backup covers.
    pub fn meta(&self) -> &SnapshotMeta {
        match self {
            CheckedBackup::Store(content) => &content.meta,
            CheckedBackup::Foreign(_, _, meta) => meta,
        }
    }

    /// Summarizes the backup for the user.
    pub fn describe(&self) -> String {
        match self {
            CheckedBackup::Store(content) => content.describe(),
            CheckedBackup::Foreign(owner, _, meta) => {
                format!("{owner} up to {}, level {}", meta.position, meta.level)
            }
        }
    }
}

impl Content {
    /// Wraps a replayed state, or fails if an import was in progress. `name` is its display name,
    /// and `complete` is the last entry before that import.
    pub fn complete(
        cluster: ClusterId,
        meta: SnapshotMeta,
        replicated: ReplicatedState<Store>,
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

    /// Wraps a state whose keys are all in the store, without checking for an unfinished import.
    /// The data may be half loaded, so its link must stay open.
    pub fn unchecked(
        cluster: ClusterId,
        meta: SnapshotMeta,
        replicated: ReplicatedState<Store>,
    ) -> Content {
        let (archive, partial, passed, file, copied, file_size) = Default::default();
        Content { cluster, meta, replicated, archive, partial, passed, file, copied, file_size }
    }

    /// Opens a backup whose keys were verified before, to copy them. Its checksums show that it has
    /// not changed since. The number of keys and the digests of the result leave them out.
    pub(crate) fn reopen(file: File, name: &str) -> Result<Content, Failure> {
        Content::check(StandaloneFile::new(file, name.to_owned()), name, KeyHandling::Skip, drop)
    }

    fn check(
        file: StandaloneFile,
        name: &str,
        keys: KeyHandling,
        mut show: impl FnMut(u64),
    ) -> Result<Content, Failure> {
        let (mut passed, mut partial, mut size) = (SnapshotScan::default(), None, 0);
        let mut replicated = (Store::new(), Sessions::default());
        let read = backup::read(&file).and_then(|mut reader| {
            restore_with(&mut reader, &mut replicated, |store, chunk| {
                size += chunk.len() as u64;
                show(size);
                if let Some(mark) = PartialCopy::read(chunk) {
                    partial = Some(mark);
                    return Ok(());
                }
                match keys {
                    KeyHandling::Scan => passed.restore(store, chunk),
                    KeyHandling::Skip if is_key_chunk(chunk) => Ok(()),
                    KeyHandling::Load | KeyHandling::Skip => store.restore(chunk),
                }
            })?;
            Ok((reader.cluster(), reader.meta().clone(), reader.size()))
        });
        match read {
            Ok((cluster, meta, size)) => {
                if let Some(why) = half_loaded(&replicated.0) {
                    return Err(Failure::new(exit::DATA, format!("{name} is not a backup: {why}")));
                }
                let file = (keys != KeyHandling::Load).then(|| (file, meta.clone()));
                if file.is_some() {
                    passed.finish(&mut replicated.0);
                }
                Ok(Content {
                    partial,
                    passed,
                    file_size: file.is_some().then_some(size),
                    file,
                    ..Content::unchecked(cluster, meta, replicated)
                })
            }
            Err(OpenError::Damaged(damage)) => {
                let text = match &backup::beginning(&file, 512).unwrap_or_default()[..] {
                    [b'R', b'S', b'N', b'P', ..] => damage.to_string(),
                    head => format!(
                        "{name} is not a backup: {}",
                        files::describe_unsupported_file(head)
                    ),
                };
                Err(Failure::new(exit::DATA, format!("{text}. Nothing was changed")))
            }
            Err(other) => Err(other.into()),
        }
    }

    /// Returns the chunks of a snapshot of the whole content.
    pub fn chunks(&mut self) -> Box<dyn Chunks> {
        let held = all_chunks(&mut self.replicated);
        if let Some(file) = self.file.take() {
            self.copied = Some(Box::leak(Box::new(file)));
        }
        match self.copied {
            Some((file, meta)) => Box::new(ChunkCopy::new(held, file, meta)),
            None => held,
        }
    }

    /// Like [`chunks`](Content::chunks), for a backup file, which records if it is a partial copy.
    pub(crate) fn backup_chunks(&mut self) -> Box<dyn Chunks> {
        let chunks = self.chunks();
        match &self.partial {
            Some(partial) => partial.prepend_to(chunks),
            None => chunks,
        }
    }

    /// Replaces the users by those of a cluster at `level`. The content is raised to that level,
    /// since a lower one may not be able to express their rules.
    pub fn replace_users(&mut self, users: Users, level: Level) {
        let (store, sessions) = &mut self.replicated;
        // A session's stored reply names its owner by an ID, which may now stand for another user.
        let old = export::users(store);
        let mut owners = old.sorted().into_iter().filter_map(|user| old.named(&user.name));
        if owners.any(|(id, user)| users.get(id).is_some_and(|new| new.name != user.name)) {
            *sessions = Sessions::default();
        }
        store.replace_users(users);
        if level > self.meta.level {
            self.meta.level = level;
            store.raise_level(level);
        }
    }

    /// Keeps the access policy of the cluster at `level` that this is restored into. Without one, or
    /// if it would admit more than the source did, lets the hosts agree on theirs.
    pub fn choose_policy(&mut self, running: Option<(&AccessPolicy, Level)>) {
        let mut users = export::users(&self.replicated.0).clone();
        let kept = running.filter(|(policy, _)| users.keep_policy(policy));
        if kept.is_none() {
            users.forget_hosts();
        }
        self.replace_users(users, kept.map_or(Level::FIRST, |it| it.1));
    }

    /// Returns how many bytes of data a node must be able to hold to run this content.
    pub fn needed_capacity(&self) -> u64 {
        self.passed.needed_capacity(&self.replicated.0)
    }

    /// Keeps only the selected keys, which must be in the store. Recorded requests, replies and
    /// changes are dropped, since they may hold other keys.
    pub fn keep_only(&mut self, selection: Selection) {
        let (store, sessions) = &mut self.replicated;
        store.retain(&|database, key| selection.contains(database, key));
        store.forget_traffic(self.meta.wall / 1_000);
        *sessions = Sessions::default();
        if !selection.has_users {
            store.replace_users(Users::default());
        }
        self.partial = Some(PartialCopy::of(selection, self.partial.take()));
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

/// Returns the deep digest of a state, including the keys that were not loaded into its store.
pub fn deep_digest((store, sessions): &mut ReplicatedState<Store>, passed: &SnapshotScan) -> u64 {
    sessions.digest_steps(false).fold(passed.deep_digest(store), u64::wrapping_add)
}

fn half_loaded(store: &Store) -> Option<String> {
    let link = store.link();
    link.is_partial.then(|| format!("the data of {} were only half loaded", link.source))
}
