//! A state whose snapshots fail can be repaired, even when the log has reached its limit.

use library::{Application, At, MemoryMachine, Node, ProposeError};
use serde::{Deserialize, Serialize};

use crate::cluster::{Site, assert_contains, leader, wait_until};

/// A state that holds the last command's flag, and cannot be read back while the flag is set.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Fragile {
    #[serde(skip_deserializing)]
    is_broken: bool,
}

impl Application for Fragile {
    type Command = (bool, bytes::Bytes);
    type Reply = ();
    type Query = ();
    type Answer = ();
}

impl MemoryMachine for Fragile {
    fn apply(&mut self, _: At, (is_broken, _): Self::Command) {
        self.is_broken = is_broken;
    }

    fn query(&self, (): ()) {}
}

#[tokio::test]
#[ignore = "slow"]
async fn small_commands_get_through_slowly_until_a_snapshot_succeeds() {
    let site = Site::new(3);
    let nodes =
        site.start_all(|_| Node::builder("fragile", Fragile::default).memory(64 << 20)).await;
    let node = &nodes[(leader(&nodes).await + 1) % 3];
    let send = async |is_broken, size| node.propose((is_broken, vec![0; size].into())).await;
    let refusal =
        wait_until("a refusal that names the cause", async || match send(true, 512 << 10).await {
            Err(ProposeError::NotApplied(why)) => why.contains("snapshot").then_some(why),
            _ => None,
        });
    assert_contains(refusal.await, "decoded as another value");

    wait_until("a small command", async || send(true, 4000).await.ok()).await;
    wait_until("the rate limit", async || send(true, 4000).await.err()).await;
    wait_until("the repair", async || send(false, 0).await.ok()).await;
    wait_until("large commands", async || send(false, 512 << 10).await.ok()).await;
}
