//! Finds the commands that `rename-command` has given another name. `COMMAND` and the statistics list
//! them under their original names, for which `COMMAND INFO` finds nothing, or another command.
//! Disabled commands are not listed at all. Must never learn or show the new names, which are secrets.

use client::{Client, Reply};

use crate::requests::{self, bytes, items, request};

/// Commands that are replicated although they change no data.
const REPLICATED_READS: [&str; 3] = ["publish", "spublish", "pfcount"];
/// Positions of the flags and the subcommands in the description of a command.
const FLAGS: usize = 2;
const SUBCOMMANDS: usize = 9;

/// A command that `rename-command` has given another name.
pub struct RenamedCommand {
    /// The command's original name, in lower case.
    pub name: String,
    /// Whether the server may send the command to its replicas, under the new name.
    pub is_replicated: bool,
}

/// Returns the renamed commands of a server, ordered by name. Fails if it does not answer `COMMAND`.
pub fn list(client: &mut Client) -> anyhow::Result<Vec<RenamedCommand>> {
    let all = requests::ask(client, request!["COMMAND"])?;
    let all = items(&all);
    let requests = Vec::from_iter(all.iter().map(|it| request!["COMMAND", "INFO", name(it)]));
    let found = requests::ask_all(client, &requests)?;
    let renamed = all.iter().zip(found).filter(|(listed, found)| {
        items(found).first().is_none_or(|found| name(found) != name(listed))
    });
    let mut renamed = Vec::from_iter(renamed.map(|(listed, _)| {
        let name = name(listed).to_ascii_lowercase().escape_ascii().to_string();
        RenamedCommand { is_replicated: writes(listed) || REPLICATED_READS.contains(&&*name), name }
    }));
    renamed.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(renamed)
}

fn name(description: &Reply) -> &[u8] {
    items(description).first().map_or(&[], bytes)
}

/// Returns whether a command, or one of its subcommands, changes data.
fn writes(description: &Reply) -> bool {
    let part = |at: usize| items(description).get(at).map_or(&[][..], items);
    part(FLAGS).iter().any(|flag| bytes(flag) == b"write") || part(SUBCOMMANDS).iter().any(writes)
}
