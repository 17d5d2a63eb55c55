//! A node whose data is wrong or whose log is damaged sets its files aside, and comes back as one
//! that has lost its disk ([`emptied`](super::emptied)).
//!
//! Must never do so unless a majority of nodes that are well goes on without it, nor again and
//! again.

use std::time::{Duration, Instant};

use client::status::{ClusterStatus, MemberStatus};
use config::Config;
use servers::node::creation;
use servers::node::mailbox::Mailbox;
use servers::node::start::StartError;
use servers::node::troubles::health::{DAMAGED_LOG, WRONG_DATA};
use servers::storage::{self, Damage, OpenError};
use tokio::time::sleep;

use super::standing;
use crate::commands::init;

/// Interval at which a node looks whether it has to heal, and may.
const LOOK: Duration = Duration::from_millis(500);
/// Number of looks in a row at which a running node must be able to heal. Two that are damaged at
/// the same moment have heard of each other by then.
const LOOKS: usize = 3;
/// Time, besides two election timeouts, after which a node that cannot start gives up if nobody
/// answers, and one that can starts again if it may not heal.
const PATIENCE: Duration = Duration::from_secs(3);

/// Reason why a node may not set its files aside now.
#[derive(Debug, PartialEq)]
enum Hindrance {
    /// It is not to wait for the others.
    Final(&'static str),
    /// No other node answers.
    Silence,
    /// The leader is about to notice that this node has stopped.
    StillHeard,
    /// It can wait, for this reason.
    Passing(String),
}

/// Returns the damage that has kept a node from starting, if that is the error.
pub fn damage(error: &anyhow::Error) -> Option<&Damage> {
    match (error.downcast_ref(), error.downcast_ref()) {
        (Some(OpenError::Damaged(damage)), _)
        | (_, Some(StartError::Storage(OpenError::Damaged(damage)))) => Some(damage),
        _ => None,
    }
}

/// Resolves when a running node is unwell, and the others can do without it.
pub async fn due(config: &Config, mailbox: &Mailbox) {
    let (mut looks, mut teller) = (0, Teller::default());
    while looks < LOOKS {
        sleep(LOOK).await;
        let troubles = mailbox.status().troubles;
        if troubles.iter().any(|trouble| trouble.about.is_none() && is_ailment(trouble.kind)) {
            let hindrance = hindrance(config, false);
            looks = if hindrance.is_some() { 0 } else { looks + 1 };
            hindrance.inspect(|hindrance| teller.tell(hindrance));
        }
    }
}

/// Sets the files of a node that does not run aside, once that is safe. Returns whether it did. If
/// `damage` keeps the node from starting, it waits for as long as others answer.
///
/// # Errors
/// If the disk fails.
pub async fn set_aside(config: &Config, damage: Option<&Damage>) -> Result<bool, OpenError> {
    let (mut since, mut teller, mut untold) = (Instant::now(), Teller::default(), damage);
    loop {
        let hindrance = hindrance(config, true);
        match hindrance {
            Some(Hindrance::Final(_)) => return Ok(false),
            Some(Hindrance::Passing(_) | Hindrance::StillHeard) if damage.is_some() => {
                since = Instant::now()
            }
            Some(_) if since.elapsed() >= PATIENCE + 2 * config.election => return Ok(false),
            Some(_) | None => {}
        }
        untold.take().inspect(|damage| log::error!("{damage}: this node cannot start"));
        let Some(hindrance) = hindrance else { return finish(config).map(|()| true) };
        teller.tell(&hindrance);
        sleep(LOOK).await;
    }
}

/// Moves the files, or those that a crash has left.
///
/// # Errors
/// If the disk fails.
pub fn finish(config: &Config) -> Result<(), OpenError> {
    let aside = storage::set_aside(&config.data)?;
    log::warn!(
        "this node gets everything again from the others. Its old files are in {}; delete them \
         when you need them no more",
        aside.display()
    );
    Ok(())
}

fn is_ailment(kind: &str) -> bool {
    [WRONG_DATA, DAMAGED_LOG].contains(&kind)
}

/// Asks all members. If this node `has_stopped`, the leader must have noticed that, so that what it
/// says of the others is true without this one.
fn hindrance(config: &Config, has_stopped: bool) -> Option<Hindrance> {
    if !config.readmit {
        return Some(Hindrance::Final("cluster.readmit is off"));
    }
    let others = standing::ask(config);
    let known = others.leader.as_ref().or(others.heard.first()).and_then(init::members);
    let members = match known {
        Some(members) => members.into_iter().map(|(_, member)| member).collect(),
        None if config.members.len() == 1 => return Some(Hindrance::Final("it is the only one")),
        None => return Some(Hindrance::Silence),
    };
    let name = if has_stopped { config.name.clone() } else { String::new() };
    let all = standing::ask(&Config { members, name, ..config.clone() });
    match &all.leader {
        Some(leader) => judge(&config.name, leader, &all.heard, has_stopped),
        None => Some(Hindrance::Passing("the others have no leader".to_owned())),
    }
}

/// Returns why the node of this name must keep its files, by what the nodes say.
fn judge(
    name: &str,
    leader: &ClusterStatus,
    all: &[ClusterStatus],
    has_stopped: bool,
) -> Option<Hindrance> {
    let Some(own) = leader.members.iter().find(|member| member.name == name) else {
        return Some(Hindrance::Final("it is no member"));
    };
    let is_well = |node: &str| {
        let status = all.iter().find(|status| status.node == node);
        status.is_some_and(|status| {
            !status.troubles.iter().any(|it| it.about.is_none() && is_ailment(&it.kind))
        })
    };
    let counts = |member: &&MemberStatus| {
        member.name != name && member.replicates == Some(true) && is_well(&member.name)
    };
    let voters = || leader.members.iter().filter(|member| member.voter);
    let (well, voters) = (voters().filter(counts).count(), voters().count());
    let starts = all.iter().flat_map(|status| &status.members).filter(|member| member.name == name);
    let start = starts.filter_map(standing::start).max();
    let why = if well * 2 <= voters {
        format!("of {voters} voters, only {well} besides it are well and keep up")
    } else if leader.changing {
        "the members are being changed".to_owned()
    } else if start.and_then(|start| start.emptied_before(creation::present())).is_some() {
        "it began anew within the last hour, too. Look at its disk and its memory".to_owned()
    } else if has_stopped && !is_well(&leader.node) {
        "the leader is not well itself".to_owned()
    } else {
        let is_heard = has_stopped && own.role.as_deref() != Some("silent");
        return is_heard.then_some(Hindrance::StillHeard);
    };
    Some(Hindrance::Passing(why))
}

/// Logs once why a node does not heal, when the reason has lasted. A new leader needs a moment to
/// know who keeps up.
#[derive(Default)]
struct Teller {
    why: String,
    times: usize,
}

impl Teller {
    fn tell(&mut self, hindrance: &Hindrance) {
        let why = match hindrance {
            Hindrance::Final(why) => why,
            Hindrance::StillHeard => return,
            Hindrance::Silence => "no other member answers",
            Hindrance::Passing(why) => why.as_str(),
        };
        let before = std::mem::replace(&mut self.why, why.to_owned());
        self.times = if before == why { self.times + 1 } else { 0 };
        if self.times == LOOKS {
            log::warn!(
                "this node keeps its files for now: {why}. If that lasts, a person must decide \
                 which copy counts; see \"When a node cannot heal\" in docs/healing.md"
            );
        }
    }
}
