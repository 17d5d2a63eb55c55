//! How nodes with empty directories and the same member list bootstrap a cluster. Must never
//! bootstrap one while a listed member has a directory of another cluster, however late an answer
//! arrives.
//!
//! An empty directory gets a *ticket*: a partly random number that is kept until the directory is
//! filled, and then becomes the node's id. The cluster id is derived from the tickets of all
//! members. In each round, a node asks all others for their tickets, and for the cluster that they
//! have *seen*: the id derived from the answers in their own last round. The node bootstraps the
//! cluster that all members have seen.
//!
//! Each member then still held its ticket after all tickets were generated, so there was a moment
//! at which all directories were empty. This cannot produce two clusters: a node that has seen the
//! ticket of a replaced disk never sees the old ticket again, and a node that has bootstrapped
//! takes part in no further rounds.
//!
//! A cluster may begin with the state of another. Its id is then also derived from that state, so a
//! node that lacks the state is not an initial member, and gets it from the leader. A witness needs
//! no state.
//!
//! A standby is not an initial member either. Like the others, it must be empty and have seen the
//! cluster, since it may hold the only copy of an earlier cluster. It then joins. After `raft
//! restore`, it joins only the cluster that it has seen, and never the one that is being replaced.

use std::collections::{BTreeMap, BTreeSet};

use messages::{ClusterId, Level, LogPosition, NodeId, NodeKind, SnapshotMeta, hash_words};
use states::quorum;
use succession::Claim;

use crate::lifecycle::{creation, restored_roles};
use crate::storage::identity::has_hashed_ids;
use crate::storage::{self, Disk, Identity, OpenError, WalError};

/// A ticket is stored in the name of an empty file, after this prefix.
const TICKET_FILE_PREFIX: &str = "ticket-";

/// The answer that a node with an empty directory gives to other nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Offer {
    /// The node's name.
    pub name: String,
    /// The names of the members in the node's list.
    pub members: BTreeSet<String>,
    /// The level at which the node's version would start a new cluster.
    pub level: Level,
    /// The ticket of the node's directory.
    pub ticket: NodeId,
    /// The cluster id that the node derived from the answers in its last round.
    pub seen: Option<ClusterId>,
    /// If set, the reason why the node will not bootstrap a cluster, and can only join one.
    pub objection: Option<String>,
    /// Describes the state with which the node would begin, unless that state is empty.
    pub restores: Option<String>,
    /// The kind of member that the node would be.
    pub kind: NodeKind,
    /// What follows from the directory that the node restores over, or from `--supersede`. The
    /// restored cluster gets the latest claim of all members.
    pub claim: Claim,
}

impl Offer {
    /// Returns whether the node needs the cluster's initial state to bootstrap. A standby gets it
    /// later.
    fn needs_state(&self) -> bool {
        self.kind == NodeKind::Data
    }
}

/// The result of asking a listed member during bootstrap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberAnswer {
    /// The member's directory is empty.
    Empty(Offer),
    /// The member runs as a node of this cluster, and knows these members.
    Member(ClusterId, BTreeMap<NodeId, String>),
    /// The member has not answered, for this reason.
    Silence(String),
}

/// What a node with an empty directory does after a round.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Create the directory of an initial member, which has made no promises yet.
    Bootstrap(Identity),
    /// Ask the leader of this cluster to admit the node.
    Join(ClusterId),
    /// Wait for another round, for this reason.
    Wait(String),
}

/// The bootstrap state of a node whose directory is empty.
#[derive(Debug)]
pub struct Bootstrapper {
    offer: Offer,
    pinned: Option<ClusterId>,
    id_for_joining: NodeId,
    /// Set if the node may only restore a cluster, and not join a running one. Holds the advice
    /// that is shown to the operator while the node waits.
    restore_only_advice: Option<String>,
}

/// Returns whether a directory holds no node's files, or only those of an unfinished bootstrap.
///
/// # Errors
/// If the disk fails.
pub fn is_empty(disk: &impl Disk) -> Result<bool, OpenError> {
    let names = list(disk)?;
    let is_begun = names.iter().any(|name| parse_ticket(name).is_some())
        && !names.iter().any(|name| name == storage::superblock::FILE);
    Ok(is_begun || !names.iter().any(|name| storage::is_ours(name)))
}

