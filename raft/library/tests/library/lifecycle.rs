//! How nodes bootstrap, join, heal and end, and whose directories they refuse.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use library::batteries::Objects;
use library::{Handle, Node, ProposeError};
use servers::lifecycle::creation::{NewNode, create_cluster};

use crate::cluster::{
    Counter, Site, assert_contains, copy_node_start, counter, read, ready, wait_until,
    with_timeout, write,
};

pub async fn await_voters<A>(node: &Handle<A>, count: usize) {
    let has_them = || node.status().filter(|it| it.membership.voters.len() == count);
    wait_until("the voters", async || has_them()).await;
}

/// Deletes the log of a running node, and waits until it has quarantined the rest.
pub async fn damage(data: &Path) {
    for file in fs::read_dir(data).unwrap().map(|file| file.unwrap().path()) {
        if file.extension().is_some_and(|it| it == "log") {
            fs::remove_file(file).unwrap();
        }
    }
    wait_until("the quarantine", async || data.join("aside-1").exists().then_some(())).await;
}

/// Waits until a node without a cluster gives this reason.
async fn await_reason(address: &str, reason: &str) {
    let said = || admin::Dialer::plain().status(address, Duration::from_secs(5)).err();
    wait_until(reason, async || said().filter(|why| why.to_string().contains(reason))).await;
}

fn contents(data: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let files = fs::read_dir(data).unwrap().map(|file| file.unwrap().path());
    files.map(|file| (file.clone(), fs::read(file).unwrap())).collect()
}

#[tokio::test]
async fn one_task_bootstraps_and_restarts_a_cluster() {
    let site = Site::new(3);
    for round in 1..=2 {
        let nodes = site.start_all(|_| counter()).await;
        assert_eq!(write(&nodes[round], 5).await, 5 * round as u64);
    }
}

#[tokio::test]
async fn followers_become_ready_although_nobody_waits_for_that() {
    let site = Site::new(2);
    let nodes = [site.start(0, counter()).await, site.start(1, counter()).await];
    let are_ready = async || nodes.iter().all(|node| node.why_not_ready().is_none()).then_some(());
    wait_until("both are ready", are_ready).await;
}

#[tokio::test]
async fn calls_without_a_cluster_fail_in_time() {
    let site = Site::new(3);
    let node = site.start(0, counter().timeout(Duration::from_millis(50))).await;
    assert!(matches!(with_timeout(node.propose(1)).await, Err(ProposeError::NotApplied(_))));
    let (ready, ended) = with_timeout(async { tokio::join!(node.ready(), node.shutdown()) }).await;
    assert_contains(ready.unwrap_err(), "shut down");
    ended.unwrap();
    assert_eq!(node.propose(1).await, Err(ProposeError::Stopped));
}

