//! Commands that find the locations within an area.

use std::ops::Range;

use messages::Level;

use crate::commands::geo::sphere::{Area, Point};
use crate::commands::geo::{metres_in, point_of, put_distance, put_point, take_point};
use crate::commands::row::Price::PerArgument;
use crate::commands::row::{Call, NINTH, Row, TENTH, row};
use crate::commands::{collection_helpers, sorted_sets};
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::keyspace::work_costs;
use crate::memory::collection::{Collection, Elements};
use crate::memory::element::{Element, End, Kind};
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::GEO;
use crate::protocol::error::Result;
use crate::protocol::key_uses::{READS, REPLACES, key, mixed_keys};
use crate::protocol::keys::Keys::{Radius, Two};
use crate::protocol::numbers::integer;
use crate::protocol::reply::{self, SYNTAX_ERROR};
use crate::protocol::scores;

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("geosearch", -7, NINTH, &[GEO], key(READS), PerArgument, "g frommember K byradius 2000 km")
        .reads(|view, call| list(view, call, Syntax::Options)),
    row("geosearchstore", -8, NINTH, &[GEO], mixed_keys(Two, REPLACES, READS), PerArgument,
        "near g frommember K bybox 3000 2000 km storedist")
        .grows(|store, call| list_or_store(store, call, Syntax::Options)),
    row("georadius_ro", -6, NINTH, &[GEO], key(READS), PerArgument, "g N N 2000 km")
        .reads(|view, call| list(view, call, Syntax::Point)),
    row("georadius", -6, NINTH, &[GEO], mixed_keys(Radius, READS, REPLACES), PerArgument,
        "g N N 2000 km store near")
        .event_name("georadiusstore").grows(|store, call| list_or_store(store, call, Syntax::Point)),
    row("georadiusbymember_ro", -5, NINTH, &[GEO], key(READS), PerArgument, "g K 2000 km")
        .reads(|view, call| list(view, call, Syntax::Member)),
    row("georadiusbymember", -5, NINTH, &[GEO], mixed_keys(Radius, READS, REPLACES), PerArgument,
        "g K 2000 km")
        .event_name("georadiusstore").grows(|store, call| list_or_store(store, call, Syntax::Member)),
];

/// The number of polygon edges that can be tested against a point for one unit of work.
const EDGES_PER_WORK_UNIT: usize = 16;

/// How a command gives the centre and the area.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Syntax {
    Options,
    /// A point and a radius follow the key.
    Point,
    /// A member and a radius follow the key.
    Member,
}

#[derive(Default)]
struct Search<'a> {
    /// The centre, if it was given as a point, or by a polygon.
    point: Option<Point>,
    /// The centre, if it was given as a member.
    member: Option<Point>,
    area: Option<Area>,
    /// The length in metres of the unit that the command uses for distances.
    unit: f64,
    order: Option<End>,
    count: Option<usize>,
    takes_any: bool,
    with_distance: bool,
    with_hash: bool,
    with_point: bool,
    target: Option<&'a [u8]>,
    stores_distance: bool,
}