/// Removes the ticket from a directory that has been filled. The node must not start before that:
/// with its ticket, it could bootstrap as an initial member again, and break the promises that it
/// has made in the meantime.
///
/// # Errors
/// If the disk fails.
pub fn remove_ticket(disk: &mut impl Disk) -> Result<(), OpenError> {
    let tickets = list(disk)?.into_iter().filter(|name| parse_ticket(name).is_some());
    let voided = disk.sync_dir().and_then(|()| {
        tickets.into_iter().try_for_each(|name| disk.remove(&name))?;
        disk.sync_dir()
    });
    Ok(voided.map_err(|error| WalError::new(disk.describe(TICKET_FILE_PREFIX), "remove", error))?)
}

fn list(disk: &impl Disk) -> Result<Vec<String>, OpenError> {
    Ok(disk.list().map_err(|error| WalError::new(disk.describe(""), "list", error))?)
}

fn parse_ticket(name: &str) -> Option<NodeId> {
    u64::from_str_radix(name.strip_prefix(TICKET_FILE_PREFIX)?, 16).ok().map(NodeId)
}

/// Returns whether a file may hold data, such as quarantined files or the files of a Redis server.
fn may_hold_data(name: &str) -> bool {
    !(parse_ticket(name).is_some()
        || storage::application::application_from_file_name(name).is_some()
        || name.starts_with('.')
        || ["lock", "lost+found"].contains(&name))
}

/// Derives a cluster id from the initial members and the description of the restored state.
fn derive_cluster_id(members: &BTreeMap<NodeId, String>, restores: Option<&str>) -> ClusterId {
    let words = Vec::from_iter(members.iter().map(|(id, name)| format!("{id} {name}")));
    ClusterId(hash_words(words.iter().map(String::as_str).chain(restores)))
}

/// Returns whether an identity shows that its cluster began with an empty state.
pub fn began_empty(identity: &Identity) -> bool {
    derive_cluster_id(&identity.members, None) == identity.cluster || has_hashed_ids(identity)
}

