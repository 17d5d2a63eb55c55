//! `raft doctor`: gathers what all nodes have measured, and prints the diagnosis. Must never change
//! anything in the cluster.

mod causes;
mod diagnosis;
mod evidence;
#[cfg(test)]
mod tests;

use std::io::IsTerminal;
use std::time::Duration;

use admin::traffic::Second;
use client::cluster::Cluster;
use client::{Client, status};
use console::exit::{self, Failure};
use console::{print, text};
use serde::Deserialize;
use serde_json::Value;

use self::evidence::{Evidence, ExaminedNode, Frame, Measurements};
use super::status::Recovery;
use super::survey::{self, NoAnswer, Survey};
use super::{screen, why};
use crate::options;

/// Maximum time to wait for a reply. A node that runs long commands must not look dead.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Number of items that are read of a record besides its frames, for the steps of elections.
const STEPS: u64 = 100;

/// Runs the subcommand.
pub fn doctor(options: options::Doctor) -> anyhow::Result<()> {
    let evidence = gather(&options)?;
    let diagnosis = diagnosis::of(&evidence);
    let width = if std::io::stdout().is_terminal() { screen::width() } else { usize::MAX };
    for line in diagnosis.lines() {
        print::line(screen::wrapped(&text::plain(&line), width))?;
    }
    match evidence.why_no_leader {
        Some(_) => Err(Failure::quiet(exit::UNAVAILABLE).into()),
        None if diagnosis.findings.is_empty() => Ok(()),
        None => Err(Failure::quiet(exit::FAILED).into()),
    }
}

fn gather(options: &options::Doctor) -> anyhow::Result<Evidence> {
    let mut cluster = Cluster::new(options.at.as_deref())?;
    let (first, period) = (status::ask(&mut cluster)?, options.last);
    let Survey { answers, failures } =
        survey::ask_within(TIMEOUT, &first, cluster.address(), |client| measure(client, period));
    let statuses = answers.iter().map(|(status, _)| status);
    let newest = statuses.max_by_key(|it| (it.term, it.role == "leader", it.leader.is_some()));
    let status = newest.cloned().unwrap_or(first);
    let why_no_leader = match status.leader {
        Some(_) => None,
        None => why::explain_no_leader(cluster.address())?,
    };
    let nodes =
        answers.into_iter().map(|(status, measured)| ExaminedNode { status, measured }).collect();
    Ok(Evidence { period, status, nodes, failures, why_no_leader })
}

fn measure(client: &mut Client, period: Duration) -> Result<Measurements, NoAnswer> {
    let mut refusal = None;
    let traffic = survey::json(client, &format!("RAFT.TRAFFIC {}", period.as_secs()));
    let mut seconds: Vec<Second> = unless_refused(traffic, &mut refusal)?;
    let mut frames = unless_refused(frames(client, period), &mut refusal)?;
    seconds.retain(|it| Duration::from_micros(it.ago) <= period);
    frames.retain(|it| Duration::from_micros(it.ago) <= period);
    Ok(Measurements { frames, seconds, refusal, archives: Recovery::ask(client).archives })
}

/// Older versions and embedded nodes lack commands, and answer `ERR`. Any other error is kept.
fn unless_refused<T>(
    answer: Result<Vec<T>, NoAnswer>,
    refusal: &mut Option<String>,
) -> Result<Vec<T>, NoAnswer> {
    let Err(Some((_, error))) = answer else { return answer };
    if !error.starts_with("ERR ") {
        *refusal = Some(error);
    }
    Ok(Vec::new())
}

/// A reply to `RAFT.RECORD`.
#[derive(Deserialize)]
struct Record {
    items: Vec<Value>,
    next: u64,
    more: bool,
    clocks: [u64; 2],
}

/// Returns the frames that have stages, newest first.
fn frames(client: &mut Client, period: Duration) -> Result<Vec<Frame>, NoAnswer> {
    let mut read = |from: u64| survey::json::<Record>(client, &format!("RAFT.RECORD {from}"));
    let Record { next: end, clocks: [now, _], .. } = read(i64::MAX.unsigned_abs())?;
    let (mut from, mut frames) = (Some(end.saturating_sub(period.as_secs() + STEPS)), Vec::new());
    while let Some(Record { items, next, more, .. }) = from.map(&mut read).transpose()? {
        let parsed = items.into_iter().filter_map(|it| serde_json::from_value::<Frame>(it).ok());
        frames.extend(parsed.map(|frame| Frame { ago: now.saturating_sub(frame.at), ..frame }));
        from = more.then_some(next);
    }
    frames.reverse();
    Ok(frames)
}