impl<'a> Search<'a> {
    fn parse<'v>(
        view: View<'v>,
        arguments: &mut Arguments<'a>,
        syntax: Syntax,
        writes: bool,
    ) -> Result<(Search<'a>, &'v Collection)> {
        let has_options = syntax == Syntax::Options;
        let target = (has_options && writes).then(|| arguments.shift());
        let mut search = Search { target, ..Search::default() };
        let set = view.collection(arguments.shift(), Kind::SortedSet)?;
        match syntax {
            Syntax::Options => {}
            Syntax::Member if set.is_empty() => _ = arguments.shift_array::<3>(),
            Syntax::Member => search.take_member(arguments, set)?,
            Syntax::Point => search.point = Some(take_point(arguments)?),
        }
        if search.point.or(search.member).is_some() {
            search.take_circle(arguments)?;
        }
        while let Some(option) = arguments.next() {
            match (&option.to_ascii_uppercase()[..], arguments.len(), has_options) {
                (b"WITHDIST", ..) => search.with_distance = true,
                (b"WITHHASH", ..) => search.with_hash = true,
                (b"WITHCOORD", ..) => search.with_point = true,
                (b"ANY", ..) => search.takes_any = true,
                (b"ASC", ..) => search.order = Some(End::Front),
                (b"DESC", ..) => search.order = Some(End::Back),
                (b"COUNT", 1.., _) => match integer(arguments.shift())? {
                    count @ 1.. => search.count = Some(count as usize),
                    _ => return Err("ERR COUNT must be > 0".into()),
                },
                (option @ (b"STORE" | b"STOREDIST"), 1.., false) if writes => {
                    (search.target, search.stores_distance) =
                        (arguments.next(), option != b"STORE");
                }
                (b"STOREDIST", _, true) if writes => search.stores_distance = true,
                (b"BYPOLYGON", 3.., true) if view.store.state.level > TENTH => {
                    search.take_polygon(arguments)?
                }
                _ if search.vertex_count() > 0 => return Err(SYNTAX_ERROR.into()),
                (b"FROMMEMBER", 1.., true) if search.point.is_none() => {
                    search.take_member(arguments, set)?
                }
                (b"FROMLONLAT", 2.., true) if search.member.is_none() => {
                    search.point = Some(take_point(arguments)?)
                }
                (b"BYRADIUS", 2.., true) if !matches!(search.area, Some(Area::Box { .. })) => {
                    search.take_circle(arguments)?
                }
                (b"BYBOX", 3.., true) if !matches!(search.area, Some(Area::Circle { .. })) => {
                    search.take_box(arguments)?
                }
                _ => return Err(SYNTAX_ERROR.into()),
            }
        }
        search.check(has_options).map(|()| (search, set))
    }

    fn take_member(&mut self, arguments: &mut Arguments, set: &Collection) -> Result {
        self.member = point_of(set, arguments.shift()).or(set.is_empty().then(Point::default));
        self.member.map(drop).ok_or("ERR could not decode requested zset member".into())
    }

    fn take_circle(&mut self, arguments: &mut Arguments) -> Result {
        let radius = scores::parse(arguments.shift()).or(Err("ERR need numeric radius"))?;
        if radius < 0.0 {
            return Err("ERR radius cannot be negative".into());
        }
        self.unit = metres_in(arguments.shift())?;
        self.area = Some(Area::Circle { radius: radius * self.unit });
        Ok(())
    }

    fn take_box(&mut self, arguments: &mut Arguments) -> Result {
        let width = scores::parse(arguments.shift()).or(Err("ERR need numeric width"))?;
        let height = scores::parse(arguments.shift()).or(Err("ERR need numeric height"))?;
        if width < 0.0 || height < 0.0 {
            return Err("ERR height or width cannot be negative".into());
        }
        self.unit = metres_in(arguments.shift())?;
        self.area = Some(Area::Box { width: width * self.unit, height: height * self.unit });
        Ok(())
    }

    fn take_polygon(&mut self, arguments: &mut Arguments) -> Result {
        if self.vertex_count() == 0 && (self.point.or(self.member).is_some() || self.area.is_some())
        {
            return Err(SYNTAX_ERROR.into());
        }
        let count = integer(arguments.shift()).or(Err("ERR invalid number of vertices"))?;
        if !(3..=arguments.len() as i64 / 2).contains(&count) {
            return Err("ERR GEOSEARCH BYPOLYGON must have at least 3 vertices".into());
        }
        let vertices: Vec<_> = (0..count).map(|_| take_point(arguments)).collect::<Result<_>>()?;
        (self.point, self.unit) = (Some(Point::centre(&vertices)), 1.0);
        self.area = Some(Area::Polygon(vertices));
        Ok(())
    }

    fn vertex_count(&self) -> usize {
        if let Some(Area::Polygon(vertices)) = &self.area { vertices.len() } else { 0 }
    }

    fn check(&self, has_options: bool) -> Result {
        let name = if self.target.is_some() { "GEOSEARCHSTORE" } else { "GEOSEARCH" };
        let error = if self.target.is_some() && self.count_extra_fields() > 0 {
            let storing = if has_options { name } else { "STORE option in GEORADIUS" };
            format!("{storing} is not compatible with WITHDIST, WITHHASH and WITHCOORD options")
        } else if has_options && self.point.or(self.member).is_none() {
            format!("exactly one of FROMMEMBER or FROMLONLAT can be specified for {name}")
        } else if has_options && self.area.is_none() {
            format!("exactly one of BYRADIUS and BYBOX can be specified for {name}")
        } else if self.takes_any && self.count.is_none() {
            "the ANY argument requires COUNT argument".into()
        } else {
            return Ok(());
        };
        Err(format!("ERR {error}").into())
    }

    fn count_extra_fields(&self) -> usize {
        [self.with_distance, self.with_hash, self.with_point].map(usize::from).iter().sum()
    }

    /// Returns the matching members, each with its distance from the centre in metres.
    fn run<'v>(&self, view: View, set: &'v Collection) -> Result<Vec<(Element<'v>, f64)>> {
        let Some((centre, area)) = self.point.or(self.member).zip(self.area.as_ref()) else {
            return Ok(Vec::new());
        };
        let place = |score: u64| set.count_below(score as f64, false);
        let places = || {
            let all =
                area.covering_ranges(centre).map(|scores| place(scores.start)..place(scores.end));
            all.filter(|places| !places.is_empty())
        };
        if self.vertex_count() > 0 {
            let count: usize = places().map(|places| places.len()).sum();
            view.try_spend(count.saturating_mul(self.vertex_count()) / EDGES_PER_WORK_UNIT)?;
        }
        let near = if self.takes_any && view.store.state.level >= Level::FOURTEENTH {
            iter_outwards(set, place(centre.score() as u64), places().collect())
        } else {
            Box::new(places().flat_map(|places| set.elements(places, End::Front)))
        };
        let within = near.filter_map(|element| {
            view.spend(1 + element.size() / work_costs::BYTES_PER_UNIT);
            let point = Point::of_score(element.score());
            area.distance_within(centre, point).map(|distance| (element, distance))
        });
        let count = self.count.unwrap_or(usize::MAX);
        let mut found = Vec::new();
        for place in within.take(if self.takes_any { count } else { usize::MAX }) {
            view.check_gathered(found.len())?;
            found.push(place);
        }
        if self.takes_any {
            found.sort_by(|(one, _), (other, _)| {
                one.score().total_cmp(&other.score()).then_with(|| one.member.cmp(other.member))
            });
        }
        match self.order {
            None if self.takes_any || self.count.is_none() => {}
            None | Some(End::Front) => found.sort_by(|one, other| one.1.total_cmp(&other.1)),
            Some(End::Back) => found.sort_by(|one, other| other.1.total_cmp(&one.1)),
        }
        found.truncate(count);
        Ok(found)
    }

    fn put(&self, view: View, set: &Collection, reply: &mut Vec<u8>) -> Result {
        let found = self.run(view, set)?;
        reply::array(reply, found.len());
        collection_helpers::put_each(view, reply, found, |reply, (element, distance)| {
            if self.count_extra_fields() > 0 {
                reply::array(reply, 1 + self.count_extra_fields());
            }
            reply::bulk(reply, element.member);
            if self.with_distance {
                put_distance(reply, distance / self.unit);
            }
            if self.with_hash {
                reply::integer(reply, element.score() as i64);
            }
            if self.with_point {
                put_point(view.store.state.level, reply, Some(Point::of_score(element.score())));
            }
        })
    }
}

