//! Creates a cluster: a configuration file and a data directory for each node. Never overwrites
//! anything, and writes no configuration that `raft serve` would refuse.

mod protection;
mod unfinished;

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use console::exit::{self, Failure};
use messages::{ClusterId, NodeId};
use servers::lifecycle::creation::{self, NewNode, Origin};
use servers::storage;

pub use self::protection::Protection;
pub use crate::address::{PEER_PORT_OFFSET, SENTINEL_PORT_OFFSET};
use crate::{Address, Config, Member, Transport, Unavailable};

/// A new cluster.
#[derive(Clone, Debug)]
pub struct Created {
    /// The cluster's id, drawn at random.
    pub cluster: ClusterId,
    /// The nodes in the order of their addresses. Those without a name are called 1, 2, 3, ...
    pub nodes: Vec<CreatedNode>,
}

/// A node of a new cluster.
#[derive(Clone, Debug)]
pub struct CreatedNode {
    /// The node's name.
    pub name: String,
    /// The node's address for clients.
    pub client: String,
    /// Path of the configuration file.
    pub file: PathBuf,
    /// Path of the data directory.
    pub data: PathBuf,
}

/// Creates a cluster in a directory, with a node for each address for clients. With an `origin`,
/// the nodes begin with that state, and the directory must be empty or new. If this fails, it
/// removes what it has created; if it is interrupted, the next call does.
pub fn create_cluster(
    origin: Option<Origin>,
    directory: &Path,
    addresses: &[Address],
    transport: Transport,
    protection: &Protection,
) -> Result<Created, Failure> {
    let members: Vec<Member> = addresses.iter().zip(1..).map(member).collect();
    let beginning = origin.map_or(Beginning::Nothing, Beginning::State);
    create(beginning, directory, &members, &members, transport, protection)
}

/// Creates a node that is to join a cluster, at this address for clients. Unless that comes
/// with a name, it gets the lowest number that is free.
pub fn create_joining(
    directory: &Path,
    cluster: &Existing,
    address: &Address,
    protection: &Protection,
) -> Result<Created, Failure> {
    let is_free = |number: &usize| {
        !cluster.members.iter().any(|(_, member)| member.name == number.to_string())
    };
    let number = (1..).find(is_free).expect("there are more numbers than members");
    let newcomer = member((address, number));
    let mut members: Vec<Member> =
        cluster.members.iter().map(|(_, member)| member.clone()).collect();
    members.push(newcomer.clone());
    create(
        Beginning::Cluster(cluster),
        directory,
        &[newcomer],
        &members,
        cluster.transport,
        protection,
    )
}

/// A cluster that a new node is to join.
#[derive(Clone, Debug)]
pub struct Existing {
    /// The cluster's id.
    pub cluster: ClusterId,
    /// Its present members.
    pub members: Vec<(NodeId, Member)>,
    /// The protocol between its nodes.
    pub transport: Transport,
}

