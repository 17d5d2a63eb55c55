//! The heavy loads. Each is one step that several clients repeat. Keys with a TTL may be evicted;
//! all others must stay.

use std::sync::LazyLock;
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use client::Reply;

use super::Connection;

/// A kind of load.
pub struct Load {
    pub name: &'static str,
    pub clients: usize,
    /// Gets a client's connection and its number.
    pub step: fn(&mut Connection, usize) -> Result<()>,
}

pub const LOADS: &[Load] = &[
    Load { name: "pipelines", clients: 8, step: pipelines },
    Load { name: "expensive reads", clients: 32, step: expensive_reads },
    Load { name: "expiry", clients: 16, step: expiry },
    Load { name: "eviction", clients: 2, step: |connection, _| add_small_keys(connection) },
    Load { name: "scripts", clients: 8, step: scripts },
    Load { name: "blocking consumers", clients: 16, step: blocking_consumers },
    Load { name: "subscribers", clients: 8, step: subscribers },
    Load { name: "large values", clients: 8, step: large_values },
    Load { name: "a slow reader", clients: 1, step: slow_reader },
    Load { name: IMPATIENT, clients: 32, step: impatient_client },
];

/// The name of the load that offers more work than the cluster can do.
pub const IMPATIENT: &str = "impatient clients";

/// Number of members in each of the sets that the expensive reads intersect.
const MEMBERS: i64 = 100_000;
const HOUR: &str = "3600";

static MEGABYTE: LazyLock<String> = LazyLock::new(|| "x".repeat(1_000_000));

/// Creates the lasting keys, and fills the rest of the memory with small ones.
pub fn prepare(connection: &mut Connection) -> Result<()> {
    connection.call(&["CONFIG", "SET", "maxmemory", "64mb", "maxmemory-policy", "volatile-lru"])?;
    connection.call(&["SET", "page", &MEGABYTE])?;
    connection.call(&["XGROUP", "CREATE", "events", "workers", "0", "MKSTREAM"])?;
    let add = "for i = ARGV[1], ARGV[1] + 4999 do redis.call('sadd', KEYS[1], 'visitor:' .. i) end";
    for first in (0..MEMBERS).step_by(5_000) {
        for set in ["monday", "tuesday"] {
            connection.call(&["EVAL", add, "1", set, &first.to_string()])?;
        }
    }
    let is_empty = |stats: &[u8]| String::from_utf8_lossy(stats).contains("\nevicted_keys:0\r");
    while matches!(connection.call(&["INFO", "stats"])?, Reply::Bulk(stats) if is_empty(&stats)) {
        add_small_keys(connection)?;
    }
    Ok(())
}

pub fn random_key(prefix: &str) -> String {
    format!("{prefix}:{:x}", rand::random::<u32>())
}

fn add_small_keys(connection: &mut Connection) -> Result<()> {
    let script = "for i = 1, 5000 do redis.call('set', ARGV[1] .. i, 'token', 'ex', ARGV[2]) end";
    connection.expect(&["EVAL", script, "0", &random_key("session"), HOUR], &Reply::Nil)
}

fn pipelines(connection: &mut Connection, _: usize) -> Result<()> {
    let key = random_key("count");
    let mut commands =
        [vec!["INCR", &key], vec!["GET", &key]].into_iter().cycle().take(500).collect::<Vec<_>>();
    commands.push(vec!["DEL", &key]);
    for (count, replies) in (1..).zip(connection.pipeline(&commands)?.as_chunks::<2>().0) {
        let expected = [Reply::Integer(count), Reply::Bulk(count.to_string().into())];
        ensure!(*replies == expected, "pair {count} of a pipeline has the replies {replies:?}");
    }
    let lengths = connection.pipeline(&vec![vec!["SCARD", "monday"]; 500])?;
    ensure!(lengths.iter().all(|it| *it == Reply::Integer(MEMBERS)), "a pipelined read is wrong");
    Ok(())
}

