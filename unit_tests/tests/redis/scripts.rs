//! Scripts and functions get the replies that Redis gives, byte for byte.

use messages::Level;

use crate::redis::Redis;
use crate::resp_server::{Random, open, open_at, request};

/// A script on each line.
const SCRIPTS: &str = include_str!("scripts.txt");

/// `|` separates words, and `~` is a line break.
const COMMANDS: &str = "script|load|return 1
    script|exists|E0E1F9FABFC9D4800C877A703B823AC0578FF8DB|x
    multi
    evalsha|e0e1f9fabfc9d4800c877a703b823ac0578ff8db|0
    eval_ro|return {map = {a = false}}|0
    exec
    script|flush|x
    script|flush|async
    evalsha_ro|e0e1f9fabfc9d4800c877a703b823ac0578ff8db|0
    script|kill
    script|nosuch
    script|load
    eval|return 1|x
    eval|return 1|-1
    eval|return 1|1
    eval|local a~~return redis.call('nosuch')|0
    eval_ro|return redis.call('del', 'a')|0
    eval_ro|#!lua~return 1|0
    eval|#!lua flags=no-writes,allow-oom~return redis.call('del', 'a')|0
    eval|#!lua flags=x~|0
    eval|#!lua x~|0
    eval|#!js~|0
    eval|#!lua|0
    command|getkeys|eval|x|2|a|b|c
    command|getkeys|eval|x|0
    command|getkeys|fcall|x|3|a
    function|flush
    function|load|return 1
    function|load|#!lua~
    function|load|#!js name=a~
    function|load|#!lua name=a-b~
    function|load|#!lua name=a~
    function|load|#!lua name=a~redis.call('ping')
    function|load|#!lua name=a~return math.random()
    function|load|#!lua name=a~redis.register_function('f', 1)
    function|load|x|y
    function|load|#!lua name=a~redis.register_function{function_name='F', callback=function(k) return k end, flags={'no-writes'}}
    function|load|#!lua name=a~
    function|load|replace|#!lua name=a~+
    function|load|#!lua name=b~redis.register_function('f', function() end)
    fcall_ro|f|1|k
    fcall|f|x
    fcall|g|0
    function|list|withcode|libraryname|A*
    function|list|x
    function|stats
    function|restore|garbage
    function|delete|a
    function|delete|a
    function|dump";

/// Sends the requests to both servers, after `HELLO`.
fn compare(protocol: u8, requests: &[Vec<u8>]) {
    compare_at(Level::NEWEST, protocol, requests);
}

fn compare_at(level: Level, protocol: u8, requests: &[Vec<u8>]) {
    let (mut redis, server) = (Redis::start(), open_at(level, |_| {}));
    let (mut theirs, mut ours) = (redis.connect(), server.connect());
    theirs.call(&format!("hello {protocol}"));
    ours.call(&format!("hello {protocol}"));
    let differences = requests.iter().filter_map(|request| {
        theirs.send(request);
        ours.send(request);
        let [request, expected, reply] =
            [request, &theirs.reply(), &ours.reply()].map(|bytes| bytes.escape_ascii().to_string());
        (reply != expected).then(|| format!("{request}\n got {reply}\n not {expected}\n"))
    });
    let differences: String = differences.take(30).collect();
    assert!(differences.is_empty(), "{differences}");
}

#[test]
#[ignore = "needs redis-server"]
fn scripts_and_functions_reply_as_in_redis() {
    let mut requests = Vec::new();
    for script in SCRIPTS.lines() {
        let library = format!(
            "#!lua name=a\nredis.register_function('f', function(KEYS, ARGV)\n{script}\nend)"
        );
        requests.push(request(&["eval", script, "1", "key", "argument"]));
        requests.push(request(&["function", "load", "replace", &library]));
        requests.push(request(&["fcall", "f", "1", "key", "argument"]));
    }
    for line in COMMANDS.lines() {
        requests
            .push(request(&line.trim_start().replace('~', "\n").split('|').collect::<Vec<_>>()));
    }
    compare(2, &requests);
    compare(3, &requests);
}

/// `newer.rs` has those of level 12.
#[test]
#[ignore = "needs redis-server"]
fn at_level_11_scripts_pass_numbers_as_in_redis_7_0() {
    let script = "local t = {0.1, 1e15, 1e17, 2^53, -1e-5, 1/3, 1e100, 123456.5, 1/0}
        for i, n in ipairs(t) do t[i] = redis.call('echo', n) end return t";
    compare_at(Level::ELEVENTH, 2, &[request(&["eval", script, "0"])]);
}

#[test]
#[ignore = "needs redis-server"]
fn random_patterns_and_json_are_read_as_in_redis() {
    let script = "local s, p, all = ARGV[1], ARGV[2], {}
        pcall(function() for a, b in s:gmatch(p) do all[#all + 1] = {a, b} end end)
        return {all, {pcall(s.find, s, p)}, {pcall(s.match, s, p, 2)}, {pcall(s.gsub, s, p, '<%1>')},
            {pcall(s.gsub, s, p, s.upper)}, {pcall(function() return cjson.encode(cjson.decode(ARGV[3])) end)}}";
    let parts = [
        "a a b ab 1 ( ) - ]",
        "a b . . %a %D [ab] [^a] [a-c] [ ] * + - ? ( ) () (.) (a*) ^ $ %1 %b() %f[a] %",
        r#"[ [ ] ] {"a": } , : " "b" "\u00e9\n" "\ud83d\ude00" \ud83d \q 1 0 - .5 e2 true null inf"#,
    ];
    let (mut random, parts) = (Random(1), parts.map(|parts| parts.split(' ').collect::<Vec<_>>()));
    let requests = (0..5_000).map(|_| {
        let draw =
            |parts: &Vec<&'static str>| (0..random.below(6)).map(|_| random.pick(parts)).collect();
        let [text, pattern, json]: [String; 3] = parts.each_ref().map(draw);
        request(&["eval", script, "0", &text, &pattern, &json])
    });
    compare(2, &requests.collect::<Vec<_>>());
}

#[test]
#[ignore = "needs redis-server"]
fn libraries_move_from_redis_and_back() {
    let (mut redis, server) = (Redis::start(), open(|_| {}));
    let (mut theirs, mut ours) = (redis.connect(), server.connect());
    for name in ["a", "b"] {
        let source = format!(
            "#!lua name={name}\n{:99}redis.register_function('{name}', function() return 7 end)",
            ""
        );
        theirs.send(&request(&["function", "load", &source]));
        theirs.reply();
    }
    let restore = |dumped: Vec<u8>| {
        request(&[
            b"function",
            &b"restore"[..],
            redis_server::replies::bulk_content(&dumped).unwrap(),
            b"flush",
        ])
    };
    ours.send(&restore(theirs.call("function dump")));
    assert_eq!(ours.reply(), b"+OK\r\n");
    theirs.send(&restore(ours.call("function dump")));
    assert_eq!(theirs.reply(), b"+OK\r\n");
    for call in ["fcall a 0", "fcall b 0"] {
        assert_eq!([theirs.call(call), ours.call(call)], [b":7\r\n"; 2]);
    }
}
