//! A node keeps all function libraries loaded, or their calls pay for loading them.

use messages::Level;
use servers::machine::StateMachine;
use store::{Store, arguments, transactions};

use crate::keyspace::{at, request, restored, run, upgraded, upgraded_to};

/// A top level that takes about 6 MB.
const LARGE: &str =
    "local a, b, c = {}, {}, {} for i = 1, 130000 do a[i], b[i], c[i] = i, i, i end";
/// A top level that takes about 8 million steps.
const SLOW: &str = "for i = 1, 8000000 do end";

fn apply(store: &mut Store, command: &[u8]) -> String {
    let mut reply = Vec::new();
    store.advance(at(1));
    store.apply(at(1), command, &mut reply);
    String::from_utf8_lossy(&reply).replace("\r\n", " ")
}

fn load(store: &mut Store, number: usize, top_level: &str) -> String {
    let source = format!(
        "#!lua name=l{number}\n{top_level} \
         redis.register_function('f{number}', function() return a and #a + #b + #c or 0 end)"
    );
    let source =
        if top_level == LARGE { source } else { source.replace("a and #a + #b + #c or ", "") };
    apply(store, &arguments::encode(["function", "load", "replace", &source].map(str::as_bytes)))
}

fn call_in_turn(store: &mut Store, libraries: usize, calls: usize) -> String {
    let calls =
        Vec::from_iter((0..calls).map(|it| request(&format!("fcall f{} 0", it % libraries))));
    apply(store, &transactions::encode(Vec::new(), calls.iter().map(Vec::as_slice)))
}

#[test]
fn a_library_that_does_not_fit_beside_the_others_is_refused() {
    for (top_level, fitting, limit) in [(LARGE, 2, "16 MiB of memory"), (SLOW, 8, "67108864 steps")]
    {
        let mut store = upgraded(Store::new());
        for number in 0..fitting {
            assert_eq!(load(&mut store, number, top_level), format!("$2 l{number} "));
        }
        let mut store = restored(&mut store);
        assert!(load(&mut store, fitting, top_level).contains(limit));
        assert_eq!(run(&mut store, &format!("fcall f{fitting} 0")), "-ERR Function not found");
        assert_eq!(load(&mut store, 0, top_level), "$2 l0 ", "a replacement fits");
        assert!(call_in_turn(&mut store, fitting, 400).starts_with("*400 "));
        run(&mut store, "function delete l0");
        assert!(load(&mut store, fitting, top_level).starts_with('$'));
    }
}

#[test]
fn larger_libraries_of_an_older_level_still_run_but_pay_in_full() {
    let mut store = upgraded_to(Level::FOURTEENTH, Store::new());
    (0..4).for_each(|number| assert!(load(&mut store, number, LARGE).starts_with('$')));
    assert!(call_in_turn(&mut store, 4, 1_000).starts_with("*1000 :390000 "));
    let mut store = restored(&mut upgraded(store));
    assert_eq!(call_in_turn(&mut store, 4, 2), "*2 :390000 :390000 ");
    assert!(call_in_turn(&mut store, 4, 1_000).contains("steps of work; not applied"));
}

#[test]
fn a_script_that_is_aborted_pays_for_loading_the_libraries_again() {
    for (level, aborts_in_a_batch) in [(Level::FOURTEENTH, 20), (Level::NEWEST, 10)] {
        let mut store = upgraded_to(level, Store::new());
        (0..8).for_each(|number| drop(load(&mut store, number, SLOW)));
        store.advance(at(1));
        let replies = (0..20).map(|_| run(&mut store, "eval return(('x'):rep(2^31-1)) 0"));
        let aborted = replies.filter(|it| it.contains("of memory; not applied")).count();
        assert_eq!(aborted, aborts_in_a_batch, "level {level}");
    }
}

#[test]
fn a_script_that_is_aborted_pays_for_compiling_the_cached_scripts_again() {
    let mut store = upgraded(Store::new());
    for number in 0..16 {
        run(&mut store, &format!("script load return({number})--{}", "x".repeat(500_000)));
        store.advance(at(1));
    }
    let replies = (0..20).map(|_| run(&mut store, "eval return(('x'):rep(2^31-1)) 0"));
    assert_eq!(replies.filter(|it| it.contains("of memory; not applied")).count(), 10);
}
