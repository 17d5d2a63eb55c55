//! The parts of `raft backup --format rdb` other than writing the keys: refusing or reporting data
//! that the target does not support, and writing the users as a file for Redis's `aclfile`.

use std::io::Write;

use admin::backup_file::Target;
use console::exit::{self, Failure};
use console::{logging, text};
use store::Store;
use store::export::{self, Target as Server};
use store::users::DEFAULT_NAME;
use store::users::user::User;

use super::file::Settings;

/// Fails if the store has data that the target does not support, unless the settings allow dropping
/// it.
pub fn check(store: &Store, settings: &Settings) -> Result<(), Failure> {
    for (what, count) in export::unsupported(store, settings.target.unwrap_or_default()) {
        let more = if count > 1 { format!(", and {} more", count - 1) } else { String::new() };
        drop_or_refuse(&format!("{what}{more}"), settings)?;
    }
    Ok(())
}

fn drop_or_refuse(what: &str, settings: &Settings) -> Result<(), Failure> {
    let target = settings.target.unwrap_or_default();
    if !settings.drop_unsupported {
        let text = format!(
            "{target} cannot hold {what}; no backup was written. Choose a later version with \
             --target, or accept the loss with --drop-unsupported"
        );
        return Err(Failure::new(exit::DATA, text));
    }
    logging::say(&format!("raft: dropped {what}"));
    Ok(())
}

/// Writes a line for each user of the store, which was copied from the node at `source`.
pub fn write_users(
    store: &Store,
    source: &str,
    settings: &Settings,
    file: &Target,
) -> Result<(), Failure> {
    let mut lines = Vec::new();
    for user in export::users(store).sorted() {
        let (name, mut rules) = (text::quoted(&user.name), rules_for_redis(user));
        if settings.target == Some(Server::Redis62) && rules.iter().any(|rule| needs_redis_7(rule))
        {
            drop_or_refuse(&format!("the user {name}, whose rules need Redis 7"), settings)?;
            // Without a line, `default` would be open to all.
            lines.extend([b"user ", &user.name[..], b" off\n"].concat());
            continue;
        }
        if user.name == DEFAULT_NAME && user.is_on && user.takes_any_password {
            // In Redis, `nopass` would also override `requirepass`.
            if migration::may_ask_password(Some(source)) {
                rules.retain(|rule| rule != b"nopass");
                logging::say(
                    "raft: the nodes' password is not exported, so nobody can log in as `default` \
                     until you add >PASSWORD to its line in the ACL file",
                );
            } else {
                logging::say("raft: in the ACL file, the user `default` has no password");
            }
        }
        lines.extend([b"user ", &user.name[..], b" ", &rules.join(&b' '), b"\n"].concat());
    }
    file.file().write_all(&lines).map_err(|error| file.failed(&error))
}

/// Returns a user's ACL rules without those for `RAFT.*` commands, with which Redis would not
/// start.
fn rules_for_redis(user: &User) -> Vec<Vec<u8>> {
    let is_own =
        |word: &[u8]| matches!(word, [b'+' | b'-', name @ ..] if name.starts_with(b"raft."));
    let without_own = |rule: Vec<u8>| match &rule[..] {
        [b'(', inner @ .., b')'] => {
            let words = inner.split(|byte| *byte == b' ').filter(|word| !is_own(word));
            Some([b"(", &Vec::from_iter(words).join(&b' ')[..], b")"].concat())
        }
        word => (!is_own(word)).then_some(rule),
    };
    user.rules().into_iter().filter_map(without_own).collect()
}

/// Returns whether an ACL rule needs Redis 7: selectors, read-only or write-only key patterns, and
/// forbidden subcommands.
fn needs_redis_7(rule: &[u8]) -> bool {
    matches!(rule, [b'(' | b'%', ..]) || (rule.starts_with(b"-") && rule.contains(&b'|'))
}
