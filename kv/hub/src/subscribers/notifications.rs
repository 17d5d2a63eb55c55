//! Delivers keyspace notifications to the subscribers of this node.

use std::collections::BTreeMap;

use store::events::keys::{Classes, KeyEventBatch};
use store::subscriptions::SubscriptionKind;
use store::{glob, reply};

use super::Subscribers;
use crate::node_requests::Outbox;

/// Maximum steps for matching one pattern against a keyspace notification's channel, plus a few per
/// byte. The store's meter does not cover this, since only this node does the matching.
const MAX_MATCH_STEPS: usize = 1 << 22;

/// Maximum steps for matching all patterns against one batch of notifications.
const MAX_TOTAL_MATCH_STEPS: usize = 1 << 27;

/// Returns false if a pattern's literal prefix rules out all keyspace notification channels.
fn may_match_keyspace_events(pattern: &[u8]) -> bool {
    let literal = pattern.iter().take_while(|byte| !br"*?[\".contains(byte));
    literal.zip(b"__key").all(|(own, wanted)| own == wanted)
}

impl Subscribers {
    /// Delivers the keyspace notifications of these classes. Each node generates its own from the
    /// entries that it applies, so they need no subscriber counts in the log.
    pub fn notify(&mut self, notes: &KeyEventBatch, classes: Classes, outbox: &mut Outbox) {
        let patterns = self.by_name[SubscriptionKind::Pattern as usize].keys();
        let mut patterns =
            Vec::from_iter(patterns.filter(|it| may_match_keyspace_events(it)).cloned());
        let (mut channel, mut digits) = (Vec::new(), [0; reply::MAX_DECIMAL_LENGTH]);
        let mut steps = MAX_TOTAL_MATCH_STEPS;
        for (note, key) in notes.iter().filter(|(note, _)| classes.intersects(note.event.class)) {
            let (name, database) =
                (note.event.name.as_bytes(), reply::decimal(note.database.into(), &mut digits));
            let kinds = [
                (Classes::BY_KEY, b"__keyspace@", key, name),
                (Classes::BY_EVENT, b"__keyevent@", name, key),
            ];
            for (_, prefix, subject, text) in
                kinds.into_iter().filter(|kind| classes.intersects(kind.0))
            {
                channel.clear();
                [prefix, database, b"__:", subject]
                    .iter()
                    .for_each(|part| channel.extend_from_slice(part));
                self.send(SubscriptionKind::Channel, &[b"message", &channel, text], outbox);
                patterns
                    .retain(|it| self.send_if_matched([it, &channel, text], &mut steps, outbox));
            }
        }
    }

    /// Sends a notification if the pattern matches its channel. If matching takes too long, closes
    /// the pattern's subscribers and returns false.
    fn send_if_matched(
        &mut self,
        [pattern, channel, text]: [&[u8]; 3],
        steps: &mut usize,
        outbox: &mut Outbox,
    ) -> bool {
        let granted = (MAX_MATCH_STEPS + 8 * channel.len()).min(*steps);
        let mut left = granted;
        let matches = glob::matches_within(pattern, channel, &mut left);
        *steps -= granted - left;
        match matches {
            Some(true) => {
                self.send(SubscriptionKind::Pattern, &[b"pmessage", pattern, channel, text], outbox)
            }
            Some(false) => {}
            None => {
                let clients = self.by_name[SubscriptionKind::Pattern as usize].get(pattern);
                for client in Vec::from_iter(clients.into_iter().flat_map(BTreeMap::keys).copied())
                {
                    self.close(client, "patterns take too long to match", outbox);
                }
            }
        }
        matches.is_some()
    }
}
