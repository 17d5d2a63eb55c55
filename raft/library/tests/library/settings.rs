//! What the builder refuses, and what its settings do.

use std::net::TcpListener;
use std::time::Duration;

use library::{Builder, Node};

use crate::cluster::{
    Counter, PEER_OFFSET, Site, assert_contains, counter, leader, wait_until, write,
};

type Setter = fn(Builder<Counter>) -> Builder<Counter>;

#[tokio::test]
async fn a_bad_setting_is_named_and_nothing_is_created() {
    let site = Site::new(3);
    let cases: &[(Setter, &str)] = &[
        (|it| it.address("7001"), "Builder::address: '7001'"),
        (|it| it.address("127.0.0.1:60000"), "a port up to 55535"),
        (|it| it.address("127.0.0.1:9"), "not among the members"),
        (|it| it.members([""; 0]), "Builder::members"),
        (|it| it.members(["127.0.0.1:9", "localhost:9"]), "each member needs its own"),
        (|it| it.members(["0.0.0.0:9"]), "an address that other hosts can reach"),
        (|it| it.data(""), "Builder::data"),
        (|it| it.heartbeat(Duration::ZERO), "Builder::heartbeat"),
        (|it| it.heartbeat(Duration::from_secs(1)), "at most half of raft.election"),
        (|it| it.election(Duration::MAX), "Builder::election"),
        (|it| it.timeout(Duration::from_nanos(1)), "Builder::timeout"),
        (|it| it.verify_every(Duration::MAX), "Builder::verify_every"),
        (|it| it.lease(Duration::from_millis(101)), "Builder::lease"),
        (|it| it.snapshot_after(0), "Builder::snapshot_after"),
        (|it| it.memory(256), "Builder::memory"),
        (|it| it.priority(u64::MAX), "Builder::priority"),
        (|it| it.listen("0.0.0.0"), "Builder::insecure"),
        (|it| it.peer_listen("[::]"), "Builder::insecure"),
        (|it| it.set("storage.segmnet", 1), "storage.segmnet: there is no such key"),
        (|it| it.set("storage.maxmemory", 1), "only by `raft serve`"),
        (|it| it.set("client.password", "hush"), "protected by cluster.secret"),
        (|it| it.set("cluster.secret", ""), "the value is empty"),
        (|it| it.set("cluster.secret", "hush"), "at least 20 characters"),
    ];
    for (setter, expected) in cases {
        let error = setter(site.place(0, counter())).start().await.expect_err(expected);
        assert!(!error.to_string().contains("hush"), "{error}");
        assert_contains(error, expected);
    }
    assert_contains(counter().data(site.data(0)).start().await.unwrap_err(), "Builder::address");
    for name in ["", "../up", " padded", "job.unfinished"] {
        let builder = site.place(0, Node::builder(name, Counter::default));
        assert_contains(builder.start().await.unwrap_err(), "the application's name");
    }
    assert!(!site.data(0).exists());
}

#[tokio::test]
async fn a_taken_port_or_directory_is_reported_before_there_is_a_cluster() {
    let site = Site::new(3);
    let _taken = TcpListener::bind(("127.0.0.1", site.port(0) + PEER_OFFSET)).unwrap();
    assert_contains(site.place(0, counter()).start().await.unwrap_err(), "cannot listen for peers");
    let _waiting = site.start(1, counter()).await;
    let second = site.place(2, counter()).data(site.data(1));
    assert_contains(second.start().await.unwrap_err(), "in use by another process");
}

#[tokio::test]
async fn a_node_listens_elsewhere_and_fits_its_buffers_to_its_memory() {
    let site = Site::new(1);
    let builder = counter().listen(site.address(1)).peer_listen(site.address(2));
    let node = site.start(0, builder.memory(256 << 20)).await;
    assert_eq!(write(&node, 1).await, 1);
    let is_free = |node| TcpListener::bind(site.address(node)).is_ok();
    assert_eq!([0, 1, 2].map(is_free), [true, false, false]);
    assert_eq!(node.status().unwrap().usage.waiting.limit, 16 << 20);
}

#[tokio::test]
#[ignore = "slow"]
async fn the_preferred_node_leads_and_sets_its_lease() {
    let site = Site::new(3);
    let mut nodes = site.start_all(|_| counter()).await;
    let other = (leader(&nodes).await + 1) % 3;
    nodes[other].shutdown().await.unwrap();
    nodes[other] = site.start(other, counter().priority(1).lease(Duration::from_millis(20))).await;
    wait_until("the lease", async || (nodes[0].status()?.membership.lease == 20_000).then_some(()))
        .await;
    assert_eq!(leader(&nodes).await, other);
}

#[tokio::test]
#[cfg(feature = "config")]
async fn a_file_has_the_keys_of_the_program_and_setters_take_precedence() {
    let site = Site::new(1);
    let file = site.directory.path().join("node.toml");
    let members = format!("cluster.members = {:?}", site.members());
    std::fs::write(&file, members + "\nnode.data = '0'\nlog.level = 'off'\nraft.election = '1ms'")
        .unwrap();
    assert_contains(
        counter().config_file(&file).start().await.unwrap_err(),
        "node.toml:4: raft.election",
    );
    let node = counter().election(Duration::from_millis(200)).config_file(&file).start().await;
    assert_eq!(write(&node.unwrap(), 1).await, 1);
    assert!(site.data(0).exists());
}

#[tokio::test]
async fn a_node_reports_its_directory_and_ports() {
    let site = Site::new(1);
    let node = site.start(0, counter()).await;
    assert_eq!(node.data_directory(), site.data(0));
    assert_eq!(node.ports(), [site.port(0), site.port(0) + PEER_OFFSET]);
}
