//! Recognizes a secret or a password that a shell or a template engine should have replaced. Anyone
//! who has seen the template knows such a value. Must practically never match a random password.

use crate::{Config, Password, password, secret};

/// Delimiters that random text rarely has at both ends, so anything may stand between them.
const EXPANSIONS: [(&str, &str); 7] =
    [("$(", ")"), ("${", "}"), ("{{", "}}"), ("{%", "%}"), ("<%", "%>"), ("%{", "}"), ("#{", "}")];
/// Delimiters that count only around a whole value, and only with a name or a command between them.
const MARKERS: [(&str, &str); 6] =
    [("`", "`"), ("%", "%"), ("<", ">"), ("{", "}"), ("@", "@"), ("__", "__")];

const EXPECTED: &str = "the value itself, but this is a variable, command or template that was not \
                        expanded, so others can guess it";

/// Returns the key whose value is a placeholder, and what was expected of it.
///
/// A secret may be one while the other secret is real. Rotating it away passes through both states.
/// People choose passwords such as `$ecret123`, so one from a file is taken as it is.
pub(crate) fn find(config: &Config) -> Option<(&'static str, String)> {
    if config.password_file.is_none() && config.password.as_ref().is_some_and(is_placeholder) {
        let advice = "`openssl rand -hex 16` generates a password. If this one is real, put it into \
                      client.password_file";
        return Some((password::KEY, format!("{EXPECTED}; {advice}")));
    }
    let is_real = |secret: &secret::Secret| secret.get().is_some_and(|it| !is_placeholder(it));
    if is_real(&config.secret) || is_real(&config.second_secret) {
        return None;
    }
    let advice = "`openssl rand -hex 32` generates a secret. If a cluster already runs with this \
                  one, rotate it, beginning with the new one in cluster.second_secret";
    Some((key_of_secret(config)?, format!("{EXPECTED}; {advice}")))
}

/// Returns a warning while such a secret is being rotated away.
pub(crate) fn rotation_warning(config: &Config) -> Option<String> {
    Some(format!(
        "{} is a variable, command or template that was not expanded, so others can guess it; \
         remove it by completing the rotation",
        key_of_secret(config)?
    ))
}

fn key_of_secret(config: &Config) -> Option<&'static str> {
    let secrets = [(secret::FIRST, &config.secret), (secret::SECOND, &config.second_secret)];
    let (keys, found) = secrets.into_iter().find(|(_, it)| it.get().is_some_and(is_placeholder))?;
    Some(keys[usize::from(found.file.is_some())])
}

fn is_placeholder(value: &Password) -> bool {
    let text = String::from_utf8_lossy(value.expose());
    let text = text.trim().trim_matches(['"', '\'']);
    let between = |(open, close): (&str, &str)| text.strip_prefix(open)?.strip_suffix(close);
    let is_inside = |(open, close): (&str, &str)| {
        let mut parts = text.split(open).skip(1).filter_map(|rest| rest.split_once(close));
        parts.any(|(inner, _)| is_name(inner) || is_command(inner))
    };
    // Splitting a line into words, as `xargs` does, leaves only `$(openssl`.
    let name = ["$env:", "$(", "$"].into_iter().find_map(|prefix| text.strip_prefix(prefix));
    name.is_some_and(|name| is_name(name) && !name.contains(['-', '.', '/']))
        || EXPANSIONS.into_iter().any(|pair| between(pair).is_some() || is_inside(pair))
        || MARKERS.into_iter().filter_map(between).any(|it| is_name(it) || is_command(it))
        || text.split('`').skip(1).step_by(2).any(is_command) && text.matches('`').count() > 1
}

/// Returns whether a text looks like the name of a variable or a file, rather than like chance.
fn is_name(text: &str) -> bool {
    let is_joint = |letter: char| "_-./".contains(letter);
    let lower = text.to_lowercase();
    let is_telling = ["pass", "secret"].iter().any(|word| lower.contains(word))
        && text.chars().all(|letter| letter.is_ascii_alphabetic() || is_joint(letter));
    let stem = text.trim_end_matches(|letter: char| letter.is_ascii_digit());
    let letters = stem.replace(is_joint, "");
    let has_one_case = letters.chars().all(|letter| letter.is_ascii_uppercase())
        || letters.chars().all(|letter| letter.is_ascii_lowercase());
    is_telling || (letters.len() >= 3 && has_one_case)
}

/// Returns whether a text has spaces, and begins with a name.
fn is_command(text: &str) -> bool {
    text.contains(' ') && text.split([' ', '<']).find(|word| !word.is_empty()).is_some_and(is_name)
}
