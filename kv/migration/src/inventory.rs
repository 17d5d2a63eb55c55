//! Inspects the old server and the cluster, for both the plan and the switch. Changes nothing.

use anyhow::anyhow;
use client::cluster::Cluster;
use client::{Client, Reply};
use console::exit::Failure;
use console::text;
use store::scope::DATABASES;

use crate::renamed_commands;
use crate::requests::{self, Request, bytes, items, number, request};
use crate::source_server::{Info, Server, TIMEOUT};

/// The setting that fences the old server, and its value.
pub const FENCE: (&str, &str) = ("min-replicas-to-write", "1000");

/// The settings that change what clients see.
const CLIENT_VISIBLE_SETTINGS: [&str; 2] = ["maxmemory-policy", "notify-keyspace-events"];
/// The commands that operators commonly disable by `rename-command`.
const COMMONLY_DISABLED_COMMANDS: [&str; 6] =
    ["flushall", "flushdb", "keys", "config", "eval", "monitor"];

/// The Raft cluster's addresses, as `--at` gives them.
#[derive(Clone)]
pub struct RaftCluster(Option<String>);

impl RaftCluster {
    pub fn at(at: Option<&str>) -> RaftCluster {
        RaftCluster(at.map(str::to_owned))
    }

    pub fn cluster(&self) -> Result<Cluster, Failure> {
        Cluster::new(self.0.as_deref())
    }

    /// Connects to the first data node that answers.
    pub fn connect(&self) -> anyhow::Result<Client> {
        let mut cluster = self.cluster()?;
        // Use `DBSIZE`, since a witness would answer `PING`.
        cluster.call(&["DBSIZE"]).map_err(|error| error.failure())?;
        connect(cluster.address())
    }

    /// Returns whether clients have to log in at the first data node that answers.
    pub fn requires_password(&self) -> anyhow::Result<bool> {
        let reply = self.ask_anonymously(request!["PING"])?;
        Ok(matches!(reply, Reply::Error(it) if it.starts_with("NOAUTH")))
    }

    /// Returns a data node's reply to a client that has not logged in.
    pub fn ask_anonymously(&self, request: Request) -> anyhow::Result<Reply> {
        let mut node = self.connect()?;
        requests::send(&mut node, &[request!["RESET"], request])?;
        Ok(requests::receive(&mut node, 2)?.remove(1))
    }
}

/// Returns whether clients have to log in at the cluster at these addresses, or it cannot be asked.
pub fn may_ask_password(at: Option<&str>) -> bool {
    RaftCluster::at(at).requires_password().unwrap_or(true)
}

/// Connects to one of our nodes.
pub fn connect(node: &str) -> anyhow::Result<Client> {
    Client::connect(node, TIMEOUT).map_err(|error| anyhow!("{node}: {}", client::reason(&error)))
}

/// Returns `Redis` or `Valkey`, and the version, by `INFO server`.
pub fn version(info: &Info) -> (&'static str, String) {
    match info.text("valkey_version") {
        Some(version) => ("Valkey", text::plain(version)),
        None => ("Redis", text::plain(info.text("redis_version").unwrap_or_default())),
    }
}

/// Returns the server's major and minor version, from `INFO server`.
pub fn major_minor_version(info: &Info) -> (u32, u32) {
    let (_, version) = version(info);
    let mut numbers = version.split('.').map(|number| number.parse().unwrap_or(0));
    (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0))
}

/// Returns a sentence for each setting of one server that clients would miss at the other.
pub fn describe_setting_differences(from: &mut Client, to: &mut Client) -> Vec<String> {
    let value = |client: &mut Client, name| {
        let pair = requests::ask(client, request!["CONFIG", "GET", name]).ok()?;
        Some(text::plain(&String::from_utf8_lossy(bytes(items(&pair).get(1)?))))
    };
    let mut all = Vec::from_iter(CLIENT_VISIBLE_SETTINGS.into_iter().filter_map(|name| {
        let wanted = value(from, name).filter(|it| !it.is_empty())?;
        (value(to, name).as_ref() != Some(&wanted)).then(|| {
            format!("Settings are not migrated. Send {}: config set {name} {wanted}", to.address())
        })
    }));
    let renamed =
        Vec::from_iter(renamed_commands::list(from).into_iter().flatten().map(|it| it.name));
    if !renamed.is_empty() {
        let (from, names) = (from.address(), renamed.join(", "));
        all.push(format!(
            "Commands are renamed only at {from}: {names}. After the switch, clients must use the \
             original names. Restrict those with ACL rules"
        ));
    }
    let is_disabled =
        |name: &&str| !renamed.iter().any(|it| it == name) && lacks_command(from, name);
    let disabled = Vec::from_iter(COMMONLY_DISABLED_COMMANDS.into_iter().filter(is_disabled));
    if !disabled.is_empty() {
        let (from, rules) = (from.address(), disabled.join(" -"));
        all.push(format!("Commands are disabled only at {from}. Give users the rules -{rules}"));
    }
    all
}

