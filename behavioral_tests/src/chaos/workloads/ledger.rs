//! Checks that each acknowledged job or message is delivered. Remembers only the recent ones.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

/// What is not delivered within this time is lost. It includes at least one calm phase.
const DEADLINE: Duration = Duration::from_secs(150);

/// For each item, when it was first seen, and the id under which it was delivered.
#[derive(Default)]
pub struct Ledger(BTreeMap<String, (Instant, Option<String>)>);

impl Ledger {
    /// Records the reply to a producer, which may come after the delivery.
    pub fn acknowledge(&mut self, item: &str) {
        self.delivery(item);
    }

    /// Records a delivery. It may be repeated, but another id means that the write was doubled.
    pub fn deliver(&mut self, item: &str, id: &str) -> Result<()> {
        let first = self.delivery(item).get_or_insert_with(|| id.to_owned());
        ensure!(first == id, "{item} was sent once, and stored twice: as {first} and {id}");
        Ok(())
    }

    fn delivery(&mut self, item: &str) -> &mut Option<String> {
        &mut self.0.entry(item.to_owned()).or_insert((Instant::now(), None)).1
    }

    /// Returns the undelivered items that were acknowledged before this moment.
    pub fn pending(&self, before: Instant) -> Vec<&String> {
        let pending = self.0.iter().filter(|(_, (seen, id))| id.is_none() && *seen < before);
        pending.map(|(item, _)| item).collect()
    }

    /// Forgets the items whose deadline has passed. Fails if one was not delivered.
    pub fn settle(&mut self, now: Instant) -> Result<()> {
        let Some(due) = now.checked_sub(DEADLINE) else { return Ok(()) };
        let lost = self.pending(due);
        ensure!(lost.is_empty(), "lost: {lost:?}, acknowledged but not delivered in {DEADLINE:?}");
        self.0.retain(|_, (seen, _)| *seen >= due);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn early_repeated_and_unacknowledged_deliveries_pass_and_are_forgotten() -> Result<()> {
        let mut ledger = Ledger::default();
        for item in ["a", "a", "b"] {
            ledger.deliver(item, item)?;
        }
        ledger.acknowledge("a");
        ledger.settle(Instant::now() + 2 * DEADLINE)?;
        assert!(ledger.0.is_empty());
        Ok(())
    }

    #[test]
    fn a_lost_and_a_doubled_item_fail() -> Result<()> {
        let (mut ledger, start) = (Ledger::default(), Instant::now());
        ledger.acknowledge("a");
        ledger.settle(start + DEADLINE / 2)?;
        assert!(ledger.settle(start + 2 * DEADLINE).is_err());
        ledger.deliver("a", "1-0")?;
        assert!(ledger.deliver("a", "2-0").is_err());
        Ok(())
    }
}
