//! The keys of the configuration, each with its description and its range. Files, variables, flags,
//! `raft init` and `raft check-config` all use this table. The defaults are those of [`Config`].

use std::time::Duration;

use console::units;
use messages::ClusterId;
use servers::lifecycle::settings_checks;

use super::config::{ClientMode, POLICIES};
use super::document::quoted;
use super::tls::Mode;
use super::values::{
    NEVER, choice, cluster_id, duration, duration_or_never, listen_address, listen_address_or_off,
    log_level, name, optional_file, path, set, show_duration, show_file, size, whole_number,
    yes_or_no,
};
use super::{Key, LogFormat, Transport, Unavailable, password, secret};

/// All keys, in the order of the file.
pub static KEYS: &[Key] = &[
    Key {
        name: "node.name",
        short: "name",
        required: true,
        comment: "the name of this node, as in cluster.members",
        read: |config, value| set(&mut config.name, name(value)),
        show: |config| quoted(&config.name),
    },
    Key {
        name: "node.data",
        short: "data",
        required: true,
        comment: "the data directory; a relative path is resolved against this file's directory",
        read: |config, value| set(&mut config.data, path(value).ok_or("the path of a directory")),
        show: |config| quoted(&config.data.to_string_lossy()),
    },
    Key {
        name: "node.memory",
        short: "memory",
        required: false,
        comment: "the memory that this node may use; 0: the lowest of cgroup, ulimit and RAM",
        read: |config, value| set(&mut config.memory, size(value, 0..=1 << 50)),
        show: |config| quoted(&units::size_text(config.memory)),
    },
    Key {
        name: "node.priority",
        short: "priority",
        required: false,
        comment: "the up-to-date voter with the highest priority becomes leader",
        read: |config, value| set(&mut config.priority, whole_number(value, 0..=1_000_000)),
        show: |config| config.priority.to_string(),
    },
    Key {
        name: "node.standalone",
        short: "standalone",
        required: false,
        comment: "whether this node runs alone, without cluster.members, on port 6379",
        read: |config, value| set(&mut config.is_standalone, yes_or_no(value)),
        show: |config| config.is_standalone.to_string(),
    },
    Key {
        name: "node.witness",
        short: "witness",
        required: false,
        comment: "whether this node only votes and keeps recent writes, without the data",
        read: |config, value| set(&mut config.witness, yes_or_no(value)),
        show: |config| config.witness.to_string(),
    },
    Key {
        name: "node.standby",
        short: "standby",
        required: false,
        comment: "whether this host is at the second site, whose nodes do not vote until they take over",
        read: |config, value| set(&mut config.standby, yes_or_no(value)),
        show: |config| config.standby.to_string(),
    },
    Key {
        name: "cluster.id",
        short: "cluster-id",
        required: true,
        comment: "the cluster's id, the same on every node; generated when the cluster is created",
        read: |config, value| set(&mut config.cluster, cluster_id(value).map(ClusterId)),
        show: |config| quoted(&format!("{:016x}", config.cluster.0)),
    },
    Key {
        name: "cluster.auto_upgrade",
        short: "cluster-auto-upgrade",
        required: false,
        comment: "raise the cluster's level, which rules out a rollback, once every member has run \
                  a new version this long; \"never\": wait for `raft upgrade`",
        read: |config, value| set(&mut config.auto_upgrade, duration_or_never(value)),
        show: |config| config.auto_upgrade.map_or_else(|| quoted(NEVER), show_duration),
    },
    Key {
        name: "cluster.readmit",
        short: "cluster-readmit",
        required: false,
        comment: "whether a node whose data directory is empty rejoins and resyncs from the others",
        read: |config, value| set(&mut config.readmit, yes_or_no(value)),
        show: |config| config.readmit.to_string(),
    },
    Key {
        name: secret::FIRST[0],
        short: "cluster-secret",
        required: false,
        comment: "the shared secret that authenticates nodes and encrypts their traffic; empty for none",
        read: |config, value| config.secret.read(value),
        show: |config| config.secret.show(),
    },
    Key {
        name: secret::FIRST[1],
        short: "cluster-secret-file",
        required: false,
        comment: "a file that holds the secret instead",
        read: |config, value| set(&mut config.secret.file, optional_file(value)),
        show: |config| show_file(config.secret.file.as_ref()),
    },
    Key {
        name: secret::SECOND[0],
        short: "cluster-second-secret",
        required: false,
        comment: "a second secret to accept during a rotation; \"none\" admits nodes without a secret",
        read: |config, value| config.second_secret.read(value),
        show: |config| config.second_secret.show(),
    },
    Key {
        name: secret::SECOND[1],
        short: "cluster-second-secret-file",
        required: false,
        comment: "a file that holds the second secret instead",
        read: |config, value| set(&mut config.second_secret.file, optional_file(value)),
        show: |config| show_file(config.second_secret.file.as_ref()),
    },
    Key {
        name: "cluster.insecure",
        short: "cluster-insecure",
        required: false,
        comment: "whether other hosts may reach the peer port without a secret or TLS",
        read: |config, value| set(&mut config.insecure, yes_or_no(value)),
        show: |config| config.insecure.to_string(),
    },
    Key {
        name: "peer.listen",
        short: "peer-listen",
        required: false,
        comment: "the address to listen on for other nodes; default: this member's peer address",
        read: |config, value| set(&mut config.peer_listen, listen_address(value)),
        show: |config| quoted(&config.peer_listen),
    },
    Key {
        name: "peer.transport",
        short: "peer-transport",
        required: false,
        comment: "protocol between nodes, the same on all: \"zeromq\" or \"tcp\"",
        read: |config, value| set(&mut config.transport, choice(value, Transport::NAMES)),
        show: |config| quoted(&config.transport.to_string()),
    },
    Key {
        name: "client.listen",
        short: "client-listen",
        required: false,
        comment: "the address to listen on for clients; default: this member's client address",
        read: |config, value| set(&mut config.client_listen, listen_address(value)),
        show: |config| quoted(&config.client_listen),
    },
    Key {
        name: password::KEY,
        short: "client-password",
        required: false,
        comment: "the password for clients, the same on all nodes; empty for none",
        read: |config, value| set(&mut config.password, password::read(value)),
        show: |config| {
            password::show(config.password.as_ref().filter(|_| config.password_file.is_none()))
        },
    },
    Key {
        name: password::FILE_KEY,
        short: "client-password-file",
        required: false,
        comment: "a file that holds the password instead",
        read: |config, value| set(&mut config.password_file, optional_file(value)),
        show: |config| show_file(config.password_file.as_ref()),
    },
    Key {
        name: "client.protected",
        short: "client-protected",
        required: false,
        comment: "whether clients on other hosts are refused while no password is set",
        read: |config, value| set(&mut config.protected, yes_or_no(value)),
        show: |config| config.protected.to_string(),
    },
    Key {
        name: "client.timeout",
        short: "client-timeout",
        required: false,
        comment: "every request is answered within this time, including the wait for a leader",
        read: |config, value| {
            set(&mut config.client_timeout, duration(value, settings_checks::TIMEOUT))
        },
        show: |config| show_duration(config.client_timeout),
    },
    Key {
        name: "client.max_request",
        short: "client-max-request",
        required: false,
        comment: "maximum size of a request or transaction",
        read: |config, value| set(&mut config.max_request, size(value, 1 << 10..=64 << 20)),
        show: |config| quoted(&units::size_text(config.max_request)),
    },
    Key {
        name: "client.max_clients",
        short: "client-max-clients",
        required: false,
        comment: "maximum number of clients",
        read: |config, value| set(&mut config.max_clients, whole_number(value, 1..=1_000_000)),
        show: |config| config.max_clients.to_string(),
    },
    Key {
        name: "client.max_waiting",
        short: "client-max-waiting",
        required: false,
        comment: "maximum size of all unanswered requests",
        read: |config, value| set(&mut config.max_waiting, size(value, 1 << 20..=1 << 40)),
        show: |config| quoted(&units::size_text(config.max_waiting)),
    },
    Key {
        name: "client.stall",
        short: "client-stall",
        required: false,
        comment: "disconnects a client that has not read its replies for this long",
        read: |config, value| {
            let range = Duration::from_millis(100)..=Duration::from_secs(3_600);
            set(&mut config.stall, duration(value, range))
        },
        show: |config| show_duration(config.stall),
    },
    Key {
        name: "client.unavailable",
        short: "client-unavailable",
        required: false,
        comment: "the error code while there is no leader: \"clusterdown\", or \"loading\", after \
                  which workers such as Celery's retry",
        read: |config, value| set(&mut config.unavailable, choice(value, Unavailable::NAMES)),
        show: |config| quoted(&config.unavailable.to_string()),
    },
    Key {
        name: "client.mode",
        short: "client-mode",
        required: false,
        comment: "the topology reported to clients: \"plain\" (only the leader is a master), \
                  \"master\" (every node is a master) or \"cluster\" (Redis Cluster)",
        read: |config, value| set(&mut config.mode, choice(value, ClientMode::NAMES)),
        show: |config| quoted(ClientMode::NAMES[config.mode as usize].0),
    },
    Key {
        name: "client.sentinel",
        short: "client-sentinel",
        required: false,
        comment: "the address at which Sentinel clients find the leader, or \"off\"; default: \
                  the client address, with its port + 20000",
        read: |config, value| set(&mut config.sentinel, listen_address_or_off(value)),
        show: |config| quoted(&config.sentinel),
    },
    Key {
        name: "client.sentinel_name",
        short: "client-sentinel-name",
        required: false,
        comment: "the master name that Sentinel clients ask for",
        read: |config, value| set(&mut config.sentinel_name, name(value)),
        show: |config| quoted(&config.sentinel_name),
    },
    Key {
        name: "http.listen",
        short: "http-listen",
        required: false,
        comment: "the address of /metrics, /livez and /readyz, or \"off\"",
        read: |config, value| set(&mut config.http_listen, listen_address_or_off(value)),
        show: |config| quoted(&config.http_listen),
    },
    Key {
        name: "tls.clients",
        short: "tls-clients",
        required: false,
        comment: "TLS for clients: \"off\" or \"required\"; \"allowed\" and \"preferred\" also accept plaintext",
        read: |config, value| set(&mut config.tls.clients, choice(value, Mode::NAMES)),
        show: |config| quoted(config.tls.clients.name()),
    },
    Key {
        name: "tls.peers",
        short: "tls-peers",
        required: false,
        comment: "TLS between nodes, with the same values",
        read: |config, value| set(&mut config.tls.peers, choice(value, Mode::NAMES)),
        show: |config| quoted(config.tls.peers.name()),
    },
    Key {
        name: "tls.certificate",
        short: "tls-certificate",
        required: false,
        comment: "a PEM file with this node's certificate, followed by any intermediate ones",
        read: |config, value| set(&mut config.tls.certificate, optional_file(value)),
        show: |config| show_file(config.tls.certificate.as_ref()),
    },
    Key {
        name: "tls.key",
        short: "tls-key",
        required: false,
        comment: "a PEM file with the private key of that certificate",
        read: |config, value| set(&mut config.tls.key, optional_file(value)),
        show: |config| show_file(config.tls.key.as_ref()),
    },
    Key {
        name: "tls.authority",
        short: "tls-authority",
        required: false,
        comment: "a PEM file with the CA certificates that this node trusts",
        read: |config, value| set(&mut config.tls.authority, optional_file(value)),
        show: |config| show_file(config.tls.authority.as_ref()),
    },
    Key {
        name: "tls.client_certificates",
        short: "tls-client-certificates",
        required: false,
        comment: "whether clients must also present a certificate",
        read: |config, value| set(&mut config.tls.client_certificates, yes_or_no(value)),
        show: |config| config.tls.client_certificates.to_string(),
    },
    Key {
        name: "tls.public_certificate",
        short: "tls-public-certificate",
        required: false,
        comment: "a PEM file with a certificate from any CA, which is presented to applications \
                  instead of the node's",
        read: |config, value| set(&mut config.public_certificate, optional_file(value)),
        show: |config| show_file(config.public_certificate.as_ref()),
    },
    Key {
        name: "tls.public_certificate_key",
        short: "tls-public-certificate-key",
        required: false,
        comment: "a PEM file with the private key of that certificate",
        read: |config, value| set(&mut config.public_certificate_key, optional_file(value)),
        show: |config| show_file(config.public_certificate_key.as_ref()),
    },
    Key {
        name: "raft.heartbeat",
        short: "heartbeat",
        required: false,
        comment: "the interval between a leader's heartbeats",
        read: |config, value| {
            set(&mut config.heartbeat, duration(value, settings_checks::HEARTBEAT))
        },
        show: |config| show_duration(config.heartbeat),
    },
    Key {
        name: "raft.election",
        short: "election",
        required: false,
        comment: "a leader is replaced when it has been silent for 1 to 1.5 times this long, and steps down when no majority has answered it for this long",
        read: |config, value| set(&mut config.election, duration(value, settings_checks::ELECTION)),
        show: |config| show_duration(config.election),
    },
    Key {
        name: "raft.max_busy",
        short: "max-busy",
        required: false,
        comment: "how long a node may be busy with one request before the others treat it as failed",
        read: |config, value| {
            set(&mut config.max_busy, duration(value, Duration::ZERO..=Duration::from_secs(600)))
        },
        show: |config| show_duration(config.max_busy),
    },
    Key {
        name: "raft.max_uncommitted",
        short: "max-uncommitted",
        required: false,
        comment: "maximum size of writes not yet stored by a majority",
        read: |config, value| set(&mut config.max_uncommitted, size(value, 1 << 20..=1 << 40)),
        show: |config| quoted(&units::size_text(config.max_uncommitted)),
    },
    Key {
        name: "raft.max_in_flight",
        short: "max-in-flight",
        required: false,
        comment: "maximum size of log entries, or of a snapshot, in flight to a follower",
        read: |config, value| set(&mut config.max_in_flight, size(value, 64 << 10..=1 << 30)),
        show: |config| quoted(&units::size_text(config.max_in_flight)),
    },
    Key {
        name: "storage.maxmemory",
        short: "maxmemory",
        required: false,
        comment: "the cluster's data size limit; 0: up to half of the smallest voter's memory",
        read: |config, value| set(&mut config.maxmemory, size(value, 0..=1 << 50)),
        show: |config| quoted(&units::size_text(config.maxmemory)),
    },
    Key {
        name: "storage.maxmemory_policy",
        short: "maxmemory-policy",
        required: false,
        comment: "the eviction policy at that limit, as in Redis, such as \"allkeys-lru\"",
        read: |config, value| {
            set(&mut config.maxmemory_policy, choice(value, &POLICIES.map(|name| (name, name))))
        },
        show: |config| quoted(config.maxmemory_policy),
    },
    Key {
        name: "storage.retention",
        short: "storage-retention",
        required: false,
        comment: "how long the log, including deleted data, stays on disk for point-in-time recovery; 0: off",
        read: |config, value| {
            set(&mut config.retention, duration(value, Duration::ZERO..=Duration::from_hours(8760)))
        },
        show: |config| show_duration(config.retention),
    },
    Key {
        name: "storage.retention_size",
        short: "storage-retention-size",
        required: false,
        comment: "the disk space for that history; it never uses more than a tenth of the volume",
        read: |config, value| set(&mut config.retention_size, size(value, 0..=1 << 50)),
        show: |config| quoted(&units::size_text(config.retention_size)),
    },
    Key {
        name: "storage.segment",
        short: "storage-segment",
        required: false,
        comment: "the size of a segment of the write-ahead log",
        read: |config, value| set(&mut config.segment, size(value, 1 << 20..=1 << 30)),
        show: |config| quoted(&units::size_text(config.segment)),
    },
    Key {
        name: "storage.snapshot",
        short: "storage-snapshot",
        required: false,
        comment: "a snapshot is taken when the log has grown by this, or by the last snapshot's size if larger",
        read: |config, value| set(&mut config.snapshot, size(value, 64 << 10..=1 << 40)),
        show: |config| quoted(&units::size_text(config.snapshot)),
    },
    Key {
        name: "storage.snapshot_rate",
        short: "storage-snapshot-rate",
        required: false,
        comment: "maximum size of snapshot data sent to a follower or a backup per second; 0: adapts to the client load",
        read: |config, value| {
            let rate = size(value, 0..=0).or_else(|_| size(value, 64 << 10..=1 << 40));
            set(&mut config.snapshot_rate, rate.map_err(|sizes| sizes + ", or 0"))
        },
        show: |config| quoted(&units::size_text(config.snapshot_rate)),
    },
    Key {
        name: "storage.verify",
        short: "storage-verify",
        required: false,
        comment: "how often data is compared between the nodes and files are scrubbed; 0: never",
        read: |config, value| {
            set(&mut config.verify, duration(value, Duration::ZERO..=Duration::from_hours(168)))
        },
        show: |config| show_duration(config.verify),
    },
    Key {
        name: "witness.log",
        short: "witness-log",
        required: false,
        comment: "on a witness: the disk space for writes that a data node has not received",
        read: |config, value| set(&mut config.witness_log, size(value, 1 << 20..=1 << 50)),
        show: |config| quoted(&units::size_text(config.witness_log)),
    },
    Key {
        name: "witness.abandon_after",
        short: "witness-abandon-after",
        required: false,
        comment: "on a witness: once that space is full, continue without a data node that has \
                  been down this long; \"never\": refuse writes",
        read: |config, value| set(&mut config.abandon_after, duration_or_never(value)),
        show: |config| config.abandon_after.map_or_else(|| quoted(NEVER), show_duration),
    },
    Key {
        name: "log.level",
        short: "log-level",
        required: false,
        comment: "\"error\", \"warn\", \"info\", \"debug\", \"trace\" or \"off\"",
        read: |config, value| set(&mut config.log_level, log_level(value)),
        show: |config| quoted(&config.log_level.to_string().to_lowercase()),
    },
    Key {
        name: "log.format",
        short: "log-format",
        required: false,
        comment: "the log format: \"text\" or \"json\"",
        read: |config, value| {
            let choices = [("text", LogFormat::Text), ("json", LogFormat::Json)];
            set(&mut config.log_format, choice(value, &choices))
        },
        show: |config| quoted(&config.log_format.to_string()),
    },
];
