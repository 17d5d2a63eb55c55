//! The rules that hold from level 10 on.

use super::*;

pub const MEMORY: usize = 4 << 20;

type Level = fn(u32, usize) -> Budget;

pub fn small() -> Budget {
    Budget::for_level_10(1 << 26, MEMORY)
}

fn check_metered(lines: &str) {
    check_on(lines, small);
    check_on(lines, shortcuts::eleventh);
    check_on(lines, strict::twelfth);
    check_on(lines, direct::fourteenth);
}

#[test]
#[ignore = "slow"]
fn what_redis_allows_is_allowed() {
    check_metered(
        "return _G.KEYS[1] .. #_G['ARGV'] => $4 key0
        return _G.OTHER => nonexistent
        local t = {} for i = 1, 5000 do table.insert(t, 1, i) end return t[1] => :5000
        local t, pad = {}, ('x'):rep(1000) for i = 1001, 2500 do t[#t + 1] = pad .. i .. pad end return #t => :1500
        local sum = 0 for i = 1, 1e6 do sum = sum + i % 2 end return sum => :500000
        return 'a' .. setmetatable({}, {__concat = type}) => $6 string",
    );
    check_on("return _G.KEYS => nonexistent\n'a' => Invalid", || Budget::new(MAX_STEPS));
    let joins = "return 'a' .. setmetatable({}, {__concat = type}) => __concat";
    check_on(joins, || Budget::new(MAX_STEPS));
}

/// The results are those of Redis on x86-64.
#[test]
fn numbers_are_the_same_on_all_processors() {
    check_metered(
        "return (1766000000 * 1103515245 + 12345) % 2147483647 => :877503744
        local a = 1766000000 return (a * 1103515245 + 12345) % 2147483647 => :877503744
        local a = 1766000000123 return tostring(a % (1000 / 3)) .. '.' => $4 123.
        return ('%x %u %d %d'):format(-1, 2^63, 2^63, 0 / 0) => $78 ffffffffffffffff 9223372036854775808 -9223372036854775808 -9223372036854775808
        return ('%x'):format(2^64) => $1 0
        return {('%c.'):format(2^40 + 65), string.char(1e30):byte()} => *2 $1 . :0",
    );
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs a printf that shows the sign of NaN")]
fn nan_has_the_same_sign_on_all_processors() {
    check_on("return ('%s|%g|'):format(0 / 0, 0 / 0) => $10 -nan|-nan|", small);
}

#[test]
#[ignore = "slow"]
fn no_way_of_taking_memory_passes_the_limit() {
    let ways = [
        "t[#t + 1] = 1",
        "t[-#t - i] = 1",
        "t = {t}",
        "table.insert(t, i)",
        "tostring(i)",
        "cmsgpack.unpack('\\145\\144')",
        "local u = t t = function() return u end",
        "t[#t + 1] = s .. i",
        "s = s .. s .. s .. s .. s .. s .. s .. s",
        "s = ('%s%s%s%s'):format(s, s, s, s)",
        "s:rep(1e6)",
        "pcall(s.rep, s, 1e6)",
        "pcall(function() s = s .. s end)",
        "s = s:gsub('.', s)",
        "t[#t + 1] = {unpack({}, 1, 7000)}",
        "t[#t + 1] = coroutine.create(function() end)",
        "t[#t + 1] = loadstring('return ' .. i)",
        "t[#t + 1] = cjson.decode('[1, 2, 3, 4, 5, 6, 7, 8]')",
        "t[#t + 1] = redis.call('*2\\r\\n:1\\r\\n:2\\r\\n')",
        "for i = 1, 30 do t = {t, t, s} end cjson.encode(t)",
        "t = {} for i = 1, 15 do t = {t, t, t, t, 0.1} end cmsgpack.pack(t)",
        "for i = 1, 30 do t = {t, t, s} end return t",
        "for i = 1, 7000 do t[i] = s end redis.call(unpack(t))",
        "local function f(...) f(...) end f(unpack({}, 1, 7000))",
    ];
    let start = "local s, t = ('x'):rep(4000), {} for i = 1, math.huge do";
    check_metered(&ways.map(|way| format!("{start} {way} end => Memory")).join("\n"));
}

/// Each takes time by the size of its operands in a single instruction.
#[test]
fn work_inside_lua_is_paid_for() {
    for (setup, work) in [
        ("local s = ('0'):rep(1e5)", "local x = s + 1"),
        ("local s = ('0'):rep(1e5)", "local x = s < s"),
        ("local s = ('0'):rep(1e5)", "local x = s .. 'x'"),
        ("local t = {} for i = 1, 1e4 do t[i] = 1 end for i = 1, 1e4 do t[i] = nil end", "next(t)"),
        // Lua adds the two halves of a number's bits, so these have one hash.
        (
            "local t = {} for i = 0, 4000 do t[(1 + (2^32 * i + 4000 - i) / 2^52)] = 1 end",
            "local x = t[1 + (2^32 * 4001 - 1 + 2^32) / 2^52]",
        ),
    ] {
        let script = format!("{setup} while true do redis.call(':1\\r\\n') {work} end");
        for level in
            [Budget::for_level_10, Budget::for_level_11, Budget::for_level_12, Budget::for_level_14]
        {
            let budget = level(1 << 25, MEMORY);
            let (ended, rounds, _) = run_on(&Engine::default(), &script, &[], &budget);
            assert!(ended == "Steps" && (1..10_000).contains(&rounds), "{work}: {ended}, {rounds}");
        }
    }
}

/// Returns the least memory with which a script gets to its end.
fn needed_memory(script: &str, level: Level, engine: &dyn Fn() -> Engine) -> usize {
    let ends = |bytes| run_on(&engine(), script, &[], &level(MAX_STEPS, bytes)).0;
    let (mut lacking, mut enough) = (0, 1 << 18);
    while lacking + 1 < enough {
        let middle = usize::midpoint(lacking, enough);
        *if ends(middle) == "Memory" { &mut lacking } else { &mut enough } = middle;
    }
    enough
}

/// The numbers are replicated state: whatever changes one needs a higher level.
#[test]
#[ignore = "slow"]
fn memory_and_steps_do_not_depend_on_earlier_runs() {
    assert_eq!(
        costs(Budget::for_level_10),
        [(816, 617), (83_360, 77_174), (14_567, 31_426), (15_728, 3_143), (19_352, 28_935)]
    );
    assert_eq!(
        costs(Budget::for_level_11),
        [(1, 513), (82_490, 76_170), (13_431, 31_874), (13_984, 2_905), (18_216, 28_783)]
    );
    assert_eq!(
        costs(Budget::for_level_12),
        [(100, 513), (92_248, 76_176), (13_740, 32_034), (22_659, 2_908), (20_247, 28_795)]
    );
    assert_eq!(
        costs(Budget::for_level_14),
        [(100, 513), (92_317, 73_080), (3_180, 27_894), (22_659, 2_905), (12_981, 18_387)]
    );
}

/// Returns the memory and the steps of some scripts, in which a new and a used engine must agree.
fn costs(level: Level) -> [(usize, u32); 5] {
    let small = || level(1 << 26, MEMORY);
    let scripts = [
        "return 1",
        "local t = {} for i = 1, 200 do t['k' .. i] = tostring({}) end return cjson.decode(cjson.encode(t)).k1",
        "for i = 1, 20 do pcall(cjson.decode, 'x') pcall(error) redis.pcall('-ERR no\\r\\n') end",
        "local function f(n) return n == 0 and redis.call(':1\\r\\n') or f(n - 1) + 1 end return f(150)",
        "return coroutine.wrap(loadstring('return (\"ab\"):rep(99):gsub(\"a\", string.upper)'))()",
    ];
    let used = || {
        let engine = Engine::default();
        for script in scripts.iter().chain(&["cmsgpack.unpack(('\\160'):rep(9000))"]) {
            run_on(&engine, script, &[], &small());
        }
        engine
    };
    scripts.map(|script| {
        let bytes = needed_memory(script, level, &Engine::default);
        assert_eq!(bytes, needed_memory(script, level, &used), "{script}");
        let outcome = run_on(&Engine::default(), script, &[], &small());
        assert_eq!(outcome, run_on(&used(), script, &[], &small()), "{script}");
        (bytes, small().steps_left() - outcome.2)
    })
}

/// Scripts like those of job queues.
pub const QUEUES: [&str; 5] = [
    "",
    "local t = {} for i, word in ipairs(ARGV) do table.insert(t, word:sub(2, 9)) t[word] = word:len() end
    for key in pairs(t) do tostring(key):byte(1) end return {unpack(t)}",
    "return math.max(math.floor(1.5), math.min(math.ceil(2.5), math.abs(-tonumber(ARGV[2])))) .. ''",
    "redis.call(1.5, '+OK\\r\\n') redis.pcall('-ERR no\\r\\n') pcall(redis.call, {})
    return redis.call('*3\\r\\n$1\\r\\na\\r\\n$-1\\r\\n%1\\r\\n:1\\r\\n+OK\\r\\n')",
    "pcall(cmsgpack.unpack, '\\146\\1') return cjson.encode(cmsgpack.unpack(cmsgpack.pack({a = {1, true, 'b'}})))",
];

/// The numbers are replicated state.
#[test]
fn scripts_of_queues_take_the_steps_that_they_always_did() {
    assert_eq!(
        QUEUES.map(|script| sum_of_steps(script, small)),
        [373_780, 1_605_720, 520_280, 1_378_670, 1_284_670]
    );
}
