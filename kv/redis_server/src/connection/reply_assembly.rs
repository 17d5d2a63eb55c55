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
use crate::handlers::cluster::follower_pubsub_reply;
use crate::replies::{self, OperationInfo, Replies};
use crate::route_target::{self, RouteTarget};
use crate::server::traffic::LARGE_VALUE_BYTES;

impl<B: Backend> Connection<B> {
    /// Appends the replies to all requests of the batch to the output, in order.
    pub(super) fn compose_replies(&mut self, outcome: Option<&Outcome>, fetched: &Fetched) {
        let server = &self.permit.server;
        let status = || self.backend.status();
        let now = (server.settings.clock)();
        let took = now - self.client_session.client.last_request_at.get();
        let node = NodeAccess {
            local_ip: self.client_session.client.local_ip,
            is_proxied: self.stay.is_some(),
            server,
            status: &status,
            fetched,
            took,
            server_reply_bytes: 0.into(),
        };
        let mut replies = Replies::of(outcome, server);
        let mut executed = self.requests.transactions_in_batch();
        let (mut watched, mut unselected) = (None, None);
        let first = self.output.buffer.len();
        for (target, request) in self.requests.iter_batch() {
            let begin = self.output.buffer.len();
            match target {
                RouteTarget::Store(command) => {
                    let info = OperationInfo { name: command.name, writes: command.is_write() };
                    if let Some(reply) = replies.next(info, &mut self.output.buffer) {
                        let share = || {
                            follower_pubsub_reply(command.name, reply, &self.client_session, &node)
                        };
                        let share =
                            command.listed_categories.intersects(PUBSUB).then(share).flatten();
                        replies::put(
                            share.as_deref().unwrap_or(reply),
                            self.client_session.protocol,
                            &mut self.output.buffer,
                        );
                    }
                }
                RouteTarget::Server(command) if matches!(command.kind, Kind::Subscription(..)) => {
                    let info = OperationInfo { name: command.name, writes: true };
                    replies.next(info, &mut self.output.buffer).inspect(|it| {
                        replies::put(it, self.client_session.protocol, &mut self.output.buffer)
                    });
                }
                RouteTarget::Server(command) => {
                    execute::run(
                        command,
                        &mut self.client_session,
                        &node,
                        request,
                        &mut self.output.buffer,
                    );
                }
                RouteTarget::Invalid => route_target::refuse(request, &mut self.output.buffer),
                RouteTarget::Denied { should_close, .. } => {
                    self.output.buffer.extend_from_slice(request);
                    self.client_session.should_close |= should_close;
                }
                RouteTarget::FixedReply(reply) => self.output.buffer.extend_from_slice(reply),
                RouteTarget::Watch => {
                    let info = OperationInfo { name: "watch", writes: false };
                    let versions = replies.next(info, &mut self.output.buffer);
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
                RouteTarget::Exec => {
                    let transaction = executed.next().expect("one for each EXEC");
                    let failed = transaction.answer(
                        &mut replies,
                        &mut self.client_session,
                        &node,
                        &mut self.output.buffer,
                    );
                    unselected = (failed && transaction.ends_batch).then_some(transaction.before);
                }
                RouteTarget::Session(session_request) => {
                    let user = self.client_session.login.user_id();
                    session_request.answer(
                        &mut replies,
                        user,
                        self.client_session.protocol,
                        &mut self.output.buffer,
                    );
                }
            }
            execute::count(&node, target, request, &self.output.buffer[begin..]);
            if request.len().max(self.output.buffer.len() - begin) >= LARGE_VALUE_BYTES {
                server.record_large_value(
                    &self.client_session.client,
                    target.name(),
                    matches!(target, RouteTarget::Store(_)),
                    request,
                    self.output.buffer.len() - begin,
                );
            }
            if !self.client_session.reply_mode.advance() {
                self.output.buffer.truncate(begin);
            } else if self.output.buffer.get(begin) == Some(&b'-') {
                let place = (begin == first, self.has_further_input());
                self.resends.on_error((target, outcome), place, (&mut self.output.buffer, begin));
            }
        }
        drop(executed);
        slow_commands::update_slowlog(server, &self.client_session.client, &self.requests, took);
        server.record_latency_spike(took);
        let count = self.requests.iter_batch().count();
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
