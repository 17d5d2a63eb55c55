//! `raft restore`: lets a new cluster begin with a backup, an archive or the files of a Redis, in a
//! node's own directory or in new ones. Must never write anything before all was read, and never
//! make a node that could join the cluster it was made of.

mod once;
pub mod pending;
mod staging;

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::lchown;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use admin::backup_file::Target;
use admin::protocol::archives::{self, ArchiveStatus};
use config::create::{Protection, create_protected};
use config::{Address, Transport};
use console::exit::{self, Failure};
use console::progress::Progress;
use console::{logging, print};
use messages::{ClusterId, Level, LogIndex, LogPosition, LogTime, SnapshotMeta, Term};
use migration::files::{Drops, Files, Users};
use servers::group::apply::sessions::Sessions;
use servers::lifecycle::creation::{self, Origin};
use servers::storage::backup;

use super::backup::content::{self, Content, Keys, unchanged};
use super::backup::source::{self, Source, State};
use super::{init, listen, protection};
use crate::options::{self, Patterns, Until};

/// Runs the subcommand.
pub fn restore(options: options::Restore) -> anyhow::Result<()> {
    Until::announce(options.until, options.save.as_ref().is_some_and(|path| path == "-"))?;
    let keys = if options.keys.is_empty() { Keys::InFile } else { Keys::InStore };
    let open = |file: &Path| source::open(file, options.until, keys);
    let Some(file) = options.file.as_deref().filter(|_| options.members.is_empty()) else {
        let given = [options.file.clone(), options.folder.clone()];
        let ([file, directory], members) =
            init::paths_and_members("restore", given, options.members.clone())?;
        let protection = protection::of_new_cluster(&options.protection, None)?;
        let (content, done) = read(open(&file)?, &options)?;
        let transport = options.transport.unwrap_or_default();
        return begin(content, &done, &directory, &members, transport, &protection);
    };
    if options.protection.secure || options.protection.like.is_some() {
        let text = "--secure and --like need DIR and --members; see raft restore --help";
        return Err(Failure::new(exit::USAGE, text).into());
    }
    if let Some(path) = &options.save {
        return save(path, || read(open(file)?, &options));
    }
    let settings = staging::settings(&options)?;
    if options.once
        && let Some(reason) = once::reason_to_skip(&settings, options.replaces)
    {
        return Ok(print::line(reason)?);
    }
    let node = staging::RestoreTarget::stopped(settings)?;
    if !node.kind.holds_data() {
        let next = node.stage(None, options.supersede)?;
        return Ok(print::line(format_args!("prepared the witness, which needs no data\n{next}"))?);
    }
    let source = open(file)?;
    if matches!(source, Source::Redis(_)) && node.members.len() > 1 {
        let text = "each member would read a Redis file at another time, and get other data: convert \
                    it once with --save FILE and restore that, or use raft import";
        return Err(unchanged(Failure::new(exit::USAGE, text)).into());
    }
    if options.supersede && matches!(source, Source::Redis(_)) {
        let text = "--supersede needs a backup, an archive or a data directory";
        return Err(unchanged(Failure::new(exit::USAGE, text)).into());
    }
    let (mut content, done) = read(source, &options)?;
    let mut next = node.stage(Some(&mut content), options.supersede)?;
    if !options.supersede && !content.meta.roles.superseded.is_empty() {
        next += "\nthe backup's cluster had replaced others. Without --supersede, the restored one \
                 does not stop those if their hosts return";
    }
    std::mem::forget(content);
    Ok(print::line(format_args!("{done}\n{next}"))?)
}

/// Returns the content, and the report about it.
fn read(source: Source, options: &options::Restore) -> anyhow::Result<(Content, String)> {
    let (users, drops) = (options.users.as_deref(), &options.drops);
    let users = users_of(&source, users, drops)?;
    let (State { content, name, notes, .. }, described) =
        select(source, users, drops, Patterns::of(&options.keys))?;
    Ok((content, [vec![format!("restored {name}: {described}")], notes].concat().join("\n")))
}

/// Reads the users that go with the files of a Redis. Fails if a backup has the options for those.
pub fn users_of(
    source: &Source,
    file: Option<&Path>,
    drops: &Drops,
) -> Result<Option<Users>, Failure> {
    match source {
        Source::Redis(files) => files.users(file, drops).map_err(unchanged),
        Source::Raft(..) if file.is_none() && drops.kinds.is_empty() => Ok(None),
        Source::Raft(state) => {
            let name = &state.name;
            let text = format!("--users and --drop are for the files of Redis; {name} is a backup");
            Err(unchanged(Failure::new(exit::USAGE, text)))
        }
    }
}

/// Returns the state with the keys that match, and its description.
pub fn select(
    source: Source,
    users: Option<Users>,
    drops: &Drops,
    keys: Option<Patterns>,
) -> anyhow::Result<(State, String)> {
    match source {
        Source::Redis(files) => of_redis(files, users, drops, keys)
            .map_err(|error| error.downcast().map_or_else(|it| it, |it| unchanged(it).into())),
        Source::Raft(mut state) => {
            if let Some(patterns) = keys {
                state.content.keep_only(patterns);
            }
            let described = state.content.describe();
            Ok((*state, described))
        }
    }
}

