//! A node whose members are given in one line fills its empty folder by itself: it founds the cluster
//! with the others (`servers::node::founding` has the rules), or joins it as a new or an emptied member.

use std::collections::BTreeMap;
use std::time::Duration;

use client::status::ClusterStatus;
use client::{Client, Reply};
use config::Config;
use config::extended::Extended;
use console::exit::{self, Failure};
use console::text;
use messages::{ClusterId, Level, NodeId};
use servers::node::creation;
use servers::node::founding::{self, Answer, Founder, Step};
use servers::storage::{FolderDisk, Identity, Options, Superblock};

use super::emptied::{self, ANSWER, Verdict};
use super::lobby::{self, Lobby};
use super::{service, standing};
use crate::commands::init;

/// Time between two rounds.
const PAUSE: Duration = Duration::from_millis(100);
/// Number of rounds for which a reason to wait must last to be logged.
const ROUNDS_UNTIL_TOLD: usize = 3;

/// Waits until the folder is that of a node. Returns the cluster that it must belong to.
///
/// # Errors
/// If the folder cannot be written, or the cluster will not take this node in.
pub async fn fill(config: &Extended, tls: Option<&tls::Node>) -> anyhow::Result<ClusterId> {
    let mut disk = FolderDisk::create(&config.data)?;
    if founding::is_empty(&disk)? {
        form(config, tls, &mut disk).await?;
    }
    founding::void_ticket(&mut disk)?;
    let found = Superblock::read(&disk)?.identity.cluster;
    Ok(config.pinned().unwrap_or(found))
}

async fn form(
    config: &Extended,
    tls: Option<&tls::Node>,
    disk: &mut FolderDisk,
) -> anyhow::Result<()> {
    let names = config.members.iter().map(|member| member.name.clone()).collect();
    let mut founder =
        Founder::open(disk, (&config.name, names), config.pinned(), creation::seed())?;
    let lobby = Lobby::open(config, tls, founder.offer())?;
    service::is_up("asks the other members");
    let (mut last, mut rounds) = (String::new(), 0);
    loop {
        let why = match founder.decide(&ask(config)) {
            Step::Found(identity) => {
                let (options, seed) = (Options::default(), creation::seed());
                creation::create_at(Level::NEWEST, disk, &identity, &options, seed)?;
                log::info!(
                    "all members were empty, and have founded a cluster: this is {identity}"
                );
                return Ok(());
            }
            Step::Join(cluster) => match join(&Config { cluster, ..(**config).clone() }, disk)? {
                Some(why) => why,
                None => return Ok(()),
            },
            Step::Wait(why) => why,
        };
        let why = format!("{} is empty, and this node waits: {why}", config.data.display());
        lobby.show(founder.offer(), &why);
        rounds = if why == last { rounds + 1 } else { 1 };
        if rounds == ROUNDS_UNTIL_TOLD {
            log::warn!("{why}");
            service::is_up(&text::plain(&why));
        }
        last = why;
        tokio::time::sleep(PAUSE).await;
    }
}

/// Asks the other members, all at once.
fn ask(config: &Config) -> BTreeMap<String, Answer> {
    let others = || config.members.iter().filter(|member| member.name != config.name);
    let addresses = others().map(|member| member.client.clone());
    let mut answers = standing::all_at_once(addresses, ANSWER, |address| {
        answer(address).unwrap_or_else(|why| Answer::Silence(format!("{address}: {why}")))
    });
    others().filter_map(|it| Some((it.name.clone(), answers.remove(&it.client)?))).collect()
}

fn answer(address: &str) -> Result<Answer, String> {
    let mut client = Client::connect(address, ANSWER).map_err(|error| client::reason(&error))?;
    let json = match client.call(&["RAFT.STATUS"]) {
        Ok(Reply::Bulk(json)) => json,
        Ok(Reply::Error(error)) => return Err(error),
        Ok(_) => Vec::new(),
        Err(_) => return Err("it has not replied".to_owned()),
    };
    let member = || {
        let status: ClusterStatus = serde_json::from_slice(&json).ok()?;
        Some(Answer::Member(ClusterId(init::id(&status.cluster)?), names(&status)))
    };
    let answer = lobby::offer_in(&json).map(Answer::Empty).or_else(member);
    answer.ok_or_else(|| "that is no node".to_owned())
}

fn names(status: &ClusterStatus) -> BTreeMap<NodeId, String> {
    init::members(status).into_iter().flatten().map(|(id, member)| (id, member.name)).collect()
}

/// Fills the folder as the cluster's leader allows, or returns why this node waits.
fn join(config: &Config, disk: &mut FolderDisk) -> anyhow::Result<Option<String>> {
    let Some(leader) = standing::ask_within(config, ANSWER).leader else {
        return Ok(Some(format!(
            "cluster {:016x} runs, but {}",
            config.cluster.0,
            emptied::NO_LEADER
        )));
    };
    let mut members = names(&leader);
    if !members.values().any(|name| *name == config.name) {
        let node = NodeId(creation::seed());
        members.insert(node, config.name.clone());
        let identity = Identity { cluster: config.cluster, node, members, joined: true };
        creation::create(disk, &identity, &Options::default(), creation::seed())?;
        log::info!("this node is new, and asks to join cluster {:016x}", config.cluster.0);
        return Ok(None);
    }
    let refusal = match emptied::check(config, &leader) {
        _ if !config.readmit => format!(
            "{} is empty though this node is a member, and cluster.readmit is off",
            config.data.display()
        ),
        Verdict::Back(identity) => return emptied::remake(config, disk, &identity).map(|()| None),
        Verdict::Later(why) => return Ok(Some(why)),
        Verdict::Never(why) => why,
    };
    Err(Failure::new(exit::DATA, refusal).into())
}

/// Fails if most members are of one other cluster than this node's folder.
pub fn refuse_foreign(config: &Config, others: &standing::Others) -> Result<(), Failure> {
    let is_of_most = |id: &&String| {
        2 * others.foreign.iter().filter(|other| other == id).count() > config.members.len()
    };
    let Some(theirs) = others.foreign.iter().find(is_of_most) else { return Ok(()) };
    let text = format!(
        "{} belongs to cluster {:016x}, but most members are of cluster {}; give this node its own \
         volume, or an empty one",
        config.data.display(),
        config.cluster.0,
        text::plain(theirs)
    );
    Err(Failure::new(exit::DATA, text))
}
