//! The remedy for each warning, for a node that does not answer, and for refused writes. It depends on
//! the cause that was found and on the shape of the cluster.

use std::collections::BTreeSet;

use admin::protocol::health::{Obstacle, list};
use client::status::{MemberStatus, TroubleStatus};
use messages::NodeKind;

use super::evidence::Evidence;
use crate::diagnosis::link_faults::{self, LinkFault};

/// The advice for a kind of warning that only a newer version knows.
pub const UNKNOWN_WARNING: &str =
    "Look up this warning on the page \"Warnings\" of the manual for that node's version.";

const FREE_MEMORY: &str = "Delete keys, or raise the limit with `CONFIG SET maxmemory` if all \
     voters have the memory for it. `raft status --limits` and `redis-cli --memkeys` show what is \
     using the memory.";
const FINISH_MIGRATION: &str = "Check that `raft follow` or `raft import` is running, and read its \
                                output. `raft switch` finishes a migration, and lets clients write.";
const KEEP_FILES: &str = "Do not delete log or snapshot files.";

/// Returns the remedy for a warning.
pub fn for_warning(warning: &TroubleStatus, evidence: &Evidence) -> String {
    let (reporter, text) = (&*warning.node, &*warning.text);
    let node = warning.about.as_deref().unwrap_or(reporter);
    match &*warning.kind {
        "silent" | "unreached" => for_link(reporter, node, text, evidence),
        "no-leader" => for_leaderless_node(warning, evidence),
        "behind" => for_lagging_node(node, text),
        "entries-lost" => format!(
            "Check the disk of node {node}, its links to all voters, and their MTU, for example with \
             `ping -M do -s 1472 PEER`."
        ),
        "requests-lost" => format!(
            "Check the load and the disk of node {node}, and the MTU of the link to it: on the host \
             of node {reporter}, run `ping -M do -s 1472 PEER`. `raft transfer` chooses another leader."
        ),
        "overloaded" if text.contains("applied") => format!(
            "Find the slow commands or scripts with `SLOWLOG GET` on node {node}, and make them \
             cheaper or send fewer. Clients should pause before they retry."
        ),
        "overloaded" => format!(
            "Check the disks of the voters, and the speed of the links of node {node}, or write less."
        ),
        "restless" => format!(
            "Check the links of node {node} to the other voters, and that all nodes have the same \
             raft.election. `raft why-leader` explains the last election."
        ),
        "distant" => "Set raft.heartbeat and raft.election as the message says on all nodes, and \
                      restart them one at a time."
            .into(),
        "wrong-clock" => format!("Enable NTP on the host of node {node}."),
        "error" if link_faults::refuses_secret(warning) => format!(
            "Node {node} is running, but refuses this command's secret: {}.",
            LinkFault::Secret.remedy()
        ),
        "error" => format!(
            "Node {node} is running, but refuses this command. Check the address, the password and \
             the TLS settings that the command uses, and the node's server log."
        ),
        "outdated" => "Stop all nodes, then start them with this version.".into(),
        "out-of-reach" => "Run this command on a member's host.".to_owned(),
        "unresolved" => format!(
            "Node {node} may be fine. Add its name to DNS on this host, or run `raft doctor` on a \
             member's host."
        ),

        "memory" => FREE_MEMORY.into(),
        "memory-pressure" | "small-node" => format!(
            "Give node {node} more memory, or delete keys and lower maxmemory; raising it makes \
             this worse. `raft status --limits` and `redis-cli --memkeys` show what is using the \
             memory."
        ),
        "disk-low" | "disk-full" => for_full_disk(node, text),
        "disk-hangs" => format!("Check the disk and the kernel log of node {node}."),
        "slow-disk" => format!(
            "Use `iostat -x 1` to check what else is using the disk of node {node}, or move its \
             data to a faster disk."
        ),
        "wrong-data" | "damaged-log" => for_corruption(node, &warning.kind, evidence),
        "suspect-data" => format!(
            "Keep the files of node {node}, because the majority may be wrong instead. Follow \"A \
             suspect node\" in docs/restoring.md."
        ),
        "differs" | "disputed-data" => {
            "Do not empty a data directory before you know which node is wrong. Take a backup from \
             each with `raft backup --format redis --no-compare --allow-stale`, and compare the \
             sorted files."
                .into()
        }
        "rebuilt" => "Test the memory of the data nodes' hosts.".into(),
        "set-aside" => format!("If this lasts, start the previous program on node {node}."),
        "result-differed" => {
            "Look for a change that does not wait for its version, or for code that is not \
             deterministic."
                .into()
        }
        "snapshot-failed" | "digest-failed" => {
            format!("The server log of node {node} shows the disk or state machine error.")
        }
        "restore-failed" => {
            format!("Run the same application and version on node {node} as on the leader.")
        }
        "stopped" => format!("Fix the cause given in the message, and restart node {node}."),
        "link" => FINISH_MIGRATION.into(),

        "archive-silent" => "Start `raft archive`, and make sure that it can reach every member. \
             If you no longer archive, run `raft archive --forget`."
            .into(),
        "archive-failing" => {
            "Read the archiver's log. `raft inspect` on the archive shows what can be restored."
                .into()
        }
        "drill-failed" => "Replace a damaged scheduled backup with `raft backup --to`. A running \
             archiver repairs its archive by itself. Then repeat `raft restore --drill` on that place."
            .into(),
        "takeover" => "Run the command that the warning names. Until the new cluster starts, you \
             can abort with `raft takeover --cancel`."
            .into(),
        "superseded" => {
            "Point clients at the new cluster, and run `raft takeover --rejoin`. Keep this \
                         site's files, which may hold writes that the new cluster lacks."
                .into()
        }
        "stale-cluster-id" => {
            format!("Set cluster.id on node {node} to the ID in the message, and restart it.")
        }

        "certificate" => format!("Renew the file named in the message on node {node}."),
        "access-settings" => "Give all nodes the same value of the key named in the message, and \
             restart those that you change. If all have it already, and it is no revoked password, \
             make it the cluster's: raft cli acl setuser default resetpass '>password', raft cli config set tls-floor, or change \
             client.protected on one voter and back"
            .into(),
        "open" => format!("Set the key named in the message on node {node}, and restart it."),
        "no-member" => format!(
            "If node {node} was removed, stop it. Otherwise, add it with `raft member add`."
        ),
        "listed-no-member" => format!(
            "Read the server logs of those hosts. If they were removed on purpose, delete them from \
             cluster.members on node {node}, and restart it."
        ),
        "unlisted-member" => format!(
            "Add them to cluster.members on node {node} and restart it, or remove them with `raft \
             member remove`."
        ),
        "other-cluster" => {
            "Run `raft status` on each listed host to see which cluster it belongs to. \
                            Back up both clusters before you empty any data directory."
                .into()
        }
        "moved" => format!(
            "If node {node} has moved, run the command in the message. Otherwise, correct its \
             cluster.members."
        ),
        "wrong-address" => format!("Correct cluster.members on node {node}, and restart it."),
        "own-address" => format!("Correct cluster.members on node {reporter}, and restart it."),
        "level-too-low" => "Run `raft upgrade`, or restart all nodes with this version".to_owned(),
        "upgrade-waits" => format!(
            "Start node {node} with the application's new version, or remove it if it is gone for good."
        ),
        "newer-program" | "newer-frames" => format!("Upgrade node {reporter}."),
        "no-frames" | "many-senders" => format!(
            "Allow only members to connect to the peer port of node {reporter}. Point clients and \
             health checks at its client or HTTP port."
        ),

        "witness-filling" | "witness-full" | "one-copy" => for_missing_data_nodes(evidence),
        "witness-disk-small" => {
            format!("Free disk space on node {node}, enlarge its volume, or lower its witness.log.")
        }
        "witness-misplaced" => "A cluster can have one witness, and it needs at least two data \
             nodes. Add a data node, or remove a witness with `raft member remove`."
            .into(),

        "older-run" if !text.contains("two processes") => for_outdated_directory(node),
        "older-folder" | "own-older-folder" => for_outdated_directory(node),
        "older-run" | "own-name" => format!(
            "Find the second process that runs as node {node}, on a replaced host or with a copy of \
             its data directory, and stop it now."
        ),
        "two-pasts" | "diverged" => {
            "Stop all nodes, and copy their data directories before you change \
                                     anything. Then follow \"A diverged node\" in docs/restoring.md."
                .into()
        }
        "nonsense" => format!(
            "If this persists, save the server logs of nodes {reporter} and {node}, and report a bug."
        ),
        _ => UNKNOWN_WARNING.into(),
    }
}

