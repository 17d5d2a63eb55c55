//! Requests are of one kind if they are likely to cost the same.

use messages::{Level, LogIndex, LogTime};
use servers::machine::hooks::Scheduling;
use servers::machine::{Applied, StateMachine};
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

fn of<const COUNT: usize>(transaction: [&str; COUNT]) -> u64 {
    let commands = transaction.map(encoded);
    kind(&transactions::encode(Vec::new(), commands.iter().map(Vec::as_slice)))
}

#[test]
fn the_set_of_commands_decides_the_kind_of_a_transaction_without_scripts() {
    assert_ne!(of(["SORT a STORE b", "EXPIRE b 1"]), of(["INCR b", "EXPIRE b 1"]));
    assert_eq!(of(["INCR a", "EXPIRE a 1"]), of(["expire b 2", "incr b", "incr c"]));
}

#[test]
fn only_requests_that_did_not_run_count_as_refused() {
    let mut store = Store::default();
    store.raise_level(Level::NEWEST);
    for (place, (request, is_script, is_refused)) in [
        ("EVALSHA 0123456789012345678901234567890123456789 0", true, true),
        ("FCALL missing 0", true, true),
        ("EVAL error('NOSCRIPT') 0", true, false),
        ("SET a OOM", false, false),
        ("INCR a", false, false),
    ]
    .into_iter()
    .enumerate()
    {
        let (command, mut reply) = (encoded(request), Vec::new());
        store.apply(Applied { index: LogIndex(1), place, time: LogTime(1) }, &command, &mut reply);
        let found = (store.runs_script(&command), store.hides_cost(&command, &reply));
        assert_eq!(found, (is_script, is_refused), "{request}: {}", reply.escape_ascii());
    }
}

#[test]
fn the_script_in_a_transaction_decides_its_kind() {
    assert_eq!(of(["SET a 1", "EVAL slow 0"]), of(["EVAL slow 0", "INCR b"]));
    assert_ne!(of(["SET a 1", "EVAL slow 0"]), of(["SET a 1", "EVAL quick 0"]));
}
