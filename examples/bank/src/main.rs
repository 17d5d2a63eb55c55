//! Fills three SQLite nodes with data, and runs transfers between accounts while nodes are killed,
//! lose their disk and are upgraded. Panics if money or a transfer is lost or duplicated.

mod application;
mod cluster;
mod node;

use std::error::Error;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::time::{Duration, Instant};
use std::{fs, thread};

use application::Command;
use cluster::{Cluster, MEMORY_KIB, NODES};
use node::{DOCUMENT_BYTES, Request};
use raft::DiskMachine;
use replicated_sqlite::{Rows, Sqlite, Statement};
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

const CLIENTS: usize = 6;
/// Between the requests of a client.
const PAUSE: Duration = Duration::from_millis(20);
const ACCOUNTS: i64 = 100;
const DEPOSIT: i64 = 1000;
/// With less data, the log may still be complete, so that an emptied node needs no snapshot.
const MIN_MIB: u64 = 128;

fn main() -> Result<(), Box<dyn Error>> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    match &Vec::from_iter(arguments.iter().map(String::as_str))[..] {
        ["v1", data, address, members @ ..] => node::serve::<1>(data.as_ref(), address, members)?,
        ["v2", data, address, members @ ..] => node::serve::<2>(data.as_ref(), address, members)?,
        [] => run(MIN_MIB),
        [size] if let Ok(mib @ MIN_MIB..) = size.parse() => run(mib),
        _ => return Err(format!("usage: bank [MIB], with at least {MIN_MIB} MiB of data").into()),
    }
    Ok(())
}

fn run(mib: u64) {
    let test = &Test {
        cluster: Cluster::new(Duration::from_secs(60.max(mib / 2))),
        bytes: mib << 20,
        next_id: AtomicI64::new(0),
        is_upgraded: AtomicBool::new(false),
        acknowledged: Mutex::default(),
    };
    test.fill();
    thread::scope(|scope| {
        let faults = scope.spawn(|| {
            test.kill_nodes();
            test.lose_disk();
            test.upgrade();
        });
        let is_done = || faults.is_finished();
        thread::scope(|scope| {
            for _ in 0..CLIENTS {
                scope.spawn(|| test.transfer_until(is_done));
            }
            test.audit_until(is_done);
        });
    });
    test.restart();
    test.verify();
}

struct Test {
    cluster: Cluster,
    bytes: u64,
    next_id: AtomicI64,
    is_upgraded: AtomicBool,
    acknowledged: Mutex<Vec<i64>>,
}

impl Test {
    fn fill(&self) {
        let (cluster, start) = (&self.cluster, Instant::now());
        NODES.into_iter().for_each(|node| cluster.start(node, 1));
        let schema = [
            "CREATE TABLE documents (id INTEGER PRIMARY KEY, content BLOB)",
            // Without a unique key, so that a transfer that is applied twice shows.
            "CREATE TABLE transfers (id, payer, payee, amount)",
            "CREATE TABLE accounts (id INTEGER PRIMARY KEY, balance CHECK (balance >= 0))",
            &format!(
                "WITH ids(id) AS (SELECT 0 UNION ALL SELECT id + 1 FROM ids LIMIT {ACCOUNTS})
                 INSERT INTO accounts SELECT id, {DEPOSIT} FROM ids"
            ),
        ];
        let session = cluster.call_any(0, &Request::OpenSession);
        for (last, sql) in (0..).zip(schema) {
            self.propose(session, last, Command::Sql(Statement::new(sql, []))).unwrap();
        }
        thread::scope(|scope| {
            for client in 0..CLIENTS {
                let ids = (0..self.bytes / DOCUMENT_BYTES).skip(client).step_by(CLIENTS);
                let store = move |id| cluster.call_any(client, &Request::StoreDocument(id));
                scope.spawn(move || ids.for_each(store));
            }
        });
        println!("stored {} MiB in {:.1?}", self.bytes >> 20, start.elapsed());
    }

    fn propose(&self, session: u64, last: u64, command: Command) -> Result<(), String> {
        self.cluster.call_any(last as usize, &Request::Propose { session, last, command })
    }

    fn transfer_until(&self, is_done: impl Fn() -> bool) {
        let session = self.cluster.call_any(0, &Request::OpenSession);
        for last in (0..).take_while(|_| !is_done()) {
            let id = self.next_id.fetch_add(1, Relaxed);
            let [from, to, amount, ..] = xxh3_64(&id.to_le_bytes()).to_le_bytes().map(i64::from);
            let (from, to) = (from % ACCOUNTS, to % ACCOUNTS);
            let command = if id % 2 == 0 && self.is_upgraded.load(Relaxed) {
                Command::Split { id, from, to }
            } else {
                Command::Transfer { id, from, to, amount }
            };
            match self.propose(session, last, command) {
                Ok(()) => self.acknowledged.lock().unwrap().push(id),
                Err(why) => assert_eq!(why, "CHECK constraint failed: balance >= 0"),
            }
            thread::sleep(PAUSE);
        }
    }

