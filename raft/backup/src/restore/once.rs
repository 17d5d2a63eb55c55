//! `raft restore --once`, for an init container, which runs at every start of its node. It must
//! never replace a cluster that the operator has not named. A restored cluster has a new ID, so the
//! same command does nothing at later starts.

use std::thread;
use std::time::Duration;

use admin::Unanswered;
use admin::protocol::version::Outdated;
use config::local_node::NodeDirectory;
use messages::ClusterId;
use servers::storage::{DirectoryDisk, Superblock};

use super::data_directory::is_data_directory;

/// Maximum time to wait for the members. If none answers in time and the node restores by mistake,
/// it merely waits, because a new cluster needs all members to restore the same state.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Returns why the node must not restore, unless it is empty or belongs to the cluster `replaces`.
pub fn reason_to_skip(node: &NodeDirectory, replaces: Option<ClusterId>) -> Option<String> {
    let disk = DirectoryDisk::open_read_only(&node.data).ok();
    let evidence = match disk.and_then(|disk| Superblock::read(&disk).ok()) {
        Some(superblock) => vec![("this node holds".to_owned(), superblock.identity.cluster)],
        None if is_data_directory(&node.data) => {
            let why = "nothing is restored: this node has data whose superblock cannot be read. \
                       Start it to see what is wrong";
            return Some(why.to_owned());
        }
        None => {
            let pinned = node.pinned.map(|id| ("cluster.id names".to_owned(), id));
            match running_clusters(node) {
                Ok(running) => pinned.into_iter().chain(running).collect(),
                Err(outdated) => return Some(format!("nothing is restored: {outdated}")),
            }
        }
    };
    let (source, ClusterId(id)) = evidence.into_iter().find(|(_, id)| Some(*id) != replaces)?;
    Some(format!("nothing is restored: {source} cluster {id:016x}, which --replaces does not name"))
}

/// Returns the cluster of each listed member that answers.
fn running_clusters(node: &NodeDirectory) -> Result<Vec<(String, ClusterId)>, Outdated> {
    let ask = |member: &config::Member| {
        let status = match client::login::dialer().status(&member.client, TIMEOUT) {
            Err(Unanswered::Outdated(outdated)) => return Some(Err(outdated)),
            answer => answer.ok()?,
        };
        let cluster = admin::protocol::report::read(&status)?.cluster;
        Some(Ok((format!("node {} runs in", member.name), cluster)))
    };
    thread::scope(|scope| {
        let asking = Vec::from_iter(node.members.iter().map(|it| scope.spawn(move || ask(it))));
        asking.into_iter().filter_map(|thread| thread.join().expect("no panic")).collect()
    })
}
