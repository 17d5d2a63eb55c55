//! The settings of the hosts: an env file with a member list, as with the package, or the files that
//! `raft init` creates.

use std::fmt::Write;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context, Result};
use config::create::PEER_PORT_OFFSET;

use super::credentials::replace;
use super::deployment::{Deployment, HostId, Role};
use super::shape::Layout;

/// Timeouts with which a busy machine causes no elections, and no port that is not claimed.
const COMMON_SETTINGS: [(&str, &str); 4] = [
    ("RAFT_HEARTBEAT", "200ms"),
    ("RAFT_ELECTION", "1s"),
    ("RAFT_CLIENT_TIMEOUT", "3s"),
    ("RAFT_CLIENT_SENTINEL", "off"),
];

impl Deployment<'_> {
    /// Returns whether the procedures of docs/init.md apply.
    pub fn uses_init(&self) -> bool {
        self.shape.layout == Layout::Init
    }

    pub fn uses_list(&self) -> bool {
        !self.uses_init()
    }

    pub fn id_to_pin(&self) -> Option<String> {
        Some(self.cluster.clone()).filter(|id| self.shape.is_pinned && !id.is_empty())
    }

    /// Puts the cluster's ID into the settings of these hosts, if the shape has that.
    pub fn pin(&mut self, hosts: &[HostId]) -> Result<()> {
        for host in hosts {
            self[*host].pinned_id = self.id_to_pin();
            self.write_settings(*host)?;
        }
        Ok(())
    }

    /// Updates the settings of all members, without restarting them.
    pub fn write_all_settings(&mut self) -> Result<()> {
        self.members().into_iter().try_for_each(|host| self.write_settings(host))
    }

    /// Writes a host's settings, with the present members and credentials.
    pub fn write_settings(&mut self, host: HostId) -> Result<()> {
        let mut variables = self.credentials.settings(&self[host].directory);
        variables.extend(COMMON_SETTINGS.map(|(name, value)| (name, value.to_owned())));
        let listed = self.hosts_where(|host| host.is_listed);
        let text = if self.uses_init() {
            let variables = variables.into_iter().map(|(name, value)| (name, value.into()));
            self[host].node.settings = variables.collect();
            self.member_tables(host, &listed)?
        } else {
            let own = &self[host];
            variables.extend([
                ("RAFT_CLUSTER_MEMBERS", self.member_list(&listed)),
                ("RAFT_NAME", own.node.name.clone()),
                ("RAFT_DATA", own.data().display().to_string()),
                ("RAFT_STANDBY", own.standby_setting.to_string()),
                ("RAFT_WITNESS", (own.role == Role::Witness).to_string()),
            ]);
            variables.extend(own.pinned_id.clone().map(|id| ("RAFT_CLUSTER_ID", id)));
            Vec::from_iter(variables.iter().map(|(name, value)| format!("{name}={value}\n")))
                .concat()
        };
        self[host].list_in_settings = listed;
        replace(&self[host].node.config, text.as_bytes())
    }

    pub fn member_list(&self, hosts: &[HostId]) -> String {
        let entry = |host: &HostId| format!("{}={}", self.name(*host), self.address(*host));
        Vec::from_iter(hosts.iter().map(entry)).join(",")
    }

    fn member_tables(&self, host: HostId, listed: &[HostId]) -> Result<String> {
        let id = self[host].pinned_id.as_ref().context("member tables need the cluster's ID")?;
        let name = self.name(host);
        let mut text = format!("node.name = {name:?}\nnode.data = \"data\"\ncluster.id = {id:?}\n");
        for member in listed {
            let client: SocketAddr = self.address(*member).parse()?;
            let peer = SocketAddr::new(client.ip(), client.port() + PEER_PORT_OFFSET);
            writeln!(text, "[[cluster.members]]\nname = {:?}", self.name(*member))?;
            writeln!(text, "client = \"{client}\"\npeer = \"{peer}\"")?;
        }
        Ok(text)
    }

    /// Moves the data directories that `raft init`, `restore` or `recover` has created to their hosts.
    pub fn distribute(&mut self, created: &str, hosts: &[HostId]) -> Result<()> {
        for host in hosts {
            let data = Path::new(created).join(self.name(*host));
            let file: toml::Table = fs::read_to_string(data.with_extension("toml"))?.parse()?;
            let id = file.get("cluster").and_then(|cluster| cluster.get("id")?.as_str());
            self[*host].pinned_id = id.map(str::to_owned);
            fs::rename(data, self[*host].data())?;
            self.write_settings(*host)?;
        }
        Ok(())
    }
}
