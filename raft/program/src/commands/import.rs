//! `raft import`: loads a backup, an archive or the files of a Redis into a running cluster: all
//! through its link, or some keys beside its clients. Must never end the link before all was read,
//! and always say in which state a failure leaves the cluster.

mod merging;

use client::cluster::Cluster;
use client::{Reply, login};
use console::exit::{self, Failure};
use console::progress::Progress;
use console::{print, text};
use messages::Level;
use migration::dry_run_store::Rehearsal;
use migration::files::{self, Drops, Files, Put, Summary, Users};
use migration::link::{Error, Link, Status};
use store::arguments::Arguments;
use store::dump;

use super::backup::content::{Keys, unchanged};
use super::backup::source::{self, Source};
use super::{ownership, restore};
use crate::options::{self, Patterns, Until};

/// Number of requests after which the progress is looked at.
const BETWEEN_LOOKS: usize = 64;

/// Runs the subcommand.
pub fn import(options: options::Import) -> anyhow::Result<()> {
    Until::announce(options.until, false)?;
    let mut cluster = Cluster::new(options.at.as_deref())?;
    if let Some(patterns) = Patterns::of(&options.keys) {
        return import_keys(&options, patterns, cluster);
    }
    let mut link = Link::new(Cluster::new(options.at.as_deref())?);
    let before = link.status().map_err(Failure::from)?;
    let (source, users) = open(&options)?;
    let (name, no_users) = match &source {
        Source::Redis(files) => {
            (files.name(), "no users and no password: Redis keeps them in other files; see --users")
        }
        Source::Raft(state) => {
            (&*state.name, "no users and no settings: raft restore brings those")
        }
    };
    let name = text::plain(name);
    let begun = begin(&mut link, &before, &name, options.replace)?;
    let summary = load(&mut link, &begun, source, &options.drops)
        .map_err(|error| give_up(&mut link, &begun, error))?;
    let keys = count_keys(&mut cluster).map_or_else(String::new, |count| match count {
        1 => ": 1 key".to_owned(),
        count => format!(": {count} keys"),
    });
    link.end().map_err(|error| {
        with(error.into(), "All is loaded; `raft cli RAFT.LINK END` lets clients write")
    })?;
    print::text(format_args!("imported {name}{keys}\n{summary}"))?;
    let Some(users) = users else {
        return Ok(print::line(no_users)?);
    };
    add(&mut cluster, &users).map_err(|cause| {
        let text = format!("the data are there, but perhaps not the users of {}", users.name);
        Failure::new(exit::FAILED, format!("{text}: {cause}"))
    })?;
    print::line(format_args!("users of {}: {}", users.name, users.requests.len()))?;
    Ok(users.notes.iter().try_for_each(print::line)?)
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

fn with(failure: Failure, sentence: &str) -> Failure {
    let text = failure.to_string();
    Failure::new(failure.code(), format!("{}. {sentence}", text.trim_end_matches('.')))
}

/// Adds the keys that match to a serving cluster.
fn import_keys(
    options: &options::Import,
    patterns: Patterns,
    mut cluster: Cluster,
) -> anyhow::Result<()> {
    if options.replace {
        let text = "--replace would remove all keys of the cluster; with --keys, use --overwrite";
        return Err(unchanged(Failure::new(exit::USAGE, text)).into());
    }
    ownership::require_cluster(&cluster, "raft import")?;
    cluster.call(&["PING"]).map_err(|error| error.failure())?;
    let source = source::open(&options.file, options.until, Keys::InStore)?;
    if options.keep_ttl && matches!(source, Source::Redis(_)) {
        let text = "--keep-ttl needs a backup, an archive or a data directory";
        return Err(unchanged(Failure::new(exit::USAGE, text)).into());
    }
    let (state, _) = restore::select(source, None, &options.drops, Some(patterns))?;
    let (store, name) = (&state.content.replicated.0, text::plain(&state.name));
    if store.is_empty() {
        let text = format!("no key in {name} matches {patterns}");
        return Err(unchanged(Failure::new(exit::FAILED, text)).into());
    }
    let moment = options.keep_ttl.then_some((state.moment.0 / 1_000).cast_signed());
    let summary = merging::merge(store, cluster, options, moment)?;
    let done = if options.dry_run { "would import" } else { "imported" };
    print::line(format_args!("{done} {name}: {summary}"))?;
    Ok(state.notes.iter().try_for_each(print::line)?)
}

/// Opens the source, and finds what can be found before the cluster loses anything.
fn open(options: &options::Import) -> Result<(Source, Option<Users>), Failure> {
    let open = || source::open(&options.file, options.until, Keys::InStore);
    let source = open()?;
    let users = restore::users_of(&source, options.users.as_deref(), &options.drops)?;
    let is_lasting = options.file.is_file() || options.file.is_dir();
    match source {
        Source::Redis(files)
            if options.replace && is_lasting && !files::is_piped(&options.file) =>
        {
            let mut rehearsal = Rehearsal::at(Level::NEWEST);
            read(files, "checking", &options.drops, &mut |_, words| rehearsal.code(words))
                .map_err(|error| unchanged(failure(error)))?;
            Ok((open()?, users))
        }
        source => Ok((source, users)),
    }
}

fn read(files: Files, doing: &str, drops: &Drops, put: Put) -> anyhow::Result<Summary> {
    let (doing, gauge) = (format!("{doing} {}", text::plain(files.name())), files.gauge());
    let (mut progress, mut count) = (Progress::default(), 0);
    progress.begin(&doing);
    files.requests(drops, &mut |database, words| {
        count += 1;
        if count % BETWEEN_LOOKS == 0 {
            progress.show(|| format!("{doing}: {gauge}"));
        }
        put(database, words)
    })
}

/// Opens the link. What an import of the same name has left half loaded needs no flag to go.
fn begin(link: &mut Link, before: &Status, name: &str, replaces: bool) -> Result<Status, Failure> {
    let source = &name[name.ceil_char_boundary(name.len().saturating_sub(512))..];
    let begun = match before.is_partial && before.source == source {
        true => link.again(before.run),
        false => link.begin(source, replaces),
    };
    begun.map_err(|error| match error {
        Error::Refused(ref text) if text.starts_with("the cluster") => with(
            error.into(),
            "Nothing was changed; --replace removes all that it holds, and --keys adds to it",
        ),
        error => error.into(),
    })
}

/// Returns the summary.
fn load(link: &mut Link, begun: &Status, source: Source, drops: &Drops) -> anyhow::Result<String> {
    let mut feeder = link.feeder(begun)?;
    let mut put = |database, words: &[&[u8]]| Ok(feeder.push(database, words)?);
    let summary = match source {
        Source::Redis(files) => read(files, "importing", drops, &mut put)?.to_string(),
        Source::Raft(state) => {
            let mut progress = Progress::default();
            progress.begin("importing the keys");
            dump::all_requests(&state.content.replicated.0, &mut put)?;
            state.notes.iter().map(|note| format!("{note}\n")).collect()
        }
    };
    feeder.mark("")?;
    feeder.flush()?;
    Ok(summary)
}

/// Removes what this import has loaded, if the cluster can be reached.
fn give_up(link: &mut Link, begun: &Status, error: anyhow::Error) -> Failure {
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
    with(failure(error), state)
}

/// Returns `None` if the user may not ask.
fn count_keys(cluster: &mut Cluster) -> Option<u64> {
    cluster.call(&["RAFT.LINK", "STATUS"]).ok()?; // the node catches up for that
    let Reply::Bulk(lines) = cluster.call(&["INFO", "keyspace"]).ok()? else { return None };
    let count = |line: &str| line.split_once(":keys=")?.1.split(',').next()?.parse::<u64>().ok();
    Some(str::from_utf8(&lines).ok()?.lines().filter_map(count).sum())
}

/// Adds all users in one transaction, since any of them may take away the permissions of this
/// client.
fn add(cluster: &mut Cluster, users: &Users) -> Result<(), String> {
    let each = users.requests.iter().map(|request| Vec::from_iter(Arguments::again(request)));
    for words in [vec![&b"MULTI"[..]]].into_iter().chain(each).chain([vec![&b"EXEC"[..]]]) {
        let replies = match cluster.call(&words).map_err(|error| error.to_string())? {
            Reply::Array(replies) => replies,
            reply => vec![reply],
        };
        for reply in replies {
            if let Reply::Error(error) = reply {
                return Err(login::explained(&error));
            }
        }
    }
    Ok(())
}
