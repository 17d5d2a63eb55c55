//! `raft takeover`: swaps the two sites, or leads their nodes through a forced takeover.
//! `raft restore --cluster` and `raft recover` lead all nodes through the same steps. This only
//! gathers facts and carries out the [decisions](succession::command). Must never
//! change anything before that was shown and confirmed.

mod hosts;
mod prompt;
mod replacement;
mod transfer;
mod users;

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use admin::client::members;
use backup::output::with_unchanged_note;
use backup::selection::until::Until;
use client::login;
use console::exit::{self, Failure};
use console::{print, text};
use servers::os::clock;
use succession::command::{Command, Goal, Host, Step};
use succession::{Plan, Request};

pub(super) use self::hosts::Hosts;
use self::prompt::Consent;
pub(super) use self::prompt::describe_effect;
use self::replacement::Replacement;
pub(super) use self::replacement::Restored;
pub(super) use self::users::refuse_outdated_users;
use super::member;
use crate::options::{Change, Takeover};

/// Minimum and maximum time between two looks at the nodes. It grows while they make no progress.
const POLL_INTERVAL: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(100));
/// Time between two lines about a step that takes long.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// Time without progress after which the command gives up. The time to copy the data is added to
/// it.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(30);
/// The slowest rate at which a node is expected to copy its data, in bytes per second. A node does
/// not answer while it copies.
const MIN_COPY_RATE: u64 = 5 << 20;
/// How long a refused request is retried. Another operator's command may have got there first, in
/// which case the next step changes.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(5);

const NO_PROGRESS: &str = "the nodes are making no progress";

const LOCKED_OUT: &str = "the nodes have switched to the restored data, whose users refuse this \
    command's login. Log in with a password from the source, and check the result with `raft status`";

/// Reads the source of a restore, given the addresses of the nodes.
type ReadSource<'a> = &'a dyn Fn(&[String]) -> anyhow::Result<Restored>;

/// Runs the subcommand.
pub fn takeover(options: Takeover) -> anyhow::Result<()> {
    let goal = match options {
        Takeover { force: true, .. } => Goal::Force,
        Takeover { cancel: true, .. } => Goal::Cancel,
        Takeover { rejoin: true, .. } => Goal::Rejoin,
        Takeover { resume: true, .. } => Goal::Resume,
        _ => return planned_takeover(&options),
    };
    let (run, hosts) = TakeoverRun::begin(goal, &options.change, &options.without)?;
    run.run_until_done(hosts)
}

/// Runs `raft restore --cluster`. The source is read only once all nodes answer.
pub(super) fn restore(change: &Change, without: &[String], read: ReadSource) -> anyhow::Result<()> {
    let (run, hosts) = TakeoverRun::begin(Goal::Restore, change, without)?;
    TakeoverRun { read_source: Some(read), ..run }.run_until_done(hosts)
}

/// Runs `raft recover` on the running nodes.
pub(super) fn recover(
    change: &Change,
    without: &[String],
    until: Option<Until>,
) -> anyhow::Result<()> {
    let (mut run, hosts) = TakeoverRun::begin(Goal::Recover, change, without)?;
    if until.is_some() {
        run.command.set_partial();
    }
    TakeoverRun { until, ..run }.run_until_done(hosts)
}

/// Carries out a planned takeover.
fn planned_takeover(options: &Takeover) -> anyhow::Result<()> {
    let status = member::leader_status(&options.change)?;
    match login::dialer().plan_takeover(&status, options.to.as_deref())? {
        Some(plan) => member::carry_out(&options.change, &status, &plan),
        None => Ok(print::line(format!("nothing to do: {}", members::describe_voters(&status)))?),
    }
}

/// Returns the error of a command that has changed nothing.
fn refusal(why: &str) -> anyhow::Error {
    with_unchanged_note(Failure::new(exit::FAILED, text::plain(why))).into()
}

/// The state of a takeover, restore or recovery that is in progress.
struct TakeoverRun<'a> {
    change: &'a Change,
    command: Command,
    /// The addresses at which nodes answered when the command began.
    addresses: Vec<String>,
    timeout: Duration,
    /// What the operator has agreed to. While this is empty, nothing has changed.
    consents: BTreeSet<Consent>,
    begun: Instant,
    /// The new state to upload to the nodes, for a restore or a recovery.
    replacement: Option<Replacement>,
    /// The end of the log that a recovery keeps.
    until: Option<Until>,
    /// Set for a restore.
    read_source: Option<ReadSource<'a>>,
}

