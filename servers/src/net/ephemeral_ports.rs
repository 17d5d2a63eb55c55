//! The ports that the system uses for outgoing connections. If a program listens at one of them, it
//! sometimes finds the port in use, without a process to blame. Must never fail if the system does
//! not tell its settings.

use std::ops::RangeInclusive;

/// Returns a hint for the error that a port is in use, or an empty string if the system does not
/// use the port for outgoing connections.
pub fn port_in_use_hint(address: &str) -> String {
    let port = address.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
    port.and_then(range_containing).map_or(String::new(), |range| {
        let (first, last) = range.into_inner();
        format!(
            " (possibly by an outgoing connection: the ephemeral port range is {first} to {last}; \
             choose a port outside it, or reserve this one with sysctl \
             net.ipv4.ip_local_reserved_ports)"
        )
    })
}

/// Returns the range of ports for outgoing connections if this port is in that range and not
/// reserved.
pub fn range_containing(port: u16) -> Option<RangeInclusive<u16>> {
    let setting = |name| crate::os::kernel_file(format!("/proc/sys/net/ipv4/{name}"));
    let range = setting("ip_local_port_range")?;
    let mut numbers = range.split_whitespace().map_while(|number| number.parse::<u16>().ok());
    let range = numbers.next()?..=numbers.next()?;
    let reserved = setting("ip_local_reserved_ports").unwrap_or_default();
    let is_reserved = reserved.trim().split(',').any(|ports| {
        let (first, last) = ports.split_once('-').unwrap_or((ports, ports));
        first.parse().is_ok_and(|first: u16| first <= port)
            && last.parse().is_ok_and(|last: u16| port <= last)
    });
    (range.contains(&port) && !is_reserved).then_some(range)
}
