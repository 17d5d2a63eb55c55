//! A simulated disk. In a crash each sector that was not synced may be kept, lost or torn, in any
//! combination. Must never be kinder than a real disk.
//!
//! As on a real computer, data may be *cached* (reads return it), *dirty* (cached, and the next
//! sync writes it) or *durable*. After a failed sync, dirty data is clean but not durable: it can
//! still be read, and no later sync writes it. So data that can be read may still be lost.

mod corruption;
pub(crate) mod databases;
mod file;

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use servers::storage::files::disk::{Disk, InitialContent};

use self::databases::Images;
use self::file::SimulatedFile;

/// Suffix of the log's segments.
const SEGMENT: &str = ".log";
/// Suffix of a snapshot that is in place.
const SNAPSHOT: &str = ".snap";

/// Of the zeros at the end of a write, this many count as data; the rest is padding.
const ZEROS: usize = 32;

/// Size of a sector: bytes that a disk writes as a whole, except when torn.
pub const SECTOR: usize = 512;

/// The effect of a crash on one unsynced change: a sector, a file's length or a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The change reached the disk.
    Kept,
    /// The change did not reach the disk.
    Lost,
    /// Only this many of its first bytes reached the disk. A file that had grown gets this length,
    /// if it lies between the old and the new one. A name is lost.
    Torn(usize),
}

/// Operations that change a disk, and may fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// `create`
    Create,
    /// `write_at`
    Write,
    /// `sync`
    Sync,
    /// `sync_dir`
    SyncDir,
    /// `rename`
    Rename,
    /// `remove`
    Remove,
}

/// Space that is left on a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Room {
    /// Bytes by which files can still grow. Existing content can always be overwritten.
    Bytes(u64),
    /// Space is limited as well, but that only shows when a file cannot grow, as with a user's
    /// quota.
    Quota(u64),
    /// Number of writes, creations and renames that still succeed, whatever their size. Syncs are
    /// not limited.
    Operations(usize),
}

/// A range of bytes in a file. A rename does not change it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Extent {
    file: FileId,
    bytes: Range<usize>,
}

impl Extent {
    /// Whether the ranges overlap.
    pub fn touches(&self, other: &Extent) -> bool {
        self.file == other.file
            && self.bytes.start < other.bytes.end
            && other.bytes.start < self.bytes.end
    }
}

/// One node's disk. Clones are handles to the same disk, so that a node can be started again on it.
#[derive(Clone, Debug, Default)]
pub struct SimulatedDisk {
    platter: Arc<Mutex<Platter>>,
}

#[derive(Debug, Default)]
struct Platter {
    files: BTreeMap<FileId, SimulatedFile>,
    next: FileId,
    databases: BTreeMap<String, Images>,
    outages: u64,
    names: BTreeMap<String, FileId>,
    durable_names: BTreeMap<String, FileId>,
    /// The segment that was removed last, then, once its removal is durable, its content. A new
    /// file of the same length begins with that content, as a log may use old segments again.
    removed: (Option<FileId>, Vec<u8>),
    /// Changes of names since the last `sync_dir`.
    changes: Vec<NameChange>,
    /// Number of operations that still succeed before all fail with this error.
    failing: Option<(usize, io::ErrorKind)>,
    /// The next sync of a file fails.
    failing_sync: bool,
    /// All operations after the next rename fail.
    failing_rename: bool,
    /// `None`: unlimited.
    room: Option<Room>,
    operations: u64,
    syncs: u64,
    /// Ranges written since the last `take_writes`; `None` unless the disk is watched.
    writes: Option<Vec<Extent>>,
}

type FileId = u64;

#[derive(Clone, Debug)]
enum NameChange {
    Created(String, FileId),
    Renamed(String, String, FileId),
    Removed(String, FileId),
}

impl SimulatedDisk {
    /// An empty disk.
    pub fn new() -> SimulatedDisk {
        SimulatedDisk::default()
    }

