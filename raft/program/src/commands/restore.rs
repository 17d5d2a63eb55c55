//! `raft restore`: starts a new cluster from a backup, an archive or Redis files: on all running
//! nodes, in one stopped node's directory, or in new directories. Must never write anything before
//! the whole source has been read, and never create a node that could join the source cluster.

mod old_cluster;
mod partial;

use std::collections::BTreeSet;
use std::path::Path;

use backup::formats::content::{Content, KeyLocation};
use backup::output::with_unchanged_note;
use backup::restore::data_directory::{OldData, is_data_directory};
use backup::restore::destination::Staged;
use backup::restore::source::{self, DataSource, select, users_of};
use backup::restore::state::State;
use backup::restore::{destination, drill, once, pending, staging};
use backup::selection::until::Until;
use client::login;
use config::create::Protection;
use config::local_node::{LocalNode, NodeDirectory};
use config::{Address, Transport};
use console::exit::{self, Failure};
use console::{logging, print, text};
use runtime::memory_limit::Allowance;
use succession::command::check_memory;

use super::init;
use super::takeover::{self, Hosts, Restored};
use crate::node::{hosting, listen, protection};
use crate::options::{self, Change};

/// Runs the subcommand.
pub fn restore(options: options::Restore) -> anyhow::Result<()> {
    if options.at.is_some() && !options.cluster {
        let text = "--at needs --cluster or --drill; see raft restore --help";
        return Err(Failure::new(exit::USAGE, text).into());
    }
    let replaces_nothing = options.save.is_some() || !options.members.is_empty();
    if options.with_users && replaces_nothing && partial::selection(&options).is_none() {
        let text =
            "with --save or --members, --with-users needs --keys or --db; see raft restore --help";
        return Err(Failure::new(exit::USAGE, text).into());
    }
    Until::announce(options.until, options.save.as_ref().is_some_and(|path| path == "-"))?;
    let keys = if partial::selection(&options).is_none() {
        KeyLocation::InFile
    } else {
        KeyLocation::InStore
    };
    let open = |file: &Path| source::open(file, options.until, keys);
    let Some(file) = options.file.as_deref().filter(|_| options.members.is_empty()) else {
        let given = [options.file.clone(), options.folder.clone()];
        let ([file, directory], members) =
            init::paths_and_members("restore", given, options.members.clone())?;
        let transport = options.transport.unwrap_or_default();
        let protection = protection::for_new_cluster(&options.protection, None, transport)?;
        let (content, done) = read(open(&file)?, &options)?;
        let done = format!("{done}\nthis is a copy, so no cluster will stop");
        return create_cluster(content, &done, &directory, &members, transport, &protection);
    };
    refuse_protection("restore", &options.protection)?;
    if options.cluster {
        let change = Change { at: options.at.clone(), plan: options.plan, yes: options.yes };
        return takeover::restore(&change, &options.without, &|listed| {
            let source = open(file)?;
            partial::require_selection(&source, &options)?;
            let (content, done) = read(source, &options)?;
            print::line(done.replacen("restored", "read", 1))?;
            partial::warning(&options, "the cluster").map(print::line).transpose()?;
            let old = old_cluster::find(&content, &options, listed.iter().cloned(), None)?;
            old.iter()
                .flat_map(|old| &old.notes)
                .try_for_each(|it| print::line(text::plain(it)))?;
            Ok(Restored { content, has_wanted_users: options.asks_for_users(), old })
        });
    }
    if let Some(path) = &options.save {
        return save(path, || read(open(file)?, &options));
    }
    let settings = settings(&options)?;
    if options.once
        && let Some(reason) = once::reason_to_skip(&settings, options.replaces)
    {
        return Ok(print::line(reason)?);
    }
    let data = settings.data.clone();
    let capacity =
        hosting::capacity(Allowance::new(settings.memory, &settings.name, &settings.members));
    let node = staging::RestoreTarget::stopped(settings)?;
    if !node.kind.holds_data() {
        let next = node.stage(None, &Staged::default())?;
        return Ok(print::line(format_args!("prepared the witness, which needs no data\n{next}"))?);
    }
    let has_data = is_data_directory(&data);
    if has_data {
        partial::confirm(&options, &data.display().to_string())?;
    }
    let source = open(file)?;
    if has_data {
        partial::require_selection(&source, &options)?;
    }
    if matches!(source, DataSource::Redis(_)) && node.members.len() > 1 {
        let text = "each member would read a Redis file at a different time, and end up with \
             different data: convert it once with --save FILE and restore that, or use raft import";
        return Err(with_unchanged_note(Failure::new(exit::USAGE, text)).into());
    }
    let (mut content, done) = read(source, &options)?;
    check_memory("this node", capacity, content.needed_capacity())
        .map_err(|why| with_unchanged_note(Failure::new(exit::FAILED, why)))?;
    let listed = BTreeSet::from_iter(node.members.iter().map(|member| member.client.clone()));
    let mut done = format!("{done}\n{}", node.describe_voters(&content.meta));
    let old_data = OldData::read(&data, &node.members)
        .or_else(|| pending::replaced_data(&data, &node.members));
    let old = old_cluster::find(&content, &options, listed.iter().cloned(), old_data.as_ref())?;
    let claim = OldData::claim(old_data.as_ref(), old.as_ref().map(|old| &old.lineage))
        .map_err(|why| with_unchanged_note(Failure::new(exit::FAILED, text::plain(&why))))?;
    let replaced = BTreeSet::from_iter(old_data.map(|old| old.lineage.cluster));
    let source = (content.cluster, claim.predecessors.contains(&content.cluster));
    let proviso = match claim.epoch == 0 && listed.len() != 1 {
        true => {
            "all hosts must agree on --supersede; unless another one restores over its old data, "
        }
        false => "",
    };
    done += &format!("\n{proviso}{}", takeover::describe_effect(&replaced, source, old.is_some()));
    if let Some(old) = old {
        old.record_in(&mut content);
        done.extend(old.notes.iter().map(|note| format!("\n{}", text::plain(note))));
    }
    if !options.asks_for_users() {
        // A node that answers at two addresses is known by the first.
        let others = &recorded_hosts(&content, &options).unwrap_or_default() - &listed;
        let hosts = Hosts::at(&Vec::from_iter(listed.iter().cloned().chain(others)));
        takeover::refuse_outdated_users(&content, &data, &listed, &hosts)?;
    }
    let next = node.stage(Some(&mut content), &Staged { claim, supersedes: options.supersede })?;
    std::mem::forget(content);
    Ok(print::line(format_args!("{done}\n{next}"))?)
}

