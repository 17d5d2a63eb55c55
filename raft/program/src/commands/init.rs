//! `raft init`: creates a cluster, with a configuration file and a data folder for each node. Must
//! never overwrite anything, and never write a file that `raft serve` would refuse.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use client::cluster::Cluster;
use client::status::{self, ClusterStatus, MemberStatus};
use config::create::{Created, Existing, create_cluster, create_joining};
use config::{Address, Member};
use console::exit::{self, Failure};
use console::print;
use messages::{ClusterId, NodeId};

use super::listen;
use crate::options;

/// Runs the subcommand.
pub fn init(options: options::Init) -> anyhow::Result<()> {
    if let (Some(cluster), Some(member)) = (&options.join, &options.member) {
        return join(&options, cluster, member);
    }
    let transport = options.transport.unwrap_or_default();
    let ([folder], members) = paths_and_members("init", [options.folder], options.members)?;
    let cluster = create_cluster(&folder, &members, transport)?;
    print::text(report(&folder, &cluster))?;
    listen::warn_of_outgoing_ports(&cluster.nodes);
    Ok(())
}

/// Creates one more node for a cluster that runs.
fn join(options: &options::Init, cluster: &str, member: &str) -> anyhow::Result<()> {
    let folder = options.folder.clone();
    let (([folder], address), cluster) =
        (paths_and_members("init", [folder], vec![member.to_owned()])?, existing(cluster)?);
    let Created { nodes, .. } = create_joining(&folder, &cluster, &address[0])?;
    let (node, at) = (&nodes[0], &cluster.members[0].1.client);
    print::text(format!(
        "created node {} of cluster {:016x}\nstart it:\n  raft serve --config {}\nthen add it:\n  \
         raft member add {} --at {at}\n",
        node.name,
        cluster.cluster.0,
        node.file.display(),
        node.client,
    ))?;
    if std::env::var_os(config::PASSWORD_VARIABLE).is_some() {
        print::line("its file has no password: set client.password before you start it")?;
    }
    Ok(())
}

/// Asks a cluster who its members are.
fn existing(addresses: &str) -> Result<Existing, Failure> {
    let status = status::ask(&mut Cluster::new(Some(addresses))?)?;
    let wrong = || {
        let text =
            format!("{addresses} runs a version that no node can join; start this one there");
        Failure::new(exit::FAILED, text)
    };
    let transport = status.transport.as_ref().and_then(|name| name.parse().ok());
    Ok(Existing {
        cluster: ClusterId(id(&status.cluster).ok_or_else(wrong)?),
        members: members(&status).filter(|members| !members.is_empty()).ok_or_else(wrong)?,
        transport: transport.ok_or_else(wrong)?,
    })
}

/// Returns the members that a node states, with their ids; `None` if its version does not state
/// all.
pub fn members(status: &ClusterStatus) -> Option<Vec<(NodeId, Member)>> {
    let member = |member: &MemberStatus| {
        let (name, client) = (member.name.clone(), member.address.clone());
        Some((NodeId(id(&member.id)?), Member { name, client, peer: member.peer.clone()? }))
    };
    status.members.iter().map(member).collect()
}

fn id(text: &str) -> Option<u64> {
    u64::from_str_radix(text, 16).ok()
}

/// Returns the paths, the last of which is a folder, and the members' addresses. If paths come
/// after the members, the command line takes them for the last of these.
pub fn paths_and_members<const N: usize>(
    command: &str,
    given: [Option<PathBuf>; N],
    mut words: Vec<String>,
) -> Result<([PathBuf; N], Vec<Address>), Failure> {
    let wrong =
        |what: String| Failure::new(exit::USAGE, format!("{what}; see raft {command} --help"));
    let missing = given.iter().filter(|path| path.is_none()).count();
    let behind = words.iter().rev().take(missing).take_while(|word| !word.contains(':')).count();
    let behind = words.split_off(words.len() - behind);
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

/// Describes a new cluster, and how to start it.
pub fn report(folder: &Path, Created { cluster, nodes }: &Created) -> String {
    let plural = if nodes.len() == 1 { "node" } else { "nodes" };
    let (number, shown) = (nodes.len(), folder.display());
    let mut text = format!("created cluster {:016x} of {number} {plural} in {shown}\n", cluster.0);
    text.push_str(&format!("{}\n", survives(number)));
    let hosts: BTreeSet<&str> =
        nodes.iter().filter_map(|node| Some(node.client.rsplit_once(':')?.0)).collect();
    if hosts.len() > 1 {
        text.push_str("copy to each node's host, the folder beside the file:\n");
        for node in nodes {
            let (file, data) = (node.file.display(), node.data.display());
            text.push_str(&format!("  {}: {file} and {data}\n", node.client));
        }
    }
    let is_local = |host: &&str| host.starts_with("127.") || ["localhost", "[::1]"].contains(host);
    if !hosts.iter().all(is_local) {
        text.push_str("set client.password in each file, or clients of other hosts are refused\n");
    }
    text.push_str("start each:\n");
    for node in nodes {
        text.push_str(&format!("  raft serve --config {}\n", node.file.display()));
    }
    let addresses: Vec<&str> = nodes.iter().map(|node| &*node.client).collect();
    text.push_str(&format!("then:\n  raft cli --at {}\n", addresses.join(",")));
    text
}

/// Describes how many failures a cluster of this size survives. If one more node would raise that
/// number, also describes the larger cluster; for a single node, a cluster of three.
fn survives(nodes: usize) -> String {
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
