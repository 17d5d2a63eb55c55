//! Cluster administration through a [`Handle`]. Like the command-line tools, these methods send
//! admin requests to the leader's administrative port, so they work on any node.

use std::path::Path;
use std::sync::Arc;

use admin::Admin;
use admin::client::members::{Newcomer, Plan, named};
use messages::NodeKind;

use super::Handle;
use crate::Error;

/// A member of the cluster, from [`Handle::members`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// The member's name.
    pub name: String,
    /// The address of the member's administrative port, `HOST:PORT`.
    pub address: String,
    /// Whether the member is a voter. If not, it is a learner.
    pub is_voter: bool,
    /// Whether the member is the current leader, as far as this node knows.
    pub is_leader: bool,
    /// Whether the member is a [witness](crate::Builder::witness): a voter without a state machine.
    pub is_witness: bool,
    /// Whether the member is a [standby](crate::Builder::standby): a non-voting replica at a second
    /// site.
    pub is_standby: bool,
}

/// Cluster administration. These methods work on any node. A `member` argument is the member's name
/// or address.
///
/// Membership changes return when they are complete. Adding or promoting a member twice is not an
/// error. A change fails after ten seconds without a leader or without a response from the new
/// member, and after five minutes without progress. The error says whether the change may still
/// take effect. Dropping the future does not cancel the change.
impl<A> Handle<A> {
    /// Returns the cluster's members according to this node's local state, without contacting other
    /// nodes. The list is empty while [`status`](Self::status) returns `None`.
    pub fn members(&self) -> Vec<Member> {
        let Some(admin) = self.running.admin() else { return Vec::new() };
        let status = admin.cluster();
        let members = status.members.into_iter().map(|member| Member {
            is_standby: admin.kind_of(&member) == NodeKind::Standby,
            is_leader: status.leader.as_ref() == Some(&member.name),
            is_voter: member.voter,
            is_witness: admin.kind_of(&member) == NodeKind::Witness,
            name: member.name,
            address: member.address,
        });
        members.collect()
    }

    /// Adds the running node at this address as a voter, once it has caught up. See
    /// [`Builder::wait_to_be_added`](crate::Builder::wait_to_be_added).
    pub async fn add_member(&self, address: &str) -> Result<(), Error> {
        self.add(address.to_owned(), true).await
    }

    /// Adds the running node at this address as a learner, which gets all data but does not vote.
    pub async fn add_learner(&self, address: &str) -> Result<(), Error> {
        self.add(address.to_owned(), false).await
    }

    async fn add(&self, address: String, votes: bool) -> Result<(), Error> {
        self.blocking(move |admin| {
            admin.change_members(|status| {
                let its = admin.settings.dialer.ask(&address)?;
                let new = Newcomer::new(its, &address, || Ok(status.clone()))?;
                let known = status.members.iter().find(|it| it.id == new.member.id);
                let is_needed = known.is_none_or(|it| it.voter != votes);
                if known.is_none() {
                    admin.settings.dialer.check_program(&address, status)?;
                }
                is_needed.then(|| Plan::add(status, &new, votes, None)).transpose()
            })
        })
        .await
    }

    /// Makes a learner a voter, once it has caught up.
    pub async fn promote(&self, member: &str) -> Result<(), Error> {
        let member = member.to_owned();
        self.blocking(move |admin| {
            admin.change_members(|status| {
                (!named(status, &member)?.voter).then(|| Plan::promote(status, &member)).transpose()
            })
        })
        .await
    }

    /// Removes a member from the cluster. The member may be unreachable, the leader, or this node
    /// itself. Fails if there is no such member. The removed node [stops](Self::ended) shortly
    /// afterwards.
    pub async fn remove_member(&self, member: &str) -> Result<(), Error> {
        let members = [member.to_owned()];
        self.blocking(move |admin| {
            admin.change_members(|status| Plan::remove(status, &members).map(Some))
        })
        .await
    }

