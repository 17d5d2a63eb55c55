//! The switch from a master to its replica, in either direction: compares, fences the master, compares
//! what has changed, and opens the replica. Must never leave both taking writes, nor neither without
//! saying so.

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

use self::changed_keys::FeedOn;
use self::claim::Claim;
use self::cutover::Inward;
use self::live_comparison::{QUIET, Tally};
use self::operator::User;
use self::rollback::Outward;
use self::worker::{Job, Sides, Worker};
use crate::access_comparison::{Access, Guard};
use crate::acl_translation::Account;
use crate::compare::{Difference, Kinship, MOST_DIFFERENCES, Pair, named};
use crate::inventory::{self, Ours, count_keys};
use crate::link::{Link, Phase};
use crate::source_server::Server;

/// Number of keys that a report names.
const NAMED: usize = 20;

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

/// What differs between the two directions.
trait Way {
    /// Connects to the replica.
    fn replica(&self) -> anyhow::Result<Client>;

    fn sides(&self) -> anyhow::Result<Sides>;

    /// Says what the fence changes, and how to undo it. Returns the question.
    fn announce(&self) -> String;

    /// Makes the master refuse writes.
    fn fence(&mut self) -> anyhow::Result<()>;

    /// Leaves the master as it was before the fence. Returns a sentence about that.
    fn lift(&mut self) -> String;

    /// Lets the replica take writes.
    fn open(&mut self) -> Result<(), NotOpened>;

    /// Says what the user has to do now.
    fn farewell(&self) -> String;
}

enum NotOpened {
    Surely(anyhow::Error),
    /// The order was sent, but not answered. The text says how to find out, and to go on.
    Perhaps(anyhow::Error, String),
}

/// Fails if there are any, and lists the first.
fn refuse_differences(all: Vec<Difference>) -> anyhow::Result<()> {
    let count = match all.len() {
        0 => return Ok(()),
        1 => "1 difference".to_owned(),
        count if count < MOST_DIFFERENCES => format!("{count} differences"),
        count => format!("at least {count} differences"),
    };
    all.iter().take(NAMED).for_each(|difference| say(&format!("  {difference}")));
    bail!("the comparison has found {count}; use --except to skip keys that are allowed to differ")
}

impl Options {
    fn wants(&self, key: &[u8]) -> bool {
        !self.except.iter().any(|pattern| store::glob::matches(pattern.as_bytes(), key))
    }
}

fn seconds(time: Duration) -> String {
    format!("{:.2} s", time.as_secs_f64())
}

/// Switches between the old server and the cluster at these addresses, or only compares them.
pub fn switch(server: &Server, at: Option<&str>, options: &Options) -> anyhow::Result<()> {
    let (ours, user) = (Ours::at(at), User::new(options.yes || options.compare)?);
    let mut old = server.connect()?;
    server.check_kind(&mut old)?;
    if !options.back {
        inventory::further_databases(&mut old)?.iter().for_each(|text| say(text));
    }
    if options.compare {
        return compare(server, &ours, options, &user);
    }
    let guards = (Guard::of_old(server)?, Guard::of_ours(&ours)?);
    let (from, to) = if options.back { (guards.1, guards.0) } else { guards };
    let mut access = Access { from, to };
    if options.users && !options.back && cutover::has_ended(server, &ours)? {
        if !options.fence_by_hand && !cutover::is_fenced(server)? {
            bail!(
                "the link has ended, but {server} is not fenced, so the migration may have been \
                 cancelled. To start over, run raft follow --replace. If the cluster has switched, \
                 add --fence-by-hand"
            );
        }
        let accounts = users::choose(&mut access, options, &user)?;
        if !accounts.is_empty() {
            user.confirm("The cluster has already switched. Migrate the missing users?")?;
            return users::create(&accounts, || ours.connect());
        }
    }
    let claim = Claim::take(&ours, &user)?;
    let link = || ours.cluster().map(|cluster| claim.link(cluster));
    let inward = match options.back {
        true => None,
        false => Some(Inward::begin(server, &ours, link()?, options)?),
    };
    let settings = inventory::settings(&mut access.from.client, &mut access.to.client);
    settings.iter().for_each(|text| say(text));
    check_sentinels(server, options).context("not switched")?;
    let accounts = users::choose(&mut access, options, &user).context("not switched")?;
    users::check_protection(&access, &accounts, options).context("not switched")?;
    let mut way: Box<dyn Way> = match inward {
        Some(inward) => Box::new(inward),
        None => Box::new(Outward::begin(server, &ours, link()?, &access.from, options, &user)?),
    };
    guide(&mut *way, claim, server, &ours, &accounts, options, &user)
}

/// Fails if Sentinels watch the old server, and no flag allows it.
fn check_sentinels(server: &Server, options: &Options) -> anyhow::Result<()> {
    if !options.allow_sentinels
        && let Some(refusal) = inventory::sentinels(server, &mut server.connect()?)?
    {
        bail!(refusal);
    }
    Ok(())
}

