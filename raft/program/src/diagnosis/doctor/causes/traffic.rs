//! Causes of latency in the clients' traffic.

use std::collections::BTreeSet;

use admin::protocol::traffic::{BusyClient, LargeValues, Second};
use console::units::rounded_size;

use super::super::evidence::{MILLISECOND, SECOND, format_micros, per_second};
use super::{CauseSearch, Finding, Period, Symptom};

pub const FLOOD: &str = "flooding-client";

/// Time per second spent in slow commands from which they are reported.
const SLOW_COMMAND_THRESHOLD: u64 = 50 * MILLISECOND;
const LARGE_BYTES_PER_SECOND: u64 = 1 << 20;
const FLOOD_BYTES_PER_SECOND: u64 = 32 << 20;
const FLOOD_COMMANDS_PER_SECOND: u64 = 100_000;
/// A lower rate of commands per second that counts as a flood if they come in long pipelines, or if
/// many are in flight on average.
const PIPELINED_FLOOD_COMMANDS_PER_SECOND: u64 = 500;
const LONG_PIPELINE: u64 = 64;
const FLOOD_COMMANDS_IN_FLIGHT: u64 = 256;
const HOT_KEY_ACCESSES_PER_SECOND: u64 = 1_000;
const HOT_KEY_PERCENT: u64 = 30;

/// Returns a finding for the most recent symptom that any node has shown for long enough. The first
/// line of the symptom's text is the cause, and the second is the advice.
fn newest_finding(
    search: &CauseSearch,
    kind: &str,
    symptom: impl Fn(&str, &Second) -> Option<Symptom>,
) -> Option<Finding> {
    let seen = search.evidence.nodes.iter().filter_map(|node| {
        let seconds = node.measured.seconds.iter();
        search.summarize(
            node.name(),
            seconds.filter_map(|it| Some((it.ago, symptom(node.name(), it)?))),
        )
    });
    let seen = seen.min_by_key(|it| it.period.ended)?;
    let (cause, advice) = seen.text.split_once('\n')?;
    Some(Finding::new(kind, cause.to_owned(), advice).during(seen.period, search.all_nodes()))
}

fn display_name(command: &str) -> String {
    command.to_uppercase().replace('|', " ")
}

fn from_client_suffix(client: Option<&String>) -> String {
    client.map_or_else(String::new, |it| format!(" from client {it}"))
}

/// Detects slow commands. Even a single one counts, since the node has timed it.
pub fn slow_command(search: &CauseSearch) -> Option<Finding> {
    let slow = search.evidence.nodes.iter().flat_map(|node| {
        let seconds = node.measured.seconds.iter();
        let heavy = seconds
            .filter(|it| it.slow_time >= SLOW_COMMAND_THRESHOLD && search.is_relevant(it.ago));
        heavy.filter_map(|second| Some((node.name(), second, second.slowest.as_ref()?)))
    });
    let period = Period::of(slow.clone().flat_map(|(_, it, _)| [it.ago, it.ago + it.slow_time]))?;
    let (.., longest) = slow.clone().max_by_key(|(.., it)| it.took)?;
    // Prefer a record that names the client: every node executes a write, but only one knows who
    // sent it.
    let copies =
        slow.clone().filter(|(.., it)| it.name == longest.name && it.took >= longest.took / 4);
    let (node, _, command) = copies.max_by_key(|(.., it)| (it.client.is_some(), it.took))?;
    let name = display_name(&command.name);
    let (what, remedy) = match name.starts_with("EVAL") || name.starts_with("FCALL") {
        true => (format!("a long script ({name})"), "Split its work into shorter calls."),
        false => (name, "Process less data per command, for example with scans or ranges."),
    };
    let (client, took) = (from_client_suffix(command.client.as_ref()), format_micros(command.took));
    let mut cause = format!("{what}{client} ran for {took} on node {node}.");
    let others = slow.clone().map(|(.., it)| &it.name).filter(|it| **it != command.name);
    let others = Vec::from_iter(BTreeSet::from_iter(others.map(|it| display_name(it))));
    if !others.is_empty() {
        cause += &format!(" Also slow: {}.", others.join(", "));
    }
    let advice = format!(
        "All other requests are blocked while it runs. {remedy} SLOWLOG GET on node {node} shows \
         the arguments."
    );
    Some(Finding::new("slow-command", cause, &advice).during(period, slow.map(|(node, ..)| node)))
}

