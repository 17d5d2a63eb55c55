//! Decodes a request and dispatches it to its command.

use messages::Level;

use crate::commands::row::Call;
use crate::commands::table;
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::protocol::arguments::Arguments;
use crate::protocol::reply;
use crate::protocol::scope::Scope;
use crate::state_machine::{
    access_commands, blocking_queries, event_commands, export, memory_commands, parameter_commands,
    profiling, staging, subscriber_counts,
};

impl Store {
    /// Returns the scope and the arguments of a request. Appends an error and returns `None` if the
    /// bytes are not a valid request.
    #[inline]
    pub(super) fn decode<'a>(
        &self,
        bytes: &'a [u8],
        reply: &mut Vec<u8>,
    ) -> Option<(Scope, Arguments<'a>)> {
        let Some(request) = Arguments::decode(bytes) else {
            reply::error(reply, "ERR the request is not a list of arguments");
            return None;
        };
        let mut within = request.clone();
        let scope = Scope::take(&mut within)
            .filter(|scope| self.state.level >= scope.level.max(Level::NINTH));
        Some(scope.map_or((Scope::default(), request), |scope| (scope, within)))
    }

    /// Executes one command in the current scope.
    pub(super) fn execute(&mut self, request: Arguments, reply: &mut Vec<u8>) {
        let begin = reply.len();
        match call(request.clone(), self.state.level, reply) {
            Some(call) => profiling::apply(self, call, &request),
            None if self.is_metered() && !self.request.journal.is_open() => {
                let unknown = reply.split_off(begin);
                if self.execute_internal(request, reply).is_none() {
                    reply.extend(unknown);
                }
            }
            None => {}
        }
    }

    /// Executes an internal command of the nodes, or returns `None` for any other request. Internal
    /// commands are not in the command table, so no client or script can send them.
    fn execute_internal(&mut self, request: Arguments, reply: &mut Vec<u8>) -> Option<()> {
        if let Some(attempt) = request.strip_name(blocking_queries::TRY) {
            return blocking_queries::attempt(self, attempt, reply);
        }
        if staging::apply(self, request.clone(), reply).is_some() {
            return Some(());
        }
        match memory_commands::apply(self, request.clone())
            .or_else(|| event_commands::set(self, &request))
            .or_else(|| parameter_commands::apply(self, request.clone()))
            .or_else(|| export::apply(self, &request))
            .map(Ok)
            .or_else(|| access_commands::apply(self, request.clone()))
            .or_else(|| subscriber_counts::apply(self, request))?
        {
            Ok(()) => reply::ok(reply),
            Err(error) => reply::error_bytes(reply, error.text()),
        }
        Some(())
    }
}

impl View<'_> {
    /// Executes one command that only reads.
    #[inline]
    pub(super) fn execute(self, request: Arguments, reply: &mut Vec<u8>) {
        if let Some(call) = call(request.clone(), self.store.state.level, reply) {
            profiling::query(self, call, &request);
        }
    }
}

/// Appends an error and returns `None` if the request names no command of this level.
#[inline]
fn call<'a>(request: Arguments<'a>, level: Level, reply: &'a mut Vec<u8>) -> Option<Call<'a>> {
    match table::resolve(request.clone(), level) {
        Ok((row, arguments)) => Some(Call { row, arguments, reply, find: table::find }),
        Err(invalid) => {
            invalid.put(request, reply);
            None
        }
    }
}
