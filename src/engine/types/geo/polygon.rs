//! Polygons for Valkey's BYPOLYGON. Their edges are straight lines in longitude and latitude, so a
//! polygon never crosses the antimeridian.

use super::{Bounds, Point, Radians, ScoreRange, cell};

pub(crate) struct Polygon {
    vertices: Vec<Point>,
    bounds: Bounds,
    /// The mean of the vertices on the sphere. Distances are measured from here.
    center: Point,
}

impl Polygon {
    /// Precondition: there is at least one vertex.
    pub(crate) fn new(vertices: Vec<Point>) -> Self {
        let Point { longitude, latitude } = vertices[0];
        let mut bounds =
            Bounds { west: longitude, south: latitude, east: longitude, north: latitude };
        let mut sum = [0.0; 3];
        for vertex in &vertices {
            bounds.west = bounds.west.min(vertex.longitude);
            bounds.south = bounds.south.min(vertex.latitude);
            bounds.east = bounds.east.max(vertex.longitude);
            bounds.north = bounds.north.max(vertex.latitude);
            let [longitude, latitude] =
                [vertex.longitude, vertex.latitude].map(f64::to_radians_exactly);
            sum[0] += libm::cos(latitude) * libm::cos(longitude);
            sum[1] += libm::cos(latitude) * libm::sin(longitude);
            sum[2] += libm::sin(latitude);
        }
        let [x, y, z] = sum.map(|total| total / vertices.len() as f64);
        let center = Point {
            longitude: libm::atan2(y, x).to_degrees_exactly(),
            latitude: libm::atan2(z, (x * x + y * y).sqrt()).to_degrees_exactly(),
        };
        Self { vertices, bounds, center }
    }

    /// The number of edges that [`Polygon::distance_within`] tests for this point.
    pub(crate) fn edges_tested(&self, point: Point) -> usize {
        let Bounds { west, south, east, north } = self.bounds;
        let is_near =
            (west..=east).contains(&point.longitude) && (south..=north).contains(&point.latitude);
        if is_near { self.vertices.len() } else { 0 }
    }

    /// The distance of a point from the centre in metres, or `None` if it is outside. It is inside
    /// if a ray from it to the east crosses an odd number of edges.
    pub(crate) fn distance_within(&self, point: Point) -> Option<f64> {
        let vertices = &self.vertices[..self.edges_tested(point)];
        let previous = vertices.last().into_iter().chain(vertices);
        let is_crossed = |(from, to): &(&Point, &Point)| {
            (from.latitude > point.latitude) != (to.latitude > point.latitude)
                && point.longitude
                    < (to.longitude - from.longitude) * (point.latitude - from.latitude)
                        / (to.latitude - from.latitude)
                        + from.longitude
        };
        let crossings = vertices.iter().zip(previous).filter(is_crossed).count();
        (crossings % 2 == 1).then(|| self.center.distance(point))
    }

    /// The score ranges that may contain points of the polygon, in Valkey's search order.
    pub(crate) fn scores(&self) -> impl Iterator<Item = ScoreRange> {
        let Bounds { west, south, east, north } = self.bounds;
        let corners = [(west, south), (west, north), (east, south), (east, north)];
        let distance = |(longitude, latitude)| self.center.distance(Point { longitude, latitude });
        let radius = corners.map(distance).into_iter().fold(0.0, f64::max);
        cell::cover_bounds(self.center, radius, self.bounds).map(|cell| cell.scores())
    }
}
