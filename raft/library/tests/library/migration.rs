//! The builder continues clusters of `Node::start`, from directories that 0.5.0 wrote.

use library::batteries::Objects;
use library::{
    At, Builder, Chunks, Handle, Level, Node, StateMachine, Unreadable, Untyped, one_chunk,
};

use crate::cluster::{Site, assert_contains, copy_node_start, read, ready, wait_until, write};
use crate::lifecycle::{await_voters, damage};

/// A state machine that concatenates all commands.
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

/// Returns the stopped cluster whose first `nodes` nodes have stored `old` at this level.
async fn stored(level: u8, nodes: usize) -> Site {
    let site = Site::of_node_start().await;
    for node in 0..nodes {
        copy_node_start(&format!("text-level-{level}-node-{node}"), &site.data(node));
    }
    site
}

async fn start_two(site: &Site) -> Vec<Handle<Untyped>> {
    vec![site.start(0, builder(site)).await, site.start(1, builder(site)).await]
}

#[tokio::test]
#[ignore = "slow"]
async fn members_change_once_all_have_migrated_and_then_nodes_heal() {
    let mut site = stored(13, 3).await;
    let mut nodes = start_two(&site).await;
    write(&nodes[0], "+".into()).await;
    site.listed = 4;
    let new = site.start(3, builder(&site)).await;
    let refusal = nodes[0].remove_member(&site.address(2)).await.unwrap_err();
    assert_contains(refusal, &format!("have not reported so: {}", site.address(2)));
    assert_eq!(nodes[0].status().unwrap().membership.version, 0);

    nodes.extend([site.start(2, builder(&site)).await, new]);
    await_voters(&nodes[0], 4).await;
    damage(&site.data(1)).await;
    ready(&nodes).await;
    nodes[3].remove_member(&site.address(0)).await.unwrap();
    for node in &nodes[1..] {
        assert_eq!(read(node).await, "old+");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_cluster_at_level_1_keeps_its_data_and_rises() {
    let site = stored(1, 2).await;
    let mut nodes = start_two(&site).await;
    write(&nodes[0], "+".into()).await;
    nodes.push(site.start(2, builder(&site)).await);
    for node in &nodes {
        assert_eq!(read(node).await, "old+");
        wait_until("the rise", async || {
            node.status().filter(|it| it.level >= Level::OLDEST_SERVED)
        })
        .await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_migrated_cluster_removes_a_lost_node_after_a_restart() {
    let site = stored(13, 3).await;
    let nodes = site.start_all(|_| builder(&site)).await;
    wait_until("the record", async || nodes[0].status().filter(|it| it.membership.version > 0))
        .await;
    drop(nodes);
    start_two(&site).await[0].remove_member(&site.address(2)).await.unwrap();
}

#[tokio::test]
#[ignore = "slow"]
async fn emptied_directories_do_not_form_a_new_cluster() {
    let site = stored(13, 1).await;
    let empty = [site.start(1, builder(&site)).await, site.start(2, builder(&site)).await];
    for node in &empty {
        let refused = node.propose("new".into()).await;
        assert!(matches!(refused, Err(library::ProposeError::NotApplied(_))), "{refused:?}");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_failed_migration_leaves_the_directory_to_its_cluster() {
    let site = stored(13, 3).await;
    for first in [&[][..], &["localhost"]] {
        let wrong = site.place(0, builder(&site).migrate_from(first));
        assert_contains(wrong.start().await.unwrap_err(), "Builder::migrate_from");
    }
    let other = Node::builder_of_bytes("objects", Objects::default).migrate_from(site.members());
    assert_contains(site.place(0, other).start().await.unwrap_err(), "Nothing was changed");
    let wrong = site.place(0, builder(&site).migrate_from(&site.members()[..2]));
    assert_contains(wrong.start().await.unwrap_err(), "was expected");
    let nodes = site.start_all(|_| builder(&site)).await;
    assert_eq!(read(&nodes[0]).await, "old");
}

#[tokio::test]
#[ignore = "slow"]
#[cfg(feature = "tls")]
async fn a_migrated_cluster_gets_a_secret_and_readmits_an_emptied_node() {
    const SECRET: &str = "the secret of a migrated cluster";
    let site = stored(13, 3).await;
    let mut nodes = site.start_all(|_| builder(&site)).await;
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
        assert_eq!(read(&nodes[number]).await, "old");
    }
}
