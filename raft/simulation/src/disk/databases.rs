//! The databases on a simulated disk, as images of their directories. A power failure puts back the
//! image of the last sync, or a later one.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use super::{Fate, Operation, Platter, Room, SimulatedDisk};

/// Maximum number of images of a database that are kept besides the durable one.
const UNSYNCED: usize = 3;

/// The files of a directory at one moment. Subdirectories have no bytes, and precede their files.
#[derive(Clone, Debug, Default)]
pub(crate) struct Image(Arc<Vec<(PathBuf, Option<Vec<u8>>)>>);

impl Image {
    pub fn of(directory: &Path) -> io::Result<Image> {
        let (mut files, mut unread) = (Vec::new(), vec![PathBuf::new()]);
        while let Some(parent) = unread.pop() {
            for entry in fs::read_dir(directory.join(&parent))? {
                let entry = entry?;
                let name = parent.join(entry.file_name());
                if entry.file_type()?.is_dir() {
                    unread.push(name.clone());
                    files.push((name, None));
                } else {
                    files.push((name, Some(fs::read(entry.path())?)));
                }
            }
        }
        Ok(Image(Arc::new(files)))
    }

    pub fn write_to(&self, directory: &Path) -> io::Result<()> {
        fs::create_dir(directory)?;
        self.0.iter().try_for_each(|(name, bytes)| match bytes {
            Some(bytes) => fs::write(directory.join(name), bytes),
            None => fs::create_dir(directory.join(name)),
        })
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Images {
    /// The one that was complete first; `None` while a crash may take all files.
    first: Option<Image>,
    durable: Image,
    unsynced: Vec<Image>,
}

impl Images {
    fn newest(&self) -> Image {
        self.unsynced.last().unwrap_or(&self.durable).clone()
    }

    pub(super) fn crash(&mut self, fate: &mut impl FnMut() -> Fate) {
        let kept = self.unsynced.drain(..).take_while(|_| fate() == Fate::Kept).last();
        self.durable = match self.first {
            Some(_) => kept.unwrap_or(self.durable.clone()),
            None => Image::default(),
        };
    }
}

/// What an operator does to a database by mistake.
pub(crate) enum OperatorMistake {
    Delete,
    RestoreOlderCopy,
    ReplaceBy(Image),
}

impl Platter {
    fn database(&mut self, name: &str) -> io::Result<&mut Images> {
        self.databases.get_mut(name).ok_or(io::ErrorKind::NotFound.into())
    }
}

impl SimulatedDisk {
    pub(crate) fn create_database(&self, name: &str) -> io::Result<()> {
        let mut platter = self.lock();
        platter.attempt(Operation::Create)?;
        let before = platter.databases.insert(name.to_owned(), Images::default());
        assert!(before.is_none(), "a database is created in a new directory");
        Ok(())
    }

    pub(crate) fn persist_database(&self, name: &str) -> io::Result<()> {
        let mut platter = self.lock();
        platter.attempt(Operation::SyncDir)?;
        platter.database(name).map(|images| images.first = Some(images.newest()))
    }

    pub(crate) fn sync_database(&self, name: &str, image: Image) -> io::Result<()> {
        let mut platter = self.lock();
        platter.attempt(Operation::Sync)?;
        platter.database(name).map(|images| (images.durable, images.unsynced) = (image, Vec::new()))
    }

    /// Adds an image that is not synced, unless the database was removed.
    pub(crate) fn write_database(&self, name: &str, image: Image) {
        if let Ok(Images { unsynced, .. }) = self.lock().database(name) {
            unsynced.push(image);
            unsynced.drain(..unsynced.len().saturating_sub(UNSYNCED));
        }
    }

    pub(crate) fn read_database(&self, name: &str) -> Option<Image> {
        self.lock().databases.get(name).map(Images::newest)
    }

    pub(crate) fn any_database(&self) -> Option<Image> {
        self.lock().databases.values().next().map(Images::newest)
    }

    pub(crate) fn databases(&self) -> usize {
        self.lock().databases.len()
    }

    /// Number of power failures so far.
    pub(crate) fn outages(&self) -> u64 {
        self.lock().outages
    }

    /// Fails if the next write would. It is not counted, or faults would hardly ever hit the log.
    pub(crate) fn check_writable(&self) -> io::Result<()> {
        let platter = self.lock();
        match (platter.failing, platter.room) {
            (Some((0, kind)), _) => Err(kind.into()),
            (_, Some(Room::Operations(0))) => Err(io::ErrorKind::StorageFull.into()),
            _ => Ok(()),
        }
    }

    pub(crate) fn apply_operator_mistake(&self, mistake: &OperatorMistake) {
        for images in self.lock().databases.values_mut() {
            images.unsynced.clear();
            images.durable = match mistake {
                OperatorMistake::Delete => Image::default(),
                OperatorMistake::RestoreOlderCopy => images.first.clone().unwrap_or_default(),
                OperatorMistake::ReplaceBy(image) => image.clone(),
            };
        }
    }
}
