//! The defaults of a standalone node: a cluster whose only member is this node.

use crate::{Address, Config, Member, members};

/// The data directory stores the name, so it must not depend on the host or the port.
const NAME: &str = "first";
/// `raft run` has its directories next to this one.
const DATA: &str = "raft-data/standalone";

/// Sets the list of members, and the name and the data directory if they are missing.
pub fn apply_defaults(config: &mut Config) {
    if config.name.is_empty() {
        NAME.clone_into(&mut config.name);
    }
    if config.data.as_os_str().is_empty() {
        config.data = DATA.into();
    }
    let client = client_listen(config).on_this_host();
    let default = client.with_port(members::peer_port(client.port()));
    let peer = Address::read_at(&config.peer_listen, default.port())
        .map_or(default, Address::on_this_host);
    let (name, client, peer) = (config.name.clone(), client.to_string(), peer.to_string());
    config.members = vec![Member { name, client, peer }];
    config.forms_itself = true;
}

/// Returns the default addresses for clients and for peers. Protected mode guards the first, and
/// only a secret can guard the second.
pub fn listen_addresses(config: &Config) -> [String; 2] {
    let client = client_listen(config);
    let port = members::peer_port(client.port());
    let peer =
        if config.needs_secret() { client.with_port(port) } else { Address::of_this_machine(port) };
    [client.to_string(), peer.to_string()]
}

fn client_listen(config: &Config) -> Address {
    let host = if config.client_listen.is_empty() { "0.0.0.0" } else { &config.client_listen };
    Address::read_at(host, Address::REDIS_PORT).expect("the key has checked it")
}
