//! Simulates archivers between a cluster and an object store, on one thread. While a request is in
//! progress, anything else may happen, including the death of its sender.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _, Seek, Write};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use Fault::*;
use admin::backup_file::Target;
use backup::archiver::Archiver;
use backup::archiver::environment::{Environment, Fetch, LogRead, ReadError};
use backup::archiver::settings::ArchiverSettings;
use backup::formats::digest::RecordedDigest;
use backup::full::comparison::Comparison;
use backup::storage::place::{Listing, Place, Storage};
use console::exit::Failure;
use messages::LogIndex;
use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use states::WallTime;

use crate::cluster::{Cluster, SECOND};

pub const ROOT: &str = "bucket";
/// The sender number of the requests that restores make.
pub const READER: usize = usize::MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Errors,
    Timeouts,
    EmptyAnswers,
    LostFiles,
    DeniedDeletion,
    ClockSteps,
    Rollbacks,
    TwoArchivers,
    Deaths,
    Trimming,
    Outages,
    PartialImports,
    SilentPeers,
}

#[rustfmt::skip]
pub const FAULTS: [Fault; 13] = [
    Errors, Timeouts, EmptyAnswers, LostFiles, DeniedDeletion, ClockSteps, Rollbacks, TwoArchivers,
    Deaths, Trimming, Outages, PartialImports, SilentPeers,
];

type Work = Box<dyn FnOnce() + Send>;

pub struct Site {
    pub random: Xoshiro256PlusPlus,
    pub faults: Vec<Fault>,
    pub settings: ArchiverSettings,
    pub cluster: Cluster,
    pub files: BTreeMap<PathBuf, Vec<u8>>,
    /// The backups whose header cannot be read.
    pub undecryptable: Vec<PathBuf>,
    /// Uploads that have timed out, and may still arrive.
    pub late: Vec<(PathBuf, Vec<u8>)>,
    /// The living archivers by their numbers; `None` during a step.
    pub archivers: BTreeMap<usize, Option<Archiver>>,
    pub exits: Vec<Result<(), Failure>>,
    started: usize,
    work: Vec<(usize, Work)>,
    /// Whether other things happen during a request.
    pub interleaves: bool,
    pub has_writes: bool,
    /// Whether an archiver is started when there is none.
    pub is_supervised: bool,
    /// The number of requests for which S3 charges most: uploads, and pages of listings.
    pub charged: usize,
}

thread_local!(static SITE: RefCell<Option<Site>> = const { RefCell::new(None) });

pub fn with<T>(act: impl FnOnce(&mut Site) -> T) -> T {
    SITE.with_borrow_mut(|site| act(site.as_mut().unwrap()))
}

pub fn begin(seed: u64, settings: ArchiverSettings) {
    SITE.set(Some(Site {
        random: Xoshiro256PlusPlus::seed_from_u64(seed),
        faults: Vec::new(),
        settings,
        cluster: Cluster::new(),
        files: BTreeMap::new(),
        undecryptable: Vec::new(),
        late: Vec::new(),
        archivers: BTreeMap::new(),
        exits: Vec::new(),
        started: 0,
        work: Vec::new(),
        interleaves: false,
        has_writes: true,
        is_supervised: true,
        charged: 0,
    }));
}

impl Site {
    pub fn below(&mut self, bound: usize) -> usize {
        self.random.random_range(0..bound)
    }

    /// Returns true on average once in `calls` calls, if this fault is enabled.
    fn should_inject(&mut self, fault: Fault, calls: usize) -> bool {
        self.faults.contains(&fault) && self.below(calls) == 0
    }

    fn is_alive(&self, sender: usize) -> bool {
        sender == READER || self.archivers.contains_key(&sender)
    }

    /// Injects random writes and faults into the cluster and the object store, and keeps the
    /// archivers running.
    fn inject_events(&mut self) {
        if self.has_writes && self.below(3) == 0 {
            self.cluster.write();
        }
        if self.should_inject(ClockSteps, 60) {
            let seconds = [0, 0, 0, -2 * 86_400, 365 * 86_400, -30, 30, -3, 3][self.below(9)];
            let drift = self.below(300_000) as i64;
            self.cluster.set_clocks(seconds * SECOND as i64 + drift);
        }
        if self.should_inject(Rollbacks, 150) {
            let (lost, new) = (self.below(12), self.below(15));
            self.cluster.roll_back(lost);
            (0..new).for_each(|_| self.cluster.write());
        }
        if self.should_inject(Trimming, 40) {
            self.cluster.trimmed = self.cluster.log().len() - self.below(2);
        }
        if self.should_inject(PartialImports, 50) {
            self.cluster.begin_import();
        }
        if self.should_inject(Outages, 30) {
            self.cluster.elect();
        }
        self.cluster.is_down = self.should_inject(Outages, 10);
        if self.should_inject(SilentPeers, 40) {
            let outcomes = [Comparison::NoAnswer, Comparison::NotApplicable];
            self.cluster.comparison = outcomes[self.below(2)].clone();
        }
        if self.should_inject(LostFiles, 60) && !self.files.is_empty() {
            let place = self.below(self.files.len());
            let file = self.files.keys().nth(place).unwrap().clone();
            self.files.remove(&file);
        }
        if !self.late.is_empty() && self.below(4) == 0 {
            let (file, bytes) = self.late.remove(0);
            self.files.insert(file, bytes);
        }
        if self.should_inject(Deaths, 80) {
            self.archivers.pop_first();
        }
        if (self.archivers.is_empty() && self.is_supervised)
            || (self.archivers.len() == 1 && self.should_inject(TwoArchivers, 10))
        {
            self.started += 1;
            let (name, root) =
                (format!("archiver {}", self.started), place(self.started, ROOT.as_ref()));
            self.archivers.insert(self.started, Some(Archiver::new(name, root, self.settings)));
        }
    }
}

