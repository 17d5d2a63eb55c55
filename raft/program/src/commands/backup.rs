//! `raft backup`: writes all data of a running cluster to a file. Must never overwrite anything,
//! and never leave a file that it has not read again as a whole.

pub mod comparing;
pub mod content;
mod copying;
pub mod fetching;
pub mod imports;
mod rdb;
pub mod scheduled;
pub mod source;

use std::io::{BufWriter, Write};

use admin::backup_file::Target;
use client::cluster::Cluster;
use console::exit::{self, Failure};
use console::progress::Progress;
use console::{logging, print, units};
use servers::storage::backup;
use store::{dump, export};

use self::content::{Checked, Content, Keys};
use self::fetching::Request;
use super::ownership;
use crate::options::{self, Format, Patterns};

/// Runs the subcommand.
pub fn backup(options: options::Backup) -> anyhow::Result<()> {
    let is_for_rdb =
        options.target.is_some() || options.drop_unsupported || options.users.is_some();
    if is_for_rdb && options.format != Format::Rdb {
        let text = "--target, --drop-unsupported and --users need --format rdb";
        return Err(Failure::new(exit::USAGE, text).into());
    }
    if options.allow_stale {
        client::login::prefer_secret();
    }
    let mut cluster = Cluster::new(options.at.as_deref())?;
    let Some(file) = &options.file else {
        let place = options.to.as_deref().expect("one of them is required");
        return Ok(scheduled::store(place, &mut cluster, &options)?);
    };
    let is_piped = ["-", "/dev/stdout"].iter().any(|name| file.as_os_str() == *name);
    let target =
        if is_piped { Target::piped(content::temporary()?)? } else { Target::create(file)? };
    let users = options.users.as_deref().map(Target::create).transpose()?;
    let as_it_is = options.keys.is_empty() && options.format == Format::Raft;
    let shown = if is_piped { "standard output".into() } else { file.display().to_string() };
    let keys = if as_it_is { Keys::InFile } else { Keys::InStore };
    if !as_it_is {
        ownership::require_cluster(&cluster, "a backup with --format or --keys")?;
    }
    let (allows_stale, compares) = (options.allow_stale, !options.no_compare);
    let request = Request { name: &shown, keys, room: &|_| Ok(()), allows_stale, compares };
    let fetched = fetching::fetch(&mut cluster, &target, request)?;
    let (caveats, mut content) = (fetched.caveats(), fetched.content);
    if !as_it_is {
        let mut of_store = content.of_store(&shown)?;
        if let Some(patterns) = Patterns::of(&options.keys) {
            of_store.keep_only(patterns);
        }
        if options.format == Format::Rdb {
            rdb::check(&of_store.replicated.0, &options)?;
        }
        if let Some(users) = &users {
            rdb::write_users(&of_store.replicated.0, &options, users)?;
        }
        write(&mut of_store, &options, &target)?;
        content = Checked::Store(of_store.into());
    }
    let size = target.finish()?;
    users.map(Target::finish).transpose()?;
    let size = units::rounded_size(size);
    let summary = format!("{shown}: {}, {size}", content.describe());
    for line in [summary].into_iter().chain(caveats) {
        match is_piped {
            true => logging::say(&line),
            false => print::line(line)?,
        }
    }
    Ok(())
}

/// Writes the content, or what is left of it, in the form that was asked for.
fn write(content: &mut Content, options: &options::Backup, target: &Target) -> Result<(), Failure> {
    let (mut out, mut progress) = (BufWriter::new(target.file()), Progress::default());
    progress.begin("writing it");
    let (cluster, meta) = (content.cluster, content.meta.clone());
    let written = match options.format {
        Format::Raft => backup::write(&mut out, cluster, &meta, content.chunks()).map(drop),
        Format::Redis => dump::write(&content.replicated.0, &mut out).map(drop),
        Format::Rdb => {
            let mut parts =
                export::file(&mut content.replicated.0, options.target.unwrap_or_default());
            parts.try_for_each(|part| out.write_all(&part))
        }
    };
    written.and_then(|()| out.flush()).map_err(|error| target.failed(&error))
}
