//! `raft archive`: a continuous backup, made of full backups and the committed log. The archive is
//! the only state.
//!
//! - the files: `catalog`, `head`, `fulls` and `pieces`, at a `place`; the times in them: `timeline`;
//! - writing: the `archiver` has a `session` with a `follower`, a `writer` and `chores`, which prune
//!   by `retention`. Its `world` is `nodes`, or a simulation;
//! - reading: `reading`, for `restoring`, `verifying` and the `drill`.

mod archiver;
mod catalog;
mod chores;
pub mod drill;
mod follower;
mod fulls;
mod head;
mod metrics;
mod nodes;
mod pieces;
pub mod place;
mod reading;
mod reports;
mod restoring;
mod retention;
mod session;
mod timeline;
mod verifying;
pub mod world;
mod writer;

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;
use std::{process, thread};

use admin::protocol::archives::ArchiveStatus;
use client::cluster::Cluster;
use config::LogFormat;
use console::exit::Failure;
use console::logging;
use console::signals::{self, Hangup, Stop};
use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::oneshot;

pub use self::archiver::Archiver;
use self::metrics::Metrics;
use self::nodes::Nodes;
use self::place::Place;
pub use self::reading::{Archive, Visitor};
use self::reports::Reporter;
pub use self::timeline::{Cursor, Passes};
pub use self::verifying::Inspector;
use self::world::World;
use super::ownership;
use crate::options;
pub use crate::options::{Plan, Retention, Until};

/// Maximum time of a stop, if a node or the place hangs. Kubernetes allows 30 s.
const STOP_LIMIT: Duration = archiver::STOP_TIMEOUTS[1].saturating_add(Duration::from_secs(3));

/// Runs the subcommand.
pub fn archive(options: options::Archive) -> anyhow::Result<()> {
    let root = options.place.as_deref().map(Place::new).transpose()?;
    let cluster = Cluster::new(options.at.as_deref())?;
    let Some(root) = root else { return Ok(reports::forget(cluster)?) };
    let claim = |address| runtime::ports::claim(address, |_| Ok(()), "HTTP", "--metrics");
    let port = options.metrics.as_deref().map(claim).transpose()?;
    ownership::require_cluster(&cluster, "an archive")?;
    let root = root.outlasting_interrupts();
    root.list()?;
    logging::start("", log::LevelFilter::Info, LogFormat::Text);
    let stop = signals::take_over_within(Hangup::Stop, STOP_LIMIT)?;
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let name = format!("process {} on {host} ({:08x})", process::id(), rand::random::<u32>());
    let location = if root.is_remote { String::new() } else { format!(" on {host}") };
    let archiver = Archiver::new(name, root, options.plan);
    let (nodes, metrics) = (Nodes::new(cluster.addresses().to_vec()), Arc::<Metrics>::default());
    let ((end, ended), shared) = (oneshot::channel(), Arc::clone(&metrics));
    thread::spawn(move || end.send(run(archiver, nodes, &stop, &shared, &location)));
    let runtime = Builder::new_current_thread().enable_all().build_local(LocalOptions::default())?;
    runtime.block_on(async {
        port.map(|port| metrics.serve(port)).transpose()?;
        Ok(ended.await??)
    })
}

/// `location` completes the name of the place for other hosts.
fn run(
    mut archiver: Archiver,
    mut nodes: Nodes,
    stop: &Stop,
    metrics: &Metrics,
    location: &str,
) -> Result<(), Failure> {
    let (reporter, mut next_report) = (Reporter::start(), Duration::ZERO);
    loop {
        if stop.is_requested() {
            archiver.stop(nodes.now());
        }
        let pause = match archiver.step(&mut nodes) {
            ControlFlow::Continue(pause) => pause,
            ControlFlow::Break(result) => {
                reporter.finish();
                return result;
            }
        };
        let status = archiver.status(nodes.now());
        *metrics.values() = (status.as_ref().and_then(|it| it.restorable_us), archiver.counts);
        if let Some(status) = status.filter(|_| nodes.now() >= next_report) {
            next_report = nodes.now() + reports::INTERVAL;
            reporter.send(
                ArchiveStatus { place: status.place + location, ..status },
                nodes.addresses(),
            );
        }
        thread::sleep(pause);
    }
}
