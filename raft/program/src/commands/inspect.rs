//! `raft inspect`: prints a stopped node's vote and its log, entry by entry, and what is damaged
//! and where; or checks backups and archives. Must never change any of them.

mod entry_format;
mod key_changes;

use std::path::{Path, PathBuf};

use backup::formats::content::{CheckedBackup, Content, KeyLocation};
use backup::formats::timeline::Cursor;
use backup::ownership;
use backup::restore::archive_reader::Visitor;
use backup::restore::archive_verification::Inspector;
use backup::restore::data_directory::{is_data_directory, lost_history, reason_to_distrust};
use backup::restore::survey::Survey;
use backup::selection::keys::Selection;
use backup::selection::until::time;
use backup::storage::place::Place;
use console::exit::{self, Failure};
use console::{logging, print};
use jiff::Timestamp;
use messages::{Entry, Term};
use servers::group::apply::disk_machine;
use servers::lifecycle::offline_replay::{self, ReplayedNode};
use servers::storage::application::Application;
use servers::storage::{
    self, DirectoryDisk, Inspection, LogVerdict, OpenError, ReadExtent, Superblock,
};
use states::WallTime;
use store::Store;

use self::key_changes::KeyChanges;
use crate::options;

/// Amount of buffered output, in bytes, at which it is flushed. An old log has millions of lines.
const FLUSH_THRESHOLD: usize = 64 << 10;

const INTACT_MESSAGE: &str = "intact: nothing is damaged";

/// Prints the entries of a log, or the changes that they make to some keys.
struct EntryPrinter<'a> {
    options: &'a options::Inspect,
    owner: Application,
    term: Term,
    changes: Option<KeyChanges<'a>>,
    buffer: String,
}

impl<'a> EntryPrinter<'a> {
    fn add(&mut self, entry: &Entry, at: WallTime) -> Result<(), Failure> {
        let starts_term =
            std::mem::replace(&mut self.term, entry.position.term) != entry.position.term;
        let changes = self.changes.as_mut().map(|changes| changes.apply(entry)).transpose()?;
        if self.options.since.is_some_and(|since| !since.is_before((entry.position, at))) {
            return Ok(());
        }
        let has_times = self.options.times || changes.is_some();
        for line in
            changes.unwrap_or_else(|| vec![entry_format::line(entry, starts_term, &self.owner)])
        {
            let time = if has_times { time(at) + "  " } else { String::new() };
            self.buffer += &format!("{time}{line}\n");
        }
        if self.buffer.len() >= FLUSH_THRESHOLD { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<(), Failure> {
        print::text(std::mem::take(&mut self.buffer))
    }

    fn selection(&self) -> Option<Selection<'a>> {
        Selection::of(&self.options.keys, &self.options.db)
    }

    /// Returns whether the options ask for a listing of an archive's entries.
    fn lists_entries(&self) -> bool {
        self.options.times || self.selection().is_some()
    }
}

impl Visitor for EntryPrinter<'_> {
    fn take(&mut self, mut cursor: Cursor, entries: Vec<Entry>) -> Result<(), Failure> {
        for entry in if self.lists_entries() { &entries[..] } else { &[] } {
            cursor = cursor.then(entry);
            self.add(entry, cursor.wall())?;
        }
        self.flush()
    }
}

impl Inspector for EntryPrinter<'_> {
    fn keys(&self) -> KeyLocation {
        if self.selection().is_none() { KeyLocation::InFile } else { KeyLocation::InStore }
    }

    fn begin(&mut self, full: Content) {
        let survivor = ReplayedNode { meta: full.meta, state: full.replicated };
        self.changes = self.selection().map(|it| KeyChanges::after(survivor, it));
    }

    fn say(&mut self, line: String) -> Result<(), Failure> {
        print::line(line)
    }
}

