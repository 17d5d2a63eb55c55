//! The embedded nodes of this process that were told to stop. Dropping a handle does not wait for
//! its node, so whoever needs the same directory or ports waits here.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use config::Config;
use servers::os::threads::Threads;
use tokio::sync::watch;

use crate::{Error, ports};

static STOPPING: Mutex<Vec<Stopping>> = Mutex::new(Vec::new());

/// How a node has ended, once it has. Its thread publishes that as its last act.
#[derive(Clone)]
pub(crate) struct End {
    pub result: watch::Receiver<Option<Result<(), Error>>>,
    pub thread: Threads,
}

impl End {
    pub async fn wait(mut self) -> Result<(), Error> {
        let result = self.result.wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
        self.thread.join();
        result.unwrap_or_else(|| Err(Error::new("the node's runtime has panicked")))
    }
}

struct Stopping {
    data: PathBuf,
    ports: Vec<u16>,
    end: End,
}

/// Returns the ports at which a node listens.
pub(crate) fn ports_of(config: &Config) -> Vec<u16> {
    let addresses = [&config.client_listen, &config.peer_listen, &config.http_listen];
    addresses.into_iter().map(|address| ports::port(address)).filter(|port| *port != 0).collect()
}

pub(crate) fn add(config: &Config, end: End) {
    let (data, ports) = (real(&config.data), ports_of(config));
    all().push(Stopping { data, ports, end });
}

/// Waits for the stopping nodes that have one of these directories or ports.
pub(crate) async fn wait_for(directories: &[&Path], ports: &[u16]) {
    let directories = Vec::from_iter(directories.iter().map(|directory| real(directory)));
    let is_in_the_way = |node: &Stopping| {
        directories.contains(&node.data) || node.ports.iter().any(|port| ports.contains(port))
    };
    for end in ends(is_in_the_way) {
        drop(end.wait().await);
    }
}

/// Blocks until the stopping nodes inside this directory have ended.
pub fn join_below(directory: &Path) {
    let directory = real(directory);
    ends(|node| node.data.starts_with(&directory)).iter().for_each(|end| end.thread.join());
}

fn ends(of: impl Fn(&Stopping) -> bool) -> Vec<End> {
    all().iter().filter(|node| of(node)).map(|node| node.end.clone()).collect()
}

fn all() -> MutexGuard<'static, Vec<Stopping>> {
    let mut all = STOPPING.lock().unwrap_or_else(PoisonError::into_inner);
    all.retain(|node| node.end.result.has_changed().is_ok()); // fails once the thread has ended
    all
}

/// Resolves links, also above a directory that its node is yet to create.
fn real(path: &Path) -> PathBuf {
    let resolve =
        |above: &Path| Some(above.canonicalize().ok()?.join(path.strip_prefix(above).ok()?));
    path.ancestors().find_map(resolve).unwrap_or_else(|| path.to_owned())
}
