//! The commands that return random elements of a collection.

use crate::commands::collection_helpers::{self, ReplyShape};
use crate::commands::row::Call;
use crate::keyspace::view::View;
use crate::memory::element::Kind;
use crate::protocol::arguments::Arguments;
use crate::protocol::error::{Error, Result};
use crate::protocol::numbers::integer;
use crate::protocol::reply::{self, SYNTAX_ERROR};

/// The maximum number of elements for a negative count, which allows repeats.
const MAX_COUNT_WITH_REPEATS: u64 = 1 << 22;

const TOO_MANY: &str = "ERR value is out of range, at most 4194304 elements are drawn at a time";

/// `HRANDFIELD`, `SRANDMEMBER` and `ZRANDMEMBER`.
pub fn random_elements(view: View, call: &mut Call, kind: Kind) -> Result {
    let key = call.shift();
    let counted =
        (call.arguments.len() > 0).then(|| options(&mut call.arguments, kind)).transpose()?;
    let present = view.live_elements(key, kind)?;
    view.try_spend(present.count_expired())?;
    let (len, place) = (present.len(), present.places());
    let get = |at: usize| present.all.get(place(at));
    let Some((count, shape)) = counted else {
        reply::optional_bulk(call.reply, (len > 0).then(|| get(view.random_below(len)).member));
        return Ok(());
    };
    let places = match count.unsigned_abs() {
        different if count >= 0 || len == 0 => {
            view.check_gathered(len.min(different as usize))?;
            view.random_indexes(different as usize, len)
        }
        repeated @ ..=MAX_COUNT_WITH_REPEATS => {
            view.check_scratch(repeated as usize * size_of::<u64>())?;
            (0..repeated).map(|_| view.random_below(len)).collect()
        }
        _ => return Err(Error::over_limit(TOO_MANY)),
    };
    view.spend(places.len());
    collection_helpers::put_all(
        view,
        call.reply,
        shape,
        places.len(),
        places.iter().copied().map(get),
    )
}

fn options(arguments: &mut Arguments, kind: Kind) -> Result<(i64, ReplyShape)> {
    if kind == Kind::Set && arguments.len() > 1 {
        return Err(SYNTAX_ERROR.into());
    }
    let count = integer(arguments.shift())?;
    if count == i64::MIN {
        let most = i64::MAX;
        return Err(
            format!("ERR value is out of range, value must between -{most} and {most}").into()
        );
    }
    let shape = match (arguments.len(), kind, &arguments.shift().to_ascii_uppercase()[..]) {
        (0, ..) => return Ok((count, ReplyShape::Members)),
        (1, Kind::Hash, b"WITHVALUES") => ReplyShape::WithValues,
        (1, Kind::SortedSet, b"WITHSCORES") => ReplyShape::WithScores,
        _ => return Err(SYNTAX_ERROR.into()),
    };
    if count.abs() > i64::MAX / 2 {
        Err("ERR value is out of range".into())
    } else {
        Ok((count, shape))
    }
}