    fn lock(&self) -> MutexGuard<'_, Platter> {
        self.platter.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The host loses power. `fate` decides about each change that was not synced: file by file its
    /// new length and each write to a sector, then each changed name. A process that used the disk
    /// must not go on using it.
    pub fn crash(&self, mut fate: impl FnMut() -> Fate) {
        let mut platter = self.lock();
        for file in platter.files.values_mut() {
            file.crash(&mut fate);
        }
        platter.databases.values_mut().for_each(|images| images.crash(&mut fate));
        platter.outages += 1;
        let changes = std::mem::take(&mut platter.changes);
        for change in changes {
            if fate() == Fate::Kept {
                change.apply(&mut platter.durable_names);
            }
        }
        platter.names = platter.durable_names.clone();
        platter.forget_nameless();
        platter.failing = None;
        platter.failing_sync = false;
        platter.failing_rename = false;
    }

    /// An independent copy of the disk, with its cache and without its faults.
    pub fn fork(&self) -> SimulatedDisk {
        let platter = self.lock();
        let copy = Platter {
            files: platter.files.clone(),
            next: platter.next,
            databases: platter.databases.clone(),
            outages: 0,
            names: platter.names.clone(),
            durable_names: platter.durable_names.clone(),
            removed: platter.removed.clone(),
            changes: platter.changes.clone(),
            failing: None,
            failing_sync: false,
            failing_rename: false,
            room: None,
            operations: 0,
            syncs: 0,
            writes: None,
        };
        SimulatedDisk { platter: Arc::new(Mutex::new(copy)) }
    }

    /// Lets `after` more operations that change something succeed; all later ones fail, and a sync
    /// that fails leaves what it should have written clean but not durable.
    pub fn fail_after(&self, after: usize, kind: io::ErrorKind) {
        self.lock().failing = Some((after, kind));
    }

    /// The next sync of a file fails, and leaves what it should have written clean but not durable.
    pub fn fail_sync(&self) {
        self.lock().failing_sync = true;
    }

    /// The next rename succeeds, and all operations after it fail.
    pub fn fail_after_rename(&self) {
        self.lock().failing_rename = true;
    }

    /// Operations that change something succeed again.
    pub fn heal(&self) {
        let mut platter = self.lock();
        platter.failing = None;
        platter.failing_sync = false;
        platter.failing_rename = false;
    }

    /// Limits the disk's space. The limit survives crashes.
    pub fn fill(&self, room: Room) {
        self.lock().room = Some(room);
    }

    /// Ends the limit on the disk's space.
    pub fn free(&self) {
        self.lock().room = None;
    }

    /// Whether the disk's space is limited.
    pub fn is_full(&self) -> bool {
        self.lock().room.is_some()
    }

    /// Number of operations so far that were to change something, failed ones included.
    pub fn operations(&self) -> u64 {
        self.lock().operations
    }

    /// Number of file syncs so far, failed ones included.
    pub fn syncs(&self) -> u64 {
        self.lock().syncs
    }

    /// Number of changes that are not synced: how often a crash would call `fate`.
    pub fn unsynced(&self) -> usize {
        let platter = self.lock();
        let sectors: usize = platter.files.values().map(SimulatedFile::unsynced).sum();
        sectors + platter.changes.len()
    }

    /// From now on, records which ranges are written, and the earlier content of sectors.
    pub fn watch(&self) {
        let mut platter = self.lock();
        platter.writes = Some(Vec::new());
        for file in platter.files.values_mut() {
            file.older = Some(BTreeMap::new());
        }
    }

