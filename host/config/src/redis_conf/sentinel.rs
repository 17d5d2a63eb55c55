//! The file of a Sentinel. Its port, password and limits are its own, not those of the data.

use super::directives::Meaning::{self, Differs, Keys, Needless};
use super::directives::same;
use super::{Directive, Directives};

/// The directive that only a Sentinel has.
pub const DIRECTIVE: &str = "sentinel";

/// Directives about the first master go by the word after [`DIRECTIVE`].
#[rustfmt::skip]
pub const ROWS: &[(&str, Meaning)] = &[
    ("monitor", Keys(&[("client.sentinel_name", same), ("client.sentinel", address)])),
    ("port tls-port", Keys(&[("client.sentinel", address)])),
    ("auth-pass", Keys(&[("client.password", |word, all| all.value("auth-user").is_none_or(|user| user == "default").then(|| word.into()))])),
    ("auth-user", Differs(Some("default"), "nodes do not need a user to connect to each other; create your applications' users with ACL SETUSER")),
    ("bind", Differs(None, "the Sentinel port listens on all interfaces, unless client.sentinel specifies an address")),
    (DIRECTIVE, Differs(None, "a cluster replaces one master; each additional master needs its own cluster")),
    ("down-after-milliseconds", Differs(None, "raft.election decides when a leader is replaced; keep its default, since a failover loses no data")),
    ("requirepass user aclfile", Differs(None, "the Sentinel port needs no password, except for SENTINEL FAILOVER")),
    ("notification-script client-reconfig-script", Differs(None, "no scripts are run; subscribe to +switch-master")),
    ("include", Differs(None, "the file was not found")),
    ("*", Needless("every node answers as a Sentinel; check the master's redis.conf for its settings")),
];

fn address(_: &str, all: &Directives) -> Option<String> {
    let mut ports = ["tls-port", "port"].into_iter().filter_map(|name| all.value(name));
    Some(format!("0.0.0.0:{}", ports.find(|port| *port != "0").unwrap_or("26379")))
}

/// If these are a Sentinel's directives, names them as [`ROWS`] does, and returns the master's port.
pub fn prepare(directives: &mut Directives) -> Option<String> {
    let own = || directives.all.iter().filter(|each| each.name == DIRECTIVE);
    own().next()?;
    let masters = Vec::from_iter(own().filter_map(|each| match &each.words[..] {
        [verb, name, _, port, ..] if verb.eq_ignore_ascii_case("monitor") => {
            Some((name.clone(), port.clone()))
        }
        _ => None,
    }));
    for Directive { name, words, .. } in &mut directives.all {
        let is_of_another = masters.iter().skip(1).any(|(master, _)| words.get(1) == Some(master));
        if name == DIRECTIVE && words.len() > 1 && !is_of_another {
            *name = words.remove(0).to_lowercase();
            if name != "monitor" {
                words.remove(0);
            }
        }
    }
    Some(masters.into_iter().next().map_or("6379".to_owned(), |(_, port)| port))
}
