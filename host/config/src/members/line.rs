//! The members in one line, such as `a.example, b.example, c.example`, which is the same on all
//! nodes. A name must follow from its own entry alone, so that it stays when the list changes.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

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
    let addresses = Address::named_list(line).map_err(|why| why.to_string())?;
    let member = |address| member(address).map_err(|what| format!("'{address}': expected {what}"));
    addresses.iter().map(|address| known(address).map_or_else(|| member(address), Ok)).collect()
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

fn short(host: &str) -> String {
    host.trim().split('.').next().unwrap_or_default().to_lowercase()
}

/// Returns the name of the only member that is called as this host is, or else of the only one whose
/// address this host has.
pub(crate) fn on_this_host(members: &[Member]) -> Option<String> {
    let only = |fits: &dyn Fn(&Member) -> bool| {
        let mut fitting = members.iter().filter(|member| fits(member));
        fitting.next().filter(|_| fitting.next().is_none()).map(|member| member.name.clone())
    };
    let host = short(&servers::os::host_name());
    only(&|member| member.name.eq_ignore_ascii_case(&host)).or_else(|| {
        let addresses = members.iter().map(|member| &*member.client);
        let is_own = |address: &SocketAddr| UdpSocket::bind((address.ip(), 0)).is_ok();
        let found = members.iter().zip(resolve_all(addresses, dns::SLOW_LOOKUP));
        let own = Vec::from_iter(found.filter(|(_, found)| found.iter().any(is_own)));
        only(&|member| own.iter().any(|(own, _)| own.name == member.name))
    })
}

/// Looks up addresses concurrently, and yields their results in order, as each is needed. A result
/// is empty if its lookup fails or takes longer than `timeout`.
fn resolve_all<'a>(
    addresses: impl Iterator<Item = &'a str>,
    timeout: Duration,
) -> impl Iterator<Item = Vec<SocketAddr>> {
    let (lookups, began) = (Vec::from_iter(addresses.map(Lookup::start)), Instant::now());
    lookups.into_iter().map(move |mut lookup| {
        let found = lookup.wait(timeout.saturating_sub(began.elapsed()));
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

/// Returns whether a node's name has only IPv6 addresses. If it tells nothing, because it is not
/// registered yet or is Debian's `127.0.1.1`, the first other member decides whose name does.
pub(crate) fn has_only_ipv6(own: &str, members: &[Member], timeout: Duration) -> bool {
    let others = members.iter().map(|member| &*member.client).filter(|it| *it != own);
    for mut found in resolve_all([own].into_iter().chain(others), timeout) {
        found.retain(|it| it.is_ipv6() || !it.ip().is_loopback());
        if !found.is_empty() {
            return found.iter().all(SocketAddr::is_ipv6);
        }
    }
    false
}
