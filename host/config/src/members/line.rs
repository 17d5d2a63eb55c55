//! The members in one line, such as `a.example, b.example, c.example`, which is the same on all
//! nodes. A name must follow from its own entry alone, so that it stays when the list changes.

use std::net::{IpAddr, SocketAddr};
use std::time::Instant;

use servers::net::dns::{self, Lookup};

use crate::address::PEER_PORT_OFFSET;
use crate::document::Value;
use crate::{Address, Member, values};

/// Parses the line. The error names the entry, and what was expected.
pub(crate) fn parse(line: &str) -> Result<Vec<Member>, String> {
    parse_with(line, |_| None)
}

/// Like [`parse`], except for the addresses whose members are `known`.
pub(crate) fn parse_with(
    line: &str,
    known: impl Fn(&Address) -> Option<Member>,
) -> Result<Vec<Member>, String> {
    if is_printed_list(line) {
        return Err("expected hosts without brackets or quotes, such as a.example,b.example; in \
                    a template, join the list with commas"
            .to_owned());
    }
    let addresses = Address::named_list(line).map_err(|why| why.to_string())?;
    let member = |address| member(address).map_err(|what| format!("'{address}': expected {what}"));
    addresses.iter().map(|address| known(address).map_or_else(|| member(address), Ok)).collect()
}

/// Recognizes a list as template engines print it, such as `['a', 'b']` or `[a b]`. Unlike that, an
/// IPv6 address has only one word between its brackets.
fn is_printed_list(line: &str) -> bool {
    let inner = line.trim().strip_prefix('[').and_then(|rest| rest.split(']').next());
    inner.is_some_and(|inner| inner.contains(['\'', '"', ',', ' ']))
}

fn member(address: &Address) -> Result<Member, String> {
    let address = address.clone().callable()?;
    let peer = address.port().checked_add(PEER_PORT_OFFSET);
    let peer = peer.ok_or("a port up to 55535, since peers use the port + 10000")?;
    let name = address.name().map_or_else(|| implied_name(&address), |name| Ok(name.to_owned()))?;
    Ok(Member { name, client: address.to_string(), peer: address.with_port(peer).to_string() })
}

/// Returns the short name of the host or its IP address, with the port unless that is the usual one.
fn implied_name(address: &Address) -> Result<String, String> {
    let host = address.ip().map_or_else(|| short(address.host()), |ip| ip.to_string());
    let name = match address.port() {
        Address::DEFAULT_PORT => host,
        port => format!("{host}-{port}"),
    };
    values::name(&Value::Given(name))
        .map_err(|_| format!("a NAME= prefix, where NAME is {}", values::NAME))
}

pub(super) fn short(host: &str) -> String {
    host.trim().split('.').next().unwrap_or_default().to_lowercase()
}

/// Looks up addresses concurrently, and yields their results in order, as each is needed. A result
/// is empty if its lookup fails or takes too long.
pub(super) fn resolve_all<'a>(
    addresses: impl Iterator<Item = &'a str>,
) -> impl Iterator<Item = Vec<SocketAddr>> {
    let (lookups, began) = (Vec::from_iter(addresses.map(Lookup::start)), Instant::now());
    lookups.into_iter().map(move |mut lookup| {
        let found = lookup.wait(dns::LOOKUP_TIMEOUT.saturating_sub(began.elapsed()));
        found.and_then(Result::ok).unwrap_or_default()
    })
}

/// Returns where a node listens that is reached at this address: at all addresses of its host, since
/// a name may lead elsewhere there than on other hosts, and a container's address changes.
pub(crate) fn listening_for(reached: &str, needs_ipv6: impl Fn() -> bool) -> String {
    let Ok(address) = Address::read(reached) else { return reached.to_owned() };
    match address.ip() {
        Some(ip) if ip.is_loopback() => reached.to_owned(),
        None if short(address.host()) == "localhost" => reached.to_owned(),
        Some(IpAddr::V6(_)) => format!("[::]:{}", address.port()),
        None if needs_ipv6() => format!("[::]:{}", address.port()),
        Some(IpAddr::V4(_)) | None => format!("0.0.0.0:{}", address.port()),
    }
}

/// Returns whether a member's name has an IPv6 address, or may have one because it does not resolve
/// yet. A node's own name does not tell, since its hosts file may hide what the others see.
pub(crate) fn may_use_ipv6(members: &[Member]) -> bool {
    let is_name = |address: &&str| address.parse::<SocketAddr>().is_err();
    let names = members.iter().map(|member| &*member.client).filter(is_name);
    resolve_all(names).any(|found| found.is_empty() || found.iter().any(SocketAddr::is_ipv6))
}
