//! Requests to transfer leadership, to change the members and to raise the level.
//!
//! [`requests`] passes these to the Raft core, and waits for their results. Most come from an
//! operator. A server also makes its own: [`auto_upgrade`] decides when the level rises, and
//! [`leadership`](super::leadership) lets a better node lead.

pub mod auto_upgrade;
pub mod levels;
pub mod requests;

use states::Time;

use self::auto_upgrade::AutoUpgrade;
use self::requests::AdminRequests;
use crate::group::settings::ServerSettings;

/// A server's admin requests, and the state from which it decides to make its own.
pub(super) struct AdminTables {
    pub requests: AdminRequests,
    pub upgrade: AutoUpgrade,
    /// When this node may next try to log the initial members.
    pub next_log_members_attempt: Time,
    /// The node is about to stop, and gives up leadership if another node can lead.
    pub is_retiring: bool,
    /// The node refuses new batches.
    pub is_stopping: bool,
}

impl AdminTables {
    pub fn new(settings: &ServerSettings, now: Time) -> AdminTables {
        AdminTables {
            requests: AdminRequests::new(settings.max_busy),
            upgrade: AutoUpgrade::new(settings),
            next_log_members_attempt: now,
            is_retiring: false,
            is_stopping: false,
        }
    }
}
