//! Refuses variables that were meant to protect a node, but would not: a misspelt name, or a value
//! that includes a comment. Must never repeat a value.

use std::collections::BTreeMap;
use std::path::Path;

use strsim::damerau_levenshtein;

use crate::document::Value;
use crate::env_file::Variables;
use crate::environment::is_of_orchestrator;
use crate::local_node::PACKAGE_SETTINGS;
use crate::misspelled_variables::{has_prefix, is_known};
use crate::tls::Mode;
use crate::{Config, ConfigError, KEYS, Key, password, secret, unquoted, values};

/// The beginnings of the keys without which a node is more open than its operator wants.
const PROTECTIVE: [&str; 8] = [
    "client.listen",
    "client.password",
    "client.protected",
    "cluster.id",
    "cluster.second_secret",
    "cluster.secret",
    "peer.listen",
    "tls.",
];

/// Words by which people guess the name of a protection, each with the word that our names use.
const SYNONYMS: [(&str, &str); 14] = [
    ("PASSWORD", "PASSWORD"),
    ("PASSWD", "PASSWORD"),
    ("PASS", "PASSWORD"),
    ("PWD", "PASSWORD"),
    ("REQUIREPASS", "PASSWORD"),
    ("AUTH", "PASSWORD"),
    ("SECRET", "SECRET"),
    ("SECRETS", "SECRET"),
    ("PROTECTED", "PROTECTED"),
    ("TLS", "TLS"),
    ("SSL", "TLS"),
    ("MTLS", "TLS"),
    ("CA", "AUTHORITY"),
    ("CERT", "CERTIFICATE"),
];
/// The other words of such a guess. Any further word, as in `RAFT_BACKUP_PASSWORD`, suggests that
/// the variable belongs to the operator's own scripts.
const FILLERS: &str = "AUTHORITY CACERT CERTIFICATE CERTIFICATES CERTS CLIENT CLIENTS CLUSTER \
                       ENABLE ENABLED FILE KEY MODE NODE PATH PEER PEERS PRIVATE PUBLIC REQUIRE \
                       REQUIRED SECOND SERVER SHARED";

/// Returns whether a variable holds the password or a secret itself.
pub(crate) fn is_credential(name: &str) -> bool {
    let keys = [password::KEY, secret::FIRST[0], secret::SECOND[0]];
    KEYS.iter().any(|key| keys.contains(&key.name) && key.variable() == name)
}

/// Checks the names in an env file. Its parser has checked for comments.
pub(crate) fn check_file(
    file: &str,
    variables: &Variables,
    config: &Config,
) -> Result<(), ConfigError> {
    let values = variables.iter().map(|(name, (value, _))| (name.clone(), value.clone()));
    match find_near_miss(&values.collect(), config) {
        Some((name, why)) => {
            let place = format!("{file}:{}", variables[&name].1);
            Err(ConfigError::new(place, format!("{name}: {why}")))
        }
        None => Ok(()),
    }
}

/// Checks the variables of this process.
pub(crate) fn check_process(config: &Config) -> Result<(), ConfigError> {
    let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
    let variables = std::env::vars_os().map(|(name, value)| (text(name), text(value))).collect();
    // systemd removes quotes, so the package's service looks for comments in its file instead.
    let is_packaged = Path::new(PACKAGE_SETTINGS).exists();
    match find_near_miss(&variables, config)
        .or_else(|| find_comment(&variables).filter(|_| !is_packaged))
    {
        Some((name, why)) => Err(ConfigError::new(format!("environment {name}"), why)),
        None => Ok(()),
    }
}

/// Finds a credential with a comment that a reader of env files, such as Docker, has left in it.
/// A shell may have removed quotes, so only a `#` that is a word of its own counts.
pub(crate) fn find_comment(variables: &BTreeMap<String, String>) -> Option<(String, String)> {
    let has_comment = |value: &String| {
        unquoted(value).as_ref() == Some(value) && value.split_whitespace().any(|word| word == "#")
    };
    let (name, _) = variables.iter().find(|(name, it)| is_credential(name) && has_comment(it))?;
    let why = format!(
        "a comment would become part of the value; put the comment on its own line. If the # \
         belongs to the value, use {name}_FILE"
    );
    Some((name.clone(), why))
}

