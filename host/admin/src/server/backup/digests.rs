//! `RAFT.BACKUP DIGESTS`: what the data nodes have reported for a deep check, so that a client can
//! compare a backup or a replayed log with it.

use messages::LogIndex;
use servers::group::integrity::digests::VerifyError;

use crate::protocol::backup::{CheckReport, MemberDigest};
use crate::protocol::resp::Reply;
use crate::server::node::Admin;

impl Admin {
    /// Replies with the digests of the deep check at an index, by default of the newest.
    pub(crate) async fn read_digests(&self, index: Option<LogIndex>) -> Reply {
        let result = match self.mailbox.digests(index).await {
            Ok(result) => result,
            Err(VerifyError::Stopped) => {
                return Reply::Error("TRYAGAIN this node is stopping".into());
            }
            Err(_) => return Reply::Error("ERR this node does not compare its data".into()),
        };
        let (status, check) = self.mailbox.published().checked_status();
        let find = |node| self.settings.names.find(&status, node);
        let data_nodes = status.membership.all().filter(|it| !check.roles.witnesses.contains(it));
        let members = data_nodes.filter_map(|node| {
            let digest = result.as_ref().and_then(|result| *result.digests.get(&node)?);
            let found = find(node)?;
            let address = found.has_address().then_some(found.client);
            Some(MemberDigest { name: found.name, address, digest })
        });
        let report = CheckReport {
            node: find(status.id).map(|own| own.name).unwrap_or_default(),
            index: result.as_ref().map(|result| result.index.0),
            is_pending: result.as_ref().is_some_and(|result| result.is_pending),
            members: members.collect(),
        };
        Reply::text(serde_json::to_string(&report).expect("texts and numbers"))
    }
}
