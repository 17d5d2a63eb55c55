//! The channels on which Sentinel announces a new master, and nodes that come and go.

use store::arguments::Arguments;
use store::{glob, reply};

use super::descriptions::host_and_port;
use crate::protocol::Protocol;
use crate::server::topology::{Endpoint, Topology};

/// Maximum number of channels, and of patterns, of a client, which needs no password here.
const MAX_SUBSCRIPTIONS: usize = 64;

/// One client's subscriptions, and the topology that was last announced to it.
pub struct Channels {
    channels: Vec<Vec<u8>>,
    patterns: Vec<Vec<u8>>,
    known: Topology,
    /// The most recent master since the client connected.
    master: Option<Endpoint>,
}

fn master_of(topology: &Topology) -> Option<Endpoint> {
    topology.master().map(|master| master.address.clone())
}

impl Channels {
    pub fn new(known: Topology) -> Channels {
        Channels { channels: Vec::new(), patterns: Vec::new(), master: master_of(&known), known }
    }

    /// Returns the number of subscriptions.
    pub fn count(&self) -> usize {
        self.channels.len() + self.patterns.len()
    }

    /// Returns the memory used by the subscriptions, in bytes.
    pub fn size(&self) -> usize {
        self.channels.iter().chain(&self.patterns).map(|name| name.len() + size_of_val(name)).sum()
    }

    fn subscriptions_of_kind(&mut self, kind: &str) -> &mut Vec<Vec<u8>> {
        if kind.starts_with('p') { &mut self.patterns } else { &mut self.channels }
    }

    /// Executes `SUBSCRIBE` or `PSUBSCRIBE`, as `kind` says.
    pub fn subscribe(
        &mut self,
        kind: &str,
        names: Arguments,
        protocol: Protocol,
        out: &mut Vec<u8>,
    ) {
        for name in names {
            let of_kind = self.subscriptions_of_kind(kind);
            if !of_kind.iter().any(|known| known == name) {
                if of_kind.len() == MAX_SUBSCRIPTIONS {
                    return reply::error(out, "ERR too many subscriptions");
                }
                of_kind.push(name.to_vec());
            }
            self.confirm(kind, Some(name), protocol, out);
        }
    }

    /// Executes `UNSUBSCRIBE` or `PUNSUBSCRIBE`, as `kind` says.
    pub fn unsubscribe(
        &mut self,
        kind: &str,
        names: Arguments,
        protocol: Protocol,
        out: &mut Vec<u8>,
    ) {
        let mut named: Vec<Vec<u8>> = names.map(<[u8]>::to_vec).collect();
        if named.is_empty() {
            named.clone_from(self.subscriptions_of_kind(kind));
        }
        if named.is_empty() {
            self.confirm(kind, None, protocol, out);
        }
        for name in named {
            self.subscriptions_of_kind(kind).retain(|known| *known != name);
            self.confirm(kind, Some(&name), protocol, out);
        }
    }

    fn confirm(&self, kind: &str, name: Option<&[u8]>, protocol: Protocol, out: &mut Vec<u8>) {
        put_push(3, protocol, out);
        reply::bulk(out, kind.as_bytes());
        match name {
            Some(name) => reply::bulk(out, name),
            None => protocol.put_null(out),
        }
        reply::count(out, self.count());
    }

    /// Tells the client what has changed since the last call. `name` is the cluster's.
    pub fn announce(&mut self, name: &str, now: Topology, protocol: Protocol, out: &mut Vec<u8>) {
        for (channel, text) in self.changes_since_last_announcement(name, &now) {
            self.publish(channel.as_bytes(), text.as_bytes(), protocol, out);
        }
        self.master = master_of(&now).or(self.master.take());
        self.known = now;
    }

    fn changes_since_last_announcement(
        &self,
        name: &str,
        now: &Topology,
    ) -> Vec<(&'static str, String)> {
        let words = |(host, port): &Endpoint| format!("{host} {port}");
        let (had_master, last) = (self.known.master().is_some(), self.master.as_ref().map(words));
        let Some(master) = now.master() else {
            let gone = last.filter(|_| had_master);
            return Vec::from_iter(gone.map(|old| ("+sdown", format!("master {name} {old}"))));
        };
        let (new, mut events) = (words(&master.address), Vec::new());
        if last.as_ref() != Some(&new) {
            // A client that connected while there was no leader must be told of the new one too,
            // since Jedis does not ask again. The new address then stands in for the old one.
            let old = last.as_ref().unwrap_or(&new);
            events.push(("+switch-master", format!("{name} {old} {new}")));
        } else if !had_master {
            events.push(("-sdown", format!("master {name} {new}")));
        }
        for host in now.replicas() {
            // Changes to replicas while there was no master are announced now.
            let is_known = had_master && last.as_ref() == Some(&new);
            let before = self.known.host(host.id).filter(|_| is_known);
            let channel = match (before.map(|before| before.is_down), host.is_down) {
                (None | Some(false), true) => "+sdown",
                (Some(true), false) => "-sdown",
                (None, false) => "+slave",
                (Some(false), false) | (Some(true), true) => continue,
            };
            let (replica, address) = (host_and_port(&host.address), words(&host.address));
            events.push((channel, format!("slave {replica} {address} @ {name} {new}")));
        }
        events
    }

    fn publish(&self, channel: &[u8], text: &[u8], protocol: Protocol, out: &mut Vec<u8>) {
        let mut put = |parts: &[&[u8]]| {
            put_push(parts.len(), protocol, out);
            parts.iter().for_each(|part| reply::bulk(out, part));
        };
        if self.channels.iter().any(|name| name == channel) {
            put(&[b"message", channel, text]);
        }
        for pattern in self.patterns.iter().filter(|pattern| glob::matches(pattern, channel)) {
            put(&[b"pmessage", pattern, channel, text]);
        }
    }
}

/// Appends the header of a push message.
fn put_push(length: usize, protocol: Protocol, out: &mut Vec<u8>) {
    match protocol {
        Protocol::Resp2 => reply::array(out, length),
        Protocol::Resp3 => reply::push(out, length),
    }
}
