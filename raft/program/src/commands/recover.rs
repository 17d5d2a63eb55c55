//! `raft recover`: rebuilds a cluster that has permanently lost its majority, from the newest log
//! among its running nodes, or from the data directories of stopped nodes. Must never create a node
//! that could join the old cluster.

use admin::protocol::archives::ArchiveStatus;
use backup::restore::{archive_end, recovery};
use backup::selection::until::Until;
use console::exit::{self, Failure};
use console::print;

use super::{init, restore, takeover};
use crate::node::protection;
use crate::options;

/// Runs the subcommand.
pub fn recover(options: options::Recover) -> anyhow::Result<()> {
    Until::announce(options.until, false)?;
    if options.from.is_empty() {
        restore::refuse_protection("recover", &options.protection)?;
        return takeover::recover(&options.change, &options.without, options.until);
    }
    if options.members.is_empty() && options.save.is_none() && !options.change.plan {
        let text = "--from needs --save FILE, or DIR and --members; see raft recover --help";
        return Err(Failure::new(exit::USAGE, text).into());
    }
    let survivors = recovery::inspect_all(options.from.iter().map(|path| &**path), options.until)?;
    let cluster = survivors[0].cluster;
    print::text(survivors.iter().map(recovery::describe).collect::<String>())?;
    let survivors = recovery::attach_witnesses(survivors, &mut print::line)?;
    let chosen = recovery::choose(&survivors, options.until, &mut print::line)?;
    let reports = survivors.iter().filter_map(|node| ArchiveStatus::stored_in(node.directory));
    // The directories may have been copied to a host without access to the archive, and they are
    // left as they are.
    let reports = Vec::from_iter(reports);
    for unread in archive_end::compare(chosen, &reports, options.until, &mut print::line)? {
        print::line(format_args!("warning: {unread}"))?;
    }
    if options.change.plan {
        return Ok(print::line("nothing was changed")?);
    }
    let read = || {
        // A new cluster keeps the migration link, so it does not serve the data of an unfinished
        // import. A backup loses the link, so its content must be complete.
        let mut content = match &options.save {
            Some(_) => chosen.complete_content()?,
            None => chosen.unchecked_content()?,
        };
        content.archive = survivors.iter().find_map(recovery::SurvivingNode::archive);
        let done = format!("recovered {}: {}", chosen.directory.display(), content.describe());
        Ok((content, done))
    };
    match &options.save {
        Some(path) if path == "-" => {
            return Err(Failure::new(exit::USAGE, "--save needs a file name").into());
        }
        Some(path) => return restore::save(path, read),
        None => {}
    }
    let transport = options.transport.unwrap_or_default();
    let ([directory], members) =
        init::paths_and_members("recover", [options.folder], options.members)?;
    let beside = survivors.iter().filter_map(|node| std::path::absolute(node.directory).ok());
    let files =
        beside.flat_map(|directory| protection::files_in(directory.parent().unwrap_or(&directory)));
    let former = protection::found_in(files, cluster);
    let protection = protection::for_new_cluster(&options.protection, former, transport)?;
    let (content, done) = read()?;
    restore::create_cluster(content, &done, &directory, &members, transport, &protection)
}
