//! Checks that all nodes of an idle cluster hold the same data. Each node is asked for its own
//! copy. Must only compare copies at the same log index: entries that follow from time alone, such
//! as the removal of expired keys, are applied at different moments on different nodes.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use client::{Client, Reply};
use testbed::view::Info;

use crate::cluster_options::PATIENCE;

/// Pause between two attempts.
const PAUSE: Duration = Duration::from_millis(100);

/// Data of a node: the value and expiry time of each key.
type Held = BTreeMap<Vec<u8>, (Reply, Reply)>;

/// Waits until all nodes have applied the same entries, then compares their data. Returns the
/// number of keys.
///
/// # Errors
/// If the data differs, or the nodes do not come to rest within [`PATIENCE`].
pub fn check(addresses: &[String]) -> Result<usize> {
    let start = Instant::now();
    loop {
        let shown: Result<Vec<(u64, Held)>> =
            addresses.iter().map(|address| show(address)).collect();
        if let Ok(shown) = &shown
            && shown.iter().all(|(applied, _)| *applied == shown[0].0)
        {
            for ((_, held), address) in shown.iter().zip(addresses) {
                let differs = |key: &&Vec<u8>| held.get(*key) != shown[0].1.get(*key);
                let other = held.keys().chain(shown[0].1.keys()).find(differs);
                ensure!(
                    other.is_none(),
                    "{address} and {} differ at index {}: {:?} is {:?} and {:?}",
                    addresses[0],
                    shown[0].0,
                    other,
                    other.and_then(|key| held.get(key)),
                    other.and_then(|key| shown[0].1.get(key))
                );
            }
            return Ok(shown[0].1.len());
        }
        ensure!(start.elapsed() < PATIENCE, "the nodes do not come to rest: {:?}", shown.err());
        thread::sleep(PAUSE);
    }
}

/// Reads the data of one node, and the log index that it belongs to. Fails if the node applies
/// further entries meanwhile.
fn show(address: &str) -> Result<(u64, Held)> {
    let mut client = Client::connect(address, PATIENCE)?;
    let ask = |client: &mut Client, words: &[&[u8]]| {
        client.call(words).map_err(|error| anyhow::anyhow!("{error}"))
    };
    ask(&mut client, &[b"READONLY"])?;
    let before = applied(&mut client)?;
    let Reply::Array(keys) = ask(&mut client, &[b"KEYS", b"*"])? else {
        bail!("{address} names no keys")
    };
    let mut held = Held::new();
    for key in keys {
        let Reply::Bulk(key) = key else { bail!("{address} names a key that is no string") };
        // Older programs lack `DUMP`, but they have only strings.
        let value = match ask(&mut client, &[b"GET", &key])? {
            Reply::Error(_) => ask(&mut client, &[b"DUMP", &key])?,
            string => string,
        };
        let until = ask(&mut client, &[b"PEXPIRETIME", &key])?;
        held.insert(key, (value, until));
    }
    let after = applied(&mut client)?;
    ensure!(before == after, "{address} goes on");
    Ok((after, held))
}

/// Returns the index of the last entry that the node has applied. Fails if its log holds later
/// ones.
fn applied(client: &mut Client) -> Result<u64> {
    let info = Info::ask(client, "raft").ok().flatten().context("no INFO")?;
    match ["raft_applied_index", "raft_last_index"].map(|field| info.number(field)) {
        [Some(applied), Some(last)] if applied == last => Ok(applied),
        other => bail!("applied and last index are {other:?}"),
    }
}
