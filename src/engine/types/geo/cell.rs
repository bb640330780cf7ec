//! The geohash grid. Each step divides every cell into four.

use std::ops::Bound;

use super::{Area, Bounds, LATITUDE_MAX, LONGITUDE_MAX, Point};

/// Latitude and longitude have this many bits each in a score.
pub(crate) const STEPS_MAX: u32 = 26;

/// Half the length of the equator in Web Mercator, in metres.
const WORLD_RADIUS_METRES: f64 = 20_037_726.37;

/// One cell of a grid with 2^steps rows and 2^steps columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cell {
    /// The row in the even bits, and the column in the odd bits.
    bits: u64,
    steps: u32,
}

/// The ends of a range of scores.
pub(crate) type ScoreRange = (Bound<f64>, Bound<f64>);

/// The interleaved bits of a point's cell, for latitudes within ±`latitude_max`.
pub(crate) fn interleaved(point: Point, latitude_max: f64, steps: u32) -> u64 {
    let index = |degrees: f64, max: f64| ((degrees + max) / (max + max) * scale(steps)) as u32;
    let row = spread(index(point.latitude, latitude_max));
    row | spread(index(point.longitude, LONGITUDE_MAX)) << 1
}

fn scale(steps: u32) -> f64 {
    (1u64 << steps) as f64
}

/// Moves each bit to an even position, with zeros in between.
fn spread(bits: u32) -> u64 {
    let mut bits = u64::from(bits);
    for (shift, mask) in [
        (16, 0x0000_ffff_0000_ffff),
        (8, 0x00ff_00ff_00ff_00ff),
        (4, 0x0f0f_0f0f_0f0f_0f0f),
        (2, 0x3333_3333_3333_3333),
        (1, 0x5555_5555_5555_5555),
    ] {
        bits = (bits | bits << shift) & mask;
    }
    bits
}

/// Extracts the bits at even positions.
fn gather(bits: u64) -> u32 {
    let mut bits = bits & 0x5555_5555_5555_5555;
    for (shift, mask) in [
        (1, 0x3333_3333_3333_3333),
        (2, 0x0f0f_0f0f_0f0f_0f0f),
        (4, 0x00ff_00ff_00ff_00ff),
        (8, 0x0000_ffff_0000_ffff),
        (16, 0x0000_0000_ffff_ffff),
    ] {
        bits = (bits | bits >> shift) & mask;
    }
    bits as u32
}

impl Cell {
    pub(crate) fn new(bits: u64, steps: u32) -> Self {
        Self { bits, steps }
    }

    pub(crate) fn around(point: Point, steps: u32) -> Self {
        Self::new(interleaved(point, LATITUDE_MAX, steps), steps)
    }

    pub(crate) fn bits(self) -> u64 {
        self.bits
    }

    /// The west, south, east and north edges, in degrees.
    pub(crate) fn edges(self) -> [f64; 4] {
        let edge = |index: f64, max: f64| -max + index / scale(self.steps) * (max + max);
        let (row, column) = (f64::from(gather(self.bits)), f64::from(gather(self.bits >> 1)));
        [
            edge(column, LONGITUDE_MAX),
            edge(row, LATITUDE_MAX),
            edge(column + 1.0, LONGITUDE_MAX),
            edge(row + 1.0, LATITUDE_MAX),
        ]
    }

    /// The score range of the points in this cell.
    pub(crate) fn scores(self) -> ScoreRange {
        let shift = (STEPS_MAX - self.steps) * 2;
        let score = |bits: u64| (bits << shift) as f64;
        (Bound::Included(score(self.bits)), Bound::Excluded(score(self.bits + 1)))
    }

    /// Whether the 3x3 block around this cell contains `bounds`, without wrapping around.
    fn reaches(self, bounds: Bounds) -> bool {
        let [west, south, east, north] = self.edges();
        let (width, height) = (east - west, north - south);
        west - width <= bounds.west
            && south - height <= bounds.south
            && bounds.east <= east + width
            && bounds.north <= north + height
    }

