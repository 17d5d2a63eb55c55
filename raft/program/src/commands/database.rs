//! Handles a database number in the URL of `--at` or `$RAFT_AT`. A subcommand that handles keys
//! must never act on a database other than the one that the user has named.

use client::url::ClusterAddress;
use config::Address;
use console::exit::{self, Failure};

/// Returns the database number in the URL, if any. An invalid URL is reported later, when it is
/// used to connect.
pub fn from_url(at: Option<&str>) -> Option<u8> {
    let text = at.map(str::to_owned).or_else(|| std::env::var("RAFT_AT").ok())?;
    ClusterAddress::read(&text, Address::DEFAULT_PORT).ok()?.database
}

/// Fails if the URL names a database, unless `--db` selects exactly that database or it is the
/// conventional `/0`.
pub fn refuse_other_than(at: Option<&str>, selected: &[u8]) -> Result<(), Failure> {
    match from_url(at) {
        Some(number) if selected == [number] => Ok(()),
        _ => refuse_in_url(at, false, "only --db selects the databases here"),
    }
}

/// Fails if the URL names a database, although the subcommand cannot select one, for the reason
/// `why`. Many URLs end with `/0` by convention, so that is accepted unless data would be deleted.
pub fn refuse_in_url(at: Option<&str>, deletes: bool, why: &str) -> Result<(), Failure> {
    let Some(number) = from_url(at).filter(|number| deletes || *number != 0) else { return Ok(()) };
    let source = if at.is_some() { "--at" } else { "$RAFT_AT" };
    let text = format!(
        "{source} names database {number}, but {why}. To go on, remove /{number} from the URL"
    );
    Err(Failure::new(exit::USAGE, text))
}
