//! The commands by which nodes change the cluster's [`Parameters`](crate::parameters::Parameters),
//! from level 14 on. They are not in the command table, so no client can send them.

use std::collections::BTreeSet;

use messages::{Level, NodeId};

use crate::capacity::{encode_decimal, parse_node_id};
use crate::keyspace::store::Store;
use crate::parameters::{Values, decode_values, encode_values};
use crate::protocol::arguments::Arguments;
use crate::state_machine::memory_commands::encode;
use crate::users::node_passwords::{decode_nodes, encode_nodes};

const SET: &[u8] = b"raft.parameters";
const REPORT: &[u8] = b"raft.configured";

/// Returns the command that sets these parameters for the whole cluster.
pub fn set(values: &Values) -> Vec<u8> {
    encode(SET, [encode_values(values)])
}

/// Returns the command by which one of the `members` reports what its configuration states.
pub fn report(
    node: NodeId,
    configured: &Values,
    is_replacement: bool,
    members: &BTreeSet<NodeId>,
) -> Vec<u8> {
    let is_replacement = encode_decimal(is_replacement.into());
    encode(
        REPORT,
        [encode_decimal(node.0), encode_values(configured), is_replacement, encode_nodes(members)],
    )
}

/// Executes a command of this module. Returns `None` for any other request.
pub(super) fn apply(store: &mut Store, mut request: Arguments) -> Option<()> {
    let parameters = &mut store.state.parameters;
    match (request.next().filter(|_| store.state.level >= Level::FOURTEENTH)?, request.len()) {
        (SET, 1) => parameters.set(decode_values(request.shift())?),
        (REPORT, 4) => {
            let [id, configured, is_replacement, members] = request.shift_array();
            let (configured, members) = (decode_values(configured)?, decode_nodes(members)?);
            parameters.report(parse_node_id(id)?, configured, is_replacement == b"1", &members);
        }
        _ => return None,
    }
    Some(())
}
