//! Reports what a migration from the old server would transfer, and what blocks it. Must change
//! nothing on either side.

mod dry_runs;

use std::collections::BTreeMap;

use anyhow::bail;
use client::{Client, Reply};
use console::progress::Progress;
use console::units::rounded_size;
use console::{print, text};
use messages::Level;
use store::MAX_VALUE;
use store::scope::DATABASES;

use crate::compare::{Key, describe_key};
use crate::files::UnsupportedData;
use crate::follow::preconditions::{self, StartMode};
use crate::follow::{FollowRequest, SMALL_BACKLOG};
use crate::inventory::{self, RaftCluster};
use crate::link::Link;
use crate::renamed_commands;
use crate::requests::{self, Scan, bytes, items, number, request};
use crate::source_server::Info;

/// The types that the cluster supports, as `TYPE` names them.
const TYPES: [&str; 6] = ["string", "hash", "list", "set", "zset", "stream"];
/// A pseudo-type for strings that exceed the cluster's limit on values.
const TOO_LONG: &str = "too long";

struct Plan<'a> {
    request: FollowRequest<'a>,
    old: Client,
    node: Client,
    /// The old server's `INFO`, read before the plan's own commands could affect its statistics.
    info: Info,
    /// The cluster's level.
    level: Level,
    /// The reason why only a full copy can show whether the data loads, if there is one.
    full_copy_reason: Option<&'static str>,
    facts: Vec<String>,
    warnings: Vec<String>,
    obstacles: Vec<String>,
}

/// Prints the plan. Fails if anything blocks the migration.
pub fn plan(request: FollowRequest) -> anyhow::Result<()> {
    let FollowRequest { server, at, .. } = request;
    let (ours, mut old) = (RaftCluster::at(at), server.connect()?);
    server.check_kind(&mut old)?;
    let (info, node) = (server.info(&mut old, "all")?, ours.connect()?);
    let [facts, warnings, obstacles] = Default::default();
    let (level, full_copy_reason) = (Level::NEWEST, None);
    let mut plan =
        Plan { request, old, node, info, level, full_copy_reason, facts, warnings, obstacles };
    plan.check_cluster(&ours)?;
    plan.check_keys()?;
    plan.check_memory()?;
    plan.check_commands()?;
    plan.check_renamed_commands();
    plan.check_functions();
    plan.check_users(&ours)?;
    plan.report_unmigrated_state();
    plan.check_permissions();
    plan.check_replication()?;
    plan.check_copy()?;
    let (kind, version) = inventory::version(&plan.info);
    print::line(format!(
        "From {kind} {version} at {server} to the cluster at {}.",
        plan.node.address()
    ))?;
    let parts = [
        ("What will be migrated", &plan.facts),
        ("What to know", &plan.warnings),
        ("What blocks the migration", &plan.obstacles),
    ];
    for (heading, lines) in parts.into_iter().filter(|(_, lines)| !lines.is_empty()) {
        print::line(format!("\n{heading}:\n  - {}", lines.join("\n  - ")))?;
    }
    if !plan.obstacles.is_empty() {
        bail!("the migration is blocked; nothing was changed");
    }
    Ok(print::line(
        "\nNothing blocks the migration, and nothing was changed. Without --plan, the migration \
         starts.",
    )?)
}

