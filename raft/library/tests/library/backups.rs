//! New clusters from a backup, or from the directory of a survivor.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use admin::Dialer;
use library::batteries::{Batteries, Objects};
use library::{Application, Builder, Node};
use messages::{ClusterId, LogPosition};
use servers::lifecycle::bootstrap::{Bootstrapper, MemberAnswer, Step};
use servers::storage::{DirectoryDisk, WRONG_DATA};

use crate::cluster::{
    Counter, Site, assert_contains, copy_node_start, counter, read, ready, shut_down, wait_until,
    with_timeout, write,
};
use crate::on_disk::vault::vault;

trait Adder: Application<Command = u64, Reply = u64, Query = (), Answer = u64> {}

impl<A: Application<Command = u64, Reply = u64, Query = (), Answer = u64>> Adder for A {}

/// Returns a stopped node whose total is 7, and a backup from when it was 5.
async fn old_cluster(builder: Builder<impl Adder>) -> (Site, PathBuf) {
    let site = Site::new(1);
    let (node, file) = (site.start(0, builder).await, site.directory.path().join("backup"));
    write(&node, 5).await;
    node.snapshot().await.unwrap();
    node.backup(&file).await.unwrap();
    write(&node, 2).await;
    assert_contains(node.backup(&file).await.unwrap_err(), "already exists");
    node.shutdown().await.unwrap();
    (site, file)
}

fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(directory).unwrap().map(|file| file.unwrap().path());
    let content = |path: PathBuf| match path.is_dir() {
        true => files(&path),
        false => [(path.clone(), fs::read(path).unwrap())].into(),
    };
    paths.flat_map(content).collect()
}

async fn refusal(site: &Site, builder: Builder<impl Application>) -> String {
    let run = async { site.place(0, builder).start().await?.ready().await };
    with_timeout(run).await.unwrap_err().to_string()
}

