//! Runs a state machine with real files on a simulated disk. Each open database has a temporary
//! directory. The disk gets an image of it at each sync, after some commits, and when the process
//! ends; a start begins with one of those.
//!
//! What the recorder has seen travels at the end of each note and at the beginning of each export.

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;
use std::{env, fmt};

use messages::{Level, LogTime};
use servers::group::apply::disk_machine::engine::{Content, Database, Engine, ViewWriter};
use servers::machine::disk::{Note, SyncJob};
use servers::machine::typed::Timer;
use servers::machine::{Applied, Upgrade};
use servers::storage::files::machine::ScratchDirectory;

use crate::disk::SimulatedDisk;
use crate::disk::databases::Image;
use crate::recording_machine::{RECORDER_STATE_BYTES, RecorderState};

/// Number of commits from one image to the next.
const COMMITS_PER_IMAGE: u64 = 16;
/// Bytes at the end of a note: the number of its commit, most significant byte first, and the memory.
const TRAILER: usize = 8 + RECORDER_STATE_BYTES;

/// A temporary place for a database's directory.
#[derive(Clone)]
pub(crate) struct TemporaryDirectory(Arc<ScratchDirectory>);

impl TemporaryDirectory {
    /// Prefers memory, where the machine's own syncs cost nothing.
    pub fn new() -> io::Result<TemporaryDirectory> {
        let preferred = env::var_os("TMPDIR").unwrap_or("/dev/shm".into());
        let scratch = ScratchDirectory::new(preferred.as_ref())
            .or_else(|_| ScratchDirectory::new(&env::temp_dir()));
        Ok(TemporaryDirectory(Arc::new(scratch?)))
    }

    pub fn directory(&self) -> PathBuf {
        self.0.path().join("machine")
    }
}

/// A machine's engine, put on a simulated disk.
#[derive(Clone)]
pub(crate) struct Mount {
    pub engine: Arc<dyn Engine>,
    pub disk: SimulatedDisk,
    pub memory: Arc<RecorderState>,
}

impl fmt::Debug for Mount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mount").finish_non_exhaustive()
    }
}

impl Mount {
    fn wrap(
        &self,
        database: Box<dyn Database>,
        name: &Path,
        place: TemporaryDirectory,
    ) -> Box<Mounted> {
        let (name, outages) = (name.display().to_string(), self.disk.outages());
        Box::new(Mounted { database, mount: self.clone(), name, outages, commits: 0, place })
    }
}

impl Engine for Mount {
    fn create(
        &self,
        name: &Path,
        mut from: Option<&mut dyn Read>,
    ) -> io::Result<Box<dyn Database>> {
        self.disk.create_database(&name.to_string_lossy())?;
        if let Some(from) = &mut from {
            let mut memory = [0; RECORDER_STATE_BYTES];
            from.read_exact(&mut memory)?;
            self.memory.decode(&memory);
        }
        let place = TemporaryDirectory::new()?;
        Ok(self.wrap(self.engine.create(&place.directory(), from)?, name, place))
    }

    fn persist(&self, name: &Path) -> io::Result<()> {
        self.disk.persist_database(&name.to_string_lossy())
    }

    fn open(&self, name: &Path) -> io::Result<Option<Box<dyn Database>>> {
        let place = TemporaryDirectory::new()?;
        self.disk
            .read_database(&name.to_string_lossy())
            .unwrap_or_default()
            .write_to(&place.directory())?;
        let Some(database) = self.engine.open(&place.directory())? else { return Ok(None) };
        let notes = database.notes()?;
        let mut mounted = self.wrap(database, name, place);
        let newest = notes.iter().filter_map(|note| note.last_chunk::<TRAILER>()).max();
        if let Some((commits, memory)) = newest.and_then(|trailer| trailer.split_first_chunk()) {
            mounted.commits = u64::from_be_bytes(*commits);
            self.memory.decode(memory);
        }
        Ok(Some(mounted))
    }

    fn has_stable_digest(&self) -> bool {
        self.engine.has_stable_digest()
    }

