//! A sequence of elements in a B-tree that counts them, so that any place is found in logarithmic time.
//! A clone shares all nodes, and a change copies only those on its path. The shape depends on the
//! tree's history, which a snapshot does not keep: no result may depend on it.

use std::hint::black_box;
use std::ops::Range;
use std::sync::Arc;

use super::Element;
use super::leaf::Leaf;

/// Maximum number of children.
const FANOUT: usize = 32;

/// A tree or a subtree. Only a whole tree can be empty.
#[derive(Clone, Debug)]
pub struct Tree {
    len: usize,
    first_tag: u64,
    node: Arc<Node>,
}

#[derive(Clone, Debug)]
enum Node {
    Leaf(Leaf),
    Branch(Vec<Tree>),
}

impl Default for Tree {
    fn default() -> Tree {
        Tree { len: 0, first_tag: 0, node: Arc::new(Node::Leaf(Leaf::default())) }
    }
}

impl Tree {
    fn of(node: Node) -> Tree {
        let len = match &node {
            Node::Leaf(leaf) => leaf.len(),
            Node::Branch(children) => total(children),
        };
        Tree { len, first_tag: node.first_tag(), node: Arc::new(node) }
    }

    pub fn len(&self) -> usize {
        self.len
    }

    pub fn get(&self, at: usize) -> Element<'_> {
        let (leaf, within) = self.leaf(at);
        leaf.get(within)
    }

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

    /// Returns the leaf of a place, and the place within it.
    fn leaf(&self, at: usize) -> (&Leaf, usize) {
        match &*self.node {
            Node::Leaf(leaf) => (leaf, at),
            Node::Branch(children) => {
                let (child, within) = locate(children, at);
                children[child].leaf(within)
            }
        }
    }

    /// In a tree ordered by tag and member, returns the place of these, and their value if they are there.
    #[inline(always)] // most callers need only one of the two
    pub fn search(&self, tag: u64, member: &[u8]) -> (usize, Option<&[u8]>) {
        let (mut tree, mut before) = (self, 0);
        loop {
            match &*tree.node {
                Node::Leaf(leaf) => {
                    let (at, value) = leaf.search(tag, member);
                    return (before + at, value);
                }
                Node::Branch(children) => {
                    // Tags alone are compared without a branch, and mostly they decide.
                    let mut child = last_not_above(children, tag);
                    if children[child].first_tag == tag {
                        child = children[1..=child].partition_point(|child| {
                            child.first_tag < tag || child.get(0).member <= member
                        });
                    }
                    (tree, before) = (&children[child], before + total(&children[..child]));
                }
            }
        }
    }

    /// Fetches the elements with these tags from their trees, and returns them or their neighbours. All
    /// searches take each step together, so that the processor waits for memory once for all of them.
    pub fn prefetch<const N: usize>(
        mut searches: [Option<(&Tree, u64)>; N],
    ) -> [Option<Element<'_>>; N] {
        let mut leaves = [None; N];
        while searches.iter().any(Option::is_some) {
            let nodes = searches.map(|search| search.map(|(tree, tag)| (&*tree.node, tag)));
            black_box(nodes.map(|node| matches!(node, Some((Node::Leaf(_), _)))));
            for (at, node) in nodes.into_iter().enumerate() {
                searches[at] = None;
                match node {
                    Some((Node::Leaf(leaf), tag)) => leaves[at] = Some((leaf, tag)),
                    Some((Node::Branch(children), tag)) => {
                        searches[at] = Some((&children[last_not_above(children, tag)], tag));
                    }
                    None => {}
                }
            }
        }
        black_box(leaves.map(|leaf| leaf.map(|(leaf, _)| leaf.touch_slots())));
        let places = leaves.map(|leaf| leaf.map(|(leaf, tag)| (leaf, leaf.count_below(tag))));
        black_box(places.map(|place| place.map(|(leaf, at)| leaf.touch(at))));
        places
            .map(|place| place.filter(|(leaf, at)| *at < leaf.len()).map(|(leaf, at)| leaf.get(at)))
    }

    /// Replaces a value by one of the same length.
    pub fn overwrite(&mut self, at: usize, value: &[u8]) {
        match Arc::make_mut(&mut self.node) {
            Node::Leaf(leaf) => leaf.overwrite(at, value),
            Node::Branch(children) => {
                let (child, within) = locate(children, at);
                children[child].overwrite(within, value);
            }
        }
    }

    pub fn insert(&mut self, at: usize, tag: u64, element: Element) {
        let mut siblings = self.grow(at, tag, element);
        if !siblings.is_empty() {
            siblings.insert(0, self.clone());
            *self = Tree::of(Node::Branch(siblings));
        }
    }

    /// Inserts an element. Returns the subtrees that must follow this one, if it had no room.
    fn grow(&mut self, at: usize, tag: u64, element: Element) -> Vec<Tree> {
        let mut siblings = Vec::new();
        match Arc::make_mut(&mut self.node) {
            Node::Leaf(leaf) => {
                siblings.extend(
                    leaf.insert(at, tag, element).into_iter().map(Node::Leaf).map(Tree::of),
                );
            }
            Node::Branch(children) => {
                let (child, within) = locate(children, at);
                let more = children[child].grow(within, tag, element);
                if !more.is_empty() {
                    let last = child + more.len();
                    children.splice(child + 1..child + 1, more);
                    merge_around(children, child..last + 1);
                }
                if children.len() > FANOUT {
                    siblings.push(Tree::of(Node::Branch(children.split_off(children.len() / 2))));
                }
            }
        }
        self.len = self.len + 1 - total(&siblings);
        self.first_tag = self.node.first_tag();
        siblings
    }

    pub fn remove(&mut self, places: Range<usize>) {
        if places.len() == self.len {
            *self = Tree::default();
        } else if !places.is_empty() {
            self.shrink(places);
        }
        while let Node::Branch(children) = &*self.node
            && let [only] = &children[..]
        {
            *self = only.clone();
        }
    }

    /// Removes some elements, but not all.
    fn shrink(&mut self, places: Range<usize>) {
        self.len -= places.len();
        match Arc::make_mut(&mut self.node) {
            Node::Leaf(leaf) => leaf.remove(places),
            Node::Branch(children) => {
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
            }
        }
        self.first_tag = self.node.first_tag();
    }
}

