//! Loads a backup, an archive or Redis files into a running cluster: either all data through the
//! cluster's link, or selected keys while clients keep running. Must never end the link before
//! everything was read, and must always say in which state a failure leaves the cluster.

mod key_count;
mod merging;

use std::path::Path;

use client::cluster::Cluster;
use client::{Reply, login};
use console::exit::{self, Failure};
use console::progress::Progress;
use console::text;
use messages::Level;
use migration::dry_run_store::DryRunStore;
use migration::files::{self, AllowedDrops, Files, RequestSink, Summary, Users};
use migration::link::{Error, Link, Status};
use store::arguments::Arguments;
use store::dump;

use super::source::{self, DataSource};
use crate::formats::content::KeyLocation;
use crate::output::{with_sentence, with_unchanged_note};
use crate::ownership;
use crate::selection::keys::Selection;
use crate::selection::until::Until;

/// Number of requests between updates of the progress display.
const PROGRESS_UPDATE_REQUESTS: usize = 64;

/// What is imported, and how.
pub struct Settings<'a> {
    /// The backup, the archive, the data directory or the files of Redis.
    pub file: &'a Path,
    /// The point up to which a log is replayed.
    pub until: Option<Until>,
    /// The ACL file with the users of Redis.
    pub users: Option<&'a Path>,
    /// The unsupported kinds of data that may be left out.
    pub drops: &'a AllowedDrops,
    /// For [`load_all`]: removes the data that the cluster holds, instead of failing.
    pub replace: bool,
    /// For [`merge_keys`]: replaces keys that exist.
    pub overwrite: bool,
    /// For [`merge_keys`]: gives keys the time to live that they had when the backup was made.
    pub keep_ttl: bool,
    /// For [`merge_keys`]: prints what would happen to each key, and changes nothing.
    pub dry_run: bool,
}

/// The result of [`load_all`].
pub struct Imported {
    /// The name of the source, for messages.
    pub name: String,
    /// Whether the source was written by Redis or Valkey.
    pub is_from_redis: bool,
    /// Says how many keys the cluster has, if the user may ask for that.
    pub key_count: Option<String>,
    /// Lines that describe what was read.
    pub summary: String,
    /// The users of the source, which the caller adds with [`add_users`].
    pub users: Option<Users>,
}

/// The result of [`merge_keys`].
pub struct Merged {
    /// The name of the source, for messages.
    pub name: String,
    /// Says how many keys were written, kept and expired.
    pub summary: String,
    /// Lines that say how the state was chosen.
    pub notes: Vec<String>,
}

/// Loads all data of the source through the cluster's link.
pub fn load_all(
    settings: &Settings,
    cluster: &mut Cluster,
    mut link: Link,
) -> Result<Imported, Failure> {
    let before = link.status().map_err(Failure::from)?;
    let (source, users) = open(settings)?;
    let (name, is_from_redis) = match &source {
        DataSource::Redis(files) => (text::plain(files.name()), true),
        DataSource::Raft(state) => (text::plain(&state.name), false),
    };
    let begun = begin(&mut link, &before, &name, settings.replace)?;
    let summary = load(&mut link, &begun, source, settings.drops)
        .map_err(|error| abort_import(&mut link, &begun, error))?;
    let key_count = key_count::describe(cluster);
    link.end().map_err(|error| {
        with_sentence(
            error.into(),
            "All data was loaded; run `raft cli RAFT.LINK END` to allow writes",
        )
    })?;
    Ok(Imported { name, is_from_redis, key_count, summary, users })
}

fn failure(error: anyhow::Error) -> Failure {
    error.downcast::<Error>().map_or_else(
        |other| {
            let (code, text) = exit::verdict(&other);
            Failure::new(code, text.unwrap_or_default())
        },
        Failure::from,
    )
}

/// Adds the selected keys to a serving cluster.
pub fn merge_keys(
    settings: &Settings,
    selection: Selection,
    mut cluster: Cluster,
) -> anyhow::Result<Merged> {
    ownership::require_cluster(&cluster, "raft import")?;
    cluster.call(&config::tls::PROBE).map_err(|error| error.failure())?;
    let source = source::open(settings.file, settings.until, KeyLocation::InStore)?;
    if settings.keep_ttl && matches!(source, DataSource::Redis(_)) {
        let text = "--keep-ttl needs a backup, an archive or a data directory";
        return Err(with_unchanged_note(Failure::new(exit::USAGE, text)).into());
    }
    // Only keys are sent, so no note needs to say that the users are left out.
    let (state, _) =
        source::select(source, None, settings.drops, Some(selection.with_users(true)))?;
    let (store, name) = (&state.content.replicated.0, text::plain(&state.name));
    if dump::keys(store).next().is_none() {
        let text = format!("no key in {name} {selection}");
        return Err(with_unchanged_note(Failure::new(exit::FAILED, text)).into());
    }
    let moment = settings.keep_ttl.then_some((state.moment.0 / 1_000).cast_signed());
    let summary = merging::merge(store, cluster, settings, moment)?;
    Ok(Merged { name, summary, notes: state.notes })
}