/// Iterates over the elements in the ascending index `ranges`, starting at `middle` and alternating
/// between both directions. Locations with similar scores are usually close together, so a search
/// with `ANY` ends early.
fn iter_outwards(set: &Collection, middle: usize, ranges: Vec<Range<usize>>) -> Elements<'_> {
    let below = ranges.clone().into_iter().rev().filter(move |range| range.start < middle);
    let above = ranges.into_iter().filter(move |range| range.end > middle);
    let mut sides: [Elements; 2] = [
        Box::new(below.flat_map(move |it| set.elements(it.start..it.end.min(middle), End::Back))),
        Box::new(above.flat_map(move |it| set.elements(it.start.max(middle)..it.end, End::Front))),
    ];
    Box::new(std::iter::from_fn(move || {
        sides.swap(0, 1);
        sides[0].next().or_else(|| sides[1].next())
    }))
}

fn list(view: View, call: &mut Call, syntax: Syntax) -> Result {
    let (search, set) = Search::parse(view, &mut call.arguments, syntax, false)?;
    search.put(view, set, call.reply)
}

fn list_or_store(store: &mut Store, call: &mut Call, syntax: Syntax) -> Result {
    let view = store.view();
    let (search, set) = Search::parse(view, &mut call.arguments, syntax, true)?;
    let Some(target) = search.target else { return search.put(view, set, call.reply) };
    let found = search.run(view, set)?;
    store.check_building(Kind::SortedSet, found.iter().map(|(element, _)| element.size()))?;
    let found = found.into_iter().map(|(element, distance)| {
        (
            element.member,
            if search.stores_distance { distance / search.unit } else { element.score() },
        )
    });
    let found = sorted_sets::collect(target, found);
    reply::count(call.reply, store.set_collection(target, found));
    Ok(())
}