impl Node {
    fn first_tag(&self) -> u64 {
        match self {
            Node::Leaf(leaf) => leaf.tag(0),
            Node::Branch(children) => children[0].first_tag,
        }
    }

    /// Returns one node for two neighbours, if it would still have room.
    fn merged(&self, right: &Node) -> Option<Node> {
        match (self, right) {
            (Node::Leaf(left), Node::Leaf(right)) if left.fits_with(right) => {
                let mut both = left.clone();
                both.append(right);
                Some(Node::Leaf(both))
            }
            (Node::Branch(left), Node::Branch(right))
                if left.len() + right.len() <= FANOUT * 3 / 4 =>
            {
                Some(Node::Branch([&left[..], right].concat()))
            }
            _ => None,
        }
    }
}

fn total(trees: &[Tree]) -> usize {
    trees.iter().map(Tree::len).sum()
}

/// Returns the last child whose first tag is not above this one, or else the first child.
fn last_not_above(children: &[Tree], tag: u64) -> usize {
    children[1..].partition_point(|child| child.first_tag <= tag)
}

/// Returns the child that has a place, and the place within it. The end belongs to the last child.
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
        if let Some(both) = children[right - 1].node.merged(&children[right].node) {
            children[right - 1] = Tree::of(both);
            children.remove(right);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pair::fold;

    fn leaves(tree: &Tree) -> usize {
        match &*tree.node {
            Node::Leaf(_) => 1,
            Node::Branch(children) => children.iter().map(leaves).sum(),
        }
    }

    #[test]
    fn a_tree_is_a_sorted_sequence_and_its_clones_stay_as_they_were() {
        let (mut tree, mut plain, mut clones) = (Tree::default(), Vec::new(), Vec::new());
        let filler = [7; 5_000];
        for step in 0..60_000_u64 {
            let draw = |which, below: usize| fold(fold(step, 0), which) as usize % below;
            let (tag, member) = (draw(1, 40) as u64, (draw(2, 900) as u16).to_be_bytes());
            let value = &filler[..[0, 0, 0, 9, 9, 300, 2_000, 5_000][draw(3, 8)]];
            let place =
                plain.binary_search_by_key(&(tag, member), |&(tag, member, _)| (tag, member));
            let (at, found) = tree.search(tag, &member);
            assert_eq!(found.map(|_| at).ok_or(at), place);
            if draw(4, 20) == 0 || found.is_some() {
                let end =
                    plain.len().min(at + draw(5, if step % 20_000 > 19_000 { 2_000 } else { 4 }));
                tree.remove(at..end);
                plain.drain(at..end);
            } else {
                tree.insert(at, tag, Element { member: &member, value });
                plain.insert(at, (tag, member, value));
            }
            clones.extend((step % 2_777 == 0).then(|| (tree.clone(), plain.clone())));
        }
        for (tree, plain) in clones {
            let plain = plain.iter().map(|(_, member, value)| Element { member, value });
            assert!(tree.elements(0..tree.len()).rev().eq(plain.rev()));
        }
    }

    #[test]
    fn memory_follows_the_number_of_elements() {
        let mut tree = Tree::default();
        for at in (0..64).chain(0..20_000) {
            tree.insert(at, 0, Element::bare(b"x"));
        }
        assert!(leaves(&tree) < tree.len() / 20);
        (0..400).for_each(|at| tree.remove(at..at + 49));
        assert!(leaves(&tree) < tree.len() / 10);
    }
}
