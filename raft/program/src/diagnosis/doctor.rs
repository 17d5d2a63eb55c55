//! Gathers what all nodes have measured, as the evidence for the [`report`] of `raft doctor` and of
//! the live page.

mod advice;
mod causes;
mod distance;
mod evidence;
mod latency;
pub mod report;
mod settings;
#[cfg(test)]
mod tests;

use std::time::Duration;

use admin::protocol::traffic::Second;
use admin::server::record::redacted_text;
use client::status::{ClusterStatus, TroubleStatus};
use client::{Client, Reply};
use serde::Deserialize;
use serde_json::Value;

use self::evidence::{Evidence, ExaminedNode, Frame, Measurements};
use super::elections::{self, Answers};
use super::survey::{self, NoAnswer, Survey, Wait};

/// Maximum time to wait for a node that the others hear. One that runs long commands must not look dead.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Number of items beyond the expected frames to read from a node's record at first, to allow for
/// election events.
const EXTRA_RECORD_ITEMS: u64 = 20;
/// The period that a diagnosis for the live page covers.
const PAGE_PERIOD: Duration = Duration::from_secs(30);

/// Collects the evidence of the last `period` from all members. `first` is the status of the node at
/// `address`.
pub fn examine(first: ClusterStatus, address: &str, period: Duration) -> Evidence {
    let mut evidence = gather(first.clone(), address, period);
    evidence.why_no_leader = ask_why(&evidence, first, address).and_then(|it| it.why_no_leader());
    evidence
}

/// Asks for the election histories, if there is no leader. Does not wait for silent members again.
fn ask_why(evidence: &Evidence, mut first: ClusterStatus, address: &str) -> Option<Answers> {
    evidence.status.leader.is_none().then(|| {
        first.leader = None;
        for member in first.members.iter_mut().filter(|it| evidence.is_silent(&it.name)) {
            member.address.clear();
        }
        elections::ask_members(first, address)
    })
}

/// Returns the diagnosis for the live page. It names no key and no client.
pub fn for_page(first: ClusterStatus, address: &str) -> Value {
    let mut evidence = gather(first.clone(), address, PAGE_PERIOD);
    evidence.redact();
    if let Some(mut answers) = ask_why(&evidence, first, address) {
        redact_warnings(&mut answers.status.troubles);
        evidence.why_no_leader = answers.why_no_leader();
    }
    report::of(&evidence).for_page()
}

fn redact_warnings(warnings: &mut [TroubleStatus]) {
    warnings.iter_mut().for_each(|it| it.text = redacted_text(it).to_owned());
}

fn gather(first: ClusterStatus, address: &str, period: Duration) -> Evidence {
    let Survey { answers, failures, leader, health, kinds } =
        survey::ask_within(Wait::WhileHeard(TIMEOUT), &first, address, move |client| {
            measure(client, period)
        });
    let statuses = answers.iter().map(|(status, _)| status);
    let newest = statuses.max_by_key(|it| (it.term, it.role == "leader", it.leader.is_some()));
    let status = leader.or(newest.cloned()).unwrap_or(first);
    let nodes =
        answers.into_iter().map(|(status, measured)| ExaminedNode { status, measured }).collect();
    Evidence { period, status, nodes, failures, health, kinds, why_no_leader: None }
}

fn measure(client: &mut Client, period: Duration) -> Result<Measurements, NoAnswer> {
    let mut refusal = None;
    let traffic = survey::json(client, &format!("RAFT.TRAFFIC {}", period.as_secs()));
    let mut seconds: Vec<Second> = empty_if_refused(traffic, &mut refusal)?;
    let mut frames = empty_if_refused(frames(client, period), &mut refusal)?;
    seconds.retain(|it| Duration::from_micros(it.ago) <= period);
    frames.retain(|it| Duration::from_micros(it.ago) <= period);
    Ok(Measurements { frames, seconds, refusal })
}

/// Turns an error reply into an empty result. `ERR` is ignored, since embedded nodes lack
/// `RAFT.TRAFFIC`. Any other error is stored in `refusal`, as is the error of a node at its client
/// limit, which then closes the connection.
fn empty_if_refused<T>(
    answer: Result<Vec<T>, NoAnswer>,
    refusal: &mut Option<String>,
) -> Result<Vec<T>, NoAnswer> {
    match answer {
        Err(Some((_, error))) => {
            if !error.starts_with("ERR ") || Reply::Error(error.clone()).is_full() {
                *refusal = Some(error);
            }
        }
        Err(None) if refusal.is_some() => {}
        answer => return answer,
    }
    Ok(Vec::new())
}

/// A reply to `RAFT.RECORD`.
#[derive(Deserialize)]
struct Record {
    items: Vec<Value>,
    next: u64,
    more: bool,
    lost: u64,
    clocks: [u64; 2],
}

/// Returns at least the frames of the period, newest first.
fn frames(client: &mut Client, period: Duration) -> Result<Vec<Frame>, NoAnswer> {
    let mut read = |from: u64| survey::json::<Record>(client, &format!("RAFT.RECORD {from}"));
    let Record { next: end, clocks: [now, _], .. } = read(i64::MAX.unsigned_abs())?;
    let mut count = period.as_secs() + EXTRA_RECORD_ITEMS;
    loop {
        let first = end.saturating_sub(count).max(1);
        let (mut from, mut frames, mut has_lost) = (Some(first), Vec::new(), false);
        while let Some(Record { items, next, more, lost, .. }) = from.map(&mut read).transpose()? {
            let items = items.into_iter().filter(|item| item["kind"] == "frame");
            let parsed = items.filter_map(|it| serde_json::from_value::<Frame>(it).ok());
            frames.extend(parsed.map(|it| Frame { ago: now.saturating_sub(it.at), ..it }));
            (from, has_lost) = (more.then_some(next), has_lost || lost > 0);
        }
        if first == 1 && !has_lost {
            // Ignore the latency before a node's first leader: those clients waited for its
            // startup, not because of a fault.
            let starting = frames.iter().take_while(|it| it.stand.leader.is_none()).count() + 1;
            frames.iter_mut().take(starting).for_each(|it| it.felt = Default::default());
        }
        let is_enough = frames.first().is_some_and(|it| Duration::from_micros(it.ago) > period);
        if is_enough || first == 1 || has_lost {
            frames.reverse();
            return Ok(frames);
        }
        count *= 4;
    }
}
