//! The members: every node's name and addresses. No two may share any of them.

use super::address::are_same;
use super::document::{Document, Found, MEMBER_KEYS, MemberTable};
use super::{Config, ConfigError, Member, values};

/// Maximum number of members. More would be a mistake, as each write waits for half of them.
const MOST: usize = 99;

/// Reads the members from the file.
pub(super) fn read(config: &mut Config, document: &Document) -> Result<(), ConfigError> {
    for (position, found) in document.members.iter().enumerate() {
        let place = format!("{}:{}", document.file, found.line);
        if position == MOST {
            let text = format!("cluster.members: expected at most {MOST} members");
            return Err(ConfigError::new(place, text));
        }
        let member = member(found, document)?;
        if are_same(&member.client, &member.peer) {
            let text = format!(
                "cluster.members: \"{}\" has {} for both clients and peers; expected two addresses",
                member.name, member.client
            );
            return Err(ConfigError::new(place, text));
        }
        if let Some(shared) = config.members.iter().find_map(|other| shared(&member, other)) {
            let text = format!("cluster.members: {shared}; each member needs its own");
            return Err(ConfigError::new(place, text));
        }
        config.members.push(member);
    }
    Ok(())
}

fn member(found: &MemberTable, document: &Document) -> Result<Member, ConfigError> {
    let [name, client, peer] = MEMBER_KEYS;
    Ok(Member {
        name: field(found, name, document, values::name)?,
        client: field(found, client, document, values::address)?,
        peer: field(found, peer, document, values::address)?,
    })
}

fn field<T>(
    member: &MemberTable,
    name: &str,
    document: &Document,
    read: fn(&super::Value) -> Result<T, String>,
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
