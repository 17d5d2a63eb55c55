//! Requests that press the store against its limits, beside those whose history is checked. They
//! must not show in that history: what they add lies in another database and may be evicted, and
//! what they do to the clients' keys is taken back.

use bytes::Bytes;
use library::simulation::{Chance, Violation};
use store::capacity::{Policy, Setting};
use store::scope::Scope;
use store::{arguments, memory_commands, transactions};

/// Memory limits, in bytes. The keys that never expire stay far below them.
const LIMITS: [u64; 2] = [100_000, 140_000];
const POLICIES: [&str; 4] = ["volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl"];
/// Number and size of the keys that fill the store.
const BALLAST: (u64, u64) = (60, 9_000);

/// Changes keys in several ways, and then meets the limit of memory.
const GREEDY: &str = "redis.call('set', KEYS[1], 'half') redis.pcall('hset', 'H', 'half', 1) \
    redis.call('del', KEYS[2]) if ARGV[1] == '0' then redis.call('flushall') end \
    return string.rep('x', 2^30)";

/// What is known of the limit.
#[derive(Debug, Default)]
pub struct Pressure {
    /// Whether a limit was set, which shows that the log has the level for all this.
    is_limited: bool,
}

fn encode(words: &[&[u8]]) -> Vec<u8> {
    arguments::encode(words.iter().copied())
}

fn in_database_1(words: &[&[u8]]) -> Vec<u8> {
    Scope { database: 1, ..Scope::default() }.wrap(&encode(words))
}

impl Pressure {
    /// Draws a command. `keys` are those of the clients that it may try to change.
    pub fn command(&self, chance: &mut Chance, [one, other]: [&[u8]; 2]) -> Bytes {
        let case = if self.is_limited { chance.below(20) } else { 0 };
        Bytes::from(match case {
            0 => {
                let policy = Policy::named(chance.one_of(&POLICIES).as_bytes());
                memory_commands::set(Setting { bytes: Some(*chance.one_of(&LIMITS)), policy })
            }
            1..4 => {
                let flushes = chance.below(3).to_string();
                encode(&[b"eval", GREEDY.as_bytes(), b"2", one, other, flushes.as_bytes()])
            }
            4..6 => {
                let commands = [
                    encode(&[b"append", one, b"half"]),
                    encode(&[b"swapdb", b"0", b"1"]),
                    encode(&[b"setrange", other, b"60000000", b"x"]),
                ];
                transactions::encode(Vec::new(), commands.iter().map(Vec::as_slice))
            }
            _ => {
                // A short entry that adds much.
                let script = b"redis.call('set', ARGV[1], ('x'):rep(ARGV[2]), 'ex', 9999)";
                let [key, size] =
                    [chance.below(BALLAST.0), BALLAST.1].map(|number| number.to_string());
                in_database_1(&[b"eval", script, b"0", key.as_bytes(), size.as_bytes()])
            }
        })
    }

    /// Draws a query.
    pub fn query(chance: &mut Chance) -> Bytes {
        match chance.below(6) {
            0 => Bytes::from_static(memory_commands::GAUGE_QUERY),
            _ => in_database_1(&[b"strlen", chance.below(BALLAST.0).to_string().as_bytes()]).into(),
        }
    }

    /// Checks the reply to one of these requests, and learns from it.
    pub fn on_reply(&mut self, request: &[u8], reply: &Bytes) -> Result<(), Violation> {
        let is_named = |name| arguments::Arguments::has_name(request, name);
        self.is_limited |= is_named(b"raft.limit") && reply == "+OK\r\n";
        if let Some(gauge) = memory_commands::Gauge::decode(reply)
            .filter(|_| request == memory_commands::GAUGE_QUERY)
            && gauge.capacity.limit().is_some_and(|limit| gauge.used > limit + BALLAST.1)
        {
            return Err(format!("memory: {gauge:?} is above its limit"));
        }
        let is_refused = String::from_utf8_lossy(reply).contains("not applied");
        if (is_named(b"eval") || is_named(b"exec")) && !is_refused {
            return Err(format!("reply: {reply:?} to a request that is beyond the limits"));
        }
        Ok(())
    }
}