impl Bootstrapper {
    /// Reads the ticket of an [empty](is_empty) directory, or stores `random` as its ticket if it
    /// has none. A node with a `pinned` id only joins that cluster.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn open(
        disk: &mut impl Disk,
        (name, members): (&str, BTreeSet<String>),
        pinned: Option<ClusterId>,
        random: u64,
    ) -> Result<Bootstrapper, OpenError> {
        creation::remove_interrupted_restore(disk)?;
        creation::clear_interrupted(disk)?;
        let names = list(disk)?;
        let kept = names.iter().find_map(|name| parse_ticket(name));
        let made = match kept {
            Some(_) => Ok(()),
            None => disk.create(&format!("{TICKET_FILE_PREFIX}{random:016x}"), 0).map(drop),
        };
        let durable = made.and_then(|()| disk.sync_dir());
        durable
            .map_err(|error| WalError::new(disk.describe(TICKET_FILE_PREFIX), "create", error))?;
        let content = names.iter().find(|name| may_hold_data(name));
        let objection = match (pinned, content) {
            (Some(id), _) => Some(format!("its cluster.id is {:016x}", id.0)),
            (None, Some(file)) => Some(format!("its data directory holds {file:?}")),
            (None, None) => None,
        };
        let (name, ticket) = (name.to_owned(), kept.unwrap_or(NodeId(random)));
        let offer = Offer {
            name,
            members,
            level: Level::NEWEST,
            ticket,
            seen: None,
            objection,
            restores: None,
            kind: NodeKind::Data,
            claim: Claim::default(),
        };
        Ok(Bootstrapper {
            offer,
            pinned,
            id_for_joining: NodeId(!random),
            restore_only_advice: None,
        })
    }

    /// Tells the others which kind of member this node would be.
    pub fn offer_kind(&mut self, kind: NodeKind) {
        self.offer.kind = kind;
    }

    /// Makes a data node offer the role that it had in the snapshot being restored, if the snapshot
    /// records one.
    pub fn adopt_role(&mut self, meta: &SnapshotMeta) {
        let Offer { name, members, kind, .. } = &mut self.offer;
        *kind = restored_roles::kind_of(meta, name, members).unwrap_or(*kind);
    }

    /// Bootstraps only a cluster that begins with the state of `cluster` at `position`. Must be
    /// called before the first offer is made.
    pub fn restore(&mut self, cluster: ClusterId, position: LogPosition) {
        self.offer.restores = Some(format!("cluster {:016x} up to {position}", cluster.0));
    }

    /// Like [`restore`](Bootstrapper::restore), but for an operator's command: other files in the
    /// directory do not prevent the bootstrap, and the node joins no other cluster. `state` must
    /// differ for different states.
    pub fn restore_only(&mut self, state: String, claim: Claim, advice: String) {
        (self.offer.restores, self.offer.objection, self.offer.claim) = (Some(state), None, claim);
        self.restore_only_advice = Some(advice);
    }

    /// Returns whether the node [only restores](Bootstrapper::restore_only).
    pub fn is_restore_only(&self) -> bool {
        self.restore_only_advice.is_some()
    }

    /// Returns the cluster that a restoring standby has seen. It must store that before it answers,
    /// since nothing else tells it after a restart which cluster has the restored state.
    pub fn agreed_cluster(&self) -> Option<ClusterId> {
        self.offer
            .seen
            .filter(|_| self.restore_only_advice.is_some() && !self.offer.kind.can_vote())
    }

    /// Restores the value that [`agreed_cluster`](Bootstrapper::agreed_cluster) returned before a
    /// restart.
    pub fn set_agreed_cluster(&mut self, agreed: Option<ClusterId>) {
        self.offer.seen = self.offer.seen.or(agreed.filter(|_| self.restore_only_advice.is_some()));
    }

    /// Returns what this node answers until the next round has ended.
    pub fn offer(&self) -> &Offer {
        &self.offer
    }

    /// Returns the id under which this node joins a running cluster. It is not the ticket, which a
    /// member that was removed may have had.
    pub fn id_for_joining(&self) -> NodeId {
        self.id_for_joining
    }

    /// Decides the next step at the end of a round. `answers` is keyed by the names of the other
    /// members, each of which must have been asked after the previous round ended.
    pub fn decide(&mut self, answers: &BTreeMap<String, MemberAnswer>) -> Step {
        match (self.step_for_running_cluster(answers), self.restore_only_advice.clone()) {
            (Some(step @ Step::Bootstrap(_)), _) | (Some(step), None) => step,
            (Some(Step::Join(cluster)), _) if self.agreed_cluster() == Some(cluster) => {
                Step::Join(cluster)
            }
            (_, advice) => match (self.try_bootstrap(answers), advice) {
                (Step::Wait(why), Some(advice)) => Step::Wait(format!("{why}. {advice}")),
                (step, _) => step,
            },
        }
    }

    /// Bootstraps the cluster if all members are empty, and have seen it.
    fn try_bootstrap(&mut self, answers: &BTreeMap<String, MemberAnswer>) -> Step {
        let (mut offers, mut reasons) = (Vec::new(), Vec::new());
        for name in &self.offer.members {
            match self.compatible_offer(name, answers) {
                Ok(offer) => offers.push(offer),
                Err(why) => reasons.push(format!("node {name} {why}")),
            }
        }
        if !reasons.is_empty() {
            return Step::Wait(reasons.join("; "));
        }
        let voters = Vec::from_iter(offers.iter().filter(|offer| offer.kind.can_vote()));
        let members = BTreeMap::from_iter(voters.iter().map(|it| (it.ticket, it.name.clone())));
        if members.is_empty() {
            let why = "all members are standbys; turn node.standby off on those that are to vote";
            return Step::Wait(why.to_owned());
        }
        if members.len() < voters.len() {
            return Step::Wait(
                "two members have copies of one data directory; empty them".to_owned(),
            );
        }
        let is_witness =
            |node| offers.iter().any(|it| it.ticket == node && it.kind == NodeKind::Witness);
        if let Some(why) =
            quorum::witness_rule_violation(&members.keys().copied().collect(), is_witness)
        {
            return Step::Wait(format!("{why}; check node.witness on all members"));
        }
        let data_node = voters.iter().find(|offer| offer.needs_state());
        let cluster =
            derive_cluster_id(&members, data_node.and_then(|offer| offer.restores.as_deref()));
        let is_agreed = offers.iter().all(|offer| offer.seen == Some(cluster));
        self.offer.seen = Some(cluster);
        match is_agreed && self.offer.kind.can_vote() {
            true => Step::Bootstrap(self.identity(cluster, members)),
            false => Step::Wait("not all members have reached each other yet".to_owned()),
        }
    }

    /// Returns the next step if some member already runs in a cluster.
    fn step_for_running_cluster(&self, answers: &BTreeMap<String, MemberAnswer>) -> Option<Step> {
        let mut running = answers.iter().filter_map(|(name, answer)| match answer {
            MemberAnswer::Member(cluster, members) => Some((name, *cluster, members)),
            MemberAnswer::Empty(_) | MemberAnswer::Silence(_) => None,
        });
        let (name, cluster, members) = match self.pinned {
            Some(pinned) => running.find(|(_, cluster, _)| *cluster == pinned)?,
            None => running.next()?,
        };
        if self.pinned.is_none()
            && let Some((other, its, _)) = running.find(|(_, its, _)| *its != cluster)
        {
            return Some(Step::Wait(format!(
                "node {name} belongs to cluster {:016x}, but node {other} to {:016x}; set \
                 cluster.id to the right one",
                cluster.0, its.0
            )));
        }
        let is_initial_member = members.contains_key(&self.offer.ticket)
            && (!self.offer.kind.holds_data()
                || derive_cluster_id(members, self.offer.restores.as_deref()) == cluster);
        Some(match is_initial_member {
            true => Step::Bootstrap(self.identity(cluster, members.clone())),
            false => Step::Join(cluster),
        })
    }

    /// Returns a member's offer if it is compatible with this node's, or else the reason why not.
    fn compatible_offer<'a>(
        &'a self,
        name: &str,
        answers: &'a BTreeMap<String, MemberAnswer>,
    ) -> Result<&'a Offer, String> {
        let own = &self.offer;
        let offer = match answers.get(name) {
            _ if name == own.name => own,
            Some(MemberAnswer::Empty(offer)) => offer,
            Some(MemberAnswer::Member(its, _)) => {
                return Err(format!("belongs to cluster {:016x}", its.0));
            }
            Some(MemberAnswer::Silence(why)) => return Err(format!("does not answer ({why})")),
            None => return Err("does not answer".to_owned()),
        };
        let listed = |offer: &Offer| Vec::from_iter(offer.members.iter().cloned()).join(", ");
        // The staged state says who votes, so a host without it does not know its role.
        let compares = |offer: &Offer| {
            offer.needs_state() || (self.restore_only_advice.is_some() && offer.kind.holds_data())
        };
        if offer.name != name {
            Err(format!("is not at its address, where node {} answers", offer.name))
        } else if offer.members != own.members {
            Err(format!("lists the members {}, but this node {}", listed(offer), listed(own)))
        } else if offer.level != own.level {
            Err("runs another version".to_owned())
        } else if let Some(why) = &offer.objection {
            Err(format!("will not bootstrap a new cluster, since {why}"))
        } else if offer.restores != own.restores && compares(offer) && compares(own) {
            let [its, own] = [offer, own].map(|it| it.restores.as_deref().unwrap_or("nothing"));
            Err(format!("restores {its}, but this node {own}"))
        } else {
            Ok(offer)
        }
    }

    fn identity(&self, cluster: ClusterId, members: BTreeMap<NodeId, String>) -> Identity {
        Identity { cluster, node: self.offer.ticket, members, joined: false }
    }
}
