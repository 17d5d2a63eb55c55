//! The rules of level 14: Lua calls native functions directly. `corpus.rs` compares the results.

use super::metered::{MEMORY, QUEUES};
use super::*;

pub fn fourteenth() -> Budget {
    Budget::for_level_14(1 << 26, MEMORY)
}

/// The numbers were recorded from this implementation. They are replicated state, and must not change
/// once the level is released.
#[test]
fn scripts_of_queues_take_the_recorded_steps() {
    assert_eq!(
        QUEUES.map(|script| sum_of_steps(script, fourteenth)),
        [302_890, 1_069_317, 376_390, 1_081_390, 1_078_890]
    );
}

/// No script may catch the end of its budget, or get much work for few steps.
#[test]
fn endless_scripts_get_at_most_eight_times_the_rounds_of_level_13() {
    let (warm, long) = (Engine::default(), vec![b'0'; 1 << 16]);
    let more = [
        "pcall(pcall, spin)",
        "pcall(table.sort, {1, 2}, spin)",
        "pcall(string.gsub, 'a', '.', spin)",
        "pcall(string.format, '%s%d', s, s)",
        "pcall(math.max, s, s, s, {})",
        "xpcall(function() s:rep(1e9) end, type)",
        "table.insert(t, 1, 1)",
        "for i = 1, 2000 do t[i] = -i end pcall(table.sort, t)",
    ];
    for body in LOOPS.iter().map(|(body, _)| *body).chain(more) {
        let script = format!(
            "local s, t, spin = ARGV[1], {{}}, function() while true do end end
            while true do redis.call(':1\\r\\n') {body} end"
        );
        let run = |engine, level: fn(u32, usize) -> Budget| {
            run_on(engine, &script, &[&long], &level(200_000, 64 << 20))
        };
        let cold = Engine::default();
        let new = run(&cold, Budget::for_level_14);
        assert_eq!(run(&warm, Budget::for_level_14), new, "{body}");
        let old = run(&cold, Budget::for_level_12);
        assert!(matches!(&new.0[..], "Steps" | "Memory"), "{body}: {new:?}");
        assert!(new.1 <= 8 * old.1, "{body}: {old:?}, {new:?}");
    }
}

#[test]
fn numbers_are_printed_and_raised_to_powers_as_before() {
    let powers = "local all = {} for base = 0, 300 do for exponent = 0, 60 do
        all[#all + 1] = struct.pack('dd', base ^ exponent, math.pow(base, exponent)) end end
        return redis.sha1hex(table.concat(all))";
    check_on(
        &format!("{} => $40 cd1d5753e3b3109733d1e89fa4a91ff8aba47266", powers.replace('\n', " ")),
        || Budget::for_level_14(1 << 26, 64 << 20),
    );
    check(
        "for _, n in ipairs({0, -1 / math.huge, 7, -10, 1e14 - 1, 1 - 1e14, 1e14, 2.5, 2 ^ 63}) do assert(n .. '' == ('%.14g'):format(n)) end return 1 => :1",
    );
}
