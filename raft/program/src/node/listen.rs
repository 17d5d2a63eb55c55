//! Addresses and file descriptors that a node needs before it starts, and warnings about them for
//! its operator.

use std::io::{self, Write};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use config::create::{CreatedNode, PEER_PORT_OFFSET};
use config::{Config, Loaded, OFF, Origin, Setting};
use console::exit::Failure;
use runtime::ports::{claim, port};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use servers::net::listen::BoundAddress;
use servers::net::{dns, ephemeral_ports};

/// Number of file descriptors for everything but clients: log, peers, listeners and libraries.
const RESERVED_DESCRIPTORS: u64 = 128;
/// Timeout for a DNS lookup that is needed only for a warning.
const DNS_TIMEOUT: Duration = Duration::from_millis(500);

/// Listens for Prometheus and probes, if that is configured.
pub fn for_http(address: &str) -> Result<Option<BoundAddress>, Failure> {
    (address != OFF).then(|| claim(address, |_| Ok(()), "HTTP", "http.listen")).transpose()
}

/// Listens for Redis Sentinel clients. If the port is unavailable, logs a warning, and the node
/// runs without it.
pub fn for_sentinel(config: &Config) -> Option<BoundAddress> {
    if config.sentinel == OFF {
        return None;
    }
    let claimed = BoundAddress::bind_if_free(&config.sentinel);
    let told = |error: &io::Error| {
        log::warn!(
            "cannot listen for Redis Sentinel clients at {}: {error}; change client.sentinel",
            config.sentinel
        );
    };
    claimed.inspect_err(told).ok()
}

/// Logs what happens to clients on other hosts, if they can connect and the node has no password.
pub fn warn_if_exposed(config: &Config) {
    if let Some(warning) = protected_mode_warning(config) {
        log::log!(
            if config.is_standalone { log::Level::Info } else { log::Level::Warn },
            "{warning}"
        );
    } else if is_exposed(config) {
        log::warn!(
            "reachable from other hosts: clients at {} need no password; set client.password, or \
             restrict access to this port",
            config.client_listen
        );
    }
}

/// Returns a warning if protected mode refuses the clients for which the node listens.
pub fn protected_mode_warning(config: &Config) -> Option<String> {
    let text = "protected mode refuses clients on other hosts unless the default user has a \
        password: set client.password, or client.protected = false";
    (config.protected && is_exposed(config)).then(|| text.to_owned())
}

/// Returns whether other hosts can reach the client port, and the settings ask them for no login.
fn is_exposed(config: &Config) -> bool {
    config.password.is_none()
        && !config.tls.client_certificates
        && !is_loopback(&config.client_listen)
}

/// Returns a warning for each listen address that differs from the node's entry in
/// `cluster.members`, as after an incomplete edit.
pub fn unlisted_addresses(config: &Config) -> Vec<String> {
    let Some(own) = config.me().filter(|_| !config.is_standalone) else { return Vec::new() };
    let differ = |listens: &str, listed: &str| match [listens, listed].map(str::parse::<SocketAddr>)
    {
        [Ok(listens), Ok(listed)] if !listens.ip().is_unspecified() => listens != listed,
        _ => port(listens) != port(listed),
    };
    let ports =
        [("peer", &config.peer_listen, &own.peer), ("client", &config.client_listen, &own.client)];
    let differing = ports.into_iter().filter(|(_, listens, listed)| differ(listens, listed));
    let warnings = differing.map(|(kind, listens, listed)| {
        format!(
            "{kind}.listen is {listens}, but cluster.members has this node at {listed}: unless \
             that address is forwarded, no {kind} that uses the list can reach this node"
        )
    });
    warnings.chain(loopback_peer_warning(config)).collect()
}

/// Returns a warning if the node has remote peers, but listens for them on a loopback address.
/// Debian resolves the host's own name to such an address.
fn loopback_peer_warning(config: &Config) -> Option<String> {
    let is_distant = |address: &str| {
        let found = dns::resolve_within(address, DNS_TIMEOUT);
        found.is_ok_and(|found| found.iter().any(|socket| !socket.ip().is_loopback()))
    };
    let listens = &config.peer_listen;
    (is_loopback(listens) && config.members.iter().any(|it| is_distant(&it.peer))).then(|| {
        format!(
            "peer.listen is {listens}, a loopback address on this host, so members on other hosts \
             cannot connect; correct /etc/hosts, or set peer.listen to 0.0.0.0:{}",
            port(listens)
        )
    })
}

