//! Finds settings that should be the same on several nodes, but differ.

use std::collections::BTreeMap;

use config::agreement::{Among, ROWS};
use messages::NodeKind;

use super::causes::Finding;
use super::evidence::Evidence;

pub fn differences(evidence: &Evidence) -> Vec<Finding> {
    use NodeKind::{Data, Standby, Witness};
    let mut findings = Vec::new();
    for (key, among, consequence) in ROWS {
        let groups: &[&[NodeKind]] = match among {
            Among::All => &[&[Data, Standby, Witness]],
            Among::DataNodes => &[&[Data, Standby]],
            Among::Site => &[&[Data, Witness], &[Standby]],
        };
        for values in groups.iter().filter_map(|kinds| differing_values(evidence, key, kinds)) {
            let advice = format!(
                "{consequence}\nGive these nodes the same value, and restart the changed ones one \
                 at a time."
            );
            findings.push(Finding::new("settings-differ", format!("{key} is {values}."), &advice));
        }
    }
    findings
}

/// Describes the values of `key` on nodes of these kinds, rarest first. Returns `None` if they all
/// agree.
fn differing_values(evidence: &Evidence, key: &str, kinds: &[NodeKind]) -> Option<String> {
    let mut by_value: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for node in evidence.nodes.iter().filter(|it| kinds.contains(&evidence.kind_of(it.name()))) {
        if let Some(value) = node.status.settings.get(key) {
            by_value.entry(value).or_default().push(node.name());
        }
    }
    let mut groups = Vec::from_iter(by_value);
    groups.sort_by_key(|(_, nodes)| nodes.len());
    let parts = groups.iter().map(|(value, nodes)| {
        let plural = if nodes.len() == 1 { "" } else { "s" };
        format!("{value} on node{plural} {}", nodes.join(", "))
    });
    (groups.len() > 1).then(|| Vec::from_iter(parts).join(", but "))
}
