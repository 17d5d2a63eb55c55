//! Chooses the most complete log among the data directories of stopped nodes, and replays it. Must
//! never change the directories that it reads.

mod witness;

use std::path::Path;

use admin::protocol::archives::ArchiveStatus;
use console::exit::{self, Failure};
use console::progress::Progress;
use messages::{ClusterId, LogPosition, NodeKind};
use servers::lifecycle::offline_replay::{self, ReplayedNode};
use servers::storage::application::Application;
use servers::storage::{self, Damage, DirectoryDisk, LogVerdict, OpenError, ReadExtent};
use states::WallTime;
use store::Store;

pub use self::witness::attach_witnesses;
use self::witness::{BaseNode, TermBoundaries};
use super::data_directory;
use super::state::State;
use crate::formats::content::Content;
use crate::formats::partial_imports::PartialImports;
use crate::formats::timeline::{Cursor, TimeCrossings};
use crate::output::with_unchanged_note;
use crate::ownership;
use crate::selection::until::{Until, time};

/// The inspected data directory of a surviving node of the old cluster.
pub struct SurvivingNode<'a> {
    /// The path of the directory.
    pub directory: &'a Path,
    /// The cluster that the directory belongs to.
    pub cluster: ClusterId,
    name: String,
    owner: Application,
    /// The directory's last intact entry.
    pub last: LogPosition,
    /// The earliest and the latest entry up to which it can be recovered, with their times.
    reach: Option<[(LogPosition, WallTime); 2]>,
    /// The entry that `--until` names, if the directory has it.
    until: Option<LogPosition>,
    /// The error if `--until` is ambiguous in this log.
    ambiguity: Option<Failure>,
    /// The last entry before each import.
    imports: Vec<LogPosition>,
    /// Damage of its log or superblock. The fields above describe what is still readable.
    damage: Option<Damage>,
    is_wrong: bool,
    is_suspect: bool,
    is_disputed: bool,
    doubt: Option<&'static str>,
    lost_history: Option<String>,
    terms: TermBoundaries,
    kind: NodeKind,
    /// For a witness, the data node whose state its log continues.
    base: Option<BaseNode<'a>>,
}

/// Callback that prints a progress message.
pub type ReportFn<'a> = &'a mut dyn FnMut(String) -> Result<(), Failure>;

/// Reads one stopped node's directory for `raft restore` and `raft import`, with all checks.
pub fn read(directory: &Path, until: Option<Until>) -> Result<State, Failure> {
    let survivors = inspect_all([directory], until)?;
    let mut notes = Vec::from_iter(survivors[0].doubt.map(str::to_owned));
    let mut note = |line| {
        notes.push(line);
        Ok(())
    };
    let survivors = attach_witnesses(survivors, &mut note)?;
    let mut content = choose(&survivors, until, &mut note)?.complete_content()?;
    content.archive = survivors[0].archive();
    let mut state = State::new(content, directory.display().to_string(), notes);
    if let Some(Until::Time(moment)) = until {
        state.moment = moment;
    }
    Ok(state)
}

/// Inspects directories that must all belong to one cluster of the store. Returns them with the
/// most recent log first.
pub fn inspect_all<'a>(
    directories: impl IntoIterator<Item = &'a Path>,
    until: Option<Until>,
) -> Result<Vec<SurvivingNode<'a>>, Failure> {
    let inspected = directories
        .into_iter()
        .map(|path| inspect_directory(path, until).map_err(to_recovery_error));
    let mut survivors: Vec<SurvivingNode> = inspected.collect::<Result<_, _>>()?;
    if let Some(foreign) = survivors.iter().find(|node| node.owner != Application::Store) {
        let advice = "Call Builder::recover in that application";
        return Err(ownership::refusal(foreign.directory.display(), &foreign.owner, advice));
    }
    // Compare logs as voters do: the later term first, then the longer log (paper, section 5.4.1).
    survivors.sort_by_key(|node| {
        (std::cmp::Reverse(node.last), node.is_in_doubt(), node.damage.is_some())
    });
    if let Some(other) = survivors.iter().find(|node| node.cluster != survivors[0].cluster) {
        let (one, two) = (survivors[0].directory.display(), other.directory.display());
        let text = format!("{one} and {two} belong to different clusters; nothing was changed");
        return Err(Failure::new(exit::DATA, text));
    }
    Ok(survivors)
}