    /// The cell this many columns east and rows north, wrapping around at the edges of the grid.
    fn neighbor(self, columns: i32, rows: i32) -> Self {
        let mask = (1u32 << self.steps) - 1;
        let moved = |index: u32, by: i32| match by {
            0 => index,
            by => index.wrapping_add_signed(by) & mask,
        };
        let row = spread(moved(gather(self.bits), rows));
        let column = spread(moved(gather(self.bits >> 1), columns));
        Self::new(row | column << 1, self.steps)
    }
}

/// The cells that an area overlaps, without consecutive duplicates.
pub(crate) fn cover(area: &Area) -> impl Iterator<Item = Cell> {
    let bounds = area.bounds();
    block(middle(area.center, area.radius(), bounds), bounds)
}

/// The cells that overlap `bounds`, which must be within the map. They are those of a circle with
/// this centre and radius, unless these would leave a part out.
pub(crate) fn cover_bounds(
    center: Point,
    radius: f64,
    bounds: Bounds,
) -> impl Iterator<Item = Cell> {
    // The east and north edges of the map belong to no cell.
    let center = Point {
        longitude: center.longitude.min(LONGITUDE_MAX - 1e-9),
        latitude: center.latitude.clamp(-LATITUDE_MAX, LATITUDE_MAX - 1e-9),
    };
    let mut cell = middle(center, radius, bounds);
    while cell.steps > 1 && !cell.reaches(bounds) {
        cell = Cell::around(center, cell.steps - 1);
    }
    block(cell, bounds)
}

/// The cell around `point`, sized so that a 3x3 block covers a circle of this radius.
fn middle(point: Point, radius: f64, bounds: Bounds) -> Cell {
    let steps = steps_for(radius, point.latitude);
    let center = Cell::around(point, steps);
    // If the centre is near an edge of its cell, the area may extend beyond the neighbouring cell.
    let [_, _, _, north] = center.neighbor(0, 1).edges();
    let [_, south, _, _] = center.neighbor(0, -1).edges();
    let [_, _, east, _] = center.neighbor(1, 0).edges();
    let [west, _, _, _] = center.neighbor(-1, 0).edges();
    let is_outside =
        north < bounds.north || south > bounds.south || east < bounds.east || west > bounds.west;
    if steps > 1 && is_outside { Cell::around(point, steps - 1) } else { center }
}

/// A cell, and those of its neighbours that overlap `bounds`.
fn block(center: Cell, bounds: Bounds) -> impl Iterator<Item = Cell> {
    let [west, south, east, north] = center.edges();
    // In a 2x2 grid, the same cell is the neighbour on both sides.
    let leaves_out = center.steps >= 2;
    let is_reached = move |&(columns, rows): &(i32, i32)| {
        !(leaves_out
            && (rows < 0 && south < bounds.south
                || rows > 0 && north > bounds.north
                || columns < 0 && west < bounds.west
                || columns > 0 && east > bounds.east))
    };
    const AROUND: [(i32, i32); 9] =
        [(0, 0), (0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1)];
    let mut last = None;
    AROUND
        .into_iter()
        .filter(is_reached)
        .map(move |(columns, rows)| center.neighbor(columns, rows))
        .filter(move |&cell| last.replace(cell) != Some(cell))
}

/// The finest grid in which a 3x3 block covers a circle of this radius, in metres.
fn steps_for(radius: f64, latitude: f64) -> u32 {
    if radius == 0.0 {
        return STEPS_MAX;
    }
    let mut steps = 1;
    let mut reach = radius;
    while reach < WORLD_RADIUS_METRES {
        reach *= 2.0;
        steps += 1;
    }
    // Cells become narrow towards the poles.
    let narrow = match latitude.abs() {
        latitude if latitude > 80.0 => 2,
        latitude if latitude > 66.0 => 1,
        _ => 0,
    };
    (steps - 2 - narrow).clamp(1, STEPS_MAX as i32) as u32
}
