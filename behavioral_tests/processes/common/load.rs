//! Load from clients that increment counters and write large values, and the check of history and
//! data afterwards.

use std::sync::Arc;

use behavioral_tests::same_data;
use linearizability::kv::Command;
use testbed::history::{CommandOutcome, Connection, History};
use testbed::load::{self, Mix, Plan, Report};

use super::TIMEOUT;
use super::cluster::Cluster;

/// Operations per second: enough to grow the log fast, few enough that the whole history can be
/// kept and checked.
const RATE: u64 = 1_000;
/// Number of commands that [`send`] pipelines.
const AT_ONCE: usize = 16;

/// Size of the load.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    /// Number of clients.
    pub clients: usize,
    /// Number of keys with large values, of all clients together.
    pub keys: usize,
    /// Size of a large value, in bytes.
    pub bytes: usize,
}

/// Running clients. They stop when this is dropped.
pub struct Load {
    load: load::Load,
    history: Arc<History>,
    bytes: usize,
}

impl Load {
    /// Gives every large key a value, then starts clients that are distributed over the given
    /// nodes.
    pub fn start(cluster: &Cluster, nodes: &[usize], size: Size) -> Load {
        let Size { clients, keys, bytes } = size;
        let (history, plan) = (History::new(), Plan::new(Mix::Increments, "load", keys));
        send(&history, &cluster.data_address(nodes[0]), bytes, &plan.keys.fill());
        let plan = Plan { clients, rate: Some(RATE), padding: bytes, patience: TIMEOUT, ..plan };
        let addresses = nodes.iter().map(|node| cluster.data_address(*node)).collect();
        Load { load: load::Load::start(&history, addresses, plan), history, bytes }
    }

    /// Switches between writing large values and incrementing counters.
    pub fn set_heavy(&self, heavy: bool) {
        self.load.set_mix(if heavy { Mix::Writes } else { Mix::Increments });
    }

    /// Returns the number of writes acknowledged so far.
    pub fn acknowledged(&self) -> u64 {
        self.load.report().acknowledged
    }

    /// Stops the clients, and checks that the history is linearizable, final reads included, and
    /// that all nodes hold the same data.
    pub fn check(self, cluster: &Cluster) -> Report {
        let report = self.load.stop();
        cluster.caught_up();
        let keys = self.history.keys(b"");
        let reads: Vec<Command> = keys.into_iter().map(Command::Get).collect();
        send(&self.history, &cluster.data_address(1), self.bytes, &reads);
        let findings = self.history.verify();
        assert!(findings.is_linearizable(), "{findings:?}");
        let addresses =
            Vec::from_iter(cluster.all().into_iter().map(|node| cluster.data_address(node)));
        same_data::check(&addresses).unwrap_or_else(|error| panic!("{error:#}"));
        report
    }
}

/// Sends commands, and repeats each [`AT_ONCE`] of them until all are answered.
fn send(history: &Arc<History>, address: &str, bytes: usize, commands: &[Command]) {
    let connection = Connection::open(history, address, TIMEOUT).expect("it listens");
    let mut connection = connection.with_padding(bytes);
    for some in commands.chunks(AT_ONCE) {
        super::cluster::await_some("answers", || {
            let (outcomes, result) = connection.pipeline(some);
            result.expect("a connection");
            outcomes.iter().all(CommandOutcome::is_answer).then_some(())
        });
    }
}
