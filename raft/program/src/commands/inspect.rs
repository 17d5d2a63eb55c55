//! `raft inspect`: prints a stopped node's vote and its log, entry by entry, and what is damaged
//! and where; or checks a backup or an archive. Must never change any of them.

use std::path::{Path, PathBuf};

use console::exit::{self, Failure};
use console::text;
use console::{logging, print};
use jiff::Timestamp;
use messages::{Entry, Item, Membership, NodeId, Payload, Term, split_origin};
use servers::group::apply::disk_machine;
use servers::storage::application::Application;
use servers::storage::{self, DirectoryDisk, Inspection, OpenError, Reach, Superblock, Verdict};
use states::WallTime;
use store::arguments::Arguments;
use store::scope::Scope;
use store::transactions::Transaction;

use super::archive::Archive;
use super::backup::content::{Checked, Keys};
use super::ownership;
use crate::options;

/// Number of bytes that are printed at once. An old log has millions of lines.
const PRINTED: usize = 64 << 10;

/// Maximum number of bytes that are shown of an argument.
const SHOWN: usize = 64;

const WHOLE: &str = "intact: nothing is damaged";

/// Runs the subcommand.
pub fn inspect(options: options::Inspect) -> anyhow::Result<()> {
    let mut term = Term(0);
    let mut list = |entry: &Entry, at, owner: &Application| {
        let begins = std::mem::replace(&mut term, entry.position.term) != entry.position.term;
        if options.since.is_some_and(|since| !since.is_before((entry.position, at))) {
            return String::new();
        }
        let time = if options.times { time(at) + "  " } else { String::new() };
        format!("{time}{}\n", line(entry, begins, owner))
    };
    if let Some(archive) = Archive::find(&options.folder)? {
        let mut show = |entries: Vec<Entry>, times: &[WallTime]| {
            let lines =
                entries.iter().zip(times).map(|(it, at)| list(it, *at, &Application::Store));
            print::text(String::from_iter(lines))
        };
        archive.verify(options.since, if options.times { Some(&mut show) } else { None })?;
        return Ok(print::line(WHOLE)?);
    }
    if let Some(meant) = meant(&options.folder) {
        return Err(Failure::new(exit::DATA, meant).into());
    }
    if options.folder.is_file() || moving::files::is_piped(&options.folder) {
        let (content, name) = Checked::open(&options.folder, Keys::InFile)?;
        let (cluster, described) = (content.cluster().0, content.describe());
        print::line(format_args!("{name}: backup of cluster {cluster:016x}, {described}"))?;
        return Ok(print::line(WHOLE)?);
    }
    let disk = DirectoryDisk::open_read_only(&options.folder)?;
    if let Some(error) = disk.unlockable() {
        logging::say(&format!(
            "raft: cannot tell whether a node uses {}, as its lock cannot be taken ({error}); if one does, \
             what follows may be half written",
            options.folder.display()
        ));
    }
    let inspection = storage::inspect_from(&disk, Reach::Oldest)?;
    if let Err(error @ OpenError::Empty { .. }) = &inspection.superblock
        && inspection.segments.is_empty()
    {
        return Err(error.clone().into());
    }
    let owner = ownership::of(&disk, &inspection);
    if owner != Application::Store {
        print::line(format_args!("the data of {owner}"))?;
    }
    print::text(heading(&inspection))?;
    let mut lines = String::new();
    inspection.visit(&disk, |entry, at| {
        lines += &list(entry, at, &owner);
        if lines.len() >= PRINTED {
            print::text(std::mem::take(&mut lines))?;
        }
        anyhow::Ok(())
    })?;
    print::text(lines)?;
    for segment in &inspection.segments {
        let (file, used, length) = (&segment.file, segment.used, segment.length);
        print::line(format_args!("file {file}: {used} of {length} bytes used"))?;
    }
    if let Some((name, is_there)) = disk_machine::directory_of(&disk) {
        if !is_there && !matches!(inspection.verdict, Verdict::Damaged(_)) {
            let missing =
                format!("the database in {} is missing", options.folder.join(name).display());
            return Err(Failure::new(exit::DATA, missing).into());
        }
        print::line(format_args!(
            "database {name}: not checked, as only its application can read it"
        ))?;
    }
    conclude(inspection)
}

/// Returns an error text if `path` is not a data directory but a node's configuration, or the
/// directory of a whole cluster. The text names the data directories.
fn meant(path: &Path) -> Option<String> {
    let shown = path.display();
    if path.is_file() {
        let data = config::load(path, &[]).ok()?.config.data;
        let data = data.display();
        return Some(format!(
            "{shown} is a configuration; its data directory is {data}: raft inspect {data}"
        ));
    }
    let is_data = |path: &Path| {
        let files = path.read_dir().into_iter().flatten().flatten();
        files
            .filter_map(|file| file.file_name().into_string().ok())
            .any(|name| storage::is_ours(&name))
    };
    if is_data(path) {
        return None;
    }
    let inner = path.read_dir().ok()?.flatten().map(|entry| entry.path());
    let mut nodes: Vec<PathBuf> = inner.filter(|path| is_data(path)).collect();
    nodes.sort();
    let nodes: Vec<String> = nodes.iter().map(|path| path.display().to_string()).collect();
    let several =
        format!("{shown} is not a data directory, but contains these: {}", nodes.join(", "));
    (!nodes.is_empty()).then_some(several)
}