    fn audit_until(&self, is_done: impl Fn() -> bool) {
        let (sum, mut audits) = (Request::Query("SELECT sum(balance) FROM accounts".into()), 0);
        while !is_done() {
            assert_eq!(
                self.cluster.call_any::<Rows>(audits, &sum),
                [[(ACCOUNTS * DEPOSIT).into()]]
            );
            audits += 1;
            thread::sleep(PAUSE);
        }
        println!("the total was unchanged in all {audits} audits");
    }

    fn await_transfers(&self) {
        let count = || self.acknowledged.lock().unwrap().len();
        let goal = count() + 100;
        self.cluster.retry(|| if count() < goal { Err("no transfers".into()) } else { Ok(()) });
    }

    fn kill_nodes(&self) {
        for (who, offsets) in [("the leader", 0..1), ("a follower", 1..2), ("all nodes", 0..3)] {
            self.await_transfers();
            let leader = self.cluster.leader();
            let victims = offsets.map(|offset| (leader + offset) % NODES.len());
            victims.clone().for_each(|node| self.cluster.kill(node));
            if victims.len() == 1 {
                self.await_transfers();
            }
            victims.for_each(|node| self.cluster.start(node, 1));
            NODES.into_iter().for_each(|node| drop(self.cluster.state(node)));
            println!("killed and restarted {who}");
        }
    }

    fn lose_disk(&self) {
        let node = self.cluster.leader();
        self.cluster.kill(node);
        fs::remove_dir_all(self.cluster.data(node)).unwrap();
        let start = Instant::now();
        self.cluster.start(node, 1);
        assert!(self.cluster.state(node).imports > 0, "the node was not filled by a snapshot");
        println!("the leader lost its disk, and voted again after {:.1?}", start.elapsed());
    }

    fn upgrade(&self) {
        let session = self.cluster.call_any(0, &Request::OpenSession);
        let command = Command::Split { id: -1, from: 0, to: 1 };
        let split = Request::Propose { session, last: 0, command };
        for node in NODES {
            self.cluster.stop(node);
            self.await_transfers();
            if node > 0 {
                let refusal = self.cluster.call::<Result<(), String>>(0, &split).unwrap_err();
                assert!(refusal.to_string().contains("version 2"), "{refusal}");
                println!("the new command, with {node} of 3 nodes upgraded: {refusal}");
            }
            self.cluster.start(node, 2);
            self.cluster.state(node);
        }
        self.is_upgraded.store(true, Relaxed);
        self.await_transfers();
        println!("the new command works with all nodes upgraded");
    }

    fn restart(&self) {
        let node = self.cluster.leader();
        self.cluster.stop(node);
        let start = Instant::now();
        self.cluster.start(node, 2);
        assert_eq!(self.cluster.state(node).imports, 0);
        println!(
            "a clean restart restored nothing, and served a read after {:.2?}",
            start.elapsed()
        );
    }

    fn verify(&self) {
        let mut acknowledged = self.acknowledged.lock().unwrap();
        acknowledged.sort_unstable();
        let unbalanced = format!(
            "SELECT id FROM accounts a WHERE balance != {DEPOSIT} +
             (SELECT sum(amount * ((payee = a.id) - (payer = a.id))) FROM transfers)"
        );
        for node in NODES {
            let numbers = |sql| self.cluster.numbers(node, sql);
            let ids = numbers("SELECT id FROM transfers ORDER BY id");
            assert!(ids == *acknowledged, "{} transfers, of {}", ids.len(), acknowledged.len());
            assert_eq!(numbers(&unbalanced), [0_i64; 0]);
            assert_eq!(numbers("SELECT sum(length(content)) FROM documents"), [self.bytes as i64]);
        }
        println!(
            "each node has the {} acknowledged transfers once, and no other",
            acknowledged.len()
        );

        let machines = NODES.map(|node| self.cluster.state(node).machine);
        let ratios = self.sizes_at_rest().map(|size| size as f64 / self.bytes as f64);
        println!("the data directories at rest take {ratios:.2?} times the data");
        NODES.into_iter().for_each(|node| self.cluster.stop(node));
        let peak = self.cluster.peak_kib.load(Relaxed);
        println!("peak resident memory: {} MiB, limited to {}", peak >> 10, MEMORY_KIB >> 10);

        let digests = machines.map(|directory| {
            let (mut machine, mut hash) = (Sqlite::open(&directory).unwrap(), Xxh3::new());
            Sqlite::digest(machine.view().unwrap(), &mut hash).unwrap();
            hash.digest()
        });
        assert_eq!(digests, [digests[0]; 3]);
        println!("all three databases have the same rows");
    }

    /// Nodes free the space of old files gradually.
    fn sizes_at_rest(&self) -> [u64; 3] {
        let measure = || NODES.map(|node| disk_usage(&self.cluster.data(node)));
        self.cluster.retry(|| {
            let sizes = measure();
            thread::sleep(Duration::from_secs(1));
            if sizes == measure() { Ok(sizes) } else { Err("the directories change".into()) }
        })
    }
}

fn disk_usage(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.map(|entry| disk_usage(&entry.unwrap().path())).sum(),
        Err(_) => fs::metadata(path).map_or(0, |file| file.blocks() * 512),
    }
}
