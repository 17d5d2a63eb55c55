//! `raft watch`: prints the feed of changes, and goes on at another node when its own dies. Must
//! never leave a change out in silence.

use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use client::Reply;
use client::cluster::Cluster;
use console::exit::{self, Failure};
use console::{logging, print, text};

use super::database;
use crate::options;

/// Milliseconds that one request waits for a change.
const BLOCK: &str = "2000";

/// Time after which a node counts as silent. It is longer than a usual `client.timeout` and a wait.
const TIMEOUT: Duration = Duration::from_secs(8);

/// Pause before the next try while no node serves.
const PAUSE: Duration = Duration::from_millis(100);

/// Runs the subcommand.
pub fn watch(options: options::Watch) -> anyhow::Result<()> {
    let mut cluster = Cluster::new(options.at.as_deref())?.with_timeout(TIMEOUT);
    let database = database::named(options.at.as_deref());
    let mut cursor = options.from.map_or(b"$".to_vec(), |from| from.trim().into());
    let mut left = options.count.map_or(usize::MAX, usize::from);
    let (mut has_begun, mut is_interrupted) = (false, false);
    while left > 0 {
        let mut words = vec![b"RAFT.CHANGES", &cursor[..], b"MATCH", options.pattern.as_bytes()];
        // The first request turns `$` into a cursor at once, so that a lost reply loses no change.
        words.extend([&b"BLOCK"[..], BLOCK.as_bytes()].into_iter().filter(|_| has_begun));
        let mut changes = match ask(&mut cluster, &words) {
            Ok((next, changes)) => {
                if !has_begun {
                    let from = if cursor == b"$" { &next } else { &cursor };
                    logging::say(&format!("raft: watching from {}", from.escape_ascii()));
                }
                (cursor, has_begun, is_interrupted) = (next, true, false);
                changes
            }
            Err(Interruption::Passing(failure)) if has_begun => {
                if !std::mem::replace(&mut is_interrupted, true) {
                    logging::say(&format!("raft: {failure}; trying again"));
                }
                std::thread::sleep(PAUSE);
                continue;
            }
            Err(Interruption::Passing(failure) | Interruption::Lasting(failure)) => {
                return Err(failure.into());
            }
        };
        changes.retain(|change| database.is_none_or(|number| !is_outside(change, number)));
        for change in changes.iter().take(left) {
            print::line(line(change).ok_or_else(|| foreign(cluster.address()))?)?;
        }
        left = left.saturating_sub(changes.len());
    }
    Ok(())
}

enum Interruption {
    /// Another node, or a later try, may do better.
    Passing(Failure),
    Lasting(Failure),
}

/// Returns the next cursor, and the changes before it.
fn ask(cluster: &mut Cluster, words: &[&[u8]]) -> Result<(Vec<u8>, Vec<Reply>), Interruption> {
    let reply = cluster.call(words).map_err(|error| match error.is_denial() {
        true => Interruption::Lasting(error.failure()),
        false => Interruption::Passing(error.failure()),
    })?;
    let (address, is_unavailable) = (cluster.address().to_owned(), reply.is_unavailable());
    let said = |code, error: &str| Failure::new(code, format!("{address}: {}", text::plain(error)));
    match reply {
        Reply::Array(parts) => match <[Reply; 2]>::try_from(parts) {
            Ok([Reply::Bulk(next), Reply::Array(changes)]) => Ok((next, changes)),
            _ => Err(Interruption::Lasting(foreign(&address))),
        },
        Reply::Error(error) if is_unavailable || error.starts_with("TRYAGAIN") => {
            cluster.leave_node();
            Err(Interruption::Passing(said(exit::UNAVAILABLE, &error)))
        }
        Reply::Error(error) => Err(Interruption::Lasting(said(exit::FAILED, &error))),
        _ => Err(Interruption::Lasting(foreign(&address))),
    }
}

fn is_outside(change: &Reply, database: u8) -> bool {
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

fn foreign(address: &str) -> Failure {
    Failure::new(exit::FAILED, format!("{address} has no change feed: is it a Raft node?"))
}
