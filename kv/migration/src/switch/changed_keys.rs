//! Tracks which keys have changed since they were compared, using the cluster's change feed.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use client::Reply;
use client::cluster::Cluster;
use console::{logging, text};
use store::scope::DATABASES;

use crate::compare::Key;
use crate::requests::{bytes, items};

const FEED_SETTING: &str = "changes-max-bytes";
/// Size of the feed, enough for a few seconds at a cluster's maximum write rate.
const FEED_SIZE: &str = "32mb";
/// Interval at which the feed is read during other work.
const READ_INTERVAL: Duration = Duration::from_millis(100);
/// The events that a fenced server still causes, when something expires.
const REMOVAL_EVENTS: [&[u8]; 4] = [b"del", b"hdel", b"expired", b"hexpired"];

/// A guard that turns the change feed on if necessary, and restores its setting when dropped.
pub struct ChangeFeedGuard(Option<Cluster>);

/// The keys and databases that must be compared again.
pub struct ChangedKeys {
    cluster: Cluster,
    cursor: Vec<u8>,
    read_at: Instant,
    pub keys: BTreeSet<Key>,
    /// The databases in which any key may have changed: at first, all.
    pub databases: BTreeSet<u8>,
    /// The last key that had a change other than a removal.
    pub written: Option<Key>,
}

fn ask(cluster: &mut Cluster, words: &[&[u8]]) -> anyhow::Result<Reply> {
    match cluster.call(words).map_err(|error| error.failure())? {
        Reply::Error(error) if error.starts_with("COMPACTED") => bail!(
            "keys have changed faster than the change feed was read; raise {FEED_SETTING}, and try \
             again"
        ),
        Reply::Error(error) => bail!("{}: {}", cluster.address(), text::plain(&error)),
        reply => Ok(reply),
    }
}

fn newest_cursor(cluster: &mut Cluster) -> anyhow::Result<Vec<u8>> {
    let reply = ask(cluster, &[b"RAFT.CHANGES", b"$"])?;
    Ok(bytes(items(&reply).first().context("the change feed returned no cursor")?).to_vec())
}

/// Returns the number of changes before a cursor.
fn cursor_offset(cursor: &[u8]) -> Option<i64> {
    store::reply::parse_decimal(cursor.rsplit(|byte| *byte == b'-').next()?)
}

impl ChangeFeedGuard {
    pub fn new(mut cluster: Cluster) -> anyhow::Result<ChangeFeedGuard> {
        match newest_cursor(&mut cluster) {
            Err(error) if error.to_string().contains("feed of changes is off") => {
                ask(
                    &mut cluster,
                    &[b"CONFIG", b"SET", FEED_SETTING.as_bytes(), FEED_SIZE.as_bytes()],
                )?;
                Ok(ChangeFeedGuard(Some(cluster)))
            }
            other => other.map(|_| ChangeFeedGuard(None)),
        }
    }
}

impl Drop for ChangeFeedGuard {
    fn drop(&mut self) {
        if let Some(cluster) = &mut self.0
            && ask(cluster, &[b"CONFIG", b"SET", FEED_SETTING.as_bytes(), b"0"]).is_err()
        {
            logging::say(&format!(
                "raft: the change feed is still on; raft cli config set {FEED_SETTING} 0 turns it off"
            ));
        }
    }
}

impl ChangedKeys {
    pub fn from_now(mut cluster: Cluster) -> anyhow::Result<ChangedKeys> {
        let (cursor, read_at) = (newest_cursor(&mut cluster)?, Instant::now());
        let (keys, databases) = (BTreeSet::new(), (0..DATABASES).collect());
        Ok(ChangedKeys { cluster, cursor, read_at, keys, databases, written: None })
    }

    /// Reads the feed up to its current end, and records the changes.
    pub fn read(&mut self) -> anyhow::Result<()> {
        let end = cursor_offset(&newest_cursor(&mut self.cluster)?);
        while cursor_offset(&self.cursor) < end {
            let reply =
                ask(&mut self.cluster, &[b"RAFT.CHANGES", &self.cursor, b"COUNT", b"10000"])?;
            let [Reply::Bulk(next), Reply::Array(changes)] = items(&reply) else {
                bail!("{} has no change feed", self.cluster.address());
            };
            for change in changes {
                let [_, _, Reply::Integer(database), event, key] = items(change) else {
                    bail!("{} reports a change in an unknown format", self.cluster.address());
                };
                let changed_key = (u8::try_from(*database)?, bytes(key).to_vec());
                if !REMOVAL_EVENTS.contains(&bytes(event)) {
                    self.written = Some(changed_key.clone());
                }
                match key {
                    Reply::Nil => self.databases.insert(changed_key.0),
                    _ => self.keys.insert(changed_key),
                };
            }
            self.cursor.clone_from(next);
        }
        self.read_at = Instant::now();
        Ok(())
    }

    /// Reads the feed if the interval has passed, so that no change is compacted before it is read.
    pub fn read_if_due(&mut self) -> anyhow::Result<()> {
        if self.read_at.elapsed() < READ_INTERVAL { Ok(()) } else { self.read() }
    }

    pub fn affects(&self, key: &Key) -> bool {
        self.keys.contains(key) || self.databases.contains(&key.0)
    }
}
