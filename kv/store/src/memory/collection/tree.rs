//! A sequence of elements in a counted B-tree, so that any index is found in logarithmic time. A
//! clone shares all nodes, and a change copies only those on its path. The shape depends on the
//! tree's history, which a snapshot does not keep, so no result may depend on it.

use std::hint::black_box;
use std::ops::Range;
use std::sync::{Arc, LazyLock};

use machine::defrag::{Defragment, Pass};

use crate::memory::collection::leaf::{Item, Leaf, MAX_MERGED_WIDTH, WIDTH, count_leading};
use crate::memory::element::Element;

/// A tree or a subtree. Only a whole tree can be empty.
#[derive(Clone, Debug)]
#[allow(clippy::len_without_is_empty, reason = "public only for tests")]
pub struct Tree {
    len: usize,
    first_tag: u64,
    node: TreeNode,
}

#[derive(Clone, Debug)]
enum TreeNode {
    Leaf(Arc<Leaf>),
    Branch(Arc<Vec<Tree>>),
}

/// How an element is located in the tree.
#[derive(Clone, Copy)]
enum Locator<'a> {
    Index(usize),
    /// A tag and a member, in a tree that is ordered by these.
    Key(u64, &'a [u8]),
}

impl Default for Tree {
    fn default() -> Tree {
        static EMPTY: LazyLock<Tree> = LazyLock::new(|| Tree::of_leaf(Leaf::default()));
        EMPTY.clone()
    }
}

impl Tree {
    fn of_leaf(leaf: Leaf) -> Tree {
        Tree { len: leaf.len(), first_tag: leaf.tag(0), node: TreeNode::Leaf(Arc::new(leaf)) }
    }

    fn of_children(children: Vec<Tree>) -> Tree {
        let (len, first_tag) = (total(&children), children[0].first_tag);
        Tree { len, first_tag, node: TreeNode::Branch(Arc::new(children)) }
    }

    /// Returns the number of elements.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Counts the leaves.
    pub fn leaves(&self) -> usize {
        match &self.node {
            TreeNode::Leaf(_) => 1,
            TreeNode::Branch(children) => children.iter().map(Tree::leaves).sum(),
        }
    }

    /// Returns a copy that shares no node.
    pub fn copied(&self) -> Tree {
        match &self.node {
            _ if self.len == 0 => Tree::default(),
            TreeNode::Leaf(leaf) => Tree::of_leaf(Leaf::clone(leaf)),
            TreeNode::Branch(children) => {
                Tree::of_children(children.iter().map(Tree::copied).collect())
            }
        }
    }

    /// Returns whether dropping the tree, whose elements have `size` bytes, would free so many
    /// leaves that another thread should do it. That takes several times the CPU time. Looks at the
    /// top two levels only.
    pub fn is_expensive_to_free(&self, size: usize) -> bool {
        // Either limit keeps the number of leaves at a few thousand.
        const MAX_ELEMENTS_IN_PLACE: usize = 2048;
        const MAX_BYTES_IN_PLACE: usize = 256 << 10;
        let is_own = |tree: &&Tree| match &tree.node {
            TreeNode::Leaf(leaf) => Arc::strong_count(leaf) == 1,
            TreeNode::Branch(children) => Arc::strong_count(children) == 1,
        };
        let TreeNode::Branch(children) = &self.node else { return false };
        let own = || children.iter().filter(is_own).map(Tree::len).sum::<usize>();
        let is_large = self.len > MAX_ELEMENTS_IN_PLACE && size > MAX_BYTES_IN_PLACE;
        is_large && is_own(&self) && own() > self.len / 2
    }

    /// Returns whether the leaf that holds an index is not shared with any clone.
    pub fn owns(&self, at: usize) -> bool {
        match &self.node {
            TreeNode::Leaf(leaf) => Arc::strong_count(leaf) == 1,
            TreeNode::Branch(children) => {
                let (child, within) = locate(children, at);
                Arc::strong_count(children) == 1 && children[child].owns(within)
            }
        }
    }

