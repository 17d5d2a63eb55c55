//! `raft takeover`: swaps the two sites, or leads their nodes through a forced takeover. For that it
//! only gathers facts and carries out the [decisions](servers::lifecycle::takeover::command). Must
//! never change anything before that was shown and confirmed.

mod hosts;
mod prompt;

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use admin::Unanswered;
use admin::client::members;
use backup::output::unchanged;
use client::login;
use console::exit::{self, Failure};
use console::{print, text};
use servers::lifecycle::takeover::Request;
use servers::lifecycle::takeover::command::{Command, Goal, Step};

use self::hosts::Hosts;
use self::prompt::Consent;
use super::member;
use crate::options::{Change, Takeover};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time between two lines about a step that takes long.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// Time without progress after which the command gives up, plus the time to copy the data.
const PATIENCE: Duration = Duration::from_secs(30);
/// The slowest rate at which a node is expected to copy its data, in bytes a second. It does not
/// answer meanwhile.
const SLOWEST_COPY: u64 = 5 << 20;
/// Time for which a refused request is repeated. Another operator's command may have got there
/// first, and then the next step differs.
const REFUSAL_PATIENCE: Duration = Duration::from_secs(5);

/// Runs the subcommand.
pub fn takeover(options: Takeover) -> anyhow::Result<()> {
    let goal = match options {
        Takeover { force: true, .. } => Goal::Force,
        Takeover { cancel: true, .. } => Goal::Cancel,
        Takeover { rejoin: true, .. } => Goal::Rejoin,
        Takeover { resume: true, .. } => Goal::Resume,
        _ => return swap(&options),
    };
    login::prefer_secret();
    let hosts = Hosts::find(options.change.at.as_deref())?;
    let without = options.without.iter().map(|name| name.trim().to_owned()).collect();
    let command =
        Command::new(goal, without, &hosts.facts()).map_err(|why| refusal(&why, &hosts))?;
    let size = hosts.facts().iter().map(|host| host.size).max().unwrap_or_default();
    let run = Run {
        change: &options.change,
        command,
        addresses: hosts.answers.iter().map(|answer| answer.address.clone()).collect(),
        patience: PATIENCE + Duration::from_secs(size / SLOWEST_COPY),
        consents: BTreeSet::new(),
        begun: Instant::now(),
    };
    run.until_done(hosts)
}

/// Carries out a planned takeover.
fn swap(options: &Takeover) -> anyhow::Result<()> {
    let status = member::begin(&options.change)?;
    match login::dialer().plan_takeover(&status, options.to.as_deref())? {
        Some(plan) => member::carry_out(&options.change, &status, &plan),
        None => Ok(print::line(format!("nothing to do: {}", members::describe_voters(&status)))?),
    }
}

/// Returns the error of a command that has changed nothing. A node that refuses this process's
/// secret or password, or has no free connection, looks lost to the decisions, so that is named too.
fn refusal(why: &str, hosts: &Hosts) -> anyhow::Error {
    let denied = hosts
        .silent
        .iter()
        .filter(|(_, why)| matches!(why, Unanswered::Denied { .. } | Unanswered::Busy));
    let denied = String::from_iter(denied.map(|(address, why)| format!(". {address}: {why}")));
    unchanged(Failure::new(exit::FAILED, text::plain(&format!("{why}{denied}")))).into()
}

/// A command that is under way.
struct Run<'a> {
    change: &'a Change,
    command: Command,
    /// Where nodes have answered at first.
    addresses: Vec<String>,
    patience: Duration,
    /// What the operator has agreed to. While this is empty, nothing has changed.
    consents: BTreeSet<Consent>,
    begun: Instant,
}

