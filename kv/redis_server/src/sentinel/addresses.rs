//! Caches the last known IP addresses of the members. The name of a host that is down may not
//! resolve, as with a pending pod, and Redisson abandons a sentinel that lists such a name.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::IpAddr;

use servers::net::dns;

use crate::server::topology::{Endpoint, Topology, TopologyMember};

#[derive(Default)]
pub struct AddressCache(RefCell<BTreeMap<String, IpAddr>>);

impl AddressCache {
    /// Looks up the names of all members.
    pub async fn refresh(&self, Topology { hosts, .. }: Topology) {
        let endpoints = hosts.iter().flat_map(|host| host.sentinel.iter().chain([&host.address]));
        let mut asked = BTreeMap::new();
        for (name, _) in endpoints.filter(|(name, _)| name.parse::<IpAddr>().is_err()) {
            asked.entry(name).or_insert_with(|| dns::resolve_async(&format!("{name}:0")));
        }
        self.0.borrow_mut().retain(|name, _| asked.contains_key(name));
        for (name, answer) in asked {
            if let Ok(Ok(found)) = answer.await {
                self.0.borrow_mut().insert(name.clone(), found[0].ip());
            }
        }
    }

    /// Returns the endpoint to report to clients for a member, or `None` if it must be omitted.
    pub fn of(&self, host: &TopologyMember, (name, port): &Endpoint) -> Option<Endpoint> {
        if !host.is_down || name.parse::<IpAddr>().is_ok() {
            return Some((name.clone(), *port));
        }
        self.0.borrow().get(name).map(|address| (address.to_string(), *port))
    }
}