/// Finds an unknown variable that stands for a protection which `config` lacks. Returns its name, and
/// why it is refused.
pub(crate) fn find_near_miss(
    variables: &BTreeMap<String, String>,
    config: &Config,
) -> Option<(String, String)> {
    let mut unknown = variables
        .iter()
        .filter(|(name, value)| !is_known(name) && !is_of_orchestrator(name, value));
    unknown.find_map(|(name, value)| {
        let value = unquoted(value)?;
        let key = misspelt_key(name).or_else(|| guessed_key(name))?;
        // `RAFT_CLUSTER_IP` is as near as a typo.
        if key.name == "cluster.id" && values::cluster_id(&Value::Given(value.clone())).is_err() {
            return None;
        }
        let meant = key.variable();
        let why = format!(
            "unknown variable, so it would protect nothing; rename it to {meant}, or remove it"
        );
        (!has_protection(config, key, value)).then(|| (name.clone(), why))
    })
}

/// Returns whether a node is protected in the way that setting `key` to `value` asks for, whichever
/// source has done that.
fn has_protection(config: &Config, key: &Key, value: String) -> bool {
    let is_given = |secret: &secret::Secret| secret.get().is_some() || secret.file.is_some();
    match key.name.trim_end_matches("_file") {
        password::KEY => config.password.is_some() || config.password_file.is_some(),
        "cluster.secret" => is_given(&config.secret),
        "cluster.second_secret" => is_given(&config.second_secret),
        "client.protected" if config.protected => true,
        "tls.clients" if config.tls.clients == Mode::Required => true,
        "tls.peers" if config.tls.peers == Mode::Required => true,
        "tls.client_certificates" if config.tls.client_certificates => true,
        "tls.certificate" => config.tls.certificate.is_some(),
        "tls.key" => config.tls.key.is_some(),
        "tls.authority" => config.tls.authority.is_some(),
        _ => {
            let mut wanted = config.clone();
            (key.read)(&mut wanted, &Value::Given(value)).is_ok()
                && (key.show)(&wanted) == (key.show)(config)
        }
    }
}

fn is_protective(key: &Key) -> bool {
    PROTECTIVE.iter().any(|beginning| key.name.starts_with(beginning))
}

/// Returns the protective key whose variable differs from a name only by a typo or two.
fn misspelt_key(name: &str) -> Option<&'static Key> {
    let letters = |name: &str| name.to_uppercase().replace(|it: char| !it.is_alphanumeric(), "");
    let given = letters(name);
    let distances =
        KEYS.iter().map(|it| (damerau_levenshtein(&given, &letters(&it.variable())), it));
    let (distance, key) = distances.min_by_key(|(distance, _)| *distance)?;
    let most = if has_prefix(name) && key.short.len() > "tls-key".len() { 2 } else { 1 };
    // The prefix may have the typo, but `KRAFT_` and `CRAFT_` belong to other programs.
    (given.starts_with('R') && distance <= most && is_protective(key)).then_some(key)
}

/// Returns the protective key that a name describes in other words, as `RAFT_REQUIREPASS` does.
fn guessed_key(name: &str) -> Option<&'static Key> {
    let upper = name.to_uppercase();
    let given = Vec::from_iter(upper.strip_prefix("RAFT_")?.split('_'));
    let synonym = |word: &str| SYNONYMS.iter().find(|(it, _)| *it == word).map(|(_, ours)| *ours);
    let is_filler = |word: &str| FILLERS.split(' ').any(|filler| filler == word);
    if !given.iter().all(|word| synonym(word).is_some() || is_filler(word))
        || given.iter().all(|word| is_filler(word))
    {
        return None;
    }
    let given = Vec::from_iter(given.into_iter().map(|word| synonym(word).unwrap_or(word)));
    KEYS.iter().filter(|key| is_protective(key)).min_by_key(|key| {
        let variable = key.variable();
        let words = Vec::from_iter(variable.split('_').map(|word| word.trim_end_matches('S')));
        let missing = given.iter().filter(|word| !words.contains(&word.trim_end_matches('S')));
        // The word that names the protection counts for more than those around it.
        (missing.map(|word| if is_filler(word) { 1 } else { 3 }).sum::<u32>(), words.len())
    })
}