/// Formats a time as `--until` takes it.
pub fn time(at: WallTime) -> String {
    Timestamp::from_microsecond(at.0.cast_signed()).map_or("?".into(), |at| format!("{at:.6}"))
}

/// More starts than any node has had. Above that, incarnations begin with the time.
const COUNTED: u64 = 1_000_000_000;

/// Returns when the node last started. Older programs have only counted its starts.
fn started(superblock: &Superblock) -> String {
    let counted = superblock.incarnation.0 >> 32;
    if superblock.incarnation == superblock.began {
        return "never started".to_owned();
    }
    match Timestamp::from_second(counted.cast_signed()) {
        Ok(at) if counted > COUNTED => format!("last started at {at}"),
        Ok(_) | Err(_) => format!("started {counted} times"),
    }
}

/// Returns what speaks against the data of a directory.
pub fn doubt(inspection: &Inspection) -> Option<&'static str> {
    if inspection.is_wrong {
        Some("wrong data: a majority was confirmed to hold other data")
    } else if inspection.hard_state.halted {
        Some("diverged: it holds committed entries that its leader lacked, perhaps the only copy")
    } else if inspection.is_suspect() {
        Some("suspect: its data differed from that of a majority, and may be wrong")
    } else {
        None
    }
}

/// Describes damage that only shortens point-in-time recovery.
pub fn lost_history(inspection: &Inspection) -> Option<String> {
    inspection.lost_history.as_ref().map(|why| format!("older history cannot be used: {why}"))
}

fn heading(inspection: &Inspection) -> String {
    let mut text = String::new();
    if let Ok(superblock) = &inspection.superblock {
        text.push_str(&format!("{}, {}\n", superblock.identity, started(superblock)));
    }
    text.extend(doubt(inspection).map(|doubt| format!("{doubt}\n")));
    text.extend(lost_history(inspection).map(|loss| loss + "\n"));
    let name = |id| {
        let superblock = inspection.superblock.as_ref().ok();
        superblock.and_then(|superblock| superblock.identity.members.get(&id)).cloned()
    };
    let state = &inspection.hard_state;
    let vote = match state.voted_for {
        Some(id) => format!("voted for {}", name(id).unwrap_or_else(|| id.to_string())),
        None => "voted for nobody".into(),
    };
    text.push_str(&format!("term {}, {vote}\n", state.term));
    match inspection.span() {
        Some([first, last]) => {
            let count = inspection.evicted.count() + inspection.entries.len();
            text.push_str(&format!("{count} entries, {first} to {last}\n"));
        }
        None => text.push_str("no entries\n"),
    }
    text
}

/// Formats an entry, such as `5@3  SET a 1` for index 5 of term 3. It may be one that `begins` a term.
fn line(entry: &Entry, begins: bool, owner: &Application) -> String {
    let what = match &entry.payload {
        Payload::NoOp if begins => "(start of the term)".into(),
        Payload::NoOp => "(the time)".into(),
        Payload::Level(level) if begins => format!("(start of the term, at level {level})"),
        Payload::Level(level) => format!("(level {level})"),
        Payload::Fence { node, .. } => {
            format!("(fences the earlier data directories of {:016x})", node.0)
        }
        Payload::Clock(_) => "(what wall clocks show)".into(),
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

fn command(item: &Item, owner: &Application) -> String {
    match item {
        Item::Command(command) | Item::Session { command, .. } if *owner != Application::Store => {
            format!("(a command of {} bytes)", command.len())
        }
        Item::Command(bytes) => plain(bytes),
        Item::Session { session, number, command } => {
            format!("RAFT.DO {session} {number} {}", request(command))
        }
        Item::OpenSession => "RAFT.SESSION OPEN".into(),
        Item::Outcome { session, number } => format!("RAFT.OUTCOME {session} {number}"),
        Item::CloseSession(session) => format!("RAFT.SESSION CLOSE {session}"),
        Item::Version(version) => format!("(version {version} of the application)"),
        Item::Origin(origin) => format!("(batch {} of {})", origin.number, origin.node),
    }
}

fn plain(bytes: &[u8]) -> String {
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
        return format!("({} bytes that are no command of the store)", bytes.len());
    };
    let database = Scope::take(&mut arguments).unwrap_or_default().database;
    let words = arguments.map(argument).collect::<Vec<_>>().join(" ");
    if database == 0 { words } else { format!("[{database}] {words}") }
}

/// Formats an argument as people would type it.
fn argument(bytes: &[u8]) -> String {
    let (shown, rest) = bytes.split_at(bytes.len().min(SHOWN));
    let simple = |byte: &u8| byte.is_ascii_graphic() && !b"\"'\\".contains(byte);
    let mut text = match std::str::from_utf8(shown) {
        Ok(word) if !word.is_empty() && shown.iter().all(simple) => word.to_owned(),
        _ => text::quoted(shown),
    };
    if !rest.is_empty() {
        text.push_str(&format!("... ({} bytes)", bytes.len()));
    }
    text
}

fn conclude(inspection: Inspection) -> anyhow::Result<()> {
    match inspection.verdict {
        Verdict::Whole => print::line(WHOLE)?,
        Verdict::Cut(cut) => print::line(format_args!(
            "intact up to {} at byte {}; {} bytes after it lie beyond the last recorded sync, \
             and the next start truncates them",
            cut.file, cut.offset, cut.bytes
        ))?,
        Verdict::Damaged(damage) => return Err(Failure::new(exit::DATA, damage.to_string()).into()),
    }
    inspection.superblock.map(|_| ()).map_err(anyhow::Error::from)
}
