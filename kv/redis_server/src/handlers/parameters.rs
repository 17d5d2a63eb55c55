//! `CONFIG`: the few parameters that clients and load generators ask a Redis for, under their
//! names in Redis. Must never become a second list of the node's own configuration.

use std::collections::BTreeMap;
use std::time::Duration;

use admin::server::audit::Change;
use config::ClientMode;
use console::units;
use servers::group::api::{NodeRefusal, Outcome};
use store::Deferral;
use store::arguments::Arguments;
use store::capacity::{Policy, Setting};
use store::event_commands::NotificationSettings;
use store::events::keys::Classes;
use store::memory_commands::Gauge;
use store::parameters::Values;
use store::users::access_policy::TlsFloor;
use store::{access_commands, glob, memory_commands, parameter_commands, reply};

use crate::connection_state::{Call, ConnectionState, quoted};
use crate::fetch::{Fetched, LocalOnlyReason};
use crate::protocol::{MAX_PATTERN_BYTES, PATTERNS_TOO_LONG};
use crate::replies::{OperationInfo, Replies};
use crate::server::RedisServer;
use crate::server::login::Login;
use crate::server::runtime_config::Parameter;
use crate::server::settings::Settings;

pub(crate) const HELP: &[&str] = &[
    "CONFIG <subcommand> [<argument> ...]",
    "GET <pattern> ...: parameters under their names in Redis.",
    "SET <name> <value> ...: changes maxmemory, maxmemory-policy, notify-keyspace-events,",
    "    changes-max-bytes, loglevel, maxclients, timeout, tls-floor and those of SLOWLOG and",
    "    LATENCY for the cluster, and those of replicas at this node until it stops.",
    "RESETSTAT: sets this node's counts of requests, errors and connections to zero.",
];

/// Parameters whose values never change.
const FIXED_PARAMETERS: &[(&str, &str)] = &[
    // Every write is on the disks of a majority before it is acknowledged.
    ("appendfsync", "always"),
    ("appendonly", "yes"),
    ("cluster-enabled", "no"),
    ("databases", "16"),
    ("latency-tracking", "yes"),
    // Followers take writes, and hand them to the leader.
    ("replica-read-only", "no"),
    ("slave-read-only", "no"),
    ("save", ""),
    ("stream-node-max-bytes", "4096"),
    ("stream-node-max-entries", "100"),
    // The program configures this interval on its listening sockets.
    ("tcp-keepalive", "60"),
];

fn read_only_parameters(settings: &Settings) -> Vec<(&'static str, String)> {
    let fixed = FIXED_PARAMETERS.iter().map(|&(name, value)| (name, value.to_string()));
    let own = [
        ("port", settings.port.to_string()),
        ("proto-max-bulk-len", settings.max_request.to_string()),
    ];
    fixed.chain(own).collect()
}

const MAXMEMORY: &str = "maxmemory";
const MAXMEMORY_POLICY: &str = "maxmemory-policy";

const NOTIFY_KEYSPACE_EVENTS: &str = "notify-keyspace-events";
const CHANGES_MAX_BYTES: &str = "changes-max-bytes";

const TLS_FLOOR: &str = "tls-floor";

/// Minimum size of the change feed, in bytes. A smaller one could hardly hold a single change.
const MIN_FEED_BYTES: u64 = 1000;

