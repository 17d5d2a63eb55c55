//! The error with which a witness refuses a request for data, and names the data nodes.

use crate::protocol::resp::Reply;

/// The words by which a refusal says that it comes from a witness. Tools of all versions look for
/// them.
pub const HAS_NO_DATA: &str = "this node is a witness, and has no data";

/// The words between [`HAS_NO_DATA`] and the addresses of the data nodes.
pub(crate) const ASK_A_DATA_NODE: &str = "; ask a data node: ";

/// Returns the addresses of the data nodes that a reply names, if it is a witness's refusal.
pub fn data_nodes_in(reply: &Reply) -> Option<Vec<&str>> {
    let Reply::Error(text) = reply else { return None };
    let (_code, text) = text.split_once(' ')?;
    let listed = text.strip_prefix(HAS_NO_DATA)?.strip_prefix(ASK_A_DATA_NODE)?;
    let places = listed.split(';').next()?.split(", ");
    Some(places.filter(|place| config::Address::read(place).is_ok()).collect())
}
