//! `raft init`: creates a cluster, with a configuration file and a data directory for each node.
//! Must never overwrite anything, and never write a file that `raft serve` would refuse.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use admin::protocol::protection as locks;
use admin::protocol::report::id;
use client::cluster::Cluster;
use client::login;
use client::status::{self, ClusterStatus, MemberStatus};
use config::create::{Created, Existing, Protection, create_cluster, create_joining};
use config::{Address, Member};
use console::exit::{self, Failure};
use console::print;
use messages::{ClusterId, NodeId};

use crate::node::{listen, protection};
use crate::options;

/// Runs the subcommand.
pub fn init(options: options::Init) -> anyhow::Result<()> {
    if let (Some(cluster), Some(member)) = (&options.join, &options.member) {
        return join(&options, cluster, member);
    }
    let transport = options.transport.unwrap_or_default();
    let ([directory], members) = paths_and_members("init", [options.folder], options.members)?;
    // Without `--secure`, do not copy credentials from this host's environment into the new files.
    let former = (!options.protection.secure).then(Protection::default);
    let protection = protection::for_new_cluster(&options.protection, former, transport)?;
    let cluster = create_cluster(None, &directory, &members, transport, &protection)?;
    print::text(report(&directory, &cluster, &protection, |_| false))?;
    listen::warn_of_outgoing_ports(&cluster.nodes);
    Ok(())
}

/// Creates the files of an additional node for a running cluster.
fn join(options: &options::Init, cluster: &str, member: &str) -> anyhow::Result<()> {
    let ([directory], address) =
        paths_and_members("init", [options.folder.clone()], vec![member.to_owned()])?;
    let given = protection::given(&options.protection)?;
    login::enable_as_node(given.password.as_ref(), given.secret.as_ref())?;
    let (cluster, locks) = query_cluster(cluster)?;
    let has = |key: &str| locks.get(key) == Some(&true);
    let beside = || protection::found_in(protection::files_in(&directory), cluster.cluster);
    let mut protection = options.protection.like.is_none().then(beside).flatten().unwrap_or(given);
    protection.insecure |= options.protection.insecure;
    protection.had_tls |= has(locks::TLS_PEERS);
    if protection.secret.is_none() && (has(locks::SECRET) || options.protection.secure) {
        let text = "a new node needs the secret of its cluster: pass a member's configuration file \
             with --like, or set $RAFT_CLUSTER_SECRET or $RAFT_CLUSTER_SECRET_FILE. Nothing was \
             changed";
        return Err(Failure::new(exit::CONFIGURATION, text).into());
    }
    let Created { nodes, .. } = create_joining(&directory, &cluster, &address[0], &protection)?;
    // The member may have refused to report its protection settings, and a new node knows no users
    // yet. So also consider the credentials that this command has used.
    let has_used = |variable| std::env::var_os(variable).is_some();
    let was_on = |key: &str| match key {
        locks::PASSWORD => has(key) || has_used(config::PASSWORD_VARIABLE),
        locks::TLS_CLIENTS => has(key) || has_used(config::tls::VARIABLES[0]),
        _ => has(key),
    };
    let (node, at) = (&nodes[0], &cluster.members[0].1.client);
    print::text(format!(
        "created node {} of cluster {:016x}\n{}start it:\n  raft serve --config {}\nthen add it:\n  \
         raft member add {} --at {at}\n",
        node.name,
        cluster.cluster.0,
        protection::report(&protection, &nodes, was_on),
        node.file.display(),
        node.client,
    ))?;
    Ok(())
}

/// Asks a cluster for its members, and for the protection settings of the member that answers.
fn query_cluster(addresses: &str) -> Result<(Existing, locks::Locks), Failure> {
    let mut cluster = Cluster::new(Some(addresses))?;
    let status = status::ask(&mut cluster)?;
    backup::ownership::require_cluster(&cluster, "raft init --join")?;
    let wrong = || Failure::new(exit::FAILED, format!("{addresses} has sent an incomplete status"));
    let transport = status.transport.as_ref().and_then(|name| name.parse().ok());
    let existing = Existing {
        cluster: ClusterId(id(&status.cluster).ok_or_else(wrong)?),
        members: members(&status).filter(|members| !members.is_empty()).ok_or_else(wrong)?,
        transport: transport.ok_or_else(wrong)?,
    };
    Ok((existing, protection::ask(cluster.address(), &status.cluster)))
}

/// Returns the id and addresses of each member whose address is known. Returns `None` if the node's
/// version does not report peer addresses.
pub fn members(status: &ClusterStatus) -> Option<Vec<(NodeId, Member)>> {
    let member = |member: &MemberStatus| {
        let (name, client) = (member.name.clone(), member.address.clone());
        Some((NodeId(id(&member.id)?), Member { name, client, peer: member.peer.clone()? }))
    };
    status.members.iter().filter(|it| !it.address.is_empty()).map(member).collect()
}