impl Plan<'_> {
    fn check_cluster(&mut self, ours: &RaftCluster) -> anyhow::Result<()> {
        let info = requests::info(&mut self.node, "raft")?;
        if info.number("raft_recovering") == Some(1) || info.number("raft_applied_index") == Some(0)
        {
            bail!(
                "{} has not caught up with a leader; specify another node with --at",
                self.node.address()
            );
        }
        let Some(level) = info.number("raft_level") else {
            bail!("{} is not a Raft node; --at must specify the cluster", self.node.address());
        };
        self.level = Level(level).max(Level::OLDEST_SERVED);
        let (status, keys) =
            (Link::new(ours.cluster()?).status()?, inventory::count_keys(&mut self.node)?);
        let FollowRequest { server, replace, .. } = self.request;
        match preconditions::decide_start(&status, keys > 0, server.address(), &self.info, replace)
        {
            Err(refusal) => self.obstacles.push(format!("At present {refusal}.")),
            Ok(StartMode::Resume) => self.facts.push("The cluster is already following it.".into()),
            Ok(StartMode::Begin { .. }) if keys > 0 => {
                self.warnings.push(format!("--replace removes the cluster's {keys} keys."));
            }
            Ok(StartMode::Begin { .. }) => {}
        }
        Ok(())
    }

    fn check_keys(&mut self) -> anyhow::Result<()> {
        let mut databases = inventory::databases(&mut self.old)?;
        databases.retain(|(number, _)| *number < DATABASES.into());
        let mut types = self.count_keys_by_type(&databases)?;
        let is_redis = inventory::version(&self.info).0 == "Redis";
        if types.contains_key("stream")
            && is_redis
            && inventory::major_minor_version(&self.info) >= (8, 6)
        {
            self.full_copy_reason = Some("streams may contain IDMP producer IDs");
        }
        let known = TYPES.iter().filter_map(|name| Some((types.remove(*name)?.0, name)));
        let known = Vec::from_iter(known);
        let total: u64 = known.iter().map(|(count, _)| count).sum();
        let each = Vec::from_iter(known.iter().map(|(count, name)| format!("{name} {count}")));
        let numbers = Vec::from_iter(databases.iter().map(|(number, _)| number.to_string()));
        self.facts.push(match total {
            0 => "No keys.".to_owned(),
            _ => format!("Keys: {total} ({}). Databases: {}.", each.join(", "), numbers.join(", ")),
        });
        for (kind, (count, first)) in types {
            let (what, loss) = match &*kind {
                TOO_LONG => (
                    format!("Strings above {}", rounded_size(MAX_VALUE as u64)),
                    UnsupportedData::LongStrings,
                ),
                "array" => ("Arrays".to_owned(), UnsupportedData::Arrays),
                _ => (format!("Keys of a module's type {kind}"), UnsupportedData::Modules),
            };
            self.report_loss(
                loss,
                format!("{what} cannot be migrated: {count}, such as {}.", describe_key(&first)),
            );
        }
        if let Some(text) = inventory::describe_unsupported_databases(&mut self.old)? {
            self.report_loss(UnsupportedData::Databases, text);
        }
        Ok(())
    }

    fn report_loss(&mut self, loss: UnsupportedData, text: String) {
        match self.request.drops.allow(loss) {
            true => self.warnings.push(text),
            false => self.obstacles.push(format!("{text} --drop {loss} continues without them.")),
        }
    }

    /// Scans all keys, and returns for each type their number and an example.
    fn count_keys_by_type(
        &mut self,
        databases: &[(u64, u64)],
    ) -> anyhow::Result<BTreeMap<String, (u64, Key)>> {
        let (mut types, mut progress, mut seen) = (BTreeMap::new(), Progress::default(), 0);
        let total: u64 = databases.iter().map(|(_, keys)| keys).sum();
        progress.begin("scanning the keys");
        for database in databases.iter().map(|(number, _)| *number as u8) {
            requests::select(&mut self.old, database)?;
            let mut scan = Scan::new();
            while let Some(keys) = scan.next_keys(&mut self.old)? {
                seen += keys.len();
                for (kind, key) in self.key_types(&keys)?.into_iter().zip(keys) {
                    types.entry(kind).or_insert((0, (database, key))).0 += 1;
                }
                progress.show(|| format!("scanned {seen} of about {total} keys"));
            }
        }
        types.remove("none");
        Ok(types)
    }

    fn key_types(&mut self, keys: &[Vec<u8>]) -> anyhow::Result<Vec<String>> {
        let requests = Vec::from_iter(keys.iter().map(|key| request!["TYPE", key]));
        let types = requests::ask_all(&mut self.old, &requests)?;
        let mut kinds = Vec::from_iter(types.iter().map(|it| bytes(it).escape_ascii().to_string()));
        let sizes = Vec::from_iter(keys.iter().zip(&kinds).map(|(key, kind)| match &**kind {
            "string" => request!["STRLEN", key],
            _ => request!["MEMORY", "USAGE", key, "SAMPLES", "100"],
        }));
        requests::send(&mut self.old, &sizes)?;
        for (size, kind) in requests::receive(&mut self.old, sizes.len())?.iter().zip(&mut kinds) {
            match &**kind {
                _ if number(size) <= Some(MAX_VALUE as i64) => {}
                "string" => *kind = TOO_LONG.to_owned(),
                _ => {
                    self.full_copy_reason =
                        Some("a collection may have an element that is too long")
                }
            }
        }
        Ok(kinds)
    }

    fn check_memory(&mut self) -> anyhow::Result<()> {
        let of = |name: &str| self.info.number(name).unwrap_or(0);
        let others = [
            "used_memory_startup",
            "mem_replication_backlog",
            "mem_clients_slaves",
            "mem_clients_normal",
        ];
        let data = of("used_memory").saturating_sub(others.map(of).iter().sum());
        let Some(limit) =
            requests::info(&mut self.node, "memory")?.number("maxmemory").filter(|it| *it > 0)
        else {
            return Ok(());
        };
        let sizes = format!(
            "The data uses {} on the old server, and the cluster's maxmemory is {}.",
            rounded_size(data),
            rounded_size(limit)
        );
        let advice = "Give the nodes more memory, or raise it with CONFIG SET maxmemory.";
        if data > limit {
            self.obstacles.push(format!("{sizes} {advice}"));
        } else if data > limit / 2 {
            self.warnings.push(format!("{sizes} It may need more memory in the cluster. {advice}"));
        } else {
            self.facts.push(format!("{sizes} It fits."));
        }
        Ok(())
    }

    /// Returns the commands that the old server has executed, with the number of calls.
    fn used_commands(info: &Info) -> Vec<(&str, u64)> {
        let used = info.fields().filter_map(|(name, counts)| {
            let calls = counts.split(',').find_map(|count| count.strip_prefix("calls="))?;
            Some((name.strip_prefix("cmdstat_")?, calls.parse::<u64>().ok().filter(|it| *it > 0)?))
        });
        Vec::from_iter(used)
    }

    fn check_commands(&mut self) -> anyhow::Result<()> {
        let used = Plan::used_commands(&self.info);
        let requests =
            Vec::from_iter(used.iter().map(|(name, _)| request!["COMMAND", "INFO", name]));
        let known = requests::ask_all(&mut self.node, &requests)?;
        let lacking = used.iter().zip(known).filter(|(_, known)| items(known) == [Reply::Nil]);
        let lacking = Vec::from_iter(lacking.map(|((name, calls), _)| {
            format!("{} ({calls})", text::plain(name).to_uppercase().replace('|', " "))
        }));
        if lacking.is_empty() {
            self.facts.push(
                "The cluster supports all commands that the old server has received since it \
                 started."
                    .into(),
            );
        } else {
            self.warnings.push(format!(
                "The old server has received commands that the cluster does not support: {}. \
                 Clients cannot use them here, and one that writes may break the link.",
                lacking.join(", ")
            ));
        }
        Ok(())
    }

    /// Reports renamed commands. The old server replicates them under their new names, which the
    /// cluster does not know.
    fn check_renamed_commands(&mut self) {
        let renamed = match renamed_commands::list(&mut self.old) {
            Ok(renamed) => renamed,
            Err(error) => {
                let text =
                    "A write command that has another name on the old server would break the link";
                return self.warnings.push(format!("{text}. That was not checked, since {error}."));
            }
        };
        let used = Plan::used_commands(&self.info);
        for command in renamed.iter().filter(|command| command.is_replicated) {
            let is_match = |name: &str| name.split('|').next() == Some(&command.name);
            let calls: u64 = used.iter().filter(|it| is_match(it.0)).map(|(_, calls)| calls).sum();
            let text = format!(
                "{} is renamed there, and may be replicated under its new name, which breaks the link",
                command.name.to_uppercase()
            );
            match calls {
                0 => self.warnings.push(format!("{text}. Do not use it during the migration.")),
                _ => self.obstacles.push(format!(
                    "{text}. It is in use (calls: {calls}). Undo the rename-command, or stop using \
                     it and send the old server CONFIG RESETSTAT."
                )),
            }
        }
    }

    fn report_unmigrated_state(&mut self) {
        if let Some(count @ 1..) = self.info.number("number_of_cached_scripts") {
            self.warnings.push(format!(
                "Cached scripts are not migrated: {count}. Clients get NOSCRIPT, after which \
                 most resend their scripts."
            ));
        }
        self.warnings
            .extend(inventory::describe_setting_differences(&mut self.old, &mut self.node));
    }

    fn check_replication(&mut self) -> anyhow::Result<()> {
        let (server, old) = (self.request.server, &mut self.old);
        if self.info.text("role") != Some("master") {
            self.warnings.push("It is a replica, so raft switch needs its master's URL.".into());
        }
        if let Some(size @ ..SMALL_BACKLOG) = self.info.number("repl_backlog_size") {
            self.warnings.push(format!(
                "Its repl-backlog-size is {}. If more is written while raft follow is \
                 disconnected, a new full copy is needed. Send it CONFIG SET repl-backlog-size \
                 256mb.",
                rounded_size(size)
            ));
        }
        self.warnings.extend(crate::incompatibilities::warnings(server, old, &self.info)?);
        self.warnings.extend(inventory::describe_sentinels(server, old)?.map(|text| text + "."));
        self.warnings.extend(inventory::why_cannot_fence(server, old)?.map(|why| why + "."));
        Ok(())
    }
}
