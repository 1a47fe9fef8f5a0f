//! The functions that make a shape, or tell something about one.

use crate::extensions::rows::{Elements, Reader, Returned, by_row};
use crate::scalar::{Call, Function};
use crate::types::BYTEA;
use arrow::array::ArrayRef;
use geometry::sphere::Spherical;
use geometry::{Bounds, Kind, Part, Position, Shape, construct, invalid, plane, sphere, srid};
use proto::{Error, Result};

pub(super) fn functions() -> Vec<Function> {
    [constructors(), derived(), accessors()].concat()
}

fn constructors() -> Vec<Function> {
    vec![
        by_row!("st_makepoint", |x: f64, y: f64| -> Shape { point([*x, *y, 0.0], false, 0) }),
        by_row!("st_makepoint_z", |x: f64, y: f64, z: f64| -> Shape { point([*x, *y, *z], true, 0) }),
        by_row!("st_makepoint_zm", |_x: f64, _y: f64, _z: f64, _m: f64| -> Shape { Err(geometry::no_measures())? }),
        by_row!("st_point", |x: f64, y: f64, srid: i32| -> Shape { point([*x, *y, 0.0], false, *srid) }),
        by_row!("st_pointz", |x: f64, y: f64, z: f64, srid: i32| -> Shape { point([*x, *y, *z], true, *srid) }),
        by_row!("st_makeenvelope", |left: f64, bottom: f64, right: f64, top: f64, srid: i32| -> Shape {
            let part = Bounds { low: [*left, *bottom, 0.0], high: [*right, *top, 0.0] }.polygon();
            Shape { srid: srid::clamped(*srid), has_z: false, part }
        }),
        by_row!("st_makebox2d", |low: Shape, high: Shape| -> Bounds {
            Bounds::around(&two_points("ST_MakeBox2D", low, high)?)
        }),
        by_row!("st_makepolygon", |outer: Shape, holes: Elements<Shape>| -> Shape {
            construct::polygon(outer, &holes.without_nulls().collect::<Result<Vec<_>>>()?)?
        }),
        Function::fixed("st_collect", [BYTEA, BYTEA], BYTEA, collect_pairs),
        by_row!("st_collect_all", |all: Elements<Shape>| -> Option<Shape> { construct::collect(all.without_nulls())? }),
        by_row!("st_makeline_all", |all: Elements<Shape>| -> Option<Shape> { construct::line(all.without_nulls())? }),
        by_row!("st_makeline", |a: Shape, b: Shape| -> Option<Shape> {
            construct::line([a, b].into_iter().map(|shape| match shape.part.kind() {
                Kind::Point | Kind::LineString => Ok(shape.clone()),
                _ => Err(invalid("Input geometries must be points or lines")),
            }))?
        }),
    ]
}

fn derived() -> Vec<Function> {
    vec![
        by_row!("st_setsrid", |shape: Shape, srid: i32| -> Shape {
            Shape { srid: srid::clamped(*srid), ..shape.clone() }
        }),
        by_row!("geography_setsrid", |shape: Shape, srid: i32| -> Shape {
            srid::geographic(Shape { srid: *srid, ..shape.clone() })?
        }),
        by_row!("st_transform", |shape: Shape, srid: i32| -> Shape { srid::transform(shape, *srid)? }),
        by_row!("st_transform_by_name", |_shape: Shape, _name: String| -> Shape {
            Err(srid::no_projection("to a PROJ string"))?
        }),
        by_row!("st_force2d", |shape: Shape| -> Shape { Shape { has_z: false, ..shape.clone() } }),
        by_row!("st_multi", |shape: Shape| -> Shape { construct::multi(shape) }),
        by_row!("st_envelope", |shape: Shape| -> Shape { construct::envelope(shape) }),
        by_row!("st_expand", |shape: Shape, margin: f64| -> Shape { construct::expanded(shape, [*margin; 3]) }),
        by_row!("st_expand_by_axis", |shape: Shape, x: f64, y: f64, z: f64| -> Shape {
            construct::expanded(shape, [*x, *y, *z])
        }),
        by_row!("box_expand", |bounds: Bounds, margin: f64| -> Bounds { bounds.expanded([*margin; 3]) }),
        by_row!("box_expand_by_axis", |bounds: Bounds, x: f64, y: f64| -> Bounds { bounds.expanded([*x, *y, 0.0]) }),
        by_row!("st_centroid", |shape: Shape| -> Shape { construct::centroid(shape)? }),
        by_row!("geography_centroid", |shape: Spherical, _on_spheroid: bool| -> Shape { shape.centroid()? }),
        by_row!("st_convexhull", |shape: Shape| -> Shape { construct::convex_hull(shape)? }),
        by_row!("st_geometryn", |shape: Shape, number: i32| -> Option<Shape> {
            let member = usize::try_from(i64::from(*number) - 1).ok().and_then(|at| members(shape).get(at));
            member.map(|member| shape.with(member.clone()))
        }),
    ]
}