impl<'a> TakeoverRun<'a> {
    fn begin(
        goal: Goal,
        change: &'a Change,
        without: &[String],
    ) -> anyhow::Result<(TakeoverRun<'a>, Hosts)> {
        match goal {
            // A node with another secret would move its files, and then fail to join.
            Goal::Rejoin => login::require_secret(),
            _ => login::prefer_secret(),
        }
        let hosts = Hosts::find(change.at.as_deref(), goal)?;
        let without = without.iter().map(|name| name.trim().to_owned()).collect();
        let command =
            Command::new(goal, without, &hosts.facts(), hosts.unreadable(), clock::wall())
                .map_err(|why| refusal(&why))?;
        let size = hosts.facts().iter().map(|host| host.size).max().unwrap_or_default();
        let run = TakeoverRun {
            change,
            command,
            addresses: hosts.answers.iter().map(|answer| answer.address.clone()).collect(),
            timeout: PROGRESS_TIMEOUT + Duration::from_secs(size / MIN_COPY_RATE),
            consents: BTreeSet::new(),
            begun: Instant::now(),
            replacement: None,
            until: None,
            read_source: None,
        };
        Ok((run, hosts))
    }

    /// Carries out [`Step::Read`].
    fn read(&mut self, names: &[String], hosts: &Hosts) -> anyhow::Result<()> {
        let replacement = match self.read_source {
            Some(read) => Replacement::from_restored(read(&self.addresses)?, names, hosts)?,
            None => Replacement::from_survivors(names, hosts, self.until)?,
        };
        self.timeout += Duration::from_secs(replacement.source.size / MIN_COPY_RATE);
        self.command.set_source(replacement.source.clone());
        self.replacement = Some(replacement);
        Ok(())
    }

    fn run_until_done(mut self, hosts: Hosts) -> anyhow::Result<()> {
        let result = self.take_steps(hosts);
        let has_uploaded = self.replacement.is_some() && !self.consents.is_empty();
        match result {
            Err(error) if has_uploaded && self.command.planned().is_none() => {
                transfer::discard(&Hosts::at(&self.addresses));
                Err(error
                    .downcast()
                    .map_or_else(|error| error, |it| with_unchanged_note(it).into()))
            }
            result => result,
        }
    }