impl Run<'_> {
    fn until_done(mut self, mut hosts: Hosts) -> anyhow::Result<()> {
        let (mut seen, mut advanced, mut reported) = (BTreeSet::new(), self.begun, self.begun);
        let mut has_served = false;
        loop {
            let step = self.command.next(&hosts.facts());
            if seen.insert(progress(&hosts)) {
                advanced = Instant::now();
            }
            has_served = has_served || self.announce_service(&hosts)?;
            let (why, patience) = match step {
                Step::Done(result) if self.consents.is_empty() => {
                    return Ok(print::line(format!("nothing left to do\ndone: {result}"))?);
                }
                Step::Done(result) => return Ok(print::line(format!("done: {result}"))?),
                Step::Blocked(why) if hosts.answers.len() < self.addresses.len() => {
                    (why, self.patience)
                }
                Step::Blocked(why) if self.consents.is_empty() => {
                    return Err(refusal(&why, &hosts));
                }
                Step::Blocked(why) => (why, REFUSAL_PATIENCE),
                Step::Wait(event) => (format!("still waiting until {event}"), self.patience),
                Step::Order(orders) => {
                    let agreed = self.consents.len();
                    if !self.confirm(&orders, &hosts)? {
                        return Ok(());
                    }
                    if self.consents.len() > agreed {
                        (advanced, reported) = (Instant::now(), Instant::now());
                    }
                    match send(orders, &hosts) {
                        Ok(()) => ("the nodes are making no progress".to_owned(), self.patience),
                        Err(why) => (why, REFUSAL_PATIENCE),
                    }
                }
            };
            if advanced.elapsed() >= patience {
                let text = text::plain(&format!("{why}. See `raft status` and the nodes' logs"));
                return Err(Failure::new(exit::UNAVAILABLE, text).into());
            }
            if reported.elapsed() >= REPORT_INTERVAL {
                reported = Instant::now();
                print::line(text::plain(&match hosts.silent.first() {
                    Some((address, why)) => format!("waiting for the node at {address}: {why}"),
                    None => why,
                }))?;
            }
            thread::sleep(POLL_INTERVAL);
            hosts = Hosts::at(&self.addresses);
        }
    }

    /// Shows and asks for what these requests do beyond what the operator has agreed to.
    fn confirm(&mut self, orders: &[(String, Request)], hosts: &Hosts) -> anyhow::Result<bool> {
        let before = self.consents.len();
        for (consent, lines) in prompt::explain(orders, hosts) {
            if self.consents.insert(consent) {
                lines
                    .iter()
                    .flat_map(|it| it.lines())
                    .try_for_each(|it| print::line(text::plain(it)))?;
            }
        }
        if self.consents.len() == before {
            return Ok(true);
        }
        if before == 0 {
            let is_confirmed = member::is_confirmed(self.change)?;
            self.begun = Instant::now();
            return Ok(is_confirmed);
        }
        if self.change.yes || member::confirm()? {
            return Ok(true);
        }
        Err(Failure::new(exit::FAILED, "the takeover is unfinished; see `raft status`").into())
    }

    /// Tells the operator when clients can use a new cluster, and returns whether it has.
    fn announce_service(&self, hosts: &Hosts) -> anyhow::Result<bool> {
        let is_founding = self.consents.iter().any(|it| matches!(it, Consent::Successor(_)));
        let facts = hosts.facts();
        let mut successors =
            facts.iter().filter(|it| it.superseded.contains(&self.command.cluster()));
        let Some(leader) = successors.find(|host| is_founding && host.serves) else {
            return Ok(false);
        };
        print::line(format!(
            "node {} is serving as cluster {:016x} after {:.1} s",
            text::plain(leader.name()),
            leader.cluster.0,
            self.begun.elapsed().as_secs_f64()
        ))?;
        Ok(true)
    }
}

fn send(orders: Vec<(String, Request)>, hosts: &Hosts) -> Result<(), String> {
    orders.into_iter().try_for_each(|(name, request)| {
        hosts.order(&name, request).map_err(|why| {
            format!("node {name}: {why}. If this persists, stop the node, and add --without {name}")
        })
    })
}

/// Returns a description of the nodes that changes when a takeover advances, but not when clients
/// write or elections fail.
fn progress(hosts: &Hosts) -> String {
    let states = hosts.facts().into_iter().map(|it| (it.cluster, it.members, it.marks, it.serves));
    let rows = hosts.answers.iter().flat_map(|answer| &answer.state.status.members);
    let sent = rows.filter_map(|row| Some(row.snapshot.as_ref()?.bytes));
    format!("{:?} {:?}", Vec::from_iter(states), Vec::from_iter(sent))
}
