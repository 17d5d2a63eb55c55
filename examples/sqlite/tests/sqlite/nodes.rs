//! Real nodes in this process.

use std::fs;
use std::net::TcpListener;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use raft::{Handle, Node};
use replicated_sqlite::{Database, Error, Sqlite, Statement, long_query};
use tempfile::TempDir;

struct Cluster {
    nodes: Vec<Handle<Sqlite>>,
    members: Vec<String>,
    directory: TempDir,
}

fn free_address() -> String {
    static NEXT: AtomicU16 = AtomicU16::new(10_000);
    let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
    loop {
        let port = NEXT.fetch_add(1, Ordering::Relaxed) + (std::process::id() % 9000) as u16;
        if is_free(port) && is_free(port + 10_000) {
            return format!("127.0.0.1:{port}");
        }
    }
}

async fn in_time<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(60), future).await.expect("no hang")
}

impl Cluster {
    /// Starts nodes whose table `t` holds this value.
    async fn holding(value: &str, nodes: usize) -> Cluster {
        let _ = env_logger::builder().is_test(true).try_init();
        let members = (0..nodes).map(|_| free_address()).collect();
        let mut cluster =
            Cluster { nodes: Vec::new(), members, directory: TempDir::new().unwrap() };
        for node in 0..nodes {
            cluster.nodes.push(cluster.start(node).await.unwrap());
        }
        for node in &cluster.nodes {
            in_time(node.ready()).await.unwrap();
        }
        cluster.database().execute("CREATE TABLE t AS SELECT ? a", [value.into()]).await.unwrap();
        cluster
    }

    async fn start(&self, node: usize) -> Result<Handle<Sqlite>, raft::Error> {
        let data = self.directory.path().join(node.to_string());
        let builder = Node::builder_on_disk::<Sqlite>("sqlite").timeout(Duration::from_secs(10));
        builder.data(data).address(&self.members[node]).members(&self.members).start().await
    }

    fn database(&self) -> Database {
        Database::new(self.nodes[0].clone())
    }

    async fn file(&self) -> PathBuf {
        self.nodes[0].read_barrier().await.unwrap().directory().unwrap().join("db.sqlite")
    }

    /// Stops the first node when its log no longer suffices to rebuild it, and returns its file.
    async fn stop(&self) -> PathBuf {
        let file = self.file().await;
        self.nodes[0].snapshot().await.unwrap();
        self.nodes[0].shutdown().await.unwrap();
        file
    }

    async fn assert_heals_to(&self, value: &str) {
        let node = self.start(0).await.unwrap();
        in_time(node.ready()).await.unwrap();
        let rows = long_query(&node, Statement::new("SELECT a FROM t", [])).await.unwrap();
        assert_eq!(rows, [[value.into()]]);
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_deleted_database_is_fetched_from_the_other_nodes() {
    let cluster = Cluster::holding("ours", 3).await;
    fs::remove_file(cluster.stop().await).unwrap();
    cluster.assert_heals_to("ours").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_swapped_database_is_not_served() {
    let (cluster, other) = tokio::join!(Cluster::holding("ours", 3), Cluster::holding("theirs", 1));
    fs::copy(other.stop().await, cluster.stop().await).unwrap();
    cluster.assert_heals_to("ours").await;
}

#[tokio::test]
async fn a_node_stops_when_its_database_is_deleted() {
    let cluster = Cluster::holding("ours", 1).await;
    fs::remove_file(cluster.file().await).unwrap();
    let result = in_time(cluster.database().execute("DELETE FROM t", [])).await;
    assert!(matches!(result, Err(Error::Raft(_))), "{result:?}");
    let error = in_time(cluster.nodes[0].ended()).await.unwrap_err();
    assert!(error.to_string().contains("db.sqlite was deleted"), "{error}");
}

#[tokio::test]
#[ignore = "slow"]
async fn an_endless_query_neither_stops_writes_nor_fills_the_disk() {
    let cluster = Cluster::holding("ours", 1).await;
    let endless = "WITH n(i) AS (SELECT 1 FROM t UNION ALL SELECT i FROM n) SELECT max(i) FROM n";
    let (database, wal) = (cluster.database(), cluster.file().await.with_extension("sqlite-wal"));
    let mut writes = pin!(async {
        let mut largest_wal = 0;
        for size in 1_000_000..1_000_200 {
            database.execute("UPDATE t SET a = zeroblob(?)", [size.into()]).await.unwrap();
            largest_wal = largest_wal.max(fs::metadata(&wal).unwrap().len());
        }
        largest_wal
    });
    tokio::select! {
        result = long_query(&cluster.nodes[0], Statement::new(endless, [])) => {
            assert_eq!(result.unwrap_err().to_string(), "interrupted to limit the WAL");
        }
        _ = &mut writes => panic!("the query still runs"),
    }
    assert_eq!(
        database.query("SELECT length(a) > 1000020 FROM t", []).await.unwrap(),
        [[1.into()]]
    );
    // 200 MB are written. The limit is 64 MiB, and a checkpoint may miss its first chances.
    let largest_wal = writes.await;
    assert!(largest_wal < 100 << 20, "the WAL has grown to {largest_wal} bytes");
}
