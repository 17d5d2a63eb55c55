//! A log for openraft. Entries are read from memory. A thread appends all waiting records to a
//! file, syncs it once, and calls their callbacks. Nodes never restart, so nothing reads the file.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Arc, RwLock, RwLockReadGuard, RwLockWriteGuard, mpsc};

use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::{EntryOf, LogIdOf, VoteOf};
use serde::Serialize;

use super::Types;
use crate::os;

const BLOCK: usize = 4096;
/// The file is filled with this many zeros at a time, so that a sync changes no metadata.
const PREALLOCATION: usize = 64 << 20;

#[derive(Serialize)]
enum Record<'a> {
    Vote(&'a VoteOf<Types>),
    Entries(&'a [EntryOf<Types>]),
    TruncateAfter(Option<LogIdOf<Types>>),
    Purge(LogIdOf<Types>),
}

type Job = (Vec<u8>, IOFlushed<Types>);

#[derive(Clone)]
pub struct Log {
    cache: Arc<RwLock<Cache>>,
    jobs: mpsc::Sender<Job>,
}

#[derive(Default)]
struct Cache {
    vote: Option<VoteOf<Types>>,
    purged: Option<LogIdOf<Types>>,
    entries: VecDeque<EntryOf<Types>>,
}

impl Cache {
    fn count_before(&self, index: u64) -> usize {
        let first = self.purged.map_or(0, |id| id.index + 1);
        self.entries.len().min(index.saturating_sub(first) as usize)
    }
}

impl Log {
    pub fn create(directory: &Path) -> io::Result<Log> {
        let file = os::create_direct(&directory.join("log"))?;
        let mut writer = Writer { file, allocated: 0, offset: 0, tail: Vec::new() };
        writer.preallocate()?;
        File::open(directory)?.sync_all()?;
        let (jobs, queue) = mpsc::channel();
        std::thread::spawn(move || writer.run(&queue).expect("writing the log"));
        Ok(Log { cache: Arc::default(), jobs })
    }

    fn cache(&self) -> RwLockReadGuard<'_, Cache> {
        self.cache.read().expect("no panic")
    }

    fn cache_mut(&self) -> RwLockWriteGuard<'_, Cache> {
        self.cache.write().expect("no panic")
    }

    fn submit(&self, record: Record<'_>, callback: IOFlushed<Types>) -> io::Result<()> {
        let bytes = rmp_serde::to_vec(&record).map_err(io::Error::other)?;
        self.jobs.send((bytes, callback)).map_err(|_| io::Error::other("the log has failed"))
    }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R>(&mut self, range: R) -> io::Result<Vec<EntryOf<Types>>>
    where
        R: RangeBounds<u64> + Send,
    {
        let cache = self.cache();
        let start = match range.start_bound() {
            Bound::Included(&index) => cache.count_before(index),
            Bound::Excluded(&index) => cache.count_before(index + 1),
            Bound::Unbounded => 0,
        };
        let entries = cache.entries.range(start..);
        Ok(entries.take_while(|entry| range.contains(&entry.log_id.index)).cloned().collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<Types>>> {
        Ok(self.cache().vote)
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Log;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let cache = self.cache();
        let last_log_id = cache.entries.back().map(|entry| entry.log_id).or(cache.purged);
        Ok(LogState { last_purged_log_id: cache.purged, last_log_id })
    }

    async fn get_log_reader(&mut self) -> Log {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> io::Result<()> {
        let (sender, synced) = Types::oneshot();
        self.submit(Record::Vote(vote), IOFlushed::signal(sender))?;
        synced.await.map_err(io::Error::other)??;
        self.cache_mut().vote = Some(*vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<Types>> + Send,
    {
        let entries = Vec::from_iter(entries);
        self.submit(Record::Entries(&entries), callback)?;
        self.cache_mut().entries.extend(entries);
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> io::Result<()> {
        let mut cache = self.cache_mut();
        let kept = last.map_or(0, |id| cache.count_before(id.index + 1));
        cache.entries.truncate(kept);
        self.submit(Record::TruncateAfter(last), IOFlushed::noop())
    }

    async fn purge(&mut self, last: LogIdOf<Types>) -> io::Result<()> {
        let mut cache = self.cache_mut();
        let purged = cache.count_before(last.index + 1);
        cache.entries.drain(..purged);
        cache.purged = Some(last);
        self.submit(Record::Purge(last), IOFlushed::noop())
    }
}

struct Writer {
    file: File,
    allocated: usize,
    /// Where `tail` belongs in the file: at the start of the first block that is not full.
    offset: usize,
    tail: Vec<u8>,
}

impl Writer {
    fn run(mut self, queue: &mpsc::Receiver<Job>) -> io::Result<()> {
        let mut callbacks = Vec::new();
        for first in queue {
            for (record, callback) in std::iter::once(first).chain(queue.try_iter()) {
                self.tail.extend((record.len() as u32).to_le_bytes());
                self.tail.extend(crc32c::crc32c(&record).to_le_bytes());
                self.tail.extend(record);
                callbacks.push(callback);
            }
            while self.offset + self.tail.len() > self.allocated {
                self.preallocate()?;
            }
            self.write_and_sync(self.offset, &self.tail, self.tail.len().next_multiple_of(BLOCK))?;
            callbacks.drain(..).for_each(|callback| callback.io_completed(Ok(())));
            let full = self.tail.len() / BLOCK * BLOCK;
            self.tail.drain(..full);
            self.offset += full;
        }
        Ok(())
    }

    fn preallocate(&mut self) -> io::Result<()> {
        self.write_and_sync(self.allocated, &[], PREALLOCATION)?;
        self.allocated += PREALLOCATION;
        Ok(())
    }

    /// Pads the bytes with zeros to `length`. Direct I/O needs whole blocks in aligned memory.
    fn write_and_sync(&self, offset: usize, bytes: &[u8], length: usize) -> io::Result<()> {
        let mut memory = vec![0u8; length + BLOCK];
        let start = memory.as_ptr().align_offset(BLOCK);
        let blocks = &mut memory[start..][..length];
        blocks[..bytes.len()].copy_from_slice(bytes);
        self.file.write_all_at(blocks, offset as u64)?;
        self.file.sync_data()
    }
}
