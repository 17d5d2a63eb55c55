//! Draws requests from forms, and sends them to a running Redis and to our server, in both
//! protocols.

use messages::Level;

use crate::redis::Redis;
use crate::resp_server::{Random, open_at, request};

const COMMANDS: usize = 100_000;
const PIPELINE: usize = 100;

/// Commands whose order Redis leaves open.
const UNORDERED: [&str; 7] = ["hgetall", "hkeys", "hvals", "smembers", "sunion", "sinter", "sdiff"];

pub fn draw(random: &mut Random, form: &str, choices: &[(&str, &str)]) -> Vec<String> {
    let words = |word| match (word, choices.iter().find(|(letter, _)| *letter == word)) {
        (_, Some((_, among))) => {
            let chosen = random.pick(&among.split(' ').collect::<Vec<_>>());
            draw(random, &chosen.replace(',', " "), choices)
        }
        ("MANY", _) => (0..400).map(|_| random.below(900).to_string()).collect(),
        ("FRACTION", _) => vec![(random.below(1_200_000) as f64 / 1e4 - 60.0).to_string()],
        ("NOTHING", _) => Vec::new(),
        _ => vec![word.to_owned()],
    };
    form.split(' ').flat_map(words).collect()
}

/// Returns a reply without the differences that docs/commands.md names: open order, and the sign of
/// a zero.
pub fn comparable(request: &str, reply: &[u8]) -> String {
    let text = reply.escape_ascii().to_string().replace(r"\r\n", " ");
    let name = request.split(' ').next().unwrap();
    if !UNORDERED.contains(&name) || text.starts_with('-') {
        return text.replace("$2 -0 ", "$1 0 ").replace(",-0 ", ",0 ");
    }
    let parts: Vec<&str> = text.split('$').collect();
    let mut items: Vec<_> = parts[1..].chunks(if name == "hgetall" { 2 } else { 1 }).collect();
    items.sort_unstable();
    format!("{}{items:?}", parts[0])
}

/// Compares all replies. In a form, a capital letter stands for one of its choices, in which commas
/// part words; `MANY` for 400 integers, `FRACTION` for a number from -60 to 60, and `NOTHING` for
/// no word.
pub fn compare(forms: &str, choices: &[(&str, &str)]) {
    compare_with(Redis::start(), forms, choices);
}

/// Like [`compare`], at the last level that prints scores with 17 digits, as Redis 7.0 does.
pub fn compare_with_old_scores(forms: &str, choices: &[(&str, &str)]) {
    compare_at(Level::TWELFTH, Redis::start(), forms, choices);
}

/// Like [`compare`], with any server in place of Redis 7.0.
pub fn compare_with(redis: Redis, forms: &str, choices: &[(&str, &str)]) {
    compare_at(Level::NEWEST, redis, forms, choices);
}

fn compare_at(level: Level, mut redis: Redis, forms: &str, choices: &[(&str, &str)]) {
    let server = open_at(level, |_| {});
    let (mut theirs, mut ours) = (redis.connect(), server.connect());
    let (mut random, forms) = (Random(1), forms.split("; ").collect::<Vec<_>>());
    let mut differences = Vec::new();
    for _ in 0..COMMANDS / PIPELINE {
        let mut sent = Vec::new();
        for _ in 0..PIPELINE {
            let form = random.pick(&forms);
            let words = draw(&mut random, form, choices);
            // The reply to `HELLO` has the connection's id, so it must not be part of another.
            let stands_alone = words[0] == "hello" || UNORDERED.contains(&&*words[0]);
            sent.extend(stands_alone.then(|| vec!["exec".to_owned()]));
            // In Redis, `SORT` fails if the last number that any command parsed was out of range.
            sent.extend(
                words[0].starts_with("sort").then(|| draw(&mut random, "zadd none xx 1 a", &[])),
            );
            sent.push(words);
        }
        let bytes: Vec<u8> = sent.iter().flat_map(|words| request(words)).collect();
        theirs.send(&bytes);
        ours.send(&bytes);
        for words in sent {
            let [expected, reply] =
                [theirs.reply(), ours.reply()].map(|reply| comparable(&words[0], &reply));
            if words[0] != "hello" && reply != expected && differences.len() < 20 {
                differences
                    .push(format!("{:.99}: {reply:.200}, not {expected:.200}", words.join(" ")));
            }
        }
    }
    assert!(differences.is_empty(), "{differences:#?}");
}
