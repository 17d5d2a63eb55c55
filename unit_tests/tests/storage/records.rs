//! The encoding of records does not depend on their place in memory.

use messages::{LogIndex, LogPosition};
use servers::storage::format::record::{ALIGNMENT, encode_records};

#[test]
fn records_are_the_same_wherever_they_lie_in_a_buffer() {
    let after = |unused: usize| {
        let mut buffer = vec![0; unused];
        let records = encode_records(&mut buffer, Some(LogPosition::ZERO), &[], LogIndex(0));
        (records, buffer.split_off(unused))
    };
    for unused in 1..ALIGNMENT {
        assert_eq!(after(unused), after(0));
    }
}
