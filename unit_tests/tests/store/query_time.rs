//! Queries depend on the current log time even while no entry is applied, on every node.

use std::time::Duration;

use library::{At, Chunks, Consistency, StateMachine, Unreadable, one_chunk};
use messages::LogTime;

/// Replies to a query with the microseconds since the last command.
#[derive(Clone, Default)]
struct Hourglass(LogTime);

impl StateMachine for Hourglass {
    fn apply(&mut self, at: At, _: &[u8], _: &mut Vec<u8>) {
        self.0 = at.time;
    }

    fn query(&self, _: &[u8], reply: &mut Vec<u8>) {
        reply.push(b'0');
    }

    fn query_at(&self, _: &[u8], now: LogTime, reply: &mut Vec<u8>) {
        reply.extend_from_slice((now.0 - self.0.0).to_string().as_bytes());
    }

    fn fresh(&self) -> Hourglass {
        Hourglass::default()
    }

    fn snapshot(&mut self) -> Box<dyn Chunks> {
        one_chunk(self.0.0.to_le_bytes().to_vec())
    }

    fn restore(&mut self, chunk: &[u8]) -> Result<(), Unreadable> {
        let time = chunk.first_chunk().ok_or(Unreadable("a time"))?;
        self.0 = LogTime(u64::from_le_bytes(*time));
        Ok(())
    }

    fn digest(&self) -> u64 {
        self.0.0
    }
}

#[tokio::test]
async fn a_query_is_answered_by_the_time_at_which_it_runs() {
    let cluster = library::testing::cluster(3, Hourglass::default()).await.expect("a cluster");
    cluster.leader().await.propose("begin".into()).await.expect("applied");
    let mut last = vec![0; cluster.nodes.len()];
    for _ in 0..3 {
        tokio::time::sleep(Duration::from_millis(20)).await;
        for (node, last) in cluster.nodes.iter().zip(&mut last) {
            let reply = node.query("".into(), Consistency::Linearizable).await.expect("answered");
            let passed: u64 = std::str::from_utf8(&reply).unwrap().parse().unwrap();
            assert!(passed >= *last + 19_000, "{passed} µs after {last}"); // log time may run slow
            *last = passed;
        }
    }
    cluster.shutdown().await;
}
