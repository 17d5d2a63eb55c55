//! `raft clients`: lists the clients of all nodes, or disconnects a user from all nodes. Must never
//! succeed if a member has not answered.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use client::cluster::Cluster;
use client::status::{self, ClusterStatus};
use client::{Client, Reply, login};
use comfy_table::{CellAlignment, Table, presets};
use console::exit::{self, Failure};
use console::units::rounded_size;
use console::{print, text};
use serde::Serialize;

use crate::diagnosis::survey::{self, NoAnswer, Survey, Wait};
use crate::options;

/// How long the load is measured. This is less than the shortest possible idle `timeout`, so that
/// the node does not close the connection in between.
const SAMPLE_PERIOD: Duration = Duration::from_millis(900);
/// Maximum time to wait for a reply.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The attributes by which connections are grouped into rows.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct ClientGroup {
    host: String,
    /// The host of the proxy that the clients come through, if any.
    proxy: String,
    user: String,
    name: String,
    tls: String,
    password: String,
}

#[derive(Default, Serialize)]
struct Load {
    connections: u64,
    commands_per_second: u64,
    received_bytes_per_second: u64,
    sent_bytes_per_second: u64,
}

#[derive(Serialize)]
struct Row<'a> {
    node: &'a str,
    #[serde(flatten)]
    group: &'a ClientGroup,
    #[serde(flatten)]
    load: &'a Load,
}

/// Runs the subcommand.
pub fn clients(options: options::Clients) -> anyhow::Result<()> {
    let mut cluster = Cluster::new(options.at.as_deref())?;
    let (first, address) = (status::ask(&mut cluster)?, cluster.address().to_owned());
    drop(cluster); // its connection would be listed
    if first.embedded.is_some() {
        return Err(Failure::new(exit::FAILED, "embedded nodes have no Redis clients").into());
    }
    if let Some(user) = options.disconnect {
        let survey = survey::ask_within(Wait::UpTo(TIMEOUT), &first, &address, move |it| {
            disconnect(it, &user)
        });
        for (status, count) in &survey.answers {
            let plural = if *count == 1 { "" } else { "s" };
            let node = text::plain(&status.node);
            print::line(format_args!("node {node}: closed {count} connection{plural}"))?;
        }
        return Ok(require_all_answered(&first, &survey)?);
    }
    let survey = survey::ask_within(Wait::UpTo(TIMEOUT), &first, &address, measure);
    let mut rows = Vec::from_iter(survey.answers.iter().flat_map(|(status, groups)| {
        groups.iter().map(|(group, load)| Row { node: &status.node, group, load })
    }));
    rows.sort_by_key(|row| std::cmp::Reverse(row.load.commands_per_second));
    print::line(if options.output == "json" {
        serde_json::to_string(&rows)?
    } else {
        table(&rows)
    })?;
    Ok(require_all_answered(&first, &survey)?)
}

fn require_all_answered<T>(first: &ClusterStatus, survey: &Survey<T>) -> Result<(), Failure> {
    let missing = first.members.iter().map(|member| &member.name);
    let missing = missing.filter(|name| !survey.answers.iter().any(|(it, _)| it.node == **name));
    let failure_of = |name: &String| survey.failures.iter().find(|it| it.node == *name);
    let reasons = Vec::from_iter(missing.clone().map(|name| match failure_of(name) {
        Some(failure) => survey::line(failure),
        None => format!("node {} does not answer", text::plain(name)),
    }));
    let has_refused = missing.filter_map(failure_of).any(|it| it.kind == survey::ERROR);
    let code = if has_refused { exit::FAILED } else { exit::UNAVAILABLE };
    if reasons.is_empty() { Ok(()) } else { Err(Failure::new(code, reasons.join("; "))) }
}

fn call(client: &mut Client, words: &[&str]) -> Result<Reply, NoAnswer> {
    match client.call(words).or(Err(None))? {
        Reply::Error(error) => Err(Some((survey::ERROR, login::with_advice(&error)))),
        reply => Ok(reply),
    }
}

