//! The part of a request that goes to the store.

use store::arguments::Arguments;
use store::scope::Scope;

use crate::route_target::Slot;

/// The part of a request that the store executes, with its scope.
pub struct Part<'a> {
    request: Arguments<'a>,
    scope: Option<Scope>,
    pub is_command: bool,
}

impl Part<'_> {
    pub fn of(slot: Slot, request: &[u8], scope: Option<Scope>) -> Option<Part<'_>> {
        let (request, is_command) = match slot {
            Slot::Store(command) => (Arguments::again(request), command.is_write()),
            Slot::Watch => (Arguments::again(request), false),
            Slot::Once(once) => (once.command(request)?, true),
            Slot::Own(_) | Slot::Invalid | Slot::Denied { .. } | Slot::Said(_) | Slot::Exec => {
                return None;
            }
        };
        Some(Part { request, scope, is_command })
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
