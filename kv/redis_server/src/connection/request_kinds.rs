//! Decides which kinds of request can share a batch.

use super::transactions::Transaction;
use crate::route_target::RouteTarget;
use crate::session_request::SessionRequest;

/// Kind of a request, which decides what it can share a batch with. A batch of session commands may
/// be executed again as a whole (`messages::is_safe_to_retry`). A plain write in it would then take
/// effect twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    /// A command that enters the log and takes effect each time.
    Plain,
    /// A session command, which enters the log and may safely be sent again.
    Session,
    /// The end of a session.
    CloseSession,
    /// A request that only reads.
    Read,
    /// A request for the hub, or `WAIT`, which needs a batch of its own. Earlier replies must be
    /// sent before it, and later requests wait for it.
    Alone,
}

impl RequestKind {
    /// Returns the kind, or `None` for a request that the server answers itself. `transaction` is
    /// the one that an `EXEC` executes.
    pub fn of(target: RouteTarget, transaction: Option<&Transaction>) -> Option<RequestKind> {
        let store = |writes| if writes { RequestKind::Plain } else { RequestKind::Read };
        match target {
            RouteTarget::Store(command) => Some(store(command.is_write())),
            RouteTarget::Exec => {
                transaction.filter(|each| each.involves_store()).map(|each| store(each.writes()))
            }
            RouteTarget::Session(SessionRequest::Close(_)) => Some(RequestKind::CloseSession),
            RouteTarget::Session(_) => Some(RequestKind::Session),
            RouteTarget::Watch => Some(RequestKind::Read),
            RouteTarget::Server(_)
            | RouteTarget::Invalid
            | RouteTarget::Denied { .. }
            | RouteTarget::FixedReply(_) => None,
        }
    }
}

/// The kinds of request that a batch contains so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BatchContents {
    #[default]
    Nothing,
    Reads,
    /// Plain writes, with reads anywhere between them.
    Plain,
    /// Only commands of sessions.
    Session,
    /// Commands of sessions, then reads.
    SessionThenReads,
}

impl BatchContents {
    /// Returns the contents with another request added, or `None` if that request must begin a new
    /// batch.
    pub fn with(self, next: RequestKind) -> Option<BatchContents> {
        match (self, next) {
            (BatchContents::Nothing, RequestKind::Alone) => Some(BatchContents::Nothing),
            (BatchContents::Nothing | BatchContents::Reads, RequestKind::Read) => {
                Some(BatchContents::Reads)
            }
            (
                BatchContents::Nothing | BatchContents::Reads | BatchContents::Plain,
                RequestKind::Plain,
            )
            | (BatchContents::Plain, RequestKind::Read) => Some(BatchContents::Plain),
            (BatchContents::Nothing, RequestKind::Session | RequestKind::CloseSession)
            | (BatchContents::Session, RequestKind::Session) => Some(BatchContents::Session),
            (BatchContents::Session | BatchContents::SessionThenReads, RequestKind::Read) => {
                Some(BatchContents::SessionThenReads)
            }
            (
                BatchContents::Reads | BatchContents::Plain | BatchContents::SessionThenReads,
                RequestKind::Session,
            )
            | (BatchContents::Session | BatchContents::SessionThenReads, RequestKind::Plain)
            | (_, RequestKind::CloseSession | RequestKind::Alone) => None,
        }
    }
}
