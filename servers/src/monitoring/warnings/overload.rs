//! The check for writes that wait outside the log.

use super::checks::{SHORT_DELAY, View};
use super::log_suppression::Finding;
use crate::group::admission::Overload;

/// The kind of the warning.
pub const OVERLOADED: &str = "overloaded";

pub(super) fn check_overload(view: &View<'_>) -> Vec<Finding> {
    let finding = |reason: Overload| Finding {
        what: "writes have been waiting for admission".to_owned(),
        why: match reason {
            Overload::Applying => "they arrive faster than they can be applied".to_owned(),
            Overload::Replicating => "earlier ones take too long to reach a majority".to_owned(),
        },
        over: "writes are admitted without delay again".to_owned(),
        ..Finding::new(OVERLOADED, None, SHORT_DELAY)
    };
    Vec::from_iter(view.facts.overload.map(finding))
}