    /// Switches the cluster over to its second site, as `raft takeover` does: the
    /// [standbys](crate::Builder::standby) (the non-voting replicas there) become the voters, and
    /// the voters become standbys. No command is lost.
    ///
    /// A second call switches back. After an error, therefore, retry with
    /// [`make_site_vote`](Self::make_site_vote), which is idempotent.
    pub async fn take_over(&self) -> Result<(), Error> {
        self.blocking(|admin| {
            // The site is chosen once, so that a retry after a lost reply does not swap back.
            let dialer = &admin.settings.dialer;
            let standby = admin.at_leader(|status| dialer.first_standby(status))?;
            admin.change_members(|status| dialer.plan_takeover(status, Some(&standby)))
        })
        .await
    }

    /// In a cluster with two sites, switches over to the site that contains `member`, as
    /// `raft takeover --to` does: that site's nodes become the voters, and the other site's nodes
    /// become non-voting [standbys](crate::Builder::standby). No command is lost. Does nothing if
    /// `member` is already a voter.
    pub async fn make_site_vote(&self, member: &str) -> Result<(), Error> {
        let member = member.to_owned();
        self.blocking(move |admin| {
            admin
                .change_members(|status| admin.settings.dialer.plan_takeover(status, Some(&member)))
        })
        .await
    }

    /// Transfers leadership to the voter `to`, given by name or address. If `to` is `None`,
    /// transfers it to any voter other than the current leader.
    pub async fn transfer_leadership(&self, to: Option<&str>) -> Result<(), Error> {
        let to = to.map(str::to_owned);
        self.blocking(move |admin| {
            admin
                .at_leader(|status| admin.settings.dialer.transfer(status, to.as_deref()).map(drop))
        })
        .await
    }

    /// Raises the cluster's feature level (the version of the rules by which log entries are
    /// applied) to the highest that the leader supports, as `raft upgrade` does. Fails unless all
    /// nodes run a version of this library that supports that level. This cannot be undone.
    pub async fn raise_level(&self) -> Result<(), Error> {
        self.blocking(|admin| {
            admin.at_leader(|status| {
                admin.settings.dialer.administer(status, &["RAFT.UPGRADE"]).map(drop)
            })
        })
        .await
    }

    /// Writes a backup to `file`, for use with [`Builder::restore`](crate::Builder::restore). The
    /// backup includes every command that any node had acknowledged before the call. The file
    /// appears only once it is complete, its checksums are verified, and it is synced to disk.
    ///
    /// A follower first compares a state in memory with the leader's. Unlike `raft backup`, this does
    /// not record in the file that other nodes have confirmed it.
    ///
    /// # Errors
    /// Fails if the file exists or cannot be written, there is no leader, or the snapshot fails.
    pub async fn backup(&self, file: impl AsRef<Path>) -> Result<(), Error> {
        let file = std::path::absolute(file).map_err(Error::new)?;
        self.blocking(move |admin| admin.write_backup(&file)).await
    }

    /// Returns this node's metrics in the Prometheus text format, so that you can serve them from
    /// your own HTTP endpoint.
    ///
    /// # Errors
    /// Fails while [`status`](Self::status) returns `None`.
    pub async fn metrics(&self) -> Result<String, Error> {
        let admin = self.admin().await?;
        self.running.run(async move { admin.metrics().await }).await.ok_or_else(not_running)
    }

    async fn admin(&self) -> Result<Arc<Admin>, Error> {
        self.running.serving().await.ok_or_else(not_running)
    }

    async fn blocking<E: std::error::Error + Send + 'static>(
        &self,
        work: impl FnOnce(&Admin) -> Result<(), E> + Send + 'static,
    ) -> Result<(), Error> {
        let admin = self.admin().await?;
        let result = admin.settings.pool.clone().run(move || work(&admin));
        result
            .await
            .map_err(|_| Error::new("the thread handling the request has failed"))?
            .map_err(Error::new)
    }
}

fn not_running() -> Error {
    Error::new("the node has no cluster yet, is healing, or has stopped")
}
