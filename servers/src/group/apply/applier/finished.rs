//! What becomes of the requests that wait in the applier.

use bytes::Bytes;
use messages::LogPosition;
use states::RequestId;

/// Result of a request that waited here.
#[derive(Debug, PartialEq, Eq)]
pub enum Finished {
    /// The request's entry was applied.
    Applied {
        /// The request.
        id: RequestId,
        /// The entry's position.
        position: LogPosition,
        /// One reply for each operation, in order.
        replies: Vec<Bytes>,
    },
    /// Another entry was applied at the index of the request's entry, which therefore never will
    /// be.
    Replaced {
        /// The request.
        id: RequestId,
    },
    /// The request's entry had no effect, since another copy of the batch had taken effect before.
    Repeated {
        /// The request.
        id: RequestId,
        /// The entry's position.
        position: LogPosition,
    },
    /// The request's queries have run.
    Read {
        /// The request.
        id: RequestId,
        /// One reply for each query, in order. For a pipeline, perhaps only for the first ones.
        replies: Vec<Bytes>,
    },
    /// Only some queries of a shared batch have run.
    Split {
        /// The request.
        id: RequestId,
        /// For each query its reply, if it has run.
        replies: Vec<Option<Bytes>>,
    },
    /// The request's queries have not run: they ask for something that is due by the leader's time,
    /// but not yet by that of the log.
    Due {
        /// The request.
        id: RequestId,
    },
}
