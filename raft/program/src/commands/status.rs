//! `raft status`: shows the cluster as one node sees it, completed with what the leader and the
//! other members report.

pub(super) mod verdict;

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::thread;
use std::time::Duration;

use admin::protocol::archives::ArchiveStatus;
use admin::protocol::disk::DiskStatus;
use admin::protocol::health::Health;
use admin::protocol::protection::Locks;
use admin::protocol::status::Embedded;
use admin::protocol::upgrade::UpgradeStatus;
use client::Client;
use client::cluster::Cluster;
use client::status::{self, ClusterStatus, MemberStatus};
use comfy_table::{CellAlignment, Table, presets};
use config::limits::Limit;
use console::exit::{self, Failure};
use console::{print, text, units};
use jiff::{SignedDuration, Timestamp};
use messages::{Level, NodeKind};
use testbed::view::Info;

use crate::diagnosis::summary::{archive_lines, level_problem, newest_reports, warnings};
use crate::diagnosis::survey::{self, Survey};
use crate::node::protection;
use crate::options;
use crate::terminal::screen;

/// The program that each member runs, by member name. Only the member itself can report this.
type Versions = BTreeMap<String, Program>;

enum Program {
    Store { version: String, disk: Option<DiskStatus>, archives: Vec<ArchiveStatus> },
    Embedded(Embedded),
}

/// Runs the subcommand.
pub fn status(options: options::Status) -> anyhow::Result<()> {
    let mut cluster = Cluster::new(options.at.as_deref())?;
    if let Some(node) = &options.can_stop {
        return verdict::check_stop(node, || {
            let (status, _, health) =
                complete_status(status::ask(&mut cluster)?, cluster.address());
            Ok((status, health))
        });
    }
    if !options.watch {
        return show(&mut cluster, &options);
    }
    loop {
        if std::io::stdout().is_terminal() {
            print::text("\x1b[H\x1b[2J")?;
        } else if options.output == "table" {
            print::line(format_args!("{:.0}", Timestamp::now()))?;
        }
        if let Err(error) = show(&mut cluster, &options) {
            match exit::verdict(&error) {
                (exit::UNAVAILABLE, None) => (),
                (exit::UNAVAILABLE, Some(line)) => print::line(line)?,
                _ => return Err(error),
            }
        }
        if options.output == "table" {
            print::line("")?;
        }
        thread::sleep(Duration::from_secs(1));
    }
}

fn show(cluster: &mut Cluster, options: &options::Status) -> anyhow::Result<()> {
    let asked = status::ask(cluster)?;
    let ((mut status, versions, health), open) = thread::scope(|scope| {
        let open = scope.spawn(|| protection::unprotected_members(&asked, None));
        (complete_status(asked.clone(), cluster.address()), open.join().unwrap_or_default())
    });
    status.troubles.extend(open);
    let (lags, kinds) = (&status.standby_lag_ms, status.kinds());
    let kind_of = |member: &MemberStatus| kinds.get(&member.name).copied();
    if options.output == "json" {
        let mut json = json(&status, &versions)?;
        json["health"] = serde_json::to_value(health)?;
        json["standby_lag_ms"] = serde_json::to_value(lags)?;
        for (place, member) in status.members.iter().enumerate() {
            json["members"][place]["kind"] = kind_of(member).map(NodeKind::name).into();
        }
        print::line(json)?;
    } else {
        print::line(table(&status, &versions, health.as_ref()))?;
        // The row of a silent member does not show its kind.
        for member in status.members.iter().filter(|it| it.role.as_deref() == Some("silent")) {
            if let Some(kind @ (NodeKind::Witness | NodeKind::Standby)) = kind_of(member) {
                print::line(format_args!("silent node {} is a {kind}", text::plain(&member.name)))?;
            }
        }
        for (name, lag) in lags.iter().filter_map(|(name, lag)| Some((text::plain(name), (*lag)?)))
        {
            print::line(format_args!("standby {name} is {:.1} s behind", lag as f64 / 1e3))?;
        }
        if options.limits {
            print::line(limits(&status, screen::width()))?;
        }
    }
    match status.leader {
        Some(_) => Ok(()),
        None => Err(Failure::quiet(exit::UNAVAILABLE).into()),
    }
}

