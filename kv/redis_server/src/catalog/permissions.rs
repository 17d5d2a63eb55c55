//! `ACL CAT` and `ACL DRYRUN`: the permissions that commands need.

use store::categories::{self, Categories};
use store::reply;
use store::users::Refusal;

use crate::commands;
use crate::connection_state::{Call, ConnectionState};
use crate::handlers::acl::{put_all, quoting, too_many_arguments};
use crate::route_target::{Slot, classify, refuse};

pub fn cat(mut call: Call) {
    let Some(name) = call.arguments.next() else { return put_all(categories::NAMES, call.out) };
    match Categories::named(name) {
        _ if call.arguments.len() > 0 => too_many_arguments("CAT", call.out),
        Some(wanted) => {
            let within = commands::runnable().filter(|(_, categories)| categories.meets(wanted));
            put_all(within.map(|(name, _)| name), call.out);
        }
        None => reply::error_bytes(call.out, &quoting("ERR Unknown category", name, "")),
    }
}

pub fn dryrun(state: &ConnectionState, call: Call) {
    let Call { mut arguments, out, .. } = call;
    let (users, name) = (state.login.guard.mirror.users(), arguments.shift());
    let Some((user, _)) = users.named(name) else {
        return reply::error_bytes(out, &quoting("ERR User", name, " not found"));
    };
    let mut request = Vec::new();
    arguments.encode(&mut request);
    let (slot, name) = (classify(&request), arguments.shift());
    if store::rows::find(name).is_none() && commands::find(name).is_none() {
        return reply::error_bytes(out, &quoting("ERR Command", name, " not found"));
    }
    let lacking = match slot.attempts(&request).try_for_each(|attempt| users.admit(user, attempt)) {
        Ok(()) if matches!(slot, Slot::Invalid) => return refuse(&request, out),
        Ok(()) => return reply::ok(out),
        Err(Refusal::Command(name)) => quoting("run the", name.as_bytes(), " command"),
        Err(Refusal::Key(key)) => quoting("access the", key, " key"),
        Err(Refusal::Channel(channel)) => quoting("access the", channel, " channel"),
        Err(denial) => return denial.put(out),
    };
    reply::bulk(out, &[b"This user has no permissions to ", &lacking[..]].concat());
}
