//! A seeded load of the writes of all supported servers. Each server refuses what it lacks.

use std::collections::BTreeSet;

use client::{Client, Reply};
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

/// The forms for each type, of which the first makes a value. `K` is a key. `|` separates
/// alternatives, and `,` the words of one.
const TYPES: [&str; 8] = [
    "set K N; set K N |ifeq,N|ifne,N|ifdne,0123456789abcdef |nx|xx |get TTL|keepttl|; \
     setnx|getset|append|incrby|decrby|delifeq K N; setex|psetex K 900000 N; incr|decr|getdel K; \
     incrbyfloat K F; mset|msetnx K N K N; msetex 2 K N K N |nx|xx TTL|keepttl|; \
     getex K TTL|persist; delex K |ifeq,N|ifne,N; increx K |byint,N|byfloat,F |saturate,ubound,5 TTL|persist|",
    "setrange K N F; setbit K N|70 0|1; bitop and|or|xor|diff|diff1|andor|one K K K |K; bitop not K K; \
     bitfield K |overflow,sat|overflow,wrap set|incrby u2|i5|i64 N|#2 N",
    "hset K N N N N; hmset|hsetnx|hincrby K N N; hincrbyfloat K N 0.1|0x1f; hdel K N; \
     hexpire|hpexpire K 900000|800000|0 IF FIELDS; hexpireat K 1|4000000000|253402300799 IF FIELDS; \
     hpexpireat K 4000000000001|9223372036854775807 IF FIELDS; hpersist|hgetdel K FIELDS; \
     hgetex K TTL|persist FIELDS; hsetex K ||nx|xx |fnx|fxx TTL|keepttl|keepttl,keepttl| fields 2 N N N N",
    "rpush K N N N; lpush|lpushx|rpushx K N N; lpop|rpop K |N; blpop|brpop K K 0.002; \
     linsert K before|after N N; lset|lrem K I N; ltrim K I I; rpoplpush K K; brpoplpush K K 0.002; \
     lmove K K END END; blmove K K END END 0.002; lmpop|blmpop,0.002 2 K K END |count,N; \
     sort K |by,nosort |desc |limit,N,N |get,# store K",
    "sadd K N N F; srem K N; spop K |N; smove K K N; sunionstore|sinterstore|sdiffstore K K K",
    "zadd K F N F N; zadd K |nx|xx |gt|lt |ch |incr F N; zincrby K F N; zrem K N; \
     zpopmin|zpopmax K |N; bzpopmin|bzpopmax K K 0.002; zmpop|bzmpop,0.002 2 K K min|max |count,N; \
     zremrangebyrank K I I; zremrangebyscore K F|(2 F; zremrangebylex K - +; zdiffstore K 2 K K; \
     zunionstore|zinterstore K 2 K K |weights,F,F |aggregate,min|aggregate,max|aggregate,count; \
     zrangestore K K I,I|F,F,byscore |rev",
    "geoadd K N N N N N a; georadius K N N 300 km store K; georadiusbymember K a 300 km store K; \
     geosearchstore K K frommember,a|fromlonlat,N,N byradius,300,km|bybox,500,300,km; \
     geosearchstore K K bypolygon 4 0 0 N 0.3 6.1 5.7 0.2 N",
    "xadd K 1 f N; xadd K |nomkstream |REF|REF,maxlen,N|minid,~,N N|N|N|5-* f N; xadd K N f N; xdel K N; \
     xtrim K maxlen|maxlen,~|minid N REF; xsetid K N |entriesadded,9,maxdeletedid,N; \
     xgroup create K g 0|$ |mkstream |entriesread,N; xgroup create K g 0; xgroup destroy K g|h|i; \
     xgroup setid K g N|0; xgroup createconsumer|delconsumer K g N; xack K g N; \
     xreadgroup group g N |count,N ||claim,0 ||noack streams K >|>|0; \
     xreadgroup group g N streams K >; xclaim K g N 0 N N |force |justid |retrycount,N; \
     xautoclaim K g N 0 0 |count,1; xdelex K REF ids 2 N N; xackdel K g REF|delref ids 2 N N; \
     xnack K g silent|fail|fatal ids 1 N |force",
];

const OF_ANY_TYPE: &str = "del|unlink|persist K; rename|renamenx K K; copy K K |db,N |replace; move K N; \
    expire|pexpire K 900000|0 IF; expireat K 4000000000|1 IF; pexpireat K 4000000000001 IF; pexpire K N; \
    swapdb N N; restore K 0|900000 DUMP |replace; pfadd p|q N F; pfmerge p q; pfcount p; \
    pfdebug todense q; publish|spublish news N; xadd log * f N";

const CHOICES: [(&str, &str); 8] = [
    ("N", "1|2|3|4|5"),
    ("I", "0|1|2|-1|-2"),
    ("F", "N|N|0.1|-2.5|1e3|inf|0x1f|-0x1.8p1"),
    ("TTL", "ex,900|px,800000|exat,4000000000|pxat,4000000000001|pxat,1"),
    ("IF", "||nx|xx|gt|lt|xx,gt|xx,lt"),
    ("FIELDS", "fields,1,N|fields,2,N,N"),
    ("END", "left|right"),
    ("REF", "|||keepref|acked"),
];

pub struct Load {
    random: StdRng,
    /// Each round has its own keys, so that no later one hides a difference.
    round: usize,
    dump: Vec<u8>,
    /// The commands that have succeeded.
    pub accepted: BTreeSet<Vec<u8>>,
}

impl Load {
    pub fn new(seed: u64, dump: Vec<u8>) -> Load {
        Load { random: StdRng::seed_from_u64(seed), round: 0, dump, accepted: BTreeSet::new() }
    }

    fn pick<'a>(&mut self, list: &'a str, separator: &str) -> &'a str {
        Vec::from_iter(list.split(separator)).choose(&mut self.random).unwrap()
    }

    fn expand(&mut self, form: &str) -> Vec<Vec<u8>> {
        let mut words = Vec::new();
        for alternatives in form.split(' ') {
            for word in self.pick(alternatives, "|").split_terminator(',') {
                match (word, CHOICES.iter().find(|(name, _)| *name == word)) {
                    (_, Some((_, form))) => words.extend(self.expand(form)),
                    ("K", _) => {
                        words.push(format!("{}{}", self.pick("a|a|b", "|"), self.round).into())
                    }
                    ("DUMP", _) => words.push(self.dump.clone()),
                    _ => words.push(word.into()),
                }
            }
        }
        words
    }

    /// Sends so many rounds for each type, some of them as transactions.
    pub fn send(&mut self, client: &mut Client, rounds: usize) {
        for forms in TYPES.repeat(rounds) {
            self.round += 1;
            let first = forms.split("; ").next().unwrap();
            let mut requests =
                Vec::from(["select 0|N", first, first, first].map(|it| self.expand(it)));
            for _ in 0..2 * forms.split("; ").count() {
                let list = *[forms, forms, forms, forms, forms, first, OF_ANY_TYPE]
                    .choose(&mut self.random)
                    .unwrap();
                let form = self.pick(list, "; ");
                requests.push(self.expand(form));
            }
            if self.round.is_multiple_of(3) {
                requests.insert(3, self.expand("multi"));
                requests.insert(8, self.expand("exec"));
            }
            client.send_all(&requests).unwrap();
            for mut request in requests {
                if !matches!(client.receive().unwrap(), Reply::Error(_)) {
                    self.accepted.insert(request.remove(0));
                }
            }
        }
    }
}