/// Completes the status of the node that answered: adds each member's own report on its role and
/// its log, and the leader's report on the followers. Also returns the members' versions and the
/// leader's health verdict.
fn complete_status(
    status: ClusterStatus,
    address: &str,
) -> (ClusterStatus, Versions, Option<Health>) {
    let survey = survey::ask(&status, address, |client| Ok(version(client)));
    merge(status, survey)
}

/// Returns the verdict for the live page. `first` is the status of the node at `address`.
pub(super) fn for_page(first: ClusterStatus, address: &str) -> serde_json::Value {
    // Do not ask for versions: the page has them already, and its user may lack the permission for
    // `INFO`.
    let survey = survey::ask(&first, address, |_| Ok(None));
    let (status, _, health) = merge(first, survey);
    verdict::for_page(&status, health.as_ref())
}

fn merge(
    mut status: ClusterStatus,
    Survey { answers, failures, leader: newest, health, .. }: Survey<Option<String>>,
) -> (ClusterStatus, Versions, Option<Health>) {
    let ours = Vec::from_iter(answers.iter().map(|(status, _)| status).chain(&newest));
    let leader = ours.iter().filter(|answer| answer.role == "leader").max_by_key(|a| a.term);
    let current = leader.filter(|leader| leader.term >= status.term);
    status.standby_lag_ms = current.map(|it| it.standby_lag_ms.clone()).unwrap_or_default();
    if let Some(leader) = current {
        status.leader = Some(leader.node.clone());
        status.leader_address = leader.leader_address.clone();
        status.term = leader.term;
        status.survives = health.as_ref().map(|health| health.survives);
        (status.level, status.upgrade) = (leader.level, leader.upgrade.clone());
    }
    for member in &mut status.members {
        let said = |answer: &&ClusterStatus| -> Option<MemberStatus> {
            answer.members.iter().find(|row| row.name == member.name).cloned()
        };
        let by_itself = ours.iter().find(|answer| answer.node == member.name).and_then(said);
        let by_leader = leader.and_then(said);
        let is_silent = failures.iter().all(|failure| failure.node != member.name);
        merge_member(member, by_itself, by_leader, is_silent);
    }
    status.troubles = warnings(leader.copied(), &ours, &status);
    status.troubles.extend(failures);
    let program = |(answer, version): (ClusterStatus, Option<String>)| {
        let ClusterStatus { node, embedded, disk, archives, .. } = answer;
        let store = || Some(Program::Store { version: version?, disk, archives });
        Some((node, embedded.map(Program::Embedded).or_else(store)?))
    };
    (status, answers.into_iter().filter_map(program).collect(), health)
}

fn merge_member(
    member: &mut MemberStatus,
    by_itself: Option<MemberStatus>,
    by_leader: Option<MemberStatus>,
    is_silent: bool,
) {
    match (by_itself, &by_leader) {
        (Some(own), _) => {
            member.role = own.role;
            member.commit = own.commit;
            member.applied = own.applied;
            member.last = own.last;
        }
        // Show the node as silent already, because the health verdict stops counting it before the
        // leader reports it as silent.
        (None, Some(seen)) if is_silent && seen.replicates == Some(false) => {
            member.role = Some("silent".into());
        }
        (None, Some(seen)) => member.role = seen.role.clone(),
        (None, None) if is_silent => member.role = Some("silent".into()),
        (None, None) => {}
    }
    if let Some(seen) = by_leader {
        member.matched = seen.matched;
        member.level = seen.level;
        member.clock_ahead_ms = seen.clock_ahead_ms;
        member.lag_ms = seen.lag_ms;
        member.frames = seen.frames;
        member.replicates = seen.replicates;
    }
}

/// Asks a node of the store for its version. That is only available in `INFO`, for which the user
/// may lack the permission.
fn version(client: &mut Client) -> Option<String> {
    Some(Info::ask(client, "server").ok()??.text("raft_version")?.to_owned())
}

