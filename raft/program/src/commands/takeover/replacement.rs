//! The state with which `raft restore --cluster` or `raft recover` replaces a cluster.

use std::path::PathBuf;

use backup::formats::content::Content;
use backup::formats::timeline::Cursor;
use backup::output::with_unchanged_note;
use backup::restore::archive_end;
use backup::restore::recovery::{self, SurvivingNode};
use backup::restore::supersede::OldCluster;
use backup::restore::upload::Upload;
use backup::selection::until::Until;
use console::exit::{self, Failure};
use console::{print, text};
use states::WallTime;
use succession::command::{HeldState, Host};

use super::hosts::Hosts;
use super::{transfer, users};

/// What `raft restore --cluster` has read.
pub struct Restored {
    pub content: Content,
    /// Whether the operator has asked for the content's users.
    pub has_wanted_users: bool,
    /// The cluster to stop, for `--supersede`.
    pub old: Option<OldCluster>,
}

/// A state that is ready to be sent.
pub struct Replacement {
    /// The state as a backup.
    pub upload: Upload,
    /// The metadata of the state that the takeover logic needs.
    pub source: HeldState,
    /// The wall-clock time of the state's last entry.
    pub moment: WallTime,
    /// What a restore does to the users.
    pub users: Option<users::EffectOnUsers>,
}

impl Replacement {
    fn of(content: Content) -> Result<Replacement, Failure> {
        let moment = Cursor::after(&content.meta).wall();
        let (upload, source) = Upload::prepare(content)?;
        Ok(Replacement { upload, source, moment, users: None })
    }

    /// Prepares a restore. The named nodes know the users of the running cluster.
    pub fn from_restored(
        Restored { mut content, has_wanted_users, old }: Restored,
        names: &[String],
        hosts: &Hosts,
    ) -> Result<Replacement, Failure> {
        let users = Some(users::choose(&mut content, has_wanted_users, names, hosts)?);
        let mut replacement = Replacement { users, ..Replacement::of(content)? };
        if let Some(old) = old {
            (replacement.source.superseded, replacement.source.old_hosts) =
                (Some(old.lineage), old.hosts);
        }
        Ok(replacement)
    }

    /// Copies the files of these nodes, and replays the newest log as `raft recover --from` does.
    pub fn from_survivors(
        names: &[String],
        hosts: &Hosts,
        until: Option<Until>,
    ) -> Result<Replacement, Failure> {
        let failed =
            |why: String| with_unchanged_note(Failure::new(exit::UNAVAILABLE, text::plain(&why)));
        let copies = tempfile::tempdir();
        let copies =
            copies.map_err(|it| failed(format!("cannot create a file in $TMPDIR: {it}")))?;
        let path = |place: usize| copies.path().join(format!("{place}.copy"));
        let directories: Vec<PathBuf> = (0..names.len()).map(path).collect();
        for (name, directory) in names.iter().zip(&directories) {
            let node = hosts.named(name).expect("the decision has named a node that answers");
            transfer::download(node, directory).map_err(|error| {
                failed(format!("cannot copy the files of node {name}: {error}"))
            })?;
        }
        // In messages, replace the paths of the temporary copies by the node names, which the
        // operator knows.
        let rename = |line: String| {
            names.iter().zip(&directories).fold(line, |line, (name, directory)| {
                line.replace(&*directory.to_string_lossy(), &format!("node {}", text::plain(name)))
            })
        };
        let mut reported = hosts.facts();
        reported.retain(|host| names.iter().any(|name| name == host.name()));
        let read = || {
            let mut say = |line| print::line(rename(line));
            let survivors = recovery::inspect_all(directories.iter().map(|path| &**path), until)?;
            let is_damaged = survivors.iter().any(SurvivingNode::is_damaged);
            let is_longer = |host: &Host| host.is_intact && host.last > survivors[0].last;
            if !is_damaged && reported.iter().any(is_longer) {
                let why = "a log has changed while it was copied; repeat the command";
                return Err(failed(why.to_owned()));
            }
            let survivors = recovery::attach_witnesses(survivors, &mut say)?;
            let chosen = recovery::choose(&survivors, until, &mut say)
                .map_err(|it| if is_damaged { with_advice_for_damage(&it) } else { it })?;
            let reports = Vec::from_iter(hosts.states().flat_map(|state| &state.status.archives));
            let unread = archive_end::compare(chosen, reports.clone(), until, &mut say)?;
            if let Some(unread) = unread.first() {
                let text = format!(
                    "{unread}. Run the command where it can be read. If the archive is lost, or \
                     `raft inspect` shows that it ends no later, add --until {}",
                    chosen.last
                );
                return Err(with_unchanged_note(Failure::new(exit::FAILED, text)));
            }
            let mut content = chosen.complete_content()?;
            content.archive = reports.first().map(|report| report.place.clone());
            Ok(content)
        };
        let content = read().map_err(|it| Failure::new(it.code(), rename(it.to_string())))?;
        let mut replacement = Replacement::of(content)?;
        replacement.source.read_at = reported.iter().map(|host| (host.cluster, host.last)).max();
        Ok(replacement)
    }
}

fn with_advice_for_damage(failure: &Failure) -> Failure {
    let text = format!(
        "{failure}. A node that is still running may have all data in memory: do not stop it, take \
         a backup with `raft backup --allow-stale`, and restore that"
    );
    Failure::new(failure.code(), text)
}