#[tokio::test]
#[ignore = "slow"]
async fn a_node_alone_grows_into_a_cluster_and_then_runs_alone_no_more() {
    let site = Site::new(3);
    let alone = || counter().address(site.address(0)).data(site.data(0)).start();
    let (first, early) = (alone().await.unwrap(), site.start(1, counter()).await);
    write(&first, 7).await;
    assert_contains(
        first.add_member(&site.address(1)).await.unwrap_err(),
        "Builder::members first",
    );
    drop((first, early));
    let nodes = site.start_all(|_| counter()).await;
    await_voters(&nodes[0], 3).await;
    assert_eq!(read(&nodes[2]).await, 7);
    drop(nodes);
    assert_contains(alone().await.unwrap_err(), "belongs to a cluster of several nodes");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_handle_and_its_session_outlive_healing_with_a_new_machine() {
    let (site, made) = (Site::new(3), Arc::new(AtomicUsize::new(0)));
    let builder = |_| {
        let made = Arc::clone(&made);
        Node::builder("counter", move || {
            assert!(made.fetch_add(1, SeqCst) < 4, "no fifth machine");
            Counter::default()
        })
    };
    let nodes = site.start_all(builder).await;
    let mut session = nodes[0].session().await.unwrap();
    assert_eq!(session.propose(1).await, Ok(1));
    damage(&site.data(0)).await;
    assert_eq!(write(&nodes[0], 1).await, 2);
    ready(&nodes).await;
    assert_eq!(session.propose(1).await, Ok(3));
    assert!(site.data(0).join("aside-1/raft-application-counter").exists());

    damage(&site.data(1)).await;
    assert_contains(with_timeout(nodes[1].ended()).await.unwrap_err(), "no fifth machine");
    assert_eq!(nodes[1].propose(1).await, Err(ProposeError::Stopped));
    assert_eq!(read(&site.start(1, counter()).await).await, 3);
}

#[tokio::test]
async fn a_panic_of_the_factory_is_an_error_of_the_start() {
    let site = Site::new(1);
    let builder = Node::builder("counter", || -> Counter { panic!("no machine") });
    assert_contains(with_timeout(site.place(0, builder).start()).await.unwrap_err(), "no machine");
    assert_eq!(write(&site.start(0, counter()).await, 1).await, 1);
}

#[tokio::test]
async fn the_directory_of_another_application_is_left_untouched() {
    let site = Site::new(1);
    let other = site.start(0, Node::builder("other", Counter::default)).await;
    write(&other, 1).await;
    other.shutdown().await.unwrap();
    let store = NewNode { name: "1".to_owned(), directory: site.data(1) };
    create_cluster(&[store], &Default::default()).unwrap();
    copy_node_start("objects-log", &site.data(2));
    for (number, owner) in ["\"other\"", "the key-value store", "migrate_from"].iter().enumerate() {
        let data = site.data(number);
        fs::write(data.join("part.unfinished"), "its owner would remove this").unwrap();
        let before = contents(&data);
        assert_contains(site.place(0, counter()).data(&data).start().await.unwrap_err(), owner);
        if number < 2 {
            let untyped = Node::builder_of_bytes("counter", Objects::default);
            let migrating = site.place(0, untyped.migrate_from(site.members())).data(&data);
            assert_contains(migrating.start().await.unwrap_err(), owner);
        }
        assert!(contents(&data) == before, "{owner}");
    }
}

#[tokio::test]
async fn different_applications_neither_bootstrap_nor_join_one_cluster() {
    let mut site = Site::new(2);
    let other = || Node::builder("other", Counter::default);
    let reason = "it runs the application \"counter\", not the application \"other\"";
    let (first, stranger) = (site.start(0, counter()).await, site.start(1, other()).await);
    await_reason(&site.address(1), reason).await;
    drop(stranger);
    let nodes = [first, site.start(1, counter()).await];
    ready(&nodes).await;
    site.listed = 3;
    let _stranger = site.start(2, other()).await;
    await_reason(&site.address(2), reason).await;
}

#[tokio::test]
#[ignore = "slow"]
#[cfg(all(feature = "tls", feature = "http", feature = "zeromq"))]
async fn groups_with_different_credentials_bootstrap_and_heal_in_one_process() {
    use std::io::Write;

    let authority = tls::testing::CertificateAuthority::default();
    let sites = [3, 3, 3].map(Site::new);
    let mut groups = Vec::new();
    for (group, site) in sites.iter().enumerate() {
        let builder = |node| {
            let own = authority.member(&site.address(node).replace(':', "-"));
            let builder = if node == 0 { counter().http(site.address(4)) } else { counter() };
            match group {
                0 => builder.secret("the secret of the first group"),
                1 => builder.secret("the secret of the second group").zeromq(),
                _ => builder.certificates(&own, &own, authority.file()),
            }
        };
        groups.push(site.start_all(builder).await);
    }
    for (site, nodes) in sites.iter().zip(&groups) {
        write(&nodes[1], 4).await;
        damage(&site.data(0)).await;
        ready(nodes).await;
        assert_eq!(read(&nodes[0]).await, 4);
        assert_contains(admin::Dialer::plain().ask(&site.address(0)).unwrap_err(), "DENIED");
        let mut probe = std::net::TcpStream::connect(site.address(4)).unwrap();
        probe.write_all(b"GET /livez HTTP/1.0\r\n\r\n").unwrap();
        assert_contains(std::io::read_to_string(probe).unwrap(), " 200 ");
    }
}
