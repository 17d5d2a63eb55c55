//! A new program never changes what an old one has acknowledged. `behavioral_tests/deploys` crosses
//! many more programs in memory with ways to deploy them.

use std::fs;
use std::path::Path;
use std::sync::{Arc, Mutex};

use library::testing::check_deploy;
use library::{Application, At, Builder, Consistency, Handle, LogTime, MemoryMachine, Node};
use serde::{Deserialize, Serialize};

use crate::cluster::{Site, assert_contains, leader, read, wait_until, with_timeout, write};
use crate::on_disk::vault::{Vault, Versioned, calls, vault};

/// A counter whose replies do not show its total. The fee is a setting of the program.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Account {
    total: u64,
    #[serde(skip)]
    fee: u64,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct Renamed {
    sum: u64,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Shared(#[serde(with = "locked")] Arc<Mutex<u64>>);

mod locked {
    use super::*;

    pub fn serialize<S: serde::Serializer>(it: &Arc<Mutex<u64>>, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_u64(*it.lock().unwrap())
    }

    pub fn deserialize<'de, D: serde::Deserializer<'de>>(
        from: D,
    ) -> Result<Arc<Mutex<u64>>, D::Error> {
        Ok(Arc::new(u64::deserialize(from)?.into()))
    }
}

/// A state machine whose query returns the time that it sees.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Clock;

#[derive(Clone, Serialize, Deserialize)]
enum Command {
    Pay(u64),
}

macro_rules! machine {
    ($type:ty, |$it:ident, $amount:pat_param| $apply:expr, $query:expr $(, $more:item)*) => {
        impl Application for $type {
            type Command = Command;
            type Reply = ();
            type Query = ();
            type Answer = u64;
        }

        impl MemoryMachine for $type {
            fn apply(&mut self, _: At, Command::Pay($amount): Command) {
                let $it = self;
                $apply;
            }

            fn query(&self, (): ()) -> u64 {
                let $it = self;
                $query
            }

            $($more)*
        }
    };
}

machine!(
    Account,
    |it, amount| it.total += amount - it.fee,
    it.total,
    fn on_restored(&mut self, initial: &Account) {
        self.fee = initial.fee;
    }
);
machine!(Renamed, |it, amount| it.sum += amount, it.sum);
machine!(Shared, |it, amount| *it.0.lock().unwrap() += amount, *it.0.lock().unwrap());
machine!(
    Clock,
    |it, _| *it = Clock,
    size_of_val(it) as u64,
    fn query_at(&self, (): (), now: LogTime) -> u64 {
        now.0
    }
);

fn account(fee: u64) -> Builder<Account> {
    Node::builder("account", move || Account { total: 0, fee })
}

fn renamed() -> Builder<Renamed> {
    Node::builder("account", Renamed::default)
}

/// Copies the directory of an idle node, which gives what a kill would leave.
fn copy(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    for file in fs::read_dir(from).unwrap().map(Result::unwrap) {
        if !file.file_name().to_string_lossy().ends_with(".unfinished") {
            fs::copy(file.path(), to.join(file.file_name())).unwrap();
        }
    }
}

/// Starts a single node, and makes it acknowledge a total of 9 after its first snapshot.
async fn paid(site: &Site) -> Handle<Account> {
    let node = site.start_all(|_| account(1)).await.remove(0);
    wait_until("the first snapshot", async || node.status()?.snapshot).await;
    write(&node, Command::Pay(10)).await;
    node
}

#[tokio::test]
async fn after_a_clean_stop_other_logic_continues_from_the_old_state() {
    let site = Site::new(1);
    paid(&site).await.shutdown().await.unwrap();
    assert_eq!(check_deploy(account(5), site.data(0)).unwrap().stored_version, 1);
    assert_eq!(read(&site.start(0, account(5)).await).await, 9);
}

#[tokio::test]
async fn after_a_crash_other_logic_is_refused_and_the_old_program_still_runs() {
    let site = Site::new(1);
    let node = paid(&site).await;
    copy(&site.data(0), &site.data(1));
    node.shutdown().await.unwrap();
    assert_contains(check_deploy(account(5), site.data(1)).unwrap_err(), "(command Pay)");
    let start = async |builder| site.place(0, builder).data(site.data(1)).start().await.unwrap();
    let refused = start(account(5)).await;
    assert_contains(with_timeout(refused.ready()).await.unwrap_err(), "(command Pay)");
    refused.query((), Consistency::Stale).await.unwrap_err();
    refused.shutdown().await.unwrap();
    assert_eq!(read(&start(account(1)).await).await, 9);
}

#[tokio::test]
async fn a_backup_that_would_lose_a_field_is_refused_and_blocks_no_later_restore() {
    let (old, site) = (Site::new(1), Site::new(1));
    let backup = old.directory.path().join("backup");
    paid(&old).await.backup(&backup).await.unwrap();
    let lost = r#"no place for the field "total""#;
    assert_contains(check_deploy(renamed(), &backup).unwrap_err(), lost);
    assert_contains(site.place(0, renamed().restore(&backup)).start().await.unwrap_err(), lost);
    let restored = site.start(0, account(1).restore(&backup)).await;
    assert_eq!(read(&restored).await, 9);
    restored.shutdown().await.unwrap();
    assert_eq!(read(&site.start(0, renamed().accept_differences()).await).await, 0);
}

#[tokio::test]
async fn a_new_host_applies_no_command_from_before_it_joined() {
    let site = Site::new(3);
    let nodes = site.start_all(|_| account(1)).await;
    let leader = leader(&nodes).await;
    wait_until("the first snapshot", async || nodes[leader].status()?.snapshot).await;
    write(&nodes[leader], Command::Pay(10)).await;
    let replaced = (leader + 1) % 3;
    nodes[replaced].shutdown().await.unwrap();
    fs::remove_dir_all(site.data(replaced)).unwrap();
    // This program would panic at the payment, which is below its fee.
    assert_eq!(read(&site.start(replaced, account(11)).await).await, 9);
}

/// Leaves the directory of a single node with a total of 9, whose log would give another total.
async fn vault_with_old_history(site: &Site) {
    let node = site.start_all(|_| vault()).await.remove(0);
    write(&node, 7).await;
    node.shutdown().await.unwrap();
    Vault::add_to_file(&site.data(0).join("machine-0"), 2);
}

#[tokio::test]
async fn recovery_continues_from_the_database_even_if_the_log_is_complete() {
    let (site, new) = (Site::new(1), Site::new(1));
    vault_with_old_history(&site).await;
    assert_eq!(read(&new.start(0, vault().recover(site.data(0))).await).await, 9);
}

#[tokio::test]
async fn a_lost_database_is_rebuilt_from_a_complete_log_only_on_request() {
    let (site, new) = (Site::new(1), Site::new(1));
    vault_with_old_history(&site).await;
    fs::remove_dir_all(site.data(0).join("machine-0")).unwrap();
    let recover = || vault().recover(site.data(0));
    assert_contains(new.place(0, recover()).start().await.unwrap_err(), "database is missing");
    assert_eq!(read(&new.start(0, recover().accept_differences()).await).await, 7);
}

#[tokio::test]
async fn new_members_get_the_database_even_if_the_log_is_complete() {
    let mut site = Site::new(1);
    vault_with_old_history(&site).await;
    site.listed = 3;
    for node in &site.start_all(|_| vault()).await {
        assert_eq!(read(node).await, 9);
    }
}

#[tokio::test]
async fn a_new_witness_needs_no_database() {
    let mut site = Site::new(1);
    vault_with_old_history(&site).await;
    site.listed = 3;
    let nodes = site.start_all(|node| if node == 2 { vault().witness() } else { vault() }).await;
    assert_eq!(read(&nodes[1]).await, 9);
    let has_entries = async || nodes[2].status().filter(|it| it.last.index.0 > 0).map(drop);
    wait_until("entries at the witness", has_entries).await;
    assert_eq!(calls(&site.data(2), "import"), 0);
}

#[tokio::test]
async fn a_state_behind_a_shared_lock_stops_the_node() {
    let site = Site::new(1);
    let node = site.start_all(|_| Node::builder("account", Shared::default)).await.remove(0);
    drop(node.propose(Command::Pay(1)).await);
    assert_contains(with_timeout(node.ended()).await.unwrap_err(), "shared lock");
}

#[tokio::test]
async fn the_time_of_a_query_does_not_go_back_at_a_restart() {
    let (site, mut seen) = (Site::new(1), Vec::new());
    for _ in 0..2 {
        let node = site.start_all(|_| Node::builder("clock", Clock::default)).await.remove(0);
        let time = async || node.query((), Consistency::Linearizable).await.unwrap();
        let first = time().await;
        let later = async || Some(time().await).filter(|now| *now > first + 300_000);
        seen.extend([first, wait_until("a later time", later).await]);
        node.shutdown().await.unwrap();
    }
    assert!(seen.is_sorted(), "{seen:?}");
}

#[cfg(feature = "simulation")]
#[test]
fn a_simulated_cluster_runs_the_version_of_its_program() {
    #[derive(Clone, Default, Serialize, Deserialize)]
    struct Second;

    impl Application for Second {
        type Command = ();
        type Reply = ();
        type Query = ();
        type Answer = ();

        const VERSION: u32 = 2;
    }

    impl MemoryMachine for Second {
        fn apply(&mut self, _: At, (): ()) {
            assert_eq!(Second::version_in_force(), 2);
        }

        fn query(&self, (): ()) {}
    }

    let simulation = library::simulation::in_memory(Second::default, |_| (), |_| ());
    simulation.run(1..2).unwrap_or_else(|failed| panic!("{failed}"));
}

#[tokio::test]
#[ignore = "slow"]
async fn a_machine_on_disk_that_differs_is_repaired_and_its_hook_runs_once() {
    let site = Site::new(3);
    let old = site.start_all(|_| vault()).await;
    old[0].shutdown().await.unwrap();
    let hasty = site.start(0, Node::builder_on_disk::<Versioned<3>>("counter")).await;
    with_timeout(hasty.ready()).await.unwrap();
    assert_eq!(write(&old[1], 7).await, 7);
    assert_eq!(read(&hasty).await, 7);
    hasty.shutdown().await.unwrap();
    let mut new = Vec::new();
    for (number, node) in old.iter().enumerate() {
        node.shutdown().await.unwrap();
        new.push(site.start(number, Node::builder_on_disk::<Versioned<2>>("counter")).await);
        with_timeout(new[number].ready()).await.unwrap();
    }
    wait_until("version 2", async || new[0].version().filter(|version| *version == 2)).await;
    assert_eq!(write(&new[0], 1).await, 80);
    for node in &new {
        assert_eq!(read(node).await, 80);
    }
}
