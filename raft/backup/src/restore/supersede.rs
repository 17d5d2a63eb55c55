//! `raft restore --supersede`: finds the old cluster's nodes, which the restored cluster will stop.
//! Must never let a restore go on that would leave a reachable old node serving.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use admin::Unanswered;
use admin::protocol::takeover::{COMMAND, State};
use client::login;
use console::exit::{self, Failure};
use console::text;
use messages::Contact;
use servers::os::clock;
use succession::Lineage;

use super::data_directory::OldData;
use crate::formats::content::Content;
use crate::output::with_unchanged_note;

/// Maximum time to wait for an old node.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The facts about a restore that are known on the restoring host.
pub struct RestoreContext<'a> {
    /// The addresses of the restored cluster's hosts.
    pub listed: BTreeSet<String>,
    /// The data directory that the restore replaces on this host.
    pub old_data: Option<&'a OldData>,
    /// Whether the restored nodes will have a secret or peer TLS.
    pub has_credentials: bool,
    /// The addresses of the old cluster that the operator has given.
    pub given: &'a [String],
}

/// The nodes that a restore is to stop.
pub struct OldCluster {
    /// The source's lineage, with all that the old nodes know.
    pub lineage: Lineage,
    /// The old nodes' addresses, except those that the restored cluster reuses.
    pub hosts: BTreeSet<String>,
    /// Notes for the user about what will happen to the old nodes.
    pub notes: Vec<String>,
}

impl OldCluster {
    /// Adds the addresses to the old members of a state, where a restoring node finds them.
    pub fn record_in(&self, content: &mut Content) {
        let members = Arc::make_mut(&mut content.meta.membership);
        let is_new = |address: &&String| members.contacts.iter().all(|it| it.client != **address);
        let contact = |address: &String| Contact { client: address.clone(), ..Contact::default() };
        let new = Vec::from_iter(self.hosts.iter().filter(is_new).map(contact));
        members.contacts.extend(new);
    }
}

/// Returns the old nodes that a cluster restored from this content must stop.
///
/// # Errors
/// Fails if their addresses are unknown, or if they would not accept the request to stop.
pub fn find(content: &Content, restoring: &RestoreContext) -> Result<OldCluster, Failure> {
    let refuse = |why: String| {
        let text = format!(
            "--supersede cannot stop the old cluster: {why}. If you have shut it down for good, \
             restore into empty data directories without --supersede"
        );
        with_unchanged_note(Failure::new(exit::FAILED, text::plain(&text)))
    };
    let recorded = content.meta.membership.contacts.iter().map(|member| &member.client);
    let mut lineage = Lineage::of_state(content.cluster, &content.meta.roles);
    let own = restoring.old_data.filter(|old| old.lineage.is_of_same_service(&lineage));
    let omitted = own.iter().flat_map(|old| &old.omitted).map(|member| &member.client);
    let known = recorded.chain(restoring.given).chain(omitted).filter(|it| !it.is_empty());
    let known = BTreeSet::from_iter(known.cloned());
    let was_member = own.is_some();
    if known.is_empty() && !was_member {
        let why = "the source does not record its addresses. Name them with --old-members";
        return Err(refuse(why.to_owned()));
    }
    let hosts = &known - &restoring.listed;
    if !hosts.is_empty() && !restoring.has_credentials {
        return Err(refuse("that needs cluster.secret or peer TLS".to_owned()));
    }
    // Old nodes contact their members' addresses, so they find a cluster that has reused one of
    // them.
    let is_found = was_member || hosts.len() < known.len();
    let (mut notes, mut strangers, mut is_any_related) = (Vec::new(), Vec::new(), false);
    for address in &hosts {
        let reply = login::dialer().json(address, TIMEOUT, COMMAND);
        let state = reply.as_ref().ok().and_then(|json| serde_json::from_slice::<State>(json).ok());
        let host = state.and_then(|state| state.host(address, clock::wall(), None));
        let obstacle = match (host, reply) {
            (Some(host), _) if !host.lineage.is_of_same_service(&lineage) => {
                strangers
                    .push(format!("the node at {address} runs cluster {:016x}", host.cluster.0));
                continue;
            }
            (Some(host), _) => {
                is_any_related = true;
                lineage.mandate = lineage.after_hearing(&host.lineage);
                lineage.predecessors.extend(host.lineage.clusters());
                if host.lineage.successor().is_some() {
                    continue;
                }
                None
            }
            (None, Ok(_)) if is_outdated(address) => Some("runs an older version".to_owned()),
            (None, Ok(_) | Err(Unanswered::Empty(_))) => continue,
            (None, Err(why @ Unanswered::Denied { .. })) => {
                Some(format!("refuses this host's credentials ({why})"))
            }
            (None, Err(why)) => {
                notes.push(format!(
                    "the old node at {address} does not answer ({why}); the restored cluster stops \
                     it once they reach each other, if it still runs the source's cluster or a successor. \
                     Name the hosts of any other successor with --old-members"
                ));
                continue;
            }
        };
        if let Some(why) = obstacle.filter(|_| !is_found) {
            return Err(refuse(format!("the node at {address} {why}. Stop that node, and repeat")));
        }
        notes.push(format!("the old node at {address} serves until the restored cluster starts"));
    }
    if let Some(stranger) = strangers.first().filter(|_| !is_any_related) {
        return Err(refuse(format!(
            "{stranger}, which does not continue the source's. If that is the cluster to stop, \
             restore a backup of it"
        )));
    }
    let unaffected = |it| format!("{it}, which does not continue the source's, and does not stop");
    notes.extend(strangers.into_iter().map(unaffected));
    Ok(OldCluster { lineage, hosts, notes })
}

fn is_outdated(address: &str) -> bool {
    matches!(login::dialer().status(address, TIMEOUT), Err(Unanswered::Outdated(_)))
}
