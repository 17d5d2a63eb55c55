//! Checks that the cases leave out no command of the server's tables, and no function of Lua.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use anyhow::{bail, ensure};
use benchmark::test_servers::TIMEOUT;
use client::{Client, Reply};

use super::cases::{Catalog, Work};

/// Returns the names of all functions that a script can see.
const LIST_FUNCTIONS: &str = "local names = {}
    for name, value in pairs(_G) do
        if type(value) == 'function' then names[#names + 1] = name end
        if type(value) == 'table' and name ~= '_G' and name ~= 'server' then
            for inner, member in pairs(value) do
                if type(member) == 'function' then names[#names + 1] = name .. '.' .. inner end
            end
        end
    end
    return names";

fn all_work(catalog: &Catalog) -> impl Iterator<Item = &Work> {
    catalog.sections.iter().flat_map(|section| &section.cases).map(|case| &case.work)
}

/// Fails unless each of `names` is omitted on purpose. A final `*` there matches any text.
fn check_omitted<'a>(
    catalog: &Catalog,
    names: impl Iterator<Item = &'a str>,
) -> anyhow::Result<()> {
    let matches = |pattern: &str, name: &str| match pattern.strip_suffix('*') {
        Some(prefix) => name.starts_with(prefix),
        None => pattern == name,
    };
    let is_omitted = |name: &str| catalog.omitted.iter().any(|pattern| matches(pattern, name));
    let missing = Vec::from_iter(names.filter(|name| !is_omitted(name)));
    ensure!(missing.is_empty(), "commands.txt has no case for: {}", missing.join(" "));
    Ok(())
}

pub fn check_commands(catalog: &Catalog) -> anyhow::Result<()> {
    let mut measured = BTreeSet::new();
    for work in all_work(catalog) {
        let Work::Commands(commands) = work else { continue };
        for words in commands {
            measured.extend([1, 2].map(|count| words[..count.min(words.len())].join("|")));
        }
    }
    let names = redis_server::runnable_commands().map(|(name, _)| name);
    check_omitted(catalog, names.filter(|name| !measured.contains(*name)))
}

/// Asks the server at `address` for the functions.
pub fn check_lua(catalog: &Catalog, address: SocketAddr) -> anyhow::Result<()> {
    let mut client = Client::connect(&address.to_string(), TIMEOUT)?;
    let names = match client.call(&["eval", LIST_FUNCTIONS, "0"])? {
        Reply::Array(names) if !names.is_empty() => names,
        other => bail!("cannot list the functions of Lua: {other:?}"),
    };
    let names = Vec::from_iter(names.iter().filter_map(|name| match name {
        Reply::Bulk(name) => Some(String::from_utf8_lossy(name)),
        _ => None,
    }));
    let called = BTreeSet::from_iter(all_work(catalog).flat_map(|work| {
        let body = if let Work::Lua { body, .. } = work { body.as_str() } else { "" };
        body.split(|letter: char| !letter.is_alphanumeric() && !"._".contains(letter))
    }));
    check_omitted(catalog, names.iter().map(|name| &**name).filter(|name| !called.contains(name)))
}
