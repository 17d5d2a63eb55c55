//! The end of a run: all faults stop, and the cluster must recover without help.

use std::cmp::{Ordering, Reverse};
use std::collections::BTreeMap;

use messages::{Entry, LogIndex};
use rand::RngExt;
use servers::group::server::Server;
use servers::group::status::QueueLengths;
use servers::machine::StateMachine;

use crate::checks::Violation;
use crate::counters::Named;
use crate::coverage::Mark;
use crate::network::LinkId;
use crate::node::Node;
use crate::settings::Conditions;
use crate::workload::Workload;
use crate::world::{Event, World};

/// Longest time until all nodes have the same log, or one more has got a snapshot, microseconds.
/// Snapshots go to one node after the other, and a seed may generate parts of a hundred bytes.
pub(crate) const SETTLE_TIMEOUT: u64 = 20_000_000;
/// Time in which clients must get answers: the longest wait of a request, and some traffic.
const ANSWERED: u64 = 8_000_000;
/// Time in which nodes that catch up must come closer to the others.
const CAUGHT_UP_SOME: u64 = 4_000_000;
/// Time in which a node with a priority takes over, even after its first backoff.
const OFFERS_TAKE_EFFECT: u64 = 15_000_000;
/// Number of entries by which nodes are behind when requests pause for them.
pub(crate) const FAR_BEHIND: u64 = 200;
/// Size of an append that holds about one entry, in bytes.
pub(crate) const ONE_ENTRY: usize = 200;

/// Maximum number of election timeouts until there is a leader.
const TIMEOUTS_TO_ELECT: u64 = 10;

/// Maximum number of frames to and from a peer for each heartbeat, and for each request. The usual
/// number is lower.
const FRAMES_PER_HEARTBEAT: u64 = 6;
const FRAMES_PER_REQUEST: u64 = 12;
/// Maximum number of frames for each entry that a node must catch up with: an append, its reply,
/// and each of them again.
const FRAMES_PER_ENTRY: u64 = 4;

impl<W: Workload> World<W> {
    /// Liveness: when faults have stopped, a leader is elected, requests are answered, and all
    /// nodes come to hold and apply the same log. Some clusters first go through one more scenario.
    fn quiet_phase(&mut self) -> Result<(), Violation> {
        self.call_all_back()?;
        match (self.nodes.len(), self.random.random_range(0..10)) {
            _ if self.has_flips() => self.heal_flips()?,
            _ if self.conditions.scenario.profile.is_some() => {}
            (3.., 0..3) => self.serve_past_a_cut()?,
            (3..5, 3..5) => self.play_figure_8()?,
            (3.., 5..8) => self.run_flap_scenario()?,
            _ => {}
        }
        self.lose_node_during_promotion()?;
        self.use_up_budget()?;
        self.await_leader()?;
        let begun = self.now;
        let before = (self.requests_ended(), self.report.frames);
        let (behind, transfers) = (self.entries_behind(), self.observed.transfers);
        if !self.await_answers(4, 1_000_000, |_| {})? {
            return Err("liveness: eight quiet seconds, and clients were not answered".to_string());
        }
        self.check_frames(begun, before, behind)?;
        self.await_service()?;
        self.write_through_each()?;
        self.settle()?;
        self.check_leadership_settles(transfers)?;
        self.check_witness_at_rest()?;
        self.check_disks()?;
        self.check_databases()
    }

    /// Without faults, each transfer goes to a better voter, so there are fewer than there are nodes.
    /// `before` is their number when a leader was first elected after the faults.
    fn check_leadership_settles(&mut self, before: usize) -> Result<(), Violation> {
        if self.conditions.scenario.has_priorities {
            self.run_until(OFFERS_TAKE_EFFECT, |_| false)?;
        }
        match self.observed.transfers - before {
            count if count < self.nodes.len() => Ok(()),
            count => Err(format!("flapping: {count} leadership transfers without any fault")),
        }
    }

