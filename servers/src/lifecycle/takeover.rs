//! A forced takeover, as each node takes part in it. The standbys *stop* following. The newest one
//! *founds* a successor with its state, and the others *join* that. A node of the old cluster stops
//! when it finds the successor. Must never act on a step before it is durable in the [`Marks`], nor
//! give up a node's files for any cluster but the one that a request names.

use std::collections::BTreeMap;

use messages::{ClusterId, NodeId, NodeKind};
use states::Micros;

use super::round::Round;
use super::{Action, Context, HostAnswer, Lifecycle, Origin, Phase, Report};
use crate::storage::Identity;

/// Silence after which a member's host may run a successor. Members report once a second.
const SILENCE: Micros = Micros(1_500_000);

/// What a data directory records of takeovers, beside the node's files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Marks {
    /// Why the node takes no part in its cluster.
    pub stop: Option<Stop>,
    /// The node's last move to a successor. It stays, and overrules a pinned id.
    pub succession: Option<Succession>,
}

/// A node ignores the other members, and keeps its files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stop {
    /// The node's cluster.
    pub cluster: ClusterId,
    /// The cluster that has superseded it; `None` while a forced takeover is being prepared.
    pub successor: Option<ClusterId>,
}

/// A node leaves its cluster for a successor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Succession {
    /// The old cluster.
    pub from: ClusterId,
    /// The successor.
    pub to: ClusterId,
    /// What the node is there.
    pub part: Part,
    /// Addresses that the node's list may lack: for a founder those of the old members, and
    /// otherwise those of the successor.
    pub hosts: Vec<String>,
}

/// How a node enters a successor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// It has yet to create the successor, on which no node has run.
    Founder,
    /// It joins as a voter, or has founded it.
    Voter,
    /// It joins as a standby.
    Standby,
}

/// A step that an operator asks of a running node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Stop following this cluster.
    Stop(ClusterId),
    /// Take part in this cluster again.
    Resume(ClusterId),
    /// Found or join a successor.
    Succeed(Succession),
}

impl Marks {
    /// Returns the stop, if it is that of this cluster.
    pub(super) fn stop_of(&self, cluster: ClusterId) -> Option<Stop> {
        self.stop.filter(|stop| stop.cluster == cluster)
    }

    /// Returns whether a node of this cluster must ignore the others: it has stopped, or is leaving.
    pub fn detaches(&self, cluster: ClusterId) -> bool {
        self.stop_of(cluster).is_some()
            || self.succession.as_ref().is_some_and(|it| it.from == cluster)
    }

    /// Returns the marks after a request, or why it is refused.
    fn after(&self, request: Request, own: &Report) -> Result<Marks, &'static str> {
        let (Request::Stop(cluster)
        | Request::Resume(cluster)
        | Request::Succeed(Succession { from: cluster, .. })) = request;
        if cluster != own.cluster {
            return Err("this node belongs to another cluster");
        }
        let stop = self.stop_of(cluster);
        match request {
            Request::Stop(_) if stop.is_some() => Ok(self.clone()),
            Request::Stop(_) if own.heirs.is_empty() => Err("this node is no standby"),
            Request::Stop(_) if own.leader.is_some() => Err("this node follows a leader"),
            Request::Stop(_) => {
                Ok(Marks { stop: Some(Stop { cluster, successor: None }), ..self.clone() })
            }
            Request::Resume(_) => Ok(Marks { stop: None, ..self.clone() }),
            Request::Succeed(succession) => match (succession.part, stop) {
                _ if succession.to == cluster => Err("a cluster cannot succeed itself"),
                _ if own.witnesses.contains(&own.node) => Err("this node is a witness"),
                (Part::Founder, None) => Err("this node has not stopped following"),
                (Part::Founder, Some(Stop { successor: Some(_), .. })) => {
                    Err("this node's cluster has a successor already")
                }
                _ => Ok(Marks { stop: None, succession: Some(succession) }),
            },
        }
    }
}

