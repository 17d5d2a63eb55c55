//! Changes the members of a cluster by `raft member`, as operators do, and measures each change.

use std::collections::BTreeSet;
use std::io::Read;
use std::process::{Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use client::{cluster, status};
use console::exit::UNAVAILABLE;
use testbed::Cluster;
use testbed::load::Load;

use super::{NODES, Step};

/// How long clients go on after each change, so that its effects are not measured with the next.
const REST: Duration = Duration::from_secs(1);
/// Time from the admin request to replace one of the first nodes until the leader is killed.
const KILL_AFTER: [Duration; NODES as usize] =
    [Duration::from_millis(20), Duration::from_millis(100), Duration::from_millis(300)];
/// How long a killed node is down.
const DOWN: Duration = Duration::from_millis(500);
/// Time until a refused order is given again.
const AGAIN: Duration = Duration::from_millis(100);
/// Time between two checks of a running command.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// No change takes longer, even of a cluster with many keys.
const LIMIT: Duration = Duration::from_secs(900);

/// The members of a cluster to which clients write.
pub struct Members<'a> {
    /// The nodes.
    pub cluster: &'a mut Cluster,
    /// The clients.
    pub writes: &'a Load,
    /// Whether the leader is killed during each replacement.
    pub kills: bool,
    /// Is told each step when it is done.
    pub tell: &'a mut dyn FnMut(Step),
}

/// An admin request to change the members.
struct ChangeRequest<'a> {
    words: &'a [&'a str],
    /// Numbers of the nodes that are no members afterwards.
    leave: &'a [usize],
    /// Time from the admin request until the leader is killed.
    kill_after: Option<Duration>,
}

impl Members<'_> {
    /// Lets the clients write for a while, adds two nodes, removes them, and then replaces each of
    /// the first nodes.
    ///
    /// # Errors
    /// If a command fails, a node ends by itself, or the cluster does not come to rest.
    pub fn change(&mut self, before: Duration) -> Result<()> {
        self.writes.take_longest_gap();
        thread::sleep(before);
        self.told("no change", before, None);
        let added = [self.add()?, self.add()?];
        let [one, other] = added.map(|node| self.name(node));
        let words = ["remove", &one, &other];
        let request = ChangeRequest { words: &words, leave: &added, kill_after: None };
        self.carry_out(&format!("nodes {one} and {other} removed"), &request)?;
        (1..).zip(KILL_AFTER).try_for_each(|(old, after)| self.replace(old, after))
    }

    fn add(&mut self) -> Result<usize> {
        let new = self.cluster.join()?;
        let (name, address) = (self.name(new), self.cluster.node(new).address.clone());
        let request = ChangeRequest { words: &["add", &address], leave: &[], kill_after: None };
        self.carry_out(&format!("node {name} added, until it votes"), &request)?;
        Ok(new)
    }

    fn replace(&mut self, old: usize, kill_after: Duration) -> Result<()> {
        let new = self.cluster.join()?;
        let (gone, name) = (self.name(old), self.name(new));
        let address = self.cluster.node(new).address.clone();
        let words = ["replace", &gone, &address];
        let kill_after = self.kills.then_some(kill_after);
        let killed = if self.kills { ", leader killed" } else { "" };
        let request = ChangeRequest { words: &words, leave: &[old], kill_after };
        self.carry_out(&format!("node {gone} replaced by {name}{killed}"), &request)
    }

    fn name(&mut self, node: usize) -> String {
        self.cluster.node(node).name.clone()
    }

    /// Submits an admin request until it is carried out, and stops the nodes that have left.
    fn carry_out(&mut self, what: &str, request: &ChangeRequest) -> Result<()> {
        self.writes.take_longest_gap();
        let (start, mut kill_after) = (Instant::now(), request.kill_after);
        let mut refused = None;
        let took = loop {
            let (status, ended, error) = self.run(request.words, kill_after.take())?;
            // A command whose leader dies cannot know whether the admin request is carried out.
            if status.success() || (self.kills && self.are_without(request.leave)) {
                break ended - start;
            }
            let later = status.code() == Some(UNAVAILABLE.into()) || self.kills;
            ensure!(later && start.elapsed() < LIMIT, "{}: {error}", request.words.join(" "));
            refused = Some(error);
            thread::sleep(AGAIN);
        };
        request.leave.iter().try_for_each(|node| self.cluster.retire(*node))?;
        self.cluster.wait_until_all_follow()?;
        thread::sleep(REST);
        self.told(what, took, refused);
        Ok(())
    }

    fn told(&mut self, what: &str, took: Duration, refused: Option<String>) {
        let pause = Some(self.writes.take_longest_gap());
        (self.tell)(Step { what: what.to_owned(), took, pause, refused });
    }

    /// Runs `raft member`, and kills and restarts the leader meanwhile, or soon afterwards if the
    /// command ends before. Returns its status, the time of its end, and its error.
    fn run(
        &mut self,
        words: &[&str],
        mut kill_after: Option<Duration>,
    ) -> Result<(ExitStatus, Instant, String)> {
        let mut command = Command::new(&self.cluster.node(1).program);
        command.arg("member").args(words).args([
            "--yes",
            "--at",
            &self.cluster.members().join(","),
        ]);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
        let start = Instant::now();
        let mut process = command.spawn().context("cannot run raft member")?;
        self.cluster.watch(&process)?;
        let (mut ended, mut down) = (None, None);
        loop {
            if ended.is_none() {
                ended = process.try_wait()?.map(|status| (status, Instant::now()));
            }
            if kill_after.take_if(|after| start.elapsed() >= *after).is_some() {
                let (leader, ..) = self.cluster.wait_for_leader(Instant::now())?;
                self.cluster.kill_at_once(&[leader])?;
                down = Some((leader, Instant::now()));
            }
            if let Some((node, _)) = down.take_if(|(_, since)| since.elapsed() >= DOWN) {
                self.cluster.start_node(node)?;
            }
            if let (Some((status, end)), None, None) = (ended, kill_after, down) {
                let mut error = String::new();
                process.stderr.take().context("no errors")?.read_to_string(&mut error)?;
                return Ok((status, end, error.trim().to_owned()));
            }
            self.cluster.check()?;
            ensure!(start.elapsed() < LIMIT, "{} takes longer than {LIMIT:?}", words.join(" "));
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Returns whether all nodes vote except these, and no change is under way.
    fn are_without(&self, gone: &[usize]) -> bool {
        let nodes = self.cluster.nodes.iter().filter(|node| !gone.contains(&node.number));
        let members = self.cluster.members();
        let wanted = nodes.map(|node| &node.address).filter(|address| members.contains(address));
        let wanted: BTreeSet<&String> = wanted.collect();
        let asked = cluster::Cluster::new(Some(&members.join(",")));
        asked.and_then(|mut cluster| status::ask(&mut cluster)).is_ok_and(|status| {
            let voters = status.members.iter().filter(|member| member.voter);
            !status.changing
                && voters.map(|member| &member.address).collect::<BTreeSet<_>>() == wanted
        })
    }
}
