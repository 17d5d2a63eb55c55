//! The files of a [forced takeover](succession): its takeover state, and the
//! quarantined files from which a successor begins or to which a node returns.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use admin::protocol::takeover::Recorded;
use console::exit::{self, Failure};
use messages::{ClusterId, LogPosition};
use servers::storage::{self, DirectoryDisk, Superblock};
use succession::{Stage, Succession, TakeoverState};

const FILE: &str = "takeover";

/// Returns the takeover state of a data directory, and whether it was completed and should be
/// stored.
///
/// # Errors
/// If the file is damaged, or the disk fails.
pub fn read_marks(data: &Path) -> Result<(TakeoverState, bool), Failure> {
    let path = data.join(FILE);
    if !path.exists() {
        return Ok((TakeoverState::default(), false));
    }
    let failed = |code, why| Failure::new(code, format!("cannot read {}: {why}", path.display()));
    let json = fs::read(&path).map_err(|error| failed(exit::STORAGE, error.to_string()))?;
    let recorded: Recorded = serde_json::from_slice(&json)
        .map_err(|_| failed(exit::DATA, "it is damaged; see docs/sites.md".to_owned()))?;
    let (is_incomplete, mut takeover_state) =
        (recorded.lacks_stage(), TakeoverState::from(recorded));
    if let Some(succession) = takeover_state.succession.as_mut().filter(|_| is_incomplete) {
        complete(succession, data);
    }
    Ok((takeover_state, is_incomplete))
}

/// Finds out from the files what version 0.4.0 has not recorded of a move.
fn complete(succession: &mut Succession, data: &Path) {
    let present = find(data, succession.to);
    if succession.stage == Stage::Settled && present.is_none() {
        succession.stage = Stage::Joining;
    }
    // After healing, the node may have stored entries that its present directory lacks.
    if present.is_some() && quarantines(data).any(|it| incarnation(&it, succession.to).is_some()) {
        return;
    }
    let last = |path: PathBuf| {
        let found = storage::inspect(&DirectoryDisk::open_read_only(&path).ok()?).ok()?;
        Some(found.last())
    };
    succession.left_at = find(data, succession.from).and_then::<LogPosition, _>(last);
}

/// Replaces the takeover state of a data directory, durably and at once.
///
/// # Errors
/// If the disk fails.
pub fn write_marks(data: &Path, takeover_state: TakeoverState) -> Result<(), Failure> {
    let path = data.join(FILE);
    let write = || -> io::Result<()> {
        if takeover_state != TakeoverState::default() {
            return replace_file(data, FILE, &serde_json::to_vec(&Recorded::from(takeover_state))?);
        }
        if path.exists() {
            fs::remove_file(&path)?;
        }
        storage::sync_directory(data)
    };
    let failed = |error| format!("cannot write {}: {error}", path.display());
    write().map_err(|error| Failure::new(exit::STORAGE, failed(error)))
}

/// Replaces a private file in a data directory, durably and at once.
pub(crate) fn replace_file(data: &Path, name: &str, content: &[u8]) -> io::Result<()> {
    // Opening a directory removes files with this ending.
    let unfinished = data.join(format!("{name}.unfinished"));
    let mut file = storage::private_file().create(true).truncate(true).open(&unfinished)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&unfinished, data.join(name))?;
    storage::sync_directory(data)
}

/// Returns the subdirectory into which a directory's files were last moved.
pub fn newest_quarantine(data: &Path) -> Option<PathBuf> {
    quarantines(data).max_by_key(|path| path.metadata().and_then(|it| it.modified()).ok())
}

fn quarantines(data: &Path) -> impl Iterator<Item = PathBuf> {
    let number = |name: &str| name.strip_prefix("aside-")?.parse::<u32>().ok();
    let files = data.read_dir().into_iter().flatten().flatten();
    files.filter(move |it| it.file_name().to_str().and_then(number).is_some()).map(|it| it.path())
}

/// Returns the last incarnation that has run on a directory, if that belongs to this cluster.
fn incarnation(path: &Path, cluster: ClusterId) -> Option<messages::Boot> {
    let superblock = Superblock::read(&DirectoryDisk::open_read_only(path).ok()?).ok()?;
    (superblock.identity.cluster == cluster).then_some(superblock.incarnation)
}

/// Returns the directory that has a node's newest files of a cluster: its own, or a quarantine.
fn find(data: &Path, cluster: ClusterId) -> Option<PathBuf> {
    // Numbers are used again after a person has deleted a quarantine, but incarnations rise.
    let all = quarantines(data).chain([data.to_owned()]);
    let found = all.filter_map(|path| Some((path == data, incarnation(&path, cluster)?, path)));
    found.max().map(|(.., path)| path)
}

/// Returns the directory from which a founder reads its state.
pub(crate) fn source(data: &Path, cluster: ClusterId) -> Result<PathBuf, Failure> {
    find(data, cluster).ok_or_else(|| {
        let text = format!("{} has no files of cluster {:016x}", data.display(), cluster.0);
        Failure::new(exit::DATA, text)
    })
}

/// Quarantines a stopped node's files, unless it has none. Returns where they are.
pub(crate) fn quarantine_any(data: &Path) -> Result<Option<PathBuf>, Failure> {
    let mut files = data.read_dir().into_iter().flatten().flatten();
    let has_any = storage::is_half_quarantined(data)
        || files.any(|file| storage::is_ours(&file.file_name().to_string_lossy()));
    Ok(has_any.then(|| storage::quarantine(data)).transpose()?)
}

/// Quarantines a stopped node's files, and brings back those of this cluster. If a person has
/// deleted these, the directory stays empty. It may be repeated after a crash.
pub(crate) fn return_to(data: &Path, cluster: ClusterId) -> Result<(), Failure> {
    if storage::finish_unquarantine(data)? {
        return Ok(());
    }
    match find(data, cluster) {
        Some(path) if path == data => {}
        Some(path) => storage::unquarantine(data, &path)?,
        None => drop(storage::quarantine(data)?),
    }
    Ok(())
}

/// Says how to go on if a node cannot read the state with which it is to enter a successor.
pub(crate) fn with_advice(failure: &Failure, data: &Path) -> Failure {
    let advice = format!(
        "Repeat the command and exclude this node with --without; or, to abandon the takeover on \
         this node, delete {}",
        data.join(FILE).display()
    );
    Failure::new(failure.code(), format!("cannot take over: {failure}. {advice}"))
}
