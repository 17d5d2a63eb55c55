//! Turns a pending request into an input for the Raft core, and determines its outcome if it fails.
//! Must never tell a client more than the stage of its request makes certain.

use messages::{BatchOrigin, Boot, Item, Operation};
use states::{Input, Replica, RequestId, Time};

use crate::group::api::{NodeRefusal, Outcome};
use crate::group::peers::Peers;
use crate::group::requests::pending::{Request, RequestStage, Requester, Requests};

/// Returns the input that passes a request to this node's Raft core. The core answers in this turn,
/// or in a later one if the request is a read. See [`BatchOrigin::entries_ahead`] for the last
/// argument.
pub fn raft_input(
    requests: &mut Requests,
    id: RequestId,
    replica: &Replica,
    incarnation: Boot,
    entries_ahead: u64,
) -> Input {
    requests.set_stage(id, RequestStage::Asked);
    let request = &requests[id];
    let (leader_term, origin) = match request.requester {
        Requester::Peer { copy, leader_term, generation, .. } if request.operations.is_empty() => {
            return Input::ReadIndexForFollower(id, copy.node, leader_term, generation);
        }
        _ if !request.writes => return Input::ReadIndex(id),
        Requester::Peer { leader_term, origin, .. } => {
            (Some(leader_term), origin.map(|it| BatchOrigin { entries_ahead, ..it }))
        }
        Requester::Client(_) | Requester::Reads => (
            None,
            Some(BatchOrigin {
                node: replica.id,
                incarnation,
                batch_number: id.0,
                lowest_pending_batch: requests.low_water_mark(),
                entries_ahead,
            }),
        ),
    };
    // With its origin in the log, the batch takes effect once, however many leaders get it.
    let origin = origin.filter(|_| !replica.config.is_plain_protocol());
    let commands = request.operations.iter().filter_map(as_item);
    let items = origin.map(Item::Origin).into_iter().chain(commands).collect();
    if origin.is_none() {
        requests.set_without_origin(id);
    }
    Input::Propose { id, leader_term, items }
}

/// Returns the outcome of a refused request. `refusal` promises that the request had no effect, so
/// it is replaced by `Uncertain` if an earlier copy may still take effect.
pub fn refused(request: &Request, refusal: Outcome) -> Outcome {
    if request.may_still_apply { Outcome::Uncertain { position: None } } else { refusal }
}

/// Returns the outcome of a request that has timed out.
pub fn timed_out(request: &Request, now: Time, replica: &Replica, peers: &Peers) -> Outcome {
    let heard =
        replica.membership().others(replica.id).filter_map(|peer| peers.last_heard_at(peer));
    let no_leader = || match replica.membership().voters.len() {
        // A node that is joining has no membership yet.
        0 => Outcome::Refused(NodeRefusal::NotAMember),
        members => Outcome::NoLeader {
            waited: (now - request.arrived).0,
            heard: 1 + heard.filter(|at| now - *at <= replica.config.election).count(),
            members,
        },
    };
    match request.stage {
        RequestStage::Unplaced { .. } if !request.may_still_apply => no_leader(),
        _ if !request.writes => no_leader(),
        RequestStage::Appended(position) => Outcome::Uncertain { position: Some(position) },
        RequestStage::Unplaced { .. }
        | RequestStage::Asked
        | RequestStage::Forwarded(_)
        | RequestStage::ReadAt(..) => Outcome::Uncertain { position: None },
    }
}

/// Returns the item that an operation adds to the log, or `None` if it only reads.
fn as_item(operation: &Operation) -> Option<Item> {
    match operation {
        Operation::Command(command) => Some(Item::Command(command.clone())),
        Operation::Query(_) => None,
        Operation::Session { session, number, command } => {
            let (session, number) = (*session, *number);
            Some(Item::SessionCommand { session, number, command: command.clone() })
        }
        Operation::OpenSession => Some(Item::OpenSession),
        Operation::Outcome { session, number } => {
            Some(Item::QueryOutcome { session: *session, number: *number })
        }
        Operation::CloseSession(session) => Some(Item::CloseSession(*session)),
    }
}
