//! Lets a node catch up with its leader. Even on a follower, a copy of the data must include every
//! write that any node had acknowledged before the command arrived.

use std::time::Duration;

use messages::{LogIndex, Operation};
use servers::group::api::{Batch, Outcome};
use servers::machine::Applied;
use states::{Micros, Time};
use store::scope::Scope;
use store::transactions::{revision_of_absent, versions_query};
use store::users::UserId;

use crate::backend::Backend;
use crate::replies;
use crate::server::RedisServer;

/// Maximum time that a node waits until it has applied what the leader had.
const CATCH_UP_TIMEOUT: Micros = Micros(10_000_000);
/// Interval at which the applied index is checked while catching up.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Reason why a node may lack acknowledged writes.
pub enum CatchUpError {
    /// The index up to which the log must be applied could not be read. The query's outcome says
    /// why.
    IndexUnknown(Outcome),
    /// This node did not catch up with the leader in time.
    Behind,
}

/// Waits until this node has applied everything that was acknowledged before this call.
pub async fn catch_up<B: Backend>(backend: &B, server: &RedisServer) -> Result<(), CatchUpError> {
    let clock = server.settings.clock;
    let begin = clock();
    let index =
        last_acknowledged_index(backend, begin).await.map_err(CatchUpError::IndexUnknown)?;
    while backend.status().applied_index < index {
        if clock() - begin > CATCH_UP_TIMEOUT {
            return Err(CatchUpError::Behind);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Returns the index of the last command that the leader had applied at some moment after `now`. It
/// is derived from the version that the leader reports for a key that does not exist.
pub async fn last_acknowledged_index<B: Backend>(
    backend: &B,
    now: Time,
) -> Result<LogIndex, Outcome> {
    let absent = format!("\0no key of anybody {}", now.0);
    let scope = Scope { user: UserId::OPERATOR, ..Scope::default() };
    let query = scope.wrap(&versions_query(&[absent.as_bytes()]));
    let query = Operation::Query(query.into());
    let outcome =
        backend.submit(Batch { arrived: now, operations: vec![query], stale: None }).await;
    let Outcome::Done { replies, .. } = &outcome else { return Err(outcome) };
    let versions = replies.first().and_then(|reply| replies::split_array(reply));
    let version = versions.and_then(|versions| replies::bulk_content(versions.first()?));
    let revision = version.and_then(revision_of_absent);
    revision.map(Applied::index_of).ok_or(Outcome::Uncertain { position: None })
}
