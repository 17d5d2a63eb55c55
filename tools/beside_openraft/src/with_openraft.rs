//! An openraft node. That library leaves the log, the network and the state machine to its user.

mod log;
mod machine;
mod network;

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::Result;
use openraft::{BasicNode, Config, SnapshotPolicy};
use tokio::net::TcpListener;

use self::log::Log;
use self::machine::Machine;
pub use self::network::Replication;
use crate::node::{Driver, PEER_PORT_OFFSET, Settings};
use crate::workload::{Put, SNAPSHOT_ENTRIES, Totals};

openraft::declare_raft_types!(pub Types: D = Put, R = ());

type Raft = openraft::Raft<Types, Machine>;

pub struct Node {
    raft: Raft,
    machine: Machine,
}

pub async fn start(settings: &Settings, replication: Replication) -> Result<Node> {
    let config = Config {
        election_timeout_min: 300,
        election_timeout_max: 450,
        max_payload_entries: 4096, // a message for the writes of all callers
        snapshot_policy: SnapshotPolicy::LogsSinceLast(SNAPSHOT_ENTRIES),
        // A follower that is a little behind should not need a snapshot.
        max_in_snapshot_log_to_keep: SNAPSHOT_ENTRIES / 10,
        ..Config::default()
    };
    let addresses = settings.addresses(PEER_PORT_OFFSET);
    let listener = TcpListener::bind(&addresses[settings.index]).await?;
    let log = Log::create(&settings.data)?;
    let machine = Machine::new(&settings.data);
    let (id, config) = (settings.index as u64, Arc::new(config.validate()?));
    let raft = Raft::new(id, config, replication, log, machine.clone()).await?;
    tokio::spawn(network::listen(listener, raft.clone()));
    if id == 0 {
        let members = (0u64..).zip(addresses.map(BasicNode::new));
        raft.initialize(BTreeMap::from_iter(members)).await?;
    }
    raft.wait(None).applied_index_at_least(Some(1), "the leader's first entry").await?;
    Ok(Node { raft, machine })
}

impl Driver for Node {
    fn leads(&self) -> bool {
        self.raft.is_leader()
    }

    async fn write(&self, number: i64) -> Result<()> {
        self.raft.client_write(Put::new(number)).await?;
        Ok(())
    }

    async fn totals(&self) -> Result<Totals> {
        Ok(self.machine.totals())
    }
}
