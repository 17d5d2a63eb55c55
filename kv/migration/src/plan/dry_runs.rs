//! The parts of the plan that run the code of `raft follow` and `raft switch` without its effects.

use client::{Client, Reply};
use console::progress::Progress;
use console::text;

use super::Plan;
use crate::access_comparison::{AccessComparison, Protection, protection_gaps};
use crate::acl_translation;
use crate::compare::{DataOrigin, ServerPair};
use crate::dry_run_store::DryRunStore;
use crate::files::UnsupportedData;
use crate::follow::dry_run;
use crate::inventory::{self, RaftCluster};
use crate::requests::{self, bytes, request};

/// Modules that are part of Redis 8 and of Valkey 9.1, and store nothing but keys.
const BUILT_IN_MODULES: [&str; 2] = ["vectorset", "lua"];

/// Returns whether this client may send a request, or `None` if the server does not say.
fn may_send(client: &mut Client, [name, first, second]: [&str; 3]) -> Option<bool> {
    if inventory::lacks_command(client, name) {
        return Some(false);
    }
    let user = requests::ask(client, request!["ACL", "WHOAMI"]).ok()?;
    let reply = requests::ask(client, request!["ACL", "DRYRUN", bytes(&user), name, first, second]);
    reply.ok().map(|reply| !matches!(reply, Reply::Bulk(_)))
}

impl Plan<'_> {
    pub(super) fn check_functions(&mut self) {
        match DryRunStore::at_level(self.level).load_libraries(&mut self.old) {
            Ok(loaded) if loaded.is_empty() => {}
            Ok(loaded) => {
                self.facts.push(format!("Function libraries: {}.", loaded.len()));
                let errors = loaded.into_iter().filter_map(Result::err);
                self.obstacles.extend(errors.map(|error| format!("In the cluster, {error}.")));
            }
            Err(_) => self.full_copy_reason = Some("its functions cannot be listed"),
        }
    }

    pub(super) fn check_users(&mut self, ours: &RaftCluster) -> anyhow::Result<()> {
        let (from, to) =
            (Protection::of_old_server(self.request.server)?, Protection::of_cluster(ours)?);
        for text in protection_gaps(self.request.server, ours)? {
            match self.request.allow_less_protection {
                true => self.warnings.push(text),
                false => {
                    self.obstacles.push(format!("{text} --allow-less-protection accepts that."))
                }
            }
        }
        let mut access = AccessComparison { from, to };
        let mut missing = access.missing().unwrap_or_else(|error| {
            self.warnings.push(format!("Users are not migrated, since {error}"));
            Vec::new()
        });
        if !missing.is_empty() {
            let names = acl_translation::names(&missing);
            self.warnings
                .push(format!("The users {names} are migrated only with raft switch --users."));
        }
        for outcome in access.validate_users(&mut missing) {
            match outcome {
                Ok(omitted) => self.warnings.extend(omitted),
                Err(error) => self.report_loss(UnsupportedData::Users, format!("{error:#}.")),
            }
        }
        self.warnings.extend(access.differences());
        let advice = "Correct that, or raft switch needs --allow-less-protection.";
        self.warnings
            .extend(access.lost_protections(&missing).iter().map(|it| format!("{it} {advice}")));
        Ok(())
    }

    pub(super) fn check_permissions(&mut self) {
        for words in [["PSYNC", "?", "-1"], ["REPLCONF", "capa", "eof"]] {
            match may_send(&mut self.old, words) {
                Some(true) => {}
                Some(false) => self.obstacles.push(format!(
                    "The old server forbids {}, at least to this user. Allow it, or load a file \
                     with raft import.",
                    words[0]
                )),
                None => {
                    self.full_copy_reason =
                        Some("it does not report whether this user may replicate")
                }
            }
        }
        // No link has this run, so the request only tests the permission.
        if let Err(error) = requests::ask(&mut self.node, request!["RAFT.LINK", "RESUME", "none"])
            && error.to_string().contains("NOPERM")
        {
            self.obstacles.push(format!("{error}. It needs @admin and @write."));
        }
        let pair = ServerPair::new([&mut self.old, &mut self.node], DataOrigin::Replica);
        if let Err(error) = pair.and_then(|mut pair| pair.compare_functions()) {
            self.warnings.push(format!("raft switch needs more permissions to compare: {error}."));
        }
    }

    /// Checks a full copy if nothing else can tell whether it loads. That costs the server a fork.
    pub(super) fn check_copy(&mut self) -> anyhow::Result<()> {
        self.obstacles.extend(
            dry_run::check_spool_directory(self.request).err().map(|why| format!("It {why}.")),
        );
        // `Info` keeps only one of the lines, which all have the same name.
        let lines = self.request.server.call(&mut self.old, &["INFO", "modules"])?;
        let lines = String::from_utf8_lossy(bytes(&lines));
        let names =
            lines.lines().filter_map(|it| it.strip_prefix("module:name=")?.split(',').next());
        let names =
            Vec::from_iter(names.filter(|name| !BUILT_IN_MODULES.contains(name)).map(text::plain));
        if !names.is_empty() {
            self.warnings
                .push(format!("The cluster does not support its modules: {}.", names.join(", ")));
            self.full_copy_reason = Some("modules may store data outside of keys");
        }
        let newest = if inventory::version(&self.info).0 == "Valkey" { (9, 1) } else { (8, 8) };
        if inventory::major_minor_version(&self.info) > newest {
            self.full_copy_reason = Some("the old server is newer than this program");
        }
        let Some(full_copy_reason) = self.full_copy_reason.filter(|_| self.obstacles.is_empty())
        else {
            return Ok(());
        };
        let mut progress = Progress::default();
        progress.begin("checking a full copy");
        match dry_run::check_full_copy(self.request, self.level) {
            Ok(summary) => {
                self.facts.push(format!("A full copy was checked, because {full_copy_reason}."));
                let summary = summary.to_string();
                self.warnings.extend(summary.lines().map(|line| format!("In the copy, {line}.")));
            }
            Err(error) => self.obstacles.push(format!("A full copy fails: {error}.")),
        }
        Ok(())
    }
}
