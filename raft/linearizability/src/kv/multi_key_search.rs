//! The search over several keys that operations connect.
//!
//! The search of each key (`single_object_search`) finds which operations can come next on it. This one looks for
//! an order over all keys that also respects the order of each connection. Operations on different
//! keys commute, so a naive search would try the same operations in countless orders, and undo many
//! harmless steps before the wrong one. Two techniques prevent that:
//!
//! - **Stubborn sets** (Valmari). In such a set of operations, no operation from outside can change
//!   what the members wait for, or conflicts with members that can take effect now. If there is a
//!   completion, there is one that begins with a member, so only members are tried. The set grows
//!   from one operation by these rules: a member that is not the next of its connection adds that
//!   next one; a member that real time holds back adds the operation that it waits for; a member
//!   that a key's value holds back adds all that can come next on that key; a member that can take
//!   effect adds all that can come next on its keys.
//! - **Backjumping.** Each dead end has a reason: the configurations of some keys, and the
//!   positions of some connections. Every point of the search that has the same ones is a dead end,
//!   too. So a step that changed none of them is undone without trying its alternatives, and
//!   reasons are remembered.
//!
//! Times are no part of a reason, and need not be. A dead end has no completion even if real time
//! orders only the operations that are left there. By the rules above, operations wait only for
//! such operations, so the argument for stubborn sets holds. And wherever else the reason applies,
//! completions must respect at least that order.

use std::collections::HashSet;

use super::order::{Order, infer};
use super::partition::Component;
use super::per_key::{Execution, KeyModel};
use super::semantics::Value;
use crate::bits::BitSet;
use crate::single_object_search::{Budget, BudgetExhausted, ConfigurationId, ObjectSearch, Slot};

/// The dead end with the most operations before it.
#[derive(Default)]
pub struct DeadEnd {
    /// Number of operations that were ordered before it.
    pub placed: usize,
    /// The keys of its reason, and their values there.
    pub values: Vec<(usize, Value)>,
    /// The next operations of its reason's connections, as positions among the entries.
    pub waiting: Vec<usize>,
}

/// The result of a search.
pub enum SearchResult {
    Order,
    /// A key whose own operations have no order.
    BadKey(usize),
    NoOrder(DeadEnd),
}

/// The keys and connections that caused a dead end.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct Reason {
    keys: BitSet,
    connections: BitSet,
}

impl Reason {
    fn add(
        &mut self,
        keys: impl IntoIterator<Item = usize>,
        connections: impl IntoIterator<Item = usize>,
    ) {
        keys.into_iter().for_each(|key| _ = self.keys.insert(key));
        connections.into_iter().for_each(|connection| _ = self.connections.insert(connection));
    }
}

/// An operation that can come next, in one of its possible courses, and the configurations of its
/// keys after it.
struct Choice {
    entry: usize,
    next: Vec<ConfigurationId>,
}

#[derive(Default)]
struct Frame {
    choices: Vec<Choice>,
    /// The choice that was taken last; those after it are still to be tried.
    taken: usize,
    /// The configurations of that choice's keys before it.
    before: Vec<ConfigurationId>,
    reason: Reason,
}

/// The next step of the search: it is complete, must backtrack, or tries these choices in this
/// order.
enum Turn {
    Complete,
    DeadEnd(Reason),
    Try(Vec<Choice>, Reason),
}

/// Whether the keys let an operation take effect, or which of them hold it back.
enum Held {
    Nothing(Vec<Choice>),
    By(usize),
    ByAllItsKeys,
}

/// Maximum number of reasons remembered; every step compares its position with each of them.
const REASONS: usize = 64;

pub struct MultiKeySearch<'a> {
    component: &'a Component,
    pub objects: Vec<ObjectSearch<KeyModel>>,
    /// The order that holds in every completion.
    order: Order,
    /// For each connection and position, the operation from there on with the earliest deadline.
    earliest: Vec<Vec<usize>>,
    /// The current point of the search: configurations of the keys, and positions of the
    /// connections.
    at: Vec<ConfigurationId>,
    positions: Vec<usize>,
    dead: Vec<(Reason, HashSet<Vec<u32>>)>,
    stuck: DeadEnd,
}

