//! Composes the replies to a batch from its outcome. Must keep the order of the requests.

use servers::group::api::Outcome;
use store::categories::PUBSUB;
use store::reply;

use super::{Connection, slow_commands};
use crate::backend::Backend;
use crate::commands::Kind;
use crate::connection_state::NodeAccess;
use crate::execute;
use crate::fetch::Fetched;
use crate::handlers::cluster::share_of_subscribers;
use crate::replies::{self, Asked, Replies};
use crate::route_target::{self, Slot};
use crate::server::traffic::LARGE;

impl<B: Backend> Connection<B> {
    /// Appends the replies to all requests of the batch to the output, in order.
    pub(super) fn compose(&mut self, outcome: Option<&Outcome>, fetched: &Fetched) {
        let server = &self.permit.server;
        let status = || self.backend.status();
        let describe = |files| self.backend.describe(server, files);
        let history = || self.backend.history();
        let record = |from| self.backend.record(from);
        let now = (server.settings.clock)();
        let took = now - self.client_session.client.active.get();
        let (status, describe, history, record) = (&status, &describe, &history, &record);
        let node = NodeAccess {
            local_ip: self.client_session.client.local_ip,
            server,
            status,
            describe,
            history,
            record,
            fetched,
            took,
            replied: 0.into(),
        };
        let mut replies = Replies::of(outcome, server);
        let mut executed = self.requests.executed();
        let (mut watched, mut unselected) = (None, None);
        for (slot, request) in self.requests.slots() {
            let begin = self.output.buffer.len();
            match slot {
                Slot::Store(command) => {
                    let asked = Asked { name: command.name, writes: command.is_write() };
                    if let Some(reply) = replies.next(asked, &mut self.output.buffer) {
                        let share = || {
                            share_of_subscribers(command.name, reply, &self.client_session, &node)
                        };
                        let share = command.stated.meets(PUBSUB).then(share).flatten();
                        replies::put(
                            share.as_deref().unwrap_or(reply),
                            self.client_session.protocol,
                            &mut self.output.buffer,
                        );
                    }
                }
                Slot::Own(command) if matches!(command.kind, Kind::Listen(..)) => {
                    let asked = Asked { name: command.name, writes: true };
                    replies.next(asked, &mut self.output.buffer).inspect(|it| {
                        replies::put(it, self.client_session.protocol, &mut self.output.buffer)
                    });
                }
                Slot::Own(command) => {
                    execute::run(
                        command,
                        &mut self.client_session,
                        &node,
                        request,
                        &mut self.output.buffer,
                    );
                }
                Slot::Invalid => route_target::refuse(request, &mut self.output.buffer),
                Slot::Denied { ends, .. } => {
                    self.output.buffer.extend_from_slice(request);
                    self.client_session.ends |= ends;
                }
                Slot::Said(reply) => self.output.buffer.extend_from_slice(reply),
                Slot::Watch => {
                    let asked = Asked { name: "watch", writes: false };
                    let versions = replies.next(asked, &mut self.output.buffer);
                    match versions.map(|reply| &reply[..]) {
                        Some(error @ [b'-', ..]) => replies::put(
                            error,
                            self.client_session.protocol,
                            &mut self.output.buffer,
                        ),
                        Some(_) => reply::ok(&mut self.output.buffer),
                        None => {}
                    }
                    watched = Some((request.to_vec(), versions));
                }
                Slot::Exec => {
                    let transaction = executed.next().expect("one for each EXEC");
                    let failed = transaction.answer(
                        &mut replies,
                        &mut self.client_session,
                        &node,
                        &mut self.output.buffer,
                    );
                    unselected = (failed && transaction.ends_batch).then_some(transaction.before);
                }
                Slot::Once(once) => {
                    let user = self.client_session.login.stated();
                    once.answer(
                        &mut replies,
                        user,
                        self.client_session.protocol,
                        &mut self.output.buffer,
                    );
                }
            }
            execute::count(&node, slot, request, &self.output.buffer[begin..]);
            if request.len().max(self.output.buffer.len() - begin) >= LARGE {
                server.note_large(
                    &self.client_session.client,
                    slot.name(),
                    matches!(slot, Slot::Store(_)),
                    request,
                    self.output.buffer.len() - begin,
                );
            }
            if !self.client_session.replying.advance() {
                self.output.buffer.truncate(begin);
            }
        }
        drop(executed);
        slow_commands::note(server, &self.client_session.client, &self.requests, took);
        server.note_latency(took);
        let count = self.requests.slots().count();
        self.client_session.client.traffic.borrow_mut().note_batch(count, took);
        self.count_latency(now, count, outcome);
        if let Some(scope) = unselected {
            self.requests.transactions.scope = scope;
        }
        if let Some((request, versions)) = watched {
            self.requests.transactions.on_versions(&request, versions.map(|reply| &reply[..]));
        }
    }
}