    fn is_typed(&self) -> bool {
        self.engine.is_typed()
    }
}

struct Mounted {
    database: Box<dyn Database>,
    mount: Mount,
    name: String,
    /// Those of the disk when this was opened. After one more, nothing reaches the disk.
    outages: u64,
    commits: u64,
    place: TemporaryDirectory,
}

impl Mounted {
    fn write_image(&self) -> io::Result<()> {
        Image::of(&self.place.directory())
            .map(|image| self.mount.disk.write_database(&self.name, image))
    }
}

impl Database for Mounted {
    fn notes(&self) -> io::Result<Vec<Vec<u8>>> {
        let mut notes = self.database.notes()?;
        notes.iter_mut().for_each(|note| note.truncate(note.len().saturating_sub(TRAILER)));
        Ok(notes)
    }

    /// A failing disk hits the commands of every other commit, and the remaining commits themselves.
    fn apply(
        &mut self,
        at: Applied,
        now: SystemTime,
        command: &[u8],
        reply: &mut Vec<u8>,
    ) -> io::Result<()> {
        if self.commits.is_multiple_of(2) {
            self.mount.disk.check_writable()?;
        }
        self.database.apply(at, now, command, reply)
    }

    fn query(
        &self,
        query: &[u8],
        now: (LogTime, SystemTime),
        reply: &mut Vec<u8>,
    ) -> io::Result<()> {
        self.database.query(query, now, reply)
    }

    fn apply_and_record(
        &mut self,
        at: (Applied, SystemTime),
        command: &[u8],
        reply: &mut Vec<u8>,
        outcome: &mut servers::machine::hooks::Replies,
    ) -> io::Result<Result<(), String>> {
        self.database.apply_and_record(at, command, reply, outcome)
    }

    fn set_version(&mut self, version: u32) {
        self.database.set_version(version);
    }

    fn on_upgrade(&mut self, upgrade: Upgrade) -> io::Result<()> {
        self.database.on_upgrade(upgrade)
    }

    fn refuse_if_unreadable(&self, command: &[u8]) -> Option<Vec<u8>> {
        self.database.refuse_if_unreadable(command)
    }

    fn name_command(&self, command: &[u8]) -> Option<String> {
        self.database.name_command(command)
    }

    fn raise_level(&mut self, level: Level) {
        self.database.raise_level(level);
    }

    fn next_timer(&self, version: u32) -> io::Result<Option<Timer>> {
        self.database.next_timer(version)
    }

    fn commit(&mut self, note: Note<'_>) -> io::Result<()> {
        if !self.commits.is_multiple_of(2) {
            self.mount.disk.check_writable()?;
        }
        self.commits += 1;
        let bytes = [note.bytes, &self.commits.to_be_bytes(), &self.mount.memory.encode()].concat();
        self.database.commit(Note::new(note.key, &bytes, note.keep_from))?;
        if self.commits.is_multiple_of(COMMITS_PER_IMAGE) { self.write_image() } else { Ok(()) }
    }

    /// The image may include later commits. It cannot be taken earlier, since a machine may write
    /// its files only in the job.
    fn sync(&mut self) -> io::Result<SyncJob> {
        let job = self.database.sync()?;
        let (disk, name, place) = (self.mount.disk.clone(), self.name.clone(), self.place.clone());
        Ok(Box::new(move || {
            job()?;
            disk.sync_database(&name, Image::of(&place.directory())?)
        }))
    }

    fn view(&mut self, content: Content) -> io::Result<ViewWriter> {
        let (source, place) = (self.database.view(content)?, self.place.clone());
        let memory = (content == Content::Export).then(|| self.mount.memory.encode());
        Ok(Box::new(move |out| {
            let _place = place;
            out.write_all(&memory.unwrap_or_default())?;
            source(out)
        }))
    }
}

impl Drop for Mounted {
    /// The image is taken before the database can tidy up, as if the process were killed.
    fn drop(&mut self) {
        if self.mount.disk.outages() == self.outages {
            drop(self.write_image()); // without it the newest commits are lost, as they may be
        }
    }
}
