//! Typed commands, sessions, events, and the leader's task.

use std::collections::HashMap;

use bytes::Bytes;
use library::batteries::{Batteries, Objects};
use library::{
    Application, At, Builder, Consistency, Event, Events, Handle, MemoryMachine, Node, ProposeError,
};
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

use crate::cluster::{
    Counter, Site, assert_contains, counter, leader, read, ready, shut_down, wait_until,
    with_timeout, write,
};

#[derive(Clone, Default, Serialize, Deserialize)]
struct Files(HashMap<u32, File>);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum File {
    Data(Bytes),
    /// Stored as [`File::WriteOnly`].
    Spoiling,
    #[serde(skip_deserializing)]
    WriteOnly,
}

impl Application for Files {
    type Command = (u32, File);
    /// The file that was replaced.
    type Reply = Option<File>;
    type Query = u32;
    type Answer = Option<File>;
}

impl MemoryMachine for Files {
    fn apply(&mut self, _: At, (name, file): (u32, File)) -> Option<File> {
        self.0.insert(name, if file == File::Spoiling { File::WriteOnly } else { file })
    }

    fn query(&self, name: u32) -> Option<File> {
        self.0.get(&name).cloned()
    }
}

fn files() -> Builder<Files> {
    Node::builder("files", Files::default)
}

fn data(size: usize) -> File {
    File::Data(b"+.".repeat(size / 2).into())
}

/// Returns the next command, or `None` for a reset.
async fn next<A: Application>(events: &mut Events<A>) -> Option<A::Command> {
    match with_timeout(events.next()).await.unwrap() {
        Event::Applied { command, .. } => Some(command),
        _ => None,
    }
}

#[tokio::test]
async fn state_and_sessions_survive_a_snapshot_of_several_chunks() {
    let site = Site::new(1);
    let node = site.start_all(|_| files()).await.remove(0);
    let mut session = node.session().await.unwrap();
    session.propose((0, data(2))).await.unwrap();
    assert_eq!(session.propose((0, data(300_000))).await, Ok(Some(data(2))));
    node.snapshot().await.unwrap();
    node.shutdown().await.unwrap();
    assert_eq!(session.propose((0, data(2))).await, Err(ProposeError::Stopped));

    let node = site.start(0, files()).await;
    assert_eq!(read(&node).await, Some(data(300_000)));
    let mut session = node.resume_session(session.id(), session.last_number());
    assert_eq!(session.outcome(2).await, Ok(Some(Some(data(2)))));
    assert_eq!(session.outcome(3).await, Ok(None));
}

#[tokio::test]
async fn what_cannot_be_read_back_enters_neither_log_nor_snapshot() {
    let site = Site::new(1);
    let node = site.start_all(|_| files()).await.remove(0);
    assert!(matches!(node.propose((0, File::WriteOnly)).await, Err(ProposeError::Invalid(_))));
    assert!(matches!(node.propose((0, data(4 << 20))).await, Err(ProposeError::Refused(_))));
    assert_eq!(node.propose((0, File::Spoiling)).await, Ok(None));
    assert_contains(node.snapshot().await.unwrap_err(), "WriteOnly");
    assert_contains(node.query(0, Consistency::Stale).await.unwrap_err(), "WriteOnly");
    assert!(matches!(node.propose((0, data(2))).await, Err(ProposeError::UnreadableReply(_))));
    assert_eq!(read(&node).await, Some(data(2)));
}

#[tokio::test]
async fn every_node_tells_each_command_once_and_in_order() {
    let site = Site::new(3);
    let nodes = site.start_all(|_| counter()).await;
    let streams = Vec::from_iter(nodes.iter().map(|node| node.events()));
    let mut session = nodes[0].session().await.unwrap();
    assert_eq!(session.propose(1).await, Ok(1));
    assert_eq!(nodes[1].resume_session(session.id(), 0).propose(1).await, Ok(1));
    write(&nodes[2], 2).await;
    for node in &nodes {
        assert_eq!(read(node).await, 3);
    }
    for (node, mut events) in nodes.iter().zip(streams) {
        node.shutdown().await.unwrap();
        for expected in [None, Some(1), Some(2)] {
            assert_eq!(next(&mut events).await, expected);
        }
        assert_eq!(with_timeout(events.next()).await, None);
    }
}

