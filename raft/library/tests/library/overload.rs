//! Slow commands enter the log only as fast as they are applied.

use std::thread;
use std::time::Duration;

use library::{Application, At, MemoryMachine, Node};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use crate::cluster::{Site, with_timeout};

/// A state machine that counts its slow commands.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Worker(usize);

#[derive(Serialize, Deserialize)]
enum Command {
    Slow { millis: u64 },
    Count,
}

impl Application for Worker {
    type Command = Command;
    type Reply = usize;
    type Query = ();
    type Answer = ();
}

impl MemoryMachine for Worker {
    fn apply(&mut self, _: At, command: Command) -> usize {
        if let Command::Slow { millis } = command {
            thread::sleep(Duration::from_millis(millis));
            self.0 += 1;
        }
        self.0
    }

    fn query(&self, (): ()) {}
}

#[tokio::test]
async fn a_quick_command_passes_a_flood_of_slow_ones_which_ends_with_its_callers() {
    const CALLERS: usize = 200;
    let site = Site::new(1);
    let node = site.start_all(|_| Node::builder("worker", Worker::default)).await.remove(0);
    let slow = |node: library::Handle<Worker>| async move {
        node.propose(Command::Slow { millis: 100 }).await
    };
    let mut callers = JoinSet::from_iter((0..CALLERS).map(|_| slow(node.clone())));
    with_timeout(callers.join_next()).await.unwrap().unwrap().unwrap();
    assert!(with_timeout(node.propose(Command::Count)).await.unwrap() < CALLERS / 8);
    callers.shutdown().await;
    assert!(with_timeout(slow(node)).await.unwrap() < CALLERS / 8);
}