    /// Runs for at least `shortest` microseconds, and returns whether `per_client` requests for
    /// each client succeed in time. `route` chooses the nodes that clients ask.
    ///
    /// A majority may first have to catch up, at whatever rate the seed generated. So the time
    /// counts from the last progress on the entries that exist now; later entries buy no time.
    pub fn await_answers(
        &mut self,
        per_client: u64,
        shortest: u64,
        route: impl Fn(&mut World<W>),
    ) -> Result<bool, Violation> {
        let wanted = self.clients.outcomes.done + per_client * self.clients.active as u64;
        let (begun, target) = (self.now, self.longest_log());
        let is_served = |world: &World<W>| {
            world.now > begun + shortest && world.clients.outcomes.done >= wanted
        };
        let (mut least, mut progressed) = (self.backlog(target), begun);
        while self.now < progressed + ANSWERED {
            route(self);
            if self.run_until(100_000, is_served)? {
                return Ok(true);
            }
            let backlog = self.backlog(target);
            if backlog < least {
                (least, progressed) = (backlog, self.now);
            }
        }
        Ok(false)
    }

    /// Runs until `done` holds, and returns whether it does. The wait continues while nodes make
    /// progress on the entries that exist now, or on snapshots in their place.
    pub(crate) fn await_progress(
        &mut self,
        done: impl Fn(&World<W>) -> bool,
    ) -> Result<bool, Violation> {
        let target = self.longest_log();
        // A follower that discards conflicting entries falls further behind before it catches up.
        let mut setbacks_left = self.nodes.len() - 1;
        loop {
            let before = self.backlog(target);
            if self.catch_up_until(SETTLE_TIMEOUT, &done)? {
                return Ok(true);
            }
            match self.backlog(target).cmp(&before) {
                Ordering::Less => {}
                Ordering::Greater if setbacks_left > 0 => setbacks_left -= 1,
                Ordering::Greater | Ordering::Equal => return Ok(false),
            }
        }
    }

    /// How far the nodes are from `target`: the entries left to append and to apply, and then the
    /// bytes that have arrived of snapshots in their place.
    fn backlog(&self, target: u64) -> (u64, Reverse<usize>) {
        let (mut entries, mut received) = (0, 0);
        for node in &self.nodes {
            let (last, applied) = node.server().map_or((0, 0), |server| {
                (server.replica().log().last().index.0, server.applied().0)
            });
            entries += target.saturating_sub(last) + target.saturating_sub(applied);
            if applied < target {
                received += node.received_bytes();
            }
        }
        (entries, Reverse(received))
    }

    /// A node may vote and replicate, and still be unable to get its clients' writes applied.
    fn write_through_each(&mut self) -> Result<(), Violation> {
        for node in 0..self.nodes.len() {
            self.asked = vec![node];
            let serves =
                |world: &World<W>| world.observed.has_written(node) || world.is_witness(node);
            if !serves(self) && !self.catch_up_until(SETTLE_TIMEOUT, serves)? {
                return Err(format!("liveness: no write succeeds through {}", self.nodes[node].id));
            }
        }
        Ok(())
    }

    fn requests_ended(&self) -> u64 {
        self.clients.outcomes.total() + self.own_outcomes
    }

    /// Checks that the cluster recovers. Returns false if no intact majority is left for that.
    pub fn check_cluster_recovers(&mut self) -> Result<bool, Violation> {
        if self.stays_stranded()? {
            return Ok(false);
        }
        match self.quiet_phase() {
            // Corrupt memory may be found only now.
            Err(violation) if violation.starts_with("liveness") && self.is_stranded() => Ok(false),
            result => result.map(|()| true),
        }
    }

    /// Whether no intact majority is left, even after what is under way has ended.
    fn stays_stranded(&mut self) -> Result<bool, Violation> {
        let are_back = |world: &World<W>| world.nodes.iter().all(|it| it.is_intact() && it.is_up());
        if are_back(self) {
            return Ok(false);
        }
        self.run_until(self.under_way_for() + CAUGHT_UP_SOME, are_back)?;
        Ok(self.is_stranded())
    }

