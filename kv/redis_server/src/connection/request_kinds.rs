//! Decides which kinds of request can share a batch.

use super::transactions::Transaction;
use crate::exactly_once::Once;
use crate::route_target::Slot;

/// Kind of a request, which decides what it can share a batch with. A batch of session commands may
/// be executed again as a whole (`messages::is_safe_to_retry`). A plain write in it would then take
/// effect twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A command that enters the log and takes effect each time.
    Plain,
    /// A session command, which enters the log and may safely be sent again.
    Once,
    /// The end of a session.
    Close,
    /// A request that only reads.
    Read,
    /// A request for the hub, or `WAIT`, which needs a batch of its own. Earlier replies must be
    /// sent before it, and later requests wait for it.
    Alone,
}

impl Kind {
    /// Returns the kind, or `None` for a request that the server answers itself. `transaction` is
    /// the one that an `EXEC` executes.
    pub fn of(slot: Slot, transaction: Option<&Transaction>) -> Option<Kind> {
        let store = |writes| if writes { Kind::Plain } else { Kind::Read };
        match slot {
            Slot::Store(command) => Some(store(command.is_write())),
            Slot::Exec => transaction.filter(|each| each.asks()).map(|each| store(each.writes())),
            Slot::Once(Once::Close(_)) => Some(Kind::Close),
            Slot::Once(_) => Some(Kind::Once),
            Slot::Watch => Some(Kind::Read),
            Slot::Own(_) | Slot::Invalid | Slot::Denied { .. } | Slot::Said(_) => None,
        }
    }
}

/// The kinds of request that a batch contains so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Holds {
    #[default]
    Nothing,
    Reads,
    /// Plain writes, with reads anywhere between them.
    Plain,
    /// Only commands of sessions.
    Once,
    /// Commands of sessions, then reads.
    OnceThenReads,
}

impl Holds {
    /// Returns the contents with another request added, or `None` if that request must begin a new
    /// batch.
    pub fn with(self, next: Kind) -> Option<Holds> {
        match (self, next) {
            (Holds::Nothing, Kind::Alone) => Some(Holds::Nothing),
            (Holds::Nothing | Holds::Reads, Kind::Read) => Some(Holds::Reads),
            (Holds::Nothing | Holds::Reads | Holds::Plain, Kind::Plain)
            | (Holds::Plain, Kind::Read) => Some(Holds::Plain),
            (Holds::Nothing, Kind::Once | Kind::Close) | (Holds::Once, Kind::Once) => {
                Some(Holds::Once)
            }
            (Holds::Once | Holds::OnceThenReads, Kind::Read) => Some(Holds::OnceThenReads),
            (Holds::Reads | Holds::Plain | Holds::OnceThenReads, Kind::Once)
            | (Holds::Once | Holds::OnceThenReads, Kind::Plain)
            | (_, Kind::Close | Kind::Alone) => None,
        }
    }
}
