//! The state of another cluster, with which a new one begins. Only the initial members get
//! it: a node that loses its disk later must never return with it, as if it had promised nothing.
//! Must never change the source.

use std::cell::Cell;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use console::exit::{self, Failure};
use messages::{Boot, ClusterId, Level, SnapshotMeta};
use servers::group::apply::sessions::Sessions;
use servers::group::outcomes::Program;
use servers::group::snapshots::{self, all_chunks, version_in};
use servers::lifecycle::{Directory, bootstrap, creation, offline_replay};
use servers::machine::{Chunks, StateMachine};
use servers::os::log;
use servers::storage::application::{self, Application};
use servers::storage::backup::{self, StandaloneFile};
use servers::storage::format::snapshot::Reader;
use servers::storage::{self, DirectoryDisk, Identity, OpenError, Superblock};
use succession::Plan;

use crate::boxed_machine::BoxedMachine;
use crate::embedded::Cause;
use crate::{DriverSettings, Embedded};

/// Where a new cluster gets its state.
#[derive(Clone, Debug)]
pub enum RestoreSource {
    /// A backup.
    Backup(PathBuf),
    /// The data directory of a stopped node.
    Survivor(PathBuf),
}

/// Fills the empty directory of an initial member with a state that was checked.
pub type Restore = Box<dyn FnOnce(&mut DirectoryDisk, &Identity) -> Result<(), OpenError>>;

impl RestoreSource {
    /// Reads the source if the node may bootstrap a cluster, and names it in the node's offer.
    pub(crate) fn prepare(
        &self,
        DriverSettings { config, application, .. }: &DriverSettings,
        found: &mut Directory,
        embedded: (&Embedded, &Cell<Option<Cause>>),
        machine: impl FnOnce() -> BoxedMachine,
    ) -> Result<Option<Restore>, Failure> {
        let (setter, path) = match self {
            RestoreSource::Backup(path) => ("Builder::restore", path),
            RestoreSource::Survivor(path) => ("Builder::recover", path),
        };
        let refuse = |why: String| Failure::new(exit::DATA, format!("{setter}: {why}"));
        let data = config.data.display();
        if path
            .canonicalize()
            .is_ok_and(|path| config.data.canonicalize().is_ok_and(|data| path.starts_with(data)))
        {
            return Err(refuse(format!("the source must be outside the data directory {data}")));
        }
        match found {
            Directory::Empty(Some(bootstrapper)) if bootstrapper.offer().objection.is_none() => {
                let read = match self {
                    RestoreSource::Backup(_) => {
                        of_backup(path, application, embedded.0.program, machine()).map_err(
                            |refusal| {
                                embedded.1.set(refusal.is_outdated.then_some(Cause::Outdated));
                                refusal.why
                            },
                        )
                    }
                    RestoreSource::Survivor(_) => {
                        of_survivor(path, application, embedded, machine(), Purpose::Recovery)
                    }
                };
                let (cluster, meta, restore) = read.map_err(refuse)?;
                bootstrapper.restore(cluster, meta.position);
                bootstrapper.adopt_role(&meta);
                return Ok(Some(restore));
            }
            Directory::Intact(found) if bootstrap::began_empty(&found.identity) => {
                return Err(refuse(format!(
                    "{data} belongs to a cluster that was not restored. Stop all its nodes, and \
                     use empty data directories"
                )));
            }
            // Its own bootstrap has just created it, and it has never run.
            Directory::Intact(found) if found.incarnation == Boot(0) && !found.identity.joined => {}
            _ => log::warn!(
                "{setter} is ignored, since the node in {data} is not bootstrapping a new cluster"
            ),
        }
        Ok(None)
    }
}

type Read = Result<(ClusterId, SnapshotMeta, Restore), String>;

/// Why a program cannot begin with a backup.
pub(crate) struct Refusal {
    pub why: String,
    is_outdated: bool,
}

impl From<String> for Refusal {
    fn from(why: String) -> Refusal {
        Refusal { why, is_outdated: false }
    }
}

/// Reads a backup. The program must be able to load it before any directory is filled with it, or the
/// next attempt would find that directory in use.
pub(crate) fn of_backup(
    path: &Path,
    own: &Application,
    program: Program,
    mut machine: BoxedMachine,
) -> Result<(ClusterId, SnapshotMeta, Restore), Refusal> {
    let name = path.display();
    let file = File::open(path).map_err(|error| format!("cannot open {name}: {error}"))?;
    let mut file = StandaloneFile::new(file, name.to_string());
    match backup::take_label(&mut file).map_err(describe)?.map(Application::Named) {
        Some(owner) if owner == *own => {}
        Some(owner) => return Err(format!("{name} belongs to {owner}, not to {own}").into()),
        None => {
            return Err(format!(
                "{name} is not a backup of {own}: it contains no application name"
            )
            .into());
        }
    }
    let mut reader = backup::read(&file).map_err(describe)?;
    reader.verify(|_| {}).map_err(describe)?;
    let (cluster, meta) = (reader.cluster(), reader.meta().clone());
    let stored = version_in(&mut backup::read(&file).map_err(describe)?).map_err(describe)?;
    if stored > program.version {
        let why =
            format!("{name} needs version {stored} of the application, not {}", program.version);
        return Err(Refusal { why, is_outdated: true });
    }
    if let Some(why) = program.refusal_of(stored) {
        return Err(format!("{name}: {why}").into());
    }
    if machine.hosting_mut().on_disk().is_none() {
        let mut reader = backup::read(&file).map_err(describe)?;
        snapshots::restore(&mut reader, &mut (machine, Sessions::default())).map_err(describe)?;
    }
    let offered = meta.clone();
    let restore = move |disk: &mut DirectoryDisk, identity: &Identity| {
        let reader = backup::read(&file)?;
        let is_same = reader.cluster() == cluster && *reader.meta() == offered;
        let error = (!is_same).then(|| io::Error::other("it has changed since the node started"));
        let chunks = &mut Copying { reader, error };
        creation::create_restored_application(disk, identity, &offered, chunks)
            .inspect(|()| admin::server::audit::restored(offered.position.index))
    };
    Ok((cluster, meta, Box::new(restore)))
}

