//! The switch from a master to its replica, in either direction: compares their data, fences the
//! master, compares what has changed, and opens the replica for writes. Must never leave both
//! accepting writes, and never leave neither accepting them without saying so.

mod changed_keys;
mod claim;
mod cutover;
mod live_comparison;
mod operator;
mod readiness;
mod rollback;
mod users;
mod worker;

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail};
use client::Client;
use client::cluster::Cluster;
use console::logging::say;
use console::progress::Progress;
use console::{argument_parsers, print};
use structopt::StructOpt;

use self::changed_keys::ChangeFeedGuard;
use self::claim::Claim;
use self::cutover::Cutover;
use self::live_comparison::{CompareStats, QUIET_PERIOD};
use self::operator::Operator;
use self::rollback::Rollback;
use self::worker::{Job, SwitchSides, Worker};
use crate::access_comparison::{AccessComparison, Protection};
use crate::acl_translation::AclUser;
use crate::compare::{DataOrigin, Difference, MAX_DIFFERENCES, ServerPair, describe_key};
use crate::inventory::{self, RaftCluster, count_keys};
use crate::link::{Link, Phase};
use crate::source_server::Server;

/// Maximum number of keys that a report lists.
const MAX_LISTED_KEYS: usize = 20;

// A doc comment would replace the help of the subcommand.
#[allow(missing_docs)]
#[derive(Clone, Debug, StructOpt)]
pub struct Options {
    /// Only compares both sides, key by key
    #[structopt(long, conflicts_with_all = &["back", "yes", "users", "fence-by-hand"])]
    compare: bool,
    /// Does not ask for confirmation
    #[structopt(long)]
    yes: bool,
    /// Migrates the users, with their passwords and permissions; can also be run after a switch
    /// that did not migrate them
    #[structopt(long)]
    users: bool,
    /// Switches even if the destination lacks a password, TLS or restrictions of the source
    #[structopt(long, conflicts_with = "compare")]
    allow_less_protection: bool,
    /// Switches even if Sentinels monitor the old server, and may promote one of its replicas
    #[structopt(long, conflicts_with = "compare")]
    allow_sentinels: bool,
    /// Maximum time that writes are paused; after that, the switch is aborted
    #[structopt(long, value_name = "DURATION", default_value = "2s", parse(try_from_str = argument_parsers::duration))]
    pause: Duration,
    /// Excludes keys that match this pattern from the comparison; may be given several times
    #[structopt(long, value_name = "PATTERN", number_of_values = 1, parse(from_os_str))]
    except: Vec<OsString>,
    /// Does not reconfigure the old server: you stop writes to it yourself when prompted, or
    /// beforehand if you use --yes
    #[structopt(long, conflicts_with = "back")]
    fence_by_hand: bool,
    /// Rolls the migration back: makes the old server a replica of the cluster, and then the master
    #[structopt(long)]
    back: bool,
    /// New RDB file in which to save the old server's data before it becomes a replica
    #[structopt(long, value_name = "FILE", parse(from_os_str), requires = "back")]
    save: Option<PathBuf>,
    /// Address at which the old server reaches the node of --at [default: the same]
    #[structopt(long, value_name = "HOST:PORT", requires = "back")]
    node_address: Option<String>,
}

/// The steps that differ between the cutover to the cluster and the rollback to the old server.
trait Direction {
    /// Connects to the replica.
    fn replica(&self) -> anyhow::Result<Client>;

    fn sides(&self) -> anyhow::Result<SwitchSides>;

    /// Prints what the fence changes, and how to undo it. Returns the confirmation prompt.
    fn announce(&self) -> String;

    /// Makes the master refuse writes.
    fn fence(&mut self) -> anyhow::Result<()>;

    /// Restores the master to its state before the fence. Returns a sentence that describes the
    /// result.
    fn lift_fence(&mut self) -> String;

    /// Opens the replica for writes.
    fn open(&mut self) -> Result<(), OpenError>;

    /// Returns the final message, which tells the user what to do next.
    fn final_message(&self) -> String;
}

/// Why the replica was not opened for writes, or may not have been.
enum OpenError {
    Failed(anyhow::Error),
    /// The command was sent, but not answered. The text says how to find out its outcome, and how
    /// to continue.
    Unknown(anyhow::Error, String),
}

