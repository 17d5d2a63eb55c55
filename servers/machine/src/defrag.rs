//! Defragmentation: a state machine moves its allocations out of sparse pages of the heap, in bounded
//! steps, so that the allocator can give those pages back. Must never change what the state holds.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// Bytes whose copy takes about as long as a visit.
const BYTES_PER_VISIT: usize = 256;

/// A value whose allocations can be moved. Shared ones stay, since a copy would take more memory.
pub trait Defragment {
    /// Moves the allocations that lie in sparse pages. Calls [`Pass::each`] at most once, directly
    /// or through a field.
    fn defragment(&mut self, pass: &mut Pass);
}

/// One walk through a state. The state may change between steps; then parts can be missed.
#[derive(Debug, Default)]
pub struct Pass {
    /// The start and end of each page that is to be emptied.
    sparse: BTreeMap<usize, usize>,
    /// The number of items that this step may still visit.
    visits: usize,
    /// The path to the next item, innermost index first.
    path: Vec<usize>,
    is_suspended: bool,
}

impl Pass {
    /// Creates a pass that empties the pages at these addresses.
    pub fn new(sparse: impl IntoIterator<Item = Range<usize>>) -> Pass {
        Pass {
            sparse: sparse.into_iter().map(|it| (it.start, it.end)).collect(),
            ..Pass::default()
        }
    }

    /// Runs `walk` for at most `visits` visits. Returns whether the pass is complete.
    pub fn step(&mut self, visits: usize, walk: impl FnOnce(&mut Pass)) -> bool {
        (self.visits, self.is_suspended) = (visits, false);
        walk(self);
        !self.is_suspended
    }

    /// Visits the numbers below `count`, from where the last step has ended.
    pub fn each(&mut self, count: usize, mut visit: impl FnMut(&mut Pass, usize)) {
        for index in self.path.pop().unwrap_or(0)..count {
            self.is_suspended = self.visits == 0 && self.path.is_empty();
            if !self.is_suspended {
                self.visits = self.visits.saturating_sub(usize::from(self.path.is_empty()));
                visit(self, index);
            }
            if self.is_suspended {
                return self.path.push(index);
            }
            self.path.clear();
        }
    }

    /// Visits several fields.
    pub fn fields<const N: usize>(&mut self, fields: [&mut dyn Defragment; N]) {
        self.each(N, |pass, index| fields[index].defragment(pass));
    }

    /// Returns whether a value should move.
    pub fn is_sparse<T: ?Sized>(&self, value: &T) -> bool {
        self.page_of(value).is_some()
    }

    /// Notes where a value has moved to. The allocator is filling that page, so it is not emptied.
    pub fn note_moved<T: ?Sized>(&mut self, value: &T) {
        self.visits = self.visits.saturating_sub(size_of_val(value) / BYTES_PER_VISIT);
        if let Some(start) = self.page_of(value) {
            self.sparse.remove(&start);
        }
    }

    /// Replaces an allocation by what `copy` makes of it, if it should move.
    pub fn relocate<P: std::ops::Deref>(
        &mut self,
        pointer: &mut P,
        copy: impl FnOnce(&mut P) -> P,
    ) {
        if self.is_sparse(&**pointer) {
            *pointer = copy(pointer);
            self.note_moved(&**pointer);
        }
    }

    /// Like [`relocate`](Self::relocate), for an `Arc`. Returns its content, unless that is shared.
    pub fn relocate_arc<'a, T: ?Sized, C: Into<Arc<T>>>(
        &mut self,
        arc: &'a mut Arc<T>,
        copy: impl FnOnce(&mut T) -> C,
    ) -> Option<&'a mut T> {
        if self.is_sparse(&**arc) {
            *arc = copy(Arc::get_mut(arc)?).into();
            self.note_moved(&**arc);
        }
        Arc::get_mut(arc)
    }

    /// Like [`relocate`](Self::relocate), for the buffer of a vector.
    pub fn relocate_vec<T>(&mut self, vector: &mut Vec<T>) {
        self.relocate(vector, |old| {
            let mut new = Vec::with_capacity(old.capacity());
            new.append(old);
            new
        });
    }

    fn page_of<T: ?Sized>(&self, value: &T) -> Option<usize> {
        let address = std::ptr::from_ref(value).addr();
        let (start, end) = self.sparse.range(..=address).next_back()?;
        (address < *end).then_some(*start)
    }
}

impl<T: Defragment> Defragment for Vec<T> {
    fn defragment(&mut self, pass: &mut Pass) {
        pass.relocate_vec(self);
        pass.each(self.len(), |pass, index| self[index].defragment(pass));
    }
}

/// For contents that are cheap to clone.
impl<T: Defragment + Clone> Defragment for Arc<T> {
    fn defragment(&mut self, pass: &mut Pass) {
        if let Some(own) = pass.relocate_arc(self, |old| old.clone()) {
            own.defragment(pass);
        }
    }
}

impl<T: Defragment> Defragment for Option<T> {
    fn defragment(&mut self, pass: &mut Pass) {
        self.iter_mut().for_each(|value| value.defragment(pass));
    }
}

impl Defragment for Box<[u8]> {
    fn defragment(&mut self, pass: &mut Pass) {
        pass.relocate(self, |old| old.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_are_bounded_and_visit_each_item_once() {
        for visits in 1..9 {
            let (mut pass, mut seen, mut is_done) = (Pass::default(), Vec::new(), false);
            while !is_done {
                let before = seen.len();
                is_done = pass.step(visits, |pass| {
                    pass.each(4, |pass, outer| {
                        pass.each(7, |_, inner| seen.push(7 * outer + inner))
                    });
                });
                assert!(seen.len() - before <= visits);
            }
            assert_eq!(seen, Vec::from_iter(0..28));
        }
    }
}
