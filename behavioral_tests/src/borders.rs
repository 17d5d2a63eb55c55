//! Draws commands, transactions and scripts from every row of the store's table, with arguments at
//! the borders. The property `store_requests` of the unit tests shares this file.

use std::sync::LazyLock;

use store::rows::{self, Row};

/// The words of a command.
pub type Words = Vec<Vec<u8>>;

/// Draws a number below its argument.
pub type Below<'a> = &'a mut dyn FnMut(usize) -> usize;

/// A request of a client.
#[derive(Clone, Debug)]
pub enum Request {
    /// A command, which may be a script.
    One(Words),
    /// Commands between `MULTI` and `EXEC`.
    Transaction(Vec<Words>),
}

/// Maximum size of a request, in bytes: what a node takes, less room for the protocol.
const LONGEST: usize = 12 << 20;

const NUMBERS: [&str; 16] = [
    "0",
    "-1",
    "65536",
    "4194304",
    "-4194304",
    "16000000",
    "67108863",
    "134217727",
    "536870911",
    "2147483648",
    "4294967295",
    "9223372036854775807",
    "-9223372036854775808",
    "+inf",
    "-inf",
    "1e308",
];

/// Make the keys of the rows' examples large, or fill the store, with few bytes.
const FILLING: [&str; 9] = [
    "redis.call('setrange', 'a', 3000000, 'x') redis.call('setrange', 'b', 3000, 'x')",
    "for i = 1, 20000 do redis.call('hset', 'h', i, i) end",
    "for i = 1, 20000 do redis.call('sadd', 's', i) redis.call('sadd', 't', 2 * i) end",
    "for i = 1, 20000 do redis.call('zadd', 'z', i, i) end",
    "for i = 1, 20000 do redis.call('rpush', 'l', i % 9) redis.call('xadd', 'x', '*', 'f', i) end \
        redis.pcall('xgroup', 'create', 'x', 'g', 0) \
        redis.call('xreadgroup', 'group', 'g', 'a', 'count', 5000, 'streams', 'x', '>')",
    "redis.call('lpush', 'l', ('a'):rep(1e6)) redis.call('sadd', 's', ('a'):rep(1e6))",
    "for i = 1, 2000 do redis.call('set', ('a'):rep(200) .. i, i, 'ex', 9999) end",
    "for i = 1, 3 do redis.call('setrange', i, 3000000, 'x') end",
    "for i = 1, 99 do redis.call('setrange', i, 3000000, 'x') end",
];

/// What a script does after its commands.
const ENDINGS: [&str; 10] = [
    "",
    "return all",
    "return all",
    "local s = 'x' while true do s = s .. s end",
    "for i = 1, 1e9 do all[i] = ('x'):rep(1000) .. i end",
    "return cjson.encode(all)",
    "local t = {('x'):rep(9999)} for i = 1, 30 do t = {t, t} end return t",
    "local t = {('x'):rep(9999)} for i = 1, 30 do t = {t, t} end return cmsgpack.pack(t)",
    "return (('a'):rep(9999)):find(('a*'):rep(9) .. 'b')",
    "error('on purpose')",
];

fn one_of<'a, T>(below: Below, all: &'a [T]) -> &'a T {
    &all[below(all.len())]
}

fn size(words: &Words) -> usize {
    words.iter().map(|word| word.len() + 16).sum()
}

fn border(below: Below) -> Vec<u8> {
    match below(12) {
        0 => vec![b'a'; *one_of(below, &[0, 4_000, 1 << 20])],
        1 => [b"*a".repeat(*one_of(below, &[9, 3_000])), b"*b".to_vec()].concat(),
        2 => [b"*".to_vec(), vec![b'a'; 100_000], b"b".to_vec()].concat(),
        3 | 4 => one_of(below, &["a", "h", "l", "s", "z", "*"]).as_bytes().to_vec(),
        _ => one_of(below, &NUMBERS).as_bytes().to_vec(),
    }
}

/// Returns the example of a row, with some arguments replaced, and perhaps its last ones repeated.
fn command(below: Below) -> Words {
    // A change of the users, or a link, would lock the client out.
    static ROWS: LazyLock<Vec<&Row>> = LazyLock::new(|| {
        rows::runnable().filter(|row| !row.changes_users() && !row.is_link_command()).collect()
    });
    let row = one_of(below, &ROWS);
    let (mut words, named) = (row.example(below), row.name.split('|').count());
    for (place, word) in words.iter_mut().enumerate().skip(named) {
        if below(if place == named { 8 } else { 2 }) == 1 {
            *word = border(below);
        }
    }
    if words.len() > named && below(6) == 1 {
        let last = words[(words.len() - 1 - below(2)).max(named)..].to_vec();
        let times = (*one_of(below, &[30, 20_000])).min(LONGEST / 2 / size(&last));
        words.extend(std::iter::repeat_n(last, times).flatten());
    }
    words
}

fn script(text: &str, arguments: Words) -> Request {
    Request::One(["eval", text, "0"].map(Vec::from).into_iter().chain(arguments).collect())
}

/// Draws a request. The command comes last, so that a new row changes few inputs of a corpus.
pub fn request(below: Below) -> Request {
    let case = below(8);
    if case < 2 {
        return script(one_of::<&str>(below, &FILLING), Words::new());
    }
    let (ending, times) = (one_of(below, &ENDINGS), *one_of(below, &[2, 40, 900]));
    let (has_new_keys, words) = (below(2) == 1, command(below));
    match case {
        2 | 3 => {
            let numbered = |number: usize| {
                let mut words = words.clone();
                if let Some(key) = words.get_mut(1).filter(|_| has_new_keys) {
                    key.extend(number.to_string().bytes());
                }
                words
            };
            Request::Transaction((0..times.min(LONGEST / size(&words))).map(numbered).collect())
        }
        4 | 5 if words.len() < 1_000 => {
            let new_key = if has_new_keys { "ARGV[2] = key and key .. i" } else { "" };
            let text = format!(
                "local all, key = {{}}, ARGV[2] \
                 for i = 1, {times} do {new_key} all[i] = redis.pcall(unpack(ARGV)) end {ending}"
            );
            script(&text, words)
        }
        // Alone, it might wait for ever.
        _ if rows::find(&words[0]).is_some_and(Row::may_block) => Request::Transaction(vec![words]),
        _ => Request::One(words),
    }
}
