//! The members: every node's name and addresses. No two may share any of them.

pub(crate) mod line;
pub(crate) mod this_host;

use super::address::PEER_PORT_OFFSET;
use super::address::are_same;
use super::document::{Document, Found, MEMBER_KEYS, MemberTable};
use super::{Address, Config, ConfigError, MEMBERS_VARIABLE, Member, values};

/// Maximum number of members. More would be a mistake, as each write waits for half of them.
const MOST: usize = 99;

/// Reads the members from the value of their variable, else from the file.
pub(super) fn read(
    config: &mut Config,
    document: &Document,
    variable: Option<String>,
) -> Result<(), ConfigError> {
    let in_file = |line: usize| format!("{}:{line}", document.file);
    let of_variable = variable.map(|text| (text, format!("environment {MEMBERS_VARIABLE}")));
    let of_file = || document.member_line.clone().map(|(text, line)| (text, in_file(line)));
    let Some((text, place)) = of_variable.or_else(of_file) else {
        let mut tables = document.members.iter();
        return tables.try_for_each(|it| add(config, member(it, document)?, &in_file(it.line)));
    };
    config.forms_itself = true;
    let members = line::parse(&text);
    let members =
        members.map_err(|why| ConfigError::new(&place, format!("cluster.members: {why}")))?;
    members.into_iter().try_for_each(|member| add(config, member, &place))
}

pub(crate) fn add(config: &mut Config, member: Member, place: &str) -> Result<(), ConfigError> {
    let Member { name, client, peer } = &member;
    let why = if config.members.len() == MOST {
        format!("expected at most {MOST} members")
    } else if are_same(client, peer) {
        format!("\"{name}\" has {client} for both clients and peers; expected two addresses")
    } else if let Some(shared) = config.members.iter().find_map(|other| shared(&member, other)) {
        format!("{shared}; each member needs its own")
    } else {
        config.members.push(member);
        return Ok(());
    };
    Err(ConfigError::new(place, format!("cluster.members: {why}")))
}

fn member(found: &MemberTable, document: &Document) -> Result<Member, ConfigError> {
    let [name, client, peer] = MEMBER_KEYS;
    let name = field(found, name, document, values::name)?;
    let client = field(found, client, document, |it| values::address(it, Address::DEFAULT_PORT))?;
    let peer = field(found, peer, document, |it| values::address(it, peer_port(client.port())))?;
    Ok(Member { name, client: client.to_string(), peer: peer.to_string() })
}

/// Returns the default peer port of a node with this client port.
pub(crate) fn peer_port(client: u16) -> u16 {
    client.checked_add(PEER_PORT_OFFSET).unwrap_or_else(|| client - PEER_PORT_OFFSET)
}

fn field<T>(
    member: &MemberTable,
    name: &str,
    document: &Document,
    read: impl Fn(&super::Value) -> Result<T, String>,
) -> Result<T, ConfigError> {
    let place = |line: usize| format!("{}:{line}", document.file);
    let Some(Found { value, line, .. }) = member.fields.iter().find(|field| field.name == name)
    else {
        let text = format!("cluster.members: {name} is missing; expected name, client and peer");
        return Err(ConfigError::new(place(member.line), text));
    };
    let key = format!("cluster.members.{name}");
    read(value).map_err(|expected| ConfigError::value(place(*line), &key, value, &expected))
}

/// Describes a name or an address that two members share, which they must not.
fn shared(member: &Member, other: &Member) -> Option<String> {
    let is_taken = |own: &&String| are_same(own, &other.client) || are_same(own, &other.peer);
    let address = [&member.client, &member.peer].into_iter().find(is_taken);
    if member.name == other.name {
        Some(format!("two members are called \"{}\"", member.name))
    } else {
        let address = address?;
        Some(format!("\"{}\" and \"{}\" share {address}", other.name, member.name))
    }
}
