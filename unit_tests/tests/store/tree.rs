//! The tree that holds large collections, compared with a vector.

use store::internals::{Element, Tree, fold};

#[test]
fn a_tree_is_a_sorted_sequence_and_its_clones_stay_as_they_were() {
    let (mut tree, mut clones) = (Tree::default(), Vec::new());
    let mut plain: Vec<(u64, [u8; 2], &[u8])> = Vec::new();
    for step in 0..60_000_u64 {
        let draw = |which, below: usize| fold(fold(step, 0), which) as usize % below;
        let (tag, member) = (draw(1, 40) as u64, (draw(2, 900) as u16).to_be_bytes());
        let value = &[7; 5_000][..[0, 0, 0, 9, 9, 300, 2_000, 5_000][draw(3, 8)]];
        let place = plain.binary_search_by_key(&(tag, member), |&(tag, member, _)| (tag, member));
        let (at, found) = tree.search(tag, &member);
        assert_eq!(found.map(|_| at).ok_or(at), place);
        let element = Element { member: &member, value };
        if draw(6, 3) == 0 {
            let mut old = None;
            tree.put(tag, element, |each| old = Some(each.value.len()));
            assert_eq!(old, place.ok().map(|at| plain.remove(at).2.len()));
            plain.insert(at, (tag, member, value));
        } else if draw(6, 3) == 1 && draw(7, 2) == 0 && at < plain.len() {
            let (tag, member, _) = plain.remove(at);
            tree.delete(tag, &member);
        } else if draw(4, 20) == 0 || found.is_some() {
            let end = plain.len().min(at + draw(5, if step % 20_000 > 19_000 { 2_000 } else { 4 }));
            tree.remove(at..end);
            plain.drain(at..end);
        } else {
            tree.insert(at, tag, element);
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
        tree.insert(at, 0, Element::without_value(b"x"));
    }
    assert!(tree.leaves() < tree.len() / 20);
    (0..400).for_each(|at| tree.remove(at..at + 49));
    assert!(tree.leaves() < tree.len() / 10);
}

#[test]
fn deleted_members_leave_no_leaves_behind() {
    let mut tree = Tree::default();
    let tags = || (0..20_000).map(|number| (number, fold(number, 0)));
    tags().for_each(|(_, tag)| tree.put(tag, Element::without_value(b"x"), |_| ()));
    tags().filter(|(number, _)| number % 50 > 0).for_each(|(_, tag)| tree.delete(tag, b"x"));
    assert!(tree.len() == 400 && tree.leaves() < 40);
    tags().for_each(|(_, tag)| tree.delete(tag, b"x"));
    assert_eq!((tree.len(), tree.leaves()), (0, 1));
}
