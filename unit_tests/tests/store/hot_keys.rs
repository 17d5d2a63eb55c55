//! The sampling that finds hot keys.

use store::events::hot_keys::{HALF_LIFE, HotKeys};

#[test]
fn a_hot_key_is_found_among_a_million_with_few_samples_and_then_cools() {
    let keys = HotKeys::default();
    keys.end_second();
    for number in (0..1_000_000u32).filter(|_| keys.should_sample()) {
        let key = if number % 4 == 1 { *b"heat" } else { number.to_le_bytes() };
        keys.sample(3, [&key[..]].into_iter());
    }
    assert!(keys.table().samples < 2_000);
    let (all, Some(hottest)) = keys.end_second() else { panic!("no key") };
    assert!((850_000..1_150_000).contains(&all), "{all}");
    assert!((180_000..320_000).contains(&hottest.accesses), "{hottest:?}");
    (0..HALF_LIFE).for_each(|_| assert!(keys.end_second().1.is_none()));
    assert_eq!(keys.frequency(3, b"heat"), Some(hottest.accesses / 2));
    assert_eq!(keys.frequency(0, b"heat"), Some(0));
}
