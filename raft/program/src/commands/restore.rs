//! `raft restore`: creates a cluster that begins with a backup, or with the files of a Redis. Must
//! never write anything before all was read, and never make a node that could join the cluster it
//! was made of.

use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use config::create::{Protection, create_protected};
use config::{Address, Transport};
use console::exit::{self, Failure};
use console::progress::Progress;
use console::{logging, print};
use messages::{ClusterId, Level, LogIndex, LogPosition, LogTime, SnapshotMeta, Term};
use moving::files::Files;
use servers::group::sessions::Sessions;
use servers::node::creation::{self, Origin};

use super::backup::content::{Content, Keys, unchanged};
use super::backup::source::{self, Source};
use super::{init, listen, protection};
use crate::options;

/// Runs the subcommand.
pub fn restore(options: options::Restore) -> anyhow::Result<()> {
    let transport = options.transport.unwrap_or_default();
    let given = [options.file.clone(), options.folder.clone()];
    let ([file, folder], members) =
        init::paths_and_members("restore", given, options.members.clone())?;
    let protection = protection::of_new_cluster(&options.protection, None)?;
    let keys = if options.keys.is_some() { Keys::InStore } else { Keys::InFile };
    let (name, (content, described)) = match source::open(&file, options.until, keys)? {
        Source::Redis(files) => (
            files.name().to_owned(),
            of_redis(files, &options).map_err(|error| {
                error.downcast().map_or_else(|it| it, |it| unchanged(it).into())
            })?,
        ),
        Source::Raft(content, name) => (name.clone(), of_backup(*content, &name, &options)?),
    };
    let done = format!("restored {name}: {described}");
    begin(content, &done, &folder, &members, transport, &protection)
}

/// Returns the content, and its description.
fn of_backup(
    mut content: Content,
    name: &str,
    options: &options::Restore,
) -> anyhow::Result<(Content, String)> {
    if options.users.is_some() || !options.drops.kinds.is_empty() {
        let text = format!("--users and --drop are for the files of Redis; {name} is a backup");
        return Err(unchanged(Failure::new(exit::USAGE, text)).into());
    }
    if let Some(pattern) = &options.keys {
        content.keep_only(pattern.as_bytes());
    }
    let described = content.describe();
    Ok((content, described))
}

/// Returns the content, and its description.
fn of_redis(files: Files, options: &options::Restore) -> anyhow::Result<(Content, String)> {
    let users = files.users(options.users.as_deref(), &options.drops)?;
    let (position, now) =
        (LogPosition { term: Term(1), index: LogIndex(1) }, now().as_micros() as u64);
    let (name, gauge, mut progress) = (files.name().to_owned(), files.gauge(), Progress::default());
    progress.begin(&format!("reading {name}"));
    let mut show = || progress.show(|| format!("reading {name}: {gauge}"));
    let (mut store, summary) =
        files.fill(&options.drops, users.as_ref(), (position.index, now), &mut show)?;
    let all = store.len();
    store.remove_expired();
    let expired = all - store.len();
    if let Some(pattern) = &options.keys {
        store.keep_only(pattern.as_bytes());
    }
    let counted =
        |count: usize, what: &str| format!("{count} {what}{}", if count == 1 { "" } else { "s" });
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
    let meta = SnapshotMeta { position, time, membership, level, wall: now, fences: Vec::new() };
    let content = Content::new(ClusterId(0), meta, (store, Sessions::default()));
    Ok((content, format!("{described}\n{summary}").trim_end().to_owned()))
}

fn now() -> Duration {
    UNIX_EPOCH.elapsed().unwrap_or_default()
}

/// Creates a cluster that begins with this content, and reports it. `done` says what was done.
pub fn begin(
    mut content: Content,
    done: &str,
    folder: &Path,
    members: &[Address],
    transport: Transport,
    protection: &Protection,
) -> anyhow::Result<()> {
    content.replicated.0.restart_feed(now().as_millis() as u64);
    content.replicated.0.end_whole_link();
    if content.replicated.0.link().is_partial {
        logging::say("raft: the data are half loaded, so the new cluster will not serve them");
    }
    let mut progress = Progress::default();
    progress.begin("writing the data of the nodes");
    let meta = creation::SnapshotMeta::of(&content.meta);
    let origin = Origin { meta, chunks: &mut || content.chunks() };
    let cluster = create_protected(Some(origin), folder, members, transport, protection)?;
    drop(progress);
    std::mem::forget(content); // to free millions of keys one by one would take seconds
    let report = init::report(folder, &cluster, protection, |_| !protection.is_of_a_node);
    print::text(format_args!("{done}\n{report}"))?;
    listen::warn_of_outgoing_ports(&cluster.nodes);
    Ok(())
}
