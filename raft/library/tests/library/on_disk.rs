//! State machines on disk. Power failures are left to the simulator.

pub mod vault;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use library::{Application, Builder, Consistency, DiskMachine, Handle};

use self::vault::{FILE, Vault, calls, fault, vault};
use crate::cluster::{
    Site, assert_contains, counter, leader, read, ready, wait_until, with_timeout, write,
};

fn names(data: &Path, prefix: &str) -> Vec<String> {
    let all =
        fs::read_dir(data).unwrap().map(|file| file.unwrap().file_name().into_string().unwrap());
    let mut names = Vec::from_iter(all.filter(|name| name.starts_with(prefix)));
    names.sort();
    names
}

fn database(site: &Site, node: usize) -> PathBuf {
    site.data(node).join("machine-0").join(FILE)
}

async fn alone(site: &Site) -> Handle<Vault> {
    site.start_all(|_| vault()).await.remove(0)
}

/// Adds 5 to a single node's total, takes a checkpoint, adds 2, and stops. Returns the database.
async fn run_once(site: &Site) -> Vec<u8> {
    let node = alone(site).await;
    write(&node, 5).await;
    node.snapshot().await.unwrap();
    write(&node, 2).await;
    node.shutdown().await.unwrap();
    fs::read(database(site, 0)).unwrap()
}

async fn refusal<A: Application>(site: &Site, node: usize, builder: Builder<A>) -> String {
    let run = async { site.place(node, builder).start().await?.ended().await };
    with_timeout(run).await.unwrap_err().to_string()
}

async fn add_concurrently(node: &Handle<Vault>, count: usize) {
    let writes = std::iter::repeat_n(node.clone(), count)
        .map(|node| async move { node.propose(1).await.unwrap() });
    tokio::task::JoinSet::from_iter(writes).join_all().await;
}

async fn warns(node: &Handle<Vault>, text: &str) {
    wait_until(text, async || {
        node.status()?.troubles.iter().any(|it| it.text.contains(text)).then_some(())
    })
    .await;
}

/// Returns the nodes 0 and 1, with a total of 7. The stopped node 2 needs an export, since a
/// restarted node keeps no entries before its checkpoint.
async fn leave_behind(site: &Site) -> Vec<Handle<Vault>> {
    let mut nodes = site.start_all(|_| vault()).await;
    nodes.pop().unwrap().shutdown().await.unwrap();
    write(&nodes[0], 7).await;
    for node in &nodes {
        read(node).await;
        node.snapshot().await.unwrap();
    }
    for node in nodes {
        node.shutdown().await.unwrap();
    }
    let nodes = vec![site.start(0, vault()).await, site.start(1, vault()).await];
    ready(&nodes).await;
    nodes
}

#[tokio::test]
async fn a_restart_applies_nothing_again_and_keeps_the_replies_of_sessions() {
    let site = Site::new(1);
    let (node, data) = (alone(&site).await, site.data(0));
    let mut session = node.session().await.unwrap();
    for _ in 0..4 {
        session.propose(1).await.unwrap();
        node.snapshot().await.unwrap();
    }
    session.propose(1).await.unwrap();
    node.shutdown().await.unwrap();
    let notes = Vault::open(&data.join("machine-0")).unwrap().notes;
    assert!(notes.len() <= 4, "those before the older checkpoint are gone");
    fs::write(data.join(names(&data, "snapshot-").pop().unwrap()), "damaged").unwrap();

    let node = alone(&site).await;
    let mut session = node.resume_session(session.id(), 0);
    for total in 1..=6 {
        assert_eq!(session.propose(1).await.unwrap(), total);
    }
    assert_eq!(["apply", "export", "import"].map(|method| calls(&data, method)), [6, 0, 0]);
}

#[tokio::test]
async fn concurrent_commands_share_commits() {
    let site = Site::new(1);
    let node = alone(&site).await;
    add_concurrently(&node, 400).await;
    assert!(calls(&site.data(0), "commit") < 400);
}

