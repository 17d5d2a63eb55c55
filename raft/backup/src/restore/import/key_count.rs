//! Counts the keys that an import has stored. Must run while the link is open, so that no client
//! changes them.

use client::Reply;
use client::cluster::Cluster;

use crate::output::count_with_noun;

/// Number of keys that one `SCAN` examines.
const SCAN_COUNT: &str = "2000";

/// A line of `INFO keyspace`.
struct Database<'a> {
    number: &'a str,
    /// Includes the expired keys, which are removed only after the link has ended.
    keys: usize,
    has_expiry_times: bool,
}

impl Database<'_> {
    fn parse(line: &str) -> Option<Database<'_>> {
        let (number, fields) = line.strip_prefix("db")?.split_once(':')?;
        let field = |name| fields.split(',').find_map(|it| it.strip_prefix(name)?.parse().ok());
        let has_expiry_times = field("expires=").max(field("subexpiry=")) > Some(0);
        Some(Database { number, keys: field("keys=")?, has_expiry_times })
    }

    /// Counts the keys that have not expired, which are those that `SCAN` returns.
    fn count_live_keys(&self, cluster: &Cluster) -> Option<usize> {
        if !self.has_expiry_times {
            return Some(self.keys);
        }
        let mut cluster = cluster.new_client().in_database(Some(self.number.parse().ok()?));
        let (mut cursor, mut count) = (b"0".to_vec(), 0);
        loop {
            let request = [b"SCAN", &cursor[..], b"COUNT", SCAN_COUNT.as_bytes()];
            let Reply::Array(reply) = cluster.call(&request).ok()? else { return None };
            let [Reply::Bulk(next), Reply::Array(keys)] = &reply[..] else { return None };
            (cursor, count) = (next.clone(), count + keys.len());
            if cursor == b"0" {
                return Some(count);
            }
        }
    }
}

/// Says how many keys the cluster has. Returns `None` if the user may not ask, or the node may lag.
pub fn describe(cluster: &mut Cluster) -> Option<String> {
    // This makes the node catch up.
    cluster.call(&["RAFT.LINK", "STATUS"]).ok().filter(|it| !matches!(it, Reply::Error(_)))?;
    let Reply::Bulk(info) = cluster.call(&["INFO", "keyspace"]).ok()? else { return None };
    let databases = Vec::from_iter(str::from_utf8(&info).ok()?.lines().filter_map(Database::parse));
    let all: usize = databases.iter().map(|it| it.keys).sum();
    Some(match databases.iter().map(|it| it.count_live_keys(cluster)).sum() {
        None => format!("{}, including any that have expired", count_with_noun(all, "key")),
        Some(live) if live < all => {
            format!("{}; {} more had expired", count_with_noun(live, "key"), all - live)
        }
        Some(_) => count_with_noun(all, "key"),
    })
}