    /// Returns the element at position `at`, which must exist.
    pub fn get(&self, at: usize) -> Element<'_> {
        let (leaf, within) = self.leaf(at);
        leaf.get(within)
    }

    /// Returns the tag and the member at an index.
    pub fn key(&self, at: usize) -> (u64, &[u8]) {
        let (leaf, within) = self.leaf(at);
        (leaf.tag(within), leaf.get(within).member)
    }

    /// Iterates over the elements at the positions `places`.
    pub fn elements(&self, places: Range<usize>) -> impl DoubleEndedIterator<Item = Element<'_>> {
        let (mut leaf, within) = self.leaf(places.start);
        let mut first = places.start - within;
        places.map(move |at| {
            if !(first..first + leaf.len()).contains(&at) {
                let (next, within) = self.leaf(at);
                (leaf, first) = (next, at - within);
            }
            leaf.get(at - first)
        })
    }

    /// Returns the leaf that holds an index, and the index within that leaf.
    fn leaf(&self, at: usize) -> (&Leaf, usize) {
        match &self.node {
            TreeNode::Leaf(leaf) => (leaf, at),
            TreeNode::Branch(children) => {
                let (child, within) = locate(children, at);
                children[child].leaf(within)
            }
        }
    }

    /// Returns the index where this tag and member are or belong, and the value if they are
    /// present. The tree must be sorted by tag and member.
    #[inline(always)] // most callers need only one of the two
    pub fn search(&self, tag: u64, member: &[u8]) -> (usize, Option<&[u8]>) {
        let (mut tree, mut before) = (self, 0);
        loop {
            match &tree.node {
                TreeNode::Leaf(leaf) => {
                    let (at, value) = leaf.search(tag, member);
                    return (before + at, value);
                }
                TreeNode::Branch(children) => {
                    let child = child_of(children, tag, member);
                    (tree, before) = (&children[child], before + total(&children[..child]));
                }
            }
        }
    }

    /// Prefetches the elements with these tags from their trees, and returns them or their
    /// neighbours. All searches advance in lockstep, so that their cache misses overlap.
    pub fn prefetch<const N: usize>(
        mut searches: [Option<(&Tree, u64)>; N],
        will_move: bool,
    ) -> [Option<Element<'_>>; N] {
        let mut leaves = [None; N];
        while searches.iter().any(Option::is_some) {
            for (search, found) in searches.iter_mut().zip(&mut leaves) {
                let Some((tree, tag)) = search.take() else { continue };
                match &tree.node {
                    TreeNode::Leaf(leaf) => *found = Some((&**leaf, tag)),
                    TreeNode::Branch(children) => {
                        *search = Some((&children[last_not_above(children, tag)], tag));
                    }
                }
            }
        }
        black_box(leaves.map(|leaf| leaf.map(|(leaf, _)| leaf.prefetch_slots())));
        let places = leaves.map(|leaf| leaf.map(|(leaf, tag)| (leaf, leaf.count_below(tag))));
        black_box(places.map(|place| place.map(|(leaf, at)| leaf.prefetch_element(at, will_move))));
        places
            .map(|place| place.filter(|(leaf, at)| *at < leaf.len()).map(|(leaf, at)| leaf.get(at)))
    }

    /// Inserts `element` with its `tag` at position `at`.
    pub fn insert(&mut self, at: usize, tag: u64, element: Element) {
        self.edit(Locator::Index(at), |leaf, at, _| leaf.insert(at, tag, &element.into()));
    }

    /// Inserts an element into a tree sorted by tag and member. If it replaces one, that is passed
    /// to `inspect_old` first.
    pub fn put<'a>(
        &mut self,
        tag: u64,
        item: impl Into<Item<'a>>,
        inspect_old: impl FnOnce(Element),
    ) {
        let item = &item.into();
        self.edit(Locator::Key(tag, item.member()), |leaf, at, is_there| {
            if !is_there {
                return leaf.insert(at, tag, item);
            }
            inspect_old(leaf.get(at));
            leaf.replace(at, item)
        });
    }

    /// Removes the element with this tag and member. The tree must be sorted by both.
    pub fn delete(&mut self, tag: u64, member: &[u8]) {
        self.take(tag, member, |_| ());
    }

    /// Like [`delete`](Tree::delete), but passes the element to `inspect_old` first.
    pub fn take(&mut self, tag: u64, member: &[u8], inspect_old: impl FnOnce(Element)) {
        self.edit(Locator::Key(tag, member), |leaf, at, is_there| {
            is_there.then(|| inspect_old(leaf.get(at)));
            leaf.remove(at..at + usize::from(is_there));
            Vec::new()
        });
    }

    /// Changes one leaf. `change` receives the index within the leaf, and whether the searched key
    /// is present. It returns any new leaves to insert after this one.
    fn edit(&mut self, locator: Locator, change: impl FnOnce(&mut Leaf, usize, bool) -> Vec<Leaf>) {
        let mut siblings = self.edit_below(locator, change);
        if !siblings.is_empty() {
            siblings.insert(0, self.clone());
            *self = Tree::of_children(siblings);
        }
        self.collapse_root();
    }

    /// Changes one leaf of this subtree, which may become empty. Returns the new subtrees to insert
    /// after this one if it was split.
    fn edit_below(
        &mut self,
        locator: Locator,
        change: impl FnOnce(&mut Leaf, usize, bool) -> Vec<Leaf>,
    ) -> Vec<Tree> {
        let children = match &mut self.node {
            TreeNode::Branch(children) => Arc::make_mut(children),
            TreeNode::Leaf(leaf) => {
                let leaf = Arc::make_mut(leaf);
                let (at, value) = match locator {
                    Locator::Index(at) => (at, None),
                    Locator::Key(tag, member) => leaf.search(tag, member),
                };
                let is_there = value.is_some();
                let more = change(leaf, at, is_there);
                (self.len, self.first_tag) = (leaf.len(), leaf.tag(0));
                return Vec::from_iter(more.into_iter().map(Tree::of_leaf));
            }
        };
        let (child, locator) = match locator {
            Locator::Index(at) => {
                let (child, within) = locate(children, at);
                (child, Locator::Index(within))
            }
            Locator::Key(tag, member) => (child_of(children, tag, member), locator),
        };
        let (before, width) = (children[child].len, children[child].width());
        let more = children[child].edit_below(locator, change);
        let after = children[child].len;
        self.len = self.len + after + total(&more) - before;
        if after == 0 {
            children.remove(child);
            merge_around(children, child..child);
        } else if !more.is_empty() {
            let last = child + more.len();
            children.reserve_exact(more.len());
            children.splice(child + 1..child + 1, more);
            merge_around(children, child..last + 1);
        } else if children[child].width() < width {
            merge_around(children, child..child + 1);
        }
        self.first_tag = children.first().map_or(0, |first| first.first_tag);
        if children.len() <= WIDTH {
            return Vec::new();
        }
        let right = Tree::of_children(children.split_off(children.len() / 2));
        self.len -= right.len;
        *children = children.clone();
        vec![right]
    }

    /// Removes the elements at the positions `places`.
    pub fn remove(&mut self, places: Range<usize>) {
        if places.len() == self.len {
            *self = Tree::default();
        } else if !places.is_empty() {
            self.shrink(places);
        }
        self.collapse_root();
    }

    /// Removes branches at the top that have one child or none.
    fn collapse_root(&mut self) {
        while let TreeNode::Branch(children) = &self.node
            && children.len() <= 1
        {
            *self = children.first().cloned().unwrap_or_default();
        }
    }

    /// Removes some elements, but not all.
    fn shrink(&mut self, places: Range<usize>) {
        self.len -= places.len();
        match &mut self.node {
            TreeNode::Leaf(leaf) => {
                Arc::make_mut(leaf).remove(places);
                self.first_tag = leaf.tag(0);
            }
            TreeNode::Branch(children) => {
                let children = Arc::make_mut(children);
                let (first, mut within) = locate(children, places.start);
                let (mut child, mut left) = (first, places.len());
                while left > 0 {
                    let taken = left.min(children[child].len - within);
                    if taken == children[child].len {
                        children.remove(child);
                    } else {
                        children[child].shrink(within..within + taken);
                        child += 1;
                    }
                    (within, left) = (0, left - taken);
                }
                merge_around(children, first..child);
                self.first_tag = children[0].first_tag;
            }
        }
    }

    /// Returns a size measure of the top node. When it falls, the node may be mergeable with a
    /// neighbour.
    fn width(&self) -> usize {
        match &self.node {
            TreeNode::Leaf(leaf) => leaf.len() + leaf.size(),
            TreeNode::Branch(children) => children.len(),
        }
    }

    /// Merges two neighbouring subtrees, if the result would still have free room.
    fn merged(&self, right: &Tree) -> Option<Tree> {
        let both = self.len + right.len; // Usually decides without loading the neighbour.
        match (&self.node, &right.node) {
            (TreeNode::Leaf(left), TreeNode::Leaf(right))
                if both <= MAX_MERGED_WIDTH && left.fits_with(right) =>
            {
                let mut both = Leaf::clone(left);
                both.append(right, 0);
                Some(Tree::of_leaf(both))
            }
            (TreeNode::Branch(left), TreeNode::Branch(right))
                if left.len() + right.len() <= WIDTH * 3 / 4 =>
            {
                let mut both = [&left[..], right].concat();
                merge_around(&mut both, left.len()..left.len());
                Some(Tree::of_children(both))
            }
            _ => None,
        }
    }
}

