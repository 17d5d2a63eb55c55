//! Requests between their arrival and their reply.
//!
//! In reading order:
//! - [`pending`]: the requests that wait, and the stage of each;
//! - `proposals`: passing a request to the Raft core;
//! - `forward`: forwarding a request to the leader; `long_replies`: its reply, if that needs parts;
//! - `read_index`: reads that run here although another node leads;
//! - `no_ops`: entries that only advance the log time; `timers`: commands that the machine
//!   schedules;
//! - `durable_copies`: how many nodes have an entry.

pub(super) mod durable_copies;
pub(super) mod forward;
pub(super) mod long_replies;
pub(super) mod no_ops;
pub mod pending;
pub(super) mod proposals;
pub(super) mod read_index;
pub(super) mod timers;

use messages::{LogIndex, NodeId, Term};
use states::{Micros, Time};

use self::durable_copies::DurableCopies;
use self::forward::ForwardedCopies;
use self::long_replies::LongReplies;
use self::no_ops::NoOps;
use self::pending::Requests;
use self::read_index::ReadIndexRequests;
use self::timers::Timers;
use crate::group::settings::ServerSettings;

/// A server's state concerning pending requests.
pub(super) struct RequestTables {
    pub pending: Requests,
    pub forwarded: ForwardedCopies,
    pub read_index_requests: ReadIndexRequests,
    pub long_replies: LongReplies,
    pub no_ops: NoOps,
    pub timers: Timers,
    pub durable_copies: DurableCopies,
    /// Leader and term when requests were last placed.
    pub led_by: Option<(NodeId, Term)>,
    /// The highest commit index that this node has received in an `AppendEntries`.
    pub leader_commit: LogIndex,
    /// A request came back during the turn, and the next turn may be able to place it.
    pub place_again: bool,
    /// Number of lease reads that may still run in this turn, before its messages are sent.
    pub lease_reads_left: usize,
    /// Time until which no request times out, because this node or another was busy just before.
    pub no_timeout_until: Time,
}

impl RequestTables {
    pub fn new(settings: &ServerSettings, heartbeat: Micros) -> RequestTables {
        RequestTables {
            pending: Requests::new(settings.waiting_bytes),
            forwarded: ForwardedCopies::new(settings, heartbeat),
            read_index_requests: ReadIndexRequests::default(),
            long_replies: LongReplies::new(settings, heartbeat),
            no_ops: NoOps::default(),
            timers: Timers::default(),
            durable_copies: DurableCopies::default(),
            led_by: None,
            leader_commit: LogIndex(0),
            place_again: false,
            lease_reads_left: 0,
            no_timeout_until: Time(0),
        }
    }
}
