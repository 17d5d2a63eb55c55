//! What the driver sends after a turn: messages, log writes, background tasks and replies.

use std::sync::Arc;

use super::{Driver, DriverParts};
use crate::machine::StateMachine;
use crate::node::driver_io::send_all;
use crate::os::log::info;
use crate::transport::Lane;

impl<M: StateMachine + 'static> Driver<M> {
    /// Updates the heartbeat frames that the keep-alive thread sends while the event loop is busy,
    /// if the message, the leader or this node's incarnation has changed.
    pub(super) fn update_keep_alive_frames(&mut self) {
        let DriverParts { server, keep_alive_thread, frame_codec, .. } = &self.parts;
        let sign = (server.keep_alive_envelope(), server.leadership().leader, server.incarnation());
        if sign != self.last_keep_alive_inputs {
            let encode = |to| {
                let (incarnation, envelopes) = (server.incarnation(), [sign.0.clone()?]);
                Some((to, frame_codec.encode_frame(incarnation, to, Lane::Control, &envelopes)))
            };
            keep_alive_thread.set_frames(
                server.keep_alive_recipients().into_iter().filter_map(encode).collect(),
            );
            self.last_keep_alive_inputs = sign;
        }
    }

    /// After a membership change, connects to members that are new or have a new address, and
    /// records their names.
    pub(super) fn update_peer_connections(&mut self) {
        let members = self.parts.server.replica().membership();
        if Arc::ptr_eq(members, &self.last_connected_membership) {
            return;
        }
        // Invalidate the keep-alive frames, because their recipients may have changed.
        (self.last_connected_membership, self.last_keep_alive_inputs.1) =
            (Arc::clone(members), None);
        let mut transport = self.parts.transport.lock();
        for contact in &members.contacts {
            if self.parts.frame_codec.directory.learn(contact) {
                transport.learn_name(contact.node, &contact.name);
                transport.connect(contact.node, &contact.peer);
            }
        }
        if members.version > 0 {
            transport.learn_members(&Vec::from_iter(members.all()));
            info!("{}", self.parts.frame_codec.directory.members(members));
        }
    }

    /// Drains the server's outbox: submits background tasks, sends messages to peers, queues log
    /// writes, and then replies to clients. Work that others are waiting for goes first.
    pub(super) fn dispatch_outbox(&mut self) {
        let DriverParts {
            server,
            transport,
            frame_codec,
            writer,
            outcome_file,
            background_worker,
            mailbox,
            ..
        } = &mut self.parts;
        if server.outbox().is_empty() && server.outbox().decisions.is_empty() {
            return;
        }
        server
            .outbox()
            .decisions
            .iter()
            .for_each(|it| mailbox.published().observer().on_decision(it));
        server.outbox().outcome_updates.drain(..).for_each(|update| outcome_file.update(&update));
        for task in std::mem::take(&mut server.outbox().tasks) {
            background_worker.submit(task, || server.empty_state(), server.has_room_for_snapshot());
        }
        background_worker.cancel_early_restore_if(|| !server.has_room_for_snapshot());
        let sends = server.outbox().sends.take();
        let unsent = send_all(
            transport.lock().as_mut(),
            (frame_codec, server.incarnation(), mailbox),
            &sends,
        );
        for (to, _, envelopes) in unsent {
            server.on_send_failed(*to, envelopes);
        }
        let now = server.now();
        let outbox = server.outbox();
        let serves_peers = sends.iter().any(|(_, lane, _)| *lane == Lane::Log);
        let is_other_work = serves_peers || !outbox.jobs.is_empty();
        for job in outbox.jobs.drain(..) {
            writer.submit(job);
        }
        let callers = self.reply_channels.caller_count();
        for (token, outcome) in outbox.replies.drain(..) {
            self.reply_channels.answer(token, outcome);
        }
        for split in outbox.splits.drain(..) {
            self.reply_channels.split(split, &mut self.events);
        }
        self.busy_polling.record_turn(
            now,
            is_other_work,
            callers - self.reply_channels.caller_count(),
        );
        self.log_decisions();
    }
}
