//! Finds out whether another voter would replicate much faster than the leader ("Giving way" in
//! `docs/internals/design.md`). Timeouts alone do not show that, since overload causes them too. So
//! after a timeout, all voters send each other probes, and the leader compares their
//! [measurements](measurement).

mod measurement;

use bytes::Bytes;
use messages::link_trials::TrialMessage;
use messages::{LogIndex, NodeId};
use states::{Micros, Raft, Role, Time};

use self::measurement::{ProbeState, TrialConclusion, TrialSeries};
use crate::group::outbox::PARCEL_BYTES;
use crate::group::requests::pending::{Request, RequestStage};
use crate::group::settings::ServerSettings;

/// How long a follower remembers a timeout. Large writes may be rare, and other requests succeed
/// between them.
const TIMEOUT_MEMORY: Micros = Micros(30_000_000);
/// Number of client timeouts without a trial after a series, since probes add to the load.
const PAUSE_TIMEOUTS: u64 = 2;

/// What a node remembers about link trials.
#[derive(Debug, Default)]
pub struct LinkTrials {
    client_timeout: Micros,
    first_probe_bytes: u64,
    probing: Option<ProbeState>,
    /// The leader's trials, while it holds any.
    series: Option<TrialSeries>,
    /// Until when timeouts cause no trial.
    paused_until: Time,
    /// When this follower's forwarded requests began to time out, and when the last one did.
    timeouts: Option<(Time, Time)>,
    outgoing: Vec<(NodeId, TrialMessage)>,
}

impl LinkTrials {
    pub fn new(settings: &ServerSettings) -> LinkTrials {
        let &ServerSettings { client_timeout, first_probe_bytes, .. } = settings;
        LinkTrials { client_timeout, first_probe_bytes, ..LinkTrials::default() }
    }

    /// Forgets the trials, which concern only the previous leader.
    pub fn reset(&mut self) {
        (self.probing, self.series, self.timeouts) = (None, None, None);
        self.paused_until = Time(0);
    }

    /// Returns the messages to send.
    pub fn take_messages(&mut self) -> Vec<(NodeId, TrialMessage)> {
        std::mem::take(&mut self.outgoing)
    }

    /// Notes a request that has timed out in the log of `leader`, or on its way there.
    pub fn on_timeout(&mut self, request: &Request, leader: NodeId, raft: &Raft, now: Time) {
        let bytes = request.bytes as u64;
        if leader == raft.replica.id {
            if matches!(request.stage, RequestStage::Appended(_)) {
                self.on_write_timed_out(bytes, raft, now);
            }
        } else if request.was_sent_without_reply() && raft.state().has_active_leader(&raft.replica)
        {
            let recent = self.timeouts.filter(|(_, latest)| now < *latest + TIMEOUT_MEMORY);
            self.timeouts = Some((recent.map_or(now, |(first, _)| first), now));
            self.outgoing.push((leader, TrialMessage::TimedOut { bytes }));
        }
    }

    /// Returns whether the requests that this node forwards to its leader keep timing out.
    pub fn forwards_time_out(&self, now: Time) -> bool {
        self.timeouts.is_some_and(|(first, latest)| {
            latest >= first + self.client_timeout && now < latest + TIMEOUT_MEMORY
        })
    }

    fn on_write_timed_out(&mut self, bytes: u64, raft: &Raft, now: Time) {
        if raft.state().role() != Role::Leader || now < self.paused_until {
            return;
        }
        if self.series.is_none() {
            self.series = Some(TrialSeries::new(now));
            self.begin_trial(raft, now);
        }
        if let Some(series) = &mut self.series {
            series.largest_frame = series.largest_frame.max(bytes);
        }
    }

    fn begin_trial(&mut self, raft: &Raft, now: Time) {
        let Some(series) = &mut self.series else { return };
        series.begin_trial(now, self.client_timeout);
        let trial = now.0;
        let voters = Vec::from_iter(raft.replica.membership().others(raft.replica.id));
        self.outgoing.extend(voters.iter().map(|voter| (*voter, TrialMessage::Start { trial })));
        self.begin_probing(trial, &voters, now);
    }

