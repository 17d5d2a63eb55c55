//! Parses the commands of `raft demo`. Must never execute anything.

use std::collections::BTreeSet;
use std::time::Duration;

use client::render::split_words;
use console::units;

/// A parsed line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Line {
    /// An empty line, or a comment.
    Empty,
    /// A command for the cluster, as a list of words.
    Client(Vec<Vec<u8>>),
    /// A command for the node with this number.
    At(usize, Vec<Vec<u8>>),
    /// Closes all blocked and subscribed clients.
    Unsubscribe,
    /// Shows the table of nodes.
    Status,
    /// Tells why the leader was elected, or why there is none.
    Why,
    /// Shows this many of each node's last log entries.
    Log(usize),
    /// Kills a node with SIGKILL.
    Kill(Target),
    /// Kills a node, and removes its data.
    Wipe(Target),
    /// Starts a node again with its data.
    Restart(usize),
    /// Pauses a node with SIGSTOP.
    Pause(Target),
    /// Resumes a paused node with SIGCONT.
    Resume(usize),
    /// Cuts all links except those between nodes of the same group.
    Partition(Vec<Vec<usize>>),
    /// Cuts all links of a node.
    Isolate(Target),
    /// Closes all connections between a node and the others, and refuses new ones.
    Unplug(Target),
    /// Cuts the link from one node to another, and not the one back.
    Cut(usize, usize),
    /// Delays all messages to and from a node by this time.
    Slow(Target, Duration),
    /// Removes all cuts and delays of links.
    Heal,
    /// Starts or stops a load in the background that increments counters.
    Load(bool),
    /// Injects random faults under load for this time.
    Chaos(Duration),
    /// Checks whether the answers that clients received were linearizable.
    Verify,
    /// Serves the live page, and opens it.
    Web,
    /// Prints [`HELP`].
    Help,
    /// Ends the demonstration.
    Quit,
}

/// A node, by its number or its role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The node with this number, from 1.
    Node(usize),
    /// The node that leads when the line runs.
    Leader,
}

/// First words of all lines that are not commands for the cluster. The prompt completes them.
pub const COMMAND_WORDS: [&str; 21] = [
    "at",
    "chaos",
    "cut",
    "heal",
    "help",
    "isolate",
    "kill",
    "load",
    "log",
    "partition",
    "pause",
    "quit",
    "restart",
    "resume",
    "slow",
    "status",
    "unplug",
    "verify",
    "web",
    "why",
    "wipe",
];

/// Maximum delay of a link.
const MAX_LINK_DELAY: Duration = Duration::from_secs(60);
/// Maximum duration of `chaos`.
const MAX_CHAOS_DURATION: Duration = Duration::from_secs(24 * 3600);

/// Default number of entries that `log` shows.
const DEFAULT_LOG_ENTRIES: usize = 10;

/// Text that `help` prints.
pub const HELP: &str = "\
any command      sent to the cluster, as with redis-cli: incr hits · get a
                 '2@1, 14 ms' after a write: log entry 2, term 1, and latency
at N COMMAND     sends the command to node N
subscribe news   listens in the background; blpop jobs 0 also waits there
unsubscribe      closes all subscribers and blocked commands
web              opens a live page of the cluster in the browser
status           every node: role, term, commit, applied, last, process id
why              why the leader was elected, or why there is none
log [N]          every node's last N entries (10), committed ones marked with *
kill N|leader    SIGKILL; shows the time without a leader, and the new leader
wipe N|leader    kills it and removes its data, as when a disk is lost
restart N        restarts it
pause N|leader   SIGSTOP
resume N         SIGCONT
partition A | B  only nodes of one group reach each other: partition 1 | 2,3
isolate N|leader cuts all its links
unplug N|leader  like isolate, but closes connections, so peers notice at once
cut A B          cuts the link from A to B, in that direction only
slow N 200ms     delays all of its traffic
heal             restores all links; waits until all nodes are up to date
load on|off      increments a counter; 'off' shows the rate and longest gap
chaos 30s        random faults under load, then heals everything
verify           checks linearizability of your commands, load and chaos
quit, Ctrl-D     stops all nodes and removes their directory
Ctrl-C           clears the line, or stops chaos or load";