fn compare(server: &Server, ours: &Ours, options: &Options, user: &User) -> anyhow::Result<()> {
    let (mut old, status) = (server.connect()?, Link::new(ours.cluster()?).status()?);
    let is_followed = cutover::follows(&status, &server.info(&mut old, "replication")?);
    let tally = if is_followed && status.phase.is_open() && status.phase != Phase::Fenced {
        let _feed = FeedOn::new(ours.cluster()?)?;
        let worker =
            Worker::start(cutover::sides(server, ours)?, ours.cluster()?, options.clone())?;
        worker.report(user, None)?.unwrap_or_default()
    } else {
        let is_replica = is_followed || status.phase == Phase::Fenced;
        let kinship = if is_replica { Kinship::Replica } else { Kinship::Copy };
        let (total, mut node) = (count_keys(&mut old)?, ours.connect()?);
        let mut progress = Progress::default();
        progress.begin("comparing");
        let tell = |keys| {
            progress.show(|| format!("compared {keys} of about {total} keys"));
            user.goes_on()
        };
        let mut pair = Pair::new([&mut old, &mut node], kinship)?;
        let outcome = pair.at_rest(|key| options.wants(key), tell)?;
        drop(progress);
        refuse_differences(outcome.differences)?;
        Tally { keys: outcome.keys, ..Tally::default() }
    };
    tell_unfinished(&tally);
    let busy = match tally.busy {
        0 => String::new(),
        busy => format!("; {busy} changed while they were being read"),
    };
    Ok(print::line(format!("No difference in {} keys{busy}.", tally.keys))?)
}

fn guide(
    way: &mut dyn Way,
    claim: Claim,
    server: &Server,
    ours: &Ours,
    accounts: &[Account],
    options: &Options,
    user: &User,
) -> anyhow::Result<()> {
    let unswitched = |error: anyhow::Error| error.context("not switched");
    let feed = FeedOn::new(ours.cluster()?).map_err(unswitched)?;
    let (others, default) = accounts.split_at(accounts.partition_point(|it| !it.is_default()));
    let worker = prepare(way, ours.cluster()?, others, options, user).map_err(unswitched)?;
    // A Sentinel may have been restarted during the comparison.
    check_sentinels(server, options).map_err(unswitched)?;
    claim.extend_over(options.pause).map_err(unswitched)?;
    let start = Instant::now();
    let compared = behind_fence(way, &worker, options, user);
    let opened =
        compared.and_then(|tally| claim.confirm().map(|()| tally)).map_err(NotOpened::Surely);
    let tally = match opened.and_then(|tally| way.open().map(|()| tally)) {
        Ok(tally) => tally,
        Err(NotOpened::Surely(error)) => {
            say(&match claim.confirm() {
                Ok(()) => way.lift(),
                Err(why) => format!("The fence stays in place, since it may be another's: {why}."),
            });
            return Err(unswitched(error));
        }
        Err(NotOpened::Perhaps(error, advice)) => {
            say(&advice);
            return Err(error.context(
                "it is unknown whether the switch completed, so the fence stays in place",
            ));
        }
    };
    let took = start.elapsed();
    drop((feed, claim));
    // This may shut out the connections that the switch needs, so it comes last.
    let created = users::create(default, || way.replica());
    tell_unfinished(&tally);
    say(&way.farewell());
    if options.back && !accounts.is_empty() {
        say("Send the old server ACL SAVE or CONFIG REWRITE, or a restart removes its new users.");
    }
    let advice = if options.back { "set it with ACL SETUSER" } else { "repeat this with --users" };
    created.with_context(|| format!("switched, but without the default user; {advice}"))?;
    Ok(print::line(format!("Switched. Writes were paused for {}.", seconds(took)))?)
}

/// Does all that comes before the fence.
fn prepare(
    way: &dyn Way,
    cluster: Cluster,
    accounts: &[Account],
    options: &Options,
    user: &User,
) -> anyhow::Result<Worker> {
    let worker = Worker::start(way.sides()?, cluster, options.clone())?;
    let tally = worker.report(user, None)?.unwrap_or_default();
    say(&format!("No difference in {} keys.", tally.keys));
    user.confirm(&way.announce())?;
    users::create(accounts, || way.replica())?;
    worker.submit(Job::Prepare);
    worker.report(user, None)?;
    Ok(worker)
}

fn behind_fence(
    way: &mut dyn Way,
    worker: &Worker,
    options: &Options,
    user: &User,
) -> anyhow::Result<Tally> {
    let start = Instant::now();
    way.fence()?;
    worker.submit(Job::Finish(start + options.pause / 2));
    // The last tenth is for opening, or for lifting the fence.
    let watch = if options.fence_by_hand { QUIET } else { Duration::ZERO };
    let tally = worker.report(user, Some(start + options.pause / 10 * 9 + watch))?;
    tally.ok_or_else(|| {
        let pause = seconds(options.pause);
        anyhow!("the last writes were not replicated and compared within the --pause of {pause}")
    })
}

fn tell_unfinished(Tally { unfinished, .. }: &Tally) {
    if !unfinished.is_empty() {
        say(&format!(
            "Large keys that kept changing: {}. Their type, expiry time and length are equal, as \
             is the part of their content that could be compared in time:",
            unfinished.len()
        ));
        unfinished.iter().take(NAMED).for_each(|key| say(&format!("  {}", named(key))));
    }
}
