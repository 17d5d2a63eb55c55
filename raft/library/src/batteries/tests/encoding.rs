//! The bytes that logs and snapshots keep. If a test here fails, old data directories would be
//! misread.

use bytes::Bytes;

use super::machine::{at, chunks, restored};
use crate::StateMachine;
use crate::batteries::wire::{self, ItemPosition, Write};
use crate::batteries::{Kind, Objects, value};

/// A test case: an object's kind and name, a write, its encoded bytes, and the encoded reply.
type Row = (Kind, &'static str, Write, &'static [u8], &'static [u8]);

/// Returns the test cases. Row n, counting from zero, is applied at index n and time n.
#[rustfmt::skip]
pub fn log() -> Vec<Row> {
    use Kind::{Counter, List, Lock, Map, Queue, Set};
    let (k, v) = (|| Bytes::from("k"), || Bytes::from("v"));
    vec![
        (Counter, "c", Write::Set(7), b"\x93\xa7Counter\xc4\x01c\x81\xa3Set\x07", b"\x81\xa2Ok\0"),
        (Counter, "c", Write::Add(-1), b"\x93\xa7Counter\xc4\x01c\x81\xa3Add\xff", b"\x81\xa2Ok\x06"),
        (Map, "c", Write::Clear, b"\x93\xa3Map\xc4\x01c\xa5Clear", b"\x81\xa3Err\x81\xa9WrongKind\xa7Counter"),
        (Lock, "x", Write::Acquire(9), b"\x93\xa4Lock\xc4\x01x\x81\xa7Acquire\x09", b"\x81\xa2Ok\xcd\x0c\0"),
        (Lock, "x", Write::Renew(3072, 60), b"\x93\xa4Lock\xc4\x01x\x81\xa5Renew\x92\xcd\x0c\0\x3c", b"\x81\xa2Ok\xc3"),
        (Lock, "x", Write::Release(1), b"\x93\xa4Lock\xc4\x01x\x81\xa7Release\x01", b"\x81\xa2Ok\xc2"),
        (Map, "m", Write::Put(k(), Some(v())), b"\x93\xa3Map\xc4\x01m\x81\xa3Put\x92\xc4\x01k\xc4\x01v", b"\x81\xa2Ok\xc2"),
        (Set, "s", Write::PutIf(k(), Some(v()), None), b"\x93\xa3Set\xc4\x01s\x81\xa5PutIf\x93\xc4\x01k\xc4\x01v\xc0", b"\x81\xa2Ok\xc2"),
        (Queue, "q", Write::Push(v(), Some(2)), b"\x93\xa5Queue\xc4\x01q\x81\xa4Push\x92\xc4\x01v\x02", b"\x81\xa2Ok\x01"),
        (List, "l", Write::Insert(0, v()), b"\x93\xa4List\xc4\x01l\x81\xa6Insert\x92\0\xc4\x01v", b"\x81\xa2Ok\xc0"),
        (List, "l", Write::Replace(2, v()), b"\x93\xa4List\xc4\x01l\x81\xa7Replace\x92\x02\xc4\x01v", b"\x81\xa3Err\x81\xaaOutOfRange\x92\x02\x01"),
        (List, "l", Write::TakeIf(ItemPosition::Index(0), k()), b"\x93\xa4List\xc4\x01l\x81\xa6TakeIf\x92\x81\xa5Index\0\xc4\x01k", b"\x81\xa2Ok\xc2"),
        (List, "l", Write::Take(ItemPosition::Last), b"\x93\xa4List\xc4\x01l\x81\xa4Take\xa4Last", b"\x81\xa2Ok\x81\xa5Value\xc4\x01v"),
    ]
}

/// The state after [`log`].
pub const SNAPSHOT: &[u8] = b"\x97\x81\xa4Time\x0c\x81\xa7Counter\x92\xc4\x01c\x06\
    \x81\xaaCollection\x92\xc4\x01m\xa3Map\x81\xa4Pair\x92\xc4\x01k\xc4\x01v\
    \x81\xaaCollection\x92\xc4\x01q\xa5Queue\x81\xa4Item\xc4\x01v\
    \x81\xa4Lock\x93\xc4\x01x\xcd\x0c\0\x40";

#[test]
fn commands_replies_and_snapshots_keep_their_bytes() {
    let mut objects = Objects::default();
    for (number, (kind, name, write, command, expected)) in (0..).zip(log()) {
        assert_eq!(wire::encode(&(kind, Bytes::from(name), &write)), command, "{write:?}");
        let mut reply = Vec::new();
        objects.apply(at(number), command, &mut reply);
        assert_eq!(reply, expected, "{write:?}");
    }
    assert_eq!(chunks(objects.snapshot()), [SNAPSHOT]);
    assert_eq!(restored(&[SNAPSHOT.to_vec()]).digest(), objects.digest());
    assert_eq!((wire::MAX_NAME, wire::MAX_VALUE, wire::MAX_TAKEN_BYTES), (1024, 1 << 20, 1024));
}

#[test]
fn values_keep_the_names_of_their_fields() {
    #[derive(serde::Serialize)]
    struct Job {
        id: u64,
    }
    assert_eq!(value::encode(&Job { id: 1 }).as_deref(), Ok(&b"\x81\xa2id\x01"[..]));
}
