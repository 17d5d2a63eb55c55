//! Reports the archive's status to every member, so that each can warn if the archiver goes silent.
//! The members reply with the damage that drills have found.

use std::collections::BTreeMap;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use admin::protocol::archives::{ArchiveStatus, Damage, DrillReport};
use client::cluster::Cluster;
use client::status::{self, ClusterStatus};
use client::{Client, Reply, login};
use console::exit::{self, Failure};
use console::{print, text};

use super::cluster_environment::CONNECT_TIMEOUT;

pub(crate) const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum length of a text in a report, in characters. JSON can take six bytes for each.
const MAX_TEXT_CHARS: usize = ArchiveStatus::MAX_SIZE / 16;

/// Sends the reports on a separate thread, since a node may hang.
pub(crate) struct Reporter {
    reports: SyncSender<(ArchiveStatus, Vec<String>)>,
    damage: Receiver<Damage>,
    thread: JoinHandle<()>,
}

impl Reporter {
    pub fn start() -> Reporter {
        let (reports, received) = mpsc::sync_channel::<(ArchiveStatus, Vec<String>)>(1);
        let (found, damage) = mpsc::channel();
        let thread = thread::spawn(move || {
            let mut clients = BTreeMap::new();
            for (status, addresses) in received {
                let json =
                    serde_json::to_string(&truncate_status(status)).expect("texts and numbers");
                let mut open: BTreeMap<String, Client> = std::mem::take(&mut clients);
                clients.extend(addresses.into_iter().filter_map(|address| {
                    let connect = || Client::connect(&address, CONNECT_TIMEOUT).ok();
                    let mut client = open.remove(&address).or_else(connect)?;
                    // Ignore errors: a node that gets no report raises a warning itself.
                    if let Reply::Bulk(json) =
                        client.call(&["RAFT.BACKUP", "REPORT", &json]).ok()?
                    {
                        let all = serde_json::from_slice::<Vec<Damage>>(&json).unwrap_or_default();
                        all.into_iter().try_for_each(|damage| found.send(damage)).ok()?;
                    }
                    Some((address, client))
                }));
            }
        });
        Reporter { reports, damage, thread }
    }

    /// Returns the damage reports that the nodes have sent since the last call.
    pub fn damage(&self) -> impl Iterator<Item = Damage> {
        self.damage.try_iter()
    }

    /// Queues a report, or drops it if an earlier one is still waiting.
    pub fn send(&self, status: ArchiveStatus, addresses: Vec<String>) {
        let _ = self.reports.try_send((status, addresses));
    }

    /// Waits until all reports are sent, so that none arrives after a later
    /// `raft archive --forget`.
    pub fn finish(self) {
        drop(self.reports);
        self.thread.join().expect("a panic ends the process");
    }
}

fn truncate_text(text: &str) -> String {
    text.chars().take(MAX_TEXT_CHARS).collect()
}

fn truncate_status(status: ArchiveStatus) -> ArchiveStatus {
    ArchiveStatus {
        place: truncate_text(&status.place),
        problem: status.problem.as_deref().map(truncate_text),
        ..status
    }
}

/// Runs `raft archive --forget`.
pub fn forget(mut cluster: Cluster) -> Result<(), Failure> {
    let status = status::ask(&mut cluster)?;
    match tell_members(&cluster, &status, &["RAFT.BACKUP", "FORGET"]).join("; ") {
        untold if untold.is_empty() => print::line("the nodes no longer expect an archiver"),
        untold => {
            let text = format!(
                "some nodes may still expect an archiver, so run this command again later: \
                     {untold}"
            );
            Err(Failure::new(exit::UNAVAILABLE, text))
        }
    }
}

/// Reports a drill's result to the members. Returns a line for each member that did not accept it.
pub(crate) fn report_drill(
    cluster: &Cluster,
    status: &ClusterStatus,
    report: DrillReport,
) -> Vec<String> {
    let report = DrillReport { failure: report.failure.as_deref().map(truncate_text), ..report };
    let json = serde_json::to_string(&report).expect("texts");
    tell_members(cluster, status, &["RAFT.BACKUP", "REPORT", &json])
}

/// Sends a command to every member. Returns a line for each member at which it failed.
fn tell_members(cluster: &Cluster, status: &ClusterStatus, words: &[&str]) -> Vec<String> {
    let tell = |address: &str| {
        let mut node = Cluster::new(Some(address)).map_err(|failure| failure.to_string())?;
        match node.call(words).map_err(|error| error.to_string())? {
            Reply::Error(text) => Err(login::with_advice(&text)),
            _ => Ok(()),
        }
    };
    let untold = status.members.iter().filter_map(|member| {
        let address = if member.name == status.node { cluster.address() } else { &member.address };
        Some(text::plain(&format!("node {}: {}", member.name, tell(address).err()?)))
    });
    untold.collect()
}
