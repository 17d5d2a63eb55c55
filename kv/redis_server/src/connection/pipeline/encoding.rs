//! Encodes a batch's requests as operations for the node.

use bytes::{Buf, Bytes};
use messages::Operation;
use servers::group::api::Batch;
use states::Micros;

use super::{PendingRequest, Pipeline, RETAINED_BUFFER_BYTES};
use crate::connection::store_request::StoreRequest;
use crate::connection::transactions::Transaction;
use crate::route_target::RouteTarget;

impl Pipeline {
    /// Returns the batch for the node, or `None` if the server can answer all requests itself.
    pub fn batch(&mut self, stale: Option<Micros>) -> Option<Batch> {
        let operations = if self.is_single_large_write() {
            let command = self.shared_write.insert(std::mem::take(&mut self.bytes).into());
            vec![Operation::Command(command.clone())]
        } else {
            self.operations()
        };
        let arrived = self.arrived()?;
        let watches = self.iter_batch().any(|(target, _)| matches!(target, RouteTarget::Watch));
        let stale = stale.filter(|_| !watches && !operations.iter().any(Operation::is_command));
        (!operations.is_empty()).then_some(Batch { arrived, operations, stale })
    }

    /// Returns whether `bytes` holds one large write with little spare capacity, so that the log
    /// can keep the buffer without copying it.
    fn is_single_large_write(&self) -> bool {
        let [
            PendingRequest {
                target: RouteTarget::Store(command),
                scope: None,
                end,
                may_wait: false,
                ..
            },
        ] = self.pending[..]
        else {
            return false;
        };
        let is_all = end == self.bytes.len() && self.bytes.capacity() <= end + end / 8;
        command.is_write() && end > RETAINED_BUFFER_BYTES && is_all
    }

    fn operations(&self) -> Vec<Operation> {
        // Commands and queries get an allocation each, of exactly the size needed: the log keeps
        // the commands for long, and must not keep other memory with them.
        let (mut commands, mut queries) = (self.encode(true), self.encode(false));
        let mut operations = Vec::with_capacity(self.batch_len);
        let mut executed = self.transactions_in_batch();
        for (held @ &PendingRequest { part: (size, _), .. }, (target, request)) in
            self.pending.iter().zip(self.iter_batch())
        {
            match target {
                RouteTarget::Store(_) if held.attempts_blocking_write() => {
                    commands.advance(size);
                    operations.push(self.attempt(held, request));
                }
                RouteTarget::Store(command) if command.is_write() => {
                    operations.push(Operation::Command(commands.split_to(size)));
                }
                RouteTarget::Store(_) | RouteTarget::Watch => {
                    operations.push(Operation::Query(queries.split_to(size)));
                }
                RouteTarget::Exec => {
                    operations.extend(executed.next().and_then(Transaction::operation))
                }
                RouteTarget::Session(session_request) => {
                    operations.push(session_request.operation(|| commands.split_to(size)));
                }
                RouteTarget::Server(_)
                | RouteTarget::Invalid
                | RouteTarget::Denied { .. }
                | RouteTarget::FixedReply(_) => {}
            }
        }
        operations
    }

    /// Encodes all commands for the store, or all queries.
    fn encode(&self, commands: bool) -> Bytes {
        let is_wanted = |held: &PendingRequest| held.part.1 == commands;
        let wanted = self.pending[..self.batch_len].iter().filter(|held| is_wanted(held));
        let size = wanted.map(|held| held.part.0).sum();
        if size == 0 {
            return Bytes::new();
        }
        let is_unmodified = |held: &PendingRequest| {
            matches!(held, PendingRequest { target: RouteTarget::Store(_), scope: None, .. })
        };
        if self.pending[..self.batch_len].iter().all(|held| is_wanted(held) && is_unmodified(held))
        {
            return Bytes::copy_from_slice(&self.encoded()[..size]);
        }
        let mut bytes = Vec::with_capacity(size);
        let requests = self.iter_batch().zip(&self.pending).filter(|(_, held)| is_wanted(held));
        let parts = requests
            .filter_map(|((target, request), held)| StoreRequest::of(target, request, held.scope));
        parts.for_each(|part| part.encode(&mut bytes));
        bytes.into()
    }
}
