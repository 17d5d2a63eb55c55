//! Scripts do the same on every node, whatever it has run before, and after a snapshot.

use messages::Level;
use servers::machine::StateMachine;
use store::capacity::Setting;
use store::{Store, arguments, memory_commands, transactions};

use crate::keyspace::{at, is_reply, restored, restored_at, upgraded, upgraded_to};

const COUNTING: &str = "function|load|#!lua name=lib\nlocal n = 0 redis.register_function{\
    function_name = 'Count', description = 'd', callback = function() n = n + 1 return n end}";

/// Spends all of its steps at once.
const GREEDY: &str = "string.rep('x', 2^30)";

/// Encodes words that `|` separates.
fn request(line: &str) -> Vec<u8> {
    arguments::encode(line.split('|').map(str::as_bytes).collect::<Vec<_>>())
}

fn text(reply: &[u8]) -> String {
    String::from_utf8_lossy(reply).trim_end().replace("\r\n", " ")
}

fn apply(store: &mut Store, index: u64, request: &[u8]) -> String {
    let mut reply = Vec::new();
    store.advance(at(index));
    store.apply(at(index), request, &mut reply);
    text(&reply)
}

fn ask(store: &Store, line: &str) -> String {
    let mut reply = Vec::new();
    store.query(&request(line), &mut reply);
    text(&reply)
}

fn transaction(lines: &[&str]) -> Vec<u8> {
    let requests: Vec<Vec<u8>> = lines.iter().copied().map(request).collect();
    transactions::encode(Vec::new(), requests.iter().map(Vec::as_slice))
}

#[test]
fn a_node_that_serves_reads_and_one_that_restarts_agree_with_the_others() {
    agree_at(Level::NINTH, "$2 25");
    agree_at(Level::NEWEST, "$-1");
}

#[test]
fn scripts_and_functions_know_the_name_server_from_level_11_on() {
    let script = request("eval|return _G.server == redis and server.call('incr', 'n')|0");
    let library = request(
        "function|load|#!lua name=lib\nlocal version = server.VALKEY_VERSION_NUM \
         server.register_function('f', function() return server.call('incr', 'n') end)",
    );
    let mut store = upgraded_to(Level::TENTH, Store::new());
    assert!(apply(&mut store, 1, &script).contains("variable 'server'"));
    assert!(apply(&mut store, 2, &library).contains("variable 'server'"));
    store.raise_level(Level::ELEVENTH);
    assert_eq!([apply(&mut store, 3, &script), apply(&mut store, 4, &library)], [":1", "$3 lib"]);
    assert_eq!(apply(&mut restored(&mut store), 5, &request("fcall|f|0")), ":2");
}

/// `counted` is what stays of the count of a script that meets a limit.
fn agree_at(level: Level, counted: &str) {
    let mut nodes = [(); 3].map(|()| upgraded_to(level, Store::new()));
    let limit = memory_commands::set(Setting { bytes: Some(8 << 20), policy: None });
    nodes.iter_mut().for_each(|node| drop(apply(node, 1, &limit)));
    let steps = [
        ("eval|return redis.call('time')|0", "*2 $1 0 $4 2000"),
        ("script|load|return 1", "$40 e0e1f9fabfc9d4800c877a703b823ac0578ff8db"),
        ("evalsha|e0e1f9fabfc9d4800c877a703b823ac0578ff8db|0", ":1"),
        (COUNTING, "$3 lib"),
        ("fcall|count|0", ":1"),
        ("fcall|COUNT|0", ":1"),
        (
            "function|list",
            "*1 %3 $12 library_name $3 lib $6 engine $3 LUA $9 functions *1 %3 $4 name $5 Count $11 description $1 d $5 flags ~0",
        ),
        ("eval|for i = 1, 50 do redis.call('set', math.random(), tostring({})) end|0", "$-1"),
        ("eval|return redis.call('mset', unpack(redis.call('scan', 0)[2]))|0", "+OK"),
        ("eval|redis.call('select', 1) redis.call('set', 'a', 1) error('late')|0", "late"),
        ("eval|redis.call('select', 1) return redis.call('get', 'a')|0", "$1 1"),
        ("get|a", "$-1"),
        ("eval|local s = 'x' while true do redis.call('incr', 'n') s = s .. s end|0", "limit"),
        ("get|n", counted),
        (
            "eval|for i = 1, 99 do redis.call('setbit', 'b', 3e7, 1) redis.call('rename', 'b', 'c') redis.call('del', 'c') end|0",
            "limit",
        ),
        ("flushall", "+OK"),
        ("eval|return redis.call('eval', 'return 1', 0)|0", "not allowed from script"),
    ];
    for (index, (line, expected)) in (2..).zip(steps) {
        nodes[1] = restored_at(level, &mut nodes[1]);
        let outcomes = [0, 1, 2].map(|number| {
            let (node, mut reply) = (&mut nodes[number], Vec::new());
            node.advance(at(index));
            if number == 2 {
                assert!(ask(node, &format!("eval_ro|math.random() {GREEDY}|0")).contains("limit"));
            }
            node.apply(at(index), &request(line), &mut reply);
            (text(&reply), node.digest())
        });
        assert!(is_reply(&outcomes[0].0, expected), "{line}: {outcomes:?}");
        assert!(outcomes.iter().all(|outcome| *outcome == outcomes[0]), "{line}: {outcomes:?}");
    }
}

