//! Access protection of a cluster (password, secret and TLS): finds members that lack a protection
//! that others have, and chooses the protection of new nodes. Must never show a password or a
//! secret, and never omit one without saying so.

use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use admin::protocol::protection::{
    CERTIFICATES, Locks, PASSWORD, SECRET, TLS_CLIENTS, TLS_PEERS, USERS,
};
use client::status::{ClusterStatus, TroubleStatus};
use client::{Client, Reply, login};
use config::Transport;
use config::create::{CreatedNode, Protection};
use console::exit::{self, Failure};
use messages::{ClusterId, Level};

use crate::options;

/// Maximum time to wait for a member's reply.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Asks a node of this cluster which protections it has enabled. A refused request reveals the
/// protection that refused it.
pub fn ask(address: &str, cluster: &str) -> Locks {
    let reply = Client::connect(address, TIMEOUT)
        .map_err(|error| error.to_string())
        .and_then(|mut client| client.call(&["RAFT.STATUS"]).map_err(|error| error.to_string()));
    let (key, is_on) = match reply {
        Ok(Reply::Bulk(json)) => {
            let status = serde_json::from_slice::<ClusterStatus>(&json).ok();
            let ours = status.filter(|status| status.cluster == cluster);
            return ours.map(|status| status.protection).unwrap_or_default();
        }
        Ok(Reply::Error(text)) | Err(text) if login::is_about_password(&text) => (PASSWORD, true),
        Ok(Reply::Error(text)) | Err(text) if text.contains("only TLS") => (TLS_CLIENTS, true),
        Err(text) if text.contains(tls::NO_TLS) => (TLS_CLIENTS, false),
        _ => return Locks::new(),
    };
    Locks::from([(key.to_owned(), is_on)])
}

/// Returns a warning for each member that lacks a protection that another has, unless the cluster's
/// access policy provides it. `newcomer` is the name and address of a node that is about to join.
pub fn unprotected_members(
    status: &ClusterStatus,
    newcomer: Option<(&str, &str)>,
) -> Vec<TroubleStatus> {
    if status.members.len() == 1 && newcomer.is_none() {
        return Vec::new();
    }
    let members = status.members.iter().map(|member| (&*member.name, &*member.address));
    let nodes: Vec<(&str, Locks)> = thread::scope(|scope| {
        let ask = |(name, address)| scope.spawn(move || (name, ask(address, &status.cluster)));
        let asked: Vec<_> = members.chain(newcomer).map(ask).collect();
        asked.into_iter().filter_map(|thread| thread.join().ok()).collect()
    });
    let with = |key: &str| nodes.iter().find(|(_, locks)| locks.get(key) == Some(&true));
    let lack = |key: &str| with(key).map(|(other, _)| format!("{key}, as node {other} does"));
    let mut keys = vec![SECRET, TLS_PEERS];
    if status.level.is_some_and(|level| Level(level) < Level::FIFTEENTH) {
        keys.extend([TLS_CLIENTS, CERTIFICATES]);
        keys.extend(with(USERS).is_none().then_some(PASSWORD));
    }
    let warning = |(name, locks): &(&str, Locks)| {
        let off = keys.iter().copied().filter(|key| locks.get(*key) == Some(&false));
        let lacks: Vec<String> = off.filter_map(lack).collect();
        (!lacks.is_empty()).then(|| TroubleStatus {
            node: (*name).to_owned(),
            kind: "open".to_owned(),
            about: None,
            lasts_ms: 0,
            text: format!(
                "this node does not require {}; one open member opens the whole cluster",
                lacks.join(", nor ")
            ),
        })
    };
    nodes.iter().filter_map(warning).collect()
}

/// Returns the kinds of protection that the node at this address lacks, although all members have
/// them. The password is not among them, since the cluster itself requires it of a new member.
pub fn missing_at(address: &str, status: &ClusterStatus) -> Vec<String> {
    let mut lacked = ask(address, &status.cluster);
    lacked.retain(|key, is_on| !*is_on && ![PASSWORD, USERS].contains(&key.as_str()));
    let members = status.members.iter().map(|member| ask(&member.address, &status.cluster));
    // Through a tunnel, only the leader's own status may be known.
    let members = Vec::from_iter(members.chain([status.protection.clone()]));
    let is_everywhere = |key: &String| {
        members.iter().filter_map(|locks| locks.get(key)).min().is_some_and(|is_on| *is_on)
    };
    lacked.into_keys().filter(is_everywhere).collect()
}

/// Returns the protection specified by the command line and the environment.
pub fn given(options: &options::Protection) -> Result<Protection, Failure> {
    let found = options.like.as_deref().map_or_else(Protection::of_environment, Protection::like);
    found.map_err(|error| Failure::new(exit::CONFIGURATION, error.to_string()))
}

/// Returns the protection of a new cluster: `former` if there is one and `--like` is not given, and
/// otherwise what the options and the environment specify. A missing secret is generated, and with
/// `--secure` also a missing password.
pub fn for_new_cluster(
    options: &options::Protection,
    former: Option<Protection>,
    transport: Transport,
) -> Result<Protection, Failure> {
    let mut protection =
        former.filter(|_| options.like.is_none()).map_or_else(|| given(options), Ok)?;
    if options.secure {
        protection.password.get_or_insert_with(tls::draw);
    }
    protection.insecure |= options.insecure;
    if transport.supports_secret() && !options.insecure {
        protection.require_secret(tls::draw);
    }
    Ok(protection)
}

/// Returns the protection in the first of these files that configures a node of this cluster.
pub fn found_in(
    files: impl IntoIterator<Item = PathBuf>,
    cluster: ClusterId,
) -> Option<Protection> {
    let mut configs =
        files.into_iter().filter_map(|file| Some(config::load(Some(&file), &[]).ok()?.config));
    configs.find(|config| config.cluster == cluster).map(Protection::from)
}

/// Returns the configuration files in a directory.
pub fn files_in(directory: &Path) -> Vec<PathBuf> {
    let paths = directory.read_dir().into_iter().flatten().flatten().map(|file| file.path());
    let mut files = Vec::from_iter(paths.filter(|path| path.extension() == Some("toml".as_ref())));
    files.sort();
    files
}

/// Describes the protection in the files of new nodes, and any protection that was enabled before
/// (`was_on`) but is missing from them.
pub fn report(
    protection: &Protection,
    nodes: &[CreatedNode],
    was_on: impl Fn(&str) -> bool,
) -> String {
    let mut text = String::new();
    let [password, secret] = [&protection.password, &protection.secret].map(Option::is_some);
    let left_out = [
        (PASSWORD, !password && was_on(PASSWORD)),
        (SECRET, !secret && was_on(SECRET)),
        ("TLS", protection.had_tls || was_on(TLS_CLIENTS) || was_on(TLS_PEERS)),
    ];
    let left_out = Vec::from_iter(left_out.iter().filter(|(_, is)| *is).map(|(name, _)| *name));
    if !left_out.is_empty() {
        text += &format!(
            "not included in the new configuration files: {}; set them to the cluster's previous \
             values before you start a node\n",
            left_out.join(", ")
        );
    }
    if secret {
        text += "only nodes with the cluster.secret from the new files can connect\n";
    }
    if let Some(node) = nodes.first().filter(|_| password) {
        let file = node.file.display().to_string().replace('\'', r"'\''");
        text += &format!(
            "clients need the client.password from these files; for raft commands, run:\n  export \
             {}=\"$(sed -n 's/^password = //p' '{file}')\"\n",
            config::PASSWORD_VARIABLE
        );
    }
    text
}
