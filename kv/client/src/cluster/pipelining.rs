//! Sends several commands without waiting for each reply. Must never fail over, since the caller
//! decides what may be sent again.

use super::Cluster;
use crate::{CallError, Reply, TransactionState};

impl Cluster {
    /// Sends commands at once over the open connection, and returns their replies: fewer if it
    /// breaks. The commands must not change the connection's state. Returns `None`, and sends
    /// nothing, without a connection or during a transaction.
    pub(crate) fn pipeline(&mut self, commands: &[Vec<Vec<u8>>]) -> Option<Vec<Reply>> {
        let is_plain = self.transaction_state() == TransactionState::Nothing && !self.lost.0;
        let mut client = self.client.take_if(|_| is_plain)?;
        let replies = match client.send_all(commands) {
            Ok(()) => Vec::from_iter(commands.iter().map_while(|_| client.receive().ok())),
            Err(CallError::NotSent(_)) => return None,
            Err(CallError::Unknown(_)) => Vec::new(),
        };
        match replies.len() == commands.len() {
            true => self.client = Some(client),
            false => self.switch_to_next_node(),
        }
        Some(replies)
    }
}