/// Builds the tree of a list from its elements in order, without walking down any branch.
#[derive(Default)]
pub struct Appender {
    full: Vec<Tree>,
    last: Leaf,
}

impl Appender {
    /// Adds an element at the end.
    #[inline]
    pub fn push(&mut self, element: Element) {
        let item = &element.into();
        if !self.last.has_room_for(item) {
            self.full.push(Tree::of_leaf(self.last.take_fitted()));
        }
        self.last.push(item);
    }

    /// Returns the tree of all elements.
    pub fn finish(mut self) -> Tree {
        let mut level = self.full;
        level.push(Tree::of_leaf(self.last.take_fitted()));
        while level.len() > 1 {
            let width = level.len().div_ceil(level.len().div_ceil(WIDTH));
            level =
                level.chunks(width).map(|children| Tree::of_children(children.into())).collect();
        }
        level.pop().unwrap_or_default()
    }
}

fn total(trees: &[Tree]) -> usize {
    trees.iter().map(Tree::len).sum()
}

/// Returns the last child whose first tag is not above this one, or else the first child.
#[inline]
fn last_not_above(children: &[Tree], tag: u64) -> usize {
    count_leading(&children[1..], |child| child.first_tag <= tag)
}

/// Returns the child to which a tag and a member belong.
#[inline]
fn child_of(children: &[Tree], tag: u64, member: &[u8]) -> usize {
    // Compare only the tags first. That needs no branches and usually decides.
    let last = last_not_above(children, tag);
    if children[last].first_tag != tag {
        return last;
    }
    children[1..=last]
        .partition_point(|child| child.first_tag < tag || child.get(0).member <= member)
}

/// Returns the child that holds an index, and the index within that child. The index one past the
/// end belongs to the last child.
fn locate(children: &[Tree], mut at: usize) -> (usize, usize) {
    let mut child = 0;
    while child + 1 < children.len() && at >= children[child].len {
        at -= children[child].len;
        child += 1;
    }
    (child, at)
}

/// Merges changed children with their neighbours where both are small.
fn merge_around(children: &mut Vec<Tree>, changed: Range<usize>) {
    for right in (changed.start.max(1)..children.len().min(changed.end + 1)).rev() {
        if let Some(both) = children[right - 1].merged(&children[right]) {
            children[right - 1] = both;
            children.remove(right);
        }
    }
    if children.capacity() > 2 * children.len() {
        children.shrink_to_fit();
    }
}

impl Defragment for Tree {
    fn defragment(&mut self, pass: &mut Pass) {
        match &mut self.node {
            TreeNode::Leaf(leaf) => leaf.defragment(pass),
            TreeNode::Branch(children) => children.defragment(pass),
        }
    }
}
