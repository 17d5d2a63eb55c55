//! Membership changes, metrics, and the administrative port.

use std::io::{BufReader, Write};
use std::net::TcpStream;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use admin::Reply;
use admin::protocol::resp;
use library::Handle;

use crate::cluster::{
    Counter, Site, assert_contains, counter, leader, read, wait_until, with_timeout, write,
};

async fn voters(node: &Handle<Counter>) -> Vec<String> {
    read(node).await;
    node.members().into_iter().filter(|it| it.is_voter).map(|it| it.address).collect()
}

async fn newcomer(site: &mut Site) -> Handle<Counter> {
    site.listed += 1;
    let node = site.start(site.listed - 1, counter().wait_to_be_added()).await;
    wait_until("its start", async || node.status()).await;
    node
}

#[tokio::test]
#[ignore = "slow"]
async fn a_follower_adds_promotes_and_removes_members() {
    let mut site = Site::new(3);
    let nodes = site.start_all(|_| counter()).await;
    let (follower, first) = (&nodes[(leader(&nodes).await + 1) % 3], site.members());
    write(follower, 7).await;
    let learner = newcomer(&mut site).await;
    for _ in 0..2 {
        follower.add_learner(&site.address(3)).await.unwrap();
    }
    assert_eq!((read(&learner).await, voters(follower).await), (7, first));
    let voter = newcomer(&mut site).await;
    let all = site.members();
    tokio::try_join!(learner.promote(&all[3]), follower.add_member(&all[4])).unwrap();
    assert_eq!(voters(&voter).await, site.members());

    voter.transfer_leadership(Some(&site.address(0))).await.unwrap();
    read(&voter).await;
    assert!(voter.members()[0].is_leader);
    nodes[0].remove_member(&site.address(0)).await.unwrap();
    assert_eq!(voters(&voter).await, site.members()[1..]);
    assert_eq!(write(&voter, 1).await, 8);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_standby_takes_over() {
    let site = Site::new(2);
    let nodes =
        site.start_all(|node| if node == 1 { counter().standby() } else { counter() }).await;
    let standbys = || Vec::from_iter(nodes[1].members().into_iter().map(|it| it.is_standby));
    write(&nodes[0], 7).await;
    wait_until("the standby", async || (standbys() == [false, true]).then_some(())).await;
    nodes[1].take_over().await.unwrap();
    assert_eq!((read(&nodes[1]).await, standbys()), (7, vec![true, false]));
    for _ in 0..2 {
        nodes[1].make_site_vote(&site.address(0)).await.unwrap();
        assert_eq!(read(&nodes[1]).await, 7);
        wait_until("the first roles", async || (standbys() == [false, true]).then_some(())).await;
    }
}

#[tokio::test]
async fn impossible_admin_requests_name_their_cause() {
    let (site, elsewhere) = (Site::new(1), Site::new(1));
    let node = site.start_all(|_| counter()).await.remove(0);
    let _stranger = elsewhere.start_all(|_| counter()).await;
    assert_contains(
        node.add_member(&elsewhere.address(0)).await.unwrap_err(),
        "belongs to cluster",
    );
    assert_contains(node.promote("nobody").await.unwrap_err(), "no member called nobody");
    assert_contains(node.remove_member(&site.address(0)).await.unwrap_err(), "needs a voter");
    assert_contains(node.transfer_leadership(None).await.unwrap_err(), "only this node votes");
    node.shutdown().await.unwrap();
    assert_contains(node.raise_level().await.unwrap_err(), "has stopped");
    assert_eq!(node.members(), []);
}

#[tokio::test]
#[ignore = "slow"]
async fn without_a_majority_admin_requests_and_backups_give_up() {
    let site = Site::new(2);
    let nodes = site.start_all(|_| counter()).await;
    nodes[1].shutdown().await.unwrap();
    wait_until("no leader", async || nodes[0].status().filter(|it| it.leader.is_none())).await;
    let (file, lost) = (site.directory.path().join("backup"), site.address(1));
    let (removed, saved, _) = tokio::join!(
        with_timeout(nodes[0].remove_member(&lost)),
        nodes[0].backup(&file),
        nodes[0].propose(1)
    );
    assert_contains(removed.unwrap_err(), "no leader");
    assert_contains(saved.unwrap_err(), "no leader");
    assert!(!file.exists());
    assert_contains(nodes[0].metrics().await.unwrap(), "\netcd_server_proposals_failed_total 1\n");
}

#[test]
fn administration_needs_no_tokio() {
    let site = Site::new(1);
    let mut work = pin!(async {
        let node = site.place(0, counter()).start().await?;
        node.ready().await?;
        node.raise_level().await?;
        node.backup(site.directory.path().join("backup")).await?;
        node.metrics().await
    });
    let metrics = loop {
        match work.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(metrics) => break metrics.unwrap(),
            Poll::Pending => std::thread::sleep(Duration::from_millis(1)),
        }
    };
    assert_contains(&metrics, "\netcd_server_is_leader 1\n");
    assert_contains(&metrics, "\nraft_stage_duration_seconds_count{stage=\"sync\"} ");
    assert_contains(&metrics, "\nraft_application_version{application=\"counter\"} 1\n");
    assert!(!metrics.contains("key"), "{metrics}");
}

struct Connection(BufReader<TcpStream>);

impl Connection {
    fn open(site: &Site) -> Connection {
        let stream = TcpStream::connect(site.address(0)).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        Connection(BufReader::new(stream))
    }

    /// Sends bytes, and describes the next reply.
    fn send(&mut self, bytes: &[u8]) -> String {
        self.0.get_mut().write_all(bytes).unwrap();
        match resp::read(&mut self.0) {
            Ok(Reply::Status(text) | Reply::Error(text)) => text,
            other => format!("{other:?}"),
        }
    }
}

const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";

#[tokio::test]
async fn the_port_takes_only_short_administrative_commands() {
    let site = Site::new(1);
    let _nodes = site.start_all(|_| counter()).await;
    let mut connection = Connection::open(&site);
    for cut in 1..PING.len() {
        assert_eq!(connection.send(&[PING, &PING[..cut]].concat()), "PONG");
        assert_eq!(connection.send(&PING[cut..]), "PONG");
    }
    assert_contains(connection.send(&resp::request(&["GET", "a"])), "the application \"counter\"");
    for (bytes, error) in [
        (&resp::request(&["RAFT.LOG", &"1".repeat(17_000)])[..], "too big request"),
        (b"*1\r\n:1\r\n", "expected an array of strings"),
        (b"POST / HTTP/1.1\r\n", "administrative commands"),
    ] {
        let mut connection = Connection::open(&site);
        assert_contains(connection.send(&[bytes, PING].concat()), error);
        assert_contains(connection.send(b""), "Err(");
    }
}

#[tokio::test]
async fn the_port_limits_its_connections_and_silent_ones_keep_nobody_out() {
    let site = Site::new(1);
    let _nodes = site.start_all(|_| counter()).await;
    let mut connections = Vec::from_iter((0..128).map(|_| Connection::open(&site)));
    for silent in &mut connections {
        let mut speaking = Connection::open(&site);
        assert_eq!(speaking.send(PING), "PONG");
        assert_contains(std::mem::replace(silent, speaking).send(b""), "closed the connection");
    }
    assert_contains(Connection::open(&site).send(b""), "max number of clients");
    assert_eq!(connections[0].send(PING), "PONG");
}