    pub(crate) fn end_faults(&mut self) -> Result<(), Violation> {
        let has_backlogs = self.conditions.scenario.bandwidth.is_some();
        // Slow syncs end later, in `serve_without`.
        self.conditions =
            Conditions { sync: self.conditions.sync, ..self.conditions.without_faults() };
        if has_backlogs {
            self.run_until(self.under_way_for(), |_| false)?;
        }
        (self.flipping, self.foreign) = (false, 0);
        self.correct_lists()?;
        // An empty node waits until the cluster has left the older program.
        if self.conditions.scenario.asks_peers && self.runs_older_program() {
            self.upgrade(self.now)?;
        }
        let is_planned =
            |event: &Event| matches!(event, Event::Shutdown { .. } | Event::Unthrottle { .. });
        while self.events.values().any(is_planned) {
            self.process_next_event()?;
        }
        self.hanging_disks.clear();
        self.repair_links();
        self.keep_fenced_twin()?;
        let absent = self.stop_minority()?;
        for node in 0..self.nodes.len() {
            if self.nodes[node].informants() == Some(0) {
                self.empty_disk(node, self.now)?;
            }
            self.nodes[node].repair_disk();
            self.resume(node)?;
            self.begin_sync(node)?; // checks for disk space
            if !self.nodes[node].is_up() && absent >> node & 1 == 0 {
                self.restart(node)?;
            }
        }
        self.serve_without(absent)?;
        self.check_replacement_serves()
    }

    /// Time until all syncs and frames have ended that are under way now.
    pub(crate) fn under_way_for(&self) -> u64 {
        let is_old = |event: &Event| matches!(event, Event::Sync { .. } | Event::Frame { .. });
        let old = self.events.iter().filter(|(_, event)| is_old(event));
        old.map(|((at, _), _)| at.saturating_sub(self.now)).max().unwrap_or(0)
    }

    /// Waits until a majority follows a leader, and returns the highest term. This must take at
    /// most ten election timeouts, counted from the last sync and the last frame of the time with
    /// faults: slow frames make nodes believe that they still hear a leader.
    pub fn await_leader(&mut self) -> Result<u64, Violation> {
        let longest = self.under_way_for() + TIMEOUTS_TO_ELECT * self.conditions.election;
        if !self.run_until(longest, |world| world.led().is_some())? {
            return Err(
                "liveness: ten election timeouts without trouble, and no leader".to_string()
            );
        }
        let terms = self.nodes.iter().filter_map(Node::replica).map(|replica| replica.term().0);
        Ok(terms.max().unwrap_or_default())
    }

    /// The nodes, the newest leader included, that follow it and are linked with it in both
    /// directions. `None` unless they are a majority of its voters.
    fn led(&self) -> Option<Vec<usize>> {
        let leader = self.nodes.iter().filter(|node| node.is_leader()).filter_map(Node::replica);
        let leader = leader.max_by_key(|replica| replica.term())?;
        let place = self.cluster.current_host_of(leader.id)?;
        let follows = |node: &usize| {
            let linked =
                !self.network.is_cut((place, *node)) && !self.network.is_cut((*node, place));
            linked
                && self.nodes[*node].server().is_some_and(|server| {
                    let leadership = server.leadership();
                    (leadership.leader, leadership.term) == (Some(leader.id), leader.term())
                })
        };
        let led: Vec<usize> = (0..self.nodes.len()).filter(follows).collect();
        let places = led.iter().fold(0, |places, place| places | 1 << place);
        let (voters, _) = self.voters_of(leader.log());
        voters.is_quorum(places).then_some(led)
    }

    /// Some links stay cut, but a majority of nodes reach each other: they must elect a leader and
    /// serve, and the nodes that do not hear the leader must not drive the terms up.
    fn serve_past_a_cut(&mut self) -> Result<(), Violation> {
        self.await_all_counting()?;
        // When all logs are equal, a vote is refused only by nodes that hear a leader.
        let at_rest = self.random.random_bool(0.5);
        if at_rest {
            self.asked.clear();
            self.run_until(5_000_000, World::is_settled)?;
        }
        let mark = match self.random.random_bool(0.5) {
            true => self.cut_one_way(),
            false => self.cut_to_a_bridge(),
        };
        let first = self.await_leader()?;
        if at_rest {
            self.run_until(TIMEOUTS_TO_ELECT * self.conditions.election, |_| false)?;
        }
        let shortest = TIMEOUTS_TO_ELECT * self.conditions.election;
        let served =
            self.await_answers(2, shortest, |world| world.asked = world.led().unwrap_or_default())?;
        self.asked = (0..self.nodes.len()).collect();
        if !served {
            return Err(format!("liveness: {}: not for eight seconds", mark.name()));
        }
        let last = self.await_leader()?;
        if last > first + 2 {
            return Err(format!("liveness: {}: terms rose from {first} to {last}", mark.name()));
        }
        self.report.coverage.add(mark);
        self.repair_links();
        Ok(())
    }