pub fn large_values(search: &CauseSearch) -> Option<Finding> {
    newest_finding(search, "large-values", |node, second| {
        let LargeValues { received, sent, largest, command, key, client } =
            second.large.as_ref()?;
        let bytes = Some(per_second(received + sent, second.span))
            .filter(|it| *it >= LARGE_BYTES_PER_SECOND)?;
        let (what, remedy) = match sent > received {
            true => ("replies", "Read them in parts, for example with HSCAN, LRANGE or GETRANGE."),
            false => ("requests", "Split or compress them, or store them elsewhere."),
        };
        let text = format!(
            "node {node} handles {} per second in large {what}, such as {} for {}{}{}.\n\
             Other requests wait behind them. {remedy}",
            rounded_size(bytes),
            rounded_size(*largest),
            display_name(command),
            key.as_ref().map_or_else(String::new, |it| format!(" {it}")),
            from_client_suffix(client.as_ref()),
        );
        Some((bytes, text))
    })
}

pub fn flood(search: &CauseSearch) -> Option<Finding> {
    let floods = |second: &Second, client: &BusyClient| {
        let commands = per_second(client.commands, second.span);
        let is_heavily_pipelined = (client.depth() >= LONG_PIPELINE
            && client.waited >= second.span / 4)
            || client.depth() * client.waited > FLOOD_COMMANDS_IN_FLIGHT * second.span;
        let has_bulk =
            per_second(client.received.max(client.sent), second.span) >= FLOOD_BYTES_PER_SECOND;
        (client.pipelines() && commands >= FLOOD_COMMANDS_PER_SECOND)
            || (has_bulk && second.large.is_none())
            || (is_heavily_pipelined
                && commands >= PIPELINED_FLOOD_COMMANDS_PER_SECOND
                && !search.explains(second.ago))
    };
    newest_finding(search, FLOOD, |node, second| {
        let client = second.client.as_ref().filter(|client| floods(second, client))?;
        let (id, commands) = (client.id, per_second(client.commands, second.span));
        let (others, remedy) = match client.connections {
            ..=1 => (String::new(), format!("CLIENT KILL ID {id} on node {node} disconnects it")),
            count => (
                format!(" ({count} connections from that host)"),
                format!("CLIENT LIST on node {node} shows its connections"),
            ),
        };
        let text = format!(
            "client {}{others} sends node {node} {commands} commands and {} per second, {}% of the \
             node's commands.\nLimit its rate, or shorten its pipelines. {remedy}.",
            client.label.clone().unwrap_or_else(|| id.to_string()),
            rounded_size(per_second(client.received + client.sent, second.span)),
            100 * client.commands / second.commands.max(1),
        );
        Some((commands, text))
    })
}

/// Detects a hot key. A node without clients sees only writes, so a key's accesses are compared
/// with the total at the busiest node.
pub fn hot_key(search: &CauseSearch) -> Option<Finding> {
    let seconds = search.evidence.nodes.iter().flat_map(|node| &node.measured.seconds);
    let finding = newest_finding(search, "hot-key", |node, second| {
        let key = second.key.as_ref()?;
        let meanwhile = seconds.clone().filter(|it| it.ago.abs_diff(second.ago) <= SECOND / 2);
        let all = meanwhile.map(|it| per_second(it.accesses, it.span)).max()?;
        let accesses = per_second(key.accesses, second.span);
        let percent = (100 * accesses).checked_div(all)?;
        let text = format!(
            "the hot key {} in database {} gets about {accesses} accesses per second on node {node}, \
             {percent}% of all.\nCache it in the clients, spread its reads over the nodes, or combine \
             its writes. `redis-cli --hotkeys` lists more keys.",
            key.name.as_deref().unwrap_or("(name not shown)"),
            key.database,
        );
        (accesses >= HOT_KEY_ACCESSES_PER_SECOND && percent >= HOT_KEY_PERCENT)
            .then_some((accesses, text))
    })?;
    Some(Finding { delayed: Vec::new(), ..finding })
}