async fn restores_and_recovers<A: Adder>(builder: fn() -> Builder<A>) {
    let (old, file) = old_cluster(builder()).await;
    let before = files(old.directory.path());
    let (restore, recover) = (|_| builder().restore(&file), |_| builder().recover(old.data(0)));
    for (builder, total) in [(&restore as &dyn Fn(usize) -> _, 5), (&recover, 7)] {
        let site = Site::new(3);
        for restarts in 0..2 {
            let nodes = site.start_all(builder).await;
            for node in &nodes {
                assert_eq!(read(node).await, total + restarts);
            }
            write(&nodes[0], 1).await;
        }
    }
    assert!(files(old.directory.path()) == before);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_machine_in_memory_is_restored_and_recovered_once() {
    restores_and_recovers(counter).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_machine_on_disk_is_restored_and_recovered_once() {
    restores_and_recovers(vault).await;
}

#[tokio::test]
async fn each_restore_yields_another_cluster_that_remembers_sessions() {
    let old = Site::new(1);
    let (node, file) = (old.start_all(|_| counter()).await.remove(0), old.data(1));
    let mut session = node.session().await.unwrap();
    session.propose(5).await.unwrap();
    node.backup(&file).await.unwrap();
    let cluster = |site: &Site| Dialer::plain().ask(&site.address(0)).unwrap().cluster;
    let (site, mut clusters) = (Site::new(1), vec![cluster(&old)]);
    for _ in 0..2 {
        let node = site.start_all(|_| counter().restore(&file)).await.remove(0);
        assert_eq!(node.resume_session(session.id(), 0).propose(5).await, Ok(5));
        assert!(!clusters.contains(&cluster(&site)));
        clusters.push(cluster(&site));
        node.shutdown().await.unwrap();
        fs::remove_dir_all(site.data(0)).unwrap();
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_node_that_loses_its_disk_does_not_restore_again() {
    let ((_old, file), site) = (old_cluster(counter()).await, Site::new(3));
    let mut nodes = site.start_all(|_| counter().restore(&file)).await;
    write(&nodes[0], 1).await;
    nodes.pop().unwrap().shutdown().await.unwrap();
    fs::remove_dir_all(site.data(2)).unwrap();
    // The backup of another cluster shows whether the node has used it.
    let other = Site::new(1);
    let node = other.start_all(|_| counter()).await.remove(0);
    node.backup(other.data(1)).await.unwrap();
    let node = site.start(2, counter().restore(other.data(1))).await;
    assert_eq!(read(&node).await, 6);
    drop((node, other));
    assert_eq!(read(&site.start(2, counter().restore("gone")).await).await, 6);
}

#[tokio::test]
async fn initial_members_wait_until_all_have_the_same_state() {
    let ((_old, file), site) = (old_cluster(counter()).await, Site::new(2));
    let restoring = site.start(0, counter().restore(&file)).await;
    let empty = site.start(1, counter()).await;
    wait_until("the reason", async || {
        let why = Dialer::plain().ask(&site.address(0)).unwrap_err().to_string();
        why.contains("restores nothing, but this node cluster ").then_some(())
    })
    .await;
    drop(empty);
    let nodes = [restoring, site.start(1, counter().restore(&file)).await];
    ready(&nodes).await;
    assert_eq!(read(&nodes[1]).await, 5);
}

#[tokio::test]
async fn an_interrupted_restore_begins_again() {
    let ((_old, file), site) = (old_cluster(counter()).await, Site::new(1));
    shut_down(&site.start_all(|_| counter().restore(&file)).await).await;
    // Recreate what a crash leaves just after the snapshot is in place.
    for path in files(&site.data(0)).keys().filter(|it| it.extension() != Some("snap".as_ref())) {
        fs::remove_file(path).unwrap();
    }
    fs::write(site.data(0).join("ticket-0000000000000001"), "").unwrap();
    assert_eq!(read(&site.start(0, counter().restore(&file)).await).await, 5);
}

#[tokio::test]
async fn a_foreign_or_damaged_source_is_refused() {
    let ((old, file), site) = (old_cluster(counter()).await, Site::new(1));
    let other = || Node::builder("other", Counter::default);
    for (builder, why) in [
        (other().restore(&file), "belongs to the application \"counter\""),
        (other().recover(old.data(0)), "belongs to the application \"counter\""),
        (counter().restore(old.data(1)), "cannot open"),
        (counter().recover(old.data(1)), "does not exist"),
        (counter().recover(site.data(0)), "outside the data directory"),
    ] {
        assert_contains(refusal(&site, builder).await, why);
    }
    let (bytes, bad) = (fs::read(&file).unwrap(), old.data(2));
    for at in [0, 8, 10, 30, bytes.len() - 17, bytes.len() - 1] {
        let mut flipped = bytes.clone();
        flipped[at] ^= 1;
        for bytes in [&flipped, &bytes[..at]] {
            fs::write(&bad, bytes).unwrap();
            let why = refusal(&site, counter().restore(&bad)).await;
            assert!(why.starts_with("Builder::restore"), "{why}");
            assert_contains(why, if at == 0 { "is not a backup" } else { "is damaged" });
        }
    }
    assert_contains(
        refusal(&old, counter().restore(&file)).await,
        "a cluster that was not restored",
    );
    let running = old.start(0, counter()).await;
    assert_eq!(read(&running).await, 7);
    assert_contains(refusal(&site, counter().recover(old.data(0))).await, "another process");
    drop(running);
    fs::write(old.data(0).join(WRONG_DATA), "").unwrap();
    assert_contains(refusal(&site, counter().recover(old.data(0))).await, "holds wrong data");
    assert_eq!(read(&site.start(0, counter().restore(&file)).await).await, 5);
}

#[tokio::test]
async fn a_directory_of_node_start_is_recovered_by_its_own_machine() {
    let (old, site) = (Site::new(1), Site::new(1));
    copy_node_start("objects-log", &old.data(0));
    assert_contains(refusal(&site, counter().recover(old.data(0))).await, "builder_of_bytes");
    let builder = |_| Node::builder_of_bytes("objects", Objects::default).recover(old.data(0));
    let nodes = site.start_all(builder).await;
    assert_eq!(Batteries::new(&nodes[0]).counter("visits").get().await.unwrap(), 3);
}

/// Two such nodes could otherwise elect a leader that has nothing.
#[test]
fn a_node_that_restarts_without_the_state_during_the_bootstrap_is_no_initial_member() {
    let directory = tempfile::tempdir().unwrap();
    let mut disk = DirectoryDisk::create(directory.path()).unwrap();
    let mut start =
        || Bootstrapper::open(&mut disk, ("a", ["a".to_owned()].into()), None, 1).unwrap();
    let mut bootstrapper = start();
    bootstrapper.restore(ClusterId(1), LogPosition::ZERO);
    let [_, Step::Bootstrap(identity)] = [(); 2].map(|()| bootstrapper.decide(&[].into())) else {
        panic!("no cluster after two rounds")
    };
    let running =
        [("b".to_owned(), MemberAnswer::Member(identity.cluster, identity.members.clone()))].into();
    assert_eq!(start().decide(&running), Step::Join(identity.cluster));
    assert_eq!(bootstrapper.decide(&running), Step::Bootstrap(identity));
}

#[tokio::test]
async fn tokens_rise_however_often_and_in_whatever_order_sources_are_restored() {
    let sites = [1, 1, 3, 1, 1, 1, 1].map(Site::new);
    let backup = |number: usize| sites[number].directory.path().join("backup");
    let mut tokens = Vec::new();
    for (number, site) in sites.iter().enumerate() {
        let builder = |_| {
            let builder = Node::builder_of_bytes("objects", Objects::default);
            match number {
                0 => builder,
                1 | 2 | 5 => builder.restore(backup(0)),
                3 | 4 => builder.restore(backup(1)),
                _ => builder.recover(sites[1].data(0)),
            }
        };
        let nodes = site.start_all(builder).await;
        let lock = Batteries::new(&nodes[0]).lock(&number.to_string());
        let token = lock.try_acquire(Duration::MAX).await.unwrap().expect("it is free");
        for node in &nodes {
            let holder = Batteries::new(node).lock(&number.to_string()).holder().await;
            assert_eq!(holder, Ok(Some(token)));
        }
        tokens.push((nodes[0].status().unwrap().term.0, token));
        nodes[0].backup(backup(number)).await.unwrap();
        shut_down(&nodes).await;
    }
    assert!(tokens.is_sorted_by(|old, new| old.0 < new.0 && old.1 < new.1), "{tokens:?}");
}
