//! The directives of Redis 6.2 to 8.8 and of Valkey, and what each is here.

use console::units;

use super::Directives;
use Meaning::{Command, Differs, Keys, Needless};

/// Makes the value of a key of a directive's first word, and of the other directives.
type Translation = fn(&str, &Directives) -> Option<String>;

/// What a directive is here. The first field of `Command` and `Differs` is the value with which
/// nothing is to be done.
pub(super) enum Meaning {
    Keys(&'static [(&'static str, Translation)]),
    /// `CONFIG SET` takes it, for the whole cluster.
    Command(Option<&'static str>),
    Differs(Option<&'static str>, &'static str),
    Needless(&'static str),
}

/// Each line of these counts, not only the last.
pub(super) const ADD_UP: [&str; 5] =
    ["include", "sentinel", "loadmodule", "rename-command", "user"];

/// Names, of which one that ends in `*` stands for all that begin so. The first row that fits counts.
#[rustfmt::skip]
pub(super) const ROWS: &[(&str, Meaning)] = &[
    ("port", Needless("the port is part of cluster.members")),
    ("bind", Differs(None, "a node listens on all interfaces, because the other members connect to its client port; clients on other hosts need a password, or client.protected = false")),
    ("tls-port", Keys(&[("tls.clients", tls_mode), ("tls.client_certificates", asks_certificates)])),
    ("tls-auth-clients", Keys(&[("tls.client_certificates", asks_certificates)])),
    ("tls-cert-file", Keys(&[("tls.certificate", with_tls)])),
    ("tls-key-file", Keys(&[("tls.key", with_tls)])),
    ("tls-ca-cert-file", Keys(&[("tls.authority", with_tls)])),
    ("tls-replication tls-cluster", Needless("cluster.secret encrypts all traffic between nodes")),
    ("protected-mode", Keys(&[("client.protected", protected)])),
    ("requirepass", Keys(&[("client.password", same)])),
    ("maxclients", Keys(&[("client.max_clients", same)])),
    ("proto-max-bulk-len", Keys(&[("client.max_request", size)])),
    ("cluster-enabled", Keys(&[("client.mode", |word, _| is_yes(word).then(|| "cluster".into()))])),
    ("maxmemory", Keys(&[("storage.maxmemory", size)])),
    ("maxmemory-policy", Keys(&[("storage.maxmemory_policy", same)])),
    ("loglevel", Keys(&[("log.level", log_level)])),
    ("notify-keyspace-events", Command(Some(""))),
    ("timeout", Command(Some("0"))),
    ("slowlog-log-slower-than", Command(Some("10000"))),
    ("slowlog-max-len", Command(Some("128"))),
    ("latency-monitor-threshold", Command(Some("0"))),
    ("dir", Differs(None, "each node needs its own new data directory, set by node.data")),
    ("databases", Differs(Some("16"), "there are always 16 databases")),
    ("user aclfile", Differs(None, "users are kept in the cluster's log; ACL SETUSER takes the same rules")),
    ("acl-pubsub-default", Differs(Some("resetchannels"), "a new user has no channel permissions unless its rules grant them")),
    ("rename-command", Differs(None, "commands cannot be renamed; deny one to a user with ACL SETUSER NAME -COMMAND")),
    ("loadmodule", Differs(None, "modules are not supported")),
    ("unixsocket*", Differs(None, "clients connect over TCP")),
    ("include", Differs(None, "the file was not found, and wildcards are not expanded: check the included files separately")),
    ("lua-time-limit busy-reply-threshold", Differs(None, "scripts are limited by the work they do, not by time; a script that exceeds the limit has no effect")),
    ("tcp-keepalive", Needless("idle connections are always probed after 60 seconds")),
    ("stream-node-max-entries", Differs(Some("100"), "it is always 100")),
    ("stream-node-max-bytes", Differs(Some("4096"), "it is always 4096")),
    ("tls-key-file-pass", Differs(None, "the key must not be encrypted")),
    ("tls-ca-cert-dir", Differs(None, "put the CA certificates into one file, tls.authority")),
    ("tls-auth-clients-user", Differs(Some("off"), "a client certificate does not authenticate a user")),
    ("tls-*", Needless("TLS 1.2 and 1.3 are supported, with a fixed set of ciphers")),
    ("daemonize pidfile supervised logfile syslog-*", Needless("a node runs in the foreground and logs to stderr")),
    ("save append* aof-* auto-aof-* no-appendfsync-on-rewrite rdb* dbfilename stop-writes-on-bgsave-error",
        Needless("every write is on the disks of a majority before it is acknowledged")),
    ("repl* slave* master* primary* min-replicas-* min-slaves-* cluster-* dual-channel-*",
        Needless("replication and failover are automatic")),
    ("client-output-buffer-limit client-query-buffer-limit maxmemory-clients tracking-table-max-keys acllog-max-len",
        Needless("buffers and tables have their own limits")),
    ("hash-max-* list-* set-max-* zset-max-* hll-* lazyfree-* active* hz dynamic-hz io-threads* jemalloc-* lfu-* \
      maxmemory-samples maxmemory-eviction-tenacity tcp-backlog disable-thp oom-score-* always-show-logo \
      set-proc-title proc-title-template locale-collate crash-* enable-* latency-tracking* sanitize-dump-payload",
        Needless("tuning that is specific to Redis")),
];

pub(super) fn find(rows: &'static [(&str, Meaning)], name: &str) -> Option<&'static Meaning> {
    let fits = |own: &str| own.strip_suffix('*').map_or(own == name, |own| name.starts_with(own));
    rows.iter().find(|(names, _)| names.split_whitespace().any(fits)).map(|(_, meaning)| meaning)
}

/// Returns all rows as a table in Markdown.
pub fn table() -> String {
    let row = |(names, meaning): &(&str, Meaning)| {
        let here = match meaning {
            Keys(keys) => Vec::from_iter(keys.iter().map(|(key, _)| format!("`{key}`"))).join(", "),
            Command(_) => "`CONFIG SET`, once, for the cluster".to_owned(),
            Differs(_, how) => (*how).to_owned(),
            Needless(why) => format!("not needed: {why}"),
        };
        format!("| `{}` | {here} |\n", Vec::from_iter(names.split_whitespace()).join("` `"))
    };
    format!("| directive | here |\n|---|---|\n{}", String::from_iter(ROWS.iter().map(row)))
}

fn is_yes(word: &str) -> bool {
    word.eq_ignore_ascii_case("yes")
}

pub(super) fn same(word: &str, _: &Directives) -> Option<String> {
    Some(word.to_owned())
}

/// In Redis, `1g` is less than `1gb`.
fn size(word: &str, _: &Directives) -> Option<String> {
    Some(units::size_in_redis(word.as_bytes()).map_or(word.to_owned(), |bytes| bytes.to_string()))
}

fn log_level(word: &str, _: &Directives) -> Option<String> {
    let word = word.to_lowercase();
    let ours = match &word[..] {
        "verbose" | "notice" => "info",
        "warning" => "warn",
        "nothing" => "off",
        same => same,
    };
    Some(ours.to_owned())
}

/// Returns the ports without and with TLS.
fn ports(all: &Directives) -> [Option<&str>; 2] {
    [all.value("port").or(Some("6379")), all.value("tls-port")].map(|it| it.filter(|it| *it != "0"))
}

/// A node has one port for clients, with and without TLS.
pub(super) fn client_port(all: &Directives) -> &str {
    let [plain, secure] = ports(all);
    secure.or(plain).unwrap_or("6379")
}

/// `bind`, Unix sockets and users are not carried over, so a server that relied on them stays protected.
fn protected(word: &str, all: &Directives) -> Option<String> {
    let is_everywhere =
        |host: &str| ["*", "::*", "::", "0.0.0.0"].contains(&host.trim_start_matches('-'));
    let is_open = all.value("bind").is_none_or(is_everywhere)
        && ports(all) != [None, None]
        && all.value("user").or(all.value("aclfile")).is_none();
    Some((is_yes(word) || !is_open).to_string())
}

/// A node refuses files that it would not use.
fn with_tls(word: &str, all: &Directives) -> Option<String> {
    ports(all)[1].map(|_| word.to_owned())
}

/// Returns what else a node needs for the TLS of this server.
pub(super) fn tls_advice(all: &Directives) -> Vec<String> {
    let advice = [
        (true, "each node's certificate must name its host, as written in cluster.members"),
        (
            all.value("tls-ca-cert-file").is_none(),
            "also set tls.authority, to the certificate of the CA",
        ),
        (
            ports(all)[0].is_some(),
            "clients with and without TLS share one port, and need no certificates",
        ),
    ];
    advice.iter().filter(|(applies, _)| *applies).map(|(_, text)| format!("TLS: {text}")).collect()
}

fn tls_mode(_: &str, all: &Directives) -> Option<String> {
    let [plain, secure] = ports(all);
    secure.map(|_| plain.map_or("required", |_| "allowed").to_owned())
}

/// Redis asks for them unless it is told otherwise. A node does so only if it requires TLS.
fn asks_certificates(_: &str, all: &Directives) -> Option<String> {
    let [plain, secure] = ports(all);
    secure
        .map(|_| (plain.is_none() && all.value("tls-auth-clients").is_none_or(is_yes)).to_string())
}
