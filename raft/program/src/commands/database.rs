//! The database number in the URL of `--at` or `$RAFT_AT`. A subcommand that handles keys must never
//! act on other databases than the one that its user has named.

use client::url::ClusterAddress;
use config::Address;
use console::exit::{self, Failure};

/// Returns the number, if there is one. An invalid URL is reported when it is used to connect.
pub fn named(at: Option<&str>) -> Option<u8> {
    let text = at.map(str::to_owned).or_else(|| std::env::var("RAFT_AT").ok())?;
    ClusterAddress::read(&text, Address::DEFAULT_PORT).ok()?.database
}

/// Fails if the URL names a database, and `--db` does not select just that one, apart from the conventional `/0`.
pub fn refuse_other_than(at: Option<&str>, selected: &[u8]) -> Result<(), Failure> {
    match named(at) {
        Some(number) if selected == [number] => Ok(()),
        _ => refuse(at, false, "only --db selects the databases here"),
    }
}

/// Fails if the URL names a database, although the subcommand cannot select one, for the reason
/// `why`. Many URLs end with `/0` by convention, so that is accepted unless data would be deleted.
pub fn refuse(at: Option<&str>, deletes: bool, why: &str) -> Result<(), Failure> {
    let Some(number) = named(at).filter(|number| deletes || *number != 0) else { return Ok(()) };
    let source = if at.is_some() { "--at" } else { "$RAFT_AT" };
    let text = format!(
        "{source} names database {number}, but {why}. To go on, remove /{number} from the URL"
    );
    Err(Failure::new(exit::USAGE, text))
}