fn accessors() -> Vec<Function> {
    vec![
        by_row!("st_x", |shape: Shape| -> Option<f64> { shape.point("ST_X")?.map(|at| at[0]) }),
        by_row!("st_y", |shape: Shape| -> Option<f64> { shape.point("ST_Y")?.map(|at| at[1]) }),
        by_row!("st_z", |shape: Shape| -> Option<f64> { shape.point("ST_Z")?.filter(|_| shape.has_z).map(|at| at[2]) }),
        by_row!("st_xmin", |shape: Shape| -> Option<f64> { Bounds::of(&shape.part).map(|all| all.low[0]) }),
        by_row!("st_ymin", |shape: Shape| -> Option<f64> { Bounds::of(&shape.part).map(|all| all.low[1]) }),
        by_row!("st_zmin", |shape: Shape| -> Option<f64> { Bounds::of(&shape.part).map(|all| all.low[2]) }),
        by_row!("st_xmax", |shape: Shape| -> Option<f64> { Bounds::of(&shape.part).map(|all| all.high[0]) }),
        by_row!("st_ymax", |shape: Shape| -> Option<f64> { Bounds::of(&shape.part).map(|all| all.high[1]) }),
        by_row!("st_zmax", |shape: Shape| -> Option<f64> { Bounds::of(&shape.part).map(|all| all.high[2]) }),
        by_row!("st_srid", |shape: Shape| -> i32 { shape.srid }),
        by_row!("st_ndims", |shape: Shape| -> i32 { 2 + i32::from(shape.has_z) }),
        by_row!("st_geometrytype", |shape: Shape| -> String { format!("ST_{}", shape.part.kind().name()) }),
        by_row!("geometrytype", |shape: Shape| -> String { shape.part.kind().name().to_ascii_uppercase() }),
        by_row!("st_npoints", |shape: Shape| -> i32 { shape.part.points_count() as i32 }),
        by_row!("st_numgeometries", |shape: Shape| -> i32 { members(shape).len() as i32 }),
        by_row!("st_isempty", |shape: Shape| -> bool { shape.part.is_empty() }),
        by_row!("st_isvalid", |shape: Shape| -> bool { geometry::is_valid(&shape.part)? }),
        by_row!("st_length", |shape: Shape| -> f64 { plane::length(shape) }),
        by_row!("st_area", |shape: Shape| -> f64 { plane::area(shape) }),
        by_row!("geography_length", |shape: Shape, on_spheroid: bool| -> f64 { sphere::length(shape, *on_spheroid) }),
        by_row!("geography_area", |shape: Shape, on_spheroid: bool| -> f64 {
            // PostGIS approximates this area by a method of its own.
            let refusal = || Error::unsupported("ST_Area on the sphere").hint("Leave use_spheroid out.");
            on_spheroid.then(|| sphere::area(shape)).ok_or_else(refusal)?
        }),
    ]
}

/// Beside a NULL, a shape stays as it is.
fn collect_pairs(call: &Call) -> datafusion::common::Result<ArrayRef> {
    let (mut a, mut b) = (Reader::<Shape>::new(call.args.first())?, Reader::<Shape>::new(call.args.get(1))?);
    let pair = |row: usize| -> Result<Option<Shape>> {
        match (a.at(row)?.cloned(), b.at(row)?.cloned()) {
            (Some(a), Some(b)) => construct::collect([Ok(a), Ok(b)].into_iter()),
            (a, b) => Ok(a.or(b)),
        }
    };
    Shape::column(call, (0..call.rows).map(pair))
}

fn point(at: Position, has_z: bool, srid: i32) -> Shape {
    Shape { srid: srid::clamped(srid), has_z, part: Part::Point(Some(at)) }
}

fn members(shape: &Shape) -> &[Part] {
    if shape.part.is_empty() { &[] } else { shape.part.members() }
}

pub(super) fn two_points(function: &str, a: &Shape, b: &Shape) -> Result<[Position; 2]> {
    a.check_srid(b)?;
    let both = a.point(function)?.zip(b.point(function)?);
    both.map(Into::into).ok_or_else(|| invalid(format!("{function}() cannot work with empty points")))
}
