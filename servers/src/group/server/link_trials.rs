//! Runs [link trials](crate::group::admin::link_trials) when writes time out, and makes a leader
//! that loses them transfer leadership.

use bytes::Bytes;
use messages::link_trials::TrialMessage;
use messages::{Content, Level, LogIndex, NodeId};
use states::{Micros, Role};

use super::Server;
use crate::group::admin::link_trials::{LinkTrials, ProbeState, TrialConclusion, TrialSeries};
use crate::group::outbox::PARCEL_BYTES;
use crate::group::requests::pending::{Request, RequestStage};
use crate::machine::StateMachine;
use crate::os::log::warn;

/// How long a follower remembers a timeout. Large writes may be rare, and other requests succeed
/// between them.
const TIMEOUT_MEMORY: Micros = Micros(30_000_000);

impl<M: StateMachine> Server<M> {
    /// Notes a request that has timed out in the leader's log, or on its way there.
    pub(super) fn note_timeout(&mut self, request: &Request) {
        let Some((leader, _)) = self.requests.led_by else { return };
        let bytes = request.bytes as u64;
        if leader == self.replica().id {
            if matches!(request.stage, RequestStage::Appended(_)) {
                self.on_write_timed_out(bytes);
            }
        } else if request.was_sent_without_reply() && self.has_active_leader() {
            let timeouts = &mut self.admin.trials.timeouts;
            let recent = timeouts.filter(|(_, latest)| self.now < *latest + TIMEOUT_MEMORY);
            *timeouts = Some((recent.map_or(self.now, |(first, _)| first), self.now));
            self.send_for_trial(leader, TrialMessage::TimedOut { bytes });
        }
    }

    /// Returns the leader if the requests that this node forwards to it keep timing out.
    pub(crate) fn unresponsive_leader(&self) -> Option<NodeId> {
        let (first, latest) = self.admin.trials.timeouts?;
        let is_repeated = latest >= first + self.settings.client_timeout;
        let leader = self.state().leader(self.replica());
        leader.filter(|_| is_repeated && self.now < latest + TIMEOUT_MEMORY)
    }

    /// Clears the state of link trials, which applies only to the previous leader.
    pub(super) fn reset_link_trials(&mut self) {
        self.admin.trials = LinkTrials::default();
    }

    fn on_write_timed_out(&mut self, bytes: u64) {
        if self.state().role() != Role::Leader || self.now < self.admin.trials.cooldown_until {
            return;
        }
        if self.admin.trials.series.is_none() {
            self.admin.trials.series = Some(TrialSeries::new(self.now));
            self.begin_trial();
        }
        if let Some(series) = &mut self.admin.trials.series {
            series.largest_frame = series.largest_frame.max(bytes);
        }
    }

    fn begin_trial(&mut self) {
        let Some(series) = &mut self.admin.trials.series else { return };
        series.begin_trial(self.now, self.settings.client_timeout);
        let (trial, replica) = (self.now.0, self.replica());
        let voters = Vec::from_iter(replica.membership().others(replica.id));
        for voter in &voters {
            self.send_for_trial(*voter, TrialMessage::Start { trial });
        }
        self.begin_probing(trial, &voters);
    }

    fn begin_probing(&mut self, trial: u64, peers: &[NodeId]) {
        let size = self.settings.first_probe_bytes;
        let limits = (size, self.settings.client_timeout);
        self.admin.trials.probing = Some(ProbeState::new(trial, peers, limits, self.now));
        peers.iter().for_each(|peer| self.send_probe(*peer, trial, size));
    }

    fn send_probe(&mut self, to: NodeId, trial: u64, size: u64) {
        let padding = Bytes::from(vec![0; size as usize]);
        self.send_for_trial(to, TrialMessage::Probe { trial, padding });
    }

    fn send_for_trial(&mut self, to: NodeId, message: TrialMessage) {
        if self.replica().log().level() >= Level::FOURTEENTH {
            self.send(to, Content::LinkTrial(message));
        }
    }

