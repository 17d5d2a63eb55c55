//! `CLIENT TRACKING`, its related subcommands, and `MONITOR`. After these commands a connection
//! receives push messages, but unlike subscriptions they are not recorded in the log.

use std::ops::Bound::{Included, Unbounded};
use std::rc::Rc;

use hub::TrackingOptions;
use store::arguments::Arguments;
use store::categories::{ADMIN, CONNECTION};
use store::reply::{self, NOT_AN_INTEGER, SYNTAX_ERROR, parse_decimal};

use crate::client_quota::NO_MEMORY;
use crate::connection_state::{Call, ConnectionState, quoted};
use crate::replies;
use crate::server::RedisServer;
use crate::server::shared_hub::NO_HUB;
use crate::server::tracking::{Tracking, TrackingMode};

/// Maximum total size of one client's tracking prefixes, in bytes.
const MAX_PREFIX_BYTES: usize = 1 << 20;
/// Bytes that each prefix counts for in addition to its length.
const PREFIX_OVERHEAD_BYTES: usize = 32;

/// The options of `CLIENT TRACKING`.
#[derive(Default)]
struct Options<'a> {
    interest: TrackingOptions,
    prefixes: Vec<&'a [u8]>,
    is_broadcast: bool,
    opts_in: bool,
    opts_out: bool,
}

impl<'a> Options<'a> {
    fn parse(server: &RedisServer, mut words: Arguments<'a>) -> Result<Options<'a>, String> {
        let mut options = Options::default();
        while let Some(word) = words.next() {
            match (&word.to_ascii_lowercase()[..], words.len()) {
                (b"redirect", 1..) if options.interest.redirect.is_some() => {
                    return Err("ERR A client can only redirect to a single other client".into());
                }
                (b"redirect", 1..) => {
                    let id = parse_decimal(words.shift()).ok_or(NOT_AN_INTEGER)? as u64;
                    let target = server.clients.get(id);
                    let target =
                        target.ok_or("ERR The client ID you want redirect to does not exist")?;
                    options.interest.redirect = Some((id, Rc::downgrade(&target.inbox)));
                }
                (b"prefix", 1..) => options.prefixes.push(words.shift()),
                (b"bcast", _) => options.is_broadcast = true,
                (b"optin", _) => options.opts_in = true,
                (b"optout", _) => options.opts_out = true,
                (b"noloop", _) => options.interest.ignores_own = true,
                _ => return Err(SYNTAX_ERROR.into()),
            }
        }
        Ok(options)
    }

    /// Validates the options, and merges them into the client's existing tracking state.
    fn merge_into(mut self, before: Option<&Tracking>) -> Result<Tracking, String> {
        let mode = match (self.opts_in, self.opts_out) {
            (true, _) => TrackingMode::OptIn,
            (_, true) => TrackingMode::OptOut,
            _ => TrackingMode::All,
        };
        let is_other = |old: TrackingMode| old != mode && ![old, mode].contains(&TrackingMode::All);
        let switches = |what| {
            Err(format!(
                "ERR You can't switch {what} before disabling tracking for this client, and then \
                 re-enabling it with a different mode."
            ))
        };
        if !self.is_broadcast && !self.prefixes.is_empty() {
            return Err("ERR PREFIX option requires BCAST mode to be enabled".into());
        } else if before.is_some_and(|before| before.is_broadcast() != self.is_broadcast) {
            return switches("BCAST mode on/off");
        } else if self.is_broadcast && mode != TrackingMode::All {
            return Err("ERR OPTIN and OPTOUT are not compatible with BCAST".into());
        } else if self.opts_in && self.opts_out {
            return Err("ERR You can't specify both OPTIN mode and OPTOUT mode".into());
        } else if before.is_some_and(|before| is_other(before.mode)) {
            return switches("OPTIN/OPTOUT mode");
        }
        if self.is_broadcast {
            self.add_prefixes(before.map(|before| &before.interest))?;
        }
        let prefix_bytes =
            self.interest.prefixes.iter().map(|it| it.len() + PREFIX_OVERHEAD_BYTES).sum();
        Ok(Tracking { interest: self.interest, mode, prefix_bytes, ..Tracking::default() })
    }

    fn add_prefixes(&mut self, before: Option<&TrackingOptions>) -> Result<(), String> {
        let overlap = |one: &[u8], which: &str, other: &[u8]| {
            Err(format!(
                "ERR Prefix {} overlaps with {which} prefix {}. Prefixes for a single client must \
                 not overlap.",
                quoted(one),
                quoted(other)
            ))
        };
        let old = before.into_iter().flat_map(|before| &before.prefixes);
        let all = old.clone().map(|prefix| &prefix[..]).chain(self.prefixes.iter().copied());
        if all.map(|prefix| prefix.len() + PREFIX_OVERHEAD_BYTES).sum::<usize>() > MAX_PREFIX_BYTES
        {
            return Err("ERR the prefixes of one client would exceed 1 MiB".into());
        }
        if self.prefixes.is_empty() {
            self.interest.prefixes.insert(Box::default());
            return Ok(());
        }
        for &prefix in &self.prefixes {
            if let Some(other) = before.and_then(|before| find_overlapping_prefix(before, prefix)) {
                return overlap(prefix, "an existing", other);
            } else if let Some(earlier) = find_overlapping_prefix(&self.interest, prefix) {
                return overlap(earlier, "another provided", prefix);
            }
            self.interest.prefixes.insert(prefix.into());
        }
        self.interest.prefixes.extend(old.cloned());
        Ok(())
    }
}

/// Returns a registered prefix that overlaps with `prefix`, meaning that one begins with the other.
fn find_overlapping_prefix<'a>(interest: &'a TrackingOptions, prefix: &[u8]) -> Option<&'a [u8]> {
    let next = interest.prefixes.range::<[u8], _>((Included(prefix), Unbounded)).next();
    interest
        .prefix_of(prefix)
        .or(next.map(|next| &next[..]).filter(|next| next.starts_with(prefix)))
}

