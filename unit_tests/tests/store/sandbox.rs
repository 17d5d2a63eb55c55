//! No script can make nodes differ, crash or hang.

mod corpus;
mod direct;
mod libraries;
mod metered;
mod shortcuts;
mod strict;

use scripting::*;

/// Answers each command with its last word, and counts them.
struct Echo(usize);

impl ScriptHost for Echo {
    fn call(
        &mut self,
        words: &CommandBuffer,
        _: &Budget,
        reply: &mut Vec<u8>,
    ) -> Result<(), Exhausted> {
        self.0 += 1;
        reply.extend(words.iter().last().unwrap());
        Ok(())
    }

    fn permits(&self, _: &CommandBuffer) -> Option<bool> {
        None
    }
}

/// Returns the reply or why there is none, the number of commands and the steps that are left.
fn run_on(
    engine: &Engine,
    source: &str,
    arguments: &[&[u8]],
    budget: &Budget,
) -> (String, usize, u32) {
    let program = Program { sha: sha(source.as_bytes()), source: &source.as_bytes().into() };
    let run = Run { program, function: None, keys: &[b"key"], arguments, seed: 1 };
    let (mut host, mut reply) = (Echo(0), Vec::new());
    let told = match engine.run(run, &mut host, budget, &mut reply) {
        Ok(()) => String::from_utf8_lossy(&reply).replace("\r\n", " "),
        Err(ended) => format!("{ended:?}"),
    };
    (told, host.0, budget.steps_left())
}

fn run_with(
    engine: &Engine,
    source: &str,
    arguments: &[&[u8]],
    steps: u32,
) -> (String, usize, u32) {
    run_on(engine, source, arguments, &Budget::new(steps))
}

/// Checks lines of `script => whole reply` or `script => part of a text in it`. A new engine and
/// one that has run the lines before must agree to the step.
fn check_on(lines: &str, budget: fn() -> Budget) {
    let warm = Engine::default();
    for line in lines.lines().chain(lines.lines()) {
        let (script, expected) = line.split_once(" => ").unwrap();
        let outcome = run_on(&warm, script, &[], &budget());
        if expected.starts_with([':', '#', '$', '*']) {
            assert_eq!(outcome.0.trim_end(), expected, "{script}");
        } else {
            assert!(outcome.0.contains(expected), "{line}: {outcome:?}");
        }
        assert_eq!(outcome, run_on(&Engine::default(), script, &[], &budget()), "{line}");
    }
}

/// Checks such lines at all levels.
fn check(lines: &str) {
    check_on(lines, || Budget::new(MAX_STEPS));
    check_on(lines, || Budget::for_level_10(MAX_STEPS, 64 << 20));
    check_on(lines, || Budget::for_level_11(MAX_STEPS, 64 << 20));
    check_on(lines, || Budget::for_level_12(MAX_STEPS, 64 << 20));
    check_on(lines, || Budget::for_level_14(MAX_STEPS, 64 << 20));
}

