//! `raft watch`: prints the change feed, and fails over to another node if its node dies. Must
//! never skip a change silently.

use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use client::Reply;
use client::cluster::Cluster;
use console::exit::{self, Failure};
use console::{logging, print, text};

use super::database;
use crate::options;

/// Milliseconds that one request waits for a change.
const BLOCK_MILLIS: &str = "2000";

/// Time after which a node counts as unresponsive. It exceeds a typical `client.timeout` plus the
/// blocking time of a request.
const TIMEOUT: Duration = Duration::from_secs(8);

/// Delay between retries while no node is available.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Runs the subcommand.
pub fn watch(options: options::Watch) -> anyhow::Result<()> {
    let mut cluster = Cluster::new(options.at.as_deref())?.with_timeout(TIMEOUT);
    let database = database::from_url(options.at.as_deref());
    let mut cursor = options.from.map_or(b"$".to_vec(), |from| from.trim().into());
    let mut left = options.count.map_or(usize::MAX, usize::from);
    let (mut has_begun, mut is_interrupted) = (false, false);
    while left > 0 {
        let mut words = vec![b"RAFT.CHANGES", &cursor[..], b"MATCH", options.pattern.as_bytes()];
        // The first request turns `$` into a cursor at once, so that a lost reply loses no change.
        words.extend([&b"BLOCK"[..], BLOCK_MILLIS.as_bytes()].into_iter().filter(|_| has_begun));
        let mut changes = match ask(&mut cluster, &words) {
            Ok((next, changes)) => {
                if !has_begun {
                    let from = if cursor == b"$" { &next } else { &cursor };
                    logging::say(&format!("raft: watching from {}", from.escape_ascii()));
                }
                (cursor, has_begun, is_interrupted) = (next, true, false);
                changes
            }
            Err(FeedError::Transient(failure)) if has_begun => {
                if !std::mem::replace(&mut is_interrupted, true) {
                    logging::say(&format!("raft: {failure}; trying again"));
                }
                std::thread::sleep(RETRY_DELAY);
                continue;
            }
            Err(FeedError::Transient(failure) | FeedError::Permanent(failure)) => {
                return Err(failure.into());
            }
        };
        changes
            .retain(|change| database.is_none_or(|number| !is_in_other_database(change, number)));
        for change in changes.iter().take(left) {
            print::line(line(change).ok_or_else(|| unsupported_error(cluster.address()))?)?;
        }
        left = left.saturating_sub(changes.len());
    }
    Ok(())
}

enum FeedError {
    /// A retry may succeed, later or at another node.
    Transient(Failure),
    Permanent(Failure),
}

/// Returns the next cursor, and the changes before it.
fn ask(cluster: &mut Cluster, words: &[&[u8]]) -> Result<(Vec<u8>, Vec<Reply>), FeedError> {
    let reply = cluster.call(words).map_err(|error| match error.is_denial() {
        true => FeedError::Permanent(error.failure()),
        false => FeedError::Transient(error.failure()),
    })?;
    let (address, is_unavailable) = (cluster.address().to_owned(), reply.is_unavailable());
    let said = |code, error: &str| Failure::new(code, format!("{address}: {}", text::plain(error)));
    match reply {
        Reply::Array(parts) => match <[Reply; 2]>::try_from(parts) {
            Ok([Reply::Bulk(next), Reply::Array(changes)]) => Ok((next, changes)),
            _ => Err(FeedError::Permanent(unsupported_error(&address))),
        },
        Reply::Error(error) if is_unavailable || error.starts_with("TRYAGAIN") => {
            cluster.switch_to_next_node();
            Err(FeedError::Transient(said(exit::UNAVAILABLE, &error)))
        }
        Reply::Error(error) => Err(FeedError::Permanent(said(exit::FAILED, &error))),
        _ => Err(FeedError::Permanent(unsupported_error(&address))),
    }
}

fn is_in_other_database(change: &Reply, database: u8) -> bool {
    let Reply::Array(parts) = change else { return false };
    matches!(parts.get(2), Some(Reply::Integer(number)) if *number != i64::from(database))
}

/// Formats a change: its cursor, its database, its event and its key.
fn line(change: &Reply) -> Option<String> {
    let Reply::Array(parts) = change else { return None };
    let [Reply::Bulk(cursor), _, Reply::Integer(database), Reply::Bulk(event), key] = &parts[..]
    else {
        return None;
    };
    let head = format!("{} {database} {}", cursor.escape_ascii(), event.escape_ascii());
    Some(if let Reply::Bulk(key) = key { format!("{head} {}", text::quoted(key)) } else { head })
}

fn unsupported_error(address: &str) -> Failure {
    Failure::new(exit::FAILED, format!("{address} has no change feed: is it a Raft node?"))
}