fn event_parameters(
    NotificationSettings { notified, feed_bytes }: NotificationSettings,
) -> [(&'static str, String); 2] {
    [
        (NOTIFY_KEYSPACE_EVENTS, notified.unwrap_or_default().to_string()),
        (CHANGES_MAX_BYTES, feed_bytes.unwrap_or(0).to_string()),
    ]
}

/// Returns the names and values of `maxmemory` and `maxmemory-policy`, as they were explicitly set.
fn memory_parameters(setting: Setting) -> [(&'static str, String); 2] {
    let policy = setting.policy.unwrap_or_default().name();
    [(MAXMEMORY, setting.bytes.unwrap_or(0).to_string()), (MAXMEMORY_POLICY, policy.to_owned())]
}

/// Returns the parameters that match any of the names or patterns. As in Redis, a parameter
/// requested by name is returned with the name spelled as in the request.
fn matching_parameters(all: &[(&str, String)], asked: Arguments) -> BTreeMap<Vec<u8>, String> {
    let mut found = BTreeMap::new();
    for asked in asked {
        let is_pattern = asked.iter().any(|byte| b"*?[".contains(byte));
        let lower = asked.to_ascii_lowercase();
        for (name, value) in all {
            if is_pattern && glob::matches(&lower, name.as_bytes()) {
                found.insert(name.as_bytes().to_vec(), value.clone());
            } else if lower == name.as_bytes() {
                found.insert(asked.to_vec(), value.clone());
            }
        }
    }
    found
}

/// Executes `CONFIG GET name...`.
pub(crate) fn config_get(state: &mut ConnectionState, call: Call) {
    let server = call.node.server;
    if call.arguments.size() > MAX_PATTERN_BYTES {
        return reply::error(call.out, PATTERNS_TOO_LONG);
    }
    let confirmed = call.node.fetched.gauge.clone();
    let is_known = confirmed.is_some() || server.has_data(call.node.status);
    let Gauge { capacity, notifications: telling, .. } =
        confirmed.unwrap_or_else(|| server.memory.gauge());
    let mut replicated = [memory_parameters(capacity.setting), event_parameters(telling)].concat();
    // A witness does not have these settings. A pattern only leaves them out.
    if !server.kind().holds_data() {
        let is_replicated = |asked: &[u8]| {
            replicated.iter().any(|(it, _)| asked.eq_ignore_ascii_case(it.as_bytes()))
        };
        if call.arguments.clone().any(is_replicated) {
            let refusal = Outcome::Refused(NodeRefusal::Witness);
            let info = OperationInfo { name: "config", writes: false };
            Replies::of(Some(&refusal), server).next(info, call.out);
            return;
        }
        replicated.clear();
    }
    if !is_known && !matching_parameters(&replicated, call.arguments.clone()).is_empty() {
        return reply::error(call.out, &server.not_caught_up_error());
    }
    let mut all = [read_only_parameters(&server.settings), replicated].concat();
    all.extend(Parameter::all().map(|(name, each)| (name, server.parameter_text(each))));
    let users = server.access_control.mirror.users();
    all.extend(users.agreed_policy().map(|it| (TLS_FLOOR, it.adopted().tls.name().to_owned())));
    if server.mode == ClientMode::Cluster {
        all.push(("cluster-enabled", "yes".to_owned())); // the last value of a name counts
    }
    let found = matching_parameters(&all, call.arguments);
    state.protocol.put_map(found.len(), call.out);
    for (name, value) in found {
        reply::bulk(call.out, &name);
        reply::bulk(call.out, value.as_bytes());
    }
}

/// Executes `CONFIG SET name value...`, atomically.
pub(crate) fn config_set(state: &mut ConnectionState, call: Call) {
    let server = call.node.server;
    let Changes { server_parameters, memory_setting, telling, tls_floor } =
        match parse_changes(&server.settings, call.arguments) {
            Ok(changes) => changes,
            Err(text) => return reply::error(call.out, &text),
        };
    let Fetched { gauge, config_outcome, local_only_reason, .. } = call.node.fetched;
    let (in_force, told) =
        gauge.as_ref().map(|it| (it.capacity.setting, it.notifications)).unwrap_or_default();
    let changed = [
        (
            "the memory limit",
            memory_parameters(memory_setting.or(in_force)) != memory_parameters(in_force),
        ),
        (
            "the setting for notifications or the change feed",
            event_parameters(telling.or(told)) != event_parameters(told),
        ),
        (TLS_FLOOR, tls_floor.is_some()),
    ];
    if let Some(outcome) = config_outcome {
        let mut replies = Replies::of(Some(outcome), server);
        match replies.next(OperationInfo { name: "config", writes: true }, call.out) {
            Some(error) if error.starts_with(b"-") => {
                return call.out.extend_from_slice(Deferral::split(error).1);
            }
            Some(_) => {}
            None => return,
        }
    } else if gauge.is_none() && (memory_setting, telling, tls_floor) != Default::default() {
        return reply::error(call.out, &server.not_caught_up_error());
    } else if let Some((what, _)) = changed.iter().find(|(_, differs)| *differs) {
        let error = format!("ERR CONFIG SET failed - {what} cannot be changed inside MULTI");
        return reply::error(call.out, &error);
    }
    // If the connection has neither submitted the change nor found a reason not to, the command is
    // inside `MULTI`.
    let local_only_reason =
        local_only_reason.or(config_outcome.is_none().then_some(LocalOnlyReason::InTransaction));
    let mut local_changes = server_parameters;
    local_changes.retain(|(parameter, _)| !parameter.is_shared() || local_only_reason.is_some());
    set_on_this_node(server, &state.login, &local_changes, local_only_reason);
    reply::ok(call.out);
}

fn set_on_this_node(
    server: &RedisServer,
    login: &Login,
    values: &[(Parameter, i64)],
    local_only_reason: Option<LocalOnlyReason>,
) {
    if values.is_empty() {
        return;
    }
    let names = values.iter().map(|(parameter, _)| parameter.name().as_bytes());
    Change::new(login.actor(), "config|set", names).done(None);
    for &(parameter, value) in values {
        // Of the old and the new log level, the more verbose one decides whether this is logged.
        let was_logged = log::log_enabled!(log::Level::Warn);
        let warn = || {
            if let Some(why) = local_only_reason.filter(|_| parameter.is_shared()) {
                let (name, value) = (parameter.name(), parameter.text(value));
                log::warn!(
                    "{name} is {value} on this node only, and until it restarts, because {why}"
                );
            }
        };
        was_logged.then(warn);
        server.set_parameter(parameter, value);
        (!was_logged).then(warn);
    }
}

/// What a valid `CONFIG SET` changes for the whole cluster.
pub(crate) struct ClusterChanges {
    /// The commands that set parameters of the store.
    store_commands: Vec<Vec<u8>>,
    /// The names of the store parameters that are set.
    names: Vec<&'static str>,
    /// The parameters that the nodes' servers share.
    pub shared: Values,
}

impl ClusterChanges {
    /// Returns `None` if the request is invalid.
    pub fn of(server: &RedisServer, words: Arguments) -> Option<ClusterChanges> {
        let Changes { server_parameters, memory_setting, telling, tls_floor } =
            parse_changes(&server.settings, words).ok()?;
        let stated = [
            (MAXMEMORY, memory_setting.bytes.is_some()),
            (MAXMEMORY_POLICY, memory_setting.policy.is_some()),
            (NOTIFY_KEYSPACE_EVENTS, telling.notified.is_some()),
            (CHANGES_MAX_BYTES, telling.feed_bytes.is_some()),
            (TLS_FLOOR, tls_floor.is_some()),
        ];
        let limit =
            (memory_setting != Setting::default()).then(|| memory_commands::set(memory_setting));
        let telling = (telling != NotificationSettings::default()).then(|| telling.command());
        let shared = server_parameters.into_iter().filter(|(parameter, _)| parameter.is_shared());
        Some(ClusterChanges {
            store_commands: tls_floor
                .map(access_commands::set_tls_floor)
                .into_iter()
                .chain(telling)
                .chain(limit)
                .collect(),
            names: stated.into_iter().filter_map(|(name, is_set)| is_set.then_some(name)).collect(),
            shared: shared.map(|(it, value)| (it.name().to_owned(), it.text(value))).collect(),
        })
    }

    pub fn changes_store(&self) -> bool {
        !self.store_commands.is_empty()
    }

    /// Returns the commands for the log entry and their audit record, or `None` if there is nothing
    /// to submit.
    pub fn into_commands(self, login: &Login) -> Option<(Vec<Vec<u8>>, Change)> {
        let ClusterChanges { store_commands: mut commands, names, shared } = self;
        commands.extend((!shared.is_empty()).then(|| parameter_commands::set(&shared)));
        let names = names.into_iter().chain(shared.keys().map(|name| &name[..])).map(str::as_bytes);
        (!commands.is_empty()).then(|| (commands, Change::new(login.actor(), "config|set", names)))
    }
}

/// The changes that a `CONFIG SET` requests, grouped by where they are applied.
#[derive(Default)]
struct Changes {
    server_parameters: Vec<(Parameter, i64)>,
    memory_setting: Setting,
    telling: NotificationSettings,
    tls_floor: Option<TlsFloor>,
}

fn parse_changes(settings: &Settings, mut words: Arguments) -> Result<Changes, String> {
    if !words.len().is_multiple_of(2) {
        return Err(reply::SYNTAX_ERROR.into());
    }
    let (mut changes, count) = (Changes::default(), words.len() / 2);
    while let Some(word) = words.next() {
        let is_named = |name: &str| word.eq_ignore_ascii_case(name.as_bytes());
        let name = quoted(word);
        let failed = |why: &str| {
            format!("ERR CONFIG SET failed (possibly related to argument {name}) - {why}")
        };
        if let Some((_, value)) =
            read_only_parameters(settings).iter().find(|(name, _)| is_named(name))
        {
            let given = words.shift();
            let number = match is_named("tcp-keepalive") {
                true => units::duration_in(Duration::from_secs(1), given),
                false => units::size_in_redis(given),
            };
            // Accept Redis's default of 300 seconds, which tools set: probing sooner serves the
            // same purpose.
            if (is_named("tcp-keepalive") && (given == b"300" || number == Some(300)))
                || given.eq_ignore_ascii_case(value.as_bytes())
                || number.is_some_and(|number| number.to_string() == *value)
            {
                continue;
            }
            return Err(failed("can't set immutable config"));
        }
        if is_named(TLS_FLOOR) {
            let given = words.shift();
            let floor = TlsFloor::ALL.iter().find(|it| given.eq_ignore_ascii_case(it.1.as_bytes()));
            let unknown = || failed("argument must be off, offered, required or certificates");
            changes.tls_floor = Some(floor.ok_or_else(unknown)?.0);
            // The store may refuse it, and would then still apply the others.
            return if count == 1 { Ok(changes) } else { Err(failed("it must be set alone")) };
        }
        if is_named(NOTIFY_KEYSPACE_EVENTS) || is_named(CHANGES_MAX_BYTES) {
            let NotificationSettings { notified, feed_bytes } = &mut changes.telling;
            let is_repeated = if is_named(NOTIFY_KEYSPACE_EVENTS) {
                notified.replace(Classes::parse(words.shift()).map_err(failed)?).is_some()
            } else {
                let size = units::size_in_redis(words.shift()).map(|size| size as u64);
                let size = size.filter(|size| !(1..MIN_FEED_BYTES).contains(size));
                let wrong = || failed("argument must be 0, or a memory value of at least 1kb");
                feed_bytes.replace(size.ok_or_else(wrong)?).is_some()
            };
            if is_repeated {
                return Err(failed("duplicate parameter"));
            }
            continue;
        }
        if is_named(MAXMEMORY) || is_named(MAXMEMORY_POLICY) {
            let Setting { bytes, policy } = &mut changes.memory_setting;
            let is_repeated = if is_named(MAXMEMORY) {
                let size = units::size_in_redis(words.shift());
                bytes
                    .replace(size.ok_or_else(|| failed("argument must be a memory value"))? as u64)
                    .is_some()
            } else {
                let known = || Vec::from_iter(Policy::names()).join(", ");
                let unknown =
                    || failed(&format!("argument(s) must be one of the following: {}", known()));
                policy.replace(Policy::named(words.shift()).ok_or_else(unknown)?).is_some()
            };
            if is_repeated {
                return Err(failed("duplicate parameter"));
            }
            continue;
        }
        let Some((_, parameter)) = Parameter::all().find(|(name, _)| is_named(name)) else {
            return Err(format!(
                "ERR Unknown option or number of arguments for CONFIG SET - {name}"
            ));
        };
        if changes.server_parameters.iter().any(|(earlier, _)| *earlier == parameter) {
            return Err(failed("duplicate parameter"));
        }
        changes
            .server_parameters
            .push((parameter, parameter.parse(words.shift()).map_err(|why| failed(&why))?));
    }
    Ok(changes)
}

pub(crate) fn config_resetstat(_: &mut ConnectionState, call: Call) {
    let server = call.node.server;
    server.statistics.take();
    server.access_control.acl_log.borrow_mut().counts = Default::default();
    server.shared_hub.iter().for_each(|shared_hub| shared_hub.events.counts().reset());
    reply::ok(call.out);
}
