//! The commands by which nodes change the [access policy](crate::users::access_policy). They are not
//! in the command table, so no client can send them.

use std::collections::BTreeSet;

use messages::{Level, NodeId};

use crate::keyspace::store::Store;
use crate::protocol::arguments::{self, Arguments};
use crate::protocol::error::{Error, Result};
use crate::protocol::scope::Scope;
use crate::users::access_policy::{Report, TlsFloor};
use crate::users::node_passwords::{decode_nodes, encode_nodes};
use crate::users::registry::Users;

const REPORT: &[u8] = b"raft.access";
const TLS_FLOOR: &[u8] = b"raft.tls-floor";
/// Says whether a node has a password. Nodes send it at level 14.
const HAS_PASSWORD: &[u8] = b"raft.password";

pub(super) const NAMES: [&[u8]; 3] = [REPORT, TLS_FLOOR, HAS_PASSWORD];

/// Returns the command for a node's report.
pub fn report(report: &Report) -> Vec<u8> {
    encode(Level::FIFTEENTH, &[REPORT, &report.encode()])
}

/// Returns the command that sets the TLS floor.
pub fn set_tls_floor(floor: TlsFloor) -> Vec<u8> {
    encode(Level::FIFTEENTH, &[TLS_FLOOR, &[floor as u8]])
}

/// Returns the command by which a node says whether it has a password. `members` hold data.
pub fn report_password(node: NodeId, has_password: bool, members: &BTreeSet<NodeId>) -> Vec<u8> {
    let words =
        [HAS_PASSWORD, &node.0.to_le_bytes(), &[has_password.into()], &encode_nodes(members)];
    encode(Level::FOURTEENTH, &words)
}

fn encode(level: Level, words: &[&[u8]]) -> Vec<u8> {
    // A restarted node searches its log for user changes only among requests that have a scope.
    Scope { level, ..Scope::default() }.wrap(&arguments::encode(words.iter().copied()))
}

/// Executes a command of this module. Returns `None` for any other request.
pub(super) fn apply(store: &mut Store, mut request: Arguments) -> Option<Result> {
    let (users, level) = (&store.state.users, store.state.level);
    let changed = match request.next()? {
        REPORT if level >= Level::FIFTEENTH => {
            Ok(users.after_report(&Report::decode(request.next()?)?))
        }
        TLS_FLOOR if level >= Level::FIFTEENTH => {
            users.with_tls_floor(TlsFloor::decode(*request.next()?.first()?)?)
        }
        HAS_PASSWORD if level >= Level::FOURTEENTH => {
            let node = NodeId(u64::from_le_bytes(request.next()?.try_into().ok()?));
            let (has_password, members) = (request.next()? == [1], decode_nodes(request.next()?)?);
            let mut new = Users::clone(users);
            new.node_passwords.report(node, has_password, &members);
            (new.version, new.reports) =
                (new.version.saturating_add(1), new.reports.saturating_add(1));
            Ok(Some(new).filter(|new| new.node_passwords != users.node_passwords))
        }
        _ => return None,
    };
    Some(
        changed
            .map(|new| new.into_iter().for_each(|new| store.set_users(new)))
            .map_err(Error::from),
    )
}
