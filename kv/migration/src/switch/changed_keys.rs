//! Which keys have changed since they were compared, by our cluster's feed of changes.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use client::Reply;
use client::cluster::Cluster;
use console::{logging, text};
use store::scope::DATABASES;

use crate::compare::Key;
use crate::requests::{bytes, items};

const SETTING: &str = "changes-max-bytes";
/// Enough for some seconds of the most writes that a cluster takes.
const SIZE: &str = "32mb";
/// Time between two readings while other work goes on.
const INTERVAL: Duration = Duration::from_millis(100);
/// The events that a fenced server still causes, when something expires.
const REMOVALS: [&[u8]; 4] = [b"del", b"hdel", b"expired", b"hexpired"];

/// Keeps the feed on while it exists, and then leaves it as it was.
pub struct FeedOn(Option<Cluster>);

/// What has to be compared.
pub struct Changes {
    cluster: Cluster,
    cursor: Vec<u8>,
    read_at: Instant,
    pub keys: BTreeSet<Key>,
    /// The databases in which any key may have changed: at first, all.
    pub databases: BTreeSet<u8>,
    /// The last key whose change was no removal.
    pub written: Option<Key>,
}

fn ask(cluster: &mut Cluster, words: &[&[u8]]) -> anyhow::Result<Reply> {
    match cluster.call(words).map_err(|error| error.failure())? {
        Reply::Error(error) if error.starts_with("COMPACTED") => bail!(
            "keys have changed faster than the change feed was read; raise {SETTING}, and try \
             again"
        ),
        Reply::Error(error) => bail!("{}: {}", cluster.address(), text::plain(&error)),
        reply => Ok(reply),
    }
}

fn newest(cluster: &mut Cluster) -> anyhow::Result<Vec<u8>> {
    let reply = ask(cluster, &[b"RAFT.CHANGES", b"$"])?;
    Ok(bytes(items(&reply).first().context("the change feed returned no cursor")?).to_vec())
}

/// Returns the number of changes before a cursor.
fn place(cursor: &[u8]) -> Option<i64> {
    store::reply::parse_decimal(cursor.rsplit(|byte| *byte == b'-').next()?)
}

impl FeedOn {
    pub fn new(mut cluster: Cluster) -> anyhow::Result<FeedOn> {
        match newest(&mut cluster) {
            Err(error) if error.to_string().contains("feed of changes is off") => {
                ask(&mut cluster, &[b"CONFIG", b"SET", SETTING.as_bytes(), SIZE.as_bytes()])?;
                Ok(FeedOn(Some(cluster)))
            }
            other => other.map(|_| FeedOn(None)),
        }
    }
}

impl Drop for FeedOn {
    fn drop(&mut self) {
        if let Some(cluster) = &mut self.0
            && ask(cluster, &[b"CONFIG", b"SET", SETTING.as_bytes(), b"0"]).is_err()
        {
            logging::say(&format!(
                "raft: the change feed is still on; raft cli config set {SETTING} 0 turns it off"
            ));
        }
    }
}

impl Changes {
    pub fn from_now(mut cluster: Cluster) -> anyhow::Result<Changes> {
        let (cursor, read_at) = (newest(&mut cluster)?, Instant::now());
        let (keys, databases) = (BTreeSet::new(), (0..DATABASES).collect());
        Ok(Changes { cluster, cursor, read_at, keys, databases, written: None })
    }

    /// Notes all changes up to now.
    pub fn read(&mut self) -> anyhow::Result<()> {
        let end = place(&newest(&mut self.cluster)?);
        while place(&self.cursor) < end {
            let reply =
                ask(&mut self.cluster, &[b"RAFT.CHANGES", &self.cursor, b"COUNT", b"10000"])?;
            let [Reply::Bulk(next), Reply::Array(changes)] = items(&reply) else {
                bail!("{} has no change feed", self.cluster.address());
            };
            for change in changes {
                let [_, _, Reply::Integer(database), event, key] = items(change) else {
                    bail!("{} reports a change in an unknown format", self.cluster.address());
                };
                let named = (u8::try_from(*database)?, bytes(key).to_vec());
                if !REMOVALS.contains(&bytes(event)) {
                    self.written = Some(named.clone());
                }
                match key {
                    Reply::Nil => self.databases.insert(named.0),
                    _ => self.keys.insert(named),
                };
            }
            self.cursor.clone_from(next);
        }
        self.read_at = Instant::now();
        Ok(())
    }

    /// Reads often enough that the feed forgets nothing.
    pub fn read_if_due(&mut self) -> anyhow::Result<()> {
        if self.read_at.elapsed() < INTERVAL { Ok(()) } else { self.read() }
    }

    pub fn concern(&self, key: &Key) -> bool {
        self.keys.contains(key) || self.databases.contains(&key.0)
    }
}
