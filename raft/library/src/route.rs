//! Routes a request to its node, and translates the outcome for the caller. An error may report
//! that a command was not applied only if the command can never be applied later.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::time::Duration;

use admin::protocol::witness::HAS_NO_DATA;
use bytes::Bytes;
use messages::{LogPosition, Operation};
use runtime::{ErrorKind, Running};
use servers::group::api::{ANY_STALENESS, Batch, NodeRefusal, Outcome};
use servers::group::requests::pending::Placement;
use servers::monitoring::warnings::health::SNAPSHOT_FAILED;
use servers::node::mailbox::Mailbox;
use servers::os::clock::now;

use crate::{MAX_COMMAND, ProposeError};

/// Sends requests to the runtime's current node, which is replaced when it heals.
#[derive(Clone, Debug)]
pub struct Route {
    pub running: Running,
    pub placement: Placement,
}

// Lets callers use the batteries inside `catch_unwind`. A panic leaves nothing half done here.
impl UnwindSafe for Route {}
impl RefUnwindSafe for Route {}

impl Route {
    pub async fn submit(
        &self,
        operation: Operation,
        stale: bool,
    ) -> Result<(Bytes, Option<LogPosition>), ProposeError> {
        self.send(check_size(operation)?, stale).await.and_then(single_reply)
    }

    /// Waits for a read barrier: a linearizable read that contains no queries.
    pub async fn barrier(&self) -> Result<(), ProposeError> {
        self.send(Vec::new(), false).await.and_then(result).map(drop)
    }

    async fn send(&self, operations: Vec<Operation>, stale: bool) -> Result<Outcome, ProposeError> {
        let batch = Batch { arrived: now(), operations, stale: stale.then_some(ANY_STALENESS) };
        submit(&self.running, batch, self.placement, false).await
    }
}

/// Submits a command. With `may_share_entry`, it may be batched into one log entry with the
/// commands of other callers.
pub async fn propose(
    running: &Running,
    command: Bytes,
    placement: Placement,
    may_share_entry: bool,
) -> Result<Bytes, ProposeError> {
    let operations = check_size(Operation::Command(command))?;
    let batch = Batch { arrived: now(), operations, stale: None };
    single_reply(submit(running, batch, placement, may_share_entry).await?).map(|(reply, _)| reply)
}

async fn submit(
    running: &Running,
    batch: Batch,
    placement: Placement,
    may_share_entry: bool,
) -> Result<Outcome, ProposeError> {
    match running.submit(batch, placement, may_share_entry).await {
        Outcome::Stopped => {
            Err(match Box::pin(running.ended()).await.map_err(|error| error.kind()) {
                Err(ErrorKind::Removed) => ProposeError::Removed,
                Err(ErrorKind::Outdated) => ProposeError::Outdated,
                _ => ProposeError::Stopped,
            })
        }
        refusal @ (Outcome::Busy | Outcome::Refused(NodeRefusal::Witness))
            if let Some(why) = running.admin().and_then(|admin| admin.explain(&refusal)) =>
        {
            Err(match refusal {
                Outcome::Refused(NodeRefusal::Witness) => ProposeError::Witness(why),
                _ => ProposeError::NotApplied(why),
            })
        }
        Outcome::Busy
            if let Some(refusal) =
                running.admin().and_then(|it| snapshot_failure_error(&it.mailbox)) =>
        {
            Err(refusal)
        }
        outcome => Ok(outcome),
    }
}

/// Returns an error that attributes backpressure to a failed snapshot, if this node has one. The
/// leader has the same state as this node, so its snapshots usually fail too.
fn snapshot_failure_error(node: &Mailbox) -> Option<ProposeError> {
    let status = node.published().status();
    let failure = &status.troubles.iter().find(|it| it.kind == SNAPSHOT_FAILED)?.text;
    Some(ProposeError::NotApplied(format!("commands are throttled: {failure}")))
}

fn check_size(operation: Operation) -> Result<Vec<Operation>, ProposeError> {
    if operation.size() > MAX_COMMAND {
        return Err(ProposeError::Refused(operation.size()));
    }
    Ok(vec![operation])
}

fn single_reply(outcome: Outcome) -> Result<(Bytes, Option<LogPosition>), ProposeError> {
    let (mut replies, position) = result(outcome)?;
    Ok((replies.pop().expect("one reply for each operation"), position))
}

fn result(outcome: Outcome) -> Result<(Vec<Bytes>, Option<LogPosition>), ProposeError> {
    let why = match outcome {
        Outcome::Done { replies, position } => return Ok((replies, position)),
        Outcome::Uncertain { position } => return Err(ProposeError::Unknown(position)),
        Outcome::Stopped => return Err(ProposeError::Stopped),
        Outcome::Refused(refusal) => match refusal {
            NodeRefusal::Behind => "this node has not caught up with the leader",
            NodeRefusal::Deposed => return Err(ProposeError::Deposed),
            NodeRefusal::WrongData => "this node's data differs from that of other nodes",
            NodeRefusal::OtherCluster => "the other members belong to another cluster",
            NodeRefusal::Superseded => "a takeover or a restore has replaced this node's cluster",
            NodeRefusal::LevelTooLow => "the cluster's level is too low: run `raft upgrade`",
            NodeRefusal::NotAMember => "this node is not a member of the cluster",
            NodeRefusal::Witness => return Err(ProposeError::Witness(HAS_NO_DATA.to_owned())),
        },
        Outcome::NoLeader { waited, heard, members } => {
            let waited = Duration::from_micros(waited);
            &format!("no leader for {waited:.1?}; nodes heard: {heard} of {members}")
        }
        Outcome::Busy => "too many commands are waiting",
        Outcome::Full => "no space left on the disk of the leader, or of too many others",
    };
    Err(ProposeError::NotApplied(why.to_owned()))
}