fn disconnect(client: &mut Client, user: &str) -> Result<i64, NoAnswer> {
    match call(client, &["CLIENT", "KILL", "USER", user])? {
        Reply::Integer(count) => Ok(count),
        _ => Err(None),
    }
}

fn list(client: &mut Client) -> Result<String, NoAnswer> {
    match call(client, &["CLIENT", "LIST"])? {
        Reply::Bulk(lines) => Ok(String::from_utf8_lossy(&lines).into_owned()),
        _ => Err(None),
    }
}

/// Returns the value of a field in a line of `CLIENT LIST`. Values never contain spaces.
fn field<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    line.split(' ').find_map(|field| field.strip_prefix(name)?.strip_prefix('='))
}

/// Measures the load of each group of a node's clients. Connections that close during the
/// measurement are not counted.
fn measure(client: &mut Client) -> Result<BTreeMap<ClientGroup, Load>, NoAnswer> {
    let (before, began) = (list(client)?, Instant::now());
    thread::sleep(SAMPLE_PERIOD);
    let (after, seconds) = (list(client)?, began.elapsed().as_secs_f64());
    let before = BTreeMap::from_iter(before.lines().map(|line| (field(line, "id"), line)));
    let mut groups: BTreeMap<ClientGroup, Load> = BTreeMap::new();
    // Skip this command's own connection by its last command, since the user may lack the
    // permission for `CLIENT ID`.
    for line in after.lines().filter(|line| field(line, "cmd") != Some("client|list")) {
        let rate = |name| {
            let total = |line| field(line, name).and_then(|it| it.parse().ok()).unwrap_or(0_u64);
            let earlier = before.get(&field(line, "id")).map_or(0, |line| total(line));
            (total(line).saturating_sub(earlier) as f64 / seconds).round() as u64
        };
        let text = |name| field(line, name).unwrap_or_default().to_owned();
        let host_of = |name| Some(field(line, name)?.rsplit_once(':')?.0.to_owned());
        let (peer, behind) = (host_of("addr").unwrap_or_default(), host_of("proxied-for"));
        let (host, proxy) = match behind {
            None => (peer, String::new()),
            // The proxy's loopback address is one of its own host.
            Some(host) if ["127.0.0.1", "[::1]"].contains(&&host[..]) => (peer.clone(), peer),
            Some(host) => (host, peer),
        };
        let tls = field(line, "tls").unwrap_or("unknown").to_owned();
        let group = ClientGroup {
            host,
            proxy,
            user: text("user"),
            name: text("name"),
            tls,
            password: field(line, "password").unwrap_or("unknown").to_owned(),
        };
        let load = groups.entry(group).or_default();
        load.connections += 1;
        load.commands_per_second += rate("tot-cmds");
        load.received_bytes_per_second += rate("tot-net-in");
        load.sent_bytes_per_second += rate("tot-net-out");
    }
    Ok(groups)
}

fn table(rows: &[Row]) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.set_header([
        "node",
        "host",
        "proxy",
        "user",
        "name",
        "tls",
        "password",
        "connections",
        "commands/s",
        "in/s",
        "out/s",
    ]);
    for Row { node, group: ClientGroup { host, proxy, user, name, tls, password }, load } in rows {
        let texts = [*node, host, proxy, user, name, tls, password];
        let texts = texts.map(|it| if it.is_empty() { "-".to_owned() } else { text::plain(it) });
        let counts = [load.connections, load.commands_per_second].map(|it| it.to_string());
        let sizes = [load.received_bytes_per_second, load.sent_bytes_per_second].map(rounded_size);
        table.add_row(texts.into_iter().chain(counts).chain(sizes));
    }
    for column in table.column_iter_mut().skip(7) {
        column.set_cell_alignment(CellAlignment::Right);
    }
    super::status::lines(&mut table).join("\n")
}