impl Line {
    /// Parses a line for a cluster with this number of nodes. The error says what was expected.
    pub fn parse(line: &str, nodes: usize) -> Result<Line, String> {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            return Ok(Line::Empty);
        }
        let (first, rest) = split_first(line);
        let first = first.to_ascii_lowercase();
        match first.as_str() {
            "at" => at(rest, nodes),
            "status" => without_arguments(rest, Line::Status),
            "unsubscribe" | "punsubscribe" | "sunsubscribe" => {
                without_arguments(rest, Line::Unsubscribe)
            }
            "why" => without_arguments(rest, Line::Why),
            "log" => log(rest),
            "kill" => Ok(Line::Kill(target(rest, nodes)?)),
            "pause" => Ok(Line::Pause(target(rest, nodes)?)),
            "restart" => Ok(Line::Restart(node(rest, nodes)?)),
            "resume" => Ok(Line::Resume(node(rest, nodes)?)),
            "partition" => Ok(Line::Partition(groups(rest, nodes)?)),
            "isolate" => Ok(Line::Isolate(target(rest, nodes)?)),
            "unplug" => Ok(Line::Unplug(target(rest, nodes)?)),
            "cut" => cut(rest, nodes),
            "wipe" => Ok(Line::Wipe(target(rest, nodes)?)),
            "web" => without_arguments(rest, Line::Web),
            "slow" => slow(rest, nodes),
            "heal" => without_arguments(rest, Line::Heal),
            "load" => load(rest),
            "chaos" => Ok(Line::Chaos(duration(rest, MAX_CHAOS_DURATION)?)),
            "verify" => without_arguments(rest, Line::Verify),
            "help" => without_arguments(rest, Line::Help),
            "quit" | "exit" => without_arguments(rest, Line::Quit),
            "stop" | "crash" => Err(format!("expected kill or pause, not '{first}'")),
            "start" => Err("expected restart or resume, not 'start'".to_owned()),
            _ => Ok(Line::Client(split_words(line)?)),
        }
    }

    /// Returns whether a button of the live page may run this command.
    pub fn is_allowed_for_buttons(&self) -> bool {
        use Line::{Cut, Heal, Isolate, Kill, Load, Pause, Restart, Resume, Slow, Unplug, Wipe};
        matches!(self, Kill(_) | Wipe(_) | Restart(_) | Pause(_) | Resume(_))
            || matches!(self, Isolate(_) | Unplug(_) | Cut(..) | Slow(..) | Heal)
            || matches!(self, Load(_) | Line::Verify)
    }
}

fn at(rest: &str, nodes: usize) -> Result<Line, String> {
    let (number, command) = split_first(rest);
    let number = node(number, nodes)?;
    if command.is_empty() {
        return Err("expected a node and a command, as in: at 2 get a".to_owned());
    }
    Ok(Line::At(number, split_words(command)?))
}

fn log(rest: &str) -> Result<Line, String> {
    match rest {
        "" => Ok(Line::Log(DEFAULT_LOG_ENTRIES)),
        count => match count.parse() {
            Ok(count) if (1..=1000).contains(&count) => Ok(Line::Log(count)),
            _ => Err(format!("expected a number of entries, 1 to 1000, not '{count}'")),
        },
    }
}

/// Parses groups of nodes that are separated by `|`. Nodes may be left out.
fn groups(text: &str, nodes: usize) -> Result<Vec<Vec<usize>>, String> {
    let mut named = BTreeSet::new();
    let mut groups = Vec::new();
    for group in text.split('|') {
        let names = group.split(|c: char| c == ',' || c.is_whitespace());
        let names = names.filter(|name| !name.is_empty());
        let group = names.map(|name| node(name, nodes)).collect::<Result<Vec<_>, _>>()?;
        if group.is_empty() {
            return Err("expected groups of nodes, as in: partition 1 | 2,3".to_owned());
        }
        if let Some(twice) = group.iter().find(|node| !named.insert(**node)) {
            return Err(format!("expected node {twice} in one group only"));
        }
        groups.push(group);
    }
    match groups[..] {
        [ref all] if nodes > 1 && all.len() == nodes => {
            Err("that does not separate any nodes; expected groups, as in: partition 1 | 2,3"
                .to_owned())
        }
        _ => Ok(groups),
    }
}

fn cut(rest: &str, nodes: usize) -> Result<Line, String> {
    let (from, to) = split_first(rest);
    match (node(from, nodes)?, node(to, nodes)?) {
        (from, to) if from == to => Err("expected two different nodes, as in: cut 1 2".to_owned()),
        (from, to) => Ok(Line::Cut(from, to)),
    }
}

fn slow(rest: &str, nodes: usize) -> Result<Line, String> {
    let (number, delay) = split_first(rest);
    Ok(Line::Slow(target(number, nodes)?, duration(delay, MAX_LINK_DELAY)?))
}

fn load(rest: &str) -> Result<Line, String> {
    match rest.to_ascii_lowercase().as_str() {
        "on" => Ok(Line::Load(true)),
        "off" => Ok(Line::Load(false)),
        other => Err(format!("expected on or off, not '{other}'")),
    }
}

fn duration(text: &str, max: Duration) -> Result<Duration, String> {
    match units::duration(text) {
        Ok(duration) if duration <= max => Ok(duration),
        Ok(_) => Err(format!("expected at most {}, not '{text}'", units::duration_text(max))),
        Err(expected) => Err(format!("expected {expected}, not '{text}'")),
    }
}

