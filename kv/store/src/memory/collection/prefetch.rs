//! Fetches the memory that commands on large collections will probably need. It guesses from the
//! arguments alone: a wrong guess costs only time.

use crate::memory::collection::large::{cursor, score_tag};
use crate::memory::collection::tree::Tree;
use crate::memory::collection::{Collection, Form};
use crate::memory::element::Kind;
use crate::protocol::arguments::Arguments;
use crate::protocol::scores;

/// What a command probably looks for.
#[derive(Clone, Copy)]
struct Guess<'a> {
    by_cursor: (&'a Tree, u64),
    /// For a write to a sorted set, the tree ordered by score and the member's new score.
    rescored: Option<(&'a Tree, f64)>,
}

/// A command on one member of a collection.
pub struct Access<'a> {
    pub collection: &'a Collection,
    pub is_write: bool,
    /// The arguments from the key on.
    pub arguments: Arguments<'a>,
}

pub fn members<const N: usize>(commands: [Option<Access>; N]) {
    let guesses = commands.map(|command| guess(command?));
    if guesses.iter().all(Option::is_none) {
        return;
    }
    let members = Tree::prefetch(guesses.map(|guess| Some(guess?.by_cursor)), false);
    let rescored = guesses.map(|guess| guess?.rescored);
    if rescored.iter().any(Option::is_some) {
        let old = |at: usize| Some((rescored[at]?.0, score_tag(members[at]?.score())));
        Tree::prefetch::<N>(std::array::from_fn(old), true);
        Tree::prefetch(rescored.map(|new| new.map(|(tree, score)| (tree, score_tag(score)))), true);
    }
}

fn guess(Access { collection, is_write, mut arguments }: Access<'_>) -> Option<Guess<'_>> {
    let Form::Large(large) = &collection.0 else { return None };
    let (member, score) = match (large.kind, arguments.nth(1)?, arguments.next()) {
        (Kind::List, ..) => return None,
        (Kind::SortedSet, score, Some(member)) if is_write => (member, scores::parse_bound(score)),
        (_, member, _) => (member, None),
    };
    let rescored = score.map(|score| (large.reply_order(), score));
    Some(Guess { by_cursor: (&large.by_cursor, cursor(member)), rescored })
}
