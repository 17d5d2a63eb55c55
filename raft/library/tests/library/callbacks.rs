//! Every call into a typed machine may block on the current runtime.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Mutex;
use std::time::{Duration, SystemTime};

use library::{Application, At, Builder, DiskMachine, LogTime, MemoryMachine, Node, Note, SyncJob};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::cluster::{Site, read, shut_down, wait_until, write};
use crate::on_disk::vault::Vault;

/// The calls that have returned.
static CALLS: Mutex<BTreeSet<&str>> = Mutex::new(BTreeSet::new());

fn block(call: &'static str) {
    let sleep = async { tokio::time::sleep(Duration::from_millis(1)).await };
    tokio::runtime::Handle::current().block_on(sleep);
    CALLS.lock().unwrap().insert(call);
}

struct InMemory(u64);
struct OnDisk(Vault);

macro_rules! blocking_counters {
    ($($machine:ident)+) => {$(
        impl Application for $machine {
            type Command = u64;
            type Reply = u64;
            type Query = ();
            type Answer = u64;
        }

        impl Drop for $machine {
            fn drop(&mut self) {
                block(concat!("drop ", stringify!($machine)));
            }
        }
    )+};
}
blocking_counters!(InMemory OnDisk);

impl Clone for InMemory {
    fn clone(&self) -> InMemory {
        block("clone");
        InMemory(self.0)
    }
}

impl Serialize for InMemory {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        block("serialize");
        self.0.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for InMemory {
    fn deserialize<D: Deserializer<'de>>(value: D) -> Result<InMemory, D::Error> {
        block("deserialize");
        u64::deserialize(value).map(InMemory)
    }
}

impl MemoryMachine for InMemory {
    fn apply(&mut self, _: At, amount: u64) -> u64 {
        self.0 += amount;
        self.0
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }

    fn next_timer(&self) -> Option<(LogTime, u64)> {
        block("next_timer");
        None
    }

    fn on_restored(&mut self, _: &Self) {
        block("on_restored");
    }

    fn digest(&self) -> u64 {
        block("digest in memory");
        self.0
    }
}

impl DiskMachine for OnDisk {
    type View = Vault;

    fn open(directory: &Path) -> io::Result<OnDisk> {
        Vault::open(directory).map(OnDisk)
    }

    fn notes(&self) -> io::Result<Vec<Vec<u8>>> {
        self.0.notes()
    }

    fn apply(&mut self, at: At, now: SystemTime, amount: u64) -> io::Result<u64> {
        self.0.apply(at, now, amount)
    }

    fn query(&self, (): ()) -> io::Result<u64> {
        self.0.query(())
    }

    fn commit(&mut self, note: Note<'_>) -> io::Result<()> {
        self.0.commit(note)
    }

    fn sync(&mut self) -> io::Result<SyncJob> {
        let job = self.0.sync()?;
        Ok(Box::new(|| job().inspect(|()| block("sync job"))))
    }

    fn view(&mut self) -> io::Result<Vault> {
        self.0.view()
    }

    fn export(view: Vault, out: &mut dyn Write) -> io::Result<()> {
        block("export");
        Vault::export(view, out)
    }

    fn import(directory: &Path, from: &mut dyn Read) -> io::Result<()> {
        block("import");
        Vault::import(directory, from)
    }

    fn digest(view: Vault, out: &mut dyn Write) -> io::Result<()> {
        block("digest on disk");
        Vault::digest(view, out)
    }
}

/// Restores a backup on one node, and lets a second one join by a snapshot.
async fn exercise<A>(builder: impl Fn() -> Builder<A>, calls: &[&str])
where
    A: Application<Command = u64, Query = (), Answer = u64>,
{
    let (first, mut site) = (Site::new(1), Site::new(1));
    let (node, backup) = (first.start(0, builder()).await, first.directory.path().join("backup"));
    write(&node, 7).await;
    node.backup(&backup).await.unwrap();
    node.shutdown().await.unwrap();

    let restored = site.start(0, builder().restore(backup)).await;
    site.listed = 2;
    let nodes = [restored, site.start(1, builder()).await];
    assert_eq!(read(&nodes[1]).await, 7);
    let all_made = async || calls.iter().all(|it| CALLS.lock().unwrap().contains(it)).then_some(());
    wait_until("all kinds of calls", all_made).await;
    shut_down(&nodes).await;
}

#[tokio::test]
async fn in_memory() {
    let calls = [
        "clone",
        "serialize",
        "deserialize",
        "next_timer",
        "on_restored",
        "digest in memory",
        "drop InMemory",
    ];
    exercise(|| Node::builder("counter", || InMemory(0)), &calls).await;
}

#[tokio::test]
async fn on_disk() {
    let calls = ["sync job", "export", "import", "digest on disk", "drop OnDisk"];
    exercise(|| Node::builder_on_disk::<OnDisk>("counter"), &calls).await;
}
