//! Batching is invisible: a request gets the same reply or error in a batch as alone, and slow reads
//! neither prolong a turn nor multiply.

use std::collections::VecDeque;
use std::mem::discriminant;

use bytes::Bytes;
use messages::{Content, Operation};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use servers::group::api::{Batch, Outcome, Token};
use servers::group::requests::pending::{Grouping, Placement};
use servers::group::server::{Event, Server};
use servers::machine::StateMachine;
use store::{Store, arguments};
use unit_tests::driver::Cluster;

use crate::bench::{Bench, command, forward_replies, forwards, query};
use crate::requests::done;

/// Ends a turn as the keep-alive thread does after a slow request.
fn end_turn_flag<M: StateMachine>(server: &Server<M>) {
    server.applier().end_turn_flag().raise();
}

fn operation(line: &str) -> Operation {
    let request =
        Bytes::from(arguments::encode(Vec::from_iter(line.split(' ').map(str::as_bytes))));
    if line.starts_with("get") { Operation::Query(request) } else { Operation::Command(request) }
}

/// A cluster, and the part of a driver and of a connection that submits what a batch has left.
struct Clients {
    cluster: Cluster<Store>,
    last_token: u64,
    /// The batches under way, each with the numbers of its requests.
    open: Vec<(Token, Vec<usize>)>,
}

impl Clients {
    fn submit(&mut self, at: u64, grouping: Grouping, numbers: Vec<usize>, all: &[Operation]) {
        self.last_token += 1;
        let (token, operations) =
            (Token(self.last_token), numbers.iter().map(|it| all[*it].clone()).collect());
        let batch = Batch { arrived: self.cluster.now(), operations, stale: None };
        self.cluster
            .tell(at, Event::Batch { token, batch, placement: Placement::Anywhere, grouping });
        self.open.push((token, numbers));
    }

    /// Returns the reply or the failure of each request. Without a grouping, each is a batch.
    fn run(
        &mut self,
        at: u64,
        grouping: Option<Grouping>,
        all: &[Operation],
        is_slow: &mut dyn FnMut() -> bool,
    ) -> Vec<Result<Bytes, Outcome>> {
        match grouping {
            Some(grouping) => self.submit(at, grouping, (0..all.len()).collect(), all),
            None => (0..all.len()).for_each(|it| self.submit(at, Grouping::Atomic, vec![it], all)),
        }
        let (mut results, mut splits) = (vec![None; all.len()], VecDeque::new());
        for step in 0..1_000 {
            for id in 1..=3 {
                let meanwhile: &dyn Fn(&Server<Store>) =
                    if is_slow() { &end_turn_flag } else { &|_| {} };
                splits.extend(self.cluster.turn_with(id, meanwhile).splits);
                if !self.cluster.has_slow_disk(id) {
                    self.cluster.complete_writes(id);
                }
            }
            for (token, mut numbers) in std::mem::take(&mut self.open) {
                if let Some(place) = splits.iter().position(|split| split.token == token) {
                    for (number, (_, reply)) in
                        numbers.into_iter().zip(splits.remove(place).unwrap().operations)
                    {
                        match reply {
                            Some(reply) => results[number] = Some(Ok(reply)),
                            None => self.submit(at, Grouping::Atomic, vec![number], all),
                        }
                    }
                    continue;
                }
                match self.cluster.outcome(token).cloned() {
                    None => self.open.push((token, numbers)),
                    Some(Outcome::Done { replies, .. }) => {
                        let rest = numbers.split_off(replies.len());
                        numbers
                            .into_iter()
                            .zip(replies)
                            .for_each(|(it, reply)| results[it] = Some(Ok(reply)));
                        if !rest.is_empty() {
                            assert_eq!(grouping, Some(Grouping::Pipeline), "replies are missing");
                            self.submit(at, Grouping::Pipeline, rest, all);
                        }
                    }
                    Some(failure) => {
                        numbers.into_iter().for_each(|it| results[it] = Some(Err(failure.clone())))
                    }
                }
            }
            if self.open.is_empty() {
                break;
            }
            // Time stands still at first, so that both runs find the same keys expired.
            self.cluster.pass_time(if step < 100 { 0 } else { 20 });
        }
        results.into_iter().map(|result| result.expect("every request ends")).collect()
    }
}

