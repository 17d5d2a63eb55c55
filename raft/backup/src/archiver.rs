//! The archiver continuously stores full backups and the committed log. It keeps no state outside
//! the archive.
//!
//! The [`Archiver`] takes ownership of an archive directory, and opens a `session` for it. The
//! session checks new entries for `continuity`, stores them with the `writer`, and runs
//! `maintenance`, which prunes according to `retention`. Clocks, threads and the cluster come from
//! an [`environment`], which tests simulate.

// Design notes:
//
// - Why is the archiver a client, and not a learner? A leader keeps log for its members, and slows
//   down for them. Nodes know nothing of an archiver, so it cannot hold them up.
// - Why not copy segment files? They differ between nodes, and hold entries that were never
//   committed. Committed entries are the same everywhere, so any node can continue an archive, and
//   pieces may overlap. That makes crashes, merging and a second archiver harmless without a lock,
//   which rclone does not offer.
// - Why a read barrier for each excerpt? A node that is cut off looks like one of an idle cluster.
//   After the barrier, the archive can claim all writes up to that time.
// - Why its own full backups? `raft-backup` deletes by count, and would remove one that the log
//   depends on.
// - How is a backup compared with other nodes? They cannot go back to its entry, so its node asks
//   for a deep check, and takes the snapshot at that check's entry (`group/integrity/backups.rs`).
//   The client computes the deep digest from the file. That also covers faults in writing the
//   snapshot, needs no new message or level, and works with older peers.
// - Why does the head record the size of each full backup? A name only shows that an upload began.
//   A temporary name helps where files are written in place, but rclone does not sync them.
// - Why is the newest verified backup kept without its log? The log would grow for as long as a
//   node is missing.
// - Why does a drill report to the nodes? It ends before Prometheus could scrape it, and the nodes
//   are scraped wherever it runs.
// - Why does damage reach the archiver in two ways? A drill may have a read-only key, or may not
//   reach the cluster. So the nodes pass its report on, and it also leaves a marker file. The head
//   lists the IDs of the reports, so that a file that was stored again is not distrusted again.
// - Why does a restore refuse to fall back to an older state? The damaged file may have an intact
//   copy elsewhere, and only the operator can accept the loss
//   (`raft/backup/src/restore/contents.rs`).
// - Why read a header before each deletion? Names do not show a wrong password on every kind of
//   remote, but encrypted content does. The check comes before the upload, since a backup written
//   with the wrong password would pass it the next time.
// - Why compare log times? A single node that is rolled back reuses indexes and terms. So each new
//   connection must repeat the last archived entry, and each piece begins with the position and
//   time of the entry before it. A full backup is stored only after the log has reached it, so that
//   it cannot be of a future that is then lost.
// - Why does the head list the setbacks of the clocks? Between two full backups whose times do not
//   enclose a time, the log passes it only if the clocks were set back across it. So a restore
//   reads only the stretches with such a setback, and the one between those backups. Entries that
//   0.3.0 has archived count as one unknown setback.
// - Why is the archive listed so rarely? S3 charges for each 1,000 names, so the interval is 150 s
//   for each such page. The newest full backup is looked up every 30 s, which needs no listing.
// - Why does the archiver report to each member? A report in the log would keep an idle cluster
//   writing, and would need a leader and a new level.
// - What can a listing not show? Damage within a file, and an upload from before a rollback that
//   arrives after another archiver has continued. A restore refuses both, and `raft inspect` finds
//   them, but the reported range includes them until a drill meets them. The next full backup makes
//   the latest writes restorable again.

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