/// Returns the remedy for failing writes that no warning explains.
pub fn for_obstacle(obstacle: Option<Obstacle>, evidence: &Evidence) -> String {
    match obstacle {
        Some(Obstacle::NoLeader | Obstacle::NoMajority) => {
            let lagging = unhealthy(evidence, |member| member.voter);
            format!("Check {}: the host, the disk and the link to the leader.", list(&lagging))
        }
        Some(Obstacle::FullDisks) => {
            format!("Free disk space, or enlarge the volumes. {KEEP_FILES}")
        }
        Some(Obstacle::FullWitness) => for_missing_data_nodes(evidence),
        Some(Obstacle::FullMemory) => FREE_MEMORY.into(),
        Some(Obstacle::MemoryPressure) => "Give that voter more memory, or delete keys.".into(),
        Some(Obstacle::Migration | Obstacle::Loading) => FINISH_MIGRATION.into(),
        Some(
            Obstacle::FailingSnapshots
            | Obstacle::WrongData
            | Obstacle::OtherCluster
            | Obstacle::AccessSettings,
        )
        | None => {
            format!("Read the server log of node {}.", evidence.status.node)
        }
    }
}

/// Returns the remedy for a member that does not answer the doctor.
pub fn for_silent_node(
    MemberStatus { name, role, .. }: &MemberStatus,
    evidence: &Evidence,
) -> String {
    if matches!(role.as_deref(), Some("follower" | "leader" | "witness" | "standby")) {
        return format!(
            "The cluster has heard from node {name} recently. Check that it is running, and that \
             this host can reach it."
        );
    }
    let if_lost = match evidence.kind_of(name) {
        NodeKind::Data if evidence.has_witness() => format!(
            "If its host is lost, start a new node and run `raft member replace {name} NEW-ADDRESS`."
        ),
        NodeKind::Data => {
            format!(
                "If its host is lost, add a new node, and then run `raft member remove {name}`."
            )
        }
        NodeKind::Witness => {
            format!(
                "If its host is lost, run `raft member remove {name}`, and then add a new witness."
            )
        }
        NodeKind::Standby => {
            "Writes do not wait for a standby, but a takeover needs it.".to_owned()
        }
    };
    format!(
        "Start node {name}, or check its host and the network. If it has exited, its server log says \
         why.\n{if_lost}"
    )
}