    fn take_steps(&mut self, mut hosts: Hosts) -> anyhow::Result<()> {
        let (mut seen, mut advanced, mut reported) = (BTreeSet::new(), self.begun, self.begun);
        let mut has_served = false;
        loop {
            let step = self.command.next(&hosts.facts());
            if seen.insert(progress_fingerprint(&hosts)) {
                advanced = Instant::now();
            }
            has_served = has_served || self.announce_service(&hosts)?;
            let (why, timeout) = match step {
                Step::Done(result) if self.consents.is_empty() => {
                    return Ok(print::line(format!("nothing left to do\ndone: {result}"))?);
                }
                Step::Done(result) => return Ok(print::line(format!("done: {result}"))?),
                Step::Blocked(why) | Step::Unanswered(why)
                    if hosts.answers.len() < self.addresses.len() =>
                {
                    (why, self.timeout)
                }
                Step::Unanswered(why) => {
                    let found = Hosts::find(self.change.at.as_deref(), self.command.goal())?;
                    let new = found.answers.iter().filter(|it| hosts.named(it.name()).is_none());
                    self.addresses.extend(new.map(|answer| answer.address.clone()));
                    self.command.set_unreadable(found.unreadable());
                    (why, REFUSAL_TIMEOUT)
                }
                Step::Blocked(why) if self.consents.is_empty() => {
                    return Err(refusal(&why));
                }
                Step::Blocked(why) => (why, REFUSAL_TIMEOUT),
                Step::Wait(event) => (format!("still waiting until {event}"), self.timeout),
                Step::Read(names) => {
                    self.read(&names, &hosts)?;
                    (advanced, reported) = (Instant::now(), Instant::now());
                    (NO_PROGRESS.to_owned(), self.timeout)
                }
                Step::Upload(plan, names) => {
                    if !self.upload(&plan, &names, &hosts)? {
                        return Ok(());
                    }
                    (advanced, reported) = (Instant::now(), Instant::now());
                    (NO_PROGRESS.to_owned(), self.timeout)
                }
                Step::Order(orders) => {
                    let agreed = self.consents.len();
                    if !self.confirm(prompt::explain(
                        &orders,
                        &hosts,
                        self.replacement.as_ref(),
                        self.command.goal(),
                    ))? {
                        return Ok(());
                    }
                    if self.consents.len() > agreed {
                        (advanced, reported) = (Instant::now(), Instant::now());
                    }
                    let users = self.replacement.as_ref().and_then(|it| it.users.as_ref());
                    let is_last = users.is_some_and(|users| users.locks_out)
                        && orders.iter().any(|(_, it)| matches!(it, Request::Enter { .. }));
                    match send(orders, &hosts) {
                        Ok(()) if is_last => {
                            return Err(Failure::new(exit::FAILED, LOCKED_OUT).into());
                        }
                        Ok(()) => (NO_PROGRESS.to_owned(), self.timeout),
                        Err(why) => (why, REFUSAL_TIMEOUT),
                    }
                }
            };
            if advanced.elapsed() >= timeout {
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
            thread::sleep(advanced.elapsed().clamp(POLL_INTERVAL.0, POLL_INTERVAL.1));
            hosts = Hosts::at(&self.addresses);
        }
    }

    /// Asks the operator to confirm the plan, and then uploads the state to the named nodes.
    /// Returns `false` if the operator declines.
    fn upload(&mut self, plan: &Plan, names: &[String], hosts: &Hosts) -> anyhow::Result<bool> {
        if !self.confirm(vec![prompt::explain_plan(plan, hosts, self.replacement.as_ref())])? {
            return Ok(false);
        }
        let Replacement { upload, source, .. } =
            self.replacement.as_mut().expect("it was provided");
        transfer::upload(upload, source, names, hosts)
            .map_err(|why| Failure::new(exit::UNAVAILABLE, text::plain(&why)))?;
        print::line(text::plain(&format!("the data is verified on {}", names.join(", "))))?;
        Ok(true)
    }

    /// Shows the steps that the operator has not agreed to yet, and asks for confirmation. Returns
    /// whether to proceed.
    fn confirm(&mut self, explained: Vec<(Consent, Vec<String>)>) -> anyhow::Result<bool> {
        let (before, mut must_ask) = (self.consents.len(), false);
        for (consent, lines) in explained {
            let is_implied = before > 0 && matches!(consent, Consent::JoinEmpty(_));
            if self.consents.insert(consent) {
                must_ask |= !is_implied;
                lines
                    .iter()
                    .flat_map(|it| it.lines())
                    .try_for_each(|it| print::line(text::plain(it)))?;
            }
        }
        if !must_ask {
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
        Err(Failure::new(exit::FAILED, "the command is unfinished; see `raft status`").into())
    }

    /// Prints a message if the new cluster is serving clients, and returns whether it is.
    fn announce_service(&self, hosts: &Hosts) -> anyhow::Result<bool> {
        let is_bootstrapping = self.consents.iter().any(|it| matches!(it, Consent::Successor(_)));
        let is_successor = |host: &&Host| {
            self.command.planned() == Some(host.cluster)
                || (is_bootstrapping && host.lineage.predecessors.contains(&self.command.cluster()))
        };
        let facts = hosts.facts();
        let Some(leader) = facts.iter().filter(is_successor).find(|host| host.serves) else {
            return Ok(false);
        };
        print::line(format!(
            "node {} is serving as cluster {:016x} after {:.1} s",
            text::plain(leader.name()),
            leader.cluster.0,
            self.begun.elapsed().as_secs_f64()
        ))?;
        print::line("if cluster.id is set, change it to this ID on every host")?;
        Ok(true)
    }
}

fn send(orders: Vec<(String, Request)>, hosts: &Hosts) -> Result<(), String> {
    orders.into_iter().try_for_each(|(name, request)| {
        hosts.send_request(&name, request).map_err(|why| {
            format!("node {name}: {why}. If this persists, stop the node, and add --without {name}")
        })
    })
}

/// Returns a description of the nodes that changes when a takeover advances, but not when clients
/// write or elections fail.
fn progress_fingerprint(hosts: &Hosts) -> String {
    let states =
        hosts.facts().into_iter().map(|it| (it.cluster, it.members, it.takeover_state, it.serves));
    let rows = hosts.states().flat_map(|state| &state.status.members);
    let sent = rows.filter_map(|row| Some(row.snapshot.as_ref()?.bytes));
    format!("{:?} {:?}", Vec::from_iter(states), Vec::from_iter(sent))
}