#[tokio::test]
async fn a_wrong_database_is_refused_and_nothing_is_erased() {
    let (site, foreign) = (Site::new(1), run_once(&Site::new(1)).await);
    let (older, right) = (run_once(&site).await, run_once(&site).await);
    let (file, data) = (database(&site, 0), site.data(0));
    fs::create_dir(data.join("machine-7")).unwrap();
    for (bytes, why) in
        [(foreign, "another cluster"), (older, "an older copy"), (vec![1], "corrupt")]
    {
        fs::write(&file, &bytes).unwrap();
        assert_contains(refusal(&site, 0, vault()).await, why);
        assert_eq!(fs::read(&file).unwrap(), bytes);
    }
    fs::remove_file(&file).unwrap();
    assert_contains(refusal(&site, 0, vault()).await, "database is missing");
    assert_eq!(names(&data, "machine-"), ["machine-0", "machine-7"]);

    fs::write(&file, right).unwrap();
    assert_eq!(read(&alone(&site).await).await, 14);
    assert_eq!(names(&data, "machine-"), ["machine-0"]);
}

#[tokio::test]
async fn each_kind_of_machine_refuses_the_directory_of_the_other() {
    let (on_disk, in_memory) = (Site::new(1), Site::new(1));
    alone(&on_disk).await.shutdown().await.unwrap();
    assert_contains(refusal(&on_disk, 0, counter()).await, "not of one on disk");
    for has_snapshot in [false, true] {
        let node = in_memory.start_all(|_| counter()).await.remove(0);
        if has_snapshot {
            node.snapshot().await.unwrap();
        }
        node.shutdown().await.unwrap();
        assert_contains(refusal(&in_memory, 0, vault()).await, "not of one in memory");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn an_error_or_a_panic_ends_the_node_and_no_command_applies_twice() {
    for method in ["open", "notes", "apply", "query", "commit", "sync", "view"] {
        // A panic in the view for a digest only warns.
        for how in ["error", "panic"].into_iter().take(if method == "view" { 1 } else { 2 }) {
            let site = Site::new(1);
            run_once(&site).await;
            let switch = fault(&site.data(0), method);
            fs::write(&switch, how).unwrap();
            let run = async {
                let node = site.place(0, vault()).start().await?;
                node.ready().await?;
                let reply = node.propose(1).await;
                assert!(method != "apply" || reply.is_err());
                let _ = (node.query((), Consistency::Linearizable).await, node.snapshot().await);
                node.ended().await
            };
            assert_contains(with_timeout(run).await.unwrap_err(), &format!("{method} is broken"));
            fs::remove_file(switch).unwrap();
            assert!(matches!(read(&alone(&site).await).await, 7 | 8), "{how} in {method}");
        }
    }
}

#[tokio::test]
async fn a_backup_is_an_export_and_a_failed_one_leaves_the_node_running() {
    let (site, new) = (Site::new(1), Site::new(1));
    run_once(&site).await;
    let (node, backup) = (alone(&site).await, site.directory.path().join("backup"));
    fs::write(fault(&site.data(0), "export"), "error").unwrap();
    assert_contains(node.backup(&backup).await.unwrap_err(), "export is broken");
    fs::remove_file(fault(&site.data(0), "export")).unwrap();
    node.backup(&backup).await.unwrap();

    for total in [8, 9] {
        let node = new.start(0, vault().restore(&backup)).await;
        assert_eq!(write(&node, 1).await, total);
        node.shutdown().await.unwrap();
    }
    assert_eq!(calls(&new.data(0), "import"), 1);
    let checkpoint = new.data(0).join(names(&new.data(0), "snapshot-").remove(0));
    assert!(fs::metadata(&checkpoint).unwrap().len() < 10_000);
}

#[tokio::test]
async fn recovery_applies_the_rest_of_the_log_to_a_copy() {
    let (site, new) = (Site::new(1), Site::new(1));
    let behind = run_once(&site).await;
    let node = alone(&site).await;
    write(&node, 10).await;
    node.shutdown().await.unwrap();
    fs::write(database(&site, 0), &behind).unwrap(); // as after a power failure

    assert_eq!(read(&new.start(0, vault().recover(site.data(0))).await).await, 17);
    assert_eq!(fs::read(database(&site, 0)).unwrap(), behind);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_follower_switches_to_an_import_and_all_other_copies_go() {
    let site = Site::new(3);
    let (_nodes, data) = (leave_behind(&site).await, site.data(2));
    fs::write(fault(&data, "import"), "error").unwrap();
    assert_contains(refusal(&site, 2, vault()).await, "import is broken");
    assert_eq!(names(&data, "machine-"), ["machine-0"]);
    fs::remove_file(fault(&data, "import")).unwrap();

    let node = site.start(2, vault()).await;
    assert_eq!(read(&node).await, 7);
    assert_eq!(node.read_barrier().await.unwrap().directory(), Some(&*data.join("machine-1")));
    let copies =
        |node| ["machine-", "export-", "received-"].map(|it| names(&site.data(node), it).len());
    wait_until("one copy each", async || ([0, 1, 2].map(copies) == [[1, 0, 0]; 3]).then_some(()))
        .await;
    node.shutdown().await.unwrap();
    // After an election, the new leader may have sent its export too.
    let imports = calls(&data, "import");
    assert_eq!(read(&site.start(2, vault()).await).await, 7);
    assert_eq!(calls(&data, "import"), imports, "a restart imports nothing");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_follower_that_was_down_for_some_checkpoints_needs_no_export() {
    let site = Site::new(3);
    let builder = || vault().snapshot_after(64 << 10).election(Duration::from_secs(2));
    let nodes = site.start_all(|_| builder()).await;
    let leader = leader(&nodes).await;
    let away = (leader + 1) % 3;
    nodes[away].shutdown().await.unwrap();
    for _ in 0..3 {
        add_concurrently(&nodes[leader], 400).await;
        nodes[leader].snapshot().await.unwrap();
    }
    assert_eq!(read(&site.start(away, builder()).await).await, 1_200);
    assert_eq!(calls(&site.data(away), "import"), 0);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_follower_refuses_the_export_of_a_swapped_database() {
    let site = Site::new(3);
    let _nodes = leave_behind(&site).await;
    for node in 0..2 {
        fs::copy(database(&site, 2), database(&site, node).with_file_name("swapped")).unwrap();
    }
    assert_contains(refusal(&site, 2, vault()).await, "does not show the snapshot's last entry");
    assert_eq!(names(&site.data(2), "machine-"), ["machine-0"]);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_node_with_the_database_of_another_heals() {
    let site = Site::new(3);
    let _nodes = leave_behind(&site).await;
    fs::copy(database(&site, 0), database(&site, 2)).unwrap();
    assert_eq!(read(&site.start(2, vault()).await).await, 7);
    assert!(site.data(2).join("aside-1/machine-0").join(FILE).exists());
}

#[tokio::test]
#[ignore = "slow"]
async fn a_running_node_notices_that_its_database_is_gone() {
    let site = Site::new(1);
    let node = alone(&site).await;
    fs::remove_dir_all(site.data(0).join("machine-0")).unwrap();
    warns(&node, "damaged").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_failed_digest_warns_and_a_corrupt_database_is_not_exported() {
    for (how, warning) in [("error", "digest is broken"), ("corrupt", "damaged")] {
        let site = Site::new(1);
        fs::write(fault(&site.data(0), "digest"), how).unwrap();
        let node = site.start(0, vault()).await;
        warns(&node, warning).await;
        assert_eq!(write(&node, 1).await, 1);
        assert_eq!(node.backup(site.directory.path().join("backup")).await.is_ok(), how == "error");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_node_whose_digest_finds_corruption_heals() {
    let site = Site::new(3);
    let (_nodes, data) = (leave_behind(&site).await, site.data(2));
    fs::write(fault(&data, "digest"), "corrupt").unwrap();
    let node = site.start(2, vault()).await;
    wait_until("a quarantine", async || data.join("aside-1").exists().then_some(())).await;
    fs::remove_file(fault(&data, "digest")).unwrap();
    assert_eq!(read(&node).await, 7);
}
