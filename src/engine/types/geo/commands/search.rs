//! GEOSEARCH, GEORADIUS and their variants, which return or store the members within an area.
//!
//! The commands differ in their options and in where the centre and shape appear among the
//! arguments. As in Redis, the key's type is checked first and then the arguments from left to
//! right, which determines the error that a client sees.

use super::{Result, point, unit, write_distance, write_point};
use crate::engine::base::error::CommandError;
use crate::engine::base::number::{integer, parse_float, parse_integer};
use crate::engine::base::reply::Reply;
use crate::engine::base::work::{TOO_MUCH_WORK, Work};
use crate::engine::handlers::Context;
use crate::engine::handlers::context::budget::Room;
use crate::engine::types::geo::{Area, Point, Polygon, ScoreRange, Shape};
use crate::engine::types::sorted_set::SortedSet;
use crate::engine::types::sorted_set::commands::{collect, store};

/// Edges of a polygon that a member is tested against per step of work.
const EDGES_PER_STEP: usize = 16;

const UNDEFINED_CHOICE: CommandError = CommandError::text(
    "ERR the source's result is unknown, because COUNT chooses among members at the same distance",
);

/// The argument syntax, which depends on the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    /// Centre and radius come first. The result may be stored.
    Radius,
    RadiusReadOnly,
    Search,
    SearchStore,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Order {
    /// The order in which the cells are searched.
    None,
    NearestFirst,
    FarthestFirst,
}

/// The centre of a search.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Center {
    Place(Point),
    /// A member's position, or `None` if there is no sorted set at the key.
    Member(Option<Point>),
}

/// The arguments of a command.
struct Request<'a> {
    center: Option<Center>,
    /// The shape, and the length in metres of the unit it was given in.
    shape: Option<(Shape, f64)>,
    /// Valkey's BYPOLYGON, which takes the place of both the centre and the shape.
    polygon: Option<Polygon>,
    with_distance: bool,
    with_hash: bool,
    with_point: bool,
    order: Order,
    /// The maximum number of members to return, or 0 for all.
    count: usize,
    /// ANY: return the first matches rather than the nearest.
    any: bool,
    target: Option<&'a [u8]>,
    stores_distance: bool,
}

/// The memory and the work that a search may use.
#[derive(Clone, Copy)]
struct Allowance<'a> {
    room: Room,
    /// The limit for testing members against a polygon, which is the product of their numbers.
    steps: u64,
    work: &'a Work,
    /// Whether the result must be the one that an import's source has stored.
    must_match_source: bool,
}

impl<'a> Allowance<'a> {
    /// `work` is borrowed separately, so that the context's reply can be written meanwhile.
    fn new(context: &Context<'_>, work: &'a Work) -> Self {
        let must_match_source = context.request.is_imported;
        Self { room: context.room(), steps: context.work_left(), work, must_match_source }
    }
}

/// A member in the area.
struct Found<'a> {
    member: &'a [u8],
    score: f64,
    point: Point,
    metres: f64,
}

fn number(argument: &[u8], error: &'static str) -> Result<f64> {
    parse_float(argument).ok_or(CommandError::text(error))
}

/// Parses a radius and its unit.
fn circle(radius: &[u8], name: &[u8]) -> Result<(Shape, f64)> {
    let radius = number(radius, "ERR need numeric radius")?;
    if radius < 0.0 {
        return Err(CommandError::text("ERR radius cannot be negative"));
    }
    let metres = unit(name)?;
    Ok((Shape::Circle(radius * metres), metres))
}

/// Parses a width, a height and their unit.
fn rectangle(width: &[u8], height: &[u8], name: &[u8]) -> Result<(Shape, f64)> {
    let width = number(width, "ERR need numeric width")?;
    let height = number(height, "ERR need numeric height")?;
    if width < 0.0 || height < 0.0 {
        return Err(CommandError::text("ERR height or width cannot be negative"));
    }
    let metres = unit(name)?;
    Ok((Shape::Rectangle(width * metres, height * metres), metres))
}

