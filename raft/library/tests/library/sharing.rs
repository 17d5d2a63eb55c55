//! Concurrent proposals share log entries, and each still has its own outcome.

use library::{Application, At, MemoryMachine, Node};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use crate::cluster::{Site, read, wait_until};

/// Counts commands, and replies with each command and its place in its entry.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Echo(usize);

impl Application for Echo {
    type Command = String;
    type Reply = (String, usize);
    type Query = ();
    type Answer = usize;
}

impl MemoryMachine for Echo {
    fn apply(&mut self, at: At, text: String) -> (String, usize) {
        self.0 += 1;
        (text, at.place)
    }

    fn query(&self, (): ()) -> usize {
        self.0
    }
}

#[tokio::test]
async fn callers_that_share_an_entry_get_their_own_replies_at_every_node() {
    const CALLERS: usize = 2000;
    let site = Site::new(3);
    let nodes = site.start_all(|_| Node::builder("echo", Echo::default)).await;
    let mut sent = 0;
    for node in &nodes {
        // On a busy machine, the node may take each command before the next is sent.
        let shares = async || {
            let callers = (0..CALLERS).map(|length| {
                let node = node.clone();
                async move {
                    let (text, place) = node.propose("x".repeat(length)).await.unwrap();
                    assert_eq!(text.len(), length);
                    assert!(length <= 1024 || place == 0, "a large command has its own entry");
                    place
                }
            });
            sent += CALLERS;
            JoinSet::from_iter(callers).join_all().await.into_iter().max().filter(|last| *last > 0)
        };
        assert!(wait_until("a shared entry", shares).await < 1024);
    }
    for node in &nodes {
        assert_eq!(read(node).await, sent);
    }
}
