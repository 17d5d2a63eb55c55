//! Geospatial commands. Locations are members of a sorted set whose scores are geohashes.

pub mod search;
mod sphere;

use messages::Level;
use sphere::Point;

use crate::commands::collection_helpers;
use crate::commands::row::Price::PerArgument;
use crate::commands::row::{Call, NINTH, Row, row};
use crate::commands::sorted_sets::AddOptions;
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::memory::collection::Collection;
use crate::memory::element::Kind::SortedSet;
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::GEO;
use crate::protocol::error::Result;
use crate::protocol::key_uses::{READS, UPDATES, key};
use crate::protocol::reply::{self, SYNTAX_ERROR};
use crate::protocol::scores;

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("geoadd", -5, NINTH, &[GEO], key(UPDATES), PerArgument, "g N N K")
        .grows(geoadd),
    row("geodist", -4, NINTH, &[GEO], key(READS), PerArgument, "g K K")
        .reads(geodist),
    row("geopos", -2, NINTH, &[GEO], key(READS), PerArgument, "g K")
        .reads(|view, call| reply_with_points(view, call, |reply, it| put_point(view.store.state.level, reply, it))),
    row("geohash", -2, NINTH, &[GEO], key(READS), PerArgument, "g K")
        .reads(|view, call| reply_with_points(view, call, put_geohash)),
];

fn take_point(arguments: &mut Arguments) -> Result<Point> {
    let (longitude, latitude) =
        (scores::parse(arguments.shift())?, scores::parse(arguments.shift())?);
    let point = Some(Point { longitude, latitude }).filter(|point| point.is_valid());
    let invalid = || format!("ERR invalid longitude,latitude pair {longitude:.6},{latitude:.6}");
    Ok(point.ok_or_else(invalid)?)
}

fn metres_in(unit: &[u8]) -> Result<f64> {
    match &unit.to_ascii_uppercase()[..] {
        b"M" => Ok(1.0),
        b"KM" => Ok(1000.0),
        b"FT" => Ok(0.3048),
        b"MI" => Ok(1609.34),
        _ => Err("ERR unsupported unit provided. please use M, KM, FT, MI".into()),
    }
}

fn point_of(set: &Collection, member: &[u8]) -> Option<Point> {
    set.score(member).map(Point::of_score)
}

fn put_distance(reply: &mut Vec<u8>, distance: f64) {
    let rounded = (distance * 10_000.0).round_ties_even() as u64;
    reply::bulk(reply, format!("{}.{:04}", rounded / 10_000, rounded % 10_000).as_bytes());
}

fn put_point(level: Level, reply: &mut Vec<u8>, point: Option<Point>) {
    let Some(Point { longitude, latitude }) = point else { return reply::null_array(reply) };
    reply::array(reply, 2);
    for degrees in [longitude, latitude] {
        if level >= Level::FOURTEENTH {
            reply::shortest_double(reply, degrees);
        } else {
            reply::double(
                reply,
                format!("{degrees:.17}").trim_end_matches('0').trim_end_matches('.'),
            );
        }
    }
}

fn put_geohash(reply: &mut Vec<u8>, point: Option<Point>) {
    reply::optional_bulk(reply, point.map(Point::geohash).as_ref().map(|hash| &hash[..]));
}

fn geoadd(store: &mut Store, call: &mut Call) -> Result {
    let (key, adding) = (call.shift(), AddOptions::take(&mut call.arguments, false));
    if call.arguments.len() == 0
        || !call.arguments.len().is_multiple_of(3)
        || adding.check().is_err()
    {
        return Err(SYNTAX_ERROR.into());
    }
    let mut members = Vec::new();
    while call.arguments.len() > 0 {
        let score = take_point(&mut call.arguments)?.score();
        members.push((call.shift(), score));
    }
    adding.apply(store, key, &members, call.reply)
}

fn geodist(view: View, call: &mut Call) -> Result {
    let [key, one, other] = call.arguments.shift_array();
    if call.arguments.len() > 1 {
        return Err(SYNTAX_ERROR.into());
    }
    let unit = call.arguments.next().map_or(Ok(1.0), metres_in)?;
    let set = view.collection(key, SortedSet)?;
    match point_of(set, one).zip(point_of(set, other)) {
        Some((one, other)) => put_distance(call.reply, one.distance(other) / unit),
        None => reply::null(call.reply),
    }
    Ok(())
}

fn reply_with_points(
    view: View,
    call: &mut Call,
    put: impl Fn(&mut Vec<u8>, Option<Point>),
) -> Result {
    let set = view.collection(call.shift(), SortedSet)?;
    reply::array(call.reply, call.arguments.len());
    let found = call.arguments.by_ref().map(|member| point_of(set, member));
    collection_helpers::put_each(view, call.reply, found, put)
}