fn archives(versions: &Versions) -> impl Iterator<Item = &ArchiveStatus> {
    versions.values().flat_map(|program| match program {
        Program::Store { archives, .. } => &archives[..],
        Program::Embedded(_) => &[],
    })
}

/// Returns a line that says how far back point-in-time recovery can go, on the member with the
/// longest history.
fn recovery_range_line(versions: &Versions) -> Option<String> {
    let reaches = versions.iter().filter_map(|(name, program)| {
        let Program::Store { disk: Some(disk), .. } = program else { return None };
        Some((disk.recoverable_from_index?, name, disk))
    });
    let (_, name, disk) = reaches.min_by_key(|(index, ..)| *index)?;
    // Round up, so that `--until` accepts the printed time.
    let since =
        Timestamp::from_second(disk.recoverable_from_us?.div_ceil(1_000_000) as i64).ok()?;
    let ago = SignedDuration::from_secs(Timestamp::now().duration_since(since).as_secs().max(0));
    let [used, budget] =
        [disk.retained_bytes, disk.retention_budget_bytes].map(units::rounded_size);
    let name = text::plain(name);
    Some(format!(
        "point-in-time recovery can go back {ago:#}, to {since} (node {name} retains {used} of \
         {budget})\n"
    ))
}

/// Returns the application info of the embedded member that reports the highest cluster version.
fn application(versions: &Versions) -> Option<&Embedded> {
    let embedded = versions.values().filter_map(|program| match program {
        Program::Store { .. } => None,
        Program::Embedded(embedded) => Some(embedded),
    });
    embedded.max_by_key(|it| it.cluster_version)
}

/// Returns the status as JSON, with the details that only each member knows about itself, such as
/// its version.
fn json(status: &ClusterStatus, versions: &Versions) -> serde_json::Result<serde_json::Value> {
    // These fields describe only the node that happened to answer.
    let (lifecycle, disk, protection, embedded) = (None, None, Locks::new(), None);
    let common = ClusterStatus { lifecycle, disk, protection, embedded, ..status.clone() };
    let mut json = serde_json::to_value(common)?;
    for (place, member) in status.members.iter().enumerate() {
        let row = &mut json["members"][place];
        row["version"] = match versions.get(&member.name) {
            None => serde_json::Value::Null,
            Some(Program::Store { version, disk, .. }) => {
                row["disk"] = serde_json::to_value(disk)?;
                version.as_str().into()
            }
            Some(Program::Embedded(embedded)) => {
                row["application_version"] = embedded.application_version.into();
                embedded.raft_version.as_str().into()
            }
        };
    }
    json["archives"] = serde_json::to_value(newest_reports(archives(versions)))?;
    if let Some(embedded) = application(versions) {
        json["application"] = embedded.application.as_str().into();
        json["cluster_version"] = embedded.cluster_version.into();
    }
    Ok(json)
}

fn table(status: &ClusterStatus, versions: &Versions, health: Option<&Health>) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.set_header([
        "node", "address", "role", "match", "commit", "applied", "last", "heard", "version",
    ]);
    for member in &status.members {
        let number = |number: Option<u64>| number.map_or("-".into(), |number| number.to_string());
        table.add_row([
            member.name.clone(),
            member.address.clone(),
            member.role.clone().unwrap_or_else(|| "-".into()),
            number(member.matched),
            number(member.commit),
            number(member.applied),
            number(member.last),
            member.lag_ms.map_or("-".into(), |lag| format!("{lag} ms ago")),
            match versions.get(&member.name) {
                None => "-".into(),
                Some(Program::Store { version, .. }) => text::plain(version),
                Some(Program::Embedded(it)) => {
                    text::plain(&format!("{} (raft {})", it.application_version, it.raft_version))
                }
            },
        ]);
    }
    for column in table.column_iter_mut().skip(3) {
        column.set_cell_alignment(CellAlignment::Right);
    }
    let warnings: String = status.troubles.iter().map(|each| survey::line(each) + "\n").collect();
    let application = application(versions).map_or_else(String::new, |it| {
        format!("application {:?}, version {}\n", it.application, it.cluster_version)
    });
    let mut reach = recovery_range_line(versions).unwrap_or_default();
    reach.extend(archive_lines(archives(versions)).into_iter().map(|line| line + "\n"));
    let details = health.into_iter().flat_map(|health| verdict::details(status, health));
    let details: String = details.map(|line| line + "\n").collect();
    let (table, summary) = (lines(&mut table).join("\n"), summary(status, health));
    format!("{table}\n{warnings}{application}{reach}{details}{summary}")
}

