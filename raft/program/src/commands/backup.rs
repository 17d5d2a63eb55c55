//! `raft backup`: writes all data of a running cluster to a file, or stores it in a backup
//! directory or rclone path.

use backup::full::file::{self, Format};
use backup::full::scheduled;
use backup::selection::keys::Selection;
use client::cluster::Cluster;
use console::exit::{self, Failure};
use console::{logging, print};

use super::database;
use crate::options;

/// Runs the subcommand.
pub fn backup(options: options::Backup) -> anyhow::Result<()> {
    let is_for_rdb =
        options.target.is_some() || options.drop_unsupported || options.users.is_some();
    if is_for_rdb && options.format != Format::Rdb {
        let text = "--target, --drop-unsupported and --users need --format rdb";
        return Err(Failure::new(exit::USAGE, text).into());
    }
    database::refuse_other_than(options.at.as_deref(), &options.db)?;
    if options.allow_stale {
        client::login::prefer_secret();
    }
    let mut cluster = Cluster::new(options.at.as_deref())?;
    let Some(path) = &options.file else {
        let place = options.to.as_deref().expect("one of them is required");
        let keep = options.keep.map_or(usize::MAX, usize::from);
        let settings = scheduled::Settings {
            keep,
            reserve: options.reserve,
            allow_stale: options.allow_stale,
        };
        return Ok(scheduled::store(place, &mut cluster, settings)?);
    };
    let is_piped = ["-", "/dev/stdout"].iter().any(|name| path.as_os_str() == *name);
    let has_users = options.with_users || options.users.is_some();
    let settings = file::Settings {
        format: options.format,
        keys: Selection::of(&options.keys, &options.db).map(|it| it.with_users(has_users)),
        allow_stale: options.allow_stale,
        compare: !options.no_compare,
        target: options.target,
        drop_unsupported: options.drop_unsupported,
        users: options.users.as_deref(),
    };
    for line in file::take(&mut cluster, (!is_piped).then_some(path.as_path()), &settings)? {
        match is_piped {
            true => logging::say(&line),
            false => print::line(line)?,
        }
    }
    Ok(())
}