    /// Waits for nodes whose disks still hang, or were lost: they are no part of a majority yet.
    /// One that looks stale recovers again if it applies a write of its higher incarnation.
    pub(crate) fn await_all_counting(&mut self) -> Result<(), Violation> {
        self.run_until(self.under_way_for(), |_| false)?;
        let end = LogIndex(self.longest_log());
        let is_through = |it: &Server<_>| it.applied() >= end && !it.replica().is_recovering();
        let counts = |node: &Node<_>| match node.durable_state() {
            it if it.may_have_lost_data() => false,
            it => !it.looks_stale || node.server().is_some_and(is_through),
        };
        self.catch_up_until(SETTLE_TIMEOUT, |world| world.nodes.iter().all(counts)).map(drop)
    }

    /// Cuts all links from one node, or all links to it.
    fn cut_one_way(&mut self) -> Mark {
        let node = self.pick_victim();
        let outwards = self.random.random_bool(0.5);
        let cut = |&(from, to): &LinkId| if outwards { from == node } else { to == node };
        let links = self.network.all().filter(cut).collect();
        self.trace(|| format!("cut one way for long: {links:?}"));
        self.network.cut(links);
        Mark::ServedOneWay
    }

    /// Cuts links so that two halves reach each other only through one node.
    fn cut_to_a_bridge(&mut self) -> Mark {
        let bridge = self.pick_victim();
        let half = (self.nodes.len() - 1) / 2;
        let others: Vec<usize> = (0..self.nodes.len()).filter(|node| *node != bridge).collect();
        let here = |node: usize| others.iter().position(|other| *other == node).map(|at| at < half);
        let cut = |&(from, to): &LinkId| match (here(from), here(to)) {
            (Some(from), Some(to)) => from != to,
            _ => false,
        };
        let links = self.network.all().filter(cut).collect();
        self.trace(|| format!("a bridge for long, cut are {links:?}"));
        self.network.cut(links);
        Mark::ServedBridge
    }

    /// Returns how many snapshots the nodes have installed in this run.
    pub fn snapshots_installed(&self) -> u64 {
        self.report.coverage.of(Mark::SnapshotInstalled)
    }

    /// Stops new requests, and checks that all nodes come to the same log, apply all of it, and
    /// have nothing left that waits.
    fn settle(&mut self) -> Result<(), Violation> {
        self.asking = false;
        let installed = World::snapshots_installed;
        let (first, mut before) = (installed(self), installed(self));
        while !self.catch_up_until(SETTLE_TIMEOUT, World::is_settled)? {
            if installed(self) == before || installed(self) > first + self.nodes.len() as u64 {
                return Err("liveness: nodes did not converge".to_string());
            }
            before = installed(self);
        }
        // Both must hold at the same moment: while something is due by log time, no-op entries
        // still come.
        let rests = World::is_at_rest;
        if !self.run_until(SETTLE_TIMEOUT, rests)? {
            let loads: Vec<QueueLengths> =
                self.nodes.iter().filter_map(Node::server).map(Server::queue_lengths).collect();
            return Err(format!("bounds: nobody asks, and there wait {loads:?}"));
        }
        let is_tidy = |world: &World<W>| !world.nodes.iter().any(Node::has_received_file);
        if !is_tidy(self)
            && !self.run_until(SETTLE_TIMEOUT, |world| rests(world) && is_tidy(world))?
        {
            return Err("storage: at rest, a node keeps a snapshot that it was sent".to_string());
        }
        Ok(())
    }

    pub(crate) fn is_at_rest(&self) -> bool {
        self.nodes.iter().all(|node| is_idle(node) && node.is_at_rest()) && self.is_settled()
    }

    fn is_settled(&self) -> bool {
        let first = self.nodes[0].summary();
        let data_nodes = (0..self.nodes.len()).filter(|node| !self.is_witness(*node));
        let mut digests =
            data_nodes.map(|node| self.nodes[node].server().map(|it| it.machine().digest()));
        first.is_some()
            && self.nodes.iter().all(|node| node.summary() == first)
            && digests.next().is_some_and(|first| digests.all(|other| other == first))
            && self.own_batches.is_empty()
            && self.impatience.abandoned.is_empty()
            && !(0..self.conditions.clients).any(|client| self.clients.is_waiting(client))
    }

