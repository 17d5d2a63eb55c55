//! Commands that combine sorted sets.

use crate::commands::collection_helpers::{self, ReplyShape};
use crate::commands::row::Price::PerArgument;
use crate::commands::row::{Call, NINTH, Row, TENTH, row};
use crate::commands::set_operations::Operator::{self, Difference, Intersection, Union};
use crate::commands::set_operations::{self, Operands};
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::memory::element::{Element, Kind};
use crate::protocol::categories::SORTED_SET;
use crate::protocol::error::Result;
use crate::protocol::key_uses::{KeyUses, READS, REPLACES, keys, mixed_keys};
use crate::protocol::keys::Keys::{Counted, FirstAndCounted};
use crate::protocol::numbers::integer;
use crate::protocol::reply::{self, SYNTAX_ERROR};
use crate::protocol::scores;

const STORE_KEY_USES: KeyUses = mixed_keys(FirstAndCounted, REPLACES, READS);

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("zunion", -3, NINTH, &[SORTED_SET], keys(Counted, READS), PerArgument, "2 z s")
        .reads(|view, call| list(view, call, Union)),
    row("zinter", -3, NINTH, &[SORTED_SET], keys(Counted, READS), PerArgument, "2 z s")
        .reads(|view, call| list(view, call, Intersection)),
    row("zdiff", -3, NINTH, &[SORTED_SET], keys(Counted, READS), PerArgument, "2 z s")
        .reads(|view, call| list(view, call, Difference)),
    row("zintercard", -3, NINTH, &[SORTED_SET], keys(Counted, READS), PerArgument, "2 z s")
        .reads(zintercard),
    row("zunionstore", -4, NINTH, &[SORTED_SET], STORE_KEY_USES, PerArgument, "y 2 z s")
        .grows(|store, call| combine_into(store, call, Union)),
    row("zinterstore", -4, NINTH, &[SORTED_SET], STORE_KEY_USES, PerArgument, "y 2 z s")
        .grows(|store, call| combine_into(store, call, Intersection)),
    row("zdiffstore", -4, NINTH, &[SORTED_SET], STORE_KEY_USES, PerArgument, "y 2 z s")
        .grows(|store, call| combine_into(store, call, Difference)),
];

/// Whether the command returns, stores or counts its result.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ResultUse {
    Listed,
    Stored,
    Counted,
}

struct Request<'a> {
    operands: Operands<'a>,
    shape: ReplyShape,
    limit: usize,
}

fn parse<'a>(
    view: View<'a>,
    call: &mut Call,
    operator: Operator,
    used: ResultUse,
) -> Result<Request<'a>> {
    let Call { row, arguments, .. } = call;
    let count = integer(arguments.shift())?.max(0) as usize;
    if count == 0 {
        let name = row.name;
        return Err(format!("ERR at least 1 input key is needed for '{name}' command").into());
    } else if count > arguments.len() {
        return Err(SYNTAX_ERROR.into());
    }
    let mut operands = Operands::of(view, arguments.take(count), &[Kind::SortedSet, Kind::Set])?;
    let (mut shape, mut limit) = (ReplyShape::Members, 0);
    let computes = operator != Difference && used != ResultUse::Counted;
    while let Some(option) = arguments.next() {
        match &option.to_ascii_uppercase()[..] {
            b"WEIGHTS" if computes && arguments.len() >= count => {
                for (_, weight) in &mut operands.weighted {
                    *weight = scores::parse_at(view.store.state.level, arguments.shift())
                        .or(Err("ERR weight value is not a float"))?;
                }
            }
            // Avoid `f64::min` and `f64::max`, which may return either 0.0 or -0.0 when given both.
            b"AGGREGATE" if computes => {
                let name = arguments.shift().to_ascii_uppercase();
                operands.ignores_scores = name == b"COUNT";
                operands.aggregate = match &name[..] {
                    b"COUNT" if view.store.state.level > TENTH => set_operations::sum,
                    b"SUM" => set_operations::sum,
                    b"MIN" => |old, new| if new < old { new } else { old },
                    b"MAX" => |old, new| if new > old { new } else { old },
                    _ => return Err(SYNTAX_ERROR.into()),
                }
            }
            b"WITHSCORES" if used == ResultUse::Listed => shape = ReplyShape::WithScores,
            b"LIMIT" if used == ResultUse::Counted && arguments.len() > 0 => {
                limit = set_operations::limit(arguments.shift())?
            }
            _ => return Err(SYNTAX_ERROR.into()),
        }
    }
    Ok(Request { operands, shape, limit })
}

fn list(view: View, call: &mut Call, operator: Operator) -> Result {
    let Request { operands, shape, .. } = parse(view, call, operator, ResultUse::Listed)?;
    let mut members = operands.combine(operator)?;
    members.sort_unstable_by(|one, other| scores::compare(one.1, other.1).then(one.0.cmp(other.0)));
    let members: Vec<_> =
        members.into_iter().map(|(member, score)| (member, score.to_le_bytes())).collect();
    let elements = members.iter().map(|(member, value)| Element { member, value });
    collection_helpers::put_all(view, call.reply, shape, members.len(), elements)
}

fn combine_into(store: &mut Store, call: &mut Call, operator: Operator) -> Result {
    let target = call.shift();
    let request = parse(store.view(), call, operator, ResultUse::Stored)?;
    let members = request.operands.combine(operator)?;
    store.check_building(Kind::SortedSet, members.iter().map(|(member, _)| member.len()))?;
    let set = super::collect(target, members);
    reply::count(call.reply, store.set_collection(target, set));
    Ok(())
}

fn zintercard(view: View, call: &mut Call) -> Result {
    let Request { operands, limit, .. } = parse(view, call, Intersection, ResultUse::Counted)?;
    reply::count(call.reply, operands.count_common(limit)?);
    Ok(())
}
