//! With or without the shortcut, a script calls the same commands, gives the same reply, and spends the same steps.

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use super::Journal;
use crate::budget::HOOK_PERIOD;
use crate::interpreter::Interpreter;
use crate::{Budget, Exhausted, Host, MAX_STEPS, Program, Run, Words, sha};

/// Notes the commands, and answers each by its name.
#[derive(Default)]
struct Witness(Vec<Vec<u8>>);

impl Host for Witness {
    fn call(
        &mut self,
        words: &Words,
        budget: &Budget,
        reply: &mut Vec<u8>,
    ) -> Result<(), Exhausted> {
        budget.spend(7)?;
        self.0.push(words.iter().collect::<Vec<_>>().join(&b' '));
        let last = String::from_utf8_lossy(words.iter().last().unwrap());
        reply.extend(
            match words.iter().next().unwrap() {
                b"echo" => format!("${}\r\n{last}\r\n", last.len()),
                b"incr" => format!(":{}\r\n", self.0.len()),
                b"set" => "+OK\r\n".into(),
                b"get" => "$-1\r\n".into(),
                b"zscore" => ",1.5\r\n".into(),
                b"keys" => "*1\r\n:1\r\n".into(),
                _ => "-ERR unknown\r\n".into(),
            }
            .bytes(),
        );
        budget.spend(11)
    }

    fn permits(&self, _: &Words) -> Option<bool> {
        None
    }
}

type Way<'a> = &'a dyn Fn(&mut Interpreter, &mut Witness, &mut Vec<u8>) -> Result<(), String>;

/// Compares the two ways. Returns whether the shortcut reached the end, and the steps that were spent.
fn compare(interpreter: &mut Interpreter, source: &str, steps: u32) -> (bool, u32) {
    // Long strings, of which two are equal and a third differs only in a byte that Lua does not hash.
    let long = ["a".repeat(600), "a".repeat(600), "b".to_owned() + &"a".repeat(599)];
    let arguments = ["me", "12", &long[0], &long[1], &long[2]].map(str::as_bytes);
    let program = Program { sha: sha(source.as_bytes()), source: source.as_bytes() };
    let run =
        Run { program, function: None, keys: &[b"one", b"two"], arguments: &arguments, seed: 1 };
    let mut outcome = |way: Way| {
        let (mut host, mut reply) = (Witness::default(), Vec::new());
        interpreter.budget().adopt(&Budget::new(steps));
        let result =
            way(interpreter, &mut host, &mut reply).map(|()| reply.escape_ascii().to_string());
        let left = interpreter.budget().left();
        if !interpreter.tidy() {
            *interpreter = Interpreter::new().unwrap();
        }
        (result, host.0, left)
    };
    let in_lua = outcome(&|interpreter, host, reply| interpreter.run_in_lua(run, host, reply));
    assert_eq!(
        outcome(&|interpreter, host, reply| interpreter.run(run, host, reply)),
        in_lua,
        "{steps} steps: {source}"
    );
    let alone = outcome(&|interpreter, host, reply| {
        interpreter.run_simply(run, &mut Journal::new(host), reply).ok_or_else(String::new)
    });
    (alone.0.is_ok(), steps - in_lua.2)
}

/// Between them they take every path of `sandbox.rs` that does not give up.
const SIMPLE: &[&str] = &[
    "",
    "if redis.call('echo', ARGV[1]) == ARGV[1] then return redis.call('incr', KEYS[1]) end return 0",
    "local token = redis.pcall('get', KEYS[1]) if not token or token ~= ARGV[1] then return false end",
    "for i, key in ipairs(KEYS) do redis.call('set', key .. ':' .. i, ARGV[i]) end return redis.call('set')",
    "for i = 1, #KEYS do if tonumber(ARGV[2]) / 5 <= redis.call('zscore') + i then return i > 1 end end",
    "local count = tonumber(redis.call('get')) or -ARGV[2] return redis.call('set', count * 2 - 1).ok",
    "tonumber(redis.call('echo', ARGV[2])) redis.call('echo', ARGV[3] == ARGV[4] and ARGV[5]) return ARGV[3]",
    "for i = 1, 9 do local text = 'n' .. i end return true",
];

/// The hook pays for many instructions at once. So a wrong count shows only if it moves the end past a payment.
#[test]
fn the_scripts_of_locks_and_counters_need_no_lua_and_count_each_instruction() {
    let interpreter = &mut Interpreter::new().unwrap();
    for script in SIMPLE {
        for delay in 0..HOOK_PERIOD {
            let delayed = format!("for _ = 1, {delay} do end {script}");
            assert!(compare(interpreter, &delayed, MAX_STEPS).0, "{delayed}");
        }
    }
}

