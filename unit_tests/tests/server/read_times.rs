//! The time that a query gets from a machine whose deadlines the server does not know.

use messages::{Content, LogTime, Message};
use servers::group::api::{Outcome, Token};
use servers::machine::hooks::Scheduling;
use servers::machine::{Applied, Chunks, StateMachine, Unreadable, one_chunk};
use unit_tests::driver::Cluster;

use crate::bench::{command, query};

/// Replies to commands and queries with their time.
#[derive(Default)]
struct Clock;

impl StateMachine for Clock {
    fn apply(&mut self, at: Applied, _: &[u8], reply: &mut Vec<u8>) {
        reply.extend(at.time.0.to_be_bytes());
    }

    fn query(&self, _: &[u8], _: &mut Vec<u8>) {
        unreachable!("the server calls `query_at`")
    }

    fn query_at(&self, _: &[u8], now: LogTime, reply: &mut Vec<u8>) {
        reply.extend(now.0.to_be_bytes());
    }

    fn digest(&self) -> u64 {
        0
    }

    fn fresh(&self) -> Clock {
        Clock
    }

    fn snapshot(&mut self) -> Box<dyn Chunks> {
        one_chunk(Vec::new())
    }

    fn restore(&mut self, _: &[u8]) -> Result<(), Unreadable> {
        Ok(())
    }

    fn scheduling(&self) -> &dyn Scheduling {
        self
    }
}

impl Scheduling for Clock {
    fn has_untracked_deadlines(&self) -> bool {
        true
    }
}

fn time_of(cluster: &Cluster<Clock>, request: Token) -> u64 {
    let Some(Outcome::Done { replies, .. }) = cluster.outcome(request) else { panic!("no reply") };
    u64::from_be_bytes(replies[0][..].try_into().unwrap())
}

#[test]
fn a_read_is_not_later_than_a_write_that_it_does_not_see() {
    for node in [1, 2] {
        let mut cluster = Cluster::<Clock>::newest(3);
        cluster.lose(|it| matches!(it, Content::Raft { message: Message::AppendEntries(_), .. }));
        let write = cluster.submit(1, vec![command("renew")]);
        cluster.run_for(100);
        let during = cluster.submit(node, vec![query("holder")]);
        cluster.run_for(10);
        cluster.lose(|_| false);
        cluster.run_for(1_000);
        let after = cluster.submit(node, vec![query("holder")]);
        cluster.run_for(10);
        assert_eq!(time_of(&cluster, during), time_of(&cluster, write), "node {node}");
        assert!(time_of(&cluster, after) >= time_of(&cluster, write) + 1_100_000, "node {node}");
    }
}
