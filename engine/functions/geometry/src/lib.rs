//! Points, lines and polygons with the meaning that PostGIS gives them. The crate knows neither SQL nor Arrow.
//!
//! `wkt`, `wkb` and `geojson` read and write a [`Shape`], and `modifier` fits it to a column. `construct` makes shapes out of others.
//! A `geometry` is measured by `plane` and compared by `relate`, and a `geography` by `sphere`. `srid` has the coordinate systems.
//! `validity` tells whether a shape is valid, and `effort` bounds the calls of the library `geo`. `cells` makes the keys of an index.
//!
//! Invariants
//! - Little-endian EWKB is the stored form, and two shapes are equal if their bytes are.
//! - No shape has more than [`POINTS_MAX`] points or [`DEPTH_MAX`] levels, and a reader stops as soon as it passes either.
//! - A shape may be invalid: as in PostGIS, only WKT must have closed rings. No shape makes a function panic.

mod bounds;
pub mod cells;
pub mod construct;
mod contact;
mod digits;
mod effort;
pub mod geojson;
mod modifier;
mod order;
pub mod plane;
pub mod relate;
mod shape;
pub mod sphere;
pub mod srid;
mod validity;
pub mod wkb;
pub mod wkt;

pub use bounds::Bounds;
pub use digits::DIGITS;
pub use modifier::Modifier;
pub use order::order_key;
pub use shape::{DEPTH_MAX, Kind, POINTS_MAX, Part, Position, Shape, invalid, no_measures};
pub use validity::is_valid;

#[cfg(test)]
mod tests;