/// Returns a warning for each file with a secret, a password or a key that all users can read.
pub fn readable_secrets(loaded: &Loaded) -> Vec<String> {
    let config = &loaded.config;
    let in_file =
        |setting: &Setting| setting.is_hidden() && matches!(setting.origin, Origin::File(_));
    let Config { secret, second_secret, password_file, .. } = config;
    let named = [
        &secret.file,
        &second_secret.file,
        password_file,
        &config.tls.key,
        &config.public_certificate_key,
    ];
    let files = named.into_iter().filter_map(Option::as_deref);
    let files = files.chain(loaded.settings.iter().any(in_file).then_some(Path::new(&loaded.file)));
    let is_open =
        |file: &&Path| file.metadata().is_ok_and(|found| found.permissions().mode() & 0o004 != 0);
    let warning = |file: &Path| {
        format!(
            "{} contains a secret and is readable by all users; run chmod 600 on it",
            file.display()
        )
    };
    files.filter(is_open).map(warning).collect()
}

/// Refuses a gRPC address through which clients could bypass the password, TLS or protected mode.
#[cfg(feature = "grpc")]
pub fn check_grpc(config: &Config, address: &str) -> Result<(), Failure> {
    let conflict = if config.password.is_some() {
        "client.password"
    } else if config.tls.clients == config::tls::Mode::Required {
        "tls.clients = \"required\""
    } else if config.protected && !is_loopback(address) {
        "client.protected, unless it listens at 127.0.0.1"
    } else {
        return Ok(());
    };
    let text =
        format!("--grpc supports neither passwords nor TLS, so it cannot be used with {conflict}");
    Err(Failure::new(console::exit::CONFIGURATION, text))
}

fn is_loopback(address: &str) -> bool {
    let found = dns::resolve_within(address, DNS_TIMEOUT);
    found.is_ok_and(|found| found.iter().all(|socket| socket.ip().is_loopback()))
}

/// Warns of ports that the system may give to an outgoing connection before the nodes start.
pub fn warn_of_outgoing_ports(nodes: &[CreatedNode]) {
    let clients = nodes.iter().map(|node| port(&node.client));
    let ports: Vec<u16> = clients.flat_map(|port| [port, port + PEER_PORT_OFFSET]).collect();
    let Some(range) = ports.iter().find_map(|port| ephemeral_ports::range_containing(*port)) else {
        return;
    };
    let within = ports.iter().filter(|port| range.contains(port));
    let within: Vec<String> = within.map(u16::to_string).collect();
    let warning = format!(
        "raft: warning: a node may find its port in use when it starts: this system uses ports {} \
         to {} for outgoing connections. Choose lower ports, or reserve these on each host: sysctl \
         -w net.ipv4.ip_local_reserved_ports={}\n",
        range.start(),
        range.end(),
        within.join(",")
    );
    let _ = io::stderr().write_all(warning.as_bytes()); // the cluster was created anyway
}

/// Returns how many clients can connect, after asking the system for enough file descriptors.
pub fn reserve_descriptors(max_clients: u64) -> u64 {
    let wanted = max_clients + RESERVED_DESCRIPTORS;
    let limit = getrlimit(Resource::Nofile);
    if limit.current.is_some_and(|current| current < wanted) {
        let current = limit.maximum.map_or(wanted, |maximum| wanted.min(maximum));
        // If this is refused, the limit stays as it is. It is read again below.
        let _ =
            setrlimit(Resource::Nofile, Rlimit { current: Some(current), maximum: limit.maximum });
    }
    let fitting = getrlimit(Resource::Nofile).current.map_or(max_clients, |current| {
        max_clients.min(current.saturating_sub(RESERVED_DESCRIPTORS).max(1))
    });
    if fitting < max_clients {
        log::warn!(
            "only {fitting} clients can connect instead of {max_clients}: raise the open file \
             limit (ulimit -n)"
        );
    }
    fitting
}
