//! A rolling upgrade of an application never splits its replicas.

use library::{Application, At, Builder, Handle, MemoryMachine, Node, ProposeError};
use serde::{Deserialize, Serialize};

use crate::cluster::{Counter, Site, assert_has, counter, in_time, read, ready, until, write};

/// A later [`Counter`]. With version 1, its author has forgotten to declare the new command.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Later<const VERSION: u32>(u64);

#[derive(Clone, Serialize, Deserialize)]
#[serde(untagged)]
enum Command {
    Add(u64),
    Multiply { factor: u64 },
}

const DOUBLE: Command = Command::Multiply { factor: 2 };

impl<const VERSION: u32> Application for Later<VERSION> {
    type Command = Command;
    type Reply = u64;
    type Query = ();
    type Answer = u64;

    const VERSION: u32 = VERSION;

    fn version_of(command: &Command) -> u32 {
        if matches!(command, Command::Add(_)) { 1 } else { VERSION }
    }
}

impl<const VERSION: u32> MemoryMachine for Later<VERSION> {
    fn apply(&mut self, _: At, command: Command) -> u64 {
        match command {
            Command::Add(amount) => self.0 += amount,
            Command::Multiply { factor } => self.0 *= factor,
        }
        self.0
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }
}

fn later<const VERSION: u32>() -> Builder<Later<VERSION>> {
    Node::builder("counter", Later::default)
}

async fn upgrade<const VERSION: u32>(
    site: &Site,
    old: &[Handle<Counter>],
    node: usize,
) -> Handle<Later<VERSION>> {
    old[node].shutdown().await.unwrap();
    let new = site.start(node, later()).await;
    in_time(new.ready()).await.unwrap();
    new
}

#[tokio::test]
#[ignore = "slow"]
async fn a_new_command_is_refused_until_all_nodes_know_it() {
    let site = Site::new(3);
    let old = site.start_all(|_| counter()).await;
    let mut new = vec![upgrade::<2>(&site, &old, 0).await, upgrade(&site, &old, 1).await];
    let mut session = until("a session", async || new[1].session().await.ok()).await;
    assert_eq!(write(&new[0], Command::Add(100)).await, 100);
    for refused in [new[0].propose(DOUBLE).await, session.propose(DOUBLE).await] {
        let Err(ProposeError::NotApplied(why)) = refused else { panic!("{refused:?}") };
        assert_has(why, "needs version 2");
    }
    new.push(upgrade(&site, &old, 2).await);
    write(&new[0], DOUBLE).await;
    for node in &new {
        assert_eq!((read(node).await, node.version()), (200, Some(2)));
    }
}

#[tokio::test]
async fn an_older_program_stops_and_erases_nothing() {
    for takes_snapshot in [false, true] {
        let site = Site::new(1);
        let node = site.start_all(|_| later::<2>()).await.remove(0);
        assert_eq!(node.propose(DOUBLE).await, Ok(0), "a new cluster has its version at once");
        write(&node, Command::Add(7)).await;
        if takes_snapshot {
            node.snapshot().await.unwrap();
        }
        drop(node);
        let old = async { site.place(0, counter()).start().await?.ended().await };
        assert_has(in_time(old).await.unwrap_err(), "has moved to version 2");
        assert_eq!(read(&site.start(0, later::<2>()).await).await, 7);
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_node_stops_at_a_command_that_it_cannot_decode() {
    let site = Site::new(3);
    let old = site.start_all(|_| counter()).await;
    let new = [upgrade::<1>(&site, &old, 0).await, upgrade(&site, &old, 1).await];
    ready(&new).await;
    write(&new[0], Command::Add(100)).await;
    assert_eq!(write(&new[0], DOUBLE).await, 200);
    assert_has(in_time(old[2].ended()).await.unwrap_err(), "cannot decode u64");
    assert_eq!(read(&site.start(2, later::<1>()).await).await, 200);
}

#[tokio::test]
async fn an_older_program_does_not_recover_the_directory_of_a_later_one() {
    let (old, site) = (Site::new(1), Site::new(1));
    let node = old.start(0, later::<2>()).await;
    until("the version", async || node.version().filter(|version| *version == 2)).await;
    drop(node);
    let refusal = site.place(0, counter().recover(old.data(0))).start().await.unwrap_err();
    assert_has(refusal, "needs version 2 of the application");
}
