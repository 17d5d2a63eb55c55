//! Loads a configuration from a file and the environment.

use std::path::{Path, PathBuf};

use crate::document::Document;
use crate::env_file::Variables;
use crate::local_node::{CONFIG_VARIABLE, DATA_VARIABLE, PACKAGE_SETTINGS};
use crate::members::this_host::{self, Identify, Unidentified};
use crate::resolution::{PACKAGE_DATA, Reading};
use crate::{
    Config, ConfigError, Loaded, PASSWORD_VARIABLE, environment, parsing, protective_variables,
    strangers, systemd, unquoted,
};

/// A configuration file, and the env file that has named it, if any.
#[derive(Default)]
pub(crate) struct Sources {
    pub file: PathBuf,
    pub document: Document,
    /// The variables of that env file, which take precedence over the document.
    pub service: Variables,
    /// The path of that env file.
    service_file: String,
}

impl Sources {
    /// Reads a file as the package's service does: an env file may name a configuration file.
    pub fn open(file: Option<&Path>) -> Result<Sources, ConfigError> {
        let given = Document::open(file)?;
        let Some(named) = given.variables.get(CONFIG_VARIABLE).and_then(|it| unquoted(&it.0))
        else {
            let file = file.map(Path::to_owned).unwrap_or_default();
            return Ok(Sources { file, document: given, ..Sources::default() });
        };
        let (file, mut service) = (PathBuf::from(named), given.variables);
        service.entry(DATA_VARIABLE.to_owned()).or_insert((PACKAGE_DATA.to_owned(), 0));
        let mut document = Document::open(Some(&file))?;
        document.warnings.extend(given.warnings);
        Ok(Sources { file, document, service, service_file: given.file })
    }

    /// Returns a variable of this process, or else of the env file.
    pub fn variable(&self, name: &str) -> Option<String> {
        environment::variable(name).or_else(|| unquoted(&self.service.get(name)?.0))
    }
}

/// Reads a file and this process's environment. `flags` are pairs of a flag's name without dashes,
/// which is a key's [`short`](crate::Key::short), and its value. Without a file, the environment has
/// to state everything.
pub fn load(file: Option<&Path>, flags: &[(&str, String)]) -> Result<Loaded, ConfigError> {
    read_here(&Sources::open(file)?, flags, this_host::identify)
}

/// Like [`load`]. All members share an env file, so it is also checked on other hosts.
pub fn check(file: Option<&Path>) -> Result<Loaded, ConfigError> {
    let mut sources = Sources::open(file)?;
    // Unlike this program, systemd loses the line after a byte order mark.
    if let Some(file) = file.filter(|file| is_of_package(file)) {
        systemd::require_no_dropped_line(file)?;
    }
    let has_flags = |it: &Variables| it.get(systemd::OPTIONS).is_some_and(|it| !it.0.is_empty());
    if has_flags(&sources.service) || has_flags(&sources.document.variables) {
        let warning = "the flags in OPTIONS are not checked, and may override the settings shown";
        sources.document.warnings.push(warning.to_owned());
    }
    match read_here(&sources, &[], this_host::identify) {
        Err(_) if sources.document.is_env_file => {
            let warning = "this host is not one of cluster.members, so the settings of the first \
                 member are shown; to run a node here, set RAFT_NAME";
            sources.document.warnings.push(warning.to_owned());
            read_here(&sources, &[], |config| {
                let first = config.members.first().map(|member| member.name.clone());
                this_host::identify(config).or_else(|why| first.ok_or(why))
            })
        }
        read => read,
    }
}

fn is_of_package(file: &Path) -> bool {
    let package = Path::new(PACKAGE_SETTINGS).canonicalize();
    package.is_ok_and(|package| file.canonicalize().is_ok_and(|file| file == package))
}

fn read_here(
    sources: &Sources,
    flags: &[(&str, String)],
    own: Identify,
) -> Result<Loaded, ConfigError> {
    let Sources { file, document, service, service_file } = sources;
    let check = |config: &Config| {
        protective_variables::check_file(service_file, service, config)?;
        protective_variables::check_file(&document.file, &document.variables, config)?;
        protective_variables::check_process(config)
    };
    let reading = Reading::of(file, document, |name| sources.variable(name), flags, own, check)?;
    let mut loaded = reading.finish(document);
    loaded.warnings.extend(strangers(std::env::vars_os()));
    let has_login = sources.variable(PASSWORD_VARIABLE).is_some()
        || document.variables.contains_key(PASSWORD_VARIABLE);
    if has_login && loaded.config.password.is_none() {
        loaded.warnings.push(format!(
            "${PASSWORD_VARIABLE} is only used to log in to other nodes; set client.password \
             (RAFT_CLIENT_PASSWORD) to protect this node"
        ));
    }
    Ok(loaded)
}

/// Like [`load`], with the file's text and the environment given by the caller.
pub fn read(
    file: &Path,
    text: &str,
    environment: impl Fn(&str) -> Option<String>,
    flags: &[(&str, String)],
) -> Result<Loaded, ConfigError> {
    let document = parsing::parse(&file.display().to_string(), text)?;
    let check =
        |it: &Config| protective_variables::check_file(&document.file, &document.variables, it);
    let own = |_: &_| Err(Unidentified::Unlisted { unresolved: Vec::new() });
    Ok(Reading::of(file, &document, environment, flags, own, check)?.finish(&document))
}
