//! Checks that all nodes of an idle cluster hold the same data. Each node is asked for its own
//! copy. Must only compare copies at the same log index: entries that follow from time alone, such
//! as the removal of expired keys, are applied at different moments on different nodes. And a
//! node hides an expired key before any entry removes it, so copies that are read one after the
//! other differ for good only if each stays as it is.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use client::{Client, Reply};
use testbed::view::Info;

use crate::cluster_options::TIMEOUT;

/// Pause between two attempts: longer than a leader waits before it removes an expired key.
const PAUSE: Duration = Duration::from_millis(250);

/// Data of a node: the value and expiry time of each key.
type Held = BTreeMap<Vec<u8>, (Reply, Reply)>;

/// Waits until all nodes have applied the same entries, then compares their data. Returns the
/// number of keys.
///
/// # Errors
/// If the data differs, or the nodes do not come to rest within [`TIMEOUT`].
pub fn check(addresses: &[String]) -> Result<usize> {
    compare(addresses, || addresses.iter().map(|address| show(address)).collect())
}

/// Like [`check`]; `read` returns the index and the data of each node.
fn compare(
    addresses: &[String],
    mut read: impl FnMut() -> Result<Vec<(u64, Held)>>,
) -> Result<usize> {
    let (start, mut before) = (Instant::now(), None);
    loop {
        let shown = read();
        if let Ok(shown) = &shown
            && shown.iter().all(|(applied, _)| *applied == shown[0].0)
        {
            let Some(difference) = difference(addresses, shown) else {
                return Ok(shown[0].1.len());
            };
            ensure!(before.replace(shown.clone()).as_ref() != Some(shown), difference);
        }
        ensure!(start.elapsed() < TIMEOUT, "the nodes do not come to rest: {:?}", shown.err());
        thread::sleep(PAUSE);
    }
}

/// Describes the first key in which a node differs from the first node.
fn difference(addresses: &[String], shown: &[(u64, Held)]) -> Option<String> {
    let (index, first) = &shown[0];
    shown.iter().zip(addresses).find_map(|((_, held), address)| {
        let key = held.keys().chain(first.keys()).find(|key| held.get(*key) != first.get(*key))?;
        let (own, other) = (held.get(key), first.get(key));
        let nodes = format!("{address} and {}", addresses[0]);
        Some(format!("{nodes} differ at index {index}: {key:?} is {own:?} and {other:?}"))
    })
}

/// Reads the data of one node, and the log index that it belongs to. Fails if the node applies
/// further entries meanwhile.
fn show(address: &str) -> Result<(u64, Held)> {
    let mut client = Client::connect(address, TIMEOUT)?;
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Compares two nodes, of which each read says which have the one key.
    fn verdict(reads: &[[bool; 2]]) -> Result<usize> {
        let held = |has: bool| Held::from_iter(has.then(|| (vec![1], (Reply::Nil, Reply::Nil))));
        let mut reads = reads.iter();
        let read = || Ok(reads.next().expect("enough reads").map(|has| (7, held(has))).into());
        compare(&["one".into(), "two".into()], read)
    }

    #[test]
    fn a_key_that_expires_between_two_nodes_is_no_difference_but_one_that_stays_is() {
        assert_eq!(verdict(&[[true, false], [false, false]]).expect("no difference"), 0);
        let error = verdict(&[[true, false], [true, false]]).expect_err("a difference");
        assert!(error.to_string().contains("differ at index 7"), "{error}");
    }
}