/// Parses a number of vertices and their positions. Also returns the remaining arguments.
fn polygon<'a, 'b>(count: &[u8], args: &'a [&'b [u8]]) -> Result<(Polygon, &'a [&'b [u8]])> {
    let count = parse_integer(count).and_then(|count| i32::try_from(count).ok());
    let count = count.ok_or(CommandError::text("ERR invalid number of vertices"))?;
    let count = usize::try_from(count).ok().filter(|count| *count >= 3);
    let split = count.and_then(|count| args.split_at_checked(2 * count));
    let too_few = CommandError::text("ERR GEOSEARCH BYPOLYGON must have at least 3 vertices");
    let (positions, rest) = split.ok_or(too_few)?;
    let vertices = positions.chunks_exact(2).map(|pair| point(pair[0], pair[1]));
    Ok((Polygon::new(vertices.collect::<Result<_>>()?), rest))
}

/// The position of a member of the searched set.
fn place_of(set: Option<&SortedSet>, member: &[u8]) -> Result<Center> {
    let Some(set) = set else { return Ok(Center::Member(None)) };
    match set.score(member) {
        Some(score) => Ok(Center::Member(Some(Point::of_score(score)))),
        None => Err(CommandError::text("ERR could not decode requested zset member")),
    }
}

impl<'a> Request<'a> {
    fn new(center: Option<Center>, shape: Option<(Shape, f64)>, target: Option<&'a [u8]>) -> Self {
        Self {
            center,
            shape,
            polygon: None,
            with_distance: false,
            with_hash: false,
            with_point: false,
            order: Order::None,
            count: 0,
            any: false,
            target,
            stores_distance: false,
        }
    }

