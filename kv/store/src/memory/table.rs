//! A hash table with cheap copies for snapshots. [`Table::freeze`] copies only some pointers. The
//! frozen copy can be read on another thread, while a change of the table copies only the few
//! elements next to the changed one. Neither copying nor growing may process all elements at once,
//! since that would stop the node.
//!
//! The table grows by *linear hashing*: when there are too many elements for the buckets, one
//! bucket, the next in turn, is split in two; when there are too few, the last split is reversed.
//! Buckets lie in groups. A frozen copy shares all groups with the table. The first change in a
//! shared group copies its buckets, which still share their elements; the first change in such a
//! bucket copies the elements.
//!
//! The caller provides hash and equality, as in `hashbrown::HashTable`.

mod bucket;

use std::hint::black_box;
use std::sync::Arc;
use std::vec;

use machine::defrag::{Defragment, Pass};

use bucket::Bucket;

/// Maximum average number of elements in a bucket; above it, a bucket is split. Just before it is
/// split, a bucket has about twice as many.
const SPLIT_LOAD: usize = 12;

/// Average number of elements in a bucket below which two buckets are merged.
const MERGE_LOAD: usize = 4;

/// Number of buckets in a group.
const BUCKETS_PER_GROUP: usize = 64;

/// A hash table that can be frozen.
#[derive(Debug)]
pub struct Table<T> {
    groups: Vec<Group<T>>,
    /// Number of buckets in all groups, never zero. All groups but the last are full.
    buckets: usize,
    /// Bits of a hash that select a bucket: all ones, and at least the highest number of a bucket.
    mask: usize,
    len: usize,
}

#[derive(Debug)]
enum Group<T> {
    Own(Vec<Bucket<T>>),
    Shared(Arc<Vec<Bucket<T>>>),
}

impl<T> Group<T> {
    #[inline]
    fn buckets(&self) -> &[Bucket<T>] {
        match self {
            Group::Own(buckets) => buckets,
            Group::Shared(buckets) => buckets,
        }
    }

    fn share(&mut self) -> Arc<Vec<Bucket<T>>> {
        let shared = match self {
            Group::Own(buckets) => Arc::new(std::mem::take(buckets)),
            Group::Shared(buckets) => Arc::clone(buckets),
        };
        *self = Group::Shared(Arc::clone(&shared));
        shared
    }
}

impl<T: Clone> Group<T> {
    /// Returns the buckets for modification, copying them first if they are shared.
    #[inline]
    fn own(&mut self) -> &mut Vec<Bucket<T>> {
        if let Group::Shared(buckets) = self {
            *self = Group::Own(Arc::unwrap_or_clone(std::mem::take(buckets)));
        }
        match self {
            Group::Own(buckets) => buckets,
            Group::Shared(_) => unreachable!("made its own above"),
        }
    }
}

impl<T> Default for Table<T> {
    fn default() -> Table<T> {
        Table {
            groups: vec![Group::Own(vec![Bucket::new(Vec::new())])],
            buckets: 1,
            mask: 0,
            len: 0,
        }
    }
}

impl<T> Table<T> {
    /// A table without elements.
    pub fn new() -> Table<T> {
        Table::default()
    }