fn of_redis(
    files: Files,
    users: Option<Users>,
    drops: &Drops,
    keys: Option<Patterns>,
) -> anyhow::Result<(State, String)> {
    let (position, now) =
        (LogPosition { term: Term(1), index: LogIndex(1) }, now().as_micros() as u64);
    let (name, gauge, mut progress) = (files.name().to_owned(), files.gauge(), Progress::default());
    progress.begin(&format!("reading {name}"));
    let mut show = || progress.show(|| format!("reading {name}: {gauge}"));
    let (mut store, summary) =
        files.fill(drops, users.as_ref(), (position.index, now), &mut show)?;
    let all = store.len();
    store.remove_expired();
    let expired = all - store.len();
    if let Some(patterns) = keys {
        store.retain(&|key| patterns.matches(key));
    }
    let mut described = counted(store.len(), "key");
    if expired > 0 {
        described += &format!("; {expired} more had expired");
    }
    described += &match &users {
        Some(users) => format!("\n{} of {}", counted(users.requests.len(), "user"), users.name),
        None => "\nno users: Redis keeps them and its password elsewhere; see --users".to_owned(),
    };
    described.extend(users.iter().flat_map(|users| &users.notes).map(|note| format!("\n{note}")));
    let (time, level, membership) = (LogTime(now), Level::NEWEST, Default::default());
    let meta = SnapshotMeta {
        position,
        time,
        membership,
        level,
        wall: now,
        fences: Vec::new(),
        roles: Default::default(),
    };
    let content = Content::complete(ClusterId(0), meta, (store, Sessions::default()), &name, None)?;
    Ok((
        State::new(content, name, Vec::new()),
        format!("{described}\n{summary}").trim_end().to_owned(),
    ))
}

/// Returns a number with its noun.
pub fn counted(count: usize, what: &str) -> String {
    format!("{count} {what}{}", if count == 1 { "" } else { "s" })
}

/// Returns the time since the UNIX epoch.
pub fn now() -> Duration {
    UNIX_EPOCH.elapsed().unwrap_or_default()
}

/// Writes the content that `read` returns as a backup, and prints its report.
pub fn save(
    path: &Path,
    read: impl FnOnce() -> anyhow::Result<(Content, String)>,
) -> anyhow::Result<()> {
    let is_piped = path == "-";
    let target =
        if is_piped { Target::piped(content::temporary()?) } else { Target::create(path) }?;
    let (mut content, done) = read()?;
    write(&mut content, target.file(), false).map_err(|error| target.failed(&error))?;
    std::mem::forget(content);
    target.finish()?;
    match is_piped {
        true => done.lines().for_each(logging::say),
        false => print::line(format_args!("{done}\nsaved as the backup {}", path.display()))?,
    }
    Ok(())
}

/// Writes a backup, and returns its size. No other backup calls its own cluster superseded, so that
/// stands for `--supersede` in a staged one.
fn write(content: &mut Content, file: &File, supersedes: bool) -> io::Result<u64> {
    let (mut out, mut progress) = (BufWriter::new(file), Progress::default());
    progress.begin("writing the data");
    let (chunks, mut meta) = (content.chunks(), content.meta.clone());
    Arc::make_mut(&mut meta.roles).superseded.extend(supersedes.then_some(content.cluster));
    let size = backup::write(&mut out, content.cluster, &meta, chunks)?;
    out.flush().map(|()| size)
}

/// Makes a restored node warn until an archiver reports, if the old cluster had an archive. `owner` is the
/// user and group of the node's files, if they are not this process's.
fn expect_archiver(archive: Option<&str>, data: &Path, owner: Option<(u32, u32)>) {
    let Some(place) = archive else { return };
    let (user, group) = owner.unzip();
    let noted = ArchiveStatus::expect_in(data, place)
        .and_then(|()| lchown(data.join(archives::FILE), user, group));
    if let Err(error) = noted {
        let data = data.display();
        logging::say(&format!(
            "raft: warning: the node of {data} will not miss its archiver: {error}"
        ));
    }
}

/// Ends the old cluster's link and cursors, at a time in milliseconds.
fn detach(content: &mut Content, moment: u64) {
    content.replicated.0.restart_feed(moment);
    content.replicated.0.end_whole_link();
}

/// Creates a cluster that begins with this content, and reports it. `done` says what was done.
pub fn begin(
    mut content: Content,
    done: &str,
    directory: &Path,
    members: &[Address],
    transport: Transport,
    protection: &Protection,
) -> anyhow::Result<()> {
    detach(&mut content, now().as_millis() as u64);
    if content.replicated.0.link().is_partial {
        logging::say("raft: the data are half loaded, so the new cluster will not serve them");
    }
    let mut progress = Progress::default();
    progress.begin("writing the data of the nodes");
    let meta = creation::SnapshotMeta::of(&content.meta);
    let origin = Origin { meta, chunks: &mut || content.chunks() };
    let cluster = create_protected(Some(origin), directory, members, transport, protection)?;
    drop(progress);
    cluster
        .nodes
        .iter()
        .for_each(|node| expect_archiver(content.archive.as_deref(), &node.data, None));
    std::mem::forget(content); // to free millions of keys one by one would take seconds
    let report = init::report(directory, &cluster, protection, |_| !protection.is_of_a_node);
    print::text(format_args!("{done}\n{report}"))?;
    listen::warn_of_outgoing_ports(&cluster.nodes);
    Ok(())
}