#[test]
fn a_run_leaves_nothing_for_the_next() {
    check(
        "x = 1 => readonly
        KEYS = 1 => readonly
        _G.x = 1 => readonly
        loadstring('type = 1')() => readonly
        rawset(_G, 'x', 1) => readonly
        string.len = nil => readonly
        table.insert(math, 1) => readonly
        setmetatable(redis, {}) => readonly
        setmetatable({}, {__newindex = bit}).x = 1 => readonly
        getmetatable('').__index.x = 1 => readonly
        getmetatable(getmetatable(_G)).x = 1 => readonly
        select(2, pairs(cjson)).x = 1 => readonly
        return getfenv => nonexistent
        return setfenv => nonexistent
        return newproxy => nonexistent
        return _G['(charge)'] => nonexistent
        KEYS[#KEYS + 1] = 1 return #KEYS => :2
        cjson.encode_number_precision(1) redis.setresp(3) math.randomseed(5) return true => #t
        return {cjson.encode(1.25), true, math.random(1000000)} => *3 $4 1.25 :1 :90",
    );
}

#[test]
fn neither_addresses_nor_garbage_show() {
    check(
        "return tostring({}) .. tostring(type) => $37 table: 0x00000001function: 0x00000002
        error(type) => ERR function: 0x00000001
        return _G[{}] => 'table: 0x00000001'
        return {[{}] = 1} => cannot be the key
        rawset({}, type, 1) => cannot be the key
        cmsgpack.unpack('\\129\\144\\1') => cannot be the key
        local t = {} for k in pairs(_G) do t[#t + 1] = k end return t => cjson
        return {collectgarbage('count'), gcinfo()} => *2 :0 :0
        local w = setmetatable({{}}, {__mode = 'v'}) for i = 1, 20000 do local t = {} end return #w => :1",
    );
    let depth = "local n = 0 local function f() n = n + 1 f() end pcall(f) return n";
    check_on(&format!("{depth} => :16376"), || Budget::new(MAX_STEPS));
    check_on(&format!("{depth} => :16378"), || Budget::for_level_10(MAX_STEPS, 64 << 20));
    check_on(&format!("{depth} => :16378"), || Budget::for_level_11(MAX_STEPS, 64 << 20));
}

#[test]
fn depth_and_odd_arguments_end_in_errors_on_half_the_stack_of_a_thread() {
    let lines = "local function f() f() end f() => stack overflow
        local function f() error(select(2, pcall(f)), 0) end f() => ERR
        local function f() coroutine.wrap(f)() end f() => stack overflow
        local function f() table.sort({1, 2}, f) end f() => stack overflow
        local function f() xpcall(error, f) end f() => $-1
        local function f(n) if n == 0 then cjson.decode(('['):rep(999)) end assert(pcall(f, n - 1)) end f(190) => nested
        local t = {} t[1] = t return t => reached lua stack limit
        local t = {} t.map = t return t => reached lua stack limit
        local t = {} t.a = t cjson.encode_max_depth(1e6) cjson.encode(t) => excessive nesting
        cmsgpack.unpack(('\\145'):rep(1e5)) => nested
        cmsgpack.unpack(('\\160'):rep(9000)) => too many results
        string.find(('a'):rep(1e5), ('a?'):rep(1e5)) => too complex
        assert(loadstring(('('):rep(1e4))) => too many syntax levels
        assert(loadstring('\\27Lua')) => bytecode
        return string.dump => $-1
        unpack({}, 0, 2^31 - 1) => too many results
        unpack({}, -2^31, 2 - 2^31) => too many results
        local t = {1} t[-2^31] = 2 return {t[-2^31], rawget(t, -2^31)} => *2 :2 :2
        return #(''):rep(2^31) => :0
        coroutine.yield() => attempt to yield
        local t = {} for i = 1, 7999 do t[i] = ':1\\r\\n' end return redis.call(unpack(t)) => :1
        return #loadstring('return {' .. ('1,'):rep(30000) .. '}')() => :30000";
    let thread = std::thread::Builder::new().stack_size(1 << 20);
    thread.spawn(|| check(lines)).unwrap().join().unwrap();
}

#[test]
fn a_source_that_would_take_long_to_compile_is_refused() {
    check(&format!("return {}a => more than 8192", "a or ".repeat(9_000)));
    check(&format!("{} => exceeds 512 KiB", "a=1 ".repeat(140_000)));
}

/// Bodies of an endless loop, each with the rounds that 200,000 steps pay for. `s` has 64 KiB.
const LOOPS: &[(&str, usize)] = &[
    ("", 1514),
    ("pcall(spin)", 1),
    ("xpcall(spin, spin)", 1),
    ("xpcall(error, spin)", 1),
    ("coroutine.resume(coroutine.create(spin))", 1),
    ("pcall(string.rep, s, 1e9)", 1),
    ("pcall(string.find, s, '.*.*.*x')", 1),
    ("table.insert({}, -2^31, 1)", 1),
    ("s = s .. s", 4),
    ("local x = s .. 'x'", 24),
    ("t[#t + 1] = s:sub(1, 999) .. #t .. '.'", 188),
    ("local x = s < s", 4),
    ("local x = s + 1", 4),
    ("math.floor(s)", 4),
    ("s:upper()", 4),
    ("s:sub(2)", 24),
    ("s:gsub('.', type)", 1),
    ("table.sort({s, s})", 4),
    ("table.concat({s, s})", 7),
    ("pcall(error, s)", 4),
    ("unpack({}, 1, 7000)", 8),
    ("coroutine.wrap(function() end)()", 214),
    ("loadstring('return 1')", 45),
    ("t = {t, t} cjson.decode(cjson.encode(t))", 10),
    ("t = {t, t} cmsgpack.unpack(cmsgpack.pack(t))", 10),
    ("for k, v in pairs({a = 1}) do t[#t + 1] = ('%s'):format(tostring(v)) end", 377),
];

/// The numbers are replicated state: whatever changes one needs a higher level.
#[test]
fn endless_scripts_end_in_the_round_in_which_they_always_did() {
    let (warm, long) = (Engine::default(), vec![b'0'; 1 << 16]);
    let rounds = LOOPS.iter().map(|&(body, _)| {
        let script = format!(
            "local s, t, spin = ARGV[1], {{}}, function() while true do end end
            while true do redis.call(':1\\r\\n') {body} end"
        );
        run_with(&warm, "for i = 1, 77 do pcall(tostring, {}) end", &[], MAX_STEPS);
        let outcome = run_with(&warm, &script, &[&long], 200_000);
        assert!(outcome.0 == "Steps", "{outcome:?}");
        assert_eq!(outcome, run_with(&Engine::default(), &script, &[&long], 200_000));
        (body, outcome.1)
    });
    assert_eq!(rounds.collect::<Vec<_>>(), LOOPS);
}

/// Scripts like those of locks and counters, each with the sum of its steps over all delays.
const USUAL: &[(&str, u32)] = &[
    ("", 354_000),
    (
        "if redis.call('$2\\r\\nme\\r\\n') == ARGV[1] then return redis.call(':1\\r\\n') end",
        492_500,
    ),
    (
        "local token = redis.pcall('$-1\\r\\n') if not token or token ~= ARGV[1] then return end",
        420_000,
    ),
    ("for i, word in ipairs(ARGV) do redis.call(word .. ':' .. i, '+OK\\r\\n') end", 1_589_890),
    ("for i = 1, #ARGV do if tonumber(ARGV[2]) / 5 <= i then return i > 1 end end", 447_000),
    (
        "local count = tonumber(false) or -ARGV[2] return redis.call(count * 2, '+OK\\r\\n').ok",
        464_500,
    ),
    ("redis.call(ARGV[3] == ARGV[4] and ARGV[5], ',1.5\\r\\n') return ARGV[3]", 518_500),
    ("return redis.call('+OK\\r\\n')", 467_500),
];

/// The numbers are replicated state, too. The hook pays for many instructions at once, so a single
/// one shows only with the delay that moves the end past a payment.
#[test]
fn usual_scripts_take_the_steps_that_they_always_did() {
    let sums =
        USUAL.iter().map(|&(script, _)| (script, sum_of_steps(script, || Budget::new(MAX_STEPS))));
    assert_eq!(sums.collect::<Vec<_>>(), USUAL);
}

fn sum_of_steps(script: &str, budget: fn() -> Budget) -> u32 {
    // Two long strings are equal, and the third differs only in a byte that Lua does not hash.
    let long = ["a".repeat(600), "a".repeat(600), "b".to_owned() + &"a".repeat(599)];
    let engine = Engine::default();
    let delayed = format!("for _ = 1, tonumber(ARGV[6]) do end {script}");
    let steps = (0..500).map(|delay| {
        let delay = delay.to_string();
        let arguments = ["me", "12", &long[0], &long[1], &long[2], &delay].map(str::as_bytes);
        let (reply, _, left) = run_on(&engine, &delayed, &arguments, &budget());
        assert!(reply.starts_with(['+', ':', '$', '*']), "{script}: {reply}");
        budget().steps_left() - left
    });
    steps.sum()
}

#[test]
fn the_limit_may_strike_anywhere() {
    let script = "for i = 1, ARGV[1] do end local t = {} for i = 1, 40 do t = {t, t} end
        xpcall(function() coroutine.wrap(function() pcall(cjson.decode, 'x') end)() end, type)
        redis.call(':1\\r\\n') return t";
    let engine = Engine::default();
    for delay in (0..2_000).step_by(13) {
        let outcome = run_with(&engine, script, &[delay.to_string().as_bytes()], 4_500);
        assert!(outcome.0 == "Steps", "{outcome:?}");
        assert_eq!(run_with(&engine, "return #ARGV", &[], 1_000).0, ":0 ");
    }
}

#[test]
fn a_script_sees_replies_in_the_protocol_that_it_chose() {
    let reply = "*5\r\n%1\r\n:7\r\n,1.5\r\n~1\r\n:2\r\n#f\r\n(12\r\n=5\r\ntxt:x\r\n";
    let run = |script| run_with(&Engine::default(), script, &[reply.as_bytes()], MAX_STEPS).0;
    assert_eq!(run("redis.setresp(3) return redis.call(ARGV[1])"), reply.replace("\r\n", " "));
    assert_eq!(run("return redis.call(ARGV[1])"), "*5 *2 :7 $3 1.5 *1 :2 :0 $2 12 $1 x ");
}

#[test]
fn parsers_take_any_bytes() {
    let script = "local a, b = ARGV[1], ARGV[2]
        for _, f in ipairs({cjson.decode, cmsgpack.unpack, loadstring}) do pcall(f, a) end
        for _, f in ipairs({struct.pack, struct.unpack, string.find}) do pcall(f, a, b, 1) end
        pcall(string.gsub, a, b, a) return 1";
    let (engine, mut state) = (Engine::default(), 1_u64);
    let mut below = |limit: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) as usize % limit
    };
    let any: Vec<u8> = (0..=255).collect();
    for round in 0..4_000 {
        let letters =
            [&any[..], b"[]{}\"\"\\ud80x-e.,:", b"%%[]^$()*-?.abf1", b"<>!icsdxB0139"][round % 4];
        let [a, b]: [Vec<u8>; 2] =
            [(); 2].map(|()| (0..below(12)).map(|_| letters[below(letters.len())]).collect());
        assert_eq!(run_with(&engine, script, &[&a, &b], MAX_STEPS).0, ":1 ", "{a:?} {b:?}");
        let header = [b"#!", &a[..], b"\n"].concat();
        assert!(library_name(&header).is_err() && script_flags(&header).is_err());
    }
}