impl Lifecycle {
    /// Handles a request to the running node whose report this is. The first action makes it durable.
    ///
    /// # Errors
    /// Why it is refused.
    pub fn request(&mut self, request: Request, own: &Report) -> Result<Vec<Action>, &'static str> {
        let leaves = matches!(request, Request::Succeed(_));
        let marks = self.context.settings.marks.after(request, own)?;
        self.context.mark(marks);
        if leaves {
            self.context.adopt_succession();
            let phase = self.context.change_directory(Action::Stop);
            self.enter(phase);
        }
        Ok(std::mem::take(&mut self.context.actions))
    }
}

impl Context {
    fn mark(&mut self, marks: Marks) {
        self.settings.marks = marks.clone();
        self.actions.push(Action::Mark(marks));
    }

    /// Lets a succession overrule the configuration, and forgets what was known of the old cluster.
    pub(super) fn adopt_succession(&mut self) {
        let Some(Succession { to, part, .. }) = self.settings.marks.succession else { return };
        self.settings.origin = Origin::Bootstrap(Some(to));
        self.settings.kind = match self.settings.kind {
            NodeKind::Witness => NodeKind::Witness,
            NodeKind::Data | NodeKind::Standby if part == Part::Standby => NodeKind::Standby,
            NodeKind::Data | NodeKind::Standby => NodeKind::Data,
        };
        (self.cluster, self.awaited_commit) = (Some(to), None);
        (self.was_member, self.is_suspect) = (false, false);
    }

    /// Handles a directory whose succession is still to be carried out.
    pub(super) fn succeed(&mut self) -> Phase {
        let mut marks = self.settings.marks.clone();
        let Some(founded) = marks.succession.as_mut().filter(|it| it.part == Part::Founder) else {
            return self.change_directory(Action::Quarantine);
        };
        let node = NodeId(!founded.to.0);
        let members = BTreeMap::from([(node, self.settings.name.clone())]);
        let identity = Identity { cluster: founded.to, node, members, joined: false };
        self.actions.push(Action::Found(founded.from, identity));
        founded.part = Part::Voter;
        self.mark(marks);
        self.actions.push(Action::Inspect);
        Phase::Inspecting
    }

    /// Returns whether this node must ask before it serves, since a standby may have taken over.
    pub(super) fn expects_successor(&self, own: &Report) -> bool {
        self.settings.has_secret && !(own.standbys.is_empty() && own.heirs.is_empty())
    }

    /// Asks the silent members that may have taken over by force, or `all` silent members.
    pub(super) fn ask_for_successor(&mut self, own: &Report, all: bool) {
        for member in &own.members {
            let is_wanted = all || !own.heirs.is_empty() || own.standbys.contains(&member.node);
            if self.settings.has_secret && is_wanted && !own.has_heard(member.node, SILENCE) {
                self.ask(member.client.clone());
            }
        }
    }

    /// Stops this node if a successor has answered at a member's address. With a secret, all answers
    /// come from hosts that have proved it.
    pub(super) fn yield_to_successor(&mut self, own: &Report, round: &Round) {
        let successor =
            own.members.iter().find_map(|member| match round.answer(&member.client)? {
                HostAnswer::Report(its) if its.superseded.contains(&own.cluster) => {
                    Some(its.cluster)
                }
                _ => None,
            });
        let stop = Some(Stop { cluster: own.cluster, successor });
        let marks = &self.settings.marks;
        let is_known = marks.stop_of(own.cluster).is_some_and(|stop| stop.successor.is_some());
        if self.settings.has_secret && successor.is_some() && !is_known {
            self.mark(Marks { stop, ..marks.clone() });
        }
    }
}

impl Stop {
    /// Returns the kind and the text of the node's warning.
    pub(super) fn warning(self) -> (&'static str, String) {
        let Some(successor) = self.successor else {
            let text = "this node has stopped following, for a forced takeover: finish that with \
                        `raft takeover --force`, or use `raft takeover --cancel`";
            return ("takeover", text.to_owned());
        };
        let text = format!(
            "cluster {:016x} has superseded this one, so this node has stopped, and keeps its \
             files. `raft takeover --rejoin` makes it a standby there; see docs/sites.md",
            successor.0
        );
        ("superseded", text)
    }
}