fn without_arguments(rest: &str, line: Line) -> Result<Line, String> {
    match rest {
        "" => Ok(line),
        more => Err(format!("unexpected argument '{more}'")),
    }
}

fn target(text: &str, nodes: usize) -> Result<Target, String> {
    if text.eq_ignore_ascii_case("leader") {
        return Ok(Target::Leader);
    }
    node(text, nodes).map(Target::Node).map_err(|error| format!("{error}, or leader"))
}

fn node(text: &str, nodes: usize) -> Result<usize, String> {
    match text.parse() {
        Ok(number) if (1..=nodes).contains(&number) => Ok(number),
        _ => Err(format!("expected a node, 1 to {nodes}, not '{text}'")),
    }
}

fn split_first(text: &str) -> (&str, &str) {
    match text.split_once(char::is_whitespace) {
        Some((first, rest)) => (first, rest.trim_start()),
        None => (text, ""),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(words: &[&str]) -> Line {
        Line::Client(words.iter().map(|word| word.as_bytes().to_vec()).collect())
    }

    #[test]
    fn reads_every_line_of_the_contract() {
        for (text, line) in [
            ("", Line::Empty),
            ("  # a remark", Line::Empty),
            ("incr hits", client(&["incr", "hits"])),
            ("  set a 1 ", client(&["set", "a", "1"])),
            ("set a \"two words\"", client(&["set", "a", "two words"])),
            ("at 2 get a", Line::At(2, vec![b"get".to_vec(), b"a".to_vec()])),
            ("status", Line::Status),
            ("why", Line::Why),
            ("log", Line::Log(10)),
            ("log 3", Line::Log(3)),
            ("kill 3", Line::Kill(Target::Node(3))),
            ("KILL LEADER", Line::Kill(Target::Leader)),
            ("restart 1", Line::Restart(1)),
            ("pause 2", Line::Pause(Target::Node(2))),
            ("pause leader", Line::Pause(Target::Leader)),
            ("resume 2", Line::Resume(2)),
            ("partition 1 | 2,3", Line::Partition(vec![vec![1], vec![2, 3]])),
            ("partition 3,1|2", Line::Partition(vec![vec![3, 1], vec![2]])),
            ("partition 2 3", Line::Partition(vec![vec![2, 3]])),
            ("isolate 2", Line::Isolate(Target::Node(2))),
            ("isolate leader", Line::Isolate(Target::Leader)),
            ("slow 1 200ms", Line::Slow(Target::Node(1), Duration::from_millis(200))),
            ("unplug leader", Line::Unplug(Target::Leader)),
            ("cut 3 1", Line::Cut(3, 1)),
            ("wipe 2", Line::Wipe(Target::Node(2))),
            ("web", Line::Web),
            ("heal", Line::Heal),
            ("load on", Line::Load(true)),
            ("load off", Line::Load(false)),
            ("chaos 30s", Line::Chaos(Duration::from_secs(30))),
            ("verify", Line::Verify),
            ("help", Line::Help),
            ("quit", Line::Quit),
        ] {
            assert_eq!(Line::parse(text, 3), Ok(line), "{text:?}");
        }
    }

    #[test]
    fn help_fits_a_terminal() {
        let widest = HELP.lines().max_by_key(|line| line.chars().count()).expect("lines");
        assert!(widest.chars().count() <= 80, "{widest}");
    }

    #[test]
    fn refuses_what_it_does_not_know() {
        for (text, part) in [
            ("kill", "not ''"),
            ("kill 4", "1 to 3"),
            ("stop 1", "kill or pause"),
            ("START 1", "restart or resume"),
            ("kill 0", "1 to 3"),
            ("restart leader", "expected a node, 1 to 3, not 'leader'"),
            ("at 2", "expected a node and a command"),
            ("at 9 get a", "1 to 3"),
            ("log many", "not 'many'"),
            ("log 0", "1 to 1000"),
            ("status now", "unexpected argument 'now'"),
            ("set a \"open", "quote"),
            ("partition", "as in: partition 1 | 2,3"),
            ("partition 1 | | 2", "as in: partition 1 | 2,3"),
            ("partition 1 | 2,1", "node 1 in one group only"),
            ("partition 1 | 4", "1 to 3"),
            ("partition 1 2 3", "as in: partition 1 | 2,3"),
            ("isolate", "1 to 3"),
            ("slow 1", "a duration"),
            ("slow 1 200", "a duration"),
            ("slow 1 2h", "at most 60s"),
            ("cut 2 2", "two different nodes"),
            ("cut 2", "1 to 3"),
            ("heal 1", "unexpected argument '1'"),
            ("load", "on or off"),
            ("chaos", "a duration"),
            ("verify all", "unexpected argument 'all'"),
        ] {
            let error = Line::parse(text, 3).expect_err(text);
            assert!(error.contains(part), "{text:?}: {error}");
        }
    }
}
