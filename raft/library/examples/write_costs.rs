//! Measures what an application pays for its writes and for a clean stop, on three nodes in this
//! process with a pinned leader. It uses only what 0.6.0 has too, so that versions can be compared.
//!
//! Arguments: a directory on the disk to measure, and the sizes of the states, in MB.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::{Duration, Instant};

use library::{Application, At, Consistency, Handle, MemoryMachine, Node, Role};
use tokio::task::JoinSet;

const CALLERS: u64 = 200;
const DURATION: Duration = Duration::from_secs(3);
const KEYS: u64 = 50;
/// The command that adds a megabyte to the state.
const GROW: u64 = u64::MAX;

type Fallible<T> = Result<T, Box<dyn Error>>;

#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
struct Counters {
    by_key: BTreeMap<u64, u64>,
    ballast: Vec<String>,
}

impl Application for Counters {
    type Command = u64;
    type Reply = u64;
    type Query = u64;
    type Answer = Option<u64>;
}

impl MemoryMachine for Counters {
    fn apply(&mut self, _: At, key: u64) -> u64 {
        if key == GROW {
            self.ballast.extend(vec!["x".repeat(100); 10_000]);
        }
        *self.by_key.entry(key % KEYS).and_modify(|count| *count += 1).or_insert(1)
    }

    fn query(&self, key: u64) -> Option<u64> {
        self.by_key.get(&key).copied()
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Fallible<()> {
    let mut arguments = std::env::args().skip(1);
    let directory = arguments.next().ok_or("usage: write_costs DIRECTORY MB...")?;
    for megabytes in arguments {
        println!("a state of {megabytes} MB");
        let data = tempfile::tempdir_in(&directory)?;
        let nodes = start(data.path(), megabytes.parse()?).await?;
        measure_writes(&nodes[0], &nodes[1]).await?;
        measure_handover(&nodes[0], &nodes[1]).await?;
        for node in &nodes[1..] {
            node.shutdown().await?;
        }
    }
    Ok(())
}

async fn start(data: &std::path::Path, megabytes: usize) -> Fallible<Vec<Handle<Counters>>> {
    let members = Vec::from_iter((0..3).map(|node| format!("127.0.0.1:{}", 21_300 + node)));
    let mut nodes = Vec::new();
    for (number, address) in members.iter().enumerate() {
        let builder = Node::builder("counters", Counters::default);
        let builder = builder.address(address).members(&members).priority(u64::from(number == 0));
        nodes.push(builder.data(data.join(number.to_string())).start().await?);
    }
    for node in &nodes {
        node.ready().await?;
    }
    nodes[0].watch_role().wait_for(|known| known.role == Role::Leader).await?;
    for _ in 0..megabytes {
        nodes[0].propose(GROW).await?;
    }
    for node in &nodes {
        node.snapshot().await?;
    }
    Ok(nodes)
}

async fn measure_writes(leader: &Handle<Counters>, follower: &Handle<Counters>) -> Fallible<()> {
    let (end, mut callers) = (Instant::now() + DURATION, JoinSet::new());
    for key in 0..CALLERS {
        let node = leader.clone();
        callers.spawn(async move {
            let mut writes = 0;
            while Instant::now() < end {
                writes += u64::from(node.propose(key).await.is_ok());
            }
            writes
        });
    }
    let writes: u64 = callers.join_all().await.iter().sum();
    println!("{CALLERS} callers: {} writes/s", writes / DURATION.as_secs());

    let (mut writes, mut reads) = (Vec::new(), Vec::new());
    for key in 0..2_000 {
        writes.push(timed(leader.propose(key)).await?);
        reads.push(timed(follower.query(key, Consistency::Linearizable)).await?);
    }
    let [write, read] = [writes, reads].map(|mut times| *times.select_nth_unstable(1_000).1);
    println!("medians: a write takes {write:.0?}, and a follower's read after it {read:.0?}");
    Ok(())
}

/// Stops the leader cleanly, while one caller writes at a follower.
async fn measure_handover(leader: &Handle<Counters>, follower: &Handle<Counters>) -> Fallible<()> {
    let (leader, began, mut longest) = (leader.clone(), Instant::now(), Duration::ZERO);
    let stop = tokio::spawn(async move { leader.shutdown().await.map(|()| began.elapsed()) });
    while !stop.is_finished() {
        longest = longest.max(timed(follower.propose(0)).await?);
    }
    println!("the leader stops in {:.0?}, and writes pause for {longest:.0?}", stop.await??);
    Ok(())
}

async fn timed<T, E: Error + 'static>(
    call: impl Future<Output = Result<T, E>>,
) -> Fallible<Duration> {
    let began = Instant::now();
    call.await?;
    Ok(began.elapsed())
}
