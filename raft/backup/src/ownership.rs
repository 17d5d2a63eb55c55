//! Distinguishes the data and clusters of the key-value store from those of applications that embed
//! a node.

use std::fmt::Display;
use std::path::Path;
use std::time::Duration;

use admin::protocol::report;
use client::cluster::Cluster;
use client::login;
use console::exit::{self, Failure};
use messages::{Item, Payload};
use servers::group::snapshots::of_machine;
use servers::machine::StateMachine;
use servers::storage::application::{self, Application};
use servers::storage::{self, DirectoryDisk, Inspection};
use store::Store;
use store::arguments::Arguments;
use store::scope::Scope;
use store::transactions::Transaction;

/// Maximum time to wait for a node's status.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the application that owns a data directory. The content decides if the directory has
/// lost its identity, or was created by `Node::start`, whose state machine may be the store.
pub fn of(disk: &DirectoryDisk, found: &Inspection) -> Application {
    let items = found.entries.iter().flat_map(|entry| match &entry.payload {
        Payload::Batch(items) => &items[..],
        _ => &[],
    });
    let mut commands = items.filter_map(|item| match item {
        Item::Command(command) | Item::SessionCommand { command, .. } => {
            Some(Arguments::decode(command))
        }
        _ => None,
    });
    let is_store = match application::of(disk).unwrap_or_default() {
        Some(Application::Unnamed) => {
            let has_commands = commands.clone().next().is_some();
            commands.all(|command| command.is_some_and(is_known))
                && has_snapshot_of_store(disk, found).unwrap_or(has_commands)
        }
        Some(known) => return known,
        None => {
            commands.all(|it| it.is_some()) && has_snapshot_of_store(disk, found) != Some(false)
        }
    };
    if is_store { Application::Store } else { Application::Unnamed }
}

fn is_known(mut command: Arguments) -> bool {
    Scope::take(&mut command);
    Transaction::of(&command).is_some() || store::rows::find(command.shift()).is_some()
}

/// Returns whether the store can restore the snapshot's first state machine chunk, if there is one.
fn has_snapshot_of_store(disk: &DirectoryDisk, found: &Inspection) -> Option<bool> {
    let (meta, mut store) = (found.snapshot.as_ref()?, Store::new());
    let mut reader = storage::snapshot(disk, storage::cluster_of(disk)?, meta.position).ok()?;
    store.raise_level(meta.level);
    loop {
        if let Some(chunk) = of_machine(&reader.next_chunk().ok()??) {
            return Some(store.restore(chunk).is_ok());
        }
    }
}

/// Returns the error for a file or directory that is not the store's.
pub fn refusal(name: impl Display, owner: &Application, advice: &str) -> Failure {
    let store = Application::Store;
    let text = format!("{name} belongs to {owner}, not to {store}. Nothing was changed. {advice}");
    Failure::new(exit::DATA, text)
}

/// Fails if a directory belongs to an application other than the store. Other errors are left to
/// the node's startup.
pub fn require_directory(path: &Path) -> Result<(), Failure> {
    let by_content = || {
        let disk = DirectoryDisk::open_read_only(path).ok()?;
        Some(of(&disk, &storage::inspect(&disk).ok()?))
    };
    match application::at(path).or_else(by_content) {
        None | Some(Application::Store) => Ok(()),
        Some(owner) => Err(refusal(path.display(), &owner, "Use another directory")),
    }
}

/// Fails if a cluster reports that it runs an embedded application. `what` names the operation that
/// needs the store.
pub fn require_cluster(cluster: &Cluster, what: &str) -> Result<(), Failure> {
    let status = cluster.addresses().iter().find_map(|at| login::dialer().status(at, TIMEOUT).ok());
    let Some(name) = status.and_then(|json| report::application(&json)) else { return Ok(()) };
    let (store, found) = (Application::Store, Application::Named(name));
    let text = format!("{what} needs {store}, but this cluster runs {found}. Nothing was changed");
    Err(Failure::new(exit::FAILED, text))
}
