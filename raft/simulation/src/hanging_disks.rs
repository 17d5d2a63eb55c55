//! Disks that finish no operation for a while. Unlike a paused node, such a node still answers
//! heartbeats.

use std::collections::BTreeMap;

use crate::workload::Workload;
use crate::world::{Event, World};

/// Interval at which a waiting operation checks whether its disk still hangs, in microseconds.
const POLL_INTERVAL: u64 = 100_000;

/// A thread of a node that uses the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DiskThread {
    /// The writer of the log.
    Writer,
    /// The background worker, which stores snapshots.
    Worker,
}

/// The time until which each thread of a host hangs.
pub(crate) type HangingDisks = BTreeMap<(usize, DiskThread), u64>;

impl<W: Workload> World<W> {
    /// Makes all disk operations of a node hang until this time.
    pub(crate) fn hang_disk(&mut self, node: usize, until: u64) {
        self.hang_thread(node, DiskThread::Writer, until);
        self.hang_thread(node, DiskThread::Worker, until);
    }

    pub(crate) fn hang_thread(&mut self, node: usize, thread: DiskThread, until: u64) {
        self.trace(|| format!("n{}: {thread:?} hangs", self.nodes[node].id));
        self.hanging_disks.insert((node, thread), until);
    }

    /// Schedules the end of a disk operation again if its thread hangs. Returns whether it does.
    pub(crate) fn postpone_if_hanging(
        &mut self,
        node: usize,
        run: u32,
        thread: DiskThread,
    ) -> bool {
        let hangs = self.hanging_disks.get(&(node, thread)).is_some_and(|until| self.now < *until);
        if hangs {
            let event = match thread {
                DiskThread::Writer => Event::Sync { node, run },
                DiskThread::Worker => Event::Keep { node, run },
            };
            self.schedule(self.now + POLL_INTERVAL, event);
        }
        hangs
    }
}
