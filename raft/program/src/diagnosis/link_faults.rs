//! Classifies why one node cannot reach another, and gives the remedy for each cause. Nodes of all
//! versions state the cause only in the text of their warnings, so it is parsed from there.

use std::collections::BTreeSet;

use client::status::{ClusterStatus, TroubleStatus};

/// The cause of a failing connection to a node that is running.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LinkFault {
    Transport,
    Secret,
    Certificate,
    Rejected,
    OtherProgram,
    OtherNode,
    Unresolved,
    NotListening,
    /// Packets are dropped, or nothing more is known.
    Network,
}

/// The phrases in a warning that identify each cause. The first match wins.
const PHRASES: [(&str, LinkFault); 10] = [
    ("cannot be looked up", LinkFault::Unresolved),
    ("nothing listens at", LinkFault::NotListening),
    ("nobody answers at", LinkFault::Network),
    ("closes the connection", LinkFault::Rejected),
    ("is not a node with this transport", LinkFault::OtherProgram),
    (" answers at ", LinkFault::OtherNode),
    ("cluster.secret", LinkFault::Secret),
    ("certificate", LinkFault::Certificate),
    ("TLS", LinkFault::Certificate),
    ("the other end ", LinkFault::Certificate),
];

impl LinkFault {
    /// Classifies the reason that a node gives for a failing link. A transport mismatch has several
    /// symptoms, so it is detected from the nodes' statuses instead, and passed as
    /// `transports_differ`.
    pub fn of(reason: &str, transports_differ: bool) -> LinkFault {
        let sign = PHRASES.iter().find(|(words, _)| reason.contains(words));
        match sign.map_or(LinkFault::Network, |(_, fault)| *fault) {
            LinkFault::Rejected | LinkFault::OtherProgram | LinkFault::Network
                if transports_differ =>
            {
                LinkFault::Transport
            }
            fault => fault,
        }
    }

    /// Returns what to do, as a clause.
    pub fn remedy(self) -> &'static str {
        match self {
            LinkFault::Transport => {
                "set the same peer.transport on all nodes, and restart those that you change"
            }
            LinkFault::Secret => {
                "set the same cluster.secret and tls.peers on all nodes, and restart those that you \
                 change"
            }
            LinkFault::Certificate => {
                "correct the certificate as the message says, and check tls.peers and tls.authority \
                 on both ends"
            }
            LinkFault::Rejected => {
                "compare cluster.secret, tls.peers and peer.transport. The server log of the node \
                 that closes the connection gives the reason; if it has none, check any proxy \
                 before its peer port"
            }
            LinkFault::OtherProgram => {
                "correct the peer address in cluster.members, or stop the program that has taken \
                 that port"
            }
            LinkFault::OtherNode => {
                "correct the peer addresses in cluster.members, since one leads to another node"
            }
            LinkFault::Unresolved => "add the name to DNS, or correct it in cluster.members",
            LinkFault::NotListening => {
                "check that peer.listen is not a loopback address, that it matches the peer address \
                 in cluster.members, and that no firewall rejects the port"
            }
            LinkFault::Network => {
                "check firewalls, peer.listen and the peer addresses in cluster.members"
            }
        }
    }
}

/// Returns whether these nodes use different transports.
pub fn transports_differ<'a>(statuses: impl IntoIterator<Item = &'a ClusterStatus>) -> bool {
    BTreeSet::from_iter(statuses.into_iter().filter_map(|it| it.transport.as_ref())).len() > 1
}

/// Returns whether a node is running, but has refused the secret of the command that asked it.
pub fn refuses_secret(warning: &TroubleStatus) -> bool {
    warning.kind == "error" && warning.text.contains("cluster.secret")
}

/// Returns the nodes that a `no-leader` warning lists as unreachable, each with the reason.
pub fn missed_by(warning: &TroubleStatus) -> impl Iterator<Item = (&str, &str)> {
    let text = if warning.kind == "no-leader" { &*warning.text } else { "" };
    text.split("; node ").skip(1).filter_map(|part| part.split_once(": "))
}

/// Returns a warning without what it guesses about nodes that are down, or `None` if it has nothing
/// else to say. A proxy for such a node closes connections, which alone suggests wrong settings.
pub fn without_guesses(
    warning: &TroubleStatus,
    is_down: impl Fn(&str) -> bool,
) -> Option<TroubleStatus> {
    if warning.kind == "unreached" && warning.about.as_deref().is_some_and(&is_down) {
        return None;
    }
    let mut text = warning.text.clone();
    for (node, reason) in missed_by(warning).filter(|(node, _)| is_down(node)) {
        if LinkFault::of(reason, false) == LinkFault::Rejected {
            // The guess follows the observation. What comes after it is about the reporting node.
            let guess = reason.split("; ").nth(1).unwrap_or_default();
            let observed = reason.replacen(&format!("; {guess}"), "", 1);
            text = text
                .replace(&format!("node {node}: {reason}"), &format!("node {node}: {observed}"));
        }
    }
    Some(TroubleStatus { text, ..warning.clone() })
}

#[cfg(test)]
mod tests {
    use servers::transport::LinkFailure;

    use super::*;

    #[test]
    fn each_failure_of_a_transport_is_recognized() {
        let address = || "b.example:17001".to_owned();
        let other = |why: &str| LinkFailure::Other { address: address(), why: why.to_owned() };
        let secret = "the other end does not accept this cluster.secret; it has another or none, or \
                      it requires certificates";
        let closed = "the other end closes the connection; the node is down behind a proxy, requires \
                      certificates, or does not accept this cluster.secret";
        for (failure, expected) in [
            (LinkFailure::Refused { address: address() }, LinkFault::NotListening),
            (LinkFailure::Silent { address: address() }, LinkFault::Network),
            (
                LinkFailure::Unresolved { address: address(), why: String::new() },
                LinkFault::Unresolved,
            ),
            (
                LinkFailure::AnotherNode { address: address(), node: messages::NodeId(1) },
                LinkFault::OtherNode,
            ),
            (LinkFailure::AnotherService { address: address() }, LinkFault::OtherProgram),
            (LinkFailure::Closed { address: address() }, LinkFault::Rejected),
            (other(secret), LinkFault::Secret),
            (other(closed), LinkFault::Rejected),
            (other("the certificate has expired; renew it"), LinkFault::Certificate),
            (other("No route to host (os error 113)"), LinkFault::Network),
        ] {
            assert_eq!(LinkFault::of(&failure.to_string(), false), expected, "{failure}");
        }
        let closed = LinkFailure::Closed { address: address() }.to_string();
        assert_eq!(LinkFault::of(&closed, true), LinkFault::Transport);
    }
}
