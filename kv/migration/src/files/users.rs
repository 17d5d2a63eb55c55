//! Reads a Redis ACL file, which has a line such as `user ada on >secret ~* +@all` for each user.
//! Must never show a password, nor a word that may be part of one.

use std::collections::BTreeSet;
use std::path::Path;

use console::exit::{self, Failure};
use console::text::plain;
use machine::{Applied, StateMachine};
use messages::Level;
use store::Store;

use super::source::lines;
use crate::acl_translation::{self, AclUser, DEFAULT_WOULD_REFUSE_BACKUPS};
use crate::dry_run_store::DryRunStore;
use crate::inventory::may_ask_password;
use crate::quoting::quote_word;

/// The usual name of the file.
pub const FILE: &str = "users.acl";

/// The commands and categories of supported servers that ACL rules cannot name here. No server has
/// validated the file, so any other unknown name may be a misspelled restriction.
const UNSUPPORTED_NAMES: &str = "host: post stralgo commandlog clusterscan script|show client|capa \
    client|import-source cluster|flushslot cluster|migrateslots cluster|getslotmigrations \
    cluster|cancelslotmigrations @array @search @json @timeseries @bloom @cuckoo @cms @topk @tdigest";

const DEFAULT_WOULD_REMOVE_PASSWORD: &str =
    "The user default was not imported, nor were its rules, since that would remove the password.";

/// The users of an ACL file.
pub struct Users {
    /// The file's name, for messages.
    pub name: String,
    /// An encoded `ACL SETUSER` for each user, with hashed passwords. The one for `default` comes
    /// last, since it may lock out the client that sends them.
    pub requests: Vec<Vec<u8>>,
    /// A sentence for each rule that was added or left out.
    pub notes: Vec<String>,
    /// The note that says why the file's `default` must not replace one that has a password.
    objection_to_default: Option<&'static str>,
}

impl Users {
    pub(super) fn read(path: &Path, is_of_redis_6: bool) -> Result<Users, Failure> {
        let (name, lines) = (path.display().to_string(), lines(path)?);
        let (mut requests, mut seen) = (Vec::new(), BTreeSet::new());
        let (mut notes, mut without_channels) = (Vec::new(), Vec::new());
        let (mut dry_run_store, mut objection_to_default) =
            (DryRunStore::at_level(Level::NEWEST), None);
        for (number, line) in &lines {
            let wrong = |cause: String| {
                let advice = "correct it, or skip the file with --drop users";
                Failure::new(exit::DATA, format!("{name}, line {number}: {cause}; {advice}"))
            };
            let Some(given) = AclUser::read(line) else {
                return Err(wrong("it does not have the form: user NAME RULE ...".to_owned()));
            };
            let (user, mut account) = (quote_word(&given.name), given.clone());
            if !seen.insert(given.name.clone()) {
                return Err(wrong(format!("user {user} occurs twice")));
            }
            if is_of_redis_6 {
                account.add_implied_redis_6_rules();
            }
            notes.extend(account.translate(is_known_unsupported));
            let refused =
                |error: String| wrong(format!("user {user}: {}", redact_error(&error, &given)));
            let request = dry_run_store.apply_setuser(&account.request()).map_err(refused)?;
            if account.is_default() && account.needs_no_password() {
                objection_to_default = Some(DEFAULT_WOULD_REMOVE_PASSWORD);
            } else if account.would_refuse_backups() {
                objection_to_default = Some(DEFAULT_WOULD_REFUSE_BACKUPS);
            }
            requests.push((account.is_default(), request));
            without_channels
                .extend((given.has("on") && !given.has_channel_rules()).then_some(given));
        }
        if !without_channels.is_empty() {
            let names = acl_translation::names(&without_channels);
            let which = if is_of_redis_6 { "all, as in Redis 6" } else { "none, as in Redis 7" };
            notes.push(format!("Users without a rule for channels may use {which}: {names}."));
        }
        requests.sort_by_key(|(is_default, _)| *is_default);
        let requests = requests.into_iter().map(|(_, request)| request).collect();
        Ok(Users { name, requests, notes, objection_to_default })
    }

    /// Leaves out a user `default` that would remove the password of the cluster at these addresses,
    /// or make it useless for backups.
    pub fn keep_password(&mut self, at: Option<&str>) {
        if let Some(note) = self.objection_to_default.take().filter(|_| may_ask_password(at)) {
            self.requests.pop();
            self.notes.push(note.to_owned());
        }
    }

    pub(super) fn put_into(&self, store: &mut Store, at: Applied) -> Result<(), Failure> {
        self.requests.iter().try_for_each(|request| {
            let mut reply = Vec::new();
            store.advance(at);
            store.apply(at, request, &mut reply);
            let Some(error) = reply.strip_prefix(b"-") else { return Ok(()) };
            let cause = plain(String::from_utf8_lossy(error).trim_end());
            Err(Failure::new(exit::DATA, format!("{}: {cause}", self.name)))
        })
    }
}

fn is_known_unsupported(name: &[u8]) -> bool {
    let lower = String::from_utf8_lossy(name).to_lowercase();
    let is_match = |known| lower == known || lower.split('|').next() == Some(known);
    let is_of_module = lower.contains('.') && !lower.starts_with("raft.");
    (is_of_module || UNSUPPORTED_NAMES.split(' ').any(is_match))
        && acl_translation::is_unknown_here(name)
}

/// Rewords the error for a user so that it shows no password.
fn redact_error(error: &str, account: &AclUser) -> String {
    let Some((before, rest)) = error.split_once(" '") else { return error.to_owned() };
    let Some((rule, reason)) = rest.rsplit_once("': ") else { return before.to_owned() };
    let is_right = rule.starts_with(['+', '-']) || rule.starts_with("db=") || rule == "resetdbs";
    let rule = match account.rules.iter().position(|given| given.starts_with(rule.as_bytes())) {
        _ if is_right => quote_word(rule.as_bytes()),
        Some(place) => format!("word {} of the line", place + 3),
        None => "a rule".to_owned(),
    };
    format!("{rule} is refused: {reason}")
}
