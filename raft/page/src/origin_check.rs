//! Keeps other sites out. A browser sends their requests to any address, also to loopback, and a
//! site can let its own name point there (DNS rebinding).

use std::net::IpAddr;

use admin::server::http_server::Request;
use admin::server::http_server::header::{AUTHORIZATION, HOST, HeaderName, ORIGIN};
use subtle::ConstantTimeEq;

pub struct OriginCheck {
    pub token: String,
    /// The host at which the user has asked to listen.
    host: String,
}

/// Returns the host of `HOST` or `HOST:PORT`.
fn host_of(address: &str) -> &str {
    let parts = address.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok());
    parts.map_or(address, |(host, _)| host)
}

fn header(request: &Request, name: HeaderName) -> Option<&str> {
    request.headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

impl OriginCheck {
    pub fn new(listen: &str) -> OriginCheck {
        OriginCheck {
            token: format!("{:032x}", rand::random::<u128>()),
            host: host_of(listen).into(),
        }
    }

    /// Returns why a request may be of another site, if it may. Any port is right, as behind a
    /// tunnel.
    pub fn why_cross_site(&self, request: &Request) -> Option<&'static str> {
        let address = header(request, HOST).unwrap_or_default();
        let host = host_of(address);
        let is_name = |name: &str| host.eq_ignore_ascii_case(name);
        let is_number = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
        let is_other = |origin: &str| origin.split_once("://").is_none_or(|it| it.1 != address);
        if !(is_number || is_name("localhost") || is_name(&self.host)) {
            Some("Use an IP address, localhost, or the name that was given to --listen.")
        } else {
            header(request, ORIGIN)
                .is_some_and(is_other)
                .then_some("Cross-origin requests are not allowed.")
        }
    }

    pub fn has_token(&self, request: &Request) -> bool {
        let given = header(request, AUTHORIZATION).and_then(|it| it.strip_prefix("Bearer "));
        given.unwrap_or_default().as_bytes().ct_eq(self.token.as_bytes()).into()
    }
}