pub fn tracking(state: &mut ConnectionState, mut call: Call) {
    let (server, client, switch) = (call.node.server, &state.client, call.arguments.shift());
    let Some(shared_hub) = &server.shared_hub else { return call.out.extend_from_slice(NO_HUB) };
    let chosen = Options::parse(server, call.arguments).and_then(|options| {
        match &switch.to_ascii_lowercase()[..] {
            b"on" => options.merge_into(client.tracking.borrow().as_deref()).map(Some),
            b"off" => Ok(None),
            _ => Err(SYNTAX_ERROR.into()),
        }
    });
    let chosen = match chosen {
        Ok(Some(chosen)) if !server.has_room_for(0, chosen.memory()) => {
            return reply::error(call.out, NO_MEMORY);
        }
        Ok(chosen) => chosen,
        Err(text) => return reply::error(call.out, &text),
    };
    if let Some(Tracking { interest, .. }) = &chosen {
        shared_hub
            .with_hub(|hub| hub.track(&client.inbox, interest.clone(), (server.settings.clock)()));
        server.require_permission(client, "client|tracking", CONNECTION);
    } else {
        shared_hub.with_hub(|hub| {
            hub.untrack(client.id);
            hub.release_permission(client.id, "client|tracking");
        });
    }
    client.tracking.replace(chosen.map(Box::new));
    reply::ok(call.out);
}

/// Writes the reply to `CLIENT CACHING`. The connection has already applied the request, before
/// submitting the reads that follow it.
pub fn caching(state: &mut ConnectionState, mut call: Call) {
    let (word, mode) =
        (call.arguments.shift(), state.client.tracking.borrow().as_ref().map(|it| it.mode));
    let error = match (mode, &word.to_ascii_lowercase()[..]) {
        (Some(mode), _) if mode.accepts_caching_argument(word) => return reply::ok(call.out),
        (None, _) => {
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN \
             or OPTOUT mode enabled"
        }
        (_, b"yes") => {
            "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode."
        }
        (_, b"no") => {
            "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode."
        }
        _ => SYNTAX_ERROR,
    };
    reply::error(call.out, error);
}

pub fn getredir(state: &mut ConnectionState, call: Call) {
    reply::integer(call.out, Tracking::redirect(state.client.tracking.borrow().as_deref()));
}

pub fn trackinginfo(state: &mut ConnectionState, call: Call) {
    let (tracking, off) = (state.client.tracking.borrow(), Tracking::default());
    let it @ Tracking { interest, mode, is_overridden, .. } = tracking.as_deref().unwrap_or(&off);
    let flags = [
        ("off", tracking.is_none()),
        ("on", tracking.is_some()),
        ("bcast", it.is_broadcast()),
        ("optin", *mode == TrackingMode::OptIn),
        ("caching-yes", *mode == TrackingMode::OptIn && *is_overridden),
        ("optout", *mode == TrackingMode::OptOut),
        ("caching-no", *mode == TrackingMode::OptOut && *is_overridden),
        ("noloop", interest.ignores_own),
        ("broken_redirect", interest.is_redirect_broken()),
    ];
    let flags = Vec::from_iter(flags.into_iter().filter_map(|(flag, on)| on.then_some(flag)));
    let mut info = Vec::new();
    reply::map(&mut info, 3);
    reply::bulk(&mut info, b"flags");
    reply::set(&mut info, flags.len());
    flags.iter().for_each(|flag| reply::bulk(&mut info, flag.as_bytes()));
    reply::bulk(&mut info, b"redirect");
    reply::integer(&mut info, Tracking::redirect(tracking.as_deref()));
    reply::bulk(&mut info, b"prefixes");
    reply::array(&mut info, interest.prefixes.len());
    interest.prefixes.iter().for_each(|prefix| reply::bulk(&mut info, prefix));
    replies::put(&info, state.protocol, call.out);
}

pub fn monitor(state: &mut ConnectionState, call: Call) {
    let Some(shared_hub) = &call.node.server.shared_hub else {
        return call.out.extend_from_slice(NO_HUB);
    };
    shared_hub.with_hub(|hub| hub.monitor(&state.client.inbox));
    call.node.server.require_permission(&state.client, "monitor", ADMIN);
    state.client.is_monitor.set(true);
    reply::ok(call.out);
}
