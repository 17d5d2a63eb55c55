//! The file that `raft init` writes: every key with its default and a comment.

use super::{Config, KEYS, Key, Password, password, secret};
use crate::document::quoted;

/// Returns a configuration as the text of a file, with a comment for each key.
pub fn template(config: &Config) -> String {
    text(config, &[])
}

/// Like [`template`], with the password and the secrets themselves.
pub(crate) fn with_secrets(config: &Config) -> String {
    let exposed = [
        (password::KEY, &config.password),
        (secret::FIRST[0], &config.secret.value),
        (secret::SECOND[0], &config.second_secret.value),
    ];
    text(config, &exposed)
}

fn text(config: &Config, exposed: &[(&str, &Option<Password>)]) -> String {
    let defaults = &Config::default();
    let mut text = String::from(
        "# A node of a Raft cluster. Start it with: raft serve --config THIS-FILE\n\
         # Precedence: flag of raft serve, environment variable (in brackets), this file, default.\n\
         # raft check-config FILE shows the values in force.\n\
         # Units: us, ms, s, m, h; B, KiB, MiB, GiB (KB, MB and GB mean KiB, MiB and GiB).\n",
    );
    let mut section = "";
    for key in KEYS {
        if key.section() != section {
            if section == "cluster" {
                text.push_str(&members(config));
            }
            section = key.section();
            text.push_str(&format!("\n[{section}]\n"));
        }
        let value = match exposed.iter().find(|(name, _)| *name == key.name) {
            Some((_, Some(value))) => quoted(&String::from_utf8_lossy(value.expose())),
            _ => (key.show)(config),
        };
        text.push_str(&line(key, &value, defaults));
    }
    text
}

fn line(key: &Key, value: &str, defaults: &Config) -> String {
    let default = (key.show)(defaults);
    let default = match default.as_str() {
        "\"\"" | "\"0000000000000000\"" => String::new(),
        default => format!("; default: {default}"),
    };
    let (comment, variable, field) = (key.comment, key.variable(), key.field());
    format!("# {comment}{default} ({variable})\n{field} = {value}\n")
}

fn members(config: &Config) -> String {
    let mut text = String::from(
        "\n\
         # The initial or current members: name, address for clients, address for other nodes.\n\
         # raft member changes them.\n",
    );
    for member in &config.members {
        text.push_str(&format!(
            "[[cluster.members]]\nname = {}\nclient = {}\npeer = {}\n\n",
            quoted(&member.name),
            quoted(&member.client),
            quoted(&member.peer),
        ));
    }
    text.truncate(text.trim_end().len());
    text.push('\n');
    text
}
