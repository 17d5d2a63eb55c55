//! Turns a configuration into the settings of a node's parts, for every kind of node.

use std::sync::Arc;
use std::time::Duration;

use admin::protocol::archives::ArchiveStatus;
use admin::protocol::status::Names;
use admin::server::takeover::Requests;
use config::Config;
use messages::Contact;
use servers::group::server::ServerSettings;
use servers::lifecycle::StartParameters;
use servers::node::start::NodeSettings;
use servers::os::threads::Interrupt;
use servers::peers::addresses::ConfiguredAddresses;
use servers::storage::application::Application;
use servers::storage::{Identity, Options};
use servers::transport::Network;
use states::Micros;

use crate::Security;

/// Size of a snapshot from which a node does not hold it in memory beside its old data, in bytes.
const LARGE_SNAPSHOT: u64 = 8 << 20;

/// Returns the sizes of the log's files.
pub fn log_options(config: &Config) -> Options {
    let default = Options::default();
    let first_segment = default.first_segment.min(config.segment);
    Options { first_segment, segment: config.segment, ..Options::DEFAULT }
}

/// Returns the connections to the listed members, and to those that a leader has named.
pub fn network(config: &Config, start: &StartParameters, security: &Security) -> Network {
    let peers = config.members.iter().map(|member| (member.name.clone(), member.peer.clone()));
    let (listen, peers) = (config.peer_listen.clone(), peers.collect());
    let network = config.transport.network(listen, peers, security.peers.clone());
    let network = network.reporting_stray_calls(Arc::clone(&security.stray_calls));
    let is_listed = |member: &Contact| {
        config.members.iter().any(|listed| start.identity.member(&listed.name) == Some(member.node))
    };
    let unlisted = start.members.iter().filter(|it| !is_listed(it) && !it.peer.is_empty());
    network.with_members(unlisted.map(|it| (it.node, it.peer.clone())).collect())
}

/// Returns the settings of a node. Its memory is unlimited unless the configuration is
/// [fitted](Config::fitted).
pub fn node_settings(config: &Config, start: &StartParameters, network: Network) -> NodeSettings {
    let configured = |member: &config::Member| {
        let config::Member { name, client, peer } = member.clone();
        (name, ConfiguredAddresses { peer, client })
    };
    let if_limited = |bytes| if config.memory == 0 { u64::MAX } else { bytes };
    NodeSettings {
        directory: config.data.clone(),
        expected: start.identity.expected(),
        outdated_up_to: start.outdated_up_to,
        above: start.above,
        log: log_options(config),
        network,
        configured: config.members.iter().map(configured).collect(),
        config: config.rules(),
        server: ServerSettings {
            may_be_quarantined: true,
            client_timeout: Micros::from(config.client_timeout),
            waiting_bytes: usize::try_from(config.max_waiting).unwrap_or(usize::MAX),
            max_busy: Micros::from(config.max_busy),
            snapshot_bytes: config.snapshot,
            log_bytes: if_limited(config.memory / 8),
            unloads_from: if_limited(LARGE_SNAPSHOT),
            snapshot_rate: config.snapshot_rate,
            auto_upgrade: config.auto_upgrade.map(Micros::from),
            has_outdated_archiver: ArchiveStatus::stored_in(&config.data)
                .is_some_and(|report| report.is_outdated()),
            priority: config.priority,
            verify_every: Micros::from(config.verify),
            kind: config.kind().data_directory_kind(),
            is_detached: start.is_detached,
            witness_log: config.witness_log,
            abandon_after: config.abandon_after.map(Micros::from),
            ..ServerSettings::default()
        },
        on_leadership: Box::new(|_| {}),
        is_guest: false,
        interrupt: Interrupt::default(),
    }
}

/// Returns the settings of a node's administration.
pub fn admin_settings(
    config: &Config,
    identity: &Identity,
    security: &Security,
    application: &Application,
    takeover: Option<Requests>,
) -> admin::AdminSettings {
    let certificates = Arc::clone(&security.certificates);
    admin::AdminSettings {
        application: application.name().map(str::to_owned),
        names: names(config, identity),
        data: config.data.clone(),
        segment: config.segment,
        snapshot_rate: config.snapshot_rate,
        listed: config.members.len(),
        is_standalone: config.is_standalone,
        kind: config.kind(),
        is_at_standby_site: config.standby,
        takeover,
        locks: admin::protocol::protection::of(config),
        agreed: config::agreement::values(config, application.name().is_some()),
        certificates: Box::new(move || certificates()),
        dialer: security.dialer.clone(),
        pool: security.pool.clone(),
    }
}

/// Returns what a node knows of the members without its log.
pub(crate) fn names(config: &Config, identity: &Identity) -> Names {
    Names {
        cluster: identity.cluster,
        members: admin::client::members::known(identity, &config.members),
        silent_after: silent_after(config),
        transport: config.transport.to_string(),
    }
}

/// Returns the time without a leader's messages after which an election has certainly begun.
pub fn silent_after(config: &Config) -> Duration {
    config.election.mul_f64(1.5)
}
