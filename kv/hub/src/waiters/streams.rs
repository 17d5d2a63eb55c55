//! Leaves each blocked `XREAD` with the store, which answers it where an entry is added. Looks and
//! attempts remain for a node that does not apply the log, or has too many replies at once.

use super::Waiters;
use crate::node_requests::said;

impl Waiters {
    /// Hands over the readers among the waiters whose first look has seen this revision.
    pub fn leave_with_store(&self, newcomers: &[u64], revision: u64) {
        for number in newcomers {
            if let Some(reader) =
                self.all.get(number).and_then(|it| it.wait.reader(self.node, revision))
            {
                self.events.add_reader(*number, reader);
            }
        }
    }

    /// Ends a wait with the store's reply. An attempt that is under way only reads.
    pub fn on_read(&mut self, number: u64, reply: Vec<u8>) {
        self.withdraw(number);
        self.finish(number, said(reply));
    }
}
