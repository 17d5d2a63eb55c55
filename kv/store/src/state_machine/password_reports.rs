//! The command by which a node reports whether it has a `client.password`, from level 14 on. It is
//! not in the command table, so no client can send it.

use std::collections::BTreeSet;

use messages::{Level, NodeId};

use crate::keyspace::store::Store;
use crate::protocol::arguments::{self, Arguments};
use crate::protocol::scope::Scope;
use crate::users::node_passwords::{decode_nodes, encode_nodes};
use crate::users::registry::Users;

pub(super) const NAME: &[u8] = b"raft.password";

/// Returns the report of `node`. `members` are all members that hold data.
pub fn command(node: NodeId, has_password: bool, members: &BTreeSet<NodeId>) -> Vec<u8> {
    let words = [NAME, &node.0.to_le_bytes(), &[has_password.into()], &encode_nodes(members)];
    // A restarted node searches its log for user changes only among requests that have a scope.
    Scope { level: Level::FOURTEENTH, ..Scope::default() }.wrap(&arguments::encode(words))
}

/// Executes a password report. Returns `None` for any other request.
pub(super) fn apply(store: &mut Store, request: &Arguments) -> Option<()> {
    let mut words = request.strip_name(NAME).filter(|_| store.state.level >= Level::FOURTEENTH)?;
    let node = NodeId(u64::from_le_bytes(words.next()?.try_into().ok()?));
    let (has_password, members) = (words.next()? == [1], decode_nodes(words.next()?)?);
    let mut users = Users::clone(&store.state.users);
    users.node_passwords.report(node, has_password, &members);
    if users.node_passwords != store.state.users.node_passwords {
        users.version = users.version.saturating_add(1);
        users.reports = users.reports.saturating_add(1);
        store.set_users(users);
    }
    Some(())
}
