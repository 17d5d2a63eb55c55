//! Requests are of one kind if they are likely to cost the same.

use servers::machine::StateMachine;
use store::scope::Scope;
use store::{Store, arguments, transactions};

fn encoded(request: &str) -> Vec<u8> {
    arguments::encode(request.split(' ').map(str::as_bytes).collect::<Vec<_>>())
}

fn kind(request: &[u8]) -> u64 {
    Store::default().command_kind(request)
}

#[test]
fn the_command_or_the_script_decides_the_kind() {
    for (one, other, are_alike) in [
        ("SET a 1", "set b 2", true),
        ("SET a 1", "SORT a STORE b", false),
        ("EVAL quick 1 a", "eval quick 1 b", true),
        ("EVAL quick 0", "EVAL slow 0", false),
        ("EVALSHA 01 0", "EVALSHA 02 0", false),
        ("FCALL quick 0", "FCALL slow 0", false),
    ] {
        let (one, other) = (encoded(one), encoded(other));
        let scoped = Scope { database: 3, ..Scope::default() }.wrap(&other);
        assert_eq!([&other, &scoped].map(|it| kind(it) == kind(&one)), [are_alike; 2]);
    }
}

#[test]
fn the_script_in_a_transaction_decides_its_kind() {
    let of = |requests: [&str; 2]| {
        let commands = requests.map(encoded);
        kind(&transactions::encode(Vec::new(), commands.iter().map(Vec::as_slice)))
    };
    assert_eq!(of(["SET a 1", "EVAL slow 0"]), of(["EVAL slow 0", "INCR b"]));
    assert_ne!(of(["SET a 1", "EVAL slow 0"]), of(["SET a 1", "EVAL quick 0"]));
}
