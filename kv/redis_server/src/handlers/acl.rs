//! The subcommands of `ACL` that change no user. The store executes the others, and
//! `catalog::permissions` those that ask about commands.

use store::reply::{self, NOT_AN_INTEGER};
use store::users::{Permissions, Refusal};

use crate::connection_state::{Call, ConnectionState};
use crate::replies;
use crate::server::access;

pub const HELP: &[&str] = &[
    "ACL <subcommand> [<argument> ...]",
    "SETUSER <name> [<rule> ...]: makes or changes a user, on all nodes.",
    "DELUSER <name> [<name> ...]: deletes users.",
    "USERS, LIST, GETUSER <name>: the names of all users, their rules, those of one.",
    "WHOAMI: the user of this connection.",
    "CAT [<category>]: the categories, or the commands in one.",
    "DRYRUN <name> <command> [<argument> ...]: whether a user may run a command.",
    "GENPASS [<bits>]: a random password.",
    "LOG [<count> | RESET]: what this node has refused lately.",
    "SAVE: does nothing, since users are on disk already.",
];

/// Appends an array of bulk strings.
pub fn put_bulk_array<W: AsRef<[u8]>>(words: impl IntoIterator<Item = W>, out: &mut Vec<u8>) {
    let words: Vec<W> = words.into_iter().collect();
    reply::array(out, words.len());
    words.iter().for_each(|word| reply::bulk(out, word.as_ref()));
}

/// Returns an error text with the beginning of a client's `word` in quotes between `before` and
/// `after`.
pub fn error_with_quoted(before: &str, word: &[u8], after: &str) -> Vec<u8> {
    [before.as_bytes(), b" '", reply::quotable(word, 128), b"'", after.as_bytes()].concat()
}

pub fn too_many_arguments(name: &str, out: &mut Vec<u8>) {
    let text =
        format!("ERR unknown subcommand or wrong number of arguments for '{name}'. Try ACL HELP.");
    reply::error(out, &text);
}

pub fn whoami(state: &mut ConnectionState, call: Call) {
    match state.login.name() {
        Some(name) => reply::bulk(call.out, &name),
        None => Refusal::Unauthenticated.put(call.out),
    }
}

pub fn users(state: &mut ConnectionState, call: Call) {
    put_bulk_array(
        state.login.access_control.mirror.users().sorted().iter().map(|user| &user.name),
        call.out,
    );
}

pub fn list(state: &mut ConnectionState, call: Call) {
    let users = state.login.access_control.mirror.users();
    let lines = users.sorted().into_iter();
    put_bulk_array(
        lines.map(|user| [&b"user"[..], &user.name, &user.rules().join(&b' ')].join(&b' ')),
        call.out,
    );
}

pub fn getuser(state: &mut ConnectionState, mut call: Call) {
    let (users, out) = (state.login.access_control.mirror.users(), call.out);
    let Some((_, user)) = users.named(call.arguments.shift()) else {
        return state.protocol.put_null(out);
    };
    state.protocol.put_map(6, out);
    reply::bulk(out, b"flags");
    replies::put(format!("~{}\r\n", user.flags().len()).as_bytes(), state.protocol, out);
    user.flags().iter().for_each(|flag| reply::bulk(out, flag));
    reply::bulk(out, b"passwords");
    put_bulk_array(&user.passwords, out);
    let mut all = user.permissions();
    all.next().inspect(|own| put_permissions(own, out));
    reply::bulk(out, b"selectors");
    reply::array(out, user.permissions().count() - 1);
    for selector in all {
        state.protocol.put_map(3, out);
        put_permissions(selector, out);
    }
}

fn put_permissions(permissions: &Permissions, out: &mut Vec<u8>) {
    for (name, rules) in [
        ("commands", permissions.command_rules()),
        ("keys", permissions.key_rules()),
        ("channels", permissions.channel_rules()),
    ] {
        reply::bulk(out, name.as_bytes());
        reply::bulk(out, &rules.join(&b' '));
    }
}

pub fn genpass(_: &mut ConnectionState, mut call: Call) {
    match call.arguments.next().map_or(Some(256), reply::parse_decimal) {
        _ if call.arguments.len() > 0 => too_many_arguments("GENPASS", call.out),
        Some(bits @ 1..=4096) => {
            let digits = (0..bits).step_by(4).map(|_| access::hex_digit(rand::random()));
            reply::bulk(call.out, &digits.collect::<Vec<u8>>());
        }
        Some(_) => reply::error(
            call.out,
            "ERR ACL GENPASS argument must be the number of bits for the output password, a \
             positive number up to 4096",
        ),
        None => reply::error(call.out, NOT_AN_INTEGER),
    }
}

pub fn log(state: &mut ConnectionState, mut call: Call) {
    let mut acl_log = state.login.access_control.acl_log.borrow_mut();
    let word = call.arguments.next().unwrap_or(b"10");
    match reply::parse_decimal(word) {
        _ if call.arguments.len() > 0 => too_many_arguments("LOG", call.out),
        Some(count) => {
            let (count, settings) = (count.try_into().unwrap_or(0), &call.node.server.settings);
            let newest = acl_log.newest(count, (settings.clock)(), (settings.wall)());
            replies::put(&newest, state.protocol, call.out);
        }
        None if word.eq_ignore_ascii_case(b"reset") => {
            acl_log.clear();
            reply::ok(call.out);
        }
        None => reply::error(call.out, NOT_AN_INTEGER),
    }
}
