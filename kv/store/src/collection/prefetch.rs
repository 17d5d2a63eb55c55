//! Fetches the memory that commands on large collections will probably need. It guesses from the
//! arguments alone: a wrong guess costs only time.

use super::large::{cursor, score_tag};
use super::tree::Tree;
use super::{Collection, Form, Kind};
use crate::arguments::Arguments;
use crate::categories::FAST;
use crate::{commands, scores};

/// What a command probably looks for.
#[derive(Clone, Copy)]
struct Guess<'a> {
    by_cursor: (&'a Tree, u64),
    /// The order of a sorted set, and the member's new score.
    rescored: Option<(&'a Tree, f64)>,
}

/// Takes the collection of each command, if it has one, and the command with its arguments.
pub fn prefetch<const N: usize>(commands: [Option<(&Collection, Arguments)>; N]) {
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

fn guess<'a>((collection, mut arguments): (&'a Collection, Arguments)) -> Option<Guess<'a>> {
    let Form::Large(large) = &collection.0 else { return None };
    // The others are about ranges, or about all members.
    let command = commands::find(arguments.next()?).filter(|command| command.marks.meets(FAST))?;
    let (member, score) = match (large.kind, arguments.nth(1)?, arguments.next()) {
        (Kind::List, ..) => return None,
        (Kind::SortedSet, score, Some(member)) if command.is_write() => {
            (member, scores::parse_bound(score))
        }
        (_, member, _) => (member, None),
    };
    let rescored = score.map(|score| (large.shown(), score));
    Some(Guess { by_cursor: (&large.by_cursor, cursor(member)), rescored })
}
