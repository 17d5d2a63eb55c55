//! The sets of numbers that the search remembers.

use linearizability::bits::BitSet;

#[test]
fn sets_are_what_was_put_in_whatever_the_order() {
    let numbers: Vec<usize> = (0..200).collect();
    let up = numbers.iter().fold(BitSet::default(), |bits, number| bits.with(*number));
    let down = numbers.iter().rev().fold(BitSet::default(), |bits, number| bits.with(*number));
    assert_eq!(up, down);
    assert_eq!(up.missing(203).collect::<Vec<_>>(), [200, 201, 202]);
    assert!(up.contains(199) && !up.contains(200));
    let holes = [0, 3, 64, 130].iter().fold(BitSet::default(), |bits, n| bits.with(*n));
    assert_eq!(holes.missing(6).collect::<Vec<_>>(), [1, 2, 4, 5]);
    assert!(holes.is_subset(&up) && !up.is_subset(&holes));
    assert!(BitSet::default().is_subset(&holes) && !holes.is_subset(&BitSet::default()));
}
