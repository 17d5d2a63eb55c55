//! Stores excerpts of the log, and merges small pieces. Must never delete a piece before another
//! that covers it is durable. Two writers cannot corrupt an archive, since they store the same
//! entries; one of them gives up to save the work.

use std::fs::File;
use std::sync::mpsc::Receiver;
use std::{mem, thread};

use console::exit::{self, Failure};
use console::text;
use messages::ClusterId;
use servers::os::clock;
use states::WallTime;

use super::catalog::{Catalog, Head, Kind, Piece};
use super::metrics::Metrics;
use super::place::{ArchiveDirectory, UNFINISHED};
use crate::options::Plan;

/// Pieces are merged when there are this many small ones, or when they reach `LARGE` together.
const MOST_SMALL: usize = 32;
/// Sizes before compression, in bytes. A merged piece below `SMALL` is merged again.
const SMALL: usize = 4 << 20;
const LARGE: usize = 16 << 20;
/// Number of intervals for which the heartbeat of an archiver is watched before it counts as dead.
const WATCHED: usize = 4;

/// What was read since the last job.
#[derive(Default)]
pub struct Job {
    /// A piece of the log, or a gap.
    pub piece: Option<Piece>,
    pub excerpts: Vec<u8>,
    /// See [`Head::reach`].
    pub reach: Option<WallTime>,
}

/// Why an archive is no longer written.
pub enum Stopped {
    /// Another attempt may succeed.
    Broken(Failure),
    /// The program must exit.
    Fatal(Failure),
}

impl From<Failure> for Stopped {
    fn from(failure: Failure) -> Stopped {
        Stopped::Broken(failure)
    }
}

pub struct Writer {
    place: ArchiveDirectory,
    head: Head,
    /// The newest pieces, which are to be merged, and their content.
    small: Vec<Piece>,
    excerpts: Vec<u8>,
    _lock: Option<File>,
}

impl Writer {
    /// Takes an archive over, unless another archiver is alive.
    pub fn open(
        place: &ArchiveDirectory,
        id: ClusterId,
        own: &str,
        plan: Plan,
    ) -> Result<Self, Stopped> {
        let found = || Head::read(place).map(Option::unwrap_or_default);
        let lock = place.lock(|| busy(place, &found().unwrap_or_default()))?;
        let mut head = found()?;
        if lock.is_none() && !["", own].contains(&&*head.archiver) {
            log::info!("checking whether {} is still archiving", text::plain(&head.archiver));
            let mut changes = 0;
            for _ in 0..WATCHED {
                thread::sleep(place.interval());
                changes += usize::from(mem::replace(&mut head, found()?) != head);
                // One upload may outlive its archiver.
                if changes > 1 {
                    return Err(Stopped::Fatal(busy(place, &head)));
                }
            }
        }
        if head.cluster() != Some(id) {
            head = Head { cluster: format!("{:016x}", id.0), ..Head::default() };
        }
        // First of all, since the target may be full.
        prune(place, id, WallTime(head.reach), plan)?;
        if mem::replace(&mut head.archiver, own.to_owned()) != own {
            let leftovers = place.list()?.into_iter().filter(|name| name.ends_with(UNFINISHED));
            place.remove(&Vec::from_iter(leftovers))?;
        }
        let (small, excerpts) = Default::default();
        let mut writer = Writer { place: place.clone(), head, small, excerpts, _lock: lock };
        writer.write_head()?;
        Ok(writer)
    }

    /// Works until there are no more jobs, and then leaves the archive to the next archiver.
    pub fn run(mut self, jobs: Receiver<Job>, metrics: &Metrics) -> Result<(), Stopped> {
        metrics.note_reach(self.head.reach);
        for Job { piece, excerpts, reach } in jobs {
            if let Some(piece) = piece {
                self.store(piece, excerpts)?;
                self.head.index = self.head.index.max(piece.last.index.0);
            }
            let Some(found) = Head::read(&self.place)? else {
                let text = format!("{} was deleted or damaged", self.place.join(Head::NAME));
                return Err(Failure::new(exit::DATA, text).into());
            };
            if found.archiver != self.head.archiver {
                return Err(Stopped::Fatal(busy(&self.place, &found)));
            }
            self.head.reach = reach.map_or(self.head.reach, |reach| reach.0);
            self.write_head()?;
            metrics.note_reach(self.head.reach);
        }
        self.head.archiver.clear();
        Ok(self.write_head()?)
    }

