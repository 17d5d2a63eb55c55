//! A [`Network`] is a transport that is not open yet. A node gets one at its start. Nothing here
//! depends on the kind of transport.

use std::collections::BTreeMap;

use messages::NodeId;

use super::{OpenError, StrayCallListener, Transport};

/// The names of all members of a cluster.
type Members = BTreeMap<NodeId, String>;

type Open = dyn FnOnce(NodeId, &Members) -> Result<Box<dyn Transport>, OpenError> + Send;

/// A function that opens a transport as soon as the node knows its id and the members.
pub struct Network(Box<Open>);

impl Network {
    /// Creates a network that only needs the node's id.
    pub fn new<T: Transport + 'static>(
        open: impl FnOnce(NodeId) -> Result<T, OpenError> + Send + 'static,
    ) -> Network {
        Network(Box::new(|own, _| Ok(Box::new(open(own)?))))
    }

    /// Creates a network with addresses. `peers` has the address of each member by its name; the
    /// node's own is ignored.
    pub fn of_addresses<T: Transport + 'static>(
        peers: BTreeMap<String, String>,
        open: impl FnOnce(NodeId, Vec<(NodeId, String)>) -> Result<T, OpenError> + Send + 'static,
    ) -> Network {
        Network(Box::new(move |own, members| {
            let others = members.iter().filter(|(id, _)| **id != own);
            let addresses = others.map(|(id, name)| match peers.get(name) {
                Some(address) => Ok((*id, address.clone())),
                None => Err(OpenError::NoAddress { member: name.clone() }),
            });
            Ok(Box::new(open(own, addresses.collect::<Result<_, _>>()?)?))
        }))
    }

    /// Returns the same network with connections to more members, such as those that have joined
    /// since the others were configured.
    pub fn with_members(self, more: Vec<(NodeId, String)>) -> Network {
        Network(Box::new(move |own, members| {
            let mut transport = self.open(own, members)?;
            for (node, address) in more.iter().filter(|(node, _)| *node != own) {
                transport.connect(*node, address);
            }
            Ok(transport)
        }))
    }

    /// Returns the same network with a listener for calls that are meant for other nodes.
    pub fn reporting_stray_calls(self, listener: StrayCallListener) -> Network {
        Network(Box::new(move |own, members| {
            let mut transport = self.open(own, members)?;
            transport.report_stray_calls(listener);
            Ok(transport)
        }))
    }

    /// Opens the transport of the node `own`.
    ///
    /// # Errors
    /// If a member has no address, or the transport cannot be opened.
    pub fn open(self, own: NodeId, members: &Members) -> Result<Box<dyn Transport>, OpenError> {
        let mut transport = self.0(own, members)?;
        members.iter().for_each(|(node, name)| transport.learn_name(*node, name));
        Ok(transport)
    }
}
