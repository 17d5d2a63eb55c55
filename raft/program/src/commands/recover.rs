//! `raft recover`: continues a cluster whose majority is lost for good, from the newest log of its
//! running nodes, or from the data directories of stopped ones. Must never make a node that could join
//! the old cluster.

use backup::restore::recovery;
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
    let left = recovery::look_at_all(options.from.iter().map(|path| &**path), options.until)?;
    let cluster = left[0].cluster;
    print::text(left.iter().map(recovery::describe).collect::<String>())?;
    let left = recovery::attach_witnesses(left, &mut print::line)?;
    let chosen = recovery::choose(&left, options.until, &mut print::line)?;
    if options.change.plan {
        return Ok(print::line("nothing was changed")?);
    }
    let read = || {
        // A new cluster keeps the link, and so serves nothing of half an import. A backup would not.
        let mut content = match &options.save {
            Some(_) => chosen.complete_content()?,
            None => chosen.unchecked_content()?,
        };
        content.archive = left.iter().find_map(recovery::Left::archive);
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
    let beside = left.iter().filter_map(|node| std::path::absolute(node.directory).ok());
    let files =
        beside.flat_map(|directory| protection::files_in(directory.parent().unwrap_or(&directory)));
    let former = protection::found_in(files, cluster);
    let protection = protection::of_new_cluster(&options.protection, former, transport)?;
    let (content, done) = read()?;
    restore::begin(content, &done, &directory, &members, transport, &protection)
}
