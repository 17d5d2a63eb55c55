//! Formats log entries as human-readable lines.

use std::collections::BTreeSet;

use backup::output::quote_word;
use console::text;
use messages::{Entry, Item, Membership, NodeId, Payload, split_origin};
use servers::storage::application::Application;
use store::arguments::Arguments;
use store::scope::Scope;
use store::transactions::Transaction;

/// Maximum number of bytes of an argument to show.
const MAX_ARGUMENT_BYTES: usize = 64;

/// Formats an entry, such as `5@3  SET a 1` for index 5 of term 3. `starts_term` says whether it is
/// the first entry of its term.
pub fn line(entry: &Entry, starts_term: bool, owner: &Application) -> String {
    let what = match &entry.payload {
        Payload::NoOp if starts_term => "(start of the term)".into(),
        Payload::NoOp => "(timestamp)".into(),
        Payload::RaiseLevel(level) if starts_term => {
            format!("(start of the term, at level {level})")
        }
        Payload::RaiseLevel(level) => format!("(level {level})"),
        Payload::Fence { node, .. } => {
            format!("(fences the earlier data directories of {:016x})", node.0)
        }
        Payload::Roles(roles) => {
            let [witnesses, abandoned, standbys] =
                [&roles.witnesses, &roles.abandoned, &roles.standbys].map(ids);
            format!(
                "(witnesses: {witnesses}; abandoned: {abandoned}; standbys unless they vote: {standbys})"
            )
        }
        Payload::WallClock(_) => "(wall clock reading)".into(),
        Payload::Members(members) => format!("({})", members.describe(|id| name(members, id))),
        Payload::Batch(items) => split_origin(items)
            .1
            .iter()
            .map(|item| command(item, owner))
            .collect::<Vec<_>>()
            .join(" · "),
    };
    format!("{}  {what}", entry.position)
}

fn name(members: &Membership, node: NodeId) -> String {
    members.contact(node).map_or_else(|| node.to_string(), |contact| text::plain(&contact.name))
}

pub fn command(item: &Item, owner: &Application) -> String {
    match item {
        Item::Command(command) | Item::SessionCommand { command, .. }
            if *owner != Application::Store =>
        {
            format!("(a command of {} bytes)", command.len())
        }
        Item::Command(bytes) => format_command(bytes),
        Item::SessionCommand { session, number, command } => {
            format!("RAFT.DO {session} {number} {}", request(command))
        }
        Item::OpenSession => "RAFT.SESSION OPEN".into(),
        Item::QueryOutcome { session, number } => format!("RAFT.OUTCOME {session} {number}"),
        Item::CloseSession(session) => format!("RAFT.SESSION CLOSE {session}"),
        Item::RaiseApplicationVersion(version) => format!("(version {version} of the application)"),
        Item::Origin(origin) => format!("(batch {} of {})", origin.batch_number, origin.node),
    }
}

fn format_command(bytes: &[u8]) -> String {
    let transaction = Arguments::decode(bytes).and_then(|mut arguments| {
        Scope::take(&mut arguments);
        Transaction::of(&arguments)
    });
    let Some(transaction) = transaction else { return request(bytes) };
    let watched: Vec<_> = transaction.watched().map(argument).collect();
    let watching = if watched.is_empty() { "" } else { " watching " };
    let commands = transaction.commands().map(request).collect::<Vec<_>>().join("; ");
    format!("exec{watching}{} ({commands})", watched.join(" "))
}

fn request(bytes: &[u8]) -> String {
    let Some(mut arguments) = Arguments::decode(bytes) else {
        return format!("({} bytes that are not a key-value command)", bytes.len());
    };
    let database = Scope::take(&mut arguments).unwrap_or_default().database;
    let words = arguments.map(argument).collect::<Vec<_>>().join(" ");
    if database == 0 { words } else { format!("[{database}] {words}") }
}

/// Formats an argument, truncating it if it is long.
fn argument(bytes: &[u8]) -> String {
    if bytes.len() <= MAX_ARGUMENT_BYTES {
        return quote_word(bytes);
    }
    let end = str::from_utf8(bytes)
        .map_or(MAX_ARGUMENT_BYTES, |text| text.floor_char_boundary(MAX_ARGUMENT_BYTES));
    format!("{}... ({} bytes)", quote_word(&bytes[..end]), bytes.len())
}

fn ids(nodes: &BTreeSet<NodeId>) -> String {
    let ids = Vec::from_iter(nodes.iter().map(|node| format!("{:016x}", node.0)));
    if ids.is_empty() { "none".to_owned() } else { ids.join(", ") }
}