/// One client pipelines them.
fn expensive_reads(connection: &mut Connection, number: usize) -> Result<()> {
    let reads =
        vec![vec!["SINTERCARD", "2", "monday", "tuesday"]; if number == 0 { 32 } else { 1 }];
    let counts = connection.pipeline(&reads)?;
    ensure!(counts.iter().all(|it| *it == Reply::Integer(MEMBERS)), "SINTERCARD gives {counts:?}");
    Ok(())
}

fn expiry(connection: &mut Connection, _: usize) -> Result<()> {
    let keys = Vec::from_iter((0..100).map(|_| random_key("brief")));
    connection
        .pipeline(&Vec::from_iter(keys.iter().map(|key| vec!["SET", key, "v", "PX", "20"])))?;
    thread::sleep(Duration::from_millis(25));
    keys.iter().take(10).try_for_each(|key| connection.expect(&["GET", key], &Reply::Nil))
}

fn scripts(connection: &mut Connection, _: usize) -> Result<()> {
    let script =
        "for i = 1, 5000 do redis.call('incr', KEYS[1]) end return redis.call('getdel', KEYS[1])";
    connection.expect(&["EVAL", script, "1", &random_key("script")], &Reply::Bulk("5000".into()))
}

/// Two clients produce, and the others consume from a list or from a stream.
fn blocking_consumers(connection: &mut Connection, number: usize) -> Result<()> {
    let read =
        format!("XREADGROUP GROUP workers w{number} COUNT 10 BLOCK 200 NOACK STREAMS events >");
    let commands = match number {
        0 | 1 => vec![
            vec!["RPUSH", "jobs", "a", "b", "c"],
            vec!["LTRIM", "jobs", "0", "9999"],
            vec!["XADD", "events", "MAXLEN", "10000", "*", "kind", "click"],
        ],
        _ if number.is_multiple_of(2) => vec![vec!["BLPOP", "jobs", "0.2"]],
        _ => vec![read.split(' ').collect()],
    };
    connection.pipeline(&commands).map(drop)
}

/// Two clients publish. The others subscribe for a moment, and then read what has arrived.
fn subscribers(connection: &mut Connection, number: usize) -> Result<()> {
    if number < 2 {
        return connection.pipeline(&vec![vec!["PUBLISH", "news", &MEGABYTE[..200]]; 50]).map(drop);
    }
    connection.call(&["SUBSCRIBE", "news"])?;
    thread::sleep(Duration::from_millis(100));
    let mut reply = connection.call(&["UNSUBSCRIBE"])?;
    while matches!(&reply, Reply::Array(parts) if parts[0] == Reply::Bulk("message".into())) {
        reply = connection.receive()?;
    }
    Ok(())
}

fn large_values(connection: &mut Connection, _: usize) -> Result<()> {
    let keys = Vec::from_iter((0..20).map(|_| random_key("large")));
    let writes = keys.iter().map(|key| vec!["SET", key, &MEGABYTE, "EX", HOUR]);
    connection.pipeline(&Vec::from_iter(writes)).map(drop)
}

fn slow_reader(connection: &mut Connection, _: usize) -> Result<()> {
    const PAGES: usize = 12;
    connection.client.send_all(&vec![vec!["GET", "page"]; PAGES])?;
    for _ in 0..PAGES {
        thread::sleep(Duration::from_millis(100));
        let is_page =
            matches!(connection.receive()?, Reply::Bulk(page) if page == MEGABYTE.as_bytes());
        ensure!(is_page, "the slow reader has got a wrong value");
    }
    Ok(())
}

/// Calls a slow script, gives up on it, and connects again.
fn impatient_client(connection: &mut Connection, _: usize) -> Result<()> {
    let script = "for i = 1, 5000000 do end return redis.call('incr', KEYS[1])";
    connection.client.send(&["EVAL", script, "1", "impatient"])?;
    thread::sleep(Duration::from_millis(200));
    *connection = Connection::open(&connection.address)?;
    Ok(())
}
