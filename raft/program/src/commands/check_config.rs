//! `raft check-config`: prints the effective settings as TOML, with the source of each value, or
//! translates a `redis.conf`.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use config::local_node::{CONFIG_VARIABLE, path_in};
use config::{Loaded, MEMBERS_VARIABLE, redis_conf};
use console::exit::{self, Failure};
use console::print;

use crate::node::listen;
use crate::options;

/// The former default of `storage.snapshot_rate`, which earlier versions wrote into every
/// configuration file.
const FORMER_SNAPSHOT_RATE: u64 = 12 << 20;

/// Runs the subcommand.
pub fn check_config(options: options::CheckConfig) -> anyhow::Result<()> {
    let check_syntax = |file| {
        config::systemd::require_no_dropped_line(file)
            .map_err(|error| Failure::new(exit::CONFIGURATION, error.to_string()))
    };
    if let Some(file) = options.file.as_deref().filter(|_| options.systemd) {
        return Ok(check_syntax(file)?);
    }
    // Probe only regular files for other formats, because a pipe can be read only once.
    if let Some(file) = options.file.as_deref().filter(|file| file.is_file())
        && let Ok(text) = config::file::read(file)
    {
        if redis_conf::is_one(&text) {
            let keys = redis_conf::translate(file);
            return Ok(print::text(keys.map_err(|why| Failure::new(exit::CONFIGURATION, why))?)?);
        }
        if config::systemd::is_for_other_service(&text) {
            check_syntax(file)?;
            return Ok(print::line("# the syntax is valid; this file describes no node")?);
        }
    }
    let file = config_file("check-config", options.file.as_deref(), false)?;
    let loaded = config::check(file.as_deref())
        .map_err(|error| Failure::new(exit::CONFIGURATION, error.to_string()))?;
    check_exposure(&loaded)?;
    let config = &loaded.config;
    let ending = tls::check(config).map_err(|why| Failure::new(exit::CONFIGURATION, why))?;
    let warnings = ending.into_iter().chain(listen::readable_secrets(&loaded));
    let advice = (config.snapshot_rate == FORMER_SNAPSHOT_RATE).then(|| {
        "storage.snapshot_rate is set to its former default, at which a backup or a new node takes \
         85 s per GiB; remove the setting so that the rate adapts to the client load"
            .to_owned()
    });
    let refusals = listen::protected_mode_warning(config).filter(|_| !config.is_standalone);
    let warnings = warnings.chain(advice).chain(refusals).chain(listen::unlisted_addresses(config));
    for line in warnings.chain(loaded.warnings.iter().cloned()) {
        let _ = writeln!(io::stderr(), "raft: {line}");
    }
    print::text(format_effective_settings(&loaded))?;
    Ok(())
}

/// Fails if the node would be reachable from other hosts without protection.
pub fn check_exposure(loaded: &Loaded) -> Result<(), Failure> {
    let refusal = |why| Failure::new(exit::CONFIGURATION, format!("{}: {why}", loaded.file));
    loaded.config.check_exposure().map_err(refusal)
}

/// Returns the path of the node's configuration file. A file is required unless the node is
/// standalone, or the environment lists its members.
pub fn config_file(
    command: &str,
    given: Option<&Path>,
    is_standalone: bool,
) -> Result<Option<PathBuf>, Failure> {
    let file = given.map(Path::to_owned).or_else(|| path_in(CONFIG_VARIABLE));
    let is_set = |name| std::env::var_os(name).is_some();
    if file.is_some()
        || is_standalone
        || [MEMBERS_VARIABLE, "RAFT_STANDALONE"].into_iter().any(is_set)
    {
        return Ok(file);
    }
    let text = format!(
        "expected a configuration file, or ${MEMBERS_VARIABLE}; for a single node, use raft serve \
         --standalone or RAFT_STANDALONE=true; see raft {command} --help"
    );
    Err(Failure::new(exit::USAGE, text))
}

/// Formats the configuration as TOML, with the source of each value in a comment beside it.
fn format_effective_settings(loaded: &Loaded) -> String {
    let mut lines: Vec<(String, String)> = Vec::new();
    for setting in &loaded.settings {
        let origin = setting.origin.place(&loaded.file);
        lines.push((format!("{} = {}", setting.key, setting.value), origin));
    }
    for (number, member) in loaded.config.members.iter().enumerate() {
        let text =
            format!("member \"{}\": clients {}, peers {}", member.name, member.client, member.peer);
        let line = loaded.member_lines.get(number).filter(|_| !loaded.config.forms_itself);
        let origin =
            line.map_or("cluster.members".into(), |line| format!("{}:{line}", loaded.file));
        lines.push((format!("# {text}"), origin));
    }
    let settings = loaded.settings.len();
    let width = lines[..settings].iter().map(|(text, _)| text.len()).max().unwrap_or(0);
    lines.iter().map(|(text, origin)| format!("{text:width$}  # {origin}\n")).collect()
}
