//! A node whose data is disputed restarts once, which rebuilds its state from its own snapshot and
//! log. That repairs corruption in memory without trusting another node.

use states::Micros;

use super::{Action, Context, Phase, Report};
use crate::group::integrity::local_state::Integrity;
use crate::os::log::Level::Warn;

/// How long a node warns after a rebuild, so that monitoring notices a fault that lasted seconds.
const WARNING_DURATION: Micros = Micros(600_000_000);

const REBUILT_WARNING: &str = "this node has rebuilt its state from its files, because it held different \
                       data than another node. They agree again; test the memory of both hosts";

/// Stops the running node, and lets it start again.
pub(super) fn restart(context: &mut Context) -> Phase {
    context.rebuilt_at = Some(context.now);
    let line = "restarting, to rebuild the disputed data from this node's snapshot and log";
    context.actions.push(Action::Log(Warn, line.to_owned()));
    context.request_directory_change_and_reinspect(Action::Stop)
}

/// Returns the kind and text of the warning about a recent rebuild that has ended a dispute.
pub(super) fn warning(context: &Context, own: &Report) -> Option<(&'static str, String)> {
    let is_recent = context.now < context.rebuilt_at? + WARNING_DURATION;
    (is_recent && own.integrity == Integrity::Intact)
        .then(|| ("rebuilt", REBUILT_WARNING.to_owned()))
}
