//! Values that MessagePack would change, on real nodes.

use std::path::Path;

use library::batteries::{self, Batteries, Objects};
use library::{
    Application, At, Builder, Consistency, Event, Handle, Level, LogIndex, LogTime, MemoryMachine,
    Node,
};
use messages::{ClusterId, LogPosition, Membership, NodeId, SnapshotMeta, Term};
use serde::{Deserialize, Serialize};

use crate::cluster::{Site, read, with_timeout};

type Limit = Option<Option<u8>>;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Setting(Limit);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Command {
    Set(Limit),
    Clear,
}

impl Application for Setting {
    type Command = Command;
    /// The new value.
    type Reply = Limit;
    /// What to answer in place of the value.
    type Query = Limit;
    type Answer = Limit;
}

impl MemoryMachine for Setting {
    fn apply(&mut self, _: At, command: Command) -> Limit {
        self.0 = if let Command::Set(limit) = command { limit } else { Some(None) };
        self.0
    }

    fn query(&self, instead: Limit) -> Limit {
        instead.or(self.0)
    }
}

fn setting() -> Builder<Setting> {
    Node::builder("setting", Setting::default)
}

/// Writes a backup as 0.3.0 does, at level 11.
pub fn old_backup(file: &Path, state: Vec<u8>) {
    let meta = SnapshotMeta {
        position: LogPosition { term: Term(1), index: LogIndex(5) },
        time: LogTime(1),
        membership: Membership { voters: [NodeId(1)].into(), ..Membership::default() }.into(),
        level: Level::ELEVENTH,
        wall: 0,
        fences: Vec::new(),
        roles: Default::default(),
    };
    let chunk = [state, b".".into()].concat();
    let snapshot = servers::group::snapshots::file(ClusterId(1), &meta, [chunk].into_iter());
    std::fs::write(file, [servers::storage::backup::label("setting"), snapshot].concat()).unwrap();
}

async fn keeps_some_none(site: &Site, node: Handle<Setting>) {
    let (mut events, mut session) = (node.events(), node.session().await.unwrap());
    assert_eq!(session.propose(Command::Set(Some(None))).await, Ok(Some(None)));
    assert_eq!(events.next_with_reply().await, Some((Event::Reset, None)));
    let (event, reply) = with_timeout(events.next_with_reply()).await.unwrap();
    assert!(matches!(event, Event::Applied { command: Command::Set(Some(None)), .. }), "{event:?}");
    assert_eq!(reply, Some(Some(None)));
    node.snapshot().await.unwrap();
    node.shutdown().await.unwrap();

    let node = site.start(0, setting()).await;
    assert_eq!(read(&node).await, Some(None));
    assert_eq!(node.resume_session(session.id(), 1).outcome(1).await, Ok(Some(Some(None))));
}

#[tokio::test]
async fn some_none_survives_commands_replies_events_and_a_restart() {
    let site = Site::new(1);
    keeps_some_none(&site, site.start(0, setting()).await).await;
}

#[tokio::test]
async fn batteries_never_take_some_none_for_another_key() {
    let site = Site::new(1);
    let nodes = site.start_all(|_| Node::builder_of_bytes("objects", Objects::default)).await;
    let batteries = Batteries::new(&nodes[0]);
    let (map, set) = (batteries.map::<Limit, u8>("map"), batteries.set::<Limit>("set"));
    map.insert(&None, &1).await.unwrap();
    set.insert(&None).await.unwrap();
    for refused in [
        map.get(&Some(None)).await.map(drop),
        map.contains_key(&Some(None)).await.map(drop),
        map.remove(&Some(None)).await.map(drop),
        set.contains(&Some(None)).await.map(drop),
        set.remove(&Some(None)).await.map(drop),
    ] {
        assert!(matches!(refused, Err(batteries::Error::Unencodable(_))), "{refused:?}");
    }
    assert_eq!((map.get(&None).await, set.contains(&None).await), (Ok(Some(1)), Ok(true)));
}

#[tokio::test]
async fn a_cluster_restored_from_level_11_keeps_some_none() {
    let site = Site::new(1);
    let backup = site.directory.path().join("backup");
    old_backup(&backup, rmp_serde::to_vec_named(&Setting(Some(Some(3)))).unwrap());
    let node = site.start(0, setting().restore(backup)).await;
    assert_eq!(read(&node).await, Some(Some(3)));
    assert_eq!(node.query(Some(None), Consistency::Linearizable).await, Ok(Some(None)));

    node.raise_level().await.unwrap();
    keeps_some_none(&site, node).await;
}
