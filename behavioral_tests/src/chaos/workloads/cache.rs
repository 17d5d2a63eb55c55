//! A cache that is much larger than the memory limit. A key may be missing, but never wrong. Only
//! eviction makes room, so a write that is refused for `maxmemory` is a failure.

use std::time::Duration;

use anyhow::{Result, ensure};
use client::Reply;

use crate::chaos::threads::{Threads, client};

const PAUSE: Duration = Duration::from_millis(200);
/// Number of requests without a pause at the start, which reach the memory limit.
const FILL: u64 = 300;
/// Number of keys that get half of the requests. The other half go to keys that never return.
const HOT_KEYS: u64 = 30;

pub fn start(threads: &mut Threads, addresses: &[String]) -> Result<()> {
    let mut cluster = client(addresses)?;
    threads.start("cache", move |worker| {
        let pause = |turn| if turn < FILL { Duration::ZERO } else { PAUSE };
        for turn in (0..).take_while(|turn| worker.pace(pause(*turn))) {
            let is_hot = turn >= FILL && rand::random();
            let key = if is_hot { rand::random_range(0..HOT_KEYS) } else { turn };
            let value = format!("{key:016x}").repeat(1 + (key * 37 % 2_000) as usize);
            match worker.call(&mut cluster, &format!("GET cache:{key}"))? {
                Some(Reply::Nil) => {
                    let ttl = if key % 10 == 0 { 5 } else { 3_600 };
                    let set = format!("SET cache:{key} {value} EX {ttl}");
                    if worker.call(&mut cluster, &set)?.is_some() {
                        worker.count();
                    }
                }
                Some(found) => {
                    ensure!(found == Reply::Bulk(value.into()), "cache:{key} has a wrong value");
                }
                None => {}
            }
        }
        Ok(())
    });
    Ok(())
}