    fn begin_probing(&mut self, trial: u64, peers: &[NodeId], now: Time) {
        let size = self.first_probe_bytes;
        self.probing = Some(ProbeState::new(trial, peers, (size, self.client_timeout), now));
        self.outgoing.extend(peers.iter().map(|peer| (*peer, probe(trial, size))));
    }

    pub fn on_message(&mut self, from: NodeId, message: TrialMessage, raft: &Raft, now: Time) {
        let replica = &raft.replica;
        let (own, leader, members) =
            (replica.id, raft.state().leader(replica), replica.membership());
        match message {
            _ if !members.is_member(from) => {}
            TrialMessage::TimedOut { bytes } => {
                self.on_write_timed_out(bytes.min(u32::MAX.into()), raft, now);
            }
            TrialMessage::Start { trial } if leader == Some(from) && !replica.is_witness() => {
                let peers = Vec::from_iter(members.others(own).filter(|voter| *voter != from));
                self.begin_probing(trial, &peers, now);
            }
            TrialMessage::Start { .. } => {}
            TrialMessage::Probe { trial, padding } => {
                self.outgoing.push((from, TrialMessage::Echo { trial, padding }));
            }
            TrialMessage::Echo { trial, padding } => {
                let Some(probing) = self.probing.as_mut().filter(|it| it.trial == trial) else {
                    return;
                };
                let next = probing.on_echo(from, padding.len() as u64, now);
                self.outgoing.extend(next.map(|size| (from, probe(trial, size))));
                if let Some(leader) = leader.filter(|leader| *leader != own) {
                    let bytes = probing.reach(own, members);
                    self.outgoing.push((leader, TrialMessage::Measured { trial, bytes }));
                }
            }
            TrialMessage::Measured { trial, bytes } => {
                if self.probing.as_ref().is_some_and(|it| it.trial == trial)
                    && let Some(series) = &mut self.series
                {
                    let reach = series.reaches.entry(from).or_default();
                    *reach = bytes.min(u32::MAX.into()).max(*reach);
                }
            }
        }
    }

    /// Counts the entries that have been committed after `before` towards the leader's throughput.
    pub fn count_committed(&mut self, before: LogIndex, raft: &Raft) {
        let Some(series) = &mut self.series else { return };
        let (log, commit) = (raft.replica.log(), raft.replica.commit_index());
        let size = |index| log.entry_in_memory(LogIndex(index)).map_or(0, |it| it.size() as u64);
        series.committed_bytes += (before.0 + 1..=commit.0).map(size).sum::<u64>();
        // Entries count only once their whole frame has arrived.
        let uncommitted = raft.state().uncommitted_or_unsynced_bytes().unwrap_or(0);
        let next_frame = size(commit.0 + 1).max(uncommitted.min(PARCEL_BYTES) as u64);
        series.largest_frame = series.largest_frame.max(next_frame);
    }

    /// Judges the present trial if it has ended. If the leader has lost the series, returns the
    /// voters whose links are much faster.
    pub fn advance(&mut self, raft: &Raft, now: Time) -> Option<Vec<NodeId>> {
        let series = self.series.as_mut().filter(|it| now >= it.ends)?;
        let (replica, timeout) = (&raft.replica, self.client_timeout);
        // Right after a long request, no follower has answered a heartbeat lately, so none is
        // eligible.
        if now < series.ends + timeout
            && !series.reaches.is_empty()
            && !series.reaches.keys().any(|it| raft.state().is_eligible_successor(replica, *it))
        {
            return None;
        }
        let members = replica.membership();
        let reach = self.probing.as_ref()?.reach(replica.id, members);
        let faster =
            match series.end_trial((reach, members.followers(replica.id).count()), now, timeout) {
                TrialConclusion::Repeat => {
                    self.begin_trial(raft, now);
                    return None;
                }
                TrialConclusion::Stay => None,
                TrialConclusion::GiveWay(faster) => Some(faster),
            };
        (self.series, self.probing) = (None, None);
        self.paused_until = now + Micros(PAUSE_TIMEOUTS * timeout.0);
        faster
    }
}

fn probe(trial: u64, size: u64) -> TrialMessage {
    TrialMessage::Probe { trial, padding: Bytes::from(vec![0; size as usize]) }
}