pub fn place(sender: usize, path: &Path) -> Place {
    Place::remote(Arc::new(Sender(sender)), path)
}

/// Lets up to a second pass, in which most archivers make a step and most work is done.
pub fn tick() {
    with(|site| {
        site.cluster.now += site.below(SECOND as usize) as u64;
        site.inject_events();
    });
    for number in with(|site| Vec::from_iter(site.archivers.keys().copied())) {
        let Some(mut archiver) = with(|site| site.archivers.get_mut(&number)?.take()) else {
            continue;
        };
        let step = archiver.step(&mut Sender(number));
        with(|site| match step {
            _ if !site.is_alive(number) => {}
            ControlFlow::Continue(_) => _ = site.archivers.insert(number, Some(archiver)),
            ControlFlow::Break(result) => {
                site.archivers.remove(&number);
                site.exits.push(result);
            }
        });
    }
    for (number, work) in with(|site| std::mem::take(&mut site.work)) {
        match with(|site| (site.is_alive(number), site.interleaves && site.below(3) == 0)) {
            (false, _) => {}
            (true, true) => with(|site| site.work.push((number, work))),
            (true, false) => work(),
        }
    }
}

/// The sender of requests: an archiver's number, or [`READER`].
struct Sender(usize);

/// Sometimes lets time pass. A long request lets another archiver take over.
fn maybe_interleave() {
    if with(|site| site.interleaves && site.below(8) == 0) {
        let ticks = with(|site| if site.should_inject(Timeouts, 30) { 60 } else { 1 });
        with(|site| site.interleaves = false);
        (0..ticks).for_each(|_| tick());
        with(|site| site.interleaves = true);
    }
}

impl Sender {
    fn request<T: Default>(
        &self,
        answer: impl FnOnce(&mut Site) -> io::Result<T>,
    ) -> io::Result<T> {
        maybe_interleave();
        with(|site| match !site.is_alive(self.0) || site.should_inject(Errors, 8) {
            true => Err(io::Error::other("InternalError")),
            false => answer(site),
        })
    }

    fn query<T: Default>(&self, answer: impl FnOnce(&mut Site) -> T) -> io::Result<T> {
        self.request(|site| {
            Ok(if site.should_inject(EmptyAnswers, 8) { T::default() } else { answer(site) })
        })
    }
}

impl Storage for Sender {
    fn list(&self, directory: &Path) -> io::Result<Listing> {
        self.query(|site| {
            let mut listing = Listing::from_iter(site.files.iter().filter_map(|(path, bytes)| {
                let name = path.strip_prefix(directory).ok()?.iter().next()?;
                Some((name.to_str()?.to_owned(), bytes.len() as u64))
            }));
            listing.dedup_by(|one, other| one.0 == other.0);
            site.charged += listing.len().div_ceil(1_000).max(1);
            listing
        })
    }

    fn has(&self, file: &Path) -> io::Result<bool> {
        self.query(|site| site.files.contains_key(file))
    }

    fn read(&self, file: &Path) -> io::Result<Vec<u8>> {
        self.query(|site| site.files.get(file).cloned().unwrap_or_default())
    }

    fn read_start(&self, file: &Path, length: u64) -> io::Result<Vec<u8>> {
        if with(|site| site.undecryptable.iter().any(|it| it == file)) {
            return Err(io::Error::other("bad password?"));
        }
        Ok(Storage::read(self, file)?.into_iter().take(length as usize).collect())
    }

    fn open(&self, file: &Path) -> io::Result<File> {
        let mut copy = tempfile::tempfile()?;
        copy.write_all(&Storage::read(self, file)?).map(|()| copy)
    }

    fn write(&self, file: &Path, bytes: &[u8]) -> io::Result<()> {
        self.request(|site| {
            site.charged += 1;
            if site.should_inject(Timeouts, 10) {
                site.late.push((file.to_owned(), bytes.to_owned()));
                return Err(io::ErrorKind::TimedOut.into());
            }
            site.files.insert(file.to_owned(), bytes.to_owned());
            Ok(())
        })
    }

    fn publish(&self, file: &Path, staged: Target) -> io::Result<()> {
        let (mut content, mut bytes) = (staged.file(), Vec::new());
        content.rewind()?;
        content.read_to_end(&mut bytes)?;
        self.write(file, &bytes)
    }

    fn remove(&self, directory: &Path, names: &[String]) -> io::Result<()> {
        names.iter().try_for_each(|name| {
            self.request(|site| match site.faults.contains(&DeniedDeletion) {
                true => Err(io::Error::other("AccessDenied")),
                false => {
                    site.files.remove(&directory.join(name));
                    Ok(())
                }
            })
        })
    }

    fn pause(&self, _: Duration) {}
}

impl Environment for Sender {
    fn now(&self) -> Duration {
        Duration::from_micros(self.wall().0)
    }

    fn wall(&self) -> WallTime {
        WallTime(with(|site| site.cluster.now))
    }

    fn read(&mut self, after: Option<LogIndex>) -> Result<LogRead, ReadError> {
        maybe_interleave();
        with(|site| {
            let most = 1 + site.below(8);
            site.cluster.read(after, most)
        })
    }

    fn digest(&mut self) -> Option<(RecordedDigest, u64)> {
        None
    }

    fn disconnect(&mut self) {
        with(|site| site.cluster.connection += 1);
    }

    fn backup(&self) -> Fetch {
        Box::new(|staged, _| with(|site| site.cluster.back_up(staged)))
    }

    fn spawn(&mut self, work: Work) {
        with(|site| site.work.push((self.0, work)));
    }
}