impl<'a> MultiKeySearch<'a> {
    pub fn new(component: &'a Component) -> MultiKeySearch<'a> {
        let entries = &component.entries;
        let order = infer(component);
        let earliest =
            order.chains.iter().map(|chain| suffix_minima(chain, |one| entries[one].span.deadline));
        let earliest = earliest.collect();
        let objects: Vec<_> =
            (0..component.keys.len()).map(|key| object(component, &order, key)).collect();
        MultiKeySearch {
            component,
            at: objects.iter().map(ObjectSearch::root).collect(),
            positions: vec![0; order.chains.len()],
            earliest,
            objects,
            order,
            dead: Vec::new(),
            stuck: DeadEnd::default(),
        }
    }

    /// Number of operations that returned.
    pub fn returned_count(&self) -> usize {
        self.order.chains.iter().map(Vec::len).sum()
    }

    pub fn search(&mut self, budget: &mut Budget) -> Result<SearchResult, BudgetExhausted> {
        if let Some(key) = self.bad_keys(budget)?.first() {
            return Ok(SearchResult::BadKey(*key));
        }
        for object in &mut self.objects {
            object.moves(object.root(), budget)?;
        }
        let mut frames: Vec<Frame> = Vec::new();
        loop {
            budget.spend()?;
            match self.turn(budget)? {
                Turn::Complete => return Ok(SearchResult::Order),
                Turn::Try(choices, reason) => {
                    frames.push(Frame { choices, reason, ..Frame::default() });
                    self.take(&mut frames, budget)?;
                }
                Turn::DeadEnd(reason) => {
                    self.note(&reason);
                    if !self.back(&mut frames, reason, budget)? {
                        return Ok(SearchResult::NoOrder(std::mem::take(&mut self.stuck)));
                    }
                }
            }
        }
    }

    /// The keys whose own operations have no order.
    pub fn bad_keys(&mut self, budget: &mut Budget) -> Result<Vec<usize>, BudgetExhausted> {
        let mut bad = Vec::new();
        for (key, object) in self.objects.iter_mut().enumerate() {
            if !object.is_completable(object.root(), budget)? {
                bad.push(key);
            }
        }
        Ok(bad)
    }

    /// Lets an operation take effect.
    fn advance(&mut self, choice: &Choice, budget: &mut Budget) -> Result<(), BudgetExhausted> {
        let keys = &self.component.entries[choice.entry].keys;
        for (key, next) in keys.iter().zip(&choice.next) {
            self.at[*key] = *next;
            self.objects[*key].moves(*next, budget)?;
        }
        if let Some((connection, _)) = self.order.places[choice.entry] {
            self.positions[connection] += 1;
        }
        Ok(())
    }

    /// Takes the last frame's next choice.
    fn take(&mut self, frames: &mut [Frame], budget: &mut Budget) -> Result<(), BudgetExhausted> {
        let frame = frames.last_mut().expect("a frame was pushed");
        let choice = &frame.choices[frame.taken];
        let keys = &self.component.entries[choice.entry].keys;
        frame.before = keys.iter().map(|key| self.at[*key]).collect();
        self.advance(choice, budget)
    }

    /// Goes back from a dead end to the last step whose alternatives can help, and takes one of
    /// them. Returns false if there is none.
    fn back(
        &mut self,
        frames: &mut Vec<Frame>,
        mut reason: Reason,
        budget: &mut Budget,
    ) -> Result<bool, BudgetExhausted> {
        while let Some(frame) = frames.last_mut() {
            let choice = &frame.choices[frame.taken];
            let keys = &self.component.entries[choice.entry].keys;
            keys.iter().zip(&frame.before).for_each(|(key, before)| self.at[*key] = *before);
            let connection = self.order.places[choice.entry].map(|(connection, _)| connection);
            connection.into_iter().for_each(|connection| self.positions[connection] -= 1);
            let is_guilty = keys.iter().any(|key| reason.keys.contains(*key))
                || connection.is_some_and(|one| reason.connections.contains(one));
            if !is_guilty {
                frames.pop();
                continue;
            }
            frame.reason.add(keys.iter().copied(), connection);
            frame.reason.add(reason.keys.members(), reason.connections.members());
            frame.taken += 1;
            if frame.taken < frame.choices.len() {
                self.take(frames, budget)?;
                return Ok(true);
            }
            reason = frames.pop().expect("looked at above").reason;
            self.remember(&reason);
        }
        Ok(false)
    }

    /// The current configurations and positions of the reason's keys and connections.
    fn view(&self, reason: &Reason) -> Vec<u32> {
        let keys = reason.keys.members().map(|key| self.at[key]);
        keys.chain(reason.connections.members().map(|one| self.positions[one] as u32)).collect()
    }

    fn remember(&mut self, reason: &Reason) {
        let view = self.view(reason);
        let known = self.dead.iter().position(|(other, _)| other == reason);
        let (_, mut views) = match known {
            Some(place) => self.dead.remove(place),
            None => (reason.clone(), HashSet::new()),
        };
        views.insert(view);
        self.dead.insert(0, (reason.clone(), views));
        self.dead.truncate(REASONS);
    }

    fn note(&mut self, reason: &Reason) {
        let placed = self.positions.iter().sum();
        if placed >= self.stuck.placed {
            let values = reason.keys.members();
            let values = values.map(|key| (key, self.objects[key].state(self.at[key]).clone()));
            let heads = reason.connections.members().filter_map(|one| self.head(one));
            self.stuck = DeadEnd { placed, values: values.collect(), waiting: heads.collect() };
        }
    }

    fn head(&self, connection: usize) -> Option<usize> {
        self.order.chains[connection].get(self.positions[connection]).copied()
    }

    /// Of the returned operations that are left, the one with the earliest deadline.
    fn first(&self) -> Option<usize> {
        let left = self.earliest.iter().zip(&self.positions);
        let left = left.filter_map(|(line, position)| line.get(*position));
        left.copied().min_by_key(|entry| self.component.entries[*entry].span.deadline)
    }

    fn turn(&mut self, budget: &mut Budget) -> Result<Turn, BudgetExhausted> {
        let Some(first) = self.first() else { return Ok(Turn::Complete) };
        let known = self.dead.iter().find(|(reason, views)| views.contains(&self.view(reason)));
        if let Some((reason, _)) = known {
            return Ok(Turn::DeadEnd(reason.clone()));
        }
        let heads: Vec<usize> =
            (0..self.order.chains.len()).filter_map(|one| self.head(one)).collect();
        for &head in &heads {
            let entry = &self.component.entries[head];
            if self.held_by(head, first).is_none() && entry.ways[0].is_read_only() {
                // It is possible now and changes nothing, so any completion can begin with it.
                if let Held::Nothing(choices) = self.held(head) {
                    return Ok(Turn::Try(choices, Reason::default()));
                }
            }
        }
        let mut fewest: Option<(Vec<Choice>, Reason)> = None;
        for seed in std::iter::once(first).chain(heads) {
            budget.spend()?;
            let (choices, reason) = self.stubborn(seed, first);
            if choices.is_empty() {
                self.remember(&reason);
                return Ok(Turn::DeadEnd(reason));
            }
            if fewest.as_ref().is_none_or(|(fewest, _)| choices.len() < fewest.len()) {
                fewest = Some((choices, reason));
            }
            if fewest.as_ref().is_some_and(|(fewest, _)| fewest.len() == 1) {
                break;
            }
        }
        let (mut choices, reason) = fewest.expect("there is a seed");
        choices.sort_by_key(|choice| {
            let deadline = self.component.entries[choice.entry].span.deadline;
            deadline.unwrap_or(u64::MAX)
        });
        Ok(Turn::Try(choices, reason))
    }

    /// Builds a stubborn set from this operation. Returns the members that can take effect now, and
    /// the reason if they all fail.
    fn stubborn(&self, seed: usize, first: usize) -> (Vec<Choice>, Reason) {
        let entries = &self.component.entries;
        let mut set = vec![seed];
        let mut is_member = BitSet::default();
        is_member.insert(seed);
        let mut reason = Reason::default();
        let mut free = Vec::new();
        let mut next = 0;
        while let Some(&member) = set.get(next) {
            next += 1;
            let entry = &entries[member];
            let mut wanted = Vec::new();
            if let Some((connection, _)) = self.order.places[member] {
                reason.connections.insert(connection);
            }
            if let Some(other) = self.held_by(member, first) {
                wanted.push(other);
            } else {
                let held = self.held(member);
                let keys = match &held {
                    Held::By(key) => std::slice::from_ref(key),
                    Held::Nothing(_) | Held::ByAllItsKeys => &entry.keys[..],
                };
                for &key in keys {
                    reason.keys.insert(key);
                    let moves = self.objects[key].known_moves(self.at[key]);
                    wanted.extend(moves.iter().map(|one| one.event));
                }
                if let Held::Nothing(choices) = held {
                    free.extend(choices);
                }
            }
            set.extend(wanted.into_iter().filter(|one| is_member.insert(*one)));
        }
        (free, reason)
    }

    /// An operation that `member` must wait for, by time or connection. `first` is the one with the
    /// earliest deadline of those left.
    fn held_by(&self, member: usize, first: usize) -> Option<usize> {
        let entries = &self.component.entries;
        if self.order.places[member].is_none() {
            let is_late = Some(entries[member].span.invoked) > entries[first].span.deadline;
            return is_late.then_some(first);
        }
        let before = self.order.before(member).iter().zip(&self.positions);
        let chain = before.enumerate().find(|(_, (before, at))| **before as usize > **at)?.0;
        self.head(chain)
    }

    /// Whether the operation's keys let it take effect now, and how.
    fn held(&self, index: usize) -> Held {
        let entry = &self.component.entries[index];
        let next = |key: usize, way: usize| {
            let moves = self.objects[key].known_moves(self.at[key]);
            moves.iter().find(|one| one.event == index && one.variant == way).map(|one| one.next)
        };
        let mut choices = Vec::new();
        for (way, whole) in entry.ways.iter().enumerate() {
            let next: Option<Vec<ConfigurationId>> =
                entry.keys.iter().map(|key| next(*key, way)).collect();
            let values = entry.keys.iter().map(|key| {
                let value = self.objects[*key].state(self.at[*key]);
                (self.component.keys[*key].clone(), value.clone())
            });
            if let Some(next) = next
                && whole.replies_match(values)
            {
                choices.push(Choice { entry: index, next });
            }
        }
        if !choices.is_empty() {
            return Held::Nothing(choices);
        }
        let bars = |key: &usize| (0..entry.ways.len()).all(|way| next(*key, way).is_none());
        entry.keys.iter().find(|key| bars(key)).map_or(Held::ByAllItsKeys, |key| Held::By(*key))
    }
}

/// For each position, the element from there on with the smallest key.
fn suffix_minima<K: Ord>(line: &[usize], key: impl Fn(usize) -> K) -> Vec<usize> {
    let mut minima = line.to_vec();
    for place in (1..minima.len()).rev() {
        if key(minima[place]) < key(minima[place - 1]) {
            minima[place - 1] = minima[place];
        }
    }
    minima
}

/// The search of one key, over its part of the component.
fn object(component: &Component, order: &Order, key: usize) -> ObjectSearch<KeyModel> {
    let name = &component.keys[key];
    let entries = &component.entries;
    let touching: Vec<usize> =
        (0..entries.len()).filter(|index| entries[*index].keys.contains(&key)).collect();
    // For each chain, the positions on it of this key's operations, each with its slot.
    let mut lines = vec![Vec::new(); order.chains.len()];
    for (slot, index) in touching.iter().enumerate() {
        order.places[*index]
            .into_iter()
            .for_each(|(chain, place)| lines[chain].push((place, slot)));
    }
    let slots = touching.iter().map(|index| {
        let entry = &entries[*index];
        let before = order.before(*index).iter().zip(&lines).filter_map(|(count, line)| {
            let end = line.partition_point(|(place, _)| *place < *count as usize);
            let (_, slot) = line[..end].last()?;
            // The order of the others already follows from times.
            (entries[touching[*slot]].span.deadline >= Some(entry.span.invoked)).then_some(*slot)
        });
        Slot {
            event: *index,
            span: entry.span,
            after: before.collect(),
            variants: entry.ways.iter().map(|way| way.part(name)).collect(),
            is_shared: entry.keys.len() > 1,
            is_joint: entry.ways.iter().any(Execution::needs_joint_check),
        }
    });
    ObjectSearch::new(KeyModel, slots.collect())
}