    /// Ranges written since the last call, without most of the zeros at the end of each write.
    pub fn take_writes(&self) -> Vec<Extent> {
        self.lock().writes.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Flips bits of a byte that is durable. Returns the byte.
    pub(crate) fn flip(&self, name: &str, offset: u64, bits: u8) -> u8 {
        let mut platter = self.lock();
        let file = platter.file(name).expect("it was listed");
        file.durable[offset as usize] ^= bits;
        file.cached[offset as usize] ^= bits;
        file.cached[offset as usize]
    }

    /// The content of all files, as reads return it.
    pub fn contents(&self) -> BTreeMap<String, Vec<u8>> {
        let platter = self.lock();
        let content = |id: &FileId| platter.files[id].cached.clone();
        platter.names.iter().map(|(name, id)| (name.clone(), content(id))).collect()
    }
}

impl Platter {
    fn id(&self, name: &str) -> io::Result<FileId> {
        self.names.get(name).copied().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn file(&mut self, name: &str) -> io::Result<&mut SimulatedFile> {
        let id = self.id(name)?;
        Ok(self.files.get_mut(&id).expect("a name's file"))
    }

    fn change(&mut self, change: NameChange) {
        change.apply(&mut self.names);
        self.changes.push(change);
    }

    /// Removes files without a name. To be called when all names are durable.
    fn forget_nameless(&mut self) {
        let named: Vec<FileId> = self.names.values().copied().collect();
        for (id, file) in self.files.extract_if(.., |id, _| !named.contains(id)) {
            if self.removed.0 == Some(id) {
                self.removed = (None, file.cached);
            }
        }
    }

    /// Takes space for files that grow by `bytes`.
    fn claim(&mut self, bytes: u64) -> io::Result<()> {
        if let Some(Room::Bytes(left) | Room::Quota(left)) = &mut self.room {
            *left = left.checked_sub(bytes).ok_or(io::ErrorKind::StorageFull)?;
        }
        Ok(())
    }

    /// Checks, when a snapshot is renamed into place, that it and the log are durable: at the next
    /// start it may replace the log.
    fn check_placing(&self, snapshot: FileId) {
        assert!(self.files[&snapshot].is_durable(), "a snapshot that is put in place is durable");
        let mut log = self.names.iter().filter(|(name, _)| name.ends_with(SEGMENT));
        let durable = log.all(|(name, id)| {
            self.durable_names.get(name) == Some(id) && self.files[id].is_durable_but_for_zeros()
        });
        assert!(durable, "the log is durable before a snapshot is put in place");
    }

    /// Counts an operation that changes something, and fails it if a fault or the disk's space
    /// demands that.
    fn attempt(&mut self, operation: Operation) -> io::Result<()> {
        self.operations += 1;
        self.syncs += u64::from(operation == Operation::Sync);
        if operation == Operation::Sync && std::mem::take(&mut self.failing_sync) {
            return Err(io::ErrorKind::Other.into());
        }
        let claims = [Operation::Create, Operation::Write, Operation::Rename].contains(&operation);
        if let Some(Room::Operations(left)) = self.room.as_mut().filter(|_| claims) {
            *left = left.checked_sub(1).ok_or(io::ErrorKind::StorageFull)?;
        }
        match &mut self.failing {
            None => Ok(()),
            Some((0, kind)) => Err((*kind).into()),
            Some((left, _)) => {
                *left -= 1;
                Ok(())
            }
        }
    }
}

impl NameChange {
    fn apply(&self, names: &mut BTreeMap<String, FileId>) {
        match self {
            NameChange::Created(name, id) => {
                names.insert(name.clone(), *id);
            }
            NameChange::Renamed(from, to, id) => {
                names.retain(|name, other| name != from || other != id);
                names.insert(to.clone(), *id);
            }
            NameChange::Removed(name, id) => {
                names.retain(|other, other_id| other != name || other_id != id);
            }
        }
    }
}

impl SimulatedDisk {
    /// Whether the newest file of the log held an older one before.
    pub fn is_log_in_used_file(&self) -> bool {
        let platter = self.lock();
        let newest = platter.names.iter().rfind(|(name, _)| name.ends_with(SEGMENT));
        newest.is_some_and(|(_, id)| platter.files[id].again)
    }