/// Opens the source, and detects as many errors as possible before the cluster's data is deleted.
fn open(settings: &Settings) -> Result<(DataSource, Option<Users>), Failure> {
    let open = || source::open(settings.file, settings.until, KeyLocation::InStore);
    let source = open()?;
    let users = source::users_of(&source, settings.users, settings.drops)?;
    let is_lasting = settings.file.is_file() || settings.file.is_dir();
    match source {
        DataSource::Redis(files)
            if settings.replace && is_lasting && !files::is_piped(settings.file) =>
        {
            let mut dry_run_store = DryRunStore::at_level(Level::NEWEST);
            read(files, "checking", settings.drops, &mut |_, words| {
                dry_run_store.apply_script_request(words)
            })
            .map_err(|error| with_unchanged_note(failure(error)))?;
            Ok((open()?, users))
        }
        source => Ok((source, users)),
    }
}

fn read(
    files: Files,
    doing: &str,
    drops: &AllowedDrops,
    put: RequestSink,
) -> anyhow::Result<Summary> {
    let (doing, gauge) = (format!("{doing} {}", text::plain(files.name())), files.progress());
    let (mut progress, mut count) = (Progress::default(), 0);
    progress.begin(&doing);
    files.requests(drops, &mut |database, words| {
        count += 1;
        if count % PROGRESS_UPDATE_REQUESTS == 0 {
            progress.show(|| format!("{doing}: {gauge}"));
        }
        put(database, words)
    })
}

/// Opens the link. Data left half loaded by an import of the same name is discarded without
/// `--replace`.
fn begin(link: &mut Link, before: &Status, name: &str, replaces: bool) -> Result<Status, Failure> {
    let source = &name[name.ceil_char_boundary(name.len().saturating_sub(512))..];
    let begun = match before.is_partial && before.source == source {
        true => link.restart_full_copy(before.run),
        false => link.begin(source, replaces),
    };
    begun.map_err(|error| match error {
        Error::Refused(ref text) if text.starts_with("the cluster") => with_sentence(
            error.into(),
            "Nothing was changed; use --replace to delete the existing data, or --keys to add to \
             it",
        ),
        error => error.into(),
    })
}

/// Sends all data of the source through the link, and returns a summary.
fn load(
    link: &mut Link,
    begun: &Status,
    source: DataSource,
    drops: &AllowedDrops,
) -> anyhow::Result<String> {
    let mut feeder = link.feeder(begun)?;
    let mut put = |database, words: &[&[u8]]| Ok(feeder.push(database, words)?);
    let summary = match source {
        DataSource::Redis(files) => read(files, "importing", drops, &mut put)?.to_string(),
        DataSource::Raft(state) => {
            let mut progress = Progress::default();
            progress.begin("importing the keys");
            dump::all_requests(&state.content.replicated.0, &mut put)?;
            std::mem::forget(state.content); // to free millions of keys would take long
            state.notes.iter().map(|note| format!("{note}\n")).collect()
        }
    };
    feeder.mark("")?;
    feeder.flush()?;
    Ok(summary)
}

/// Removes what this import has loaded, if the cluster can be reached.
fn abort_import(link: &mut Link, begun: &Status, error: anyhow::Error) -> Failure {
    let discarded = match error.downcast_ref() {
        Some(Error::Superseded(_)) => return failure(error),
        Some(Error::Unavailable(_)) => false,
        _ => link.status().is_ok_and(|now| now.run == begun.run) && link.discard().is_ok(),
    };
    let state = match discarded {
        true => "The cluster is empty now",
        false => {
            "The cluster serves no data until the import is repeated, or until \
             `raft cli RAFT.LINK END DISCARD` empties it"
        }
    };
    with_sentence(failure(error), state)
}

/// Adds all users in one transaction, since any of them may take away the permissions of this
/// client.
pub fn add_users(cluster: &mut Cluster, users: &Users) -> Result<(), String> {
    // The `reset` in each request must not lock out the clients that use the nodes' password.
    let keep = [store::users::node_passwords::KEEP];
    let each = users.requests.iter();
    let each = each.map(|it| Vec::from_iter(Arguments::decode_unchecked(it).chain(keep)));
    for words in [vec![&b"MULTI"[..]]].into_iter().chain(each).chain([vec![&b"EXEC"[..]]]) {
        let replies = match cluster.call(&words).map_err(|error| error.to_string())? {
            Reply::Array(replies) => replies,
            reply => vec![reply],
        };
        for reply in replies {
            if let Reply::Error(error) = reply {
                return Err(login::with_advice(&error));
            }
        }
    }
    Ok(())
}
