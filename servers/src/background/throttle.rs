//! Balances a server against its background work: that work yields to clients, and the server
//! yields to a copy of its state that takes too much memory, or that the log would outrun.

use states::{Micros, Time};

use crate::background::worker::Worker;
use crate::group::server::Server;
use crate::machine::StateMachine;
use crate::machine::headroom::Ceiling;
use crate::os::log::info;

/// Time between two checks of the memory.
const POLL_INTERVAL: Micros = Micros(2_000);

#[derive(Default)]
pub struct Throttle {
    /// The time of the last turn, if a request or a log write was waiting in it.
    waits_since: Option<Time>,
    ceiling: Option<Ceiling>,
    next_memory_check: Time,
    has_backpressure: bool,
}

impl Throttle {
    /// Pauses or resumes applying entries, depending on memory use and on the snapshot's progress.
    /// Must be called in each turn, before entries are applied.
    pub fn apply_backpressure<M: StateMachine + 'static>(
        &mut self,
        server: &mut Server<M>,
        thread: &Worker<M>,
    ) {
        if !thread.holds_copy() {
            (self.ceiling, self.has_backpressure) = (None, false);
        } else if server.now() >= self.next_memory_check && !self.has_backpressure {
            self.next_memory_check = server.now() + POLL_INTERVAL;
            self.has_backpressure = self.ceiling.get_or_insert_with(Ceiling::now).is_reached();
            if self.has_backpressure {
                info!(
                    "memory is low: writes are throttled until a snapshot or a consistency check \
                     finishes"
                );
            }
        }
        server.apply_backpressure(
            self.has_backpressure
                || thread.demand().must_log_wait(server.leader_snapshot_min_bytes()),
        );
    }

    /// Tells the background worker how long requests have waited, and how far its snapshot should
    /// be. Must be called at the end of each turn.
    pub fn report_demand<M: StateMachine + 'static>(
        &mut self,
        server: &Server<M>,
        thread: &Worker<M>,
    ) {
        let (now, log) = (server.now(), server.replica().log());
        let waits = server.pending_request_count() > 0 || log.durable_index() < log.last().index;
        if let Some(since) = std::mem::replace(&mut self.waits_since, waits.then_some(now)) {
            thread.demand().note_wait(now - since);
        }
        thread
            .demand()
            .set_target_bytes(server.snapshots().pacing_target(server.view(), server.applier()));
    }
}