    /// Number of elements.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns whether the table has no elements.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Iterates over all elements, in arbitrary order.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.groups.iter().flat_map(Group::buckets).flat_map(Bucket::iter)
    }

    /// Returns the element with this hash that `is_match` accepts.
    #[inline]
    pub fn find(&self, hash: u64, is_match: impl FnMut(&T) -> bool) -> Option<&T> {
        let bucket = self.bucket(self.bucket_index(hash));
        bucket.get(bucket.position(hash, is_match)?)
    }

    /// Iterates over buckets in the order of their elements' *ranks*, from the bucket of `rank` on.
    /// A rank is a hash with its bits reversed. A split keeps this order, so it is the same for
    /// tables of any size.
    pub fn buckets_from(&self, rank: u64) -> impl Iterator<Item = impl Iterator<Item = &T>> {
        let mut next = Some(rank);
        std::iter::from_fn(move || {
            let rank = next?;
            let number = self.bucket_index(rank.reverse_bits());
            let is_split = (number | (self.mask / 2 + 1)) < self.buckets;
            let mask = if is_split { self.mask } else { self.mask / 2 };
            next = (rank | !(mask as u64).reverse_bits()).checked_add(1);
            Some(self.bucket(number).iter())
        })
    }

    /// Prefetches the elements that these hashes probably belong to, and returns them. Each step
    /// reads for all hashes without branching on the results, so that the cache misses overlap.
    pub fn prefetch<const N: usize>(&self, hashes: [u64; N]) -> [Option<&T>; N] {
        let buckets = hashes.map(|hash| self.bucket(self.bucket_index(hash)));
        black_box(buckets.map(Bucket::prefetch_tags));
        let places: [_; N] = std::array::from_fn(|at| buckets[at].likely_slot(hashes[at]));
        black_box(places.map(|place| place.is_some()));
        black_box(buckets.map(Bucket::share_count));
        places.map(Option::as_ref)
    }

    /// Returns the elements that the next insertion will rehash. Usually there are none.
    pub(crate) fn next_to_rehash(&self) -> impl Iterator<Item = &T> {
        let splits = self.len >= self.buckets * SPLIT_LOAD;
        let bucket = splits.then(|| self.bucket(self.buckets - (1 << self.buckets.ilog2())));
        bucket.into_iter().flat_map(Bucket::iter)
    }

    /// Returns a copy of the table at this moment. Takes time for each group of buckets, not for
    /// each element: a millisecond for some millions of elements.
    pub fn freeze(&mut self) -> Frozen<T> {
        let groups: Vec<_> = self.groups.iter_mut().map(Group::share).collect();
        Frozen {
            groups: groups.into_iter(),
            buckets: Vec::new().into_iter(),
            elements: Vec::new().into_iter(),
        }
    }

    /// Like [`freeze`](Table::freeze), but yields what `visit` returns for each element, and so
    /// copies none. `prefetch` gets each element a little earlier.
    pub fn freeze_map<U, P: Fn(&T) + Copy, V: Fn(&T) -> U + Copy>(
        &mut self,
        prefetch: P,
        visit: V,
    ) -> impl Iterator<Item = U> + use<T, U, P, V> {
        let groups = Vec::from_iter(self.groups.iter_mut().map(Group::share));
        groups.into_iter().flat_map(move |buckets| {
            let (mut number, mut slot) = (0, 0);
            std::iter::from_fn(move || {
                loop {
                    if slot == 0 {
                        buckets
                            .get(number + 1)
                            .into_iter()
                            .flat_map(Bucket::iter)
                            .for_each(prefetch);
                    }
                    match buckets.get(number)?.next_from(slot) {
                        Some((at, element)) => {
                            slot = at + 1;
                            return Some(visit(element));
                        }
                        None => (number, slot) = (number + 1, 0),
                    }
                }
            })
        })
    }

    /// Returns the number of the bucket for a hash.
    #[inline]
    fn bucket_index(&self, hash: u64) -> usize {
        let number = hash as usize & self.mask;
        if number < self.buckets { number } else { number & (self.mask >> 1) }
    }

    #[inline]
    fn bucket(&self, number: usize) -> &Bucket<T> {
        &self.groups[number / BUCKETS_PER_GROUP].buckets()[number % BUCKETS_PER_GROUP]
    }
}

impl<T: Clone> Table<T> {
    /// Returns the element with this hash that `is_match` accepts, for a change that keeps its
    /// hash.
    #[inline]
    pub fn find_mut(&mut self, hash: u64, is_match: impl FnMut(&T) -> bool) -> Option<&mut T> {
        let bucket = self.bucket_mut(self.bucket_index(hash));
        bucket.get_mut(bucket.position(hash, is_match)?)
    }

    /// Adds an element with this hash, which must not be in the table yet. `rehash` returns the
    /// hash of an element in the table.
    pub fn insert(&mut self, hash: u64, element: T, rehash: impl Fn(&T) -> u64) -> &mut T {
        self.len += 1;
        if self.len > self.buckets * SPLIT_LOAD {
            self.split(rehash);
        }
        let number = self.bucket_index(hash);
        self.bucket_mut(number).insert(hash, element)
    }

