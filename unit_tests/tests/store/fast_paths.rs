//! Commands that avoid work give the results of the plain way.

use std::collections::BTreeSet;

use messages::{Level, NodeId};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use servers::machine::StateMachine;
use store::arguments::Arguments;
use store::scope::Scope;
use store::{Deferral, Store, blocking_queries};

use crate::keyspace::{at, request, restored, run, upgraded, upgraded_to};

fn words(prefix: &str, numbers: impl IntoIterator<Item = usize>) -> String {
    numbers.into_iter().map(|number| format!(" {prefix}{number}")).collect()
}

/// Finds the subsequence with a table of lengths, and breaks ties as Redis does.
fn subsequence(one: &[u8], other: &[u8]) -> Vec<u8> {
    let mut lengths = vec![vec![0; other.len() + 1]; one.len() + 1];
    for (row, left) in one.iter().enumerate() {
        for (column, right) in other.iter().enumerate() {
            let with_both = lengths[row][column] + usize::from(left == right);
            lengths[row + 1][column + 1] =
                with_both.max(lengths[row][column + 1]).max(lengths[row + 1][column]);
        }
    }
    let (mut row, mut column, mut common) = (one.len(), other.len(), Vec::new());
    while row > 0 && column > 0 {
        if one[row - 1] == other[column - 1] {
            common.insert(0, one[row - 1]);
            (row, column) = (row - 1, column - 1);
        } else if lengths[row - 1][column] > lengths[row][column - 1] {
            row -= 1;
        } else {
            column -= 1;
        }
    }
    common
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn lcs_finds_the_subsequence_of_a_table(one in "[a-d]{1,200}", other in "[a-e]{1,200}") {
        let mut store = upgraded(Store::new());
        run(&mut store, &format!("mset a {one} b {other}"));
        let common = String::from_utf8(subsequence(one.as_bytes(), other.as_bytes())).unwrap();
        let expected = format!("${} {common}", common.len());
        prop_assert_eq!(run(&mut store, "lcs a b"), expected.trim_end());
    }

    #[test]
    fn many_members_at_once_are_like_one_after_the_other(batches in vec(vec(0..160_usize, 1..90), 1..4)) {
        let [mut at_once, mut singly] = [(); 2].map(|()| upgraded(Store::new()));
        let mut members = BTreeSet::new();
        for batch in batches {
            let new = batch.iter().filter(|member| members.insert(**member)).count();
            prop_assert_eq!(run(&mut at_once, &format!("sadd s{}", words("", batch.clone()))), format!(":{new}"));
            batch.iter().for_each(|member| drop(run(&mut singly, &format!("sadd s {member}"))));
            prop_assert_eq!(at_once.digest(), singly.digest());
        }
        let found: String = (0..160).map(|it| format!(" :{}", u8::from(members.contains(&it)))).collect();
        prop_assert_eq!(run(&mut at_once, &format!("smismember s{}", words("", 0..160))), format!("*160{found}"));
        run(&mut at_once, &format!("sadd t{}", words("", 0..100)));
        let common = members.range(..100).count();
        prop_assert_eq!(run(&mut at_once, "sintercard 2 s t"), format!(":{common}"));
        prop_assert_eq!(run(&mut at_once, "sdiffstore u t s"), format!(":{}", 100 - common));
    }
}

#[test]
fn a_list_that_is_built_at_once_can_be_changed_anywhere() {
    for length in [129, 36 * 36, 36 * 36 + 1, 50_000] {
        let mut store = upgraded(Store::new());
        run(&mut store, &format!("rpush pushed{}", words("", 0..length)));
        run(&mut store, "sort pushed store built");
        let [pushed, built] = ["pushed", "built"].map(|key| {
            ["rpop #", "lrem # 0 100", "linsert # after 50 new", "ltrim # 30 -40", "lrange # 0 -1"]
                .map(|line| run(&mut store, &line.replace('#', key)))
        });
        assert_eq!(built, pushed);
        assert_eq!(restored(&mut store).digest(), store.digest());
    }
}

#[test]
fn a_cached_count_is_forgotten_at_every_change() {
    for members in [600, 20_000] {
        let mut store = upgraded(Store::new());
        run(&mut store, &format!("pfadd p{}", words("m", 0..members)));
        let more = words("other", 0..2_000);
        let script = "redis.call('pfcount','p')redis.call('pfadd','p',unpack(ARGV))";
        let mut counts = BTreeSet::from([run(&mut store, "pfcount p")]);
        for change in [
            format!("pfadd p{more}"),
            format!("eval {script} 0{}", words("third", 0..2_000)),
            format!("setrange p 16 {}", "\0".repeat(3_000)),
        ] {
            run(&mut store, &change);
            let count = run(&mut store, "pfcount p");
            // With two keys, nothing is cached.
            assert_eq!(count, run(&mut store, "pfcount p missing"), "{members}: {change:.9}");
            assert!(counts.insert(count), "{members}: {change:.9}");
        }
    }
}

#[test]
fn a_renamed_string_stays_as_it_was_in_a_snapshot() {
    let mut store = upgraded(Store::new());
    run(&mut store, &format!("set old {} ex 100", "x".repeat(1_000)));
    let (digest, mut chunks) = (store.digest(), store.snapshot());
    for line in ["rename old new", "setrange new 0 y", "rename new newer"] {
        run(&mut store, line);
    }
    assert_eq!(
        [run(&mut store, "getrange newer 0 1"), run(&mut store, "ttl newer")],
        ["$2 yx", ":100"]
    );
    let mut copy = Store::new();
    copy.raise_level(Level::NEWEST);
    while let Some(chunk) = chunks.next() {
        copy.restore(&chunk).unwrap();
    }
    assert_eq!(copy.digest(), digest);
}

#[test]
fn a_search_for_any_place_begins_at_the_centre_from_level_14_on() {
    for (level, first) in
        [(Level::THIRTEENTH, "*2 $2 p0 $2 p1"), (Level::FOURTEENTH, "*2 $2 p4 $2 p5")]
    {
        let mut store = upgraded_to(level, Store::new());
        (0..10).for_each(|at| drop(run(&mut store, &format!("geoadd g 10.0{at} 10 p{at}"))));
        let search = "geosearch g fromlonlat 10.045 10 byradius 100 km";
        assert_eq!(run(&mut store, &format!("{search} count 2 any")), first);
        assert_eq!(run(&mut store, &format!("{search} count 99 any")), run(&mut store, search));
    }
}

#[test]
fn an_empty_attempt_in_a_pipeline_defers_the_rest_of_its_entry() {
    let mut store = upgraded(Store::new());
    let pop = request("blpop queue 0");
    let pop = blocking_queries::attempt_in_pipeline(
        NodeId(1),
        Scope::default(),
        Arguments::decode_unchecked(&pop),
    );
    let apply = |store: &mut Store, command: &[u8]| {
        let mut reply = Vec::new();
        store.apply(at(1), command, &mut reply);
        reply
    };
    run(&mut store, "rpush queue job");
    assert_eq!(apply(&mut store, &pop), b"*2\r\n$5\r\nqueue\r\n$3\r\njob\r\n");
    assert_eq!(run(&mut store, "incr count"), ":1");
    assert_eq!(apply(&mut store, &pop), b"*-1\r\n");
    let deferred = apply(&mut store, &request("incr count"));
    assert_eq!(Deferral::of(&deferred), Some(Deferral::BatchSpent));
    store.advance(at(2));
    assert_eq!(run(&mut store, "incr count"), ":2");
}
