//! Records short histories of concurrent clients on three real processes.

use std::path::Path;
use std::time::Instant;

use anyhow::ensure;
use linearizability::kv::Command;
use testbed::builder::Builder;
use testbed::history::{self, Connection};
use testbed::load::{Load, Mix, Plan};

use crate::History;

/// Porcupine's search is exponential in the number of overlapping operations, so histories are short.
const WRITES: u64 = 30;
/// The leader is killed during one in this many histories, which leaves outcomes unknown.
const KILL_EVERY: u64 = 5;

pub fn record(program: &Path, count: u64) -> anyhow::Result<Vec<History>> {
    let mut cluster = Builder::new(3).program(program).start()?;
    let mut histories = Vec::new();
    for seed in 0..count {
        let (leader, ..) = cluster.wait_for_leader(Instant::now())?;
        let history = history::History::new();
        let plan = Plan {
            clients: 3,
            pipeline: 1 + usize::from(seed % 2 == 1),
            goal: Some(WRITES),
            seed,
            ..Plan::new(Mix::Everything, &seed.to_string(), 1)
        };
        let load = Load::start(&history, cluster.addresses(), plan);
        if seed % KILL_EVERY == 0 {
            load.wait_for(WRITES / 3, &mut cluster)?;
            cluster.kill_at_once(&[leader])?;
            cluster.start_node(leader)?;
        }
        load.wait_for(WRITES, &mut cluster)?;
        load.stop();
        cluster.wait_until_all_follow()?;

        // Our checker keeps a connection's order only among keys that some command joins, and
        // this read joins them all.
        let final_read = Command::MGet(Vec::from_iter(history.keys(b"")));
        let mut connection = Connection::open(&history, &cluster.addresses()[0], cluster.patience)?;
        let (outcomes, _) = connection.pipeline(&[final_read]);
        ensure!(outcomes.iter().all(|it| it.is_answer()), "the last read has failed: {outcomes:?}");
        histories.push(history.events());
    }
    cluster.shut_down()?;
    Ok(histories)
}
