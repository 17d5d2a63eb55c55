//! Changes to the sparse encoding of a HyperLogLog in place.

use store::commands::hyperloglog::hash;
use store::commands::hyperloglog::registers::{
    DENSE_SIZE, MAX_SPLICES, REGISTERS, encode, header, merge_by_rewriting, merge_by_splicing,
};

#[test]
fn a_splice_gives_the_bytes_of_a_rewrite() {
    let mut draws = (0_u64..).map(|count| hash(&count.to_le_bytes()) as usize);
    let mut below = |limit: usize| draws.next().unwrap() % limit;
    // Narrow spans at both ends have long runs of equal values; the widest turns dense.
    for (span, highest) in [(20, 33), (60, 2), (400, 1), (2000, 3), (REGISTERS, 9)] {
        let mut string = encode(&[]);
        for _ in 0..span {
            let added = Vec::from_iter((0..=below(MAX_SPLICES)).map(|_| {
                ((REGISTERS - span / 2 + below(span)) % REGISTERS, 1 + below(highest) as u8)
            }));
            let expected = merge_by_rewriting(Some(&string), &added).unwrap();
            if expected.as_ref().is_some_and(|new| new.len() == DENSE_SIZE) {
                assert_eq!(merge_by_splicing(&string, &added), None);
                break;
            }
            assert_eq!(merge_by_splicing(&string, &added).as_ref(), Some(&expected));
            string = expected.unwrap_or(string);
        }
    }
}

#[test]
fn runs_that_a_rewrite_would_change_or_refuse_are_not_spliced() {
    for runs in [
        &b"\x00\x00\x80\x7f\xfc"[..],
        b"\x40\x3f\x80\x7f\xbe",
        b"\x82\x80\x7f\xfb",
        b"\x7f\xfe",
        b"\x7f\xfe\x00",
        b"\x7f\xff\x80",
        b"\x7f\xfd\x80\x40",
        b"",
    ] {
        assert_eq!(merge_by_splicing(&[&header(1), runs].concat(), &[(9000, 1)]), None, "{runs:?}");
    }
}
