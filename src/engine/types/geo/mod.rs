//! Encodes positions as sorted set scores: 26 bits each of latitude and longitude, interleaved, so
//! that nearby positions often have nearby scores. The projection, Earth radius and search order
//! are those of Redis.
//!
//! Distances determine what a write stores, so all nodes must compute the same ones. Trigonometric
//! functions come from `libm`, whose results are machine-independent, and IEEE 754 defines all
//! other operations exactly.

mod cell;
pub(crate) mod commands;
mod polygon;
#[cfg(test)]
mod tests;

use cell::Cell;
pub(crate) use cell::ScoreRange;
pub(in crate::engine) use polygon::Polygon;

const LONGITUDE_MAX: f64 = 180.0;
/// The latitude limit of Web Mercator, which makes the map square.
const LATITUDE_MAX: f64 = 85.051_128_78;

const EARTH_RADIUS_METRES: f64 = 6_372_797.560_856;

/// A position, in degrees.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Point {
    pub(crate) longitude: f64,
    pub(crate) latitude: f64,
}

/// A shape around a centre point.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Shape {
    /// Radius in metres.
    Circle(f64),
    /// Width and height in metres.
    Rectangle(f64, f64),
}

/// The area of a search.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Area {
    pub(crate) center: Point,
    pub(crate) shape: Shape,
}

/// An area's bounding box in degrees. It may exceed the valid coordinate range.
#[derive(Clone, Copy, Debug)]
struct Bounds {
    west: f64,
    south: f64,
    east: f64,
    north: f64,
}

impl Point {
    /// Returns `None` if the position is outside the range that scores can encode.
    pub(crate) fn new(longitude: f64, latitude: f64) -> Option<Self> {
        let is_valid = longitude.abs() <= LONGITUDE_MAX && latitude.abs() <= LATITUDE_MAX;
        is_valid.then_some(Self { longitude, latitude })
    }

    /// The 52-bit score, which a double represents exactly.
    pub(crate) fn score(self) -> f64 {
        Cell::around(self, cell::STEPS_MAX).bits() as f64
    }

    /// The centre of the cell with this score.
    pub(crate) fn of_score(score: f64) -> Self {
        // An invalid score still maps to some point. Negative ones are converted as in C.
        let bits = if score < 0.0 { score as i64 as u64 } else { score as u64 };
        let [west, south, east, north] = Cell::new(bits, cell::STEPS_MAX).edges();
        Self {
            longitude: ((west + east) / 2.0).clamp(-LONGITUDE_MAX, LONGITUDE_MAX),
            latitude: ((south + north) / 2.0).clamp(-LATITUDE_MAX, LATITUDE_MAX),
        }
    }

    /// The great-circle distance in metres.
    pub(crate) fn distance(self, other: Self) -> f64 {
        let longitudes = other.longitude.to_radians_exactly() - self.longitude.to_radians_exactly();
        let across = libm::sin(longitudes / 2.0);
        if across == 0.0 {
            return self.latitude_distance(other);
        }
        let [from, to] = [self, other].map(|point| point.latitude.to_radians_exactly());
        let along = libm::sin((to - from) / 2.0);
        let haversine = along * along + libm::cos(from) * libm::cos(to) * across * across;
        // Clamp, because rounding could push the distance beyond half the circumference.
        2.0 * EARTH_RADIUS_METRES * libm::asin(haversine.sqrt().min(1.0))
    }

    fn latitude_distance(self, other: Self) -> f64 {
        let [from, to] = [self, other].map(|point| point.latitude.to_radians_exactly());
        EARTH_RADIUS_METRES * (to - from).abs()
    }

    /// The standard base-32 geohash, over the full latitude range. The score has enough bits for 10
    /// of the 11 characters, so the last is always `0`.
    pub(crate) fn geohash(self) -> [u8; 11] {
        const ALPHABET: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";
        let bits = cell::interleaved(self, 90.0, cell::STEPS_MAX);
        let mut text = [ALPHABET[0]; 11];
        for (position, character) in text[..10].iter_mut().enumerate() {
            let shift = cell::STEPS_MAX * 2 - 5 * (position as u32 + 1);
            *character = ALPHABET[(bits >> shift) as usize % ALPHABET.len()];
        }
        text
    }
}

/// Used instead of [`f64::to_radians`] and its inverse, which do not guarantee any particular
/// rounding.
trait Radians {
    fn to_radians_exactly(self) -> f64;
    fn to_degrees_exactly(self) -> f64;
}

impl Radians for f64 {
    fn to_radians_exactly(self) -> f64 {
        self * (std::f64::consts::PI / 180.0)
    }

    fn to_degrees_exactly(self) -> f64 {
        self / (std::f64::consts::PI / 180.0)
    }
}

impl Area {
    /// The distance of a point from the centre in metres, or `None` if it is outside the area.
    pub(crate) fn distance_within(&self, point: Point) -> Option<f64> {
        match self.shape {
            Shape::Circle(radius) => {
                let distance = self.center.distance(point);
                (distance <= radius).then_some(distance)
            }
            Shape::Rectangle(width, height) => {
                let beside = Point { longitude: self.center.longitude, ..point };
                let is_within = self.center.latitude_distance(point) <= height / 2.0
                    && point.distance(beside) <= width / 2.0;
                is_within.then(|| self.center.distance(point))
            }
        }
    }

    /// The score ranges that may contain points of the area, in Redis's search order: the centre
    /// cell, then the neighbours that the area overlaps.
    pub(crate) fn scores(&self) -> impl Iterator<Item = ScoreRange> {
        cell::cover(self).map(|cell| cell.scores())
    }

    /// Half the extent of the area, in metres.
    fn radius(&self) -> f64 {
        match self.shape {
            Shape::Circle(radius) => radius,
            Shape::Rectangle(width, height) => {
                let (width, height) = (width / 2.0, height / 2.0);
                (width * width + height * height).sqrt()
            }
        }
    }

    fn bounds(&self) -> Bounds {
        let (width, height) = match self.shape {
            Shape::Circle(radius) => (radius, radius),
            Shape::Rectangle(width, height) => (width / 2.0, height / 2.0),
        };
        let Point { longitude, latitude } = self.center;
        let latitudes = (height / EARTH_RADIUS_METRES).to_degrees_exactly();
        // A degree of longitude is shorter at the edge nearer to the pole.
        let edge = if latitude < 0.0 { latitude - latitudes } else { latitude + latitudes };
        let circle = libm::cos(edge.to_radians_exactly());
        let longitudes = (width / EARTH_RADIUS_METRES / circle).to_degrees_exactly();
        Bounds {
            west: longitude - longitudes,
            south: latitude - latitudes,
            east: longitude + longitudes,
            north: latitude + latitudes,
        }
    }
}
