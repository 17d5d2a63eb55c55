//! The rules of level 12.

use super::metered::{MEMORY, QUEUES};
use super::shortcuts::eleventh;
use super::*;

pub fn twelfth() -> Budget {
    Budget::for_level_12(1 << 26, MEMORY)
}

/// The texts are those of Redis 8.8. `redis/newer.rs` compares many more.
#[test]
fn numbers_are_passed_with_the_digits_of_redis_8() {
    let numbers = "19.99 => 19.99, -0.1 => -0.1, 0.1 + 0.2 => 0.30000000000000004, -0 => 0, \
        1e18 => 1000000000000000000, 2^63 => 9223372036854776000, 1e19 => 1e+19, 5e-324 => 5e-324, \
        1e23 => 99999999999999990000000, 1e-6 => 0.000001, 1.5e-7 => 1.5e-7, -1/0 => -inf, \
        12345.678901234 => 1.2345678901234e+4, 0/0 => -nan";
    struct Words(Vec<String>);
    impl ScriptHost for Words {
        fn call(
            &mut self,
            words: &CommandBuffer,
            _: &Budget,
            reply: &mut Vec<u8>,
        ) -> Result<(), Exhausted> {
            self.0.extend(words.iter().map(|word| String::from_utf8_lossy(word).into_owned()));
            reply.extend(b":1\r\n");
            Ok(())
        }

        fn permits(&self, _: &CommandBuffer) -> Option<bool> {
            None
        }
    }
    let passed = |number: &str, budget: Budget| {
        let source = &format!("redis.call({number})").as_bytes().into();
        let program = Program { sha: [0; 40], source };
        let (run, mut words) = (
            Run { program, function: None, keys: &[], arguments: &[], seed: 1 },
            Words(Vec::new()),
        );
        Engine::default().run(run, &mut words, &budget, &mut Vec::new()).unwrap();
        words.0.concat()
    };
    for (number, text) in numbers.split(", ").map(|it| it.split_once(" => ").unwrap()) {
        assert_eq!(passed(number, twelfth()), text);
    }
    assert_eq!(passed("19.99", eleventh()), "19.989999999999998");
}

/// The numbers are replicated state.
#[test]
fn work_that_level_11_misses_is_paid_for() {
    let chain =
        "local t = {} for i = 1, 90 do t = setmetatable({}, {__index = t, __newindex = t}) end";
    let sparse = "local k = {} for i = 0, 30 do k[#k + 1] = ('[%d]=1'):format(2^i) end \
        for i = 1, 999 do k[#k + 1] = ('[%d]=1'):format(i) end \
        local t = loadstring('return {' .. table.concat(k, ',') .. '}')()";
    let emptied =
        "local t = {} for i = 1, 9999 do t[-i] = 1 end for i = 1, 9999 do t[-i] = nil end";
    let cases = [
        (chain, "for i = 1, 999 do local x = t.a end"),
        (chain, "for i = 1, 999 do t.a = nil end"),
        (sparse, "for i = 1, 999 do local x = #t end"),
        ("local a = 1e-310", "for i = 1, 9999 do local x, y = a * i, i % a end"),
        ("local t, s = {}, ('x'):rep(5e6)", "for i = 1, 9999 do local x, y, z = t.a, t.b, t.c end"),
        (emptied, "local l, m = {}, {map = t} for i = 1, 99 do l[i] = m end return l"),
        ("", "cjson.decode('[' .. ('2.4703282292062327209e-324,'):rep(99) .. '1]')"),
    ];
    let steps = cases.map(|(setup, work)| {
        let [old, new] = [Budget::for_level_11, Budget::for_level_12].map(|level| {
            let left = |work| {
                run_on(
                    &Engine::default(),
                    &format!("{setup} {work}"),
                    &[],
                    &level(1 << 26, 64 << 20),
                )
                .2
            };
            left("") - left(work)
        });
        assert!(new > 3 * old, "{work}: {old}, {new}");
        (old, new)
    });
    assert_eq!(steps.map(|(old, _)| old), [2_000, 2_014, 2_000, 30_000, 40_000, 11_110, 5_182]);
    assert_eq!(
        steps.map(|(_, new)| new),
        [285_730, 285_744, 1_122_938, 189_984, 159_988, 3_238_758, 65_380]
    );
}

/// The numbers are replicated state.
#[test]
fn scripts_of_queues_take_the_steps_that_they_always_did() {
    assert_eq!(
        QUEUES.map(|script| sum_of_steps(script, twelfth)),
        [299_890, 1_103_317, 380_890, 1_143_890, 1_165_390]
    );
}

/// Processors differ in the sign of `0/0`, so one processor with both signs stands for them.
#[test]
fn from_level_14_on_the_search_for_a_nan_costs_the_same_whatever_its_sign() {
    let colliding = "local t, zero = {}, tonumber('0') for i = 1, 200 do local high = 0x40000000 + i \
        t[struct.unpack('>d', struct.pack('>I4I4', high, 0x7ff80000 - high))] = true end \
        local nans = {zero / zero, -(zero / zero)}";
    for search in ["local x = t[nan]", "rawget(t, nan)", "pcall(next, t, nan)"] {
        let is_same = [Budget::for_level_12, Budget::for_level_14].map(|level| {
            let [one, other] = [1, 2].map(|sign| {
                let script =
                    format!("{colliding} local nan = nans[{sign}] for i = 1, 99 do {search} end");
                run_on(&Engine::default(), &script, &[], &level(1 << 26, MEMORY)).2
            });
            one == other
        });
        assert_eq!(is_same, [false, true], "{search}");
    }
}
