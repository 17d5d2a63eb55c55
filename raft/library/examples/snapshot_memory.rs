//! Measures the peak memory of a process while its node takes a snapshot. Needs Linux.
//!
//! Arguments: the size of the state's values in bytes, and optionally `unverified`.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;
use std::{env, fs};

use library::{Application, At, MemoryMachine, Node};

/// Total size of the values, in bytes.
const TOTAL: usize = 200 << 20;

type Fallible<T> = Result<T, Box<dyn Error>>;

#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
struct Texts<const VERIFIES: bool>(BTreeMap<usize, String>);

impl<const VERIFIES: bool> Application for Texts<VERIFIES> {
    /// Fills the map with values of this size.
    type Command = usize;
    type Reply = ();
    type Query = ();
    type Answer = ();
}

impl<const VERIFIES: bool> MemoryMachine for Texts<VERIFIES> {
    const VERIFY_SNAPSHOTS: bool = VERIFIES;

    fn apply(&mut self, _: At, size: usize) {
        self.0.extend((0..TOTAL / size).map(|key| (key, "x".repeat(size))));
    }

    fn query(&self, (): ()) {}
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Fallible<()> {
    let arguments = Vec::from_iter(env::args().skip(1));
    let size = arguments.first().and_then(|it| it.parse().ok()).filter(|it| *it > 0);
    match (size, arguments.get(1).map(String::as_str)) {
        (Some(size), None) => measure::<true>(size).await,
        (Some(size), Some("unverified")) => measure::<false>(size).await,
        _ => Err("usage: snapshot_memory VALUE_SIZE [unverified]".into()),
    }
}

async fn measure<const VERIFIES: bool>(size: usize) -> Fallible<()> {
    // Digests and automatic snapshots would clone the state at other times.
    let builder = || {
        let builder = Node::builder("texts", Texts::<VERIFIES>::default);
        builder
            .verify_every(Duration::ZERO)
            .snapshot_after(1 << 30)
            .timeout(Duration::from_secs(60))
    };
    let cluster = library::testing::typed_cluster(1, builder).await?;
    let empty = mebibytes("VmRSS:")?;
    cluster.nodes[0].propose(size).await?;
    let state = mebibytes("VmRSS:")? - empty;
    let file = cluster.nodes[0].snapshot().await?.bytes >> 20;
    let peak = mebibytes("VmHWM:")? - empty;
    let factor = peak / state;
    println!("state {state:.0} MiB, snapshot {file} MiB, peak {peak:.0} MiB: {factor:.1} times");
    Ok(())
}

fn mebibytes(field: &str) -> Fallible<f64> {
    let status = fs::read_to_string("/proc/self/status")?;
    let value = status.lines().find_map(|line| line.strip_prefix(field)).ok_or("no such field")?;
    Ok(value.trim_end_matches("kB").trim().parse::<f64>()? / 1024.0)
}
