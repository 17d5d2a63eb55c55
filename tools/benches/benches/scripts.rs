//! What a script costs each node: in the store, and in a Lua that has no sandbox, no limits and no
//! store.

use divan::Bencher;
use library::{At, StateMachine};
use messages::{Level, LogIndex, LogTime};
use mlua::{BString, Function, Lua};
use store::{Store, arguments, transactions};

const AT: At = At { index: LogIndex(1), place: 0, time: LogTime(0) };

const EMPTY: &str = "return 1";
const TEN: &str = "for i = 1, 10 do redis.call('set', KEYS[i], ARGV[1]) end return 1";
const RELEASE: &str =
    "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0";
const KEYS: [&str; 10] = ["k0", "k1", "k2", "k3", "k4", "k5", "k6", "k7", "k8", "k9"];
const VALUE: &str = "0123456789012345678901234567890123456789012345678901234567890123";

fn main() {
    divan::main();
}

#[divan::bench(sample_size = 2_000)]
fn ten_in_multi(bencher: Bencher) {
    let sets = KEYS.map(|key| encode(&["set", key, VALUE]));
    repeat(
        bencher,
        &[transactions::encode(Vec::new(), sets.iter().map(Vec::as_slice))],
        b"*10\r\n",
    );
}

#[divan::bench(sample_size = 2_000)]
fn ten_by_script(bencher: Bencher) {
    repeat(bencher, &[call(TEN, &KEYS, VALUE)], b":1\r\n");
}

#[divan::bench(sample_size = 2_000)]
fn lock_and_release(bencher: Bencher) {
    let lock = encode(&["set", "lock", "me", "nx", "px", "30000"]);
    repeat(bencher, &[lock, call(RELEASE, &["lock"], "me")], b"+OK\r\n:1\r\n");
}

#[divan::bench(sample_size = 2_000)]
fn empty_script(bencher: Bencher) {
    repeat(bencher, &[call(EMPTY, &[], "")], b":1\r\n");
}

/// Should cost about as much as [`empty_script`], at any size of the library.
#[divan::bench(sample_size = 2_000, args = [1, 100, 5_000])]
fn empty_function(bencher: Bencher, functions: usize) {
    let register = |at| format!("redis.register_function('f{at}', function() {EMPTY} end)\n");
    let library = format!("#!lua name=all\n{}", String::from_iter((0..functions).map(register)));
    let load = encode(&["function", "load", &library]);
    repeat_after(bencher, &[load], &[encode(&["fcall", "f0", "0", ""])], b":1\r\n");
}

/// The least that [`ten_by_script`] can cost more than [`ten_in_multi`].
#[divan::bench(sample_size = 2_000)]
fn ten_in_bare_lua(bencher: Bencher) {
    let lua = Lua::new();
    let script = compile_bare(&lua).expect("valid Lua");
    bencher.bench_local(|| assert_eq!(script.call((KEYS, [VALUE])).ok(), Some(1)));
}

fn compile_bare(lua: &Lua) -> mlua::Result<Function> {
    let call = lua.create_function(|lua, _: (BString, BString, BString)| {
        lua.create_table_from([("ok", "OK")])
    })?;
    lua.globals().set("redis", lua.create_table_from([("call", call)])?)?;
    lua.load(format!("local KEYS, ARGV = ... {TEN}")).into_function()
}

fn encode(words: &[&str]) -> Vec<u8> {
    arguments::encode(words.iter().map(|word| word.as_bytes()))
}

fn call(script: &str, keys: &[&str], argument: &str) -> Vec<u8> {
    let sha = String::from_utf8_lossy(&scripting::sha(script.as_bytes())).into_owned();
    encode(&[&["evalsha", &sha, &keys.len().to_string()], keys, &[argument]].concat())
}

/// Applies the requests as one entry, again and again. Their replies must begin with `expected`.
fn repeat(bencher: Bencher, requests: &[Vec<u8>], expected: &[u8]) {
    let loads = [EMPTY, TEN, RELEASE].map(|script| encode(&["script", "load", script]));
    repeat_after(bencher, &loads, requests, expected);
}

fn repeat_after(bencher: Bencher, setup: &[Vec<u8>], requests: &[Vec<u8>], expected: &[u8]) {
    let (mut store, mut reply) = (Store::new(), Vec::new());
    store.raise_level(Level::NEWEST);
    setup.iter().for_each(|request| store.apply(AT, request, &mut reply));
    bencher.bench_local(|| {
        reply.clear();
        store.advance(AT);
        requests.iter().for_each(|request| store.apply(AT, request, &mut reply));
        assert!(reply.starts_with(expected));
    });
}
