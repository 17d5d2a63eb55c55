//! Which hosts belong to which of a cluster's two sites.
//!
//! A member's site follows from its role: the voters are one site, and the standbys the other. A
//! host that a takeover or a restore has left behind is no member, so [`MemberRoles::sites`] keeps
//! its name beside those of the other hosts at its site.

use std::collections::BTreeSet;

use crate::{MemberRoles, Membership, NodeId};

/// The names of the hosts at two sites.
pub type Sites = [BTreeSet<String>; 2];

/// Returns whether a host's site is the one that votes now, unless the sites do not tell.
pub fn site_votes(sites: &Sites, name: &str, is_voter: impl Fn(&str) -> bool) -> Option<bool> {
    let votes = sites.each_ref().map(|site| site.iter().any(|host| is_voter(host)));
    let own = sites.iter().position(|site| site.contains(name))?;
    (votes[0] != votes[1]).then_some(votes[own])
}

/// Returns the voters and the standbys, each together with the absent hosts of its site.
pub fn with_absent_hosts(present: Sites, earlier: &Sites) -> Sites {
    let mut sites = present.clone();
    for site in earlier {
        for name in site.iter().filter(|name| present.iter().all(|it| !it.contains(*name))) {
            let beside_standbys = (!site.is_disjoint(&present[1])).then_some(false);
            let votes = site_votes(earlier, name, |host| present[0].contains(host));
            if let Some(votes) = votes.or(beside_standbys) {
                sites[usize::from(!votes)].insert(name.clone());
            }
        }
    }
    sites
}

impl MemberRoles {
    /// Returns the hosts at the site that votes, and those at the other site. A witness belongs to
    /// neither.
    pub fn hosts_by_site(&self, members: &Membership) -> Sites {
        let joining = members.learners.iter().filter(|it| it.joins).map(|it| it.node);
        let voting = members.voters.iter().copied().chain(joining);
        let voters = names(members, voting.filter(|node| !self.witnesses.contains(node)));
        if voters.is_empty() {
            // The first members have no names in the log, and nothing has changed since.
            return self.sites.clone();
        }
        with_absent_hosts([voters, names(members, self.standbys_among(members))], &self.sites)
    }

    /// Brings the sites up to date for a change of the members. A host that is removed belongs to
    /// no site any more, so it can return with another role.
    pub fn update_sites(&mut self, present: &Membership, wanted: &Membership) {
        if self.sites == Sites::default() {
            return;
        }
        let contacts = &present.contacts | &wanted.contacts;
        let present = &Membership { contacts, ..present.clone() };
        let is_replaced = |node| wanted.learners.iter().any(|it| it.replaces.contains(node));
        let all = Vec::from_iter(present.all());
        let leaving = all.iter().filter(|node| !wanted.is_member(**node) || is_replaced(node));
        let leaving = names(present, leaving.copied());
        let joining = wanted.learners.iter().filter(|it| it.joins).map(|it| it.node);
        self.sites = self.hosts_by_site(present);
        self.sites.iter_mut().for_each(|site| site.retain(|name| !leaving.contains(name)));
        for name in names(wanted, joining.filter(|node| !self.witnesses.contains(node))) {
            self.sites[1].remove(&name);
            self.sites[0].insert(name);
        }
    }
}

fn names(members: &Membership, nodes: impl IntoIterator<Item = NodeId>) -> BTreeSet<String> {
    nodes.into_iter().filter_map(|node| Some(members.contact(node)?.name.clone())).collect()
}
