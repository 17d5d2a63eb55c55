//! A hiqlite node, with its defaults except for how often it syncs and takes snapshots.

use anyhow::Result;
use hiqlite::{Client, LogSync, Node, NodeConfig};

use crate::node::{Driver, PEER_PORT_OFFSET, Settings};
use crate::workload::{self, CREATE, INSERT, SNAPSHOT_ENTRIES, TOTALS, Totals};

const SECRET: &str = "only for a benchmark on loopback";

pub async fn start(settings: &Settings, wal_sync: LogSync) -> Result<Client> {
    let addresses = settings.addresses(0).into_iter().zip(settings.addresses(PEER_PORT_OFFSET));
    let nodes =
        addresses.zip(1..).map(|((addr_api, addr_raft), id)| Node { id, addr_raft, addr_api });
    let config = NodeConfig {
        node_id: settings.index as u64 + 1,
        nodes: nodes.collect(),
        listen_addr_api: "127.0.0.1".into(),
        listen_addr_raft: "127.0.0.1".into(),
        data_dir: settings.data.display().to_string().into(),
        secret_api: SECRET.into(),
        secret_raft: SECRET.into(),
        raft_config: NodeConfig::default_raft_config(SNAPSHOT_ENTRIES),
        wal_sync,
        ..NodeConfig::default()
    };
    let client = hiqlite::start_node(config).await?;
    client.wait_until_healthy_db().await;
    Ok(client)
}

impl Driver for Client {
    async fn leads(&self) -> Result<bool> {
        // The first node starts a cluster of its own, which the others join.
        let voters = self.metrics_db().await?.membership_config.voter_ids().count();
        Ok(voters == 3 && self.is_leader_db().await)
    }

    async fn prepare(&self) -> Result<()> {
        self.execute(CREATE, Vec::new()).await?;
        Ok(())
    }

    async fn write(&self, number: i64) -> Result<()> {
        self.execute(INSERT, vec![number.into(), workload::value().into()]).await?;
        Ok(())
    }

    async fn totals(&self) -> Result<Totals> {
        Ok(self.query_as_one(TOTALS, Vec::new()).await?)
    }
}
