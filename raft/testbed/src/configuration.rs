//! Adapts the configuration files of `raft init` to tests.

use std::fs;
use std::path::Path;

use anyhow::{Context, ensure};

use super::links::Links;

/// Removes the generated secret from the files of this many nodes in a directory, so that a test
/// decides by its variables whether they have one. Works for the files of every version.
///
/// # Errors
/// If a file cannot be read or written.
pub fn remove_secret(directory: &Path, nodes: usize) -> anyhow::Result<()> {
    for file in (1..=nodes).map(|number| directory.join(format!("n{number}.toml"))) {
        let text = fs::read_to_string(&file);
        let text = text.with_context(|| format!("cannot read {}", file.display()))?;
        if let Some(line) = text.lines().find(|line| line.starts_with("secret = ")) {
            fs::write(&file, text.replace(line, "secret = \"\""))
                .with_context(|| format!("cannot write {}", file.display()))?;
        }
    }
    Ok(())
}

/// Reads `file`, the configuration of node `number`, and writes a copy to `behind`, with each
/// peer's address replaced by that of the link to it. Members are numbered in the file's order,
/// from 1. The data directory is written as an absolute path; all else stays the same.
/// The original file is not changed, so a node that is started with it talks to its peers directly.
///
/// # Errors
/// If a file cannot be read or written, or the configuration is wrong.
///
/// # Panics
/// If there is no link for a peer.
pub fn write_proxied_copy(
    file: &Path,
    number: usize,
    links: &Links,
    behind: &Path,
) -> anyhow::Result<()> {
    ensure!(file != behind, "{} would be written over", file.display());
    let text = fs::read_to_string(file);
    let text = text.with_context(|| format!("cannot read {}", file.display()))?;
    let mut config = config::read(file, &text, |_| None, &[])?.config;
    for (member, other) in config.members.iter_mut().zip(1..) {
        if other != number {
            member.peer = links.address(number, other).to_string();
        }
    }
    config.data = std::path::absolute(&config.data).context("cannot tell the working directory")?;
    fs::write(behind, config::template(&config))
        .with_context(|| format!("cannot write {}", behind.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use config::{Config, Member};

    #[test]
    fn peers_are_behind_proxies_and_all_else_is_as_it_was() {
        let directory = tempfile::tempdir().expect("a folder");
        let members = [7001, 7002, 7003].map(|port| Member {
            name: (port - 7000).to_string(),
            client: format!("127.0.0.1:{port}"),
            peer: format!("127.0.0.1:{}", port + 10_000),
        });
        let config = Config {
            name: "2".into(),
            data: "n2".into(),
            cluster: messages::ClusterId(7),
            members: members.to_vec(),
            client_listen: members[1].client.clone(),
            peer_listen: members[1].peer.clone(),
            ..Config::default()
        };
        let (file, behind) =
            (directory.path().join("n2.toml"), directory.path().join("n2.links.toml"));
        fs::write(&file, config::template(&config)).expect("a file");
        let targets = [17001, 17002, 17003].map(|port| ([127, 0, 0, 1], port).into());
        let links = Links::between_all(&targets).expect("ports");

        write_proxied_copy(&file, 2, &links, &behind).expect("a valid configuration");
        let written = config::load(Some(&behind), &[]).expect("a valid configuration").config;
        let mut expected = config::load(Some(&file), &[]).expect("a valid configuration").config;
        expected.members[0].peer = links.address(2, 1).to_string();
        expected.members[2].peer = links.address(2, 3).to_string();
        assert_eq!(written, expected);
    }
}
