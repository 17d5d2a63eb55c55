//! The results of requests that wait in the applier.

use bytes::Bytes;
use messages::LogPosition;
use states::RequestId;

/// The result of a request that waited in the applier.
#[derive(Debug, PartialEq, Eq)]
pub enum FinishedRequest {
    /// The request's entry was applied.
    Applied {
        /// The request.
        id: RequestId,
        /// The entry's position.
        position: LogPosition,
        /// One reply for each operation, in order.
        replies: Vec<Bytes>,
    },
    /// Another entry was applied at the same index, so the request's entry will never be applied.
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
        /// The reply to each query, or `None` if it has not run.
        replies: Vec<Option<Bytes>>,
    },
    /// The request's queries have not run: they depend on something, such as an expiry, that is due
    /// by the leader's clock but not yet by the log time.
    Due {
        /// The request.
        id: RequestId,
    },
}