    /// Whether a file got a name with this suffix since the last `sync_dir`.
    pub fn has_unsynced_name(&self, suffix: &str) -> bool {
        self.lock().changes.iter().any(|change| match change {
            NameChange::Created(name, _) | NameChange::Renamed(_, name, _) => {
                name.ends_with(suffix)
            }
            NameChange::Removed(..) => false,
        })
    }
}

impl Disk for SimulatedDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        let platter = self.lock();
        Ok(platter.names.keys().chain(platter.databases.keys()).cloned().collect())
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        self.read_at(name, 0, usize::MAX)
    }

    fn read_at(&self, name: &str, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        self.lock().file(name)?.read(offset as usize, length)
    }

    fn size(&self, name: &str) -> io::Result<u64> {
        Ok(self.lock().file(name)?.cached.len() as u64)
    }

    fn another(&self) -> SimulatedDisk {
        self.clone()
    }

    fn create(&mut self, name: &str, length: u64) -> io::Result<InitialContent> {
        let mut platter = self.lock();
        platter.attempt(Operation::Create)?;
        if platter.names.contains_key(name) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        platter.claim(length)?;
        let id = platter.next;
        platter.next += 1;
        let again = platter.removed.1.len() == length as usize;
        let mut file = match again {
            true => SimulatedFile::durable(std::mem::take(&mut platter.removed.1)),
            false => SimulatedFile::durable(vec![0; length as usize]),
        };
        file.again = again;
        file.older = platter.writes.as_ref().map(|_| BTreeMap::new());
        platter.files.insert(id, file);
        platter.change(NameChange::Created(name.to_owned(), id));
        Ok(if again { InitialContent::Leftovers } else { InitialContent::Zeros })
    }

    fn prepare(&mut self, length: u64) -> bool {
        match self.lock().room {
            None | Some(Room::Quota(_)) => true,
            Some(Room::Bytes(left)) => left >= length,
            Some(Room::Operations(left)) => left > 0,
        }
    }

    fn has_room(&self, length: u64) -> bool {
        !matches!(self.lock().room, Some(Room::Bytes(left)) if left < length)
    }

    fn write_at(&mut self, name: &str, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut platter = self.lock();
        platter.attempt(Operation::Write)?;
        let length = platter.file(name)?.cached.len() as u64;
        platter.claim((offset + bytes.len() as u64).saturating_sub(length))?;
        platter.file(name)?.write(offset as usize, bytes);
        let file = platter.id(name)?;
        if let Some(writes) = &mut platter.writes {
            let used = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + ZEROS);
            let start = offset as usize;
            writes.push(Extent { file, bytes: start..start + used.min(bytes.len()) });
        }
        Ok(())
    }

    fn sync(&mut self, name: &str) -> io::Result<()> {
        let mut platter = self.lock();
        let outcome = platter.attempt(Operation::Sync);
        platter.file(name)?.sync(outcome.is_ok());
        outcome
    }

    fn sync_dir(&mut self) -> io::Result<()> {
        let mut platter = self.lock();
        platter.attempt(Operation::SyncDir)?;
        platter.durable_names = platter.names.clone();
        platter.changes.clear();
        platter.forget_nameless();
        Ok(())
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        let mut platter = self.lock();
        platter.attempt(Operation::Rename)?;
        let id = platter.id(from)?;
        if to.ends_with(SNAPSHOT) {
            platter.check_placing(id);
        }
        platter.change(NameChange::Renamed(from.to_owned(), to.to_owned(), id));
        if std::mem::take(&mut platter.failing_rename) {
            platter.failing = Some((0, io::ErrorKind::Other));
        }
        Ok(())
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        let mut platter = self.lock();
        platter.attempt(Operation::Remove)?;
        if platter.databases.remove(name).is_some() {
            return Ok(());
        }
        let id = platter.id(name)?;
        platter.change(NameChange::Removed(name.to_owned(), id));
        if name.contains(SEGMENT) {
            platter.removed.0 = Some(id);
        }
        Ok(())
    }
}
