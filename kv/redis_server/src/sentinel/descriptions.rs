//! Sentinel's descriptions of the master, its replicas and the other sentinels. They have all of
//! Redis's fields in Redis's order, since some clients read fields by position, and others assume
//! that every field exists. Counts and times of Sentinel's own pings are zero.

use std::time::Duration;

use messages::Term;
use store::reply;

use super::addresses::AddressCache;
use crate::protocol::{Protocol, REDIS_VERSION};
use crate::server::topology::{Endpoint, Topology, TopologyMember, redis_id};

type Fields = Vec<(&'static str, String)>;

/// The cluster at one moment, for one client.
pub struct Description<'a> {
    /// The name under which clients know the cluster.
    pub name: &'a str,
    pub topology: Topology,
    pub addresses: &'a AddressCache,
    pub epoch: Term,
    /// Time after which a silent leader is replaced.
    pub down_after: Duration,
    pub protocol: Protocol,
}

/// Returns the name under which Sentinel knows a replica.
pub fn host_and_port((host, port): &Endpoint) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

impl Description<'_> {
    fn replicas(&self) -> impl Iterator<Item = (&TopologyMember, Endpoint)> {
        self.topology
            .replicas()
            .filter_map(|host| Some((host, self.addresses.of(host, &host.address)?)))
    }

    fn sentinels(&self) -> impl Iterator<Item = (&TopologyMember, Endpoint)> {
        let others = self.topology.others(Some(self.topology.own));
        others.filter_map(|host| Some((host, self.addresses.of(host, host.sentinel.as_ref()?)?)))
    }

    fn voters(&self) -> impl Iterator<Item = &TopologyMember> {
        self.topology.hosts.iter().filter(|host| host.votes)
    }

    /// Returns the fields that all kinds of node begin with.
    fn common_fields(
        &self,
        kind: &str,
        name: String,
        (ip, port): &Endpoint,
        host: &TopologyMember,
    ) -> Fields {
        let silence = host.silence.as_millis().to_string();
        let flags = if host.is_down { format!("s_down,{kind},disconnected") } else { kind.into() };
        let mut fields = vec![
            ("name", name),
            ("ip", ip.clone()),
            ("port", port.to_string()),
            ("runid", redis_id(host.id)),
            ("flags", flags),
            ("link-pending-commands", "0".into()),
            ("link-refcount", "1".into()),
            ("last-ping-sent", "0".into()),
            ("last-ok-ping-reply", silence.clone()),
            ("last-ping-reply", silence.clone()),
        ];
        fields.extend(host.is_down.then_some(("s-down-time", silence)));
        fields.push(("down-after-milliseconds", self.down_after.as_millis().to_string()));
        if kind != "sentinel" {
            let role =
                [("info-refresh", "0"), ("role-reported", kind), ("role-reported-time", "0")];
            fields.extend(role.map(|(name, value)| (name, value.to_owned())));
        }
        fields
    }

    fn put(&self, fields: &Fields, out: &mut Vec<u8>) {
        self.protocol.put_map(fields.len(), out);
        for (name, value) in fields {
            reply::bulk(out, name.as_bytes());
            reply::bulk(out, value.as_bytes());
        }
    }

    pub fn put_master(&self, master: &TopologyMember, out: &mut Vec<u8>) {
        let mut fields =
            self.common_fields("master", self.name.to_owned(), &master.address, master);
        fields.extend([
            ("config-epoch", self.epoch.to_string()),
            ("num-slaves", self.replicas().count().to_string()),
            ("num-other-sentinels", self.sentinels().count().to_string()),
            ("quorum", (self.voters().count() / 2 + 1).to_string()),
            ("failover-timeout", self.down_after.as_millis().to_string()),
            ("parallel-syncs", self.replicas().count().to_string()),
        ]);
        self.put(&fields, out);
    }

    pub fn put_replicas(&self, out: &mut Vec<u8>) {
        let master = self.topology.master();
        // Redis reports an unknown master as `?` with port 0.
        let (ip, port) = master.map_or(("?", 0), |it| (it.address.0.as_str(), it.address.1));
        reply::array(out, self.replicas().count());
        for (host, address) in self.replicas() {
            let mut fields = self.common_fields("slave", host_and_port(&address), &address, host);
            let is_linked = master.is_some() && !host.is_down;
            fields.extend([
                ("master-link-down-time", "0".to_owned()),
                ("master-link-status", if is_linked { "ok" } else { "err" }.to_owned()),
                ("master-host", ip.to_owned()),
                ("master-port", port.to_string()),
                // 100 is Redis's default, and 0 marks a replica that never becomes master.
                ("slave-priority", if host.votes { "100" } else { "0" }.to_owned()),
                ("slave-repl-offset", host.offset.to_string()),
                ("replica-announced", "1".to_owned()),
            ]);
            self.put(&fields, out);
        }
    }

    pub fn put_sentinels(&self, out: &mut Vec<u8>) {
        reply::array(out, self.sentinels().count());
        for (host, address) in self.sentinels() {
            let mut fields = self.common_fields("sentinel", redis_id(host.id), &address, host);
            fields.extend([
                ("last-hello-message", host.silence.as_millis().to_string()),
                ("voted-leader", "?".to_owned()),
                ("voted-leader-epoch", "0".to_owned()),
            ]);
            self.put(&fields, out);
        }
    }

    /// Appends the reply to `SENTINEL CKQUORUM`. Health checks read it as far as `Sentinels`.
    pub fn put_quorum(&self, out: &mut Vec<u8>) {
        let usable = self.voters().filter(|host| host.is_running).count();
        if self.topology.has_majority {
            reply::status(out, &format!("OK {usable} usable Sentinels. They can elect a leader"));
        } else {
            reply::error(out, &format!("NOQUORUM {usable} usable Sentinels. They are no majority"));
        }
    }

    /// Appends the reply to `INFO`.
    pub fn put_info(&self, out: &mut Vec<u8>) {
        let (status, address) = match self.topology.master() {
            Some(TopologyMember { address: (ip, port), .. }) => ("ok", format!("{ip}:{port}")),
            None => ("odown", "?:0".to_owned()),
        };
        let (name, id) = (self.name, redis_id(self.topology.own));
        let slaves = self.replicas().count().min(self.topology.hosts.len().saturating_sub(1));
        let sentinels = self.sentinels().count() + 1;
        let version = REDIS_VERSION;
        let text = format!(
            "# Server\r\nredis_version:{version}\r\nredis_mode:sentinel\r\nrun_id:{id}\r\n\r\n\
             # Sentinel\r\nsentinel_masters:1\r\nsentinel_tilt:0\r\n\
             master0:name={name},status={status},address={address},slaves={slaves},sentinels={sentinels}\r\n"
        );
        self.protocol.put_text(&text, out);
    }
}