    pub(super) fn on_trial_message(&mut self, from: NodeId, message: TrialMessage) {
        let (own, leader) = (self.replica().id, self.state().leader(self.replica()));
        let members = self.raft.replica.membership();
        let trials = &mut self.admin.trials;
        let probing = |trial| move |it: &&mut ProbeState| it.trial == trial;
        match message {
            _ if !members.is_member(from) => {}
            TrialMessage::TimedOut { bytes } => self.on_write_timed_out(bytes.min(u32::MAX.into())),
            TrialMessage::Start { trial } if leader == Some(from) => {
                let peers = Vec::from_iter(members.others(own).filter(|voter| *voter != from));
                if !self.replica().is_witness() {
                    self.begin_probing(trial, &peers);
                }
            }
            TrialMessage::Start { .. } => {}
            TrialMessage::Probe { trial, padding } => {
                self.send_for_trial(from, TrialMessage::Echo { trial, padding });
            }
            TrialMessage::Echo { trial, padding } => {
                let Some(probing) = trials.probing.as_mut().filter(probing(trial)) else { return };
                let next = probing.on_echo(from, padding.len() as u64, self.now);
                let bytes = probing.reach(own, members);
                next.into_iter().for_each(|size| self.send_probe(from, trial, size));
                if let Some(leader) = leader.filter(|leader| *leader != own) {
                    self.send_for_trial(leader, TrialMessage::Measured { trial, bytes });
                }
            }
            TrialMessage::Measured { trial, bytes } => {
                if trials.probing.as_mut().filter(probing(trial)).is_some()
                    && let Some(series) = &mut trials.series
                {
                    let reach = series.reaches.entry(from).or_default();
                    *reach = bytes.min(u32::MAX.into()).max(*reach);
                }
            }
        }
    }

    /// Counts the entries that have been committed after `before` towards the leader's throughput.
    pub(super) fn count_committed_for_trials(&mut self, before: LogIndex) {
        let Some(series) = &mut self.admin.trials.series else { return };
        let (log, commit) = (self.raft.replica.log(), self.raft.replica.commit_index());
        let size = |index| log.entry_in_memory(LogIndex(index)).map_or(0, |it| it.size() as u64);
        series.committed_bytes += (before.0 + 1..=commit.0).map(size).sum::<u64>();
        // Entries count only once their whole frame has arrived.
        let uncommitted = self.raft.state().uncommitted_or_unsynced_bytes().unwrap_or(0);
        let next_frame = size(commit.0 + 1).max(uncommitted.min(PARCEL_BYTES) as u64);
        series.largest_frame = series.largest_frame.max(next_frame);
    }

    /// Judges the present trial if it has ended.
    pub(super) fn advance_link_trials(&mut self) {
        let Some(series) = self.admin.trials.series.as_ref().filter(|it| self.now >= it.ends)
        else {
            return;
        };
        let (replica, timeout) = (&self.raft.replica, self.settings.client_timeout);
        // Right after a long request, no follower has answered a heartbeat lately, so none is
        // eligible.
        if self.now < series.ends + timeout
            && !series.reaches.is_empty()
            && !series.reaches.keys().any(|it| self.can_take_over(*it))
        {
            return;
        }
        let LinkTrials { series: Some(series), probing: Some(probing), .. } =
            &mut self.admin.trials
        else {
            return;
        };
        let members = replica.membership();
        let own = (probing.reach(replica.id, members), members.followers(replica.id).count());
        match series.end_trial(own, self.now, timeout) {
            TrialConclusion::Repeat => return self.begin_trial(),
            TrialConclusion::Stay => {}
            TrialConclusion::GiveWay(better) => self.give_way_to_one_of(better),
        }
        self.admin.trials.suspend(self.now, timeout);
    }

    fn can_take_over(&self, voter: NodeId) -> bool {
        self.state().is_eligible_successor(self.replica(), voter)
            && self.vitals_of(voter).is_some_and(|it| it.is_intact)
    }

    fn give_way_to_one_of(&mut self, voters: Vec<NodeId>) {
        let fit = voters.into_iter().filter(|voter| self.can_take_over(*voter));
        let Some(successor) = fit.max_by_key(|voter| self.state().match_index(*voter)) else {
            return;
        };
        warn!(
            "giving up leadership, because writes time out and the links between the other nodes \
             are much faster: check the speed and the MTU of this host's links"
        );
        self.admin.requests.add_resignation(successor, self.now, self.settings.client_timeout);
    }
}