/// Logs in with this host's secret, and returns the addresses of the source's members. Without a
/// secret it returns `None`, since they may belong to strangers by now, who must not get a password.
fn recorded_hosts(content: &Content, options: &options::Restore) -> Option<BTreeSet<String>> {
    let secret = LocalNode::at(options.config.as_deref()).and_then(|node| node.secret()).ok()??;
    if options.config.is_some() {
        login::enable_as_node(None, Some(&secret)).ok()?;
    }
    login::require_secret();
    let addresses = content.meta.membership.contacts.iter().map(|member| &member.client);
    Some(addresses.filter(|address| !address.is_empty()).cloned().collect())
}

/// Fails if `--secure`, `--insecure` or `--like` is given in a mode that creates no configuration
/// files.
pub fn refuse_protection(command: &str, protection: &options::Protection) -> Result<(), Failure> {
    let options::Protection { secure, insecure, like } = protection;
    if *secure || *insecure || like.is_some() {
        let text = format!(
            "--secure, --insecure and --like need DIR and --members; see raft {command} --help"
        );
        return Err(Failure::new(exit::USAGE, text));
    }
    Ok(())
}

/// Runs `raft restore --drill`.
pub fn drill(place: &Path, at: Option<&str>) -> anyhow::Result<()> {
    drill::run(place, at)?.iter().try_for_each(logging::report)?;
    Ok(())
}

/// Reads the content to restore from `source`, and returns it with a report for the user.
fn read(source: DataSource, options: &options::Restore) -> anyhow::Result<(Content, String)> {
    let (users, drops) = (options.users.as_deref(), &options.drops);
    if options.supersede && matches!(source, DataSource::Redis(_)) {
        let text = "--supersede needs a backup, an archive or a data directory";
        return Err(with_unchanged_note(Failure::new(exit::USAGE, text)).into());
    }
    let users = users_of(&source, users, drops)?;
    let (State { mut content, name, notes, .. }, described) =
        select(source, users, drops, partial::selection(options))?;
    if !options.cluster {
        content.choose_policy(None);
    }
    Ok((content, [vec![format!("restored {name}: {described}")], notes].concat().join("\n")))
}

/// Writes the content that `read` returns as a backup, and prints its report.
pub fn save(
    path: &Path,
    read: impl FnOnce() -> anyhow::Result<(Content, String)>,
) -> anyhow::Result<()> {
    let is_piped = path == "-";
    let done = destination::save((!is_piped).then_some(path), read)?;
    match is_piped {
        true => done.lines().for_each(logging::say),
        false => print::line(format_args!("{done}\nsaved as the backup {}", path.display()))?,
    }
    Ok(())
}

/// Creates a new cluster with this content. Prints `done`, which describes the source, and then how
/// to start the cluster.
pub fn create_cluster(
    content: Content,
    done: &str,
    directory: &Path,
    members: &[Address],
    transport: Transport,
    protection: &Protection,
) -> anyhow::Result<()> {
    let cluster = destination::create_cluster(content, directory, members, transport, protection)?;
    let report = init::report(directory, &cluster, protection, |_| !protection.is_of_a_node);
    print::text(format_args!("{done}\n{report}"))?;
    listen::warn_of_outgoing_ports(&cluster.nodes);
    Ok(())
}

/// Reads the settings of the node on this host.
fn settings(options: &options::Restore) -> Result<NodeDirectory, Failure> {
    let found = LocalNode::directory(options.config.as_deref(), options.data.as_deref()).map_err(
        |error| with_unchanged_note(Failure::new(exit::CONFIGURATION, error.to_string())),
    )?;
    if found.data.as_os_str().is_empty() {
        let text = "no node configuration was found: pass --config FILE or --data DIR, or create a \
             cluster with DIR and --members; see raft restore --help";
        return Err(Failure::new(exit::USAGE, text));
    }
    Ok(found)
}
