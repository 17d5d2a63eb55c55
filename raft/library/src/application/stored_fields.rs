//! The checksums that a snapshot records of its fields, by which a later program checks that it
//! has loaded the same values. The encoded state alone does not tell `Some(0)` from `0`, a list
//! from a set, or a default from data.

mod walk;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use servers::os::panics::catch;

use self::walk::{Order, Sequence};
use super::field_path::FieldPath;
use super::losses::{Loss, MayDrop};

/// Maximum number of paths. A flattened map has one for each key, and a tree one for each branch.
const MAX_PATHS: usize = 16 << 10;

/// The hashes of a state, by their paths.
#[derive(Default, Serialize, Deserialize)]
pub struct StoredFields(BTreeMap<u32, Field>);

#[derive(Default, Serialize, Deserialize)]
struct Field {
    /// The names that lead to the field, joined by dots.
    name: String,
    hash: u64,
    /// How many values the hash depends on.
    count: u64,
    /// Whether the field is empty, or as in the program's initial state.
    is_default: bool,
    lists: Order,
    #[serde(skip)]
    sets: Order,
}

impl Field {
    /// Returns whether the lists of this stored field are loaded as sets, in another order. A list
    /// that stays a list may come from a hash map, so its order proves nothing.
    fn is_reordered_in(&self, own: &Field) -> bool {
        self.lists.content != own.lists.content
            && self.lists.content == own.sets.content
            && self.lists.ordered != own.sets.ordered
    }
}

/// What the hashes say about a loaded state.
pub enum LoadVerdict {
    Kept,
    Lost(Loss),
    /// No loss shows, but a hash that differs covers other fields in the two programs.
    Unknown,
}

#[derive(Default)]
pub struct Collector {
    fields: BTreeMap<u32, Field>,
    names: Vec<&'static str>,
}

impl Collector {
    fn is_usable(&self) -> bool {
        self.fields.len() <= MAX_PATHS
    }

    fn field(&mut self, place: FieldPath) -> Option<&mut Field> {
        if !self.is_usable() {
            return None;
        }
        let new = || Field { name: self.names.join("."), is_default: true, ..Field::default() };
        Some(self.fields.entry(place.path()).or_insert_with(new))
    }

    /// Adds a value by its hash, which is zero if the value is empty.
    fn add(&mut self, place: FieldPath, value: u64) {
        let Some(field) = self.field(place) else { return };
        field.count = field.count.wrapping_add(place.count());
        if value != 0 {
            (field.hash, field.is_default) = (field.hash.wrapping_add(place.hash(value)), false);
        }
    }

    /// Adds a sequence whose type is known to be a list or a set.
    fn add_order(&mut self, place: FieldPath, kind: Sequence, order: Order) {
        let Some(field) = self.field(place) else { return };
        let sum = match kind {
            Sequence::List => &mut field.lists,
            Sequence::Set => &mut field.sets,
        };
        sum.content = sum.content.wrapping_add(order.content);
        sum.ordered = sum.ordered.wrapping_add(order.ordered);
    }
}

impl StoredFields {
    /// Returns the hashes of a state, unless it cannot be serialized or is too wide.
    pub fn of(state: &impl Serialize) -> Option<StoredFields> {
        let mut collector = Collector::default();
        catch(|| walk::hash(state, &mut collector)).ok()?.ok()?;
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

    /// Returns what has become of these stored fields in the loaded state, whose hashes are `own`.
    pub fn check(&self, own: &StoredFields, may_drop: MayDrop) -> LoadVerdict {
        let (mut dropped, mut changed, mut reduced) = (Vec::new(), Vec::new(), Vec::new());
        let mut verdict = LoadVerdict::Kept;
        for (path, field) in &self.0 {
            match own.0.get(path) {
                None if field.is_default || may_drop.path(&field.name) => {}
                None => dropped.push(field),
                Some(own) if field.is_reordered_in(own) => changed.push(field),
                Some(own) if own.hash == field.hash => {}
                Some(own) if own.count == field.count => changed.push(field),
                Some(own) if own.count < field.count && !may_drop.path(&field.name) => {
                    reduced.push(field);
                }
                Some(_) => verdict = LoadVerdict::Unknown,
            }
        }
        (outermost(dropped.into_iter()).map(Loss::Field))
            .or_else(|| outermost(changed.into_iter()).map(Loss::Value))
            .or_else(|| outermost(reduced.into_iter()).map(Loss::Field))
            .map_or(verdict, LoadVerdict::Lost)
    }
}

fn outermost<'a>(fields: impl Iterator<Item = &'a Field>) -> Option<String> {
    fields.map(|field| &field.name).min_by_key(|name| name.len()).cloned()
}
