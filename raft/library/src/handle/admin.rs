//! Administration through a handle. Like the tools, it sends admin requests to the leader's
//! administrative port, so it works on any node.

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
    /// Its name.
    pub name: String,
    /// The address of its administrative port, `HOST:PORT`.
    pub address: String,
    /// It votes. Otherwise it is a learner.
    pub is_voter: bool,
    /// It leads.
    pub is_leader: bool,
    /// It is a [witness](crate::Builder::witness).
    pub is_witness: bool,
    /// It is a [standby](crate::Builder::standby).
    pub is_standby: bool,
}

/// Administration. All of it works on any node. A member is given by its name or its address.
///
/// Membership changes return when they are complete; adding or promoting twice is no error.
/// They fail after ten seconds without a leader or an answer of the new member, and after five
/// minutes without progress. An error says whether the change may still happen. Dropping the future
/// does not cancel it.
impl<A> Handle<A> {
    /// Returns the members as this node knows them, without asking another. The list is empty while
    /// there is no [`status`](Self::status).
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

    /// Removes a member, which may be down, the leader, or this node. Fails if there is no such
    /// member. The removed node soon [ends](Self::ended).
    pub async fn remove_member(&self, member: &str) -> Result<(), Error> {
        let members = [member.to_owned()];
        self.blocking(move |admin| {
            admin.change_members(|status| Plan::remove(status, &members).map(Some))
        })
        .await
    }

    /// Makes the [standbys](crate::Builder::standby) the voters, and the voters standbys, as
    /// `raft takeover` does. No command is lost. Another call swaps them back, so after an error
    /// prefer [`make_site_vote`](Self::make_site_vote), which is safe to repeat.
    pub async fn take_over(&self) -> Result<(), Error> {
        self.blocking(|admin| {
            // The site is chosen once, so that a retry after a lost reply does not swap back.
            let dialer = &admin.settings.dialer;
            let standby = admin.at_leader(|status| dialer.first_standby(status))?;
            admin.change_members(|status| dialer.plan_takeover(status, Some(&standby)))
        })
        .await
    }

    /// Makes the site of this member vote, and the other site [stand by](crate::Builder::standby),
    /// as `raft takeover --to` does. No command is lost. If the member votes already, this does
    /// nothing.
    pub async fn make_site_vote(&self, member: &str) -> Result<(), Error> {
        let member = member.to_owned();
        self.blocking(move |admin| {
            admin
                .change_members(|status| admin.settings.dialer.plan_takeover(status, Some(&member)))
        })
        .await
    }

    /// Lets this voter lead, or without one any other than the present leader.
    pub async fn transfer_leadership(&self, to: Option<&str>) -> Result<(), Error> {
        let to = to.map(str::to_owned);
        self.blocking(move |admin| {
            admin
                .at_leader(|status| admin.settings.dialer.transfer(status, to.as_deref()).map(drop))
        })
        .await
    }

    /// Raises the log's level to the leader's newest, as `raft upgrade` does. Fails unless all nodes
    /// run that version of this library. This cannot be undone.
    pub async fn raise_level(&self) -> Result<(), Error> {
        self.blocking(|admin| {
            admin.at_leader(|status| {
                admin.settings.dialer.administer(status, &["RAFT.UPGRADE"]).map(drop)
            })
        })
        .await
    }

    /// Writes a backup for [`Builder::restore`](crate::Builder::restore), with every command that
    /// any node had acknowledged before the call. The file appears when it is complete, checked and
    /// synced.
    ///
    /// # Errors
    /// If the file exists or cannot be written, there is no leader, or the snapshot fails.
    pub async fn backup(&self, file: impl AsRef<Path>) -> Result<(), Error> {
        let file = std::path::absolute(file).map_err(Error::new)?;
        self.blocking(move |admin| admin.write_backup(&file)).await
    }

    /// Returns this node's metrics in the text format of Prometheus, for an endpoint of your own.
    ///
    /// # Errors
    /// While there is no [`status`](Self::status).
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
        let result = admin.settings.dialer.clone().spawn(move |_| work(&admin));
        result.await.map_err(|_| Error::new("the request's thread has failed"))?.map_err(Error::new)
    }
}

fn not_running() -> Error {
    Error::new("the node has no cluster yet, heals, or has stopped")
}
