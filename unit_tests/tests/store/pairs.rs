//! A key with its string and its deadline.

use store::internals::{Deadline, MAX_SHORT, Pair};

/// The lengths lie on both sides of the limit of a short string.
#[test]
fn string_and_deadline_change_separately_and_leave_a_snapshots_copy_alone() {
    let (key, some) = (&b"key"[..], |number| Deadline::of_number(number));
    for length in [0, 1, MAX_SHORT - key.len(), MAX_SHORT - key.len() + 1, 5_000] {
        let mut string = vec![b'a'; length];
        let mut pair = Pair::new(key, &string);
        for deadline in [some(5), some(u64::MAX), None] {
            let (copy, before) = (pair.clone(), pair.digest());
            pair.set_deadline(deadline);
            assert_eq!(pair.as_string().unwrap(), string);
            string.fill(b'b');
            pair.set(&string);
            pair.write_at(string.len(), b"c");
            string.push(b'c');
            let whole = (pair.key(), pair.as_string().unwrap(), pair.deadline());
            assert_eq!(whole, (key, &string[..], deadline));
            let (second, middle) = (pair.clone(), pair.digest());
            pair.write_at(0, b"d");
            string[0] = b'd';
            assert_eq!((copy.digest(), second.digest()), (before, middle));
        }
    }
}
