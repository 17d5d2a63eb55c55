//! Checks that an archive keeps up with the running cluster. It uses the cluster's log and clocks,
//! so that neither an idle cluster nor a wrong clock on this host fails a drill.

use std::time::{Duration, Instant};

use console::exit::Failure;
use jiff::SignedDuration;
use messages::{LogIndex, Payload};
use servers::os::clock;

use super::RunningCluster;
use crate::archiver::ClusterEnvironment;
use crate::archiver::environment::{Environment, ReadError};
use crate::formats::pieces::data_error;
use crate::restore::archive_reader::Archive;
use crate::selection::until::time;

/// Maximum lag of an archive, which equals the time that the nodes wait for a silent archiver.
const MAX_LAG: Duration = Duration::from_secs(30);
/// Maximum lag in multiples of the archiver's interval, if that is longer.
const MAX_LAG_INTERVALS: u32 = 3;

/// Fails if an archive that was opened after `begun` is well behind, and lacks writes.
pub fn require_current(
    archive: &Archive,
    running: &RunningCluster,
    begun: Instant,
) -> Result<(), Failure> {
    // Without its head, the archive fails the drill anyway.
    let Some(head) = &archive.head else { return Ok(()) };
    let mut nodes = ClusterEnvironment::new(running.cluster.new_client());
    let now = nodes.read(None).ok().and_then(|read| read.now).unwrap_or_else(clock::wall);
    let reach = head.restorable_until();
    let lag = Duration::from_micros(now.0.saturating_sub(reach.0)).saturating_sub(begun.elapsed());
    let interval = Duration::from_millis(head.interval_ms.unwrap_or_default());
    if lag <= MAX_LAG.max(interval * MAX_LAG_INTERVALS)
        || !has_writes_after(archive.end, &mut nodes, running)
    {
        return Ok(());
    }
    Err(data_error(format!(
        "{} ends at {}, {:#} ago, and lacks the cluster's writes after entry {}. Start its archiver, or \
         move the archive away if it is no longer written",
        archive.place,
        time(reach),
        SignedDuration::from_secs(lag.as_secs().cast_signed()),
        archive.end
    )))
}

fn has_writes_after(
    mut index: LogIndex,
    nodes: &mut ClusterEnvironment,
    running: &RunningCluster,
) -> bool {
    loop {
        let read = match nodes.read(Some(index)) {
            Ok(read) => read,
            // The log has moved on too far, or was rolled back.
            Err(ReadError::Trimmed | ReadError::Short) => return true,
            // Without a leader, nobody serves the log, so any entry counts.
            Err(_) => return running.status.members.iter().any(|it| it.commit > Some(index.0)),
        };
        let Some(entries) = read.excerpt.entries() else { return true };
        if entries.iter().any(|entry| matches!(entry.payload, Payload::Batch(_))) {
            return true;
        }
        if read.now.is_some() || entries.is_empty() {
            return false;
        }
        index = read.excerpt.last.index;
    }
}
