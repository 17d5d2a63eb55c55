//! The problem of a node whose settings make it refuse clients that other nodes admit.

use messages::NodeId;

use super::checks::{MEDIUM_DELAY, View};
use super::log_suppression::Finding;
use crate::group::health::client_access::AccessMismatch;

/// Finds that this node refuses clients. A leader also finds the other nodes that do, because an
/// operator may be unable to log in there.
pub(super) fn check_refused_clients(view: &View<'_>) -> Vec<Finding> {
    let finding = |(node, mismatch): &(NodeId, AccessMismatch)| {
        let about = Some(*node).filter(|node| *node != view.status.id);
        let led_term = match about {
            Some(_) => Some(view.led_term()?),
            None => None,
        };
        let why = match mismatch {
            // The client port has its own warning, which also covers a witness.
            AccessMismatch::MissingPassword => return None,
            AccessMismatch::OtherPassword => "its client.password differs from theirs",
            AccessMismatch::Protected => "it lacks client.protected = false, which they have",
            AccessMismatch::ExtraPassword => "it has a client.password, and they have none",
            AccessMismatch::NoPassword => "it lacks their client.password",
        };
        let who = about.map_or_else(|| "this node".to_owned(), |node| view.node_name(node));
        Some(Finding {
            what: format!("{who} has refused clients that other nodes admit"),
            why: why.to_owned(),
            over: format!("{who} no longer refuses clients that other nodes admit"),
            led_term,
            ..Finding::new("refuses-clients", about, MEDIUM_DELAY)
        })
    };
    view.facts.refusing_clients.iter().filter_map(finding).collect()
}