/// Returns whether a server says that it has no command of this name.
pub fn lacks_command(client: &mut Client, name: &str) -> bool {
    requests::ask(client, request!["COMMAND", "INFO", name])
        .is_ok_and(|it| items(&it) == [Reply::Nil])
}

/// Returns each database that has keys, and their number.
pub fn databases(client: &mut Client) -> anyhow::Result<Vec<(u64, u64)>> {
    let info = requests::info(client, "keyspace")?;
    let each = info.fields().filter_map(|(name, counts)| {
        let keys = counts.split(',').find_map(|count| count.strip_prefix("keys="))?;
        Some((name.strip_prefix("db")?.parse().ok()?, keys.parse().ok()?))
    });
    let mut all = Vec::from_iter(each);
    all.sort_unstable();
    Ok(all)
}

pub fn count_keys(client: &mut Client) -> anyhow::Result<u64> {
    Ok(databases(client)?.iter().map(|(_, keys)| keys).sum())
}

/// Returns a sentence about the keys in databases that the cluster does not have, if there are any.
pub fn describe_unsupported_databases(old: &mut Client) -> anyhow::Result<Option<String>> {
    let further = databases(old)?.into_iter().filter(|(number, _)| *number >= DATABASES.into());
    let further =
        Vec::from_iter(further.map(|(number, keys)| format!("{keys} in database {number}")));
    Ok((!further.is_empty()).then(|| {
        let (last, further) = (DATABASES - 1, further.join(", "));
        format!(
            "The cluster has no databases above {last}, so these keys are not migrated: {further}."
        )
    }))
}

/// Returns a sentence about the Sentinels that watch the old server, if there are any.
pub fn describe_sentinels(server: &Server, old: &mut Client) -> anyhow::Result<Option<String>> {
    let reply = server.call(old, &["PUBSUB", "NUMSUB", "__sentinel__:hello"])?;
    let count = match items(&reply).get(1).and_then(number) {
        Some(count) => count as usize,
        // `PUBSUB` may be forbidden. A Sentinel also names its connections.
        None => String::from_utf8_lossy(bytes(&server.call(old, &["CLIENT", "LIST"])?))
            .split(' ')
            .filter(|field| field.starts_with("name=sentinel-") && field.ends_with("-pubsub"))
            .count(),
    };
    Ok((count > 0).then(|| {
        format!(
            "Sentinels monitor {server}: {count}. They may promote a replica that is not fenced, \
             and its writes would be lost. Stop them before the switch, or use raft switch \
             --allow-sentinels"
        )
    }))
}

/// Returns why the switch cannot fence the old server, if it cannot.
pub fn why_cannot_fence(server: &Server, old: &mut Client) -> anyhow::Result<Option<String>> {
    // No server has this setting, so the error reveals whether `CONFIG SET` is allowed, without
    // changing anything.
    let probe = server.call(old, &["CONFIG", "SET", "is-config-set-allowed", "yes"])?;
    let may_set = matches!(probe, Reply::Error(error) if error.contains("is-config-set-allowed")
        && !error.starts_with("ERR unknown command"));
    let release = major_minor_version(&server.info(old, "server")?);
    let used = Info::of(&server.call(old, &["INFO", "commandstats"])?);
    let has_run = |name| used.as_ref().is_none_or(|used| used.text(name).is_some());
    let why = if !may_set || server.setting(old, FENCE.0)?.is_none() {
        "forbids CONFIG"
    } else if release < (7, 0) && ["cmdstat_eval", "cmdstat_evalsha"].into_iter().any(has_run) {
        "runs scripts, whose writes bypass the fence before Redis 7"
    } else {
        return Ok(None);
    };
    Ok(Some(format!(
        "{server} {why}, so the switch cannot fence it. With raft switch --fence-by-hand you stop \
         its writers yourself when prompted"
    )))
}
