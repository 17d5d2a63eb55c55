//! `RAFT.BACKUP`: a client reads a snapshot of this node, part by part.

use store::reply;

use super::own::answer_snapshot;
use crate::fetch::backup::{Backup, NoBackup};
use crate::replies::{Asked, Replies};
use crate::state::{Call, ConnectionState};

/// Executes `RAFT.BACKUP BEGIN`: replies as `RAFT.SNAPSHOT` does.
pub fn on_begin(state: &mut ConnectionState, call: Call) {
    let begun = call.node.fetched.backup.as_ref();
    match begun.expect("a batch that begins a backup waits for it") {
        Ok(held) => {
            state.backup = Some(Backup { held: held.clone(), next: 0 });
            answer_snapshot(Ok(held.snapshot), call);
        }
        Err(NoBackup::NoSnapshot(why)) => answer_snapshot(Err(*why), call),
        Err(NoBackup::Behind) => {
            reply::error(
                call.out,
                "TRYAGAIN no backup: this node is behind the leader; ask another",
            );
        }
        Err(NoBackup::Unread(outcome)) => {
            let asked = Asked { name: "raft.backup", writes: false };
            Replies::with(Some(outcome), call.node.server.settings.unavailable)
                .next(asked, call.out);
        }
    }
}

/// Executes `RAFT.BACKUP READ`: replies with the offset of the next part and its bytes. After the
/// last part there are none.
pub fn on_read(state: &mut ConnectionState, call: Call) {
    match (&mut state.backup, &call.node.fetched.part) {
        (Some(backup), Some((offset, Some(bytes)))) => {
            backup.next = offset + bytes.len() as u64;
            reply::array(call.out, 2);
            reply::integer(call.out, i64::try_from(*offset).unwrap_or(i64::MAX));
            reply::bulk(call.out, bytes);
        }
        (Some(_), Some((_, None))) => {
            state.backup = None;
            reply::error(call.out, "TRYAGAIN the snapshot is gone; restart the backup");
        }
        _ => reply::error(call.out, "ERR this connection has begun no backup"),
    }
}
