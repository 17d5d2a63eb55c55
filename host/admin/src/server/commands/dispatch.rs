//! The one dispatcher of the commands that act on a node or its cluster, for the store and for
//! embedded nodes. Every reason to refuse such a command belongs here, so that both have it.

use std::sync::Arc;

use messages::{Level, MemberRoles};
use servers::group::admin::levels::RaiseLevelError;
use servers::group::admin::requests::{AdminError, AdminSuccess, Order};
use servers::group::api::{Snapshot, SnapshotError};
use servers::group::health::digests::{VerifyError, VerifyOutcome};
use states::{Role, quorum};

use super::View;
use crate::protocol::resp::Reply;

/// What [`dispatch`] needs of a node. An implementation must decide nothing.
pub trait AdministeredNode {
    /// Returns the node's view of its cluster at this moment.
    fn view(&self) -> View;

    /// Returns the membership changes that the node refuses at this moment.
    fn membership_restrictions(&self) -> MembershipRestrictions;

    /// Takes a snapshot.
    fn snapshot(&self) -> impl Future<Output = Result<Snapshot, SnapshotError>>;

    /// Has all nodes compare their data and read their files.
    fn verify(&self) -> impl Future<Output = Result<VerifyOutcome, VerifyError>>;

    /// Raises the log's level to the newest that this program knows.
    fn raise_level(&self) -> impl Future<Output = Result<Level, RaiseLevelError>>;

    /// Executes a leadership transfer or a membership change.
    fn administer(&self, order: Order) -> impl Future<Output = Result<AdminSuccess, AdminError>>;
}

/// Membership changes that Raft allows, but that would become unsafe if a node lost its disk.
#[derive(Debug, Default)]
pub struct MembershipRestrictions {
    /// For a standalone node, how to restart it so that it can grow. It must add no member: after
    /// losing its disk, it would ask nobody, and bootstrap a second cluster.
    pub standalone: Option<&'static str>,
    /// Why the members must not change at all yet.
    pub frozen: Option<String>,
    /// The members' roles. The rules refuse changes that do not suit a witness, but cannot say why.
    pub roles: Arc<MemberRoles>,
}

/// Executes `RAFT.SNAPSHOT`, `RAFT.VERIFY`, `RAFT.UPGRADE`, `RAFT.TRANSFER`, `RAFT.SET` or
/// `RAFT.MEMBER`. `name` is in lower case and includes the subcommand, as in `raft.member|add`.
pub async fn dispatch<'a>(
    node: &impl AdministeredNode,
    name: &str,
    arguments: impl IntoIterator<Item = &'a [u8]>,
) -> Reply {
    match name {
        "raft.snapshot"
            if node.membership_restrictions().roles.witnesses.contains(&node.view().status.id) =>
        {
            Reply::Error(format!("ERR {}", crate::protocol::witness::HAS_NO_DATA))
        }
        "raft.snapshot" => {
            let snapshot = node.snapshot().await;
            node.view().snapshot(snapshot)
        }
        "raft.verify" => {
            let verified = node.verify().await;
            node.view().verified(&verified, &node.membership_restrictions().roles.witnesses)
        }
        "raft.upgrade" => {
            let level = node.raise_level().await;
            node.view().upgraded(level)
        }
        _ => match admit(node, name, arguments.into_iter()) {
            Ok(order) => {
                let result = node.administer(order).await;
                node.view().carried_out(result)
            }
            Err(refusal) => refusal,
        },
    }
}

/// Like [`dispatch`], for a client's request that only a leader can execute. At other nodes, `forward`
/// gets the request's words, and returns the leader's reply unless there is no leader to ask.
pub async fn dispatch_or_forward<'a, F: Future<Output = Option<Reply>>>(
    node: &impl AdministeredNode,
    name: &str,
    arguments: impl IntoIterator<Item = &'a [u8]>,
    forward: impl FnOnce(Vec<Vec<u8>>) -> F,
) -> Reply {
    let arguments = Vec::from_iter(arguments);
    if node.view().status.role != Role::Leader {
        let mut words = Vec::from_iter(name.split('|').map(Vec::from));
        words.extend(arguments.iter().map(|word| word.to_vec()));
        if let Some(reply) = forward(words).await {
            return reply;
        }
    }
    dispatch(node, name, arguments).await
}

/// Parses a leadership transfer or a membership change, and applies the node's restrictions.
fn admit<'a>(
    node: &impl AdministeredNode,
    name: &str,
    arguments: impl Iterator<Item = &'a [u8]>,
) -> Result<Order, Reply> {
    let MembershipRestrictions { standalone, frozen, roles } = node.membership_restrictions();
    if let ("raft.member|add", Some(how)) = (name, standalone) {
        return Err(Reply::Error(format!("ERR this node runs alone; restart it {how} first")));
    }
    match (node.view().parse_admin_request(name, arguments, &roles)?, frozen) {
        (Order::Change(_), Some(why)) => Err(Reply::Error(format!("TRYAGAIN {why}"))),
        (Order::Change(wanted), _)
            if name == "raft.member|remove"
                && let Some(why) = quorum::witness_rule_violation(&wanted.voters, |node| {
                    roles.witnesses.contains(&node)
                }) =>
        {
            Err(Reply::Error(format!(
                "ERR {why}: use `raft member replace`, or remove the witness too"
            )))
        }
        (order, _) => Ok(order),
    }
}
