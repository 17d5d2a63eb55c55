//! Addresses as users type them. All parts of the program parse them here, so that the same ones
//! are valid everywhere. An address at which no node could listen or be reached is refused with a
//! reason.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crate::document::Value;
use crate::values;

/// Difference between a node's port for peers and its port for clients.
pub const PEER_PORT_OFFSET: u16 = 10_000;
/// Distance from a node's port for clients to that at which it answers as a sentinel. With it, a
/// node at Redis's usual port 6379 has Sentinel's usual one.
pub const SENTINEL_PORT_OFFSET: u16 = 20_000;

/// Description of a valid address, for errors.
const FORM: &str = "HOST:PORT, such as \"127.0.0.1:7001\"";
/// The resolver also accepts forms such as 127.1 and 010.0.0.1, which can name an unintended host.
const IPV4_FORM: &str =
    "an IPv4 address (four numbers from 0 to 255, without leading zeros) or a host name";

/// An address `HOST:PORT`, as it was typed, but without surrounding blanks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// A name or an IP address; an IPv6 address is in brackets.
    host: String,
    port: u16,
    /// The name of the node that is to be created there.
    name: Option<String>,
}

/// A part of a list that is not an address, and a description of what was expected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoAddress {
    text: String,
    expected: String,
}

impl Address {
    /// The client port of a member that names none.
    pub const DEFAULT_PORT: u16 = 7001;
    /// The default port of Redis, and of a standalone node.
    pub const REDIS_PORT: u16 = 6379;

    /// Parses an address to listen at or to connect to.
    ///
    /// # Errors
    /// A description of what was expected.
    pub fn read(text: &str) -> Result<Address, String> {
        let text = text.trim();
        if let Some((scheme, _)) = text.split_once("://") {
            return Err(format!("HOST:PORT without \"{scheme}://\""));
        }
        let (host, port) = split(text)?;
        let number = port.parse().ok().filter(|_| port.bytes().all(|byte| byte.is_ascii_digit()));
        let port = number.filter(|port| *port > 0).ok_or("a port from 1 to 65535")?;
        check_host(host, port)?;
        Ok(Address { host: host.to_owned(), port, name: None })
    }

    /// Parses addresses that are separated by commas, semicolons or blanks.
    ///
    /// # Errors
    /// The first part that is not an address.
    pub fn list(text: &str) -> Result<Vec<Address>, NoAddress> {
        Address::list_by(text, Address::read)
    }

    /// Like [`list`](Address::list), for new nodes: `NAME=` may stand before each address, and
    /// the port may be missing.
    pub fn named_list(text: &str) -> Result<Vec<Address>, NoAddress> {
        Address::list_by(text, Address::read_named)
    }

    /// Like [`list`](Address::list), with this port for hosts that have none.
    pub fn list_at(text: &str, port: u16) -> Result<Vec<Address>, NoAddress> {
        Address::list_by(text, |part| Address::read_at(part, port))
    }

    /// Like [`read`](Address::read), with this port for a host that has none.
    pub fn read_at(text: &str, port: u16) -> Result<Address, String> {
        let text = text.trim();
        let is_ipv6 = |text: &str| text.parse::<Ipv6Addr>().is_ok();
        match text.rsplit_once(':') {
            None if text.bytes().all(|byte| byte.is_ascii_digit()) => Address::read(text),
            // `::1:7001` may or may not end in a port.
            Some((host, _)) if is_ipv6(text) && !is_ipv6(host) => {
                Address::read(&format!("[{text}]:{port}"))
            }
            Some(_) if bracketed(text).is_none() => Address::read(text),
            _ => Address::read(&format!("{text}:{port}")),
        }
    }

    fn read_named(text: &str) -> Result<Address, String> {
        let read = |text| Address::read_at(text, Address::DEFAULT_PORT);
        let Some((name, address)) = text.split_once('=') else { return read(text) };
        let name = values::name(&Value::Given(name.to_owned()));
        let name = name.map_err(|_| format!("a name of {} before '='", values::NAME))?;
        Ok(Address { name: Some(name), ..read(address)? })
    }

    /// Returns whether only this host can reach the address. Names are not looked up.
    pub(crate) fn is_loopback(&self) -> bool {
        self.place().parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    }

    /// Returns where this host reaches a socket that listens at this address.
    pub(crate) fn on_this_host(self) -> Address {
        match self.ip() {
            Some(IpAddr::V4(Ipv4Addr::UNSPECIFIED)) => Address::of_this_machine(self.port),
            Some(IpAddr::V6(Ipv6Addr::UNSPECIFIED)) => Address { host: "[::1]".to_owned(), ..self },
            _ => self,
        }
    }

    pub(crate) fn host(&self) -> &str {
        &self.host
    }

