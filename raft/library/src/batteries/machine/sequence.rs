//! Lists and queues, and the leases on a queue's items. A rejected write changes nothing.

use bytes::Bytes;

use super::blocks::Blocks;
use super::object::page;
use crate::batteries::wire::{
    ItemPosition, MAX_TAKEN_BYTES, Read, Receipt, Refusal, Taken, Write, answer,
};
use crate::{At, Level};

#[derive(Clone, Debug)]
pub struct Item {
    pub value: Bytes,
    /// How often the item has been leased. It is only counted from level 15 on.
    pub attempts: u32,
}

/// A leased item.
#[derive(Clone, Debug)]
pub struct Loan {
    pub item: Item,
    /// The log time at which the item returns.
    pub end: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Sequence {
    pub items: Blocks<Item>,
    /// The leased items, by the [keys](Receipt::key) of their receipts.
    loans: Blocks<(Bytes, Loan)>,
    /// The same keys, each after the end of its lease.
    ends: Blocks<(Bytes, ())>,
}

impl Sequence {
    pub fn is_empty(&self) -> bool {
        self.items.len() + self.loans.len() == 0
    }

    pub fn loans(&self) -> &Blocks<(Bytes, Loan)> {
        &self.loans
    }

    pub fn next_expiry(&self) -> Option<u64> {
        Some(u64::from_be_bytes(*self.ends.get(0)?.0.first_chunk()?))
    }

    pub fn end_earliest_lease(&mut self) {
        let receipt = self.ends.get(0).map(|(key, ())| key.slice(size_of::<u64>()..));
        if let Some(item) = receipt.and_then(|receipt| self.end_loan(receipt)) {
            self.requeue(item);
        }
    }

    pub fn add_loan(&mut self, receipt: Bytes, loan: Loan) {
        self.end_loan(receipt.clone());
        self.ends.put(key_by_end(loan.end, &receipt), Some(()));
        self.loans.put(receipt, Some(loan));
    }

    fn end_loan(&mut self, receipt: Bytes) -> Option<Item> {
        let loan = self.loans.put(receipt.clone(), None)?;
        self.ends.put(key_by_end(loan.end, &receipt), None);
        Some(loan.item)
    }

    /// Puts an item ahead of those that were never leased, but behind those that have returned
    /// before it. The search starts at the front, where indexes are cheap to look up.
    fn requeue(&mut self, item: Item) {
        let has_returned = |index| self.items.get(index).is_some_and(|it| it.attempts > 0);
        let (mut index, mut step) = (0, 1);
        while has_returned(step - 1) {
            step *= 2;
        }
        while step > 1 {
            step /= 2;
            index += if has_returned(index + step - 1) { step } else { 0 };
        }
        self.items.insert(index, item);
    }

    pub fn read(&self, read: Read) -> Result<Vec<u8>, Refusal> {
        Ok(match read {
            Read::Length => answer(self.items.len()),
            Read::Item(place) => answer(self.value_at(self.index_of(place))),
            Read::ItemsFrom(index) => {
                answer(page(self.items.starting_at(index).map(|it| &it.value), Bytes::len))
            }
            Read::Lent(receipt) => {
                answer(self.loans.value(&receipt.key()).map(|loan| &loan.item.value))
            }
            _ => return Err(Refusal::NotUnderstood),
        })
    }

    pub fn write(&mut self, at: At, level: Level, write: Write) -> Result<Vec<u8>, Refusal> {
        let end_after = |micros| at.time.0.saturating_add(micros);
        Ok(match write {
            Write::Lend(micros) => answer(self.items.remove(0).map(|Item { value, attempts }| {
                let attempts = attempts.saturating_add((level >= Level::FIFTEENTH).into());
                let end = end_after(micros);
                let receipt = Receipt { end, revision: at.revision(), attempts };
                let item = Item { value: value.clone(), attempts };
                self.add_loan(receipt.key(), Loan { item, end });
                (receipt, (value.len() <= MAX_TAKEN_BYTES).then_some(value))
            })),
            Write::Acknowledge(receipt) => answer(self.end_loan(receipt.key()).is_some()),
            Write::Extend(receipt, micros) => self.change_loan(receipt, |this, item| {
                this.add_loan(receipt.key(), Loan { item, end: end_after(micros) });
            }),
            Write::Requeue(receipt) => self.change_loan(receipt, Sequence::requeue),
            Write::GiveBack(receipt) => self.change_loan(receipt, |this, item| {
                this.items.insert(0, Item { attempts: item.attempts.saturating_sub(1), ..item });
            }),
            Write::Clear => {
                self.items.clear();
                self.loans.clear();
                self.ends.clear();
                answer(())
            }
            _ => return self.write_items(write),
        })
    }

    /// Passes a leased item to `change`, and replies whether there was one.
    fn change_loan(&mut self, receipt: Receipt, change: impl FnOnce(&mut Self, Item)) -> Vec<u8> {
        answer(self.end_loan(receipt.key()).map(|item| change(self, item)).is_some())
    }

    fn write_items(&mut self, write: Write) -> Result<Vec<u8>, Refusal> {
        let (length, new) = (self.items.len(), |value| Item { value, attempts: 0 });
        Ok(match write {
            Write::Push(_, Some(capacity)) if length >= capacity => answer(None::<u64>),
            Write::Push(value, _) => {
                self.items.push(new(value));
                answer(self.items.len())
            }
            Write::Insert(index, _) if index > length => {
                return Err(Refusal::OutOfRange(index, length));
            }
            Write::Insert(index, value) => {
                self.items.insert(index, new(value));
                answer(())
            }
            Write::Replace(index, value) => {
                *self.items.get_mut(index).ok_or(Refusal::OutOfRange(index, length))? = new(value);
                answer(())
            }
            Write::Take(place) => {
                let index = self.index_of(place);
                answer(match self.value_at(index) {
                    Some(value) if value.len() > MAX_TAKEN_BYTES => Taken::TooLong,
                    _ => {
                        self.items.remove(index).map_or(Taken::Nothing, |it| Taken::Value(it.value))
                    }
                })
            }
            Write::TakeIf(place, value) => {
                let index = self.index_of(place);
                answer(self.value_at(index) == Some(&value) && self.items.remove(index).is_some())
            }
            _ => return Err(Refusal::NotUnderstood),
        })
    }

    fn value_at(&self, index: u64) -> Option<&Bytes> {
        self.items.get(index).map(|item| &item.value)
    }

    fn index_of(&self, place: ItemPosition) -> u64 {
        match place {
            ItemPosition::Index(index) => index,
            ItemPosition::Last => self.items.len().saturating_sub(1),
        }
    }
}

fn key_by_end(end: u64, receipt: &[u8]) -> Bytes {
    [&end.to_be_bytes(), receipt].concat().into()
}
