//! Signs that a node runs, although the command does not have its report or would not use it. Must
//! never treat such a node as lost, unless the operator has left it out by name.

use super::view::View;
use super::{Goal, Host, Role, join_names};

impl View<'_> {
    /// Describes the hosts that run without telling their state. They may belong to any cluster.
    pub(super) fn unreadable_host(self) -> Option<String> {
        let is_unknown =
            |name: &str| self.is_included(name) && self.all().all(|host| host.name() != name);
        let unknown = self.command.unreadable.iter().filter(|(name, _)| is_unknown(name));
        let describe =
            |(name, why)| format!("node {name} is running, but does not report its state ({why})");
        let hosts = Vec::from_iter(unknown.clone().map(describe));
        let options = Vec::from_iter(unknown.map(|(name, _)| format!("--without {name}")));
        (!hosts.is_empty()).then(|| {
            format!(
                "{}. Such a node may be serving clients. Correct that, or stop it. If it is frozen \
                 and you keep clients away from it, or if it is no node of this service, add {}",
                hosts.join("; "),
                options.join(" ")
            )
        })
    }

    /// Describes a node that calls the others, but that the command has not found. It may have
    /// joined after their logs end.
    pub(super) fn unknown_caller(self) -> Option<String> {
        let goal = self.command.goal;
        let is_due = goal == Goal::Force || goal.replaces_all();
        let mut called = self.hosts.iter().filter(|host| is_due && host.has_log());
        called.find_map(|host| {
            let is_found = |id| self.hosts_in(host.cluster).any(|it| it.id == Some(id));
            let (id, peer) = host.unknown_callers.iter().find(|(id, _)| !is_found(**id))?;
            Some(format!(
                "node {} hears from a node of its cluster that it does not know ({:016x}, with the \
                 peer address {peer}), which may have newer writes. Run the command on that host, \
                 or pass its client address with --at. If it was removed, stop it",
                host.name(),
                id.0
            ))
        })
    }

    /// Refuses a forced takeover by `participants` while the other nodes of the old cluster can
    /// elect a leader, or have writes that the participants lack.
    pub(super) fn refuse_survivors(self, participants: &[&Host]) -> Result<(), String> {
        let Some(newest) = participants.iter().max_by_key(|host| host.last) else { return Ok(()) };
        let survivors = self.old_cluster_hosts().filter(|host| {
            self.is_included(host.name())
                && host.has_log()
                && host.stopped_for().is_none()
                && participants.iter().all(|it| it.name() != host.name())
        });
        let voters = newest.with_role(Role::Voter);
        let runs = |name: &&String| {
            survivors.clone().any(|host| host.name() == *name && !host.is_stopped())
        };
        if 2 * voters.iter().filter(runs).count() > voters.len() {
            return Err(format!(
                "a majority of the voters is running ({}), and may elect a leader. Use `raft \
                 takeover` without --force, or stop the voters",
                join_names(voters.iter().filter(runs))
            ));
        }
        match survivors.clone().find(|host| host.last > newest.last).map(Host::name) {
            Some(name) => Err(format!(
                "node {name} is running, and has newer writes than any standby. To keep them, see \
                 `raft recover --help`. To lose them, add --without {name}"
            )),
            None => Ok(()),
        }
    }
}

/// Returns a leader that any of these nodes follows, and that node. The command may not reach the
/// leader itself.
pub(super) fn followed_leader<'a>(
    mut hosts: impl Iterator<Item = &'a Host>,
) -> Option<(&'a str, &'a str)> {
    hosts.find_map(|host| Some((host.leader.as_deref()?, host.name())))
}
