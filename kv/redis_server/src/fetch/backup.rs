//! Fetches a backup: a snapshot of this node, chunk by chunk. Even on a follower, the snapshot must
//! include every write that any node had acknowledged before the command arrived.

use std::time::Duration;

use admin::Reply;
use admin::server::backup::{Backup, Part};
use messages::{LogIndex, Operation};
use servers::background::pinned_snapshots::PinnedSnapshot;
use servers::group::api::{Batch, NodeRefusal, Outcome, SnapshotError};
use servers::machine::Applied;
use states::{Micros, Time};
use store::arguments::Arguments;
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

/// Result of beginning a backup.
pub type BeginResult = Result<PinnedSnapshot, BeginError>;

/// Reason why no backup was begun.
#[derive(Clone, Debug)]
pub enum BeginError {
    /// The index up to which the log must be applied could not be read. The query's outcome says
    /// why.
    IndexUnknown(Outcome),
    /// This node did not catch up with the leader in time.
    Behind,
    /// There is no snapshot.
    NoSnapshot(SnapshotError),
    /// The request is refused with this error.
    Refused(String),
}

/// Takes a snapshot of at least everything that was acknowledged before this call.
/// With `COMPARE`, it is taken at a deep check.
pub async fn begin<B: Backend>(
    mut arguments: Arguments<'_>,
    backend: &B,
    server: &RedisServer,
) -> BeginResult {
    let compares = match (arguments.next(), arguments.next()) {
        (None, _) => false,
        (Some(word), None) if word.eq_ignore_ascii_case(b"compare") => true,
        _ => return Err(BeginError::Refused("ERR syntax error".into())),
    };
    catch_up(backend, server).await?;
    let taken = if compares { backend.checked_backup().await } else { backend.backup().await };
    taken.map_err(BeginError::NoSnapshot)
}

/// Takes a snapshot of what this node has applied, which may lack acknowledged writes.
pub async fn begin_stale<B: Backend>(backend: &B) -> BeginResult {
    if let Some(refusal) = backend.refusal_of_stale_backup() {
        return Err(BeginError::Refused(refusal));
    }
    backend.backup().await.map_err(BeginError::NoSnapshot)
}

/// Returns the reply to `RAFT.BACKUP DIGESTS [index]`.
pub async fn read_digests<B: Backend>(arguments: Arguments<'_>, backend: &B) -> Reply {
    match optional_index(arguments) {
        Ok(index) => backend.read_digests(index).await,
        Err(refusal) => refusal,
    }
}

fn optional_index(mut arguments: Arguments<'_>) -> Result<Option<LogIndex>, Reply> {
    let index = arguments.next().map(|word| str::from_utf8(word).ok()?.parse().ok().map(LogIndex));
    if index == Some(None) || arguments.next().is_some() {
        return Err(Reply::Error("ERR expected at most one argument, a log index".into()));
    }
    Ok(index.flatten())
}

/// Returns the reply to `RAFT.BACKUP LOG [index]`. A partitioned node refuses, so that it is not
/// mistaken for a node of an idle cluster.
pub async fn read_log<B: Backend>(
    arguments: Arguments<'_>,
    backend: &B,
    server: &RedisServer,
) -> Reply {
    let index = match optional_index(arguments) {
        Ok(index) => index,
        Err(refusal) => return refusal,
    };
    let asked = (server.settings.clock)();
    match catch_up(backend, server).await {
        // On a witness, `read_log` returns an error that explains why it has no log to give.
        Ok(()) | Err(BeginError::IndexUnknown(Outcome::Refused(NodeRefusal::Witness))) => {
            backend.read_log(index, asked).await
        }
        Err(_) => Reply::Error("TRYAGAIN this node has no leader, or is behind it".into()),
    }
}

/// Waits until this node has applied everything that was acknowledged before this call.
pub async fn catch_up<B: Backend>(backend: &B, server: &RedisServer) -> Result<(), BeginError> {
    let clock = server.settings.clock;
    let begin = clock();
    let index = last_acknowledged_index(backend, begin).await.map_err(BeginError::IndexUnknown)?;
    while backend.status().applied_index < index {
        if clock() - begin > CATCH_UP_TIMEOUT {
            return Err(BeginError::Behind);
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

/// Reads the next chunk of a connection's backup, if one is in progress.
pub async fn read<B: Backend>(backend: &B, backup: Option<&Backup>) -> Option<Part> {
    let Backup { held, next } = backup?;
    Some((*next, backend.read_snapshot(held, *next).await))
}
