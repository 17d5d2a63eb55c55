//! From level 14 on, the top level of a library runs once. No call may be able to tell.

use super::*;

const STEPS: u32 = 1 << 26;

/// Returns the memory that the run has left as the reply to each command.
struct Gauge;

impl ScriptHost for Gauge {
    fn call(
        &mut self,
        _: &CommandBuffer,
        budget: &Budget,
        reply: &mut Vec<u8>,
    ) -> Result<(), Exhausted> {
        reply.extend(format!(":{}\r\n", budget.bytes_left()).bytes());
        Ok(())
    }

    fn permits(&self, _: &CommandBuffer) -> Option<bool> {
        None
    }
}

fn fourteenth() -> Budget {
    Budget::for_level_14(STEPS, 32 << 20)
}

/// Returns the reply or why there is none, and the steps that the call took.
fn call(engine: &Engine, library: &str, function: &str, budget: Budget) -> (String, u32) {
    let program = Program { sha: sha(library.as_bytes()), source: &library.as_bytes().into() };
    let run = Run { program, function: Some(function), keys: &[b"key"], arguments: &[], seed: 1 };
    let (granted, mut reply) = (budget.steps_left(), Vec::new());
    let told = match engine.run(run, &mut Gauge, &budget, &mut reply) {
        Ok(()) => String::from_utf8_lossy(&reply).replace("\r\n", " "),
        Err(ended) => format!("{ended:?}"),
    };
    (told, granted - budget.steps_left())
}

const TOP_LEVEL: &str = "local count, list, nested, words = 0, {3, 1, 2}, {inner = {1}}, ('a b c'):gmatch('%a')
    local sparse, colliding = {}, {}
    for i = 1, 30 do sparse['gone' .. i] = i end
    for i = 1, 30, 2 do sparse['gone' .. i] = nil end
    for i = 1, 64 do colliding[1 + (2 ^ 32 * i + 64 - i) / 2 ^ 52] = i end
    local function counter() local own = 0 return function() own = own + 1 return own end end
    local next_number, register = counter(), redis.register_function
    register('state', function()
        for i = 29, 1, -2 do sparse['gone' .. i] = 0 end
        return cjson.encode({count, list, #list, nested, sparse, words(), next_number(), tostring(list),
            getmetatable(list) or false, setmetatable({}, colliding).x or false})
    end)";

const CHANGES: &[&str] = &[
    "count = count + 1",
    "list[1] = 9",
    "list[#list + 1] = {}",
    "for i = 1, 999 do list[i], nested[-i] = i, i end",
    "nested.inner[1], nested.inner = 2, nil",
    "rawset(nested, 'x', 1)",
    "table.insert(list, 7)",
    "table.insert(list, 1, 7)",
    "table.remove(list)",
    "table.sort(list)",
    "table.sort(list, function(a, b) return a > b end)",
    "setmetatable(list, {__mode = 'v', __index = type})",
    "setmetatable(list, {__newindex = nested}) list.x, list[1] = 1, 5",
    "local x = setmetatable({}, colliding).x",
    "for key in pairs(sparse) do sparse[key] = nil end",
    "words() next_number()",
    "tostring({})",
    "coroutine.wrap(function() count, list[2] = 5, 5 coroutine.yield() end)()",
    "list[1] = 9 do return list end",
    "count = 1 error('x')",
    "count, list[1] = 1, 1 string.rep('x', 1e9)",
    "count, list[1] = 1, 1 for i = 1, 40000 do local garbage = {} end",
    "register('other', type)",
];

fn library() -> String {
    let functions = CHANGES.iter().enumerate().map(|(at, change)| {
        format!("\nregister('f{at}', function() {change} return redis.call('gauge') end)")
    });
    TOP_LEVEL.to_owned() + &functions.collect::<String>()
}

#[test]
fn a_call_leaves_nothing_for_the_next() {
    let (library, warm) = (library(), Engine::default());
    let state = call(&Engine::default(), &library, "state", fourteenth());
    let anew = call(&Engine::default(), &library, "state", Budget::for_level_12(STEPS, 32 << 20));
    assert_eq!(state.0, anew.0);
    assert!(state.0.contains("[0,[3,1,2],3,{\"inner\":[1]},{"), "{state:?}");
    for (at, change) in CHANGES.iter().enumerate() {
        call(&warm, &library, &format!("f{at}"), fourteenth());
        assert_eq!(call(&warm, &library, "state", fourteenth()), state, "after {change}");
    }
}

#[test]
fn a_call_takes_the_same_steps_and_memory_whether_or_not_its_library_has_run() {
    let (library, warm) = (library(), Engine::default());
    for (at, change) in CHANGES.iter().enumerate() {
        let function = format!("f{at}");
        let cold = call(&Engine::default(), &library, &function, fourteenth());
        for _ in 0..2 {
            assert_eq!(call(&warm, &library, &function, fourteenth()), cold, "{change}");
        }
    }
    for steps in (0..3_000).step_by(100) {
        let small = || Budget::for_level_14(steps, 3_000);
        call(&warm, &library, "state", fourteenth());
        let cold = call(&Engine::default(), &library, "f1", small());
        assert_eq!(call(&warm, &library, "f1", small()), cold, "{steps}");
    }
}

#[test]
fn a_call_pays_for_a_small_share_of_the_top_level() {
    let register = |at| format!("redis.register_function('f{at}', function() return {at} end)\n");
    let library: String = (0..1000).map(register).collect();
    let old = call(&Engine::default(), &library, "f7", Budget::for_level_12(STEPS, 32 << 20));
    let new = call(&Engine::default(), &library, "f7", fourteenth());
    assert_eq!([old.0, new.0], [":7 ", ":7 "]);
    assert!((old.1 / 100..old.1 / 30).contains(&new.1), "{} {}", old.1, new.1);
}

#[test]
fn a_top_level_that_takes_much_runs_for_each_call() {
    let usual = "redis.register_function('f', function() return 1 end)";
    for (work, least) in
        [("for i = 1, 9e6 do end", 9_000_000), ("local s = ('x'):rep(9e6)", 1 << 21)]
    {
        let library = format!(
            "local n = 0 {work} redis.register_function('f', function() n = n + 1 return n end)"
        );
        let engine = Engine::default();
        let cold = call(&engine, &library, "f", fourteenth());
        assert!(cold.0 == ":1 " && cold.1 > least, "{cold:?}");
        assert_eq!(call(&engine, usual, "f", fourteenth()).0, ":1 ");
        assert_eq!(call(&engine, &library, "f", fourteenth()), cold);
    }
}
