//! `ACL CAT` and `ACL DRYRUN`: the permissions that commands need.

use store::categories::{self, Categories};
use store::reply;
use store::users::Refusal;

use crate::commands;
use crate::connection_state::{Call, ConnectionState};
use crate::handlers::acl::{error_with_quoted, put_bulk_array, too_many_arguments};
use crate::route_target::{RouteTarget, classify, refuse};

pub fn cat(mut call: Call) {
    let Some(name) = call.arguments.next() else {
        return put_bulk_array(categories::NAMES, call.out);
    };
    match Categories::named(name) {
        _ if call.arguments.len() > 0 => too_many_arguments("CAT", call.out),
        Some(wanted) => {
            let within =
                commands::runnable().filter(|(_, categories)| categories.intersects(wanted));
            put_bulk_array(within.map(|(name, _)| name), call.out);
        }
        None => reply::error_bytes(call.out, &error_with_quoted("ERR Unknown category", name, "")),
    }
}

pub fn dryrun(state: &ConnectionState, call: Call) {
    let Call { mut arguments, out, .. } = call;
    let (users, name) = (state.login.access_control.mirror.users(), arguments.shift());
    let Some((user, _)) = users.named(name) else {
        return reply::error_bytes(out, &error_with_quoted("ERR User", name, " not found"));
    };
    let mut request = Vec::new();
    arguments.encode(&mut request);
    let (target, name) = (classify(&request), arguments.shift());
    if store::rows::find(name).is_none() && commands::find(name).is_none() {
        return reply::error_bytes(out, &error_with_quoted("ERR Command", name, " not found"));
    }
    let lacking = match target
        .required_claims(&request)
        .try_for_each(|attempt| users.admit(user, attempt))
    {
        Ok(()) if matches!(target, RouteTarget::Invalid) => return refuse(&request, out),
        Ok(()) => return reply::ok(out),
        Err(Refusal::Command(name)) => error_with_quoted("run the", name.as_bytes(), " command"),
        Err(Refusal::Key(key)) => error_with_quoted("access the", key, " key"),
        Err(Refusal::Channel(channel)) => error_with_quoted("access the", channel, " channel"),
        Err(denial) => return denial.put(out),
    };
    reply::bulk(out, &[b"This user has no permissions to ", &lacking[..]].concat());
}