/// Returns the remedy for a link that fails for the given reason, which may be empty.
pub fn for_link(from: &str, to: &str, reason: &str, evidence: &Evidence) -> String {
    let ends = evidence.nodes.iter().filter(|node| [from, to].contains(&node.name()));
    let fault = LinkFault::of(reason, link_faults::transports_differ(ends.map(|it| &it.status)));
    format!("To connect node {from} to node {to}, {}.", fault.remedy())
}

/// Returns the remedy for a node that knows no leader, although the cluster has one.
fn for_leaderless_node(warning: &TroubleStatus, evidence: &Evidence) -> String {
    let leader = evidence.status.leader.as_deref().unwrap_or_default();
    let missed = link_faults::missed_by(warning).find(|(node, _)| *node == leader);
    for_link(&warning.node, leader, missed.map_or("", |(_, reason)| reason), evidence)
}

fn for_lagging_node(node: &str, text: &str) -> String {
    if text.contains("disk is full") {
        for_full_disk(node, text)
    } else if text.contains("too old") {
        format!("Upgrade node {node}.")
    } else if text.contains("waiting for a snapshot") {
        format!(
            "Let node {node} finish, since a restart would start the transfer over. If it is too \
             slow, check the link and storage.snapshot_rate on the leader."
        )
    } else if text.contains("catching up") {
        format!("This is normal after a restart. If it persists, give node {node} a faster disk.")
    } else {
        format!(
            "Check the server log, SLOWLOG GET and the disk of node {node}, and the MTU of its links."
        )
    }
}

fn for_full_disk(node: &str, text: &str) -> String {
    let lacking = if text.contains("inodes") { "inodes" } else { "space" };
    format!("Free {lacking} on the volume of node {node}, or enlarge it. {KEEP_FILES}")
}

/// Returns the remedy for corrupted data. A node can heal only from a healthy majority of the other
/// voters.
fn for_corruption(node: &str, kind: &str, evidence: &Evidence) -> String {
    let part = if kind == "wrong-data" { "memory" } else { "disk" };
    let is_dispensable = |name: &String| name == node;
    match evidence.health.as_ref().is_some_and(|it| it.dispensable.iter().any(is_dispensable)) {
        true => format!(
            "Test the {part} of the host of node {node}. Its server log shows whether it is \
             repairing itself."
        ),
        false => format!(
            "Node {node} cannot heal without a healthy majority of other voters, so do not restart it \
             or delete its files. Follow \"When a node cannot heal\" in docs/restoring.md, and test its \
             host's {part}."
        ),
    }
}

fn for_missing_data_nodes(evidence: &Evidence) -> String {
    let missing =
        unhealthy(evidence, |it| it.voter && evidence.kind_of(&it.name) == NodeKind::Data);
    let Some(first) = missing.first() else {
        return "Wait until all data nodes have caught up.".to_owned();
    };
    format!(
        "Bring {} back, with an empty data directory if its disk is lost, or run `raft member \
         replace {first} NEW-ADDRESS`. To buy time, restart the witness with a larger witness.log.",
        list(&missing)
    )
}

fn for_outdated_directory(node: &str) -> String {
    format!(
        "Node {node} was started from an old copy of its data directory. Restart it \
         while the other nodes are running."
    )
}

fn unhealthy(evidence: &Evidence, fits: impl Fn(&MemberStatus) -> bool) -> Vec<&str> {
    let members = evidence.status.members.iter();
    let unhealthy = members.filter(|it| it.replicates == Some(false) && fits(it));
    BTreeSet::from_iter(unhealthy.map(|it| &*it.name)).into_iter().collect()
}
