//! Building a collection at once gives the same as adding each element.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use store::internals::{Builder, Collection, Element, Kind};

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn form_and_order_are_those_of_one_put_after_the_other(
        kind in 0..4_u8, padding in 0..200_usize, drawn in vec((-300..300, -2..3), 1..160),
    ) {
        let kind = Kind::of_number(kind).unwrap();
        let (mut builder, mut plain) = (Builder::new(kind, b"k"), Collection::new(kind, b"k"));
        for (number, score) in drawn {
            let member = format!("{number}{}", "x".repeat(if number % 2 == 0 { padding } else { 0 }));
            let score = f64::from(score).to_le_bytes();
            let value = if matches!(kind, Kind::Hash | Kind::SortedSet) { &score[..] } else { &[] };
            let element = Element { member: member.as_bytes(), value };
            if kind == Kind::List || !plain.contains(element.member) {
                prop_assert!(builder.put(element) && plain.put(element));
                prop_assert_eq!(builder.totals_if_large(), plain.is_large().then(|| (plain.len(), plain.size())));
            } else if padding % 4 == 0 {
                prop_assert!(!builder.put(element));
                return Ok(());
            }
        }
        let built = builder.finish();
        prop_assert!(built.is_large() == plain.is_large() && built.iter().eq(plain.iter()));
    }
}
