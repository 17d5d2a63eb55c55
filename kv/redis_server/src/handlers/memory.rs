//! `MEMORY STATS`: the subset of Redis's fields that a node measures. The store executes `MEMORY
//! USAGE`.

use admin::server::metrics::process;
use store::reply;

use crate::connection_state::{Call, ConnectionState};
use crate::replies;

pub fn stats(state: &mut ConnectionState, call: Call) {
    let (server, status) = (call.node.server, (call.node.status)());
    let (resident, peak) = process::memory().unwrap_or_default();
    let data = server.memory.gauge().used;
    let lines = call.node.fetched.keyspace.as_deref().unwrap_or_default().lines();
    let databases = Vec::from_iter(lines.filter_map(keys_of_database));
    let keys: u64 = databases.iter().map(|(_, [keys, _])| keys).sum();
    let sizes = [
        ("peak.allocated", peak),
        ("total.allocated", resident),
        ("replication.backlog", status.log_bytes as u64),
        ("clients.normal", server.client_bytes.get() as u64),
        ("overhead.total", resident.saturating_sub(data)),
        ("keys.count", keys),
        ("keys.bytes-per-key", data.checked_div(keys).unwrap_or(0)),
        ("dataset.bytes", data),
    ];
    let ratios = [
        ("dataset.percentage", 100 * data, resident),
        ("peak.percentage", 100 * resident, peak),
        ("fragmentation", resident, data),
    ];
    let mut out = Vec::new();
    reply::map(&mut out, sizes.len() + ratios.len() + databases.len());
    for (name, size) in sizes {
        put_size(name, size, &mut out);
    }
    for (name, part, whole) in ratios {
        reply::bulk(&mut out, name.as_bytes());
        reply::shortest_double(&mut out, part as f64 / whole.max(1) as f64);
    }
    for (number, [keys, expiring]) in databases {
        reply::bulk(&mut out, format!("db.{number}").as_bytes());
        reply::map(&mut out, 2);
        put_size("keys.count", keys, &mut out);
        put_size("expires.count", expiring, &mut out);
    }
    replies::put(&out, state.protocol, call.out);
}

fn put_size(name: &str, size: u64, out: &mut Vec<u8>) {
    reply::bulk(out, name.as_bytes());
    reply::integer(out, size as i64);
}

/// Parses a line of `INFO keyspace` into the database, its number of keys, and its number of keys
/// with an expiry.
fn keys_of_database(line: &str) -> Option<(&str, [u64; 2])> {
    let (number, fields) = line.strip_prefix("db")?.split_once(':')?;
    let mut counts = fields.split(',').map(|field| field.split_once('=')?.1.parse().ok());
    Some((number, [counts.next()??, counts.next()??]))
}
