//! Registers each blocked `XREAD` with the store, which answers it when an entry is added. Probes
//! and attempts remain as a fallback for a node that does not apply the log, or has too many
//! replies at once.

use super::Waiters;
use crate::node_requests::local_reply;

impl Waiters {
    /// Registers the stream readers among these waiters, whose first probe has seen `revision`.
    pub fn register_stream_readers(&self, new_waiters: &[u64], revision: u64) {
        for number in new_waiters {
            if let Some(reader) =
                self.all.get(number).and_then(|it| it.wait.reader(self.node, revision))
            {
                self.events.add_reader(*number, reader);
            }
        }
    }

    /// Unblocks a reader with the store's reply. Any attempt in flight only reads, so it can be
    /// abandoned.
    pub fn on_read(&mut self, number: u64, reply: Vec<u8>) {
        self.withdraw(number);
        self.finish(number, local_reply(reply));
    }
}