    fn store(&mut self, piece: Piece, excerpts: Vec<u8>) -> Result<(), Failure> {
        if let Kind::Gap(_) = piece.kind {
            (self.small, self.excerpts) = Default::default();
            return self.place.write(&piece.name(), b"No node had these entries any more.\n");
        }
        let new = self.excerpts.len();
        match new {
            0 => self.excerpts = excerpts,
            _ => self.excerpts.extend(excerpts),
        }
        if self.small.len() < MOST_SMALL && self.excerpts.len() < LARGE {
            self.small.push(piece);
            return self.write_log(piece, new);
        }
        let merged = Piece { kind: self.small.first().unwrap_or(&piece).kind, ..piece };
        self.write_log(merged, 0)?;
        self.place.remove(&Vec::from_iter(self.small.drain(..).map(|piece| piece.name())))?;
        match self.excerpts.len() {
            ..SMALL => self.small.push(merged),
            _ => self.excerpts = Vec::new(),
        }
        Ok(())
    }

    fn write_log(&self, piece: Piece, from: usize) -> Result<(), Failure> {
        let compressed = lz4_flex::block::compress_prepend_size(&self.excerpts[from..]);
        self.place.write(&piece.name(), &compressed)
    }

    fn write_head(&mut self) -> Result<(), Failure> {
        self.head.heartbeat = self.head.heartbeat.wrapping_add(1);
        self.place.write(Head::NAME, &serde_json::to_vec(&self.head).expect("texts and numbers"))
    }
}

/// Deletes what no restore to the last `keep` before `reach` needs. A clock that has jumped
/// ahead must not erase the archive, so this host's clock and the number of backups must agree.
pub fn prune(
    place: &ArchiveDirectory,
    id: ClusterId,
    reach: WallTime,
    plan: Plan,
) -> Result<(), Failure> {
    let horizon = WallTime(reach.min(clock::wall()).0.saturating_sub(plan.keep.as_micros() as u64));
    let count = plan.keep.div_duration_f64(plan.full_every) as usize;
    let [fulls, log] = Catalog::list(place, Some(id))?.obsolete(horizon, count);
    place.remove(&fulls)?;
    place.remove(&log)?;
    fulls.iter().for_each(|name| log::info!("deleted {name} and its log"));
    Ok(())
}

fn busy(place: &ArchiveDirectory, head: &Head) -> Failure {
    let other = text::plain(&head.archiver);
    let text =
        format!("another archiver writes to {place}: {other}; stop it, or use another place");
    Failure::new(exit::CANNOT_CREATE, text)
}

#[cfg(test)]
mod tests {
    use messages::{LogIndex, LogPosition};

    use super::*;

    #[test]
    fn small_pieces_are_merged_without_loss() {
        let (directory, cluster) = (tempfile::tempdir().unwrap(), ClusterId(1));
        let place = ArchiveDirectory::new(directory.path()).unwrap();
        let mut writer = Writer::open(&place, cluster, "a test", Plan::default()).ok().unwrap();
        for index in 1..=70 {
            let (last, kind) = (LogPosition::new(index, 1), Kind::Log(LogIndex(index)));
            writer.store(Piece { cluster, last, kind }, vec![index as u8]).unwrap();
        }
        let catalog = Catalog::list(&place, None).unwrap();
        let pieces = Vec::from_iter(catalog.beyond(LogIndex(0)));
        assert_eq!((pieces.len(), pieces[0].kind), (6, Kind::Log(LogIndex(1))));
        let files = pieces.iter().map(|piece| place.read(&piece.name()).unwrap());
        assert!(
            files
                .flat_map(|it| lz4_flex::block::decompress_size_prepended(&it).unwrap())
                .eq(1..=70)
        );
    }
}