/// Why a new cluster begins with the state of a stopped node.
pub(crate) enum Purpose {
    Recovery,
    /// The new cluster supersedes the node's own.
    Takeover(Option<Box<Plan>>),
}

/// Reads the directory of a stopped node.
pub(crate) fn of_survivor(
    path: &Path,
    own: &Application,
    (embedded, cause): (&Embedded, &Cell<Option<Cause>>),
    machine: BoxedMachine,
    purpose: Purpose,
) -> Read {
    let (name, disk) = (path.display(), DirectoryDisk::open_read_only(path).map_err(describe)?);
    let owner = application::of(&disk).map_err(describe)?;
    if let Some(why) = owner.and_then(|owner| own.refusal(&owner, embedded.is_untyped)) {
        return Err(format!("{name} {why}"));
    }
    let superblock = Superblock::read(&disk).map_err(describe)?;
    if !superblock.kind.holds_data() {
        return Err(format!(
            "{name} belongs to a witness and holds no data. Use a data node's directory"
        ));
    }
    if storage::has_wrong_data(&disk).map_err(|error| error.to_string())? {
        return Err(format!("{name} holds wrong data. Use another node's directory, or a backup"));
    }
    if superblock.known_incarnations.is_suspect() {
        log::warn!("{name} is suspect, so the new cluster may hold wrong data");
    } else if storage::is_disputed(&disk).map_err(|error| error.to_string())? {
        log::warn!("{name} is disputed, so the new cluster may hold wrong data");
    }
    let cluster = superblock.identity.cluster;
    let found = offline_replay::read_application(&disk, cluster, machine, embedded.program);
    let is_outdated = matches!(&found, Err(OpenError::Io(error)) if error.is_outdated());
    cause.set(is_outdated.then_some(Cause::Outdated));
    let (mut found, _) = found.map_err(|error| format!("{name}: {}", describe(error)))?;
    if found.meta.position.index.0 == 0 {
        return Err(format!("{name} holds no entries. Use another node's directory, or a backup"));
    }
    if found.state.0.scheduling().is_typed() {
        // A lost cluster cannot be upgraded, so its state may use any encoding that it needs.
        found.state.0.raise_level(Level::NEWEST);
    }
    // A takeover moves the node's files away before it writes the state, so find out now whether it can.
    let mut chunks = all_chunks(&mut found.state);
    while chunks.next().is_some() {}
    if let Some(error) = chunks.take_read_error() {
        return Err(format!(
            "the state in {name} cannot be written as a snapshot: {error}. Start this node with a \
             program that leaves that value out; see \"When snapshots fail\" in docs/library.md"
        ));
    }
    let meta = found.meta.clone();
    let restore = move |disk: &mut DirectoryDisk, identity: &Identity| {
        let mut chunks = all_chunks(&mut found.state);
        let (meta, chunks) = (&found.meta, &mut *chunks);
        match purpose {
            Purpose::Recovery => {
                creation::create_restored_application(disk, identity, meta, chunks)
            }
            Purpose::Takeover(plan) => {
                creation::create_successor(disk, identity, meta, chunks, (cluster, plan.as_deref()))
            }
        }
    };
    Ok((cluster, meta, Box::new(restore)))
}

/// Leaves out the advice for a node that starts on such a file.
pub(crate) fn describe(error: OpenError) -> String {
    match error {
        OpenError::Empty { file } => format!("{file} does not exist"),
        OpenError::Damaged(damage) => damage.to_string(),
        other => other.to_string(),
    }
}

/// The chunks of a backup, which are not interpreted.
struct Copying<'a> {
    reader: Reader<'a, StandaloneFile>,
    error: Option<io::Error>,
}

impl Chunks for Copying<'_> {
    fn next(&mut self) -> Option<Vec<u8>> {
        self.reader.next_chunk().unwrap_or_else(|error| {
            self.error = Some(io::Error::other(describe(error)));
            None
        })
    }

    fn take_read_error(&mut self) -> Option<io::Error> {
        self.error.take()
    }
}