#[test]
fn the_digest_shows_scripts_and_a_dump_has_the_libraries() {
    let mut store = upgraded(Store::new());
    let lines = ["script|flush", "script|load|return 1", "script|flush", COUNTING];
    let [none, script, flushed, library] = lines.map(|line| {
        apply(&mut store, 2, &request(line));
        store.digest()
    });
    assert!(none == flushed && none != script && none != library);
    let mut dump = Vec::new();
    store::dump::write(&store, &mut dump).unwrap();
    assert!(text(&dump).starts_with("*4 $8 FUNCTION $4 LOAD"));
}

#[test]
fn each_script_of_a_transaction_draws_other_numbers() {
    let both = transaction(&["eval|return math.random(1e9)|0"; 2]);
    let reply = apply(&mut upgraded(Store::new()), 2, &both);
    assert!(matches!(reply.split(" :").collect::<Vec<_>>()[..], [_, one, other] if one != other));
}

#[test]
fn at_level_9_the_scripts_of_one_entry_share_a_limit() {
    let mut store = upgraded_to(Level::NINTH, Store::new());
    for (index, name) in (2..).zip(["eval", "eval_ro", "eval"]) {
        let line = format!("{name}|{GREEDY}|0");
        let reply = apply(&mut store, index, &transaction(&[line.as_str(); 10]));
        let counts = ["exceeded its limit", "not applied"].map(|part| reply.matches(part).count());
        assert_eq!(counts, [8, 2]);
        assert_eq!(ask(&store, "eval_ro|return 1|0"), ":1");
    }
}

#[test]
fn a_full_cache_forgets_the_oldest_script_that_was_not_loaded() {
    let mut store = upgraded(Store::new());
    let loaded = apply(&mut store, 2, &request("script|load|return 2"));
    apply(&mut store, 3, &request("eval|return 1|0"));
    let mut store = restored(&mut store);
    let exists = format!("script|exists|{}|e0e1f9fabfc9d4800c877a703b823ac0578ff8db", &loaded[4..]);
    for index in 4..21 {
        assert_eq!(ask(&store, &exists), "*2 :1 :1");
        apply(&mut store, index, &request(&format!("eval|--{index}{}|0", "x".repeat(500_000))));
    }
    assert_eq!(ask(&store, &exists), "*2 :1 :0");
}

#[test]
fn a_script_may_touch_keys_that_it_does_not_declare() {
    let mut store = upgraded(Store::new());
    apply(&mut store, 2, &request("set|b|1|px|5"));
    assert!(store.is_due(&request("eval_ro|x|1|a"), at(100).time));
}

#[test]
fn a_store_with_scripts_can_be_shared_between_threads() {
    let store = upgraded(Store::new());
    let reply =
        std::thread::scope(|scope| scope.spawn(|| ask(&store, "eval_ro|return 1|0")).join());
    assert_eq!(reply.unwrap(), ":1");
}

/// Returns a random number whose seed includes the steps of a script that needs a deep stack.
fn drawn_after_a_script(level: Level) -> String {
    let deep = "eval|local function f(n) return n > 0 and f(math.floor(n - 1)) end \
        return f(200) or redis.call('incr', 'n')|0";
    let both = transaction(&[deep, "eval|return math.random(1e9)|0"]);
    apply(&mut upgraded_to(level, Store::new()), 2, &both)
}

#[test]
fn at_level_10_a_script_takes_the_steps_that_it_always_did() {
    assert_eq!(drawn_after_a_script(Level::TENTH), "*2 :1 :431243668");
}

#[test]
fn a_local_read_does_not_change_the_steps_of_a_later_script() {
    // Each thread has its own Lua state.
    let after_restart = std::thread::spawn(|| drawn_after_a_script(Level::NEWEST)).join().unwrap();
    assert_eq!(ask(&upgraded(Store::new()), "eval_ro|return unpack({1}, 1, 3000)|0"), ":1");
    assert_eq!(drawn_after_a_script(Level::NEWEST), after_restart);
}