/// Runs the subcommand.
pub fn inspect(options: options::Inspect) -> anyhow::Result<()> {
    let owner = Application::Store;
    let mut printer = EntryPrinter {
        options: &options,
        owner,
        term: Term(0),
        changes: None,
        buffer: String::new(),
    };
    let selection = printer.selection();
    if let Some(survey) = Survey::find(&options.folder)? {
        verify_place(&survey, &mut printer)?;
        return Ok(print::line(INTACT_MESSAGE)?);
    }
    if let Some(meant) = wrong_path_hint(&options.folder) {
        return Err(Failure::new(exit::DATA, meant).into());
    }
    let is_remote = Place::from_remote_backup_path(&options.folder).is_some();
    if is_remote || options.folder.is_file() || migration::files::is_piped(&options.folder) {
        if selection.is_some() {
            let text = "--keys and --db need a log, which only an archive or a data directory has";
            return Err(Failure::new(exit::USAGE, text).into());
        }
        let (content, name) = CheckedBackup::open(&options.folder, KeyLocation::InFile)?;
        let (cluster, described) = (content.cluster().0, content.describe());
        print::line(format_args!("{name}: backup of cluster {cluster:016x}, {described}"))?;
        if let CheckedBackup::Store(content) = &content
            && let Some(partial) = &content.partial
        {
            print::line(format_args!("it is {partial}"))?;
        }
        return Ok(print::line(INTACT_MESSAGE)?);
    }
    let disk = DirectoryDisk::open_read_only(&options.folder)?;
    if let Some(error) = disk.why_unlockable() {
        logging::say(&format!(
            "raft: cannot tell whether a node is using {}, because it cannot be locked ({error}); \
             if one is, the output may show incomplete writes",
            options.folder.display()
        ));
    }
    let mut inspection = storage::inspect_from(&disk, ReadExtent::Oldest)?;
    if let Err(error @ OpenError::Empty { .. }) = &inspection.superblock
        && inspection.segments.is_empty()
    {
        return Err(error.clone().into());
    }
    printer.owner = ownership::of(&disk, &inspection);
    if printer.owner != Application::Store {
        if selection.is_some() {
            let advice = "--keys and --db work only on data of the key-value store";
            return Err(ownership::refusal(options.folder.display(), &printer.owner, advice).into());
        }
        print::line(format_args!("the data of {}", printer.owner))?;
    }
    print::text(heading(&inspection))?;
    if let Some(selection) = selection {
        inspection.drop_detached_entries();
        let first =
            inspection.snapshot.as_ref().map(|meta| meta.position.index).unwrap_or_default();
        let cluster = storage::cluster_of(&disk).unwrap_or_default();
        let survivor = offline_replay::read(&disk, cluster, Store::new(), Some(first))?;
        printer.changes = Some(KeyChanges::after(survivor, selection));
    }
    inspection.visit(&disk, |entry, at| anyhow::Ok(printer.add(entry, at)?))?;
    printer.flush()?;
    for segment in &inspection.segments {
        let (file, used, length) = (&segment.file, segment.used, segment.length);
        print::line(format_args!("file {file}: {used} of {length} bytes used"))?;
    }
    if let Some((name, is_there)) = disk_machine::directory_of(&disk) {
        if !is_there && !matches!(inspection.verdict, LogVerdict::Damaged(_)) {
            let missing =
                format!("the database in {} is missing", options.folder.join(name).display());
            return Err(Failure::new(exit::DATA, missing).into());
        }
        print::line(format_args!(
            "database {name}: not checked, as only its application can read it"
        ))?;
    }
    report_verdict(inspection)
}

/// Lists the log of an archive, or else verifies all files in a backup location and prints its
/// newest state.
fn verify_place(survey: &Survey, printer: &mut EntryPrinter) -> Result<(), Failure> {
    let (since, lists) = (printer.options.since, printer.lists_entries());
    if lists || since.is_some() {
        return survey.archive("listing the log")?.verify(since, printer, !lists);
    }
    let (mut contents, warnings) = survey.choose()?;
    let verified = contents.verify(printer, !survey.names_archive());
    let newest = contents.newest().map(|newest| format!("newest state: {newest}"));
    newest.into_iter().chain(warnings).try_for_each(print::line)?;
    verified
}

/// Returns an error message if `path` is a node's configuration file or the directory of a whole
/// cluster, rather than a data directory. The message names the data directories that were probably
/// meant.
fn wrong_path_hint(path: &Path) -> Option<String> {
    let shown = path.display();
    if path.is_file() {
        let data = config::load(Some(path), &[]).ok()?.config.data;
        let data = data.display();
        return Some(format!(
            "{shown} is a configuration file; its data directory is {data}: raft inspect {data}"
        ));
    }
    if is_data_directory(path) {
        return None;
    }
    let inner = path.read_dir().ok()?.flatten().map(|entry| entry.path());
    let mut nodes: Vec<PathBuf> = inner.filter(|path| is_data_directory(path)).collect();
    nodes.sort();
    let nodes: Vec<String> = nodes.iter().map(|path| path.display().to_string()).collect();
    let several =
        format!("{shown} is not a data directory, but contains these: {}", nodes.join(", "));
    (!nodes.is_empty()).then_some(several)
}

/// A larger number of starts than any node has had. Above this, the high half of an incarnation is
/// a timestamp rather than a counter.
const MAX_START_COUNT: u64 = 1_000_000_000;

/// Describes when the node last started, or how often it has started if an older version recorded
/// only that.
fn describe_last_start(superblock: &Superblock) -> String {
    let counted = superblock.incarnation.0 >> 32;
    if superblock.incarnation == superblock.began {
        return "never started".to_owned();
    }
    match Timestamp::from_second(counted.cast_signed()) {
        Ok(at) if counted > MAX_START_COUNT => format!("last started at {at}"),
        Ok(_) | Err(_) => format!("started {counted} times"),
    }
}

fn heading(inspection: &Inspection) -> String {
    let mut text = String::new();
    if let Ok(superblock) = &inspection.superblock {
        text.push_str(&format!("{}, {}\n", superblock.identity, describe_last_start(superblock)));
    }
    text.extend(reason_to_distrust(inspection).map(|doubt| format!("{doubt}\n")));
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

fn report_verdict(inspection: Inspection) -> anyhow::Result<()> {
    match inspection.verdict {
        LogVerdict::Whole => print::line(INTACT_MESSAGE)?,
        LogVerdict::Cut(cut) => print::line(format_args!(
            "intact up to {} at byte {}; the following {} bytes were written after the last \
             recorded sync, and will be truncated at the next startup",
            cut.file, cut.offset, cut.bytes
        ))?,
        LogVerdict::Damaged(damage) => {
            return Err(Failure::new(exit::DATA, damage.to_string()).into());
        }
    }
    inspection.superblock.map(|_| ()).map_err(anyhow::Error::from)
}
