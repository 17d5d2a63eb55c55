//! The archiver continuously stores full backups and the committed log. It keeps no state outside
//! the archive.
//!
//! The [`Archiver`] takes ownership of an archive directory, and opens a `session` for it. The
//! session checks new entries for `continuity`, stores them with the `writer`, and runs
//! `maintenance`, which prunes according to `retention`. Clocks, threads and the cluster come from
//! an [`environment`], which tests simulate.

mod cluster_environment;
mod continuity;
pub mod environment;
mod lifecycle;
mod maintenance;
pub mod metrics;
pub mod reports;
mod retention;
mod session;
pub mod settings;
mod writer;

use std::ops::ControlFlow;
use std::thread;
use std::time::Duration;

use admin::protocol::archives::ArchiveStatus;
use client::cluster::Cluster;
use console::exit::Failure;
use console::signals::Stop;

pub(crate) use self::cluster_environment::ClusterEnvironment;
use self::environment::Environment;
pub use self::lifecycle::Archiver;
use self::metrics::Metrics;
use self::reports::Reporter;

/// Maximum time that a shutdown may take if a node or the storage hangs. Kubernetes allows 30 s.
pub const SHUTDOWN_TIMEOUT: Duration =
    lifecycle::STOP_TIMEOUTS[1].saturating_add(Duration::from_secs(3));

/// Runs an archiver against a cluster until it stops or fails, and publishes its status. `location`
/// is appended to the archive's path in reports, so that other hosts can identify it.
pub fn run(
    mut archiver: Archiver,
    cluster: Cluster,
    stop: &Stop,
    metrics: &Metrics,
    location: &str,
) -> Result<(), Failure> {
    let mut nodes = ClusterEnvironment::new(cluster);
    let (reporter, mut next_report) = (Reporter::start(), Duration::ZERO);
    loop {
        if stop.is_requested() {
            archiver.stop(nodes.now());
        }
        reporter.damage().for_each(|damage| archiver.on_damage(&damage));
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
            next_report = nodes.now() + reports::REPORT_INTERVAL;
            reporter.send(
                ArchiveStatus { place: status.place + location, ..status },
                nodes.addresses(),
            );
        }
        thread::sleep(pause);
    }
}
