//! A cluster of `Node::start` moves to the builder, node by node.

use library::batteries::Objects;
use library::{
    At, Builder, Chunks, Config, Handle, Node, StateMachine, Unreadable, Untyped, one_chunk,
};

use crate::cluster::{Site, assert_has, in_time, read, ready, until, write};
use crate::lifecycle::{await_voters, damage};

/// All commands in a row.
#[derive(Default)]
struct Text(Vec<u8>);

impl StateMachine for Text {
    fn apply(&mut self, _: At, command: &[u8], _: &mut Vec<u8>) {
        self.0.extend(command);
    }

    fn query(&self, _: &[u8], reply: &mut Vec<u8>) {
        reply.extend(&self.0);
    }

    fn fresh(&self) -> Text {
        Text::default()
    }

    fn snapshot(&mut self) -> Box<dyn Chunks> {
        one_chunk(self.0.clone())
    }

    fn restore(&mut self, chunk: &[u8]) -> Result<(), Unreadable> {
        self.0.extend(chunk);
        Ok(())
    }

    fn digest(&self) -> u64 {
        self.0.len() as u64
    }
}

fn builder(site: &Site) -> Builder<Untyped> {
    Node::builder_of_bytes("text", Text::default).migrate_from(&site.members()[..3])
}

async fn start_old(site: &Site) -> [Node; 3] {
    let start = async |node| {
        let config = Config::new(site.address(node), site.members(), site.data(node));
        Node::start_over_tcp(config, Text::default()).await.unwrap()
    };
    let nodes = [start(0).await, start(1).await, start(2).await];
    let has_begun = |node: &Node| node.status().level == library::Level::NEWEST;
    until("a cluster", async || nodes.iter().all(has_begun).then_some(())).await;
    nodes[0].propose("old").await.unwrap();
    nodes
}

async fn migrate(site: &Site, number: usize, old: Node) -> Handle<Untyped> {
    let id = old.status().id;
    old.shutdown().await.unwrap();
    let node = site.start(number, builder(site).priority(1)).await;
    in_time(node.ready()).await.unwrap();
    assert_eq!(node.status().unwrap().id, id);
    write(&node, "+".into()).await;
    node
}

#[tokio::test]
#[ignore = "slow"]
async fn members_change_once_all_have_migrated_and_then_nodes_heal() {
    let mut site = Site::new(3);
    let [a, b, c] = start_old(&site).await;
    let mut nodes = vec![migrate(&site, 0, a).await, migrate(&site, 1, b).await];
    crate::cluster::leader(&nodes).await;
    site.listed = 4;
    let new = site.start(3, builder(&site)).await;
    let refusal = nodes[0].remove_member(&site.address(2)).await.unwrap_err();
    assert_has(refusal, &format!("have not reported so: {}", site.address(2)));
    assert_eq!(c.status().membership.version, 0);

    nodes.extend([migrate(&site, 2, c).await, new]);
    await_voters(&nodes[0], 4).await;
    damage(&site.data(1)).await;
    ready(&nodes).await;
    nodes[3].remove_member(&site.address(0)).await.unwrap();
    for node in &nodes[1..] {
        assert_eq!(read(node).await, "old+++");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_migrated_cluster_removes_a_lost_node_after_a_restart() {
    let site = Site::new(3);
    drop(start_old(&site).await);
    let nodes = site.start_all(|_| builder(&site)).await;
    until("the record", async || nodes[0].status().filter(|it| it.membership.version > 0)).await;
    drop(nodes);
    let nodes = [site.start(0, builder(&site)).await, site.start(1, builder(&site)).await];
    nodes[0].remove_member(&site.address(2)).await.unwrap();
}

#[tokio::test]
async fn a_failed_migration_leaves_the_directory_to_its_cluster() {
    let site = Site::new(3);
    let old = start_old(&site).await;
    until("a snapshot", async || old[0].snapshot().await.ok()).await;
    drop(old);
    for first in [&[][..], &["localhost"]] {
        let wrong = site.place(0, builder(&site).migrate_from(first));
        assert_has(wrong.start().await.unwrap_err(), "Builder::migrate_from");
    }
    let other = Node::builder_of_bytes("objects", Objects::default).migrate_from(site.members());
    assert_has(site.place(0, other).start().await.unwrap_err(), "Nothing was changed");
    let wrong = site.place(0, builder(&site).migrate_from(&site.members()[..2]));
    assert_has(wrong.start().await.unwrap_err(), "was expected");
    start_old(&site).await;
}

#[tokio::test]
#[ignore = "slow"]
#[cfg(feature = "tls")]
async fn a_migrated_cluster_gets_a_secret_and_readmits_an_emptied_node() {
    const SECRET: &str = "the secret of a migrated cluster";
    let site = Site::new(3);
    let mut nodes = Vec::new();
    for (number, old) in start_old(&site).await.into_iter().enumerate() {
        nodes.push(migrate(&site, number, old).await);
    }
    for (round, number) in (0..9).map(|step| (step / 3, step % 3)) {
        let builder = match round {
            0 => builder(&site).second_secret(SECRET),
            1 => builder(&site).secret(SECRET).second_secret("none"),
            _ => builder(&site).secret(SECRET),
        };
        nodes[number].shutdown().await.unwrap();
        if (round, number) == (2, 2) {
            std::fs::remove_dir_all(site.data(number)).unwrap();
        }
        nodes[number] = site.start(number, builder).await;
        ready(&nodes).await;
        assert_eq!(read(&nodes[number]).await, "old+++");
    }
}
