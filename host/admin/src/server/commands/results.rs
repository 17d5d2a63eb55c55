//! The replies to admin requests to the leader: `RAFT.TRANSFER`, `RAFT.MEMBER` and `RAFT.SET`.

use servers::group::admin::requests::{AdminError, AdminSuccess};

use super::View;
use crate::protocol::resp::Reply;

impl View {
    /// Replies with the result of an admin request: the new leader's name, or the position of the
    /// entry that states the members.
    pub(super) fn carried_out(&self, result: Result<AdminSuccess, AdminError>) -> Reply {
        match result {
            Ok(AdminSuccess::LedBy(leader)) => Reply::text(self.name(leader)),
            Ok(AdminSuccess::Stated(position)) => Reply::text(position),
            Ok(AdminSuccess::Raised) => Reply::Status("OK".into()),
            Err(why) => Reply::Error(error(self, why)),
        }
    }
}

fn error(view: &View, why: AdminError) -> String {
    let (name, unavailable) = (|id| view.name(id), view.unavailable.word());
    let is_healthy =
        |node| view.status.peers.iter().any(|it| it.id == node && it.replicates == Some(true));
    match why {
        AdminError::NotLeader => view.not_leader("nothing has changed"),
        AdminError::Unheard(node) => format!("TRYAGAIN node {} is not responding", name(node)),
        AdminError::Outdated(_, level) => format!(
            "ERR the cluster is at level {level}: start this version on all nodes, then `raft upgrade`"
        ),
        AdminError::OlderArchiver(_) => format!("ERR {why}"),
        AdminError::NoSuccessor if view.status.membership.voters.len() == 1 => {
            "ERR only this node votes, so no other can lead; see `raft member add`".into()
        }
        AdminError::NoSuccessor => {
            "TRYAGAIN no such voter is responding, has free disk space and can serve clients".into()
        }
        AdminError::LeadsOn(node) => {
            format!("TRYAGAIN node {} did not take over in time", name(node))
        }
        AdminError::Changing => {
            "TRYAGAIN another membership change is in progress, or the leader is new".into()
        }
        AdminError::OtherVersion(version) => {
            format!("TRYAGAIN the members have changed meanwhile; they have version {version} now")
        }
        AdminError::Lags(node) if is_healthy(node) => format!(
            "TRYAGAIN the new voters could not elect a leader, because node {} does not hear all of \
             them; see `raft status`",
            name(node)
        ),
        AdminError::Lags(node) => format!(
            "TRYAGAIN most of the new voters must have the log and answer; node {} does not",
            name(node)
        ),
        AdminError::InvalidMembers => "ERR a cluster needs a voter".into(),
        AdminError::Busy => "TRYAGAIN too many writes wait".into(),
        AdminError::Full => "OOM no space left on the disk".into(),
        AdminError::Uncertain => "UNCERTAIN no majority has it yet; see `raft member list`".into(),
        AdminError::Stopped => format!("{unavailable} the node is stopping; ask another"),
    }
}