#[tokio::test]
async fn a_slow_reader_gets_a_reset_for_what_it_has_missed() {
    let site = Site::new(1);
    let node = site.start_all(|_| files()).await.remove(0);
    let mut events = node.events();
    assert_eq!(next(&mut events).await, None);
    for name in 1..=6 {
        write(&node, (name, data(3 << 20))).await;
    }
    for expected in [None, Some(6)] {
        assert_eq!(next(&mut events).await.map(|(name, _)| name), expected);
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_snapshot_from_the_leader_is_a_reset() {
    let site = Site::new(3);
    let nodes = site.start_all(|_| counter()).await;
    nodes[2].shutdown().await.unwrap();
    write(&nodes[0], 5).await;
    for node in &nodes[..2] {
        read(node).await;
        node.snapshot().await.unwrap();
    }
    shut_down(&nodes).await; // a restarted node has no entries before its snapshot
    let behind = site.start(2, counter()).await;
    let mut events = behind.events();
    assert_eq!(next(&mut events).await, None);
    let _others = [site.start(0, counter()).await, site.start(1, counter()).await];
    assert_eq!(next(&mut events).await, None);
    assert_eq!(behind.query((), Consistency::Stale).await, Ok(5));
}

#[tokio::test]
#[ignore = "slow"]
async fn the_leaders_task_ends_with_its_term_and_sees_all_earlier_commands() {
    let site = Site::new(2);
    let priorities = |node| counter().priority(1 - node as u64);
    let mut nodes = site.start_all(priorities).await;
    wait_until("the first node leads", async || (leader(&nodes).await == 0).then_some(())).await;
    let (sender, mut terms) = mpsc::unbounded_channel();
    let node = nodes[0].clone();
    let task = tokio::spawn(async move {
        let lead = |leader| async {
            let (_running, dropped) = oneshot::channel::<()>();
            sender.send((leader, node.query((), Consistency::Stale).await, dropped)).unwrap();
            std::future::pending().await
        };
        node.while_leading(lead).await;
    });
    let (first, _, dropped) = with_timeout(terms.recv()).await.unwrap();
    assert_eq!(first.propose(5).await, Ok(5));

    nodes.pop();
    with_timeout(dropped).await.unwrap_err();
    nodes.push(site.start(1, priorities(1)).await);
    let (second, seen, dropped) = with_timeout(terms.recv()).await.unwrap();
    assert!(second.term() > first.term());
    assert_eq!(seen, Ok(5));
    assert_eq!(first.propose(100).await, Err(library::ProposeError::Deposed));
    assert_eq!(second.propose(1).await, Ok(6));

    nodes[0].shutdown().await.unwrap();
    with_timeout(dropped).await.unwrap_err();
    with_timeout(task).await.unwrap();
}

#[tokio::test]
async fn batteries_work_on_a_node_of_the_builder() {
    let site = Site::new(1);
    let nodes = site.start_all(|_| Node::builder_of_bytes("objects", Objects::default)).await;
    assert_eq!(Batteries::new(&nodes[0]).counter("visits").add(2).await, Ok(2));
}

#[cfg(feature = "simulation")]
#[test]
#[ignore = "slow"]
fn a_hash_map_passes_the_simulation() {
    let name = |chance: &mut library::simulation::Chance| chance.below(20) as u32;
    let simulation = library::simulation::in_memory(
        Files::default,
        move |it| (name(it), data(name(it) as usize)),
        name,
    );
    let report = simulation.run(1..3).unwrap_or_else(|failed| panic!("{failed}"));
    assert!(report.commits > 100);
}

#[tokio::test]
async fn a_node_that_is_not_ready_names_the_missing_members() {
    let site = Site::new(2);
    let names_the_other = async |node: &Handle<Counter>| {
        let poll = async || node.why_not_ready().filter(|why| why.contains(&site.address(1)));
        wait_until("the missing member is named", poll).await;
    };
    let first = site.start(0, counter()).await;
    names_the_other(&first).await;
    let nodes = [first, site.start(1, counter()).await];
    ready(&nodes).await;
    wait_until("no reason", async || nodes[0].why_not_ready().is_none().then_some(())).await;
    shut_down(&nodes).await;
    assert_eq!(nodes[0].why_not_ready().as_deref(), Some("the node is not running"));
    names_the_other(&site.start(0, counter()).await).await;
}