#[test]
fn the_limit_strikes_before_the_same_command() {
    let interpreter = &mut Interpreter::new().unwrap();
    let script = |delay| {
        format!("for _ = 1, {delay} do end redis.call('incr') return redis.call('echo', 'a')")
    };
    let needed = compare(interpreter, &script(0), MAX_STEPS).1;
    for steps in needed - 320..=needed {
        assert_eq!(compare(interpreter, &script(0), steps).0, steps == needed);
    }
    // The hook's next payment is the one too many, and falls before, between or after the commands.
    for delay in 330..450 {
        compare(interpreter, &script(delay), needed);
    }
}

#[test]
fn lua_goes_on_where_the_shortcut_gives_up() {
    let interpreter = &mut Interpreter::new().unwrap();
    for rest in [
        "redis.call('nosuch')",
        "local all = redis.call('keys') redis.call('incr', #all)",
        "for _ = 1, 2e5 do end",
    ] {
        let script =
            format!("local first = redis.call('incr') {rest} return first + redis.call('incr')");
        assert!(!compare(interpreter, &script, MAX_STEPS).0, "{script}");
    }
}

const NUMBERS: &str = "n n n 0 1 2 -1 0.5 -0 3 1e14 1e15 1e308 2^63 #KEYS #ARGV[1] ARGV[2] '7' '-0' '1.' '0x10' '1e2'";
const OTHERS: &str = "v v v nil true false '' 'a' 'ok' KEYS[1] KEYS[n] ARGV[n] ARGV[3] ARGV[5] KEYS redis v.ok v.err #v";

fn word(words: &'static str) -> impl Strategy<Value = String> {
    select(words.split(' ').collect::<Vec<_>>()).prop_map(String::from)
}

fn number() -> impl Strategy<Value = String> {
    word(NUMBERS).prop_recursive(2, 4, 2, |inner| {
        prop_oneof![
            (inner.clone(), word("+ - * /"), inner.clone())
                .prop_map(|(a, sign, b)| format!("({a} {sign} {b})")),
            (word("tonumber -"), inner).prop_map(|(function, a)| format!("({function}({a}))")),
        ]
    })
}

fn value() -> impl Strategy<Value = String> {
    prop_oneof![number(), word(OTHERS)].prop_recursive(3, 6, 2, |inner| {
        prop_oneof![
            (inner.clone(), word("== ~= and or and or .."), inner.clone())
                .prop_map(|(a, sign, b)| format!("({a} {sign} {b})")),
            (number(), word("< <= > >= .."), number())
                .prop_map(|(a, sign, b)| format!("({a} {sign} {b})")),
            (word("not tonumber"), inner.clone())
                .prop_map(|(function, a)| format!("({function}({a}))")),
            (word("call pcall"), word("echo echo incr set get zscore keys nosuch"), inner)
                .prop_map(|(way, name, a)| format!("redis.{way}('{name}', {a})")),
        ]
    })
}

fn statement() -> impl Strategy<Value = String> {
    let plain = prop_oneof![
        value().prop_map(|a| format!("v = {a}")),
        value().prop_map(|a| format!("do local x, y, z = {a} v = y or x end")),
        number().prop_map(|a| format!("n = {a} redis.call('incr', n)")),
    ];
    plain.prop_recursive(2, 6, 2, |inner| {
        prop_oneof![
            (inner.clone(), inner.clone()).prop_map(|(a, b)| format!("{a} {b}")),
            (value(), inner.clone(), value())
                .prop_map(|(a, b, c)| format!("if {a} then {b} else return {c} end")),
            (word("1,2 2,1,-1 0,1,0.5 '1',ARGV[2],'5' 1,0 1,n,1e307"), inner.clone())
                .prop_map(|(range, a)| format!("for n = {range} do {a} end")),
            (word("n,v _ n,v,w"), word("KEYS ARGV"), inner.clone(), value()).prop_map(
                |(names, list, a, b)| format!(
                    "for {names} in ipairs({list}) do {a} if {b} then break end end"
                )
            ),
        ]
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1_500, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_script_ends_alike(statement in statement(), result in value(), delay in 0..HOOK_PERIOD) {
        let script = format!("for _ = 1, {delay} do end local n, v = 1, 'me' {statement} return {result}");
        compare(&mut Interpreter::new().unwrap(), &script, 50_000);
    }
}
