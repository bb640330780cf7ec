//! Geospatial commands, on sorted sets whose scores encode longitude and latitude.

mod search;
mod table;
#[cfg(test)]
mod tests;

use smallvec::SmallVec;

use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::float;
use crate::engine::base::reply::Reply;
use crate::engine::handlers::Context;
use crate::engine::types::geo::Point;
use crate::engine::types::sorted_set::SortedSet;
use crate::engine::types::sorted_set::commands::{AddOptions, add_scored};

pub(in crate::engine) use table::FAMILY;

type Result<T = ()> = std::result::Result<T, CommandError>;

/// Parses a longitude and a latitude.
fn point(longitude: &[u8], latitude: &[u8]) -> Result<Point> {
    let (longitude, latitude) = (float(longitude)?, float(latitude)?);
    Point::new(longitude, latitude).ok_or_else(|| {
        let text = format!("ERR invalid longitude,latitude pair {longitude:.6},{latitude:.6}");
        CommandError::Text(text.into())
    })
}

/// Parses a unit name and returns its length in metres.
fn unit(argument: &[u8]) -> Result<f64> {
    match argument.to_ascii_lowercase().as_slice() {
        b"m" => Ok(1.0),
        b"km" => Ok(1000.0),
        b"ft" => Ok(0.3048),
        b"mi" => Ok(1609.34),
        _ => Err(CommandError::text("ERR unsupported unit provided. please use M, KM, FT, MI")),
    }
}

/// Writes a distance with four decimal places.
fn write_distance(reply: &mut Reply, distance: f64) {
    const SCALE: u64 = 10_000;
    let parts = (distance * SCALE as f64).round_ties_even() as u64;
    reply.bulk(format!("{}.{:04}", parts / SCALE, parts % SCALE).as_bytes());
}

fn write_point(reply: &mut Reply, point: Point) {
    reply.array(2);
    reply.double(point.longitude);
    reply.double(point.latitude);
}

fn geoadd(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (key, mut args) = (arguments[0], &arguments[1..]);
    let mut options = AddOptions::default();
    while let Some((arg, rest)) = args.split_first() {
        if is_word(arg, "NX") {
            options.absent_only = true;
        } else if is_word(arg, "XX") {
            options.present_only = true;
        } else if is_word(arg, "CH") {
            options.count_changes = true;
        } else {
            break;
        }
        args = rest;
    }
    let is_complete = !args.is_empty() && args.len().is_multiple_of(3);
    if !is_complete || options.absent_only && options.present_only {
        return Err(CommandError::Syntax);
    }
    let members = args
        .chunks_exact(3)
        .map(|args| Ok((args[2], point(args[0], args[1])?.score())))
        .collect::<Result<SmallVec<[_; 4]>>>()?;
    add_scored(context, key, options, members.into_iter())
}

fn geopos(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (key, members) = (arguments[0], &arguments[1..]);
    let set = context.keyspace.read::<SortedSet>(context.database, key)?;
    context.reply.array(members.len());
    for member in members {
        match set.and_then(|set| set.score(member)) {
            Some(score) => write_point(context.reply, Point::of_score(score)),
            None => context.reply.null_array(),
        }
    }
    Ok(())
}

fn geohash(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (key, members) = (arguments[0], &arguments[1..]);
    let set = context.keyspace.read::<SortedSet>(context.database, key)?;
    context.reply.array(members.len());
    for member in members {
        match set.and_then(|set| set.score(member)) {
            Some(score) => context.reply.bulk(&Point::of_score(score).geohash()),
            None => context.reply.null(),
        }
    }
    Ok(())
}

fn geodist(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let metres = match &arguments[3..] {
        [] => 1.0,
        [name] => unit(name)?,
        _ => return Err(CommandError::Syntax),
    };
    let set = context.keyspace.read::<SortedSet>(context.database, arguments[0])?;
    let place = |member: &[u8]| set?.score(member).map(Point::of_score);
    match (place(arguments[1]), place(arguments[2])) {
        (Some(from), Some(to)) => write_distance(context.reply, from.distance(to) / metres),
        _ => context.reply.null(),
    }
    Ok(())
}
