//! `RAFT.BACKUP LOG`: an excerpt of the committed log. The node keeps nothing back for a reader, so
//! a slow one cannot hold it up.

use std::sync::{Arc, PoisonError};

use messages::LogIndex;
use servers::node::committed::CommittedEntries;
use servers::os::clock;
use servers::storage::DirectoryDisk;
use servers::storage::format::excerpt::Excerpt;
use servers::storage::retention::WithRetained;

use crate::protocol::backup::{SHORT, TRIMMED};
use crate::protocol::resp::Reply;
use crate::server::frontend::Frontend;
use crate::server::node::Admin;

impl Admin {
    /// Replies with an excerpt, and with the time of day up to which it completes the acknowledged
    /// writes, or 0 if there are more. A partitioned node refuses, so that it is not mistaken for
    /// a node of an idle cluster.
    pub(crate) async fn read_log(
        &self,
        frontend: &impl Frontend,
        after: Option<LogIndex>,
    ) -> Reply {
        let asked = clock::now();
        if frontend.catch_up().await.is_err_and(|why| !why.is_witness) {
            return Reply::Error("TRYAGAIN this node has no leader, or is behind it".into());
        }
        if let Some(refusal) = self.refusal_of_witness() {
            return Reply::Error(refusal);
        }
        let cluster = self.settings.names.cluster;
        let reply = |bytes, time| Reply::Array(vec![Reply::Bulk(bytes), Reply::unsigned(time)]);
        match self.mailbox.committed(after).await {
            Some(CommittedEntries::Resident { after, entries, now }) => {
                let time = now.map_or(0, |now| now.0.saturating_sub((clock::now() - asked).0));
                reply(Excerpt::encode(cluster, after, &entries), time)
            }
            Some(CommittedEntries::OnDisk(commit)) => {
                let (log, data) = (Arc::clone(&self.committed), self.settings.data.clone());
                let read = self.settings.pool.run(move || {
                    let disk = WithRetained::new(&DirectoryDisk::of_running_node(&data));
                    let mut log = log.lock().unwrap_or_else(PoisonError::into_inner);
                    let (after, entries) =
                        log.read(&disk, after?, commit, CommittedEntries::MAX_READ_BYTES)?;
                    Some(reply(Excerpt::encode(cluster, after, &entries), 0))
                });
                read.await.ok().flatten().unwrap_or_else(|| Reply::Error(TRIMMED.into()))
            }
            Some(CommittedEntries::Ahead) => Reply::Error(SHORT.into()),
            None => Reply::Error("TRYAGAIN this node is stopping".into()),
        }
    }
}
