//! The part of a request that goes to the store.

use store::arguments::Arguments;
use store::scope::Scope;

use crate::route_target::RouteTarget;

/// The part of a request that the store executes, with its scope.
pub struct StoreRequest<'a> {
    request: Arguments<'a>,
    scope: Option<Scope>,
    pub is_command: bool,
}

impl StoreRequest<'_> {
    pub fn of(
        target: RouteTarget,
        request: &[u8],
        scope: Option<Scope>,
    ) -> Option<StoreRequest<'_>> {
        let (request, is_command) = match target {
            RouteTarget::Store(command) => {
                (Arguments::decode_unchecked(request), command.is_write())
            }
            RouteTarget::Watch => (Arguments::decode_unchecked(request), false),
            RouteTarget::Session(session_request) => (session_request.command(request)?, true),
            RouteTarget::Server(_)
            | RouteTarget::Invalid
            | RouteTarget::Denied { .. }
            | RouteTarget::FixedReply(_)
            | RouteTarget::Exec => {
                return None;
            }
        };
        Some(StoreRequest { request, scope, is_command })
    }

    pub fn size(&self) -> usize {
        self.scope.map_or(self.request.size(), |scope| scope.size(&self.request))
    }

    pub fn encode(self, out: &mut Vec<u8>) {
        match self.scope {
            Some(scope) => scope.encode(&self.request, out),
            None => self.request.encode(out),
        }
    }
}
