//! The replies to admin requests to the leader: `RAFT.TRANSFER`, `RAFT.MEMBER` and `RAFT.SET`.

use servers::group::admin::requests::{Done, NotDone};

use super::View;
use crate::protocol::resp::Reply;

impl View {
    /// Replies with the result of an admin request: the new leader's name, or the position of the
    /// entry that states the members.
    pub(super) fn carried_out(&self, result: Result<Done, NotDone>) -> Reply {
        match result {
            Ok(Done::LedBy(leader)) => Reply::text(self.name(leader)),
            Ok(Done::Stated(position)) => Reply::text(position),
            Ok(Done::Raised) => Reply::Status("OK".into()),
            Err(why) => Reply::Error(error(self, why)),
        }
    }
}

fn error(view: &View, why: NotDone) -> String {
    let (name, unavailable) = (|id| view.name(id), view.unavailable.word());
    let is_healthy =
        |node| view.status.peers.iter().any(|it| it.id == node && it.replicates == Some(true));
    match why {
        NotDone::NotLeader => view.not_leader("nothing has changed"),
        NotDone::Unheard(node) => format!("TRYAGAIN node {} is not responding", name(node)),
        NotDone::Outdated(_, level) => format!(
            "ERR the cluster is at level {level}: start this version on all nodes, then `raft upgrade`"
        ),
        NotDone::NoSuccessor if view.status.membership.voters.len() == 1 => {
            "ERR only this node votes, so no other can lead; see `raft member add`".into()
        }
        NotDone::NoSuccessor => {
            "TRYAGAIN no such voter is responding and has free disk space".into()
        }
        NotDone::LeadsOn(node) => format!("TRYAGAIN node {} did not take over in time", name(node)),
        NotDone::Changing => {
            "TRYAGAIN another membership change is in progress, or the leader is new".into()
        }
        NotDone::OtherVersion(version) => {
            format!("TRYAGAIN the members have changed meanwhile; they have version {version} now")
        }
        NotDone::Lags(node) if is_healthy(node) => format!(
            "TRYAGAIN the new voters could not elect a leader, because node {} does not hear all of \
             them; see `raft status`",
            name(node)
        ),
        NotDone::Lags(node) => format!(
            "TRYAGAIN most of the new voters must have the log and answer; node {} does not",
            name(node)
        ),
        NotDone::InvalidMembers => "ERR a cluster needs a voter".into(),
        NotDone::Busy => "TRYAGAIN too many writes wait".into(),
        NotDone::Full => "OOM no space left on the disk".into(),
        NotDone::Uncertain => "UNCERTAIN no majority has it yet; see `raft member list`".into(),
        NotDone::Stopped => format!("{unavailable} the node is stopping; ask another"),
    }
}