    /// Checks that all disks hold the same log, and that it is what was committed.
    fn check_disks(&self) -> Result<(), Violation> {
        let mut all: BTreeMap<LogIndex, Entry> = BTreeMap::new();
        for node in &self.nodes {
            let (base, entries) = node.read_back(&self.cluster)?;
            let committed =
                (base.index.0..).map(LogIndex).map_while(|index| self.checks.committed_term(index));
            let terms = entries.iter().map(|entry| entry.position.term);
            if !std::iter::once(base.term).chain(terms).eq(committed) {
                return Err(format!(
                    "storage: at rest, the disk of {} holds something else than was committed",
                    node.id
                ));
            }
            for entry in entries {
                let known = all.entry(entry.position.index).or_insert_with(|| entry.clone());
                if *known != entry {
                    return Err(format!("storage: at rest, the disk of {} differs", node.id));
                }
            }
        }
        Ok(())
    }

    /// Number of entries of the longest log that nodes have not committed, summed over all nodes.
    pub fn entries_behind(&self) -> u64 {
        let replicas = self.nodes[..self.conditions.nodes].iter().filter_map(Node::replica);
        let last = self.longest_log();
        replicas.map(|replica| last - replica.commit_index().0).sum()
    }

    pub(crate) fn longest_log(&self) -> u64 {
        let replicas = self.nodes.iter().filter_map(Node::replica);
        replicas.map(|replica| replica.log().last().index.0).max().unwrap_or(0)
    }

    /// Checks that the cluster sends only a few frames for each request and heartbeat, and for each
    /// entry that a node must catch up with.
    fn check_frames(&self, begun: u64, before: (u64, u64), behind: u64) -> Result<(), Violation> {
        let peers = self.nodes.len() as u64 - 1;
        let heartbeats = (self.now - begun) / (self.conditions.election / 6) + 1;
        let asked = self.requests_ended() - before.0;
        let frames = self.report.frames - before.1;
        let usual = FRAMES_PER_HEARTBEAT * heartbeats + FRAMES_PER_REQUEST * asked;
        if frames > peers * usual + FRAMES_PER_ENTRY * behind {
            return Err(format!(
                "storm: {frames} frames for {heartbeats} heartbeats, {asked} requests and {behind} \
                 entries to catch up with"
            ));
        }
        Ok(())
    }

    /// Like [`run_until`](Self::run_until), but adds time as long as nodes catch up, since a
    /// seed may generate no snapshots and one entry for each round trip. Only then may requests
    /// come as fast as entries travel, so only then do they pause for nodes that are far behind.
    pub(crate) fn catch_up_until(
        &mut self,
        longest: u64,
        done: impl Fn(&World<W>) -> bool,
    ) -> Result<bool, Violation> {
        let (was_asking, mut behind) = (self.asking, u64::MAX);
        let is_narrow = self.conditions.window == 1 && self.conditions.append_bytes <= ONE_ENTRY;
        let mut is_done = self.run_until(longest, &done)?;
        while !is_done && self.entries_behind() < behind {
            behind = self.entries_behind();
            self.asking &= behind < FAR_BEHIND || !is_narrow;
            is_done = self.run_until(CAUGHT_UP_SOME, &done)?;
        }
        if was_asking && !self.asking {
            self.resume_requests();
        }
        Ok(is_done)
    }

    pub(crate) fn resume_requests(&mut self) {
        self.asking = true;
        for client in 0..self.conditions.clients {
            self.schedule(self.now, Event::Ask { client });
        }
    }

    /// Runs until `done` holds, or for `longest` microseconds. Returns whether `done` holds.
    pub fn run_until(
        &mut self,
        longest: u64,
        done: impl Fn(&World<W>) -> bool,
    ) -> Result<bool, Violation> {
        let end = self.now + longest;
        while self.now < end {
            let slice = self.now + 20_000;
            while self.now < slice {
                self.process_next_event()?;
            }
            if done(self) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

fn is_idle<M: StateMachine>(node: &Node<M>) -> bool {
    node.server().is_some_and(|server| server.queue_lengths() == QueueLengths::default())
}
