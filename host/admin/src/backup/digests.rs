//! `RAFT.BACKUP DIGESTS`: what the data nodes have reported for a deep check, so that a client can
//! compare a backup or a replayed log with it.

use messages::LogIndex;
use serde::{Deserialize, Serialize};
use servers::group::health::digests::NotVerified;

use crate::node::Admin;
use crate::resp::Reply;

/// The reply, which is sent as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckReport {
    /// The name of the node that replies.
    pub node: String,
    /// The entry after which the digests were taken. `None` if this node knows of no such check.
    pub index: Option<u64>,
    /// Some of the missing digests may still come.
    pub is_pending: bool,
    /// All members that have data.
    pub members: Vec<MemberDigest>,
}

/// A data node's part in a [`CheckReport`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberDigest {
    /// Its name.
    pub name: String,
    /// Its address for clients, if that is known.
    pub address: Option<String>,
    /// Its deep digest, if it has reported one.
    pub digest: Option<u64>,
}

impl Admin {
    /// Replies with the digests of the deep check at an index, by default of the newest.
    pub async fn read_digests(&self, index: Option<LogIndex>) -> Reply {
        let result = match self.mailbox.digests(index).await {
            Ok(result) => result,
            Err(NotVerified::Stopped) => {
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
