//! `RAFT.BACKUP`: a client reads a snapshot of this node, part by part.

use admin::server::backup::{self, Backup};
use store::reply;

use super::raft_commands::view;
use crate::connection_state::{Call, ConnectionState};
use crate::fetch::backup::BeginError;
use crate::replies::{OperationInfo, Replies};

/// Executes `RAFT.BACKUP BEGIN` or `STALE`: replies as `RAFT.SNAPSHOT` does.
pub fn on_begin(state: &mut ConnectionState, call: Call) {
    let Some(begun) = &call.node.fetched.backup else {
        return reply::error(call.out, "ERR not allowed inside MULTI");
    };
    match begun {
        Ok(held) => {
            state.backup = Some(Backup { held: held.clone(), next: 0 });
            view(&call).snapshot(Ok(held.snapshot)).encode(call.out);
        }
        Err(BeginError::NoSnapshot(why)) => view(&call).snapshot(Err(why.clone())).encode(call.out),
        Err(BeginError::Refused(error)) => reply::error(call.out, error),
        Err(BeginError::Behind) => {
            reply::error(
                call.out,
                "TRYAGAIN no backup: this node is behind the leader; ask another",
            );
        }
        Err(BeginError::IndexUnknown(outcome)) => {
            let info = OperationInfo { name: "raft.backup", writes: false };
            Replies::of(Some(outcome), call.node.server).next(info, call.out);
        }
    }
}

/// Executes `RAFT.BACKUP READ`.
pub fn on_read(state: &mut ConnectionState, call: Call) {
    backup::advance(&mut state.backup, call.node.fetched.backup_chunk.clone()).encode(call.out);
}
