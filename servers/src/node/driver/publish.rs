//! What the driver publishes after a turn: status, warnings and log lines.

use states::{Micros, Time};

use super::{Driver, DriverParts};
use crate::group::api::Status;
use crate::group::status::Leadership;
use crate::machine::StateMachine;
use crate::monitoring::decision_warnings;
use crate::monitoring::election_history::{self, EventKind};
use crate::monitoring::warnings::{LogLine, PollInputs};
use crate::os::clock::wall;
use crate::os::log::{Level, debug, info, log, warn};
use crate::peers::registry::LinkState;
use crate::storage::retention::RetentionInputs;

/// How long after publishing a status the next one may be deferred.
const MAX_STATUS_DELAY: Micros = Micros(1_000);

impl<M: StateMachine + 'static> Driver<M> {
    /// Publishes what the turn has changed.
    pub(super) fn publish(&mut self, applied_at: Time) {
        self.background_throttle.report_demand(&self.parts.server, &self.parts.background_worker);
        self.parts.mailbox.published().observer().after_turn(&self.parts.server, applied_at);
        let leadership = self.parts.server.leadership();
        if leadership != self.last_reported_leadership || !self.can_status_wait() {
            self.publish_status(leadership);
            self.is_status_stale = false;
        } else {
            self.is_status_stale |= !self.parts.server.skipped_bookkeeping();
        }
        self.parts
            .mailbox
            .feed()
            .publish(self.parts.server.change_feed_buffer_mut().take().unwrap_or_default());
        if leadership != self.last_reported_leadership {
            (self.parts.on_leadership)(leadership);
            self.log_change(leadership);
            self.last_reported_leadership = leadership;
        }
        // A sole voter that has stopped remains the leader, but no other cluster must yield to it.
        let is_led = leadership.leader.is_some() && !self.parts.server.view().settings.is_detached;
        if is_led != self.announces_leader {
            self.parts.transport.lock().learn_leader(is_led);
            self.announces_leader = is_led;
        }
    }

    /// Returns whether publishing the status can be deferred: the turn has only served reads, or
    /// has passed on requests that a later turn must finish. A client that gets the reply to a
    /// write must find its effects in the status.
    fn can_status_wait(&mut self) -> bool {
        let (server, (published_at, applied)) = (&mut self.parts.server, self.last_status_publish);
        let log = server.replica().log();
        let is_unfinished = (server.pending_request_count() > 0
            || log.durable_index() < log.last().index)
            && server.outbox().replies.is_empty()
            && server.outbox().splits.is_empty();
        (is_unfinished || (server.skipped_bookkeeping() && !self.is_status_stale))
            && server.applied() == applied
            && server.now()
                < self.lasting_problem_warnings.deadline().min(published_at + MAX_STATUS_DELAY)
            && self.admin_requests.is_empty()
    }

    fn publish_status(&mut self, leadership: Leadership) {
        let mut status = self.parts.server.status();
        let counts = self.parts.transport.lock().counts();
        let shapeless = counts.malformed + counts.unnamed; // dropped before the gate saw them
        status.refused_frames = shapeless + self.parts.frame_codec.refused().total();
        self.update_warnings(&mut status);
        let DriverParts { server, frame_codec, mailbox, .. } = &mut self.parts;
        frame_codec.directory.addresses.correct_members(&mut status.membership, status.id);
        if let Some(presence) = self.failure_detector.poll(server, &status) {
            mailbox.published().set_presence(presence);
        }
        self.last_status_publish = (server.now(), status.applied_index);
        mailbox.published().set_situation(self.lasting_problem_warnings.situation());
        mailbox.published().set_status(status, server.self_check(), leadership);
    }

    /// Adds present warnings to the status, and logs those that begin or end.
    fn update_warnings(&mut self, status: &mut Status) {
        let DriverParts {
            server, transport, frame_codec, writer, background_worker, mailbox, ..
        } = &mut self.parts;
        if server.now() < self.lasting_problem_warnings.deadline() {
            return self.lasting_problem_warnings.complete_status(status, server.evidence());
        }
        let mut facts = PollInputs::gather(server, transport.lock().as_ref(), frame_codec, writer);
        let snapshot = server
            .snapshots()
            .local
            .estimate_next_size(server.applier().bytes_since_snapshot())
            .max(mailbox.data_size());
        facts.disk_usage =
            background_worker.check_disk_usage(RetentionInputs { now: server.now(), snapshot });
        mailbox.published().set_disk_usage(facts.disk_usage);
        if let Some(volume) = facts.disk_usage.volume {
            server.fit_budget_to_disk(volume.available);
        }
        if !facts.disk_usage.is_low() && server.snapshots().is_retry_due(server.view()) {
            server.request_snapshot();
        }
        mailbox.published().observer().exchange_facts(&mut facts);
        let link = |peer| {
            let transport = transport.lock();
            match transport.link_failure(peer) {
                _ if transport.is_trying(peer) => LinkState::Trying,
                Some(_) => LinkState::Failed,
                None => LinkState::Up,
            }
        };
        for (peer, address) in frame_codec.directory.redial(server, link) {
            transport.lock().reconnect(peer, &address);
        }
        for notice in
            self.lasting_problem_warnings.poll(server.now(), status, &facts, &frame_codec.directory)
        {
            match notice {
                LogLine::Wrong(text) => warn!("{text}"),
                LogLine::Over(text) => info!("{text}"),
            }
        }
    }

    fn log_change(&mut self, new: Leadership) {
        let (old, own) = (self.last_reported_leadership, self.parts.server.replica().id);
        let follows = new.leader.filter(|leader| new.leader != old.leader && *leader != own);
        if new.role == old.role && follows.is_none() {
            return;
        }
        let level =
            if self.lasting_problem_warnings.changes_role() { Level::Info } else { Level::Debug };
        if new.role != old.role {
            log!(level, "{} in term {}, was {}", new.role, new.term, old.role);
        }
        if let Some(leader) = follows {
            let (at, term, what) = (wall(), new.term, EventKind::Follows(leader));
            self.parts
                .mailbox
                .published()
                .update_history(|history| history.add(election_history::Event { at, term, what }));
            log!(
                level,
                "following {} in term {}",
                self.parts.frame_codec.directory.display_name(leader),
                new.term
            );
        }
    }

    /// Logs and records the decisions that the Raft core has made.
    pub(super) fn log_decisions(&mut self) {
        let DriverParts { server, frame_codec, mailbox, .. } = &mut self.parts;
        let decisions = std::mem::take(&mut server.outbox().decisions);
        let term = server.replica().term();
        for decision in decisions {
            debug!("decided {decision:?}");
            mailbox
                .published()
                .update_history(|history| history.record_decision(wall(), term, &decision));
            self.lasting_problem_warnings.record_decision(&decision);
            let directory = &frame_codec.directory;
            decision_warnings::log_decision(&decision, |id| directory.display_name(id));
            if let Some(warning) =
                self.replication_warnings.warning(&decision, |id| directory.display_name(id))
            {
                warn!("{warning}");
            }
        }
    }
}