    /// Removes the element with this hash that `is_match` accepts. `rehash` returns the hash of an
    /// element in the table.
    pub fn remove(
        &mut self,
        hash: u64,
        is_match: impl FnMut(&T) -> bool,
        rehash: impl Fn(&T) -> u64,
    ) -> Option<T> {
        let bucket = self.bucket_mut(self.bucket_index(hash));
        let element = bucket.remove(bucket.position(hash, is_match)?)?;
        if bucket.is_sparse() {
            *bucket = Bucket::new(bucket.take_hashed(&rehash).collect());
        }
        self.len -= 1;
        if self.buckets > 1 && self.len < self.buckets * MERGE_LOAD {
            self.merge(rehash);
        }
        Some(element)
    }

    /// Removes all elements.
    pub fn clear(&mut self) {
        *self = Table::default();
    }

    #[inline]
    fn bucket_mut(&mut self, number: usize) -> &mut Bucket<T> {
        &mut self.groups[number / BUCKETS_PER_GROUP].own()[number % BUCKETS_PER_GROUP]
    }

    /// Adds a bucket, and moves to it the elements that belong there from the bucket that is split.
    fn split(&mut self, rehash: impl Fn(&T) -> u64) {
        self.mask = usize::MAX >> self.buckets.leading_zeros();
        let bit = self.mask / 2 + 1;
        let low = self.bucket_mut(self.buckets - bit);
        let (high, stay) = low.take_hashed(rehash).partition(|(hash, _)| *hash as usize & bit != 0);
        *low = Bucket::new(stay);
        if self.buckets.is_multiple_of(BUCKETS_PER_GROUP) {
            self.groups.push(Group::Own(Vec::with_capacity(BUCKETS_PER_GROUP)));
        }
        self.groups[self.buckets / BUCKETS_PER_GROUP].own().push(Bucket::new(high));
        self.buckets += 1;
    }

    /// Removes the last bucket, and moves its elements back to the bucket that it was split from.
    fn merge(&mut self, rehash: impl Fn(&T) -> u64) {
        self.buckets -= 1;
        let mut high =
            self.groups[self.buckets / BUCKETS_PER_GROUP].own().pop().expect("the last bucket");
        if self.buckets.is_multiple_of(BUCKETS_PER_GROUP) {
            self.groups.pop();
        }
        let bit = self.mask / 2 + 1;
        let low = self.bucket_mut(self.buckets - bit);
        *low = Bucket::new(low.take_hashed(&rehash).chain(high.take_hashed(&rehash)).collect());
        self.mask = usize::MAX.checked_shr((self.buckets - 1).leading_zeros()).unwrap_or(0);
    }
}

/// The elements of a table at one moment, in arbitrary order. Can be iterated on any thread, and
/// frees memory that is not shared any more on the way.
#[derive(Debug)]
pub struct Frozen<T> {
    groups: vec::IntoIter<Arc<Vec<Bucket<T>>>>,
    buckets: vec::IntoIter<Bucket<T>>,
    elements: vec::IntoIter<T>,
}

impl<T: Clone> Iterator for Frozen<T> {
    type Item = T;

    fn next(&mut self) -> Option<T> {
        loop {
            if let Some(element) = self.elements.next() {
                return Some(element);
            }
            while self.buckets.as_slice().is_empty() {
                self.buckets = Arc::unwrap_or_clone(self.groups.next()?).into_iter();
            }
            if let Some(mut bucket) = self.buckets.next() {
                self.elements = bucket.take_all().into_iter();
            }
        }
    }
}

impl<T: Defragment + Clone> Defragment for Table<T> {
    fn defragment(&mut self, pass: &mut Pass) {
        self.groups.defragment(pass);
    }
}

impl<T: Defragment + Clone> Defragment for Group<T> {
    fn defragment(&mut self, pass: &mut Pass) {
        match self {
            Group::Own(buckets) => buckets.defragment(pass),
            Group::Shared(buckets) => buckets.defragment(pass),
        }
    }
}
