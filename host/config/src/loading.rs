//! Loads a configuration from a file and the environment.

use std::path::Path;

use crate::document::Document;
use crate::extended::Extended;
use crate::reading::Reading;
use crate::{ConfigError, Loaded, Member, environment, members, parsing, strangers};

/// Reads a file and this process's environment. `flags` are pairs of a flag's name without dashes,
/// which is a key's [`short`](crate::Key::short), and its value.
pub fn load(file: &Path, flags: &[(&str, String)]) -> Result<Loaded, ConfigError> {
    Ok(load_extended(Some(file), flags)?.1)
}

/// Like [`load`], with all keys, and with warnings. Without a file, the environment has to state
/// everything.
#[doc(hidden)]
pub fn load_extended(
    file: Option<&Path>,
    flags: &[(&str, String)],
) -> Result<(Extended, Loaded, Vec<String>), ConfigError> {
    read_here(file, &Document::open(file)?, flags, members::line::on_this_host)
}

/// Like [`load_extended`]. All members share an env file, so it is also checked on other hosts.
#[doc(hidden)]
pub fn check(file: Option<&Path>) -> Result<(Extended, Loaded, Vec<String>), ConfigError> {
    let mut document = Document::open(file)?;
    match read_here(file, &document, &[], members::line::on_this_host) {
        Err(_) if document.is_env_file => {
            let warning = "this host is not one of cluster.members, so these are the settings of the \
                           first member; a node here would need RAFT_NAME";
            document.warnings.push(warning.to_owned());
            read_here(file, &document, &[], |members| {
                members::line::on_this_host(members).or_else(|| Some(members.first()?.name.clone()))
            })
        }
        read => read,
    }
}

fn read_here(
    file: Option<&Path>,
    document: &Document,
    flags: &[(&str, String)],
    own: fn(&[Member]) -> Option<String>,
) -> Result<(Extended, Loaded, Vec<String>), ConfigError> {
    let file = file.unwrap_or(Path::new(""));
    let reading = Reading::of(file, document, environment::variable, flags, own)?;
    let warnings =
        [document.warnings.clone(), reading.warnings.clone(), strangers(std::env::vars_os())]
            .concat();
    Ok((reading.config.clone(), reading.finish(document), warnings))
}

/// Like [`load`], with the file's text and the environment given by the caller.
pub fn read(
    file: &Path,
    text: &str,
    environment: impl Fn(&str) -> Option<String>,
    flags: &[(&str, String)],
) -> Result<Loaded, ConfigError> {
    let document = parsing::parse(&file.display().to_string(), text)?;
    Ok(Reading::of(file, &document, environment, flags, |_| None)?.finish(&document))
}
