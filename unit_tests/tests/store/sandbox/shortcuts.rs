//! The rules of level 11: the results of level 10, in fewer steps.

use super::metered::{MEMORY, QUEUES, small as tenth};
use super::*;

pub fn eleventh() -> Budget {
    Budget::for_level_11(1 << 26, MEMORY)
}

/// `show` prints any values, with the lengths of tables and the order of their keys.
pub const SHOW: &str = "local function show(...)
        local parts = {}
        for at = 1, select('#', ...) do
            local value = select(at, ...)
            parts[#parts + 1] = type(value) .. ' ' .. (type(value) == 'table' and #value or tostring(value))
            for key, field in pairs(type(value) == 'table' and value or {}) do parts[#parts + 1] = show(key, field) end
        end
        return '(' .. table.concat(parts, ', ') .. ')'
    end";

/// An engine for level 10, and one for level 11.
#[derive(Default)]
struct Both(Engine, Engine);

impl Both {
    /// Returns the reply, in which the levels must agree, as in the number of commands.
    fn agree(&self, script: &str, arguments: &[&[u8]]) -> String {
        let source = format!("{SHOW} {script}");
        let old = run_on(&self.0, &source, arguments, &tenth());
        let new = run_on(&self.1, &source, arguments, &eleventh());
        assert_eq!((&old.0, old.1), (&new.0, new.1), "{script} {arguments:?}");
        new.0
    }
}

#[test]
#[ignore = "slow"]
fn standard_functions_agree_with_those_of_level_10() {
    let functions = "tonumber tostring unpack next (ipairs({})) table.insert string.byte string.len \
        string.sub math.abs math.ceil math.floor math.max math.min function(k)return{[k]=1}end";
    let both = Both::default();
    for function in functions.split(' ') {
        let script = format!(
            "local function value(at)
                return (select(at, nil, false, 0, 1, 3, -1, -9, 2.5, -0.5, 0 / 0, 2 ^ 29, -1e300, '', 'a',
                    ' 0x10 ', 'a\\0\\255d', {{1, nil, 3, a = 4, [3.5] = 5}}, {{}}, os, setmetatable({{7}}, {{__index = type}})))
            end
            local f, seen = {function}, {{}}
            local function try(...) seen[#seen + 1] = show(pcall(f, ...)) .. show((...)) end
            try() try(value(ARGV[1]))
            for second = 1, 20 do
                try(value(ARGV[1]), value(second))
                local middle = f == table.insert and 1 or value(second) -- a low position takes all steps
                for third = 1, 12 do try(value(ARGV[1]), middle, value(third)) end
            end
            return seen"
        );
        for first in 1..=20 {
            let seen = both.agree(&script, &[first.to_string().as_bytes()]);
            assert!(seen.starts_with("*262 "), "{function}: {seen}");
        }
    }
    for script in [
        "local t = {} for n = 7995, 8002 do t[#t + 1] = select('#', pcall(unpack, {}, 1, n)) end return t",
        "local a, b, c = tonumber('1') local d = unpack({}) return show(a, b, c, d, (unpack({1, 2})))",
        "return show(coroutine.wrap(unpack)({1, 2}), coroutine.wrap(redis.call)(':1\\r\\n'))",
        "local t = {a = 1, b = 2, 3} for k in pairs(t) do t[k] = nil end return show(t)",
        "return setmetatable({5, 6}, {__call = unpack})(2)",
    ] {
        assert!(both.agree(script, &[]).starts_with([':', '$', '*']), "{script}");
    }
}

#[test]
fn commands_run_once_and_have_the_replies_of_level_10() {
    let (both, deep) = (Both::default(), "*1 ".repeat(60) + ":1");
    let replies = ":-7|+OK|-ERR|$0 |$1 a|$-1|*-1|*0|,1.5|#t|(12|=5 txt:x|*2 :1 -NO|%1 +a *1 $-1|~1 :1|&1 :1 ,2|^1 *2 :1 :2|?";
    for reply in replies.split('|').chain([&deep[..]]) {
        let reply = format!("{reply} ").replace(' ', "\r\n");
        for script in [
            "return show(redis.call(1.5, ARGV[1]))",
            "redis.call(ARGV[1])",
            "redis.setresp(3) return show(redis.call(ARGV[1]))",
            "return show(redis.pcall(ARGV[1]), redis.pcall(), redis.pcall({}), redis.pcall(nil, ARGV[1]))",
        ] {
            both.agree(script, &[reply.as_bytes()]);
        }
    }
}

#[test]
fn results_become_the_replies_of_level_10() {
    let both = Both::default();
    for result in [
        "",
        "{1, 2.9, 'a', true, false, type, cjson.null, {}, {{-1e300}}, nil, 5}",
        "{{ok = 'A'}, {1, err = 'B'}, {1, 2, x = 3}, {[1] = 1}, {[1] = 1, [2] = 2}, {map = {a = {1}}}, math}",
        "cjson.decode(('['):rep(60) .. '1' .. (',2]'):rep(60))",
        "redis.setresp(3) or {true, false}",
    ] {
        assert!(both.agree(&format!("return {result}"), &[]).starts_with(['$', '*']), "{result}");
    }
}

#[test]
fn messages_are_unpacked_as_at_level_10() {
    let (both, script) = (Both::default(), "return show(pcall(cmsgpack.unpack, ARGV[1]))");
    let bytes = b"\x01\x81\x92\x93\xa0\xa1\xc0\xc3";
    for number in 0..1 << 12 {
        both.agree(script, &[&[0, 3, 6, 9].map(|shift| bytes[number >> shift & 7])]);
    }
    for count in 0..50 {
        both.agree(script, &[&vec![1; count]]);
        both.agree(script, &[&[vec![0x91; count], vec![1]].concat()]);
    }
}

/// Without a check after each expensive shortcut, a hundred would fit between two calls of the hook.
#[test]
fn a_script_ends_soon_after_a_shortcut_has_exceeded_the_limit() {
    let long = vec![b'0'; 1 << 20];
    for work in ["s:sub(i)", "tonumber(s)", "unpack(KEYS, 1, 7000)"] {
        let script = format!("local s = ARGV[1] for i = 1, 30 do {work} end");
        let budget = Budget::for_level_11(1 << 30, 1 << 30);
        let all = (1 << 30) - run_on(&Engine::default(), &script, &[&long], &budget).2;
        assert!(all > 30 * 7000, "{work}: {all}");
    }
    let script = "local s = ARGV[1] for i = 1, 999 do s:sub(i) end";
    let (ended, _, left) = run_on(&Engine::default(), script, &[&long], &eleventh());
    assert_eq!(ended, "Memory");
    assert!(((eleventh().steps_left() - left) as usize) < MEMORY / 2, "{left}");
}

#[test]
fn the_coroutine_keeps_nothing_of_earlier_runs() {
    let deep = "local function f(n) return n > 0 and f(n - 1) end f(300)";
    let earlier = [
        deep,
        "for i = 1, 333 do end",
        "local function f() f() end f()",
        "local function f() pcall(f) cjson.encode({}) end f()",
        "return {unpack({}, 1, 7000)}",
        "for i = 1, 30000 do local garbage = {} end",
        "coroutine.wrap(function() redis.pcall('-ERR no\\r\\n') coroutine.yield() end)()",
        "coroutine.yield()",
        "for i = 1, 9 do table.insert(ARGV, i) end return ARGV",
        "KEYS.x = 1 KEYS.x = nil ARGV.n = (ARGV.n or 0) + 1 return ARGV.n",
        "local old = KEYS.x setmetatable(KEYS, {__index = type}) return old",
        "string.rep('x', 1e9)",
    ];
    let used = Engine::default();
    let levels = [eleventh, strict::twelfth, direct::fourteenth].into_iter();
    for (level, script) in
        levels.flat_map(|level| QUEUES.iter().chain(&earlier).map(move |it| (level, it)))
    {
        let run = |engine, script| run_on(engine, script, &[b"a", b"1"], &level());
        let new = Engine::default();
        let expected = run(&new, script);
        for before in earlier {
            run(&used, before);
            assert_eq!(run(&used, script), expected, "{script} after {before}");
        }
    }
}

/// The numbers are replicated state.
#[test]
fn scripts_of_queues_take_the_steps_that_they_always_did() {
    assert_eq!(
        QUEUES.map(|script| sum_of_steps(script, eleventh)),
        [299_890, 1_059_820, 373_390, 1_137_390, 1_158_890]
    );
}