/// Returns the positional paths, the last of which is a directory, and the members' addresses.
/// Paths that follow `--members` are parsed as further members, so they are split off again here.
pub fn paths_and_members<const N: usize>(
    command: &str,
    given: [Option<PathBuf>; N],
    mut words: Vec<String>,
) -> Result<([PathBuf; N], Vec<Address>), Failure> {
    let wrong =
        |what: String| Failure::new(exit::USAGE, format!("{what}; see raft {command} --help"));
    let missing = given.iter().filter(|path| path.is_none()).count();
    let behind =
        words.iter().skip(1).rev().take(missing).take_while(|word| !word.contains(':')).count();
    let behind = words.split_off(words.len() - behind);
    let may_go_on =
        |last: &String| !last.contains(':') && (!last.contains(',') || last.ends_with(','));
    if let Some(word) = behind.first().filter(|word| !word.contains('/'))
        && words.last().is_some_and(may_go_on)
    {
        return Err(wrong(format!("'{word}' may be a host or a path; put DIR before --members")));
    }
    let mut paths = given.into_iter().flatten().chain(behind.into_iter().map(PathBuf::from));
    let paths = [(); N].map(|()| paths.next());
    if paths.iter().any(Option::is_none) {
        let name = if paths[0].is_none() && N > 1 { "FILE" } else { "DIR" };
        return Err(wrong(format!("{name} is missing")));
    }
    let paths = paths.map(Option::unwrap_or_default);
    let members =
        Address::named_list(&words.join(",")).map_err(|why| wrong(format!("--members: {why}")))?;
    for member in &members {
        let callable = member.clone().callable().map_err(|what| format!("expected {what}"));
        callable
            .and_then(|member| options::client_port(&member.port().to_string()))
            .map_err(|why| wrong(format!("--members: '{member}': {why}")))?;
    }
    Ok((paths, members))
}

/// Describes a new cluster, and how to start it. `was_on` returns whether a kind of protection may
/// have been enabled where its data came from.
pub fn report(
    directory: &Path,
    Created { cluster, nodes }: &Created,
    protection: &Protection,
    was_on: impl Fn(&str) -> bool,
) -> String {
    let plural = if nodes.len() == 1 { "node" } else { "nodes" };
    let (number, shown) = (nodes.len(), directory.display());
    let mut text = format!("created cluster {:016x} of {number} {plural} in {shown}\n", cluster.0);
    text.push_str(&format!("{}\n", describe_fault_tolerance(number)));
    let hosts: BTreeSet<&str> =
        nodes.iter().filter_map(|node| Some(node.client.rsplit_once(':')?.0)).collect();
    if hosts.len() > 1 {
        text.push_str("copy each file to its node's host, with the data directory next to it:\n");
        for node in nodes {
            let (file, data) = (node.file.display(), node.data.display());
            text.push_str(&format!("  {}: {file} and {data}\n", node.client));
        }
    }
    let is_local = |host: &&str| host.starts_with("127.") || ["localhost", "[::1]"].contains(host);
    if !hosts.iter().all(is_local) {
        if protection.password.is_none() {
            text.push_str(
                "set client.password in each file, or clients on other hosts are refused\n",
            );
        }
        if protection.secret.is_some() {
            text.push_str(
                "on each host, set $RAFT_CONFIG to the node's file, so that raft commands use the \
                 secret\n",
            );
        }
    }
    text.push_str(&protection::report(protection, nodes, was_on));
    text.push_str("start each node:\n");
    for node in nodes {
        text.push_str(&format!("  raft serve --config {}\n", node.file.display()));
    }
    let addresses: Vec<&str> = nodes.iter().map(|node| &*node.client).collect();
    text.push_str(&format!("then:\n  raft cli --at {}\n", addresses.join(",")));
    text
}

/// Describes how many failures a cluster of this size survives. If one more node would raise that
/// number, also describes the larger cluster; for a single node, a cluster of three.
fn describe_fault_tolerance(nodes: usize) -> String {
    let survives = match (nodes - 1) / 2 {
        0 => "it survives no failure".to_owned(),
        1 => "it survives the failure of 1 node".to_owned(),
        failures => format!("it survives the failure of {failures} nodes"),
    };
    let more = if nodes == 1 { 3 } else { nodes + 1 };
    if more % 2 == 0 {
        return survives;
    }
    format!("{survives}; {more} nodes survive the failure of {}", (more - 1) / 2)
}
