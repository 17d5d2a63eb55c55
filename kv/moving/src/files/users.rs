//! The file of Redis's users, with a line such as `user ada on >secret ~* +@all` for each. Must
//! never show a password, nor a word that may be a part of one.

use std::collections::BTreeSet;
use std::path::Path;

use console::exit::{self, Failure};
use console::text::plain;
use machine::{Applied, StateMachine};
use store::users::DEFAULT_NAME;
use store::{Store, arguments};

use super::source::lines;
use crate::quoting::shown;

/// The usual name of the file.
pub const FILE: &str = "users.acl";

/// The users of a file.
pub struct Users {
    /// The file's name for people.
    pub name: String,
    /// An encoded `ACL SETUSER` for each, whose passwords are hashed. That of `default` is the last,
    /// since it may lock out the client that sends them.
    pub requests: Vec<Vec<u8>>,
}

impl Users {
    pub(super) fn read(path: &Path) -> Result<Users, Failure> {
        let (name, lines) = (path.display().to_string(), lines(path)?);
        let (mut requests, mut seen) = (Vec::new(), BTreeSet::new());
        for (number, line) in &lines {
            let wrong = |cause: String| {
                let advice = "change that, or skip the file with --drop users";
                Failure::new(exit::DATA, format!("{name}, line {number}: {cause}; {advice}"))
            };
            let words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
            let [b"user", user, ref rules @ ..] = Vec::from_iter(words)[..] else {
                return Err(wrong("it does not have the form: user NAME RULE ...".to_owned()));
            };
            if !seen.insert(user) {
                return Err(wrong(format!("user {} occurs twice", shown(user))));
            }
            let request = request(user, rules);
            let request = request.map_err(|why| wrong(format!("user {}: {why}", shown(user))))?;
            requests.push((user == DEFAULT_NAME, request));
        }
        requests.sort_by_key(|(is_default, _)| *is_default);
        Ok(Users { name, requests: requests.into_iter().map(|(_, request)| request).collect() })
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

fn request(user: &[u8], rules: &[&[u8]]) -> Result<Vec<u8>, String> {
    let mut words = vec![b"ACL", &b"SETUSER"[..], user, b"reset"];
    // Valkey 9.1 states that a user has all databases, as each has here.
    words.extend(rules.iter().filter_map(|rule| match *rule {
        b"alldbs" => None,
        b"(alldbs" => Some(&b"("[..]),
        b"alldbs)" => Some(&b")"[..]),
        rule => Some(rule),
    }));
    redis_server::users_for_the_log(&arguments::encode(words)).map_err(|reply| {
        let text = String::from_utf8_lossy(&reply);
        let text = text.trim_end().trim_start_matches("-ERR ");
        let Some((before, rest)) = text.split_once(" '") else { return plain(text) };
        let Some((rule, reason)) = rest.rsplit_once("': ") else { return plain(before) };
        let is_right = rule.starts_with(['+', '-']) || rule.starts_with("db=");
        let place = rules.iter().position(|given| given.starts_with(rule.as_bytes()));
        let rule = match place {
            _ if is_right => shown(rule.as_bytes()),
            Some(place) => format!("word {} of the line", place + 3),
            None => "a rule".to_owned(),
        };
        format!("{rule} is refused: {reason}")
    })
}