/// Fails if there are any differences, and lists the first few.
fn refuse_differences(all: Vec<Difference>) -> anyhow::Result<()> {
    let count = match all.len() {
        0 => return Ok(()),
        1 => "1 difference".to_owned(),
        count if count < MAX_DIFFERENCES => format!("{count} differences"),
        count => format!("at least {count} differences"),
    };
    all.iter().take(MAX_LISTED_KEYS).for_each(|difference| say(&format!("  {difference}")));
    bail!("the comparison has found {count}; use --except to skip keys that are allowed to differ")
}

impl Options {
    fn includes_key(&self, key: &[u8]) -> bool {
        !self.except.iter().any(|pattern| store::glob::matches(pattern.as_bytes(), key))
    }
}

fn format_seconds(time: Duration) -> String {
    format!("{:.2} s", time.as_secs_f64())
}

/// Switches between the old server and the cluster at these addresses, or only compares them.
pub fn switch(server: &Server, at: Option<&str>, options: &Options) -> anyhow::Result<()> {
    let (ours, operator) = (RaftCluster::at(at), Operator::new(options.yes || options.compare)?);
    let mut old = server.connect()?;
    server.check_kind(&mut old)?;
    if !options.back {
        inventory::describe_unsupported_databases(&mut old)?.iter().for_each(|text| say(text));
    }
    if options.compare {
        return compare(server, &ours, options, &operator);
    }
    let protections = (Protection::of_old_server(server)?, Protection::of_cluster(&ours)?);
    let (from, to) = if options.back { (protections.1, protections.0) } else { protections };
    let mut access = AccessComparison { from, to };
    if options.users && !options.back && cutover::has_ended(server, &ours)? {
        if !options.fence_by_hand && !cutover::is_fenced(server)? {
            bail!(
                "the link has ended, but {server} is not fenced, so the migration may have been \
                 cancelled. To start over, run raft follow --replace. If the cluster has switched, \
                 add --fence-by-hand"
            );
        }
        let accounts = users::choose(&mut access, options, &operator)?;
        if !accounts.is_empty() {
            operator.confirm("The cluster has already switched. Migrate the missing users?")?;
            return users::create(&accounts, || ours.connect());
        }
    }
    let claim = Claim::take(&ours, &operator)?;
    let link = || ours.cluster().map(|cluster| claim.link(cluster));
    let cutover_steps = match options.back {
        true => None,
        false => Some(Cutover::begin(server, &ours, link()?, options)?),
    };
    let settings =
        inventory::describe_setting_differences(&mut access.from.client, &mut access.to.client);
    settings.iter().for_each(|text| say(text));
    check_sentinels(server, options).context("not switched")?;
    let accounts = users::choose(&mut access, options, &operator).context("not switched")?;
    users::check_protection(&access, &accounts, options).context("not switched")?;
    let mut direction: Box<dyn Direction> = match cutover_steps {
        Some(cutover_steps) => Box::new(cutover_steps),
        None => {
            Box::new(Rollback::begin(server, &ours, link()?, &access.from, options, &operator)?)
        }
    };
    run_switch(&mut *direction, claim, server, &ours, &accounts, options, &operator)
}

/// Fails if Sentinels watch the old server, and no flag allows it.
fn check_sentinels(server: &Server, options: &Options) -> anyhow::Result<()> {
    if !options.allow_sentinels
        && let Some(refusal) = inventory::describe_sentinels(server, &mut server.connect()?)?
    {
        bail!(refusal);
    }
    Ok(())
}

fn compare(
    server: &Server,
    ours: &RaftCluster,
    options: &Options,
    operator: &Operator,
) -> anyhow::Result<()> {
    let (mut old, status) = (server.connect()?, Link::new(ours.cluster()?).status()?);
    let is_followed = cutover::follows(&status, &server.info(&mut old, "replication")?);
    let stats = if is_followed && status.phase.is_open() && status.phase != Phase::Fenced {
        let _feed = ChangeFeedGuard::new(ours.cluster()?)?;
        let worker =
            Worker::start(cutover::connect_sides(server, ours)?, ours.cluster()?, options.clone())?;
        worker.report(operator, None)?.unwrap_or_default()
    } else {
        let is_replica = is_followed || status.phase == Phase::Fenced;
        let origin = if is_replica { DataOrigin::Replica } else { DataOrigin::Copy };
        let (total, mut node) = (count_keys(&mut old)?, ours.connect()?);
        let mut progress = Progress::default();
        progress.begin("comparing");
        let tell = |keys| {
            progress.show(|| format!("compared {keys} of about {total} keys"));
            operator.check_interrupt()
        };
        let mut pair = ServerPair::new([&mut old, &mut node], origin)?;
        let outcome = pair.compare_all(|key| options.includes_key(key), tell)?;
        drop(progress);
        refuse_differences(outcome.differences)?;
        CompareStats { keys: outcome.keys, ..CompareStats::default() }
    };
    report_unfinished(&stats);
    let busy = match stats.busy {
        0 => String::new(),
        busy => format!("; {busy} changed while they were being read"),
    };
    Ok(print::line(format!("No difference in {} keys{busy}.", stats.keys))?)
}