    pub(crate) fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    fn list_by(
        text: &str,
        read: impl Fn(&str) -> Result<Address, String>,
    ) -> Result<Vec<Address>, NoAddress> {
        let parts = text.split(|c: char| c == ',' || c == ';' || c.is_whitespace());
        let parts: Vec<&str> = parts.filter(|part| !part.is_empty()).collect();
        if parts.is_empty() {
            return Err(NoAddress { text: text.to_owned(), expected: FORM.to_owned() });
        }
        let read = |part: &&str| {
            read(part).map_err(|expected| NoAddress { text: part.to_string(), expected })
        };
        parts.iter().map(read).collect()
    }

    /// Returns an address that only programs on this host can reach.
    pub fn of_this_machine(port: u16) -> Address {
        Address { host: Ipv4Addr::LOCALHOST.to_string(), port, name: None }
    }

    /// The port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns this address with another port.
    pub fn with_port(&self, port: u16) -> Address {
        Address { host: self.host.clone(), port, name: None }
    }

    /// Refuses an address at which a node can listen, but which other hosts cannot connect to, and
    /// an IPv4 address in an unusual form, which may hide such an address.
    ///
    /// # Errors
    /// A description of what was expected.
    pub fn callable(self) -> Result<Address, String> {
        match self.ip() {
            Some(ip) if ip.to_canonical().is_unspecified() => Err(format!(
                "an address that other hosts can reach; {} is a wildcard address and is allowed \
                 only in client.listen and peer.listen",
                self.host
            )),
            None if is_numeric(&self.host) => Err(IPV4_FORM.to_owned()),
            _ => Ok(self),
        }
    }

    /// Returns whether both addresses are certainly the same, even if they are written differently.
    pub fn is_same(&self, other: &Address) -> bool {
        self.port == other.port && self.place() == other.place()
    }

    fn place(&self) -> String {
        match self.ip() {
            Some(ip) => ip.to_canonical().to_string(),
            None => match self.host.trim_end_matches('.').to_lowercase().as_str() {
                "localhost" => Ipv4Addr::LOCALHOST.to_string(),
                name => name.to_owned(),
            },
        }
    }

    pub(crate) fn ip(&self) -> Option<IpAddr> {
        match bracketed(&self.host) {
            Some(inner) => inner.parse().ok().map(IpAddr::V6),
            None => self.host.parse().ok(),
        }
    }
}

/// Returns whether two addresses, which were validated before, are the same.
pub(super) fn are_same(one: &str, other: &str) -> bool {
    matches!((Address::read(one), Address::read(other)), (Ok(one), Ok(other)) if one.is_same(&other))
}

fn split(text: &str) -> Result<(&str, &str), String> {
    let Some((host, port)) = text.rsplit_once(':') else {
        let is_port = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        let missing = if is_port { ": the host is missing" } else { ": the port is missing" };
        return Err(format!("{FORM}{}", if text.is_empty() { "" } else { missing }));
    };
    if host.contains(':') && bracketed(host).is_none() {
        if host.parse::<Ipv6Addr>().is_ok() {
            return Err(format!("an IPv6 address in brackets: \"[{host}]:{port}\""));
        }
        if text.parse::<Ipv6Addr>().is_ok() {
            return Err(format!("an IPv6 address in brackets, and a port: \"[{text}]:7001\""));
        }
        if bracketed(text).is_some() {
            return Err(format!("{FORM}: the port is missing"));
        }
    }
    Ok((host, port))
}

fn check_host(host: &str, port: u16) -> Result<(), String> {
    if host.is_empty() || host == "*" {
        return Err(format!(
            "{FORM}; to listen on all interfaces, use \"0.0.0.0:{port}\" or \"[::]:{port}\""
        ));
    }
    if let Some(inner) = bracketed(host) {
        let (ip, zone) = inner.split_once('%').unwrap_or((inner, "0"));
        let zone_fits =
            !zone.is_empty() && zone.chars().all(|c| c.is_alphanumeric() || "-_.".contains(c));
        return match ip.parse::<Ipv6Addr>() {
            Ok(_) if zone_fits => Ok(()),
            _ => Err("an IPv6 address between the brackets, such as \"[::1]:7001\"".to_owned()),
        };
    }
    if let Some(odd) = host.chars().find(|c| !(c.is_alphanumeric() || "-_.".contains(*c))) {
        return Err(format!("{FORM}: {odd:?} is not allowed in a host name"));
    }
    // Generated files may have a form such as 127.1, which is left to the system's resolver.
    let mut parts = host.splitn(4, '.');
    if is_numeric(host) && !parts.all(|part| part.parse::<u8>().is_ok()) {
        return Err(IPV4_FORM.to_owned());
    }
    Ok(())
}

fn bracketed(host: &str) -> Option<&str> {
    host.strip_prefix('[')?.strip_suffix(']')
}

/// Returns whether a host is meant as an IPv4 address. No host name ends in a number.
fn is_numeric(host: &str) -> bool {
    let last = host.trim_end_matches('.').rsplit('.').next().unwrap_or_default();
    !last.is_empty() && last.bytes().all(|byte| byte.is_ascii_digit())
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

impl fmt::Display for NoAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "'{}': expected {}", self.text, self.expected)
    }
}

impl std::error::Error for NoAddress {}
