//! Commands that combine sorted sets.

use messages::Level;

use crate::algebra::Operator::{Difference, Intersection, Union};
use crate::algebra::{self, Operands, Operator};
use crate::arguments::Arguments;
use crate::collection::{Element, Kind};
use crate::command::{Command, Keys, Worded, fallible, integer, read, since, write};
use crate::elements::{self, Shape};
use crate::reply::{self, SYNTAX_ERROR};
use crate::view::View;
use crate::{Store, scores};

pub const COMMANDS: &[Command] = &since(
    Level::NINTH,
    [
        read("zunion", -3, Keys::Counted, fallible!(list, Union)),
        read("zinter", -3, Keys::Counted, fallible!(list, Intersection)),
        read("zdiff", -3, Keys::Counted, fallible!(list, Difference)),
        read("zintercard", -3, Keys::Counted, fallible!(zintercard)),
        write("zunionstore", -4, Keys::FirstAndCounted, fallible!(store, Union)),
        write("zinterstore", -4, Keys::FirstAndCounted, fallible!(store, Intersection)),
        write("zdiffstore", -4, Keys::FirstAndCounted, fallible!(store, Difference)),
    ],
);

/// What becomes of the result.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Use {
    Listed,
    Stored,
    Counted,
}

struct Request<'a> {
    operands: Operands<'a>,
    shape: Shape,
    limit: usize,
}

fn parse<'a>(
    view: View<'a>,
    arguments: &mut Arguments,
    operator: Operator,
    used: Use,
) -> Worded<Request<'a>> {
    let count = integer(arguments.shift())?.max(0) as usize;
    if count == 0 {
        let name = [
            ["zunion", "zinter", "zdiff"][operator as usize],
            ["", "store", "card"][used as usize],
        ]
        .concat();
        return Err(format!("ERR at least 1 input key is needed for '{name}' command"));
    } else if count > arguments.len() {
        return Err(SYNTAX_ERROR.into());
    }
    let mut operands = Operands::of(view, arguments.take(count), &[Kind::SortedSet, Kind::Set])?;
    let (mut shape, mut limit) = (Shape::Members, 0);
    let computes = operator != Difference && used != Use::Counted;
    while let Some(option) = arguments.next() {
        match &option.to_ascii_uppercase()[..] {
            b"WEIGHTS" if computes && arguments.len() >= count => {
                for (_, weight) in &mut operands.weighted {
                    *weight = scores::parse(arguments.shift())
                        .or(Err("ERR weight value is not a float"))?;
                }
            }
            // Not `f64::min` and `max`, which may return either of two zeros.
            b"AGGREGATE" if computes => {
                operands.aggregate = match &arguments.shift().to_ascii_uppercase()[..] {
                    b"SUM" => algebra::sum,
                    b"MIN" => |old, new| if new < old { new } else { old },
                    b"MAX" => |old, new| if new > old { new } else { old },
                    _ => return Err(SYNTAX_ERROR.into()),
                }
            }
            b"WITHSCORES" if used == Use::Listed => shape = Shape::WithScores,
            b"LIMIT" if used == Use::Counted && arguments.len() > 0 => {
                limit = algebra::limit(arguments.shift())?
            }
            _ => return Err(SYNTAX_ERROR.into()),
        }
    }
    Ok(Request { operands, shape, limit })
}

fn list(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>, operator: Operator) -> Worded {
    let Request { operands, shape, .. } = parse(view, arguments, operator, Use::Listed)?;
    let mut members = operands.combine(operator)?;
    members.sort_unstable_by(|one, other| scores::compare(one.1, other.1).then(one.0.cmp(other.0)));
    let members: Vec<_> =
        members.into_iter().map(|(member, score)| (member, score.to_le_bytes())).collect();
    let elements = members.iter().map(|(member, value)| Element { member, value });
    Ok(elements::put_all(view, reply, shape, members.len(), elements)?)
}

fn store(
    store: &mut Store,
    arguments: &mut Arguments,
    reply: &mut Vec<u8>,
    operator: Operator,
) -> Worded {
    let target = arguments.shift();
    let request = parse(store.view(), arguments, operator, Use::Stored)?;
    let set = super::collect(target, request.operands.combine(operator)?);
    reply::count(reply, store.set_collection(target, set, None));
    Ok(())
}

fn zintercard(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Worded {
    let Request { operands, limit, .. } = parse(view, arguments, Intersection, Use::Counted)?;
    reply::count(reply, operands.count_common(limit)?);
    Ok(())
}