fn run_switch(
    direction: &mut dyn Direction,
    claim: Claim,
    server: &Server,
    ours: &RaftCluster,
    accounts: &[AclUser],
    options: &Options,
    operator: &Operator,
) -> anyhow::Result<()> {
    let unswitched = |error: anyhow::Error| error.context("not switched");
    let feed = ChangeFeedGuard::new(ours.cluster()?).map_err(unswitched)?;
    let (others, default) = accounts.split_at(accounts.partition_point(|it| !it.is_default()));
    let worker =
        prepare(direction, ours.cluster()?, others, options, operator).map_err(unswitched)?;
    // A Sentinel may have been restarted during the comparison.
    check_sentinels(server, options).map_err(unswitched)?;
    claim.extend_over(options.pause).map_err(unswitched)?;
    let start = Instant::now();
    let compared = fence_and_compare(direction, &worker, options, operator);
    let opened =
        compared.and_then(|stats| claim.confirm().map(|()| stats)).map_err(OpenError::Failed);
    let stats = match opened.and_then(|stats| direction.open().map(|()| stats)) {
        Ok(stats) => stats,
        Err(OpenError::Failed(error)) => {
            say(&match claim.confirm() {
                Ok(()) => direction.lift_fence(),
                Err(why) => format!("The fence stays in place, since it may be another's: {why}."),
            });
            return Err(unswitched(error));
        }
        Err(OpenError::Unknown(error, advice)) => {
            say(&advice);
            return Err(error.context(
                "it is unknown whether the switch completed, so the fence stays in place",
            ));
        }
    };
    let took = start.elapsed();
    drop((feed, claim));
    // Changing `default` may lock out the connections that the switch needs, so it comes last.
    let created = users::create(default, || direction.replica());
    report_unfinished(&stats);
    say(&direction.final_message());
    if options.back && !accounts.is_empty() {
        say("Send the old server ACL SAVE or CONFIG REWRITE, or a restart removes its new users.");
    }
    let advice = if options.back { "set it with ACL SETUSER" } else { "repeat this with --users" };
    created.with_context(|| format!("switched, but without the default user; {advice}"))?;
    Ok(print::line(format!("Switched. Writes were paused for {}.", format_seconds(took)))?)
}

/// Does everything that precedes the fence: compares, asks for confirmation, and creates the users.
fn prepare(
    direction: &dyn Direction,
    cluster: Cluster,
    accounts: &[AclUser],
    options: &Options,
    operator: &Operator,
) -> anyhow::Result<Worker> {
    let worker = Worker::start(direction.sides()?, cluster, options.clone())?;
    let stats = worker.report(operator, None)?.unwrap_or_default();
    say(&format!("No difference in {} keys.", stats.keys));
    operator.confirm(&direction.announce())?;
    users::create(accounts, || direction.replica())?;
    worker.submit(Job::Prepare);
    worker.report(operator, None)?;
    Ok(worker)
}

fn fence_and_compare(
    direction: &mut dyn Direction,
    worker: &Worker,
    options: &Options,
    operator: &Operator,
) -> anyhow::Result<CompareStats> {
    let start = Instant::now();
    direction.fence()?;
    worker.submit(Job::Finish(start + options.pause / 2));
    // The last tenth is for opening, or for lifting the fence.
    let watch = if options.fence_by_hand { QUIET_PERIOD } else { Duration::ZERO };
    let stats = worker.report(operator, Some(start + options.pause / 10 * 9 + watch))?;
    stats.ok_or_else(|| {
        let pause = format_seconds(options.pause);
        anyhow!("the last writes were not replicated and compared within the --pause of {pause}")
    })
}

fn report_unfinished(CompareStats { unfinished, .. }: &CompareStats) {
    if !unfinished.is_empty() {
        say(&format!(
            "Large keys that kept changing: {}. Their type, expiry time and length are equal, as \
             is the part of their content that could be compared in time:",
            unfinished.len()
        ));
        unfinished
            .iter()
            .take(MAX_LISTED_KEYS)
            .for_each(|key| say(&format!("  {}", describe_key(key))));
    }
}
