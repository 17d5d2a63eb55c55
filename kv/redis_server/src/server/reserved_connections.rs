//! The connections beyond `max_clients`, through which members and operators can still reach a full
//! node. Without a secret, only their requests distinguish them from an application's.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

/// The reply to a client for which there is no room.
pub const MAX_CLIENTS_ERROR: &[u8] = b"-ERR max number of clients reached\r\n";
/// Maximum number of reserved connections.
const MAX_RESERVED: usize = 32;
/// Maximum time until the first byte. Members send at once, unlike the connections of a pool.
pub const FIRST_BYTE_TIMEOUT: Duration = Duration::from_millis(500);
/// Maximum time that a reserved connection stays open.
pub const LIFETIME: Duration = Duration::from_secs(10);

/// Counts the reserved connections.
#[derive(Default)]
pub struct ReservedSlots(Rc<Cell<usize>>);

/// One reserved connection. Released when dropped.
pub struct ReservedSlot(Rc<Cell<usize>>);

impl ReservedSlots {
    pub fn take(&self) -> Option<ReservedSlot> {
        (self.0.get() < MAX_RESERVED).then(|| {
            self.0.update(|taken| taken + 1);
            ReservedSlot(Rc::clone(&self.0))
        })
    }
}

impl Drop for ReservedSlot {
    fn drop(&mut self) {
        self.0.update(|taken| taken - 1);
    }
}

/// Returns whether a reserved connection may send this command. An operator must be able to raise
/// `maxclients` or to disconnect clients, and to free memory while that is short.
pub fn allows(command: &str, is_short: bool) -> bool {
    match command.split('|').next().unwrap_or_default() {
        "auth" | "config" | "raft.status" | "raft.history" | "raft.member" => true,
        "raft.record" | "raft.traffic" | "raft.takeover" | "raft.transfer" => true,
        "client" => matches!(command, "client|list" | "client|kill"),
        "info" | "select" | "scan" | "del" | "unlink" | "flushdb" | "flushall" => is_short,
        name => is_short && name.starts_with("raft."),
    }
}