/// What new nodes begin with.
enum Beginning<'a> {
    Nothing,
    State(Origin<'a>),
    Cluster(&'a Existing),
}

/// Creates a node for each newcomer in a cluster with these members.
fn create(
    beginning: Beginning,
    directory: &Path,
    newcomers: &[Member],
    members: &[Member],
    transport: Transport,
    protection: &Protection,
) -> Result<Created, Failure> {
    if !transport.supports_secret() && protection.secret.is_some() {
        let text = "the libzmq transport does not support a secret; use zeromq or tcp";
        return Err(Failure::new(exit::USAGE, text));
    }
    let nodes: Vec<CreatedNode> = newcomers.iter().map(|member| node(directory, member)).collect();
    check(&nodes, newcomers, members, transport)?;
    for (node, member) in nodes.iter().zip(newcomers) {
        protection.check(configuration(ClusterId(0), node, member, members))?;
    }
    let is_new = directory.symlink_metadata().is_err();
    fs::create_dir_all(directory).map_err(|error| cannot_create(directory, &error))?;
    let _alone = unfinished::lock(directory)?;
    unfinished::clear(directory)?;
    refuse_to_overwrite(&nodes, &beginning)?;
    if matches!(beginning, Beginning::State(_)) && has_files(directory) {
        let text = format!("{} is not empty; nothing was changed", directory.display());
        return Err(Failure::new(exit::CANNOT_CREATE, text));
    }
    let mut made = Vec::new();
    let own = nodes.iter().zip(newcomers);
    let configure = |cluster| {
        let configured = |(node, member)| {
            let config = Config { transport, ..configuration(cluster, node, member, members) };
            (node, protection.around(config))
        };
        own.map(configured).collect()
    };
    match write_all(beginning, directory, &nodes, configure, &mut made) {
        Ok(cluster) => Ok(Created { cluster, nodes }),
        Err(failure) => {
            remove(&made);
            if is_new {
                let _ = fs::remove_dir(directory);
            }
            Err(failure)
        }
    }
}

/// Returns whether a directory holds more than a new volume does.
fn has_files(directory: &Path) -> bool {
    let mut files = directory.read_dir().into_iter().flatten();
    files.any(|file| !file.is_ok_and(|file| file.file_name() == "lost+found"))
}

fn member((address, number): (&Address, usize)) -> Member {
    let peer = address.with_port(address.port() + PEER_PORT_OFFSET);
    let name = address.name().map_or_else(|| number.to_string(), str::to_owned);
    Member { name, client: address.to_string(), peer: peer.to_string() }
}

/// Checks the configuration before anything is written. The first node's is enough, since a mistake
/// would be the same in all files.
fn check(
    nodes: &[CreatedNode],
    newcomers: &[Member],
    members: &[Member],
    transport: Transport,
) -> Result<(), Failure> {
    let Some((node, member)) = nodes.iter().zip(newcomers).next() else { return Ok(()) };
    let config = configuration(ClusterId(0), node, member, members);
    let text = crate::template(&Config { transport, ..config });
    crate::read(&node.file, &text, |_| None, &[]).map(drop).map_err(|error| {
        let text = error.text();
        Failure::new(
            exit::USAGE,
            format!(
                "--members: {text} (peers use each port + {PEER_PORT_OFFSET}); see raft init --help"
            ),
        )
    })
}

fn node(directory: &Path, member: &Member) -> CreatedNode {
    let stem = stem(&member.name);
    CreatedNode {
        name: member.name.clone(),
        client: member.client.clone(),
        file: directory.join(format!("{stem}.toml")),
        data: directory.join(&stem),
    }
}

/// Returns the name of a node's data directory, and of its file without the extension.
fn stem(name: &str) -> String {
    let is_word = name.starts_with(|first: char| first.is_ascii_alphabetic());
    if is_word { name.to_owned() } else { format!("n{name}") }
}

fn refuse_to_overwrite(nodes: &[CreatedNode], beginning: &Beginning) -> Result<(), Failure> {
    let advice = match beginning {
        Beginning::Cluster(_) => {
            "that node is not a member: if it is new, add it first with `raft member add`; if it \
             was removed, delete its file and its data directory"
        }
        _ => "start the existing nodes with raft serve, or choose another directory",
    };
    let mut paths = nodes.iter().flat_map(|node| [&node.file, &node.data]);
    match paths.find(|path| path.symlink_metadata().is_ok()) {
        Some(path) => {
            let text = format!("{} already exists; nothing was changed; {advice}", path.display());
            Err(Failure::new(exit::CANNOT_CREATE, text))
        }
        None => Ok(()),
    }
}

/// Writes all files. `configure` returns the configuration of each node in a cluster with this id.
fn write_all<'a>(
    beginning: Beginning,
    directory: &Path,
    nodes: &'a [CreatedNode],
    configure: impl FnOnce(ClusterId) -> Vec<(&'a CreatedNode, Config)>,
    made: &mut Vec<PathBuf>,
) -> Result<ClusterId, Failure> {
    let paths: Vec<&Path> = nodes.iter().flat_map(|node| [&*node.file, &*node.data]).collect();
    let note = unfinished::note(directory, &paths, made)?;
    for node in nodes {
        storage::private_directory(&node.data)
            .map_err(|error| cannot_create(&node.data, &error))?;
        made.push(node.data.clone());
    }
    let cluster = initialize_directories(beginning, nodes)?;
    for (node, config) in configure(cluster) {
        let text = crate::template::with_secrets(&config);
        write_new(&node.file, &text, made).map_err(|error| cannot_create(&node.file, &error))?;
    }
    storage::sync_directory(directory)
        .and_then(|()| fs::remove_file(note))
        .and_then(|()| storage::sync_directory(directory))
        .map_err(|error| cannot_create(directory, &error))?;
    Ok(cluster)
}

/// Initializes the data directories: each gets the ids of the cluster and its node, and the state
/// with which the cluster begins.
fn initialize_directories(
    beginning: Beginning,
    nodes: &[CreatedNode],
) -> Result<ClusterId, Failure> {
    let initial_member =
        |node: &CreatedNode| NewNode { name: node.name.clone(), directory: node.data.clone() };
    let initial_members: Vec<NewNode> = nodes.iter().map(initial_member).collect();
    let options = storage::Options::default();
    let identities = match beginning {
        Beginning::Nothing => creation::create_cluster_from(None, &initial_members, &options)?,
        Beginning::State(origin) => {
            creation::create_cluster_from(Some(origin), &initial_members, &options)?
        }
        Beginning::Cluster(Existing { cluster, members, .. }) => {
            let names = members.iter().map(|(id, member)| (*id, member.name.clone()));
            let names: BTreeMap<NodeId, String> = names.collect();
            let joining = initial_members.iter().map(|initial_member| {
                creation::create_joining(initial_member, *cluster, names.clone(), &options)
            });
            joining.collect::<Result<_, _>>()?
        }
    };
    Ok(identities[0].cluster)
}

fn configuration(
    cluster: ClusterId,
    node: &CreatedNode,
    member: &Member,
    members: &[Member],
) -> Config {
    Config {
        name: node.name.clone(),
        data: PathBuf::from(stem(&node.name)),
        cluster,
        members: members.to_vec(),
        client_listen: member.client.clone(),
        peer_listen: member.peer.clone(),
        unavailable: Unavailable::Loading,
        sentinel: crate::resolution::sentinel_beside(&member.client),
        ..Config::default()
    }
}

fn write_new(path: &Path, text: &str, made: &mut Vec<PathBuf>) -> io::Result<()> {
    let mut file = storage::private_file().create_new(true).open(path)?;
    made.push(path.to_owned());
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

fn cannot_create(path: &Path, error: &io::Error) -> Failure {
    let text = format!("{} cannot be created: {error}; no cluster was created", path.display());
    Failure::new(exit::CANNOT_CREATE, text)
}

/// Removes what a failed call has created, since part of a cluster is worse than none.
fn remove(made: &[PathBuf]) {
    for path in made {
        let _ = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    }
}