impl SurvivingNode<'_> {
    fn is_in_doubt(&self) -> bool {
        self.is_suspect || self.is_disputed
    }

    /// Returns the last entry that a recovery from it keeps.
    pub(super) fn kept(&self) -> LogPosition {
        self.until.unwrap_or(self.last)
    }

    /// Returns whether its log or superblock is damaged.
    pub fn is_damaged(&self) -> bool {
        self.damage.is_some()
    }

    /// Returns the place to which its cluster was archived, if it was.
    pub fn archive(&self) -> Option<String> {
        ArchiveStatus::stored_in(self.directory).map(|report| report.place)
    }

    fn replay(&self) -> Result<ReplayedNode<Store>, Failure> {
        let (until, mut progress) = (self.until.map(|until| until.index), Progress::default());
        progress.begin("replaying the log");
        let read = |directory, until| {
            offline_replay::read(
                &DirectoryDisk::open_read_only(directory)?,
                self.cluster,
                Store::new(),
                until,
            )
        };
        let Some(BaseNode { directory, common }) = self.base else {
            return Ok(read(self.directory, until)?);
        };
        let until = until.unwrap_or(self.last.index);
        Ok(witness::advance(read(directory, Some(common.min(until)))?, self.directory, until)?)
    }

    /// Replays the log, even if it ends within an import.
    pub fn unchecked_content(&self) -> Result<Content, Failure> {
        self.replay().map(|it| Content::unchecked(self.cluster, it.meta, it.state))
    }

    /// Replays the log, and fails if it ends within an import.
    pub fn complete_content(&self) -> Result<Content, Failure> {
        let (ReplayedNode { meta, state }, name) =
            (self.replay()?, self.directory.display().to_string());
        let before = self.imports.iter().copied().rfind(|before| *before < meta.position);
        Content::complete(self.cluster, meta, state, &name, before).map_err(with_unchanged_note)
    }
}

fn inspect_directory(
    directory: &Path,
    until: Option<Until>,
) -> Result<SurvivingNode<'_>, OpenError> {
    let disk = DirectoryDisk::open_read_only(directory)?;
    let mut progress = Progress::default();
    progress.begin(&format!("checking {}", directory.display()));
    let mut found = storage::inspect_from(&disk, ReadExtent::Oldest)?;
    let owner = ownership::of(&disk, &found);
    found.drop_detached_entries();
    let mut last = found.snapshot.as_ref().map(Cursor::after);
    let (mut first, mut named) = (last, last.map(Cursor::position));
    let mut crossings =
        if let Some(Until::Time(at)) = until { Some(TimeCrossings::of(at)) } else { None };
    let (mut imports, mut imported) = (PartialImports::default(), Vec::new());
    let mut terms = TermBoundaries::default();
    terms.add(named.unwrap_or(LogPosition::ZERO));
    let is_named = |it: &LogPosition| until.is_some_and(|until| until.is_met_by(*it));
    found.visit::<OpenError>(&disk, |entry, at| {
        let before = last.unwrap_or(Cursor::START);
        let next = before.then(entry);
        crossings
            .iter_mut()
            .filter(|_| last.is_some())
            .for_each(|crossings| crossings.record_step(before, next));
        imported.extend(imports.note(before.position(), entry));
        (first, last) = (first.or(Some(next)), Some(next));
        terms.add(entry.position);
        named = Some(entry.position).filter(is_named).or(named);
        progress.show(|| format!("reading {}: {}", directory.display(), time(at)));
        Ok(())
    })?;
    imported.extend(imports.open_after);
    let (until, ambiguity) = match crossings.zip(last) {
        Some((mut crossings, last)) => {
            crossings.record_idle(last, WallTime(u64::MAX));
            let is_passed = !crossings.is_empty();
            crossings.record_lost(
                WallTime(0),
                first.unwrap_or(last).wall(),
                &Failure::quiet(exit::DATA),
            );
            (crossings.resolve().ok(), crossings.resolve().err().filter(|_| is_passed))
        }
        None => (named.filter(is_named), None),
    };
    let reach =
        first.zip(last).map(|(first, last)| [first, last].map(|it| (it.position(), it.wall())));
    let last = reach.map_or(LogPosition::ZERO, |[_, (last, _)]| last);
    let (is_wrong, is_suspect, doubt) =
        (found.is_wrong, found.is_suspect(), data_directory::reason_to_distrust(&found));
    let lost_history = data_directory::lost_history(&found);
    let name = found.superblock.as_ref().map_or("?", |it| it.identity.name()).to_owned();
    let kind = found.superblock.as_ref().map_or(NodeKind::Data, |it| it.kind);
    // Without the superblock, nothing shows whether the log has lost its end.
    let (cluster, lost_superblock) = match (found.superblock, storage::cluster_of(&disk)) {
        (Err(OpenError::Damaged(damage)), Some(cluster)) => (cluster, Some(damage)),
        (Err(OpenError::Empty { file }), Some(cluster)) => {
            (cluster, Some(Damage { file, offset: 0, what: "the file is missing" }))
        }
        (superblock, _) => (superblock?.identity.cluster, None),
    };
    let damage = match found.verdict {
        LogVerdict::Damaged(damage) => Some(damage),
        LogVerdict::Whole | LogVerdict::Cut(_) => lost_superblock,
    };
    Ok(SurvivingNode {
        directory,
        cluster,
        name,
        owner,
        last,
        reach,
        until,
        ambiguity,
        imports: imported,
        damage,
        is_wrong,
        is_suspect,
        is_disputed: found.is_disputed,
        doubt,
        lost_history,
        terms,
        kind,
        base: None,
    })
}

