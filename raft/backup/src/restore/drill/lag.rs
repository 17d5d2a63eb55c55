//! Checks that an archive keeps up with the running cluster. It goes by the cluster's log and clocks, so
//! that neither an idle cluster nor a wrong clock on this host fails a drill.

use std::time::{Duration, Instant};

use console::exit::Failure;
use jiff::SignedDuration;
use messages::{LogIndex, Payload};
use servers::os::clock;

use super::Running;
use crate::archiver::Nodes;
use crate::archiver::environment::{Unread, World};
use crate::formats::pieces::bad;
use crate::restore::archive_reader::Archive;
use crate::selection::until::time;

/// Time by which an archive may be behind: as long as the nodes wait for a silent archiver.
const TOLERANCE: Duration = Duration::from_secs(30);
/// Number of the archiver's intervals that are tolerated, if that is more.
const INTERVALS: u32 = 3;

/// Fails if an archive that was opened after `begun` is well behind, and lacks writes.
pub fn require_current(
    archive: &Archive,
    running: &Running,
    begun: Instant,
) -> Result<(), Failure> {
    // Without its head, the archive fails the drill anyway.
    let Some(head) = &archive.head else { return Ok(()) };
    let mut nodes = Nodes::new(running.cluster.another());
    let now = nodes.read(None).ok().and_then(|read| read.now).unwrap_or_else(clock::wall);
    let reach = head.restorable_until();
    let lag = Duration::from_micros(now.0.saturating_sub(reach.0)).saturating_sub(begun.elapsed());
    let interval = Duration::from_millis(head.interval_ms.unwrap_or_default());
    if lag <= TOLERANCE.max(interval * INTERVALS)
        || !has_writes_after(archive.end, &mut nodes, running)
    {
        return Ok(());
    }
    Err(bad(format!(
        "{} ends at {}, {:#} ago, and lacks the cluster's writes after entry {}. Start its archiver, or \
         move the archive away if it is no longer written",
        archive.place,
        time(reach),
        SignedDuration::from_secs(lag.as_secs().cast_signed()),
        archive.end
    )))
}

fn has_writes_after(mut index: LogIndex, nodes: &mut Nodes, running: &Running) -> bool {
    loop {
        let read = match nodes.read(Some(index)) {
            Ok(read) => read,
            // The log has moved on too far, or was rolled back.
            Err(Unread::Trimmed | Unread::Short) => return true,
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
