//! Commands on places: members of a sorted set whose scores are geohashes.

pub mod search;
mod sphere;

use messages::Level;
use sphere::Point;

use super::arguments::Arguments;
use super::collection::Collection;
use super::collection::Kind::SortedSet;
use super::command::{Command, Handled, Keys, Worded, fallible, read, since, write};
use super::reply::{self, SYNTAX_ERROR};
use super::sorted_sets::Adding;
use super::view::View;
use super::{Store, elements, scores};

pub const COMMANDS: &[Command] = &since(
    Level::NINTH,
    [
        write("geoadd", -5, Keys::First, fallible!(geoadd)),
        read("geodist", -4, Keys::First, fallible!(geodist)),
        read("geopos", -2, Keys::First, fallible!(describe, put_point)),
        read("geohash", -2, Keys::First, fallible!(describe, put_geohash)),
    ],
);

fn take_point(arguments: &mut Arguments) -> Worded<Point> {
    let (longitude, latitude) =
        (scores::parse(arguments.shift())?, scores::parse(arguments.shift())?);
    let point = Some(Point { longitude, latitude }).filter(|point| point.is_valid());
    point.ok_or_else(|| format!("ERR invalid longitude,latitude pair {longitude:.6},{latitude:.6}"))
}

fn metres_in(unit: &[u8]) -> Handled<f64> {
    match &unit.to_ascii_uppercase()[..] {
        b"M" => Ok(1.0),
        b"KM" => Ok(1000.0),
        b"FT" => Ok(0.3048),
        b"MI" => Ok(1609.34),
        _ => Err("ERR unsupported unit provided. please use M, KM, FT, MI"),
    }
}

fn point_of(set: &Collection, member: &[u8]) -> Option<Point> {
    set.score(member).map(Point::of_score)
}

fn put_distance(reply: &mut Vec<u8>, distance: f64) {
    let rounded = (distance * 10_000.0).round_ties_even() as u64;
    reply::bulk(reply, format!("{}.{:04}", rounded / 10_000, rounded % 10_000).as_bytes());
}

fn put_point(reply: &mut Vec<u8>, point: Option<Point>) {
    let Some(Point { longitude, latitude }) = point else { return reply::null_array(reply) };
    reply::array(reply, 2);
    for degrees in [longitude, latitude] {
        reply::double(reply, format!("{degrees:.17}").trim_end_matches('0').trim_end_matches('.'));
    }
}

fn put_geohash(reply: &mut Vec<u8>, point: Option<Point>) {
    reply::optional_bulk(reply, point.map(Point::geohash).as_ref().map(|hash| &hash[..]));
}

fn geoadd(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Worded {
    let (key, adding) = (arguments.shift(), Adding::take(arguments, false));
    if arguments.len() == 0 || !arguments.len().is_multiple_of(3) || adding.check().is_err() {
        return Err(SYNTAX_ERROR.into());
    }
    let mut members = Vec::new();
    while arguments.len() > 0 {
        let score = take_point(arguments)?.score();
        members.push((arguments.shift(), score));
    }
    Ok(adding.apply(store, key, &members, reply)?)
}

fn geodist(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let [key, one, other] = arguments.several();
    if arguments.len() > 1 {
        return Err(SYNTAX_ERROR);
    }
    let unit = arguments.next().map_or(Ok(1.0), metres_in)?;
    let set = view.collection(key, SortedSet)?;
    match point_of(set, one).zip(point_of(set, other)) {
        Some((one, other)) => put_distance(reply, one.distance(other) / unit),
        None => reply::null(reply),
    }
    Ok(())
}

fn describe(
    view: View,
    arguments: &mut Arguments,
    reply: &mut Vec<u8>,
    put: fn(&mut Vec<u8>, Option<Point>),
) -> Handled {
    let set = view.collection(arguments.shift(), SortedSet)?;
    reply::array(reply, arguments.len());
    elements::put_each(view, reply, arguments.map(|member| point_of(set, member)), put)
}