/// Converts an error, replacing the advice for a missing directory, which is meant for a starting
/// node.
fn to_recovery_error(error: OpenError) -> Failure {
    let OpenError::Empty { file } = error else { return error.into() };
    let text = format!(
        "{file} does not exist: --from expects the data directories of surviving nodes; nothing \
         was changed"
    );
    Failure::new(exit::DATA, text)
}

/// Returns lines that say how far a directory can be recovered, and what is wrong with it.
pub fn describe(node: &SurvivingNode) -> String {
    let (directory, name) = (node.directory.display(), &node.name);
    if !node.kind.holds_data() {
        return format!("{directory}: node {name}, a witness, with entries up to {}\n", node.last);
    }
    let reach = node.reach.map_or_else(String::new, |[(first, begun), (_, ended)]| {
        let (begun, ended) = (time(begun), time(ended));
        format!("    it can be recovered to any point from {first}, at {begun}, to {ended}\n")
    });
    let damage =
        node.damage.as_ref().map(|damage| format!("    later entries may be missing: {damage}\n"));
    let doubt = node.doubt.map(|doubt| format!("    {doubt}\n"));
    let loss = node.lost_history.as_ref().map(|loss| format!("    {loss}\n"));
    let notes: String = damage.into_iter().chain(doubt).chain(loss).collect();
    format!("{directory}: node {name}, all entries up to {}\n{reach}{notes}", node.last)
}

/// Returns the directories that are not marked as wrong; at least one.
fn without_wrong<'a>(
    survivors: &'a [SurvivingNode<'a>],
    say: ReportFn,
) -> Result<Vec<&'a SurvivingNode<'a>>, Failure> {
    let (wrong, others): (Vec<_>, Vec<_>) = survivors.iter().partition(|node| node.is_wrong);
    let Some(best) = others.first() else {
        let text = format!(
            "every directory holds wrong data; nothing was changed. Use another node's directory, \
             or restore a backup. To accept the wrong data, delete {}",
            survivors[0].directory.join(storage::WRONG_DATA).display()
        );
        return Err(Failure::new(exit::DATA, text));
    };
    for node in wrong {
        let loss = if node.last > best.last { ", although its log is more recent" } else { "" };
        say(format!("{} is skipped because it holds wrong data{loss}", node.directory.display()))?;
    }
    Ok(others)
}

