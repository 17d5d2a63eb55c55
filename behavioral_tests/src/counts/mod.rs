//! Clients increment a key while nodes are killed and restarted. Afterwards, no acknowledged
//! increment may be missing. In sessions, the outcome of each increment must become known; without
//! sessions, none is sent twice.

mod checks;

use std::collections::BTreeMap;
use std::fmt;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use client::{Client, Reply};
use linearizability::kv;
use testbed::history::History;
use testbed::load::{self, Load, Mix};
use testbed::{Builder, Cluster};

pub use checks::{out_of_bounds, violations};

use crate::cluster_options::TIMEOUT;

/// Permitted outcomes of an increment, and of the messages of a session.
const USUAL: [&str; 10] = [
    "ok",
    "UNCERTAIN",
    "CLUSTERDOWN",
    "LOADING",
    "TRYAGAIN",
    "no answer",
    "not sent",
    "not applied",
    "lost",
    "repeated",
];
/// How long the leader outlives its followers, every other time that all nodes are killed.
const ALONE: Duration = Duration::from_millis(20);

/// Settings of a run.
#[derive(Debug)]
pub struct Plan {
    /// The cluster to start.
    pub cluster: Builder,
    /// Number of acknowledged increments after which the run ends.
    pub counts: u64,
    /// Number of concurrent clients.
    pub clients: usize,
    /// Whether each client uses a session, and asks for the outcome of increments whose reply was
    /// lost.
    pub sessions: bool,
    /// Number of times that the leader is killed, evenly spread over the increments.
    pub leader_kills: u64,
    /// Number of times that all nodes are killed together, after that and in the same steps.
    pub kills_of_all: u64,
}

/// The result of a run.
#[derive(Debug)]
pub struct Report {
    /// Replies to all acknowledged increments, in any order.
    pub answers: Vec<i64>,
    /// Number of increments that may or may not have taken effect. In sessions, the number of
    /// replies that said so for the time being.
    pub uncertain: u64,
    /// Number of increments that were refused and surely have no effect.
    pub refused: u64,
    /// In sessions, the numbers of increments whose reply was lost, that were reported as not
    /// applied, and that were sent again after their reply.
    pub in_sessions: [u64; 3],
    /// The final value of the key, read through each node in turn.
    pub finals: Vec<i64>,
    /// Number of times that the leader was killed.
    pub leader_kills: u64,
    /// Number of times that all nodes were killed together.
    pub kills_of_all: u64,
    /// Time from the first start to the last read.
    pub elapsed: Duration,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "acknowledged  {}", self.answers.len())?;
        writeln!(f, "uncertain     {}", self.uncertain)?;
        writeln!(f, "refused       {}", self.refused)?;
        let [lost, closed, repeated] = self.in_sessions;
        writeln!(f, "in sessions   {lost} lost, {closed} not applied, {repeated} repeated")?;
        writeln!(f, "final         {}", self.finals.last().copied().unwrap_or(0))?;
        writeln!(f, "kills         {} leaders, {} x all", self.leader_kills, self.kills_of_all)?;
        write!(f, "seconds       {:.1}", self.elapsed.as_secs_f64())
    }
}

/// Runs a cluster as planned. The nodes never outlive the calling thread, however it ends.
///
/// # Errors
/// If the cluster cannot be created, a node ends by itself, no increment is acknowledged for a
/// minute, or a node gives a reply that is never permitted.
pub fn run(plan: &Plan) -> Result<Report> {
    let begun = Instant::now();
    let mut cluster = plan.cluster.start()?;
    let history = History::new();
    let load = load::Plan {
        clients: plan.clients,
        goal: Some(plan.counts),
        sessions: plan.sessions,
        ..load::Plan::new(Mix::Increments, "counts", 1)
    };
    let load = Load::start(&history, cluster.addresses(), load);
    let killed = kill_and_restart(plan, &mut cluster, &load);
    let outcomes = load.stop().outcomes;
    // Checked before `killed`, as a wrong reply explains more than a time-out that follows from it.
    let [refused, uncertain] = without_reply(&outcomes)?;
    killed?;
    let count = |word| outcomes.get(word).copied().unwrap_or(0);
    let answers = history.events().into_iter().filter_map(|event| event.operation.replies);
    let answers = answers.flatten().filter_map(|reply| match reply {
        kv::Reply::Integer(answer) => Some(answer),
        _ => None,
    });
    Ok(Report {
        answers: answers.collect(),
        uncertain,
        refused,
        in_sessions: ["lost", "not applied", "repeated"].map(count),
        finals: read_everywhere(&mut cluster, &history)?,
        leader_kills: plan.leader_kills,
        kills_of_all: plan.kills_of_all,
        elapsed: begun.elapsed(),
    })
}

/// Returns how many increments surely had no effect, and how many may have had one.
///
/// # Errors
/// If one was answered in a way that is never permitted.
fn without_reply(outcomes: &BTreeMap<String, u64>) -> Result<[u64; 2]> {
    let wrong = outcomes.keys().find(|word| !USUAL.contains(&word.as_str()));
    ensure!(wrong.is_none(), "a count was answered by {wrong:?}");
    let count = |words: &[&str]| words.iter().filter_map(|word| outcomes.get(*word)).sum();
    let refused = count(&["CLUSTERDOWN", "LOADING", "TRYAGAIN", "not sent"]);
    Ok([refused, count(&["UNCERTAIN", "no answer"])])
}

/// Kills and restarts nodes as planned. Returns once all increments are acknowledged.
fn kill_and_restart(plan: &Plan, cluster: &mut Cluster, load: &Load) -> Result<()> {
    let kills = plan.leader_kills + plan.kills_of_all;
    let step = plan.counts / (kills + 1);
    for kill in 1..=kills {
        load.wait_for(kill * step, cluster)?;
        if kill <= plan.leader_kills {
            let (leader, ..) = cluster.wait_for_leader(Instant::now())?;
            cluster.kill_at_once(&[leader])?;
            // Progress without the leader leaves it something to catch up on.
            load.wait_for(kill * step + step / 4, cluster).context("after a leader's death")?;
            cluster.start_node(leader)?;
        } else {
            kill_all(kill - plan.leader_kills, cluster)?;
            (1..=cluster.nodes.len()).try_for_each(|node| cluster.start_node(node))?;
        }
    }
    load.wait_for(plan.counts, cluster)
}

/// Kills all nodes. Every other time, the leader is the last to die: increments that it had wrongly
/// acknowledged on its own would then be lost.
fn kill_all(time: u64, cluster: &mut Cluster) -> Result<()> {
    let mut nodes: Vec<usize> = (1..=cluster.nodes.len()).collect();
    if time.is_multiple_of(2) {
        let (leader, ..) = cluster.wait_for_leader(Instant::now())?;
        nodes.retain(|node| *node != leader);
        cluster.kill_at_once(&nodes)?;
        thread::sleep(ALONE);
        nodes = vec![leader];
    }
    cluster.kill_at_once(&nodes)
}

/// Returns the value as read through each node, one after the other.
fn read_everywhere(cluster: &mut Cluster, history: &History) -> Result<Vec<i64>> {
    cluster.wait_until_all_follow()?;
    let key = history.keys(b"").pop_first().context("nothing was counted")?;
    let read = |address: String| match Client::connect(&address, TIMEOUT)?.call(&[b"GET", &key[..]])
    {
        Ok(Reply::Bulk(value)) => Ok(String::from_utf8(value)?.parse()?),
        other => bail!("{address}: the value was answered by {other:?}"),
    };
    cluster.addresses().into_iter().map(read).collect()
}
