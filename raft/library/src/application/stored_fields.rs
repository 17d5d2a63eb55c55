//! The field hashes that a snapshot records of its state, by which a later program checks that it
//! has loaded the same values. The encoded state alone does not tell `Some(0)` from `0`, a list
//! from a set, or a default from data.

use std::collections::BTreeMap;

use messages::field_hashes::FieldPath;
use serde::{Deserialize, Serialize};
use servers::os::panics::catch;

use super::field_hashes::{self, Order, Sink};
use super::losses::Loss;

/// Maximum number of paths. A flattened map has one for each key, and a tree one for each branch.
const MAX_PATHS: usize = 16 << 10;

/// The hashes of a state, by their paths.
#[derive(Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredFields(BTreeMap<u32, Field>);

#[derive(PartialEq, Eq, Serialize, Deserialize)]
struct Field {
    /// The names that lead to the field, joined by dots.
    name: String,
    hash: u64,
    /// Whether the field is empty, or as in the program's initial state.
    is_default: bool,
}

#[derive(Default)]
struct Collector {
    fields: BTreeMap<u32, Field>,
    names: Vec<&'static str>,
    /// Some fields are so deep that they share a path, whose hash a new field would change.
    has_folded_path: bool,
}

impl Collector {
    fn is_usable(&self) -> bool {
        self.fields.len() <= MAX_PATHS && !self.has_folded_path
    }
}

impl Sink for Collector {
    fn add(&mut self, place: FieldPath, value: u64) {
        self.has_folded_path |= place.is_folded();
        if !self.is_usable() {
            return;
        }
        let new = || Field { name: self.names.join("."), hash: 0, is_default: true };
        let field = self.fields.entry(place.path()).or_insert_with(new);
        if value != 0 {
            (field.hash, field.is_default) = (field.hash.wrapping_add(place.hash(value)), false);
        }
    }

    fn enter(&mut self, name: &'static str) {
        self.names.push(name);
    }

    fn leave(&mut self) {
        self.names.pop();
    }
}

impl StoredFields {
    /// Returns the hashes of a state, unless it cannot be serialized, or is too wide or too deep.
    pub fn of(state: &impl Serialize) -> Option<StoredFields> {
        StoredFields::with_order(state, Order::HeldLists)
    }

    fn with_order(state: &impl Serialize, order: Order) -> Option<StoredFields> {
        let mut collector = Collector::default();
        catch(|| field_hashes::hash(state, FieldPath::ROOT, order, &mut collector)).ok()?.ok()?;
        collector.is_usable().then_some(StoredFields(collector.fields))
    }

    /// Marks the fields that are as in the program's initial state.
    pub fn mark_defaults(&mut self, initial: &StoredFields) {
        for (path, field) in &mut self.0 {
            field.is_default |= initial.has(*path, field);
        }
    }

    fn has(&self, path: u32, field: &Field) -> bool {
        self.0.get(&path).is_some_and(|own| own.hash == field.hash)
    }

    /// Returns what has become of these stored fields in the `loaded` state, whose hashes are
    /// `own`. With `allows_more_fields`, whole fields may be missing.
    pub fn find_loss(
        &self,
        loaded: &impl Serialize,
        own: &StoredFields,
        allows_more_fields: bool,
    ) -> Option<Loss> {
        let (mut changed, dropped): (Vec<_>, Vec<_>) = (self.0.iter())
            .filter(|(path, field)| !own.has(**path, field))
            .partition(|(path, _)| own.0.contains_key(*path));
        // A set may become a list, and a list any sequence that keeps its order.
        for order in [Order::Never, Order::Always] {
            if !changed.is_empty()
                && let Some(other) = StoredFields::with_order(loaded, order)
            {
                changed.retain(|(path, field)| !other.has(**path, field));
            }
        }
        let dropped = || dropped.iter().map(|(_, field)| *field).filter(|_| !allows_more_fields);
        let added = || own.0.iter().filter(|(path, _)| !self.0.contains_key(*path));
        let (has_added, has_filled) = (added().next().is_some(), added().any(|it| it.1.hash != 0));
        let may_be_renamed = |field: &&Field| has_filled || (has_added && field.hash != 0);
        (outermost(dropped().filter(|field| !field.is_default)).map(Loss::Field))
            .or_else(|| outermost(changed.iter().map(|(_, field)| *field)).map(Loss::Value))
            .or_else(|| outermost(dropped().filter(may_be_renamed)).map(Loss::Replaced))
    }
}

fn outermost<'a>(fields: impl Iterator<Item = &'a Field>) -> Option<String> {
    fields.map(|field| &field.name).min_by_key(|name| name.len()).cloned()
}
