//! `raft import`: loads a backup, an archive or the files of a Redis into a running cluster.

use backup::output::with_unchanged_note;
use backup::restore::import::{self, Imported, Merged, Settings};
use backup::selection::keys::Selection;
use backup::selection::until::Until;
use client::cluster::Cluster;
use console::exit::{self, Failure};
use console::print;
use migration::link::Link;

use super::database;
use crate::options;

/// Runs the subcommand.
pub fn import(options: options::Import) -> anyhow::Result<()> {
    Until::announce(options.until, false)?;
    let mut cluster = Cluster::new(options.at.as_deref())?;
    let settings = Settings {
        file: &options.file,
        until: options.until,
        users: options.users.as_deref(),
        drops: &options.drops,
        replace: options.replace,
        overwrite: options.overwrite,
        keep_ttl: options.keep_ttl,
        dry_run: options.dry_run,
    };
    let databases = selected_databases(&options)?;
    if let Some(selection) = Selection::of(&options.keys, &databases) {
        return import_keys(&settings, selection, cluster);
    }
    let why = "only an import with --db or --keys can be limited to one";
    database::refuse_in_url(options.at.as_deref(), options.replace, why)?;
    let link = Link::new(Cluster::new(options.at.as_deref())?);
    let Imported { name, is_from_redis, key_count, summary, users } =
        import::load_all(&settings, &mut cluster, link)?;
    let keys = key_count.map_or_else(String::new, |count| format!(": {count}"));
    print::text(format_args!("imported {name}{keys}\n{summary}"))?;
    let Some(mut users) = users else {
        return Ok(print::line(match is_from_redis {
            true => "no users and no password: Redis stores them in separate files; see --users",
            false => "no users and no settings: use raft restore to restore those too",
        })?);
    };
    users.keep_password(options.at.as_deref());
    import::add_users(&mut cluster, &users).map_err(|cause| {
        let text =
            format!("the data was imported, but the users from {} may not have been", users.name);
        Failure::new(exit::FAILED, format!("{text}: {cause}"))
    })?;
    print::line(format_args!("users from {}: {}", users.name, users.requests.len()))?;
    Ok(users.notes.iter().try_for_each(print::line)?)
}

/// Returns the databases given by `--db`. Without `--db` but with `--keys`, returns the database in
/// the URL, if any.
fn selected_databases(options: &options::Import) -> Result<Vec<u8>, Failure> {
    let at = options.at.as_deref();
    if options.db.is_empty() {
        return Ok(Vec::from_iter(database::from_url(at).filter(|_| !options.keys.is_empty())));
    }
    database::refuse_other_than(at, &options.db).map(|()| options.db.clone())
}

/// Runs `raft import --keys` or `--db`.
fn import_keys(settings: &Settings, selection: Selection, cluster: Cluster) -> anyhow::Result<()> {
    if settings.replace {
        let text =
            "--replace would remove all keys of the cluster; with --keys or --db, use --overwrite";
        return Err(with_unchanged_note(Failure::new(exit::USAGE, text)).into());
    }
    let Merged { name, summary, notes } = import::merge_keys(settings, selection, cluster)?;
    let done = if settings.dry_run { "would import" } else { "imported" };
    print::line(format_args!("{done} {name}: {summary}"))?;
    Ok(notes.iter().try_for_each(print::line)?)
}