#[test]
fn a_request_has_the_same_result_in_a_batch_as_alone() {
    let (mut failures, mut nils) = (0, 0);
    for seed in 0..200 {
        let mut random = StdRng::seed_from_u64(seed);
        let (at, stalls) = (random.random_range(1..=3), random.random_bool(0.4));
        let grouping = [Grouping::Shared, Grouping::Pipeline][random.random_range(0..2)];
        let forms = match (random.random_bool(0.7), grouping) {
            (true, _) => &["get K"][..],
            (false, Grouping::Shared) => &["incr K", "append K x", "lpush K 1", "del K"],
            (false, _) => &["incr K", "set K 7", "lpop K"],
        };
        let draw = |random: &mut StdRng| {
            let key =
                ["live", "live", "live", "text", "absent", "expired"][random.random_range(0..6)];
            operation(&forms[random.random_range(0..forms.len())].replace('K', key))
        };
        let requests = Vec::from_iter((0..random.random_range(2..12)).map(|_| draw(&mut random)));
        let [alone, batched] = [None, Some(grouping)].map(|grouping| {
            let mut cluster = Cluster::<Store>::newest(3);
            let setup = ["set live 1", "set text a", "set expired 1 px 200"];
            cluster.submit(1, setup.map(operation).into());
            cluster.run_for(210);
            cluster.slow_disks(if stalls { &[1, 2, 3] } else { &[] });
            let mut clients = Clients { cluster, last_token: 1_000, open: Vec::new() };
            clients.run(at, grouping, &requests, &mut || random.random_bool(0.5))
        });
        for (number, (alone, batched)) in alone.iter().zip(&batched).enumerate() {
            let kind =
                |result: &Result<Bytes, Outcome>| result.clone().map_err(|it| discriminant(&it));
            assert_eq!(kind(batched), kind(alone), "seed {seed}, request {number} of {requests:?}");
            nils += usize::from(requests[number] == operation("get expired") && alone.is_ok());
            failures += usize::from(alone.is_err());
            if alone.is_err() && grouping == Grouping::Pipeline {
                break; // the rest of a pipeline has waited behind this request
            }
        }
    }
    assert!(failures > 20 && nils > 20, "{failures} failures, {nils} reads of the expired key");
}

#[test]
fn a_batch_of_slow_queries_takes_several_turns_and_sees_one_state() {
    let mut bench = Bench::newest(1);
    let read = bench.submit(1, vec![query("a"), query("b"), query("c")]);
    bench.turn_with(1, &end_turn_flag);
    let write = bench.submit(1, vec![command("w")]);
    bench.turn_with(1, &end_turn_flag);
    bench.complete_writes(1);
    assert_eq!(bench.outcome(read), None);
    bench.run_for(10);
    assert_eq!(done(bench.outcome(read)), ["a=0", "b=0", "c=0"]);
    assert_eq!(done(bench.outcome(write)), ["w#1"]);
}

#[test]
fn a_write_does_not_wait_for_all_slow_reads_before_it() {
    let mut bench = Bench::newest(1);
    let reads = [(); 20].map(|()| bench.submit(1, vec![query("slow")]));
    bench.turn_with(1, &end_turn_flag);
    let write = bench.submit(1, vec![command("w")]);
    for _ in 0..4 {
        bench.turn_with(1, &end_turn_flag);
        bench.complete_writes(1);
    }
    assert_eq!(done(bench.outcome(write)), ["w#1"]);
    assert_eq!(bench.outcome(reads[19]), None);
}

#[test]
fn reads_that_queue_at_a_follower_stay_there() {
    let mut bench = Bench::newest(3);
    let reads = [(); 20].map(|()| bench.submit(2, vec![query("slow")]));
    for _ in 0..25 {
        bench.turn_with(2, &end_turn_flag);
        bench.pause(&[2]);
        bench.run_for(100);
    }
    assert!(reads.iter().all(|read| done(bench.outcome(*read)) == ["slow=0"]));
    assert!(forwards(&bench).iter().all(|forward| forward.operations.is_empty()));
}

#[test]
fn a_slow_forwarded_read_is_polled_and_runs_once() {
    let mut bench = Bench::newest(3);
    let (token, operations) = (Token(1_000), vec![query("slow"); 15]);
    let batch = Batch { arrived: bench.now(), operations, stale: None };
    let (placement, grouping) = (Placement::Leader, Grouping::Atomic);
    bench.tell(2, Event::Batch { token, batch, placement, grouping });
    bench.pause(&[1]);
    for _ in 0..20 {
        bench.run_for(100);
        bench.turn_with(1, &end_turn_flag);
    }
    assert_eq!(done(bench.outcome(token)).len(), 15);
    let has_queries =
        |it: &&Content| matches!(it, Content::Forward(it) if !it.operations.is_empty());
    assert_eq!(bench.sent().iter().filter(has_queries).count(), 1);
    assert!(forwards(&bench).len() > 3, "it was never overdue");
    assert!(!forward_replies(&bench).is_empty());
}
