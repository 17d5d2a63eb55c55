//! The store defers slow writes behind too much work, whatever admission has estimated.

use messages::{Level, Operation};
use servers::group::api::{Outcome, Token};
use servers::group::server::ServerSettings;
use servers::machine::hooks::Scheduling;
use servers::machine::{Applied, StateMachine};
use store::{Deferral, Store, arguments, transactions};
use unit_tests::driver::Cluster;

/// Number of costly scripts that exceed the backlog's limit of 2^27 steps, besides the largest.
const TOO_MANY: usize = 39;

const COUNT: &str = "eval return(redis.call('incr','n')) 0";

fn encoded(line: &str) -> Vec<u8> {
    arguments::encode(line.split(' ').map(str::as_bytes).collect::<Vec<_>>())
}

/// Returns a script that is charged 3.55 million steps, and then refused in no time.
fn costly() -> Vec<u8> {
    encoded(&format!("eval {} 0", "or,".repeat(8_193)))
}

fn submit(cluster: &mut Cluster<Store>, node: u64, commands: &[&[u8]]) -> Token {
    let operations = commands.iter().map(|it| Operation::Command(it.to_vec().into()));
    let token = cluster.submit(node, operations.collect());
    cluster.run_for(0);
    token
}

fn deferrals(cluster: &Cluster<Store>, token: Token) -> Vec<Option<Deferral>> {
    let Some(Outcome::Done { replies, .. }) = cluster.outcome(token) else { panic!("no replies") };
    replies.iter().map(|reply| Deferral::of(reply)).collect()
}

/// Returns a cluster with this number of costly scripts in its log, which its disks hold back.
fn behind(scripts: usize, level: Level) -> Cluster<Store> {
    let mut cluster = Cluster::at_level(3, level, &ServerSettings::default());
    cluster.slow_disks(&[1, 2, 3]);
    for _ in 0..scripts {
        submit(&mut cluster, 1, &[&costly()]);
    }
    cluster
}

fn resume(cluster: &mut Cluster<Store>) {
    cluster.slow_disks(&[]);
    cluster.run_for(200);
}

#[test]
fn a_script_is_deferred_behind_too_much_work_and_runs_when_it_is_sent_again() {
    for (scripts, level, node, deferral) in [
        (TOO_MANY, Level::NEWEST, 1, Some(Deferral::Overloaded)),
        (TOO_MANY, Level::NEWEST, 2, Some(Deferral::Overloaded)),
        (TOO_MANY - 1, Level::NEWEST, 1, None),
        (TOO_MANY, Level::FOURTEENTH, 1, None),
    ] {
        let mut cluster = behind(scripts, level);
        let first = submit(&mut cluster, node, &[&encoded(COUNT)]);
        resume(&mut cluster);
        assert_eq!(deferrals(&cluster, first), [deferral], "{scripts} scripts at level {level}");
        let second = submit(&mut cluster, node, &[&encoded(COUNT)]);
        assert_eq!(deferrals(&cluster, second), [None]);
        cluster.restart(3);
        cluster.run_for(500);
        for id in 1..=3 {
            let mut count = Vec::new();
            cluster.machine(id).query(&encoded("get n"), &mut count);
            assert_eq!(count[4], if deferral.is_some() { b'1' } else { b'2' }, "node {id}");
        }
    }
}

#[test]
fn a_single_long_entry_defers_nothing() {
    let (mut cluster, script) = (behind(0, Level::NEWEST), costly());
    let pipeline = submit(&mut cluster, 1, &[&script[..]; 3 * TOO_MANY]);
    let later = submit(&mut cluster, 1, &[&encoded(COUNT)]);
    resume(&mut cluster);
    assert_eq!(deferrals(&cluster, pipeline), [None; 3 * TOO_MANY]);
    assert_eq!(deferrals(&cluster, later), [None]);
}

#[test]
fn cheap_writes_pass_unless_an_earlier_one_of_their_batch_was_deferred() {
    let [set, push, sort] = ["set a 1", "rpush list 1", "sort list store sorted"].map(encoded);
    let transaction = |all: [&[u8]; 2]| transactions::encode(Vec::new(), all.into_iter());
    let (cheap, slow) = (transaction([&set, &push]), transaction([&set, &encoded(COUNT)]));
    let mut cluster = behind(TOO_MANY, Level::NEWEST);
    let batches: [&[&[u8]]; 3] = [&[&set, &sort, &push], &[&push, &cheap], &[&slow]];
    let tokens = batches.map(|commands| submit(&mut cluster, 1, commands));
    resume(&mut cluster);
    let deferred = Some(Deferral::Overloaded);
    let expected = [vec![None, deferred, deferred], vec![None, None], vec![deferred]];
    assert_eq!(tokens.map(|token| deferrals(&cluster, token)), expected);
}

#[test]
fn a_snapshot_in_the_middle_of_a_backlog_changes_no_deferral() {
    let apply = |store: &mut Store, index: usize, command: &[u8]| {
        let at =
            Applied { index: messages::LogIndex(index as u64), place: 0, time: Default::default() };
        let mut reply = Vec::new();
        store.advance(at);
        store.on_admitted_after(messages::LogIndex(0));
        store.apply(at, command, &mut reply);
        assert_eq!(store.hides_cost(command, &reply), Deferral::of(&reply).is_some());
        Deferral::of(&reply)
    };
    let mut store = Store::new();
    store.raise_level(Level::NEWEST);
    for index in 1..=TOO_MANY {
        assert_eq!(apply(&mut store, index, &costly()), None);
        let (mut chunks, mut copy) = (store.snapshot(), Store::new());
        copy.raise_level(Level::NEWEST);
        while let Some(chunk) = chunks.next() {
            copy.restore(&chunk).unwrap();
        }
        store = copy;
    }
    let sort = encoded("sort list store sorted");
    assert_eq!(apply(&mut store, TOO_MANY + 1, &sort), Some(Deferral::Overloaded));
}

#[test]
fn writes_that_are_usually_quick_pass_only_until_they_have_added_much_work() {
    let (range, unlink) = (encoded("setrange s 50000000 x"), encoded("unlink s"));
    let mut cluster = behind(TOO_MANY, Level::NEWEST);
    let tokens = [(); 40].map(|()| submit(&mut cluster, 1, &[&range, &unlink]));
    resume(&mut cluster);
    assert_eq!(deferrals(&cluster, tokens[0]), [None; 2]);
    assert_eq!(deferrals(&cluster, tokens[39]), [Some(Deferral::Overloaded); 2]);
    let later = submit(&mut cluster, 1, &[&range]);
    assert_eq!(deferrals(&cluster, later), [None]);
}
