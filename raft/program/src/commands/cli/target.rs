//! Determines which cluster `raft cli` connects to. Must never send a command to one cluster while
//! its arguments seem to name another, unless `--` marks them as data.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::num::NonZeroU16;
use std::os::unix::ffi::OsStringExt;

use client::cluster::{Cluster, DEFAULT_ADDRESS};
use client::login;
use config::Address;
use console::exit::{self, Failure};
use console::text;

use crate::options::Cli;

/// Returns the cluster to connect to, and removes a trailing `--at` from the command.
pub fn cluster(options: &mut Cli) -> Result<Cluster, Failure> {
    let [user, password] = [options.user.take(), options.password.take()]
        .map(|given| given.filter(|given| !given.is_empty()).map(OsStringExt::into_vec));
    login::prefer(user, password);
    login::prefer_password();
    let mut at = options.at.take().or(options.url.take()).or(host_and_port(options)?);
    let before = std::env::args_os().rev().nth(options.command.len());
    if before.is_none_or(|word| word != "--") {
        if at.is_none() {
            at = take_trailing_at(&mut options.command);
        }
        refuse_misplaced_options(&options.command, at.is_some())?;
    }
    let cluster = Cluster::new(at.as_deref())?.in_database(options.database);
    let is_for_one_node = options.command.first().is_some_and(|name| concerns_one_node(name));
    Ok(if is_for_one_node { cluster.without_listed_members() } else { cluster })
}

/// Returns whether a command inspects or changes only the node that receives it, so that it must
/// not fail over to another node.
fn concerns_one_node(name: &str) -> bool {
    const NAMES: [&str; 16] = [
        "bgsave",
        "client",
        "config",
        "info",
        "lastsave",
        "latency",
        "monitor",
        "ping",
        "role",
        "save",
        "slowlog",
        "raft.history",
        "raft.log",
        "raft.record",
        "raft.snapshot",
        "raft.status",
    ];
    NAMES.iter().any(|known| name.eq_ignore_ascii_case(known))
}

fn host_and_port(options: &Cli) -> Result<Option<String>, Failure> {
    let usual = Address::read(DEFAULT_ADDRESS).expect("an address");
    let port = options.port.map_or(usual.port(), NonZeroU16::get);
    let text = match options.host.as_deref().map(str::trim) {
        None => return Ok(options.port.map(|_| usual.with_port(port).to_string())),
        Some(host) if host.parse::<Ipv6Addr>().is_ok() => format!("[{host}]:{port}"),
        Some(host) => format!("{host}:{port}"),
    };
    let wrong =
        |_| usage("-h: expected a host without a port; use -p for the port, or -u for a URL");
    Address::read(&text).map(|address| Some(address.to_string())).map_err(wrong)
}

/// Removes `--at ADDRESSES` from the end of a command and returns the addresses. Other subcommands
/// accept the option in that position too.
fn take_trailing_at(command: &mut Vec<String>) -> Option<String> {
    let (left, at) = match &command[..] {
        all if all.iter().any(|word| word == "--") => return None,
        [left @ .., flag, at] if flag == "--at" => (left.len(), at.as_str()),
        [left @ .., last] => (left.len(), last.strip_prefix("--at=")?),
        [] => return None,
    };
    let at = is_address_list(at).then(|| at.to_owned())?;
    command.truncate(left);
    Some(at)
}

fn is_address_list(text: &str) -> bool {
    let is_host = || {
        looks_like_host(text) && text.contains(|c: char| !c.is_ascii_digit() && c != '.')
            || text.parse::<Ipv4Addr>().is_ok()
    };
    is_url(text) || (is_host() && Address::list_at(text, Address::DEFAULT_PORT).is_ok())
}

/// Returns whether `text` looks like a host name. A plain word, as in `--at noon`, is more likely
/// data.
fn looks_like_host(text: &str) -> bool {
    text.contains(['.', ':']) || text.eq_ignore_ascii_case("localhost")
}

fn is_url(text: &str) -> bool {
    ["redis://", "rediss://"].iter().any(|scheme| text.to_ascii_lowercase().starts_with(scheme))
}

/// Refuses a command that seems to contain a misplaced option. If an option has already named the
/// cluster (`is_cluster_named`), only a second `--at` with addresses is ambiguous.
fn refuse_misplaced_options(command: &[String], is_cluster_named: bool) -> Result<(), Failure> {
    if let Some(first) = command.first().filter(|first| first.starts_with('-')) {
        let name = first.split('=').next().unwrap_or_default();
        return Err(usage(&format!("unknown option {}", text::plain(name))));
    }
    for (place, word) in command.iter().enumerate() {
        let next = command.get(place + 1).map_or("", String::as_str);
        let (option, value) = word.strip_prefix("--at=").map_or((&**word, next), |at| ("--at", at));
        let is_option = match option {
            "--" => break,
            "--at" => !is_cluster_named || is_address_list(value),
            _ if is_cluster_named => false,
            "-h" => looks_like_host(value),
            "-p" => value.parse::<NonZeroU16>().is_ok(),
            "-u" => is_url(value),
            _ => false,
        };
        if is_option {
            return Err(usage(&format!(
                "nothing was sent: {option} inside the command may refer to a different cluster. \
                 Specify the cluster once, before the command; or put -- before the command if \
                 this is an argument of the command"
            )));
        }
    }
    Ok(())
}

fn usage(what: &str) -> Failure {
    Failure::new(exit::USAGE, format!("{what}; see raft cli --help"))
}