/// Fails if the directory is damaged: giving up acknowledged writes is the operator's decision.
fn require_intact(node: &SurvivingNode) -> Result<(), Failure> {
    let Some(damage) = &node.damage else { return Ok(()) };
    let advice = match node.reach {
        Some(_) => format!("To discard any later entries, add --until {}", node.last),
        None => "There is no intact entry before the damage: restore a backup".to_owned(),
    };
    Err(Failure::new(exit::DATA, format!("{damage}. Nothing was changed. {advice}")))
}

/// Chooses the directory to recover from, and reports what is lost. The first node must have the
/// most recent log.
pub fn choose<'a>(
    survivors: &'a [SurvivingNode<'a>],
    until: Option<Until>,
    say: ReportFn,
) -> Result<&'a SurvivingNode<'a>, Failure> {
    let usable = without_wrong(survivors, say)?;
    let mut disputed = usable.iter().filter(|node| node.is_disputed && node.kind.holds_data());
    if let (Some(one), Some(other)) = (disputed.next(), disputed.next()) {
        let (one, other) = (one.directory.display(), other.directory.display());
        let text = format!(
            "the data in {one} and {other} is disputed, and nothing shows which is correct; nothing \
             was changed. Recover each with --save, compare the results, and use the correct one"
        );
        return Err(Failure::new(exit::DATA, text));
    }
    let chosen = most_complete(&usable, until, say)?;
    if !chosen.is_in_doubt() {
        return Ok(chosen);
    }
    let (name, doubt) =
        (chosen.directory.display(), if chosen.is_suspect { "suspect" } else { "disputed" });
    if let Some(other) = usable.iter().find(|node| node.kind.holds_data() && !node.is_in_doubt()) {
        let text = format!(
            "{name} has the most recent entries, but its data is {doubt}, unlike that of {}; nothing \
             was changed. Recover each with --save, compare the results, and pass only the correct one",
            other.directory.display()
        );
        return Err(Failure::new(exit::DATA, text));
    }
    say(format!("warning: {name} is {doubt}, so the new cluster may hold wrong data"))?;
    Ok(chosen)
}

fn most_complete<'a>(
    survivors: &[&'a SurvivingNode<'a>],
    until: Option<Until>,
    say: ReportFn,
) -> Result<&'a SurvivingNode<'a>, Failure> {
    let (directory, last) = (survivors[0].directory.display(), survivors[0].last);
    if let Some(ambiguity) = survivors.iter().find_map(|node| node.ambiguity.clone()) {
        return Err(with_unchanged_note(ambiguity));
    }
    let Some(until) = until else {
        require_intact(survivors[0])?;
        say(format!(
            "{directory} has the most recent log. Entries after {last} are lost if only the missing \
             nodes had them; its own last writes may never have been acknowledged"
        ))?;
        return Ok(survivors[0]);
    };
    // A log that ends before the `--until` time may be incomplete. Accept it only if it is undamaged
    // and the most recent log.
    let is_complete = |node: &SurvivingNode, kept| {
        kept < node.last
            || (node.last == last && node.damage.is_none())
            || matches!(until, Until::Position(..))
    };
    let usable = survivors
        .iter()
        .find_map(|node| Some((node, node.until.filter(|kept| is_complete(node, *kept))?)));
    let Some((chosen, kept)) = usable else {
        let text = format!(
            "no directory has the entry specified by --until {until}; nothing was changed. For an \
             earlier point in time, restore a backup"
        );
        return Err(Failure::new(exit::DATA, text));
    };
    let (directory, gone) = (chosen.directory.display(), last.index.0.saturating_sub(kept.index.0));
    say(format!("{directory} is kept up to {kept}. Number of later entries discarded: {gone}"))?;
    if let Until::Time(asked) = until {
        say(format!("that is its last entry up to {until}; on other hosts, pass --until {kept}"))?;
        // The log cannot distinguish an idle cluster from one that continued without this node.
        if let Some([_, (_, ended)]) =
            chosen.reach.filter(|[_, (_, at)]| kept == chosen.last && *at < asked)
        {
            say(format!(
                "warning: its log ends at {}, before the requested time. If the cluster accepted \
                 writes in between, they are missing",
                time(ended)
            ))?;
        }
    }
    Ok(chosen)
}