    fn parse(mut self, form: Form, set: Option<&SortedSet>, mut args: &[&'a [u8]]) -> Result<Self> {
        while let Some((arg, rest)) = args.split_first() {
            let arg = arg.to_ascii_lowercase();
            args = match (arg.as_slice(), rest) {
                (b"withdist" | b"withhash" | b"withcoord" | b"any" | b"asc" | b"desc", _) => {
                    self.set(&arg);
                    rest
                }
                (b"count", [count, rest @ ..]) => {
                    let count = usize::try_from(integer(count)?).unwrap_or(0);
                    if count == 0 {
                        return Err(CommandError::text("ERR COUNT must be > 0"));
                    }
                    self.count = count;
                    rest
                }
                (b"store" | b"storedist", [target, rest @ ..]) if form == Form::Radius => {
                    self.target = Some(target);
                    self.stores_distance = arg == b"storedist";
                    rest
                }
                (b"storedist", _) if form == Form::SearchStore => {
                    self.stores_distance = true;
                    rest
                }
                (b"bypolygon", [count, rest @ ..])
                    if !rest.is_empty() && self.center.is_none() && self.shape.is_none() =>
                {
                    let (polygon, rest) = polygon(count, rest)?;
                    self.polygon = Some(polygon);
                    rest
                }
                (arg, rest) if form.is_search() && self.polygon.is_none() => {
                    self.parse_area(set, arg, rest)?
                }
                _ => return Err(CommandError::Syntax),
            };
        }
        Ok(self)
    }

    /// Parses a centre or shape option and returns the remaining arguments. Such an option may be
    /// repeated, but not mixed with its alternative.
    fn parse_area<'b>(
        &mut self,
        set: Option<&SortedSet>,
        arg: &[u8],
        rest: &'b [&'a [u8]],
    ) -> Result<&'b [&'a [u8]]> {
        let by_place = matches!(self.center, Some(Center::Place(_)));
        let by_member = matches!(self.center, Some(Center::Member(_)));
        let by_circle = matches!(self.shape, Some((Shape::Circle(_), _)));
        let by_rectangle = matches!(self.shape, Some((Shape::Rectangle(..), _)));
        Ok(match (arg, rest) {
            (b"frommember", [member, rest @ ..]) if !by_place => {
                self.center = Some(place_of(set, member)?);
                rest
            }
            (b"fromlonlat", [longitude, latitude, rest @ ..]) if !by_member => {
                self.center = Some(Center::Place(point(longitude, latitude)?));
                rest
            }
            (b"byradius", [radius, name, rest @ ..]) if !by_rectangle => {
                self.shape = Some(circle(radius, name)?);
                rest
            }
            (b"bybox", [width, height, name, rest @ ..]) if !by_circle => {
                self.shape = Some(rectangle(width, height, name)?);
                rest
            }
            _ => return Err(CommandError::Syntax),
        })
    }

    /// Precondition: `arg` is an option without arguments, in lower case.
    fn set(&mut self, arg: &[u8]) {
        match arg {
            b"withdist" => self.with_distance = true,
            b"withhash" => self.with_hash = true,
            b"withcoord" => self.with_point = true,
            b"any" => self.any = true,
            b"asc" => self.order = Order::NearestFirst,
            _ => self.order = Order::FarthestFirst,
        }
    }

    /// Checks that the options can be combined.
    fn check(&self, form: Form) -> Result {
        let shows = self.with_distance || self.with_hash || self.with_point;
        if self.target.is_some() && shows {
            let text = match form {
                Form::SearchStore => {
                    "ERR GEOSEARCHSTORE is not compatible with WITHDIST, WITHHASH and WITHCOORD \
                     options"
                }
                _ => {
                    "ERR STORE option in GEORADIUS is not compatible with WITHDIST, WITHHASH and \
                     WITHCOORD options"
                }
            };
            return Err(CommandError::text(text));
        }
        if form.is_search() && self.polygon.is_none() {
            let name = if form == Form::Search { "GEOSEARCH" } else { "GEOSEARCHSTORE" };
            let missing = if self.center.is_none() {
                "FROMMEMBER or FROMLONLAT"
            } else if self.shape.is_none() {
                "BYRADIUS and BYBOX"
            } else {
                ""
            };
            if !missing.is_empty() {
                let text = format!("ERR exactly one of {missing} can be specified for {name}");
                return Err(CommandError::Text(text.into()));
            }
        }
        if self.any && self.count == 0 {
            return Err(CommandError::text("ERR the ANY argument requires COUNT argument"));
        }
        Ok(())
    }

    /// The requested members with these scores that `distance_within` accepts, in the requested
    /// order.
    fn find<'b>(
        &self,
        set: &'b SortedSet,
        scores: impl Iterator<Item = ScoreRange>,
        mut distance_within: impl FnMut(Point) -> Result<Option<f64>>,
        Allowance { room, work, must_match_source, .. }: Allowance<'_>,
    ) -> Result<Vec<Found<'b>>> {
        let mut found = Vec::new();
        let enough = if self.any { self.count } else { usize::MAX };
        'search: for (min, max) in scores {
            for (member, score) in set.range(set.ranks_by_score(min, max)) {
                work.add(2);
                let point = Point::of_score(score);
                if let Some(metres) = distance_within(point)? {
                    found.push(Found { member, score, point, metres });
                    room.check_growing(size_of_val(&found[..]))?;
                    if found.len() == enough {
                        break 'search;
                    }
                }
            }
        }
        let order = match self.order {
            // COUNT without ANY selects the nearest members.
            Order::None if self.count > 0 && !self.any => Order::NearestFirst,
            order => order,
        };
        match order {
            Order::None => {}
            Order::NearestFirst => found.sort_by(|a, b| a.metres.total_cmp(&b.metres)),
            Order::FarthestFirst => found.sort_by(|a, b| b.metres.total_cmp(&a.metres)),
        }
        if self.count > 0 {
            if must_match_source
                && let Some([last, next, ..]) = found.get(self.count - 1..)
                && last.metres == next.metres
            {
                return Err(UNDEFINED_CHOICE);
            }
            found.truncate(self.count);
        }
        Ok(found)
    }

    /// Replies with the members found in `set`, or returns them if they are to be stored. `set` is
    /// `None` if the key does not exist.
    fn run(
        &self,
        form: Form,
        set: Option<&SortedSet>,
        allowance: Allowance<'_>,
        reply: &mut Reply,
    ) -> Result<Option<(&'a [u8], SortedSet)>> {
        self.check(form)?;
        let (found, unit_metres) = match (set, self.center, self.shape, &self.polygon) {
            (
                Some(set),
                Some(Center::Place(center) | Center::Member(Some(center))),
                Some((shape, unit_metres)),
                _,
            ) => {
                let area = Area { center, shape };
                let within = |point| Ok(area.distance_within(point));
                (self.find(set, area.scores(), within, allowance)?, unit_metres)
            }
            (Some(set), _, _, Some(polygon)) => {
                let mut left = allowance.steps;
                let within = |point| {
                    let steps = (polygon.edges_tested(point) / EDGES_PER_STEP) as u64;
                    allowance.work.add(steps);
                    left = left.checked_sub(steps).ok_or(TOO_MUCH_WORK)?;
                    Ok(polygon.distance_within(point))
                };
                (self.find(set, polygon.scores(), within, allowance)?, 1.0)
            }
            _ => (Vec::new(), 1.0),
        };
        let Some(target) = self.target else {
            self.write(reply, &found, unit_metres);
            return Ok(None);
        };
        let members = found.into_iter().map(|found| match self.stores_distance {
            true => (found.member, found.metres / unit_metres),
            false => (found.member, found.score),
        });
        Ok(Some((target, collect(members, allowance.room)?)))
    }

    fn write(&self, reply: &mut Reply, found: &[Found<'_>], unit_metres: f64) {
        let shown = [self.with_distance, self.with_hash, self.with_point];
        let extras = shown.into_iter().filter(|&shown| shown).count();
        reply.array(found.len());
        for found in found {
            if extras > 0 {
                reply.array(1 + extras);
            }
            reply.bulk(found.member);
            if self.with_distance {
                write_distance(reply, found.metres / unit_metres);
            }
            if self.with_hash {
                reply.integer(found.score as i64);
            }
            if self.with_point {
                write_point(reply, found.point);
            }
        }
    }
}