/// Renders a table as lines, with minimal padding.
pub fn lines(table: &mut Table) -> Vec<String> {
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table.lines().map(|line| line.trim_end().to_owned()).collect()
}

/// Formats the usage and the limits of the node that answered.
fn limits(status: &ClusterStatus, width: usize) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.set_header(["holds", "used", "limit", "key", "at the limit"]);
    for limit in &status.limits {
        table.add_row([
            limit.name.replace('_', " "),
            limit.used_text(),
            limit.limit_text(),
            limit.key.clone().unwrap_or_else(|| "-".into()),
            limit.then.clone(),
        ]);
    }
    let mut lines = lines(&mut table);
    if lines.iter().any(|line| line.chars().count() > width) {
        lines = narrow_limits(status, width);
    }
    format!("\nnode {}\n{}", status.node, lines.join("\n"))
}

/// Formats the usage and the limits for a narrow terminal, with what happens at a limit on a line
/// of its own.
fn narrow_limits(status: &ClusterStatus, width: usize) -> Vec<String> {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.set_header(["holds", "used", "limit", "key"]);
    for limit in &status.limits {
        let used = Limit { also: None, ..limit.clone() }.used_text();
        let key = limit.key.clone().unwrap_or_else(|| "-".into());
        table.add_row([limit.name.replace('_', " "), used, limit.limit_text(), key]);
    }
    let mut lines = lines(&mut table).into_iter();
    let mut text: Vec<String> = lines.next().into_iter().collect();
    for (line, limit) in lines.zip(&status.limits) {
        let also = limit.also.as_ref().map(|also| format!("{also}; ")).unwrap_or_default();
        text.push(line);
        text.push(screen::wrapped(&format!("  {also}at the limit: {}", limit.then), width));
    }
    text
}

fn summary(status: &ClusterStatus, health: Option<&Health>) -> String {
    let verdict = verdict::summary(status.term, status.leader.as_deref(), health);
    if status.leader.is_none() {
        return verdict;
    }
    let lease = match status.lease_ms {
        0 => String::new(),
        millis => format!("; read lease {millis} ms"),
    };
    format!("{verdict}{lease}{}", level(status))
}

/// Returns a line about the cluster's level, or an empty string if no upgrade is pending.
fn level(status: &ClusterStatus) -> String {
    if let Some(problem) = level_problem(status) {
        return format!("\n{problem}: run `raft upgrade`");
    }
    let Some(level) = status.level.filter(|level| *level < Level::NEWEST.0) else {
        return String::new();
    };
    let outlook = match &status.upgrade {
        Some(UpgradeStatus::InSeconds(seconds)) => {
            let minutes = seconds.div_ceil(60);
            let (hours, minutes) = (minutes / 60, minutes % 60);
            format!("rises by itself in {hours} h {minutes} min, or now with `raft upgrade`")
        }
        Some(UpgradeStatus::WaitsFor(members)) => {
            let reasons = members.iter().map(|(name, reason)| format!("node {name} {reason}"));
            format!("not rising by itself while {}", Vec::from_iter(reasons).join(", and "))
        }
        None => {
            let is_older =
                |member: &&MemberStatus| member.level.is_some_and(|known| known <= level);
            let older = Vec::from_iter(status.members.iter().filter(is_older).map(|it| &*it.name));
            if older.is_empty() {
                return String::new();
            }
            format!("an older version runs on {}", older.join(", "))
        }
    };
    format!("\nlevel {level} of {}: {}", Level::NEWEST, text::plain(&outlook))
}
