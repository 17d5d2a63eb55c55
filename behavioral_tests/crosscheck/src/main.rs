//! Compares our linearizability checker with Porcupine, on histories that are recorded from a real
//! cluster and on mutated copies of them. Fails if the two disagree, or if either gives up.
//!
//! The only argument is the path of the `raft` program.

mod model;
mod mutation;
mod recording;

use std::env;
use std::path::PathBuf;

use anyhow::{Context, bail, ensure};
use linearizability::kv::{self, Operation};
use linearizability::{Event, Verdict};
use rand::SeedableRng;
use rand::rngs::StdRng;

type History = Vec<Event<Operation>>;

const RECORDINGS: u64 = 200;
const COPIES_PER_RECORDING: usize = 20;
/// The comparison says little unless both verdicts are common.
const MIN_OF_EACH_VERDICT: usize = 500;

fn main() -> anyhow::Result<()> {
    let program = PathBuf::from(env::args_os().nth(1).context("usage: crosscheck RAFT")?);
    let recordings = recording::record(&program, RECORDINGS)?;
    let events = || recordings.iter().flatten();
    let unanswered = events().filter(|event| event.returned.is_none()).count();
    println!("recorded {} operations, {unanswered} of them without a reply", events().count());

    let mut random = StdRng::seed_from_u64(1);
    let (mut linearizable, mut not_linearizable) = (0, 0);
    for history in &recordings {
        ensure!(agreed_verdict(history)?, "the cluster is not linearizable:\n{}", show(history));
        linearizable += 1;
        for _ in 0..COPIES_PER_RECORDING {
            match agreed_verdict(&mutation::mutate(history, &mut random))? {
                true => linearizable += 1,
                false => not_linearizable += 1,
            }
        }
    }
    println!("both checkers accept {linearizable} histories, and reject {not_linearizable}");
    ensure!(linearizable.min(not_linearizable) >= MIN_OF_EACH_VERDICT, "one verdict is too rare");
    Ok(())
}

/// Returns whether the history is linearizable, or an error unless both checkers say the same.
fn agreed_verdict(history: &History) -> anyhow::Result<bool> {
    match (kv::check(history).verdict, model::is_linearizable(history)) {
        (Verdict::Linearizable, Some(true)) => Ok(true),
        (Verdict::NotLinearizable(_), Some(false)) => Ok(false),
        (ours, theirs) => bail!("ours says {ours:?}, and Porcupine {theirs:?}:\n{}", show(history)),
    }
}

fn show(history: &History) -> String {
    let lines = history.iter().map(|Event { process, invoked, returned, operation }| {
        format!("connection {process}, from {invoked} to {returned:?}: {operation}\n")
    });
    lines.collect()
}