impl Form {
    /// Whether the centre and shape are given as options.
    fn is_search(self) -> bool {
        matches!(self, Self::Search | Self::SearchStore)
    }
}

fn by_radius(context: &mut Context<'_>, arguments: &[&[u8]], form: Form) -> Result {
    let set = context.keyspace.read::<SortedSet>(context.database, arguments[0])?;
    let center = Center::Place(point(arguments[1], arguments[2])?);
    let shape = circle(arguments[3], arguments[4])?;
    let request = Request::new(Some(center), Some(shape), None);
    let request = request.parse(form, set, &arguments[5..])?;
    let allowance = Allowance::new(context, &context.request.work);
    let stored = request.run(form, set, allowance, context.reply)?;
    keep(context, stored, "georadiusstore")
}

fn by_member(context: &mut Context<'_>, arguments: &[&[u8]], form: Form) -> Result {
    let set = context.keyspace.read::<SortedSet>(context.database, arguments[0])?;
    let center = place_of(set, arguments[1])?;
    // If the key is missing, the radius is not even parsed.
    let shape = set.map(|_| circle(arguments[2], arguments[3])).transpose()?;
    let request = Request::new(Some(center), shape, None);
    let request = request.parse(form, set, &arguments[4..])?;
    let allowance = Allowance::new(context, &context.request.work);
    let stored = request.run(form, set, allowance, context.reply)?;
    keep(context, stored, "georadiusstore")
}

fn by_options(
    context: &mut Context<'_>,
    source: &[u8],
    target: Option<&[u8]>,
    args: &[&[u8]],
) -> Result {
    let form = if target.is_some() { Form::SearchStore } else { Form::Search };
    let set = context.keyspace.read::<SortedSet>(context.database, source)?;
    let request = Request::new(None, None, target).parse(form, set, args)?;
    let allowance = Allowance::new(context, &context.request.work);
    let stored = request.run(form, set, allowance, context.reply)?;
    keep(context, stored, "geosearchstore")
}

/// Stores the result, if any, and replies with its size.
fn keep(
    context: &mut Context<'_>,
    stored: Option<(&[u8], SortedSet)>,
    event: &'static str,
) -> Result {
    if let Some((target, set)) = stored {
        store(context, target, set, event);
    }
    Ok(())
}

pub(super) fn georadius(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    by_radius(context, arguments, Form::Radius)
}

pub(super) fn georadius_ro(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    by_radius(context, arguments, Form::RadiusReadOnly)
}

pub(super) fn georadiusbymember(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    by_member(context, arguments, Form::Radius)
}

pub(super) fn georadiusbymember_ro(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    by_member(context, arguments, Form::RadiusReadOnly)
}

pub(super) fn geosearch(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    by_options(context, arguments[0], None, &arguments[1..])
}

pub(super) fn geosearchstore(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    by_options(context, arguments[1], Some(arguments[0]), &arguments[2..])
}
