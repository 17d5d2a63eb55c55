//! A node whose data folder is empty though its cluster has it as a member: the disk was lost or
//! replaced. The cluster takes it in again under its old id. Until it has everything, it counts for
//! nothing (`states::forgetful`), so that nothing is lost that it had acknowledged.
//!
//! Must never do so for a node that may still run, nor again and again.

use std::path::Path;
use std::time::{Duration, Instant};

use client::status::ClusterStatus;
use config::{Config, Member};
use console::exit::{self, Failure};
use messages::Level;
use servers::node::creation;
use servers::storage::{self, FolderDisk, Identity, OpenError, Options};

use super::{listed, standing};
use crate::commands::init;

/// Interval at which the others are asked.
const PAUSE: Duration = Duration::from_millis(250);
/// Maximum time to wait for their answers. With certificates and the secret, one takes five round
/// trips, which is long between continents.
pub const ANSWER: Duration = Duration::from_millis(1_500);
/// Time after which this node gives up if nobody answers: perhaps the configuration is wrong.
const SILENCE: Duration = Duration::from_secs(3);

/// Why this node waits while others answer, and none of them leads.
pub const NO_LEADER: &str =
    "the others have no leader. If most disks are lost, see `raft recover --help`";

/// Returns whether a folder is missing, or holds nothing of any node.
pub fn is_empty(folder: &Path) -> bool {
    let Ok(mut files) = folder.read_dir() else { return !folder.exists() };
    !files.any(|file| file.is_ok_and(|file| storage::is_ours(&file.file_name().to_string_lossy())))
}

/// What to do with a node whose folder is empty.
pub enum Verdict {
    /// The node can take part again, with this identity.
    Back(Identity),
    /// The node has to wait, for this reason.
    Later(String),
    /// The node cannot take part, for this reason.
    Never(String),
}

/// Waits until the cluster can take this node in again, and makes its folder anew.
///
/// # Errors
/// If no other member answers, or this node is none.
pub async fn make_anew(config: &Config) -> anyhow::Result<()> {
    let (begun, mut told) = (Instant::now(), String::new());
    loop {
        let others = standing::ask_within(config, ANSWER);
        let later = match &others.leader {
            Some(leader) => match check(config, leader) {
                Verdict::Back(identity) => {
                    return remake(config, &mut FolderDisk::create(&config.data)?, &identity);
                }
                Verdict::Later(why) => why,
                Verdict::Never(why) => return Err(Failure::new(exit::DATA, why).into()),
            },
            None if let Some(denial) = &others.denial => {
                if others.heard.is_empty() && begun.elapsed() >= SILENCE {
                    let text = format!(
                        "{} is empty, and the others keep this node out: {denial}",
                        config.data.display()
                    );
                    return Err(Failure::new(exit::DATA, text).into());
                }
                "a member does not let it in; see the warning above".to_owned()
            }
            None if !others.heard.is_empty() => NO_LEADER.to_owned(),
            None if config.members.len() == 1 => {
                let empty = OpenError::Empty { file: config.data.display().to_string() };
                let text = format!("{empty}. If others have joined it, name one with --join");
                return Err(Failure::new(exit::DATA, text).into());
            }
            None if begun.elapsed() >= SILENCE => {
                return Err(Failure::new(exit::DATA, nobody(config)).into());
            }
            None => "no other member answers".to_owned(),
        };
        if told != later {
            log::warn!("{} is empty, and this node waits: {later}", config.data.display());
            told = later;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Returns what to do if no other member answers a node without its folder.
fn nobody(config: &Config) -> String {
    format!(
        "{} is empty, and none of {} answers. If the members have changed, correct `cluster.members`. A new \
         cluster gets its folders from `raft init`",
        config.data.display(),
        listed::others(config)
    )
}

/// Returns what to do with this node, by what the leader says of it.
pub fn check(config: &Config, leader: &ClusterStatus) -> Verdict {
    let Config { name, data, .. } = config;
    let members = init::members(leader).unwrap_or_default();
    let Some((node, _)) = members.iter().find(|(_, member)| member.name == *name) else {
        return Verdict::Never(format!(
            "{} is empty, and node {name} is no member of the cluster any more; make a new one with \
             `raft init --join`",
            data.display()
        ));
    };
    let leads = leader.members.iter().find(|member| member.name == leader.node);
    if leads.is_none_or(|member| member.level.is_none_or(|level| level < Level::NINTH.0)) {
        return Verdict::Later("the leader runs an older version".to_owned());
    }
    let Some(row) = standing::row(leader, *node) else { return Verdict::Later(String::new()) };
    if row.role.as_deref() != Some("silent") {
        return Verdict::Later(format!("until just now, another process has run as node {name}"));
    }
    let before = standing::start(row);
    if before.and_then(|before| before.emptied_before(creation::present())).is_some() {
        return Verdict::Later(
            "its folder was empty within the last hour, too. Look at the disk; after an hour this node is \
             taken in again"
                .to_owned(),
        );
    }
    let is_configured =
        |member: &Member| config.members.iter().any(|known| known.name == member.name);
    // Until the members change, no entry of the log states them.
    let are_first = leader.members_version == Some(0);
    let known = members.iter().filter(|(_, member)| are_first || is_configured(member));
    Verdict::Back(Identity {
        cluster: config.cluster,
        node: *node,
        members: known.map(|(id, member)| (*id, member.name.clone())).collect(),
        joined: !are_first,
    })
}

/// Makes the folder of a member that has lost its own.
pub fn remake(config: &Config, disk: &mut FolderDisk, identity: &Identity) -> anyhow::Result<()> {
    let (options, seed) = (Options::default(), creation::seed());
    creation::remake(disk, identity, &options, seed, creation::present())?;
    log::warn!(
        "{} was empty: the cluster takes this node in again. It votes when it has everything",
        config.data.display()
    );
    Ok(())
}
