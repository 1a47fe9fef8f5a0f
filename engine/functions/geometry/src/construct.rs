//! Shapes that are made of others.

use crate::plane::{check_finite, coord, to_geo};
use crate::shape::Size;
use crate::{Bounds, Kind, Part, Position, Shape, invalid};
use geo::Centroid;
use geo::convex_hull::graham_hull;
use proto::Result;
use std::collections::HashMap;

pub fn multi(shape: &Shape) -> Shape {
    shape.with(match &shape.part {
        Part::Collection(..) => shape.part.clone(),
        part if part.is_empty() => Part::empty(part.kind().collection()),
        part => Part::Collection(part.kind().collection(), vec![part.clone()]),
    })
}

/// `None` without shapes.
///
/// # Errors
/// `22023` unless all have the same SRID and dimensions, and class `54` beyond the limits.
pub fn collect(mut shapes: impl Iterator<Item = Result<Shape>>) -> Result<Option<Shape>> {
    let Some(first) = shapes.next().transpose()? else { return Ok(None) };
    let (mut members, mut size) = (Vec::new(), Size::default());
    for shape in std::iter::once(Ok(first.clone())).chain(shapes) {
        let shape = shape?;
        check_alike(&first, &shape)?;
        shape.part.check_size(&mut size, 1)?;
        members.push(shape.part);
    }
    let is_uniform = members.iter().all(|member| member.kind() == first.part.kind());
    let kind = if is_uniform { first.part.kind().collection() } else { Kind::GeometryCollection };
    Ok(Some(first.with(Part::Collection(kind, members))))
}

/// Joins the points, multipoints and lines among the shapes. `None` if there are none.
///
/// # Errors
/// `22023` unless all have the same SRID, and `54000` beyond the limit.
pub fn line(shapes: impl Iterator<Item = Result<Shape>>) -> Result<Option<Shape>> {
    let (mut first, mut points) = (None, Vec::<Position>::new());
    for shape in shapes {
        let shape = shape?;
        let kind = shape.part.kind();
        if !matches!(kind, Kind::Point | Kind::MultiPoint | Kind::LineString) {
            continue;
        }
        let first: &mut Shape = first.get_or_insert_with(|| shape.clone());
        first.check_srid(&shape)?;
        first.has_z |= shape.has_z;
        shape.part.each_path(|path| {
            let continues = kind == Kind::LineString && points.last().is_some_and(|last| last[..2] == path[0][..2]);
            points.extend(&path[usize::from(continues)..]);
        });
        Size::default().add(points.len())?;
    }
    Ok(first.map(|first| first.with(Part::Line(points))))
}

/// # Errors
/// `22023` unless all are closed lines with the same SRID and dimensions.
pub fn polygon(outer: &Shape, holes: &[Shape]) -> Result<Shape> {
    let rings = std::iter::once(outer).chain(holes).map(|ring| match &ring.part {
        Part::Line(points) => check_alike(outer, ring).map(|()| points.clone()),
        _ => Err(invalid("the rings of a polygon must be lines")),
    });
    let part = Part::Polygon(rings.collect::<Result<_>>()?);
    part.check_complete()?;
    outer.with(part).within_limits()
}

fn check_alike(first: &Shape, other: &Shape) -> Result<()> {
    first.check_srid(other)?;
    if first.has_z == other.has_z { Ok(()) } else { Err(invalid("can not mix dimensionality in a geometry")) }
}

pub fn envelope(shape: &Shape) -> Shape {
    Bounds::of(&shape.part)
        .map_or_else(|| shape.clone(), |bounds| Shape { has_z: false, ..shape.with(bounds.envelope()) })
}

pub fn expanded(shape: &Shape, margins: Position) -> Shape {
    Bounds::of(&shape.part).map_or_else(|| shape.clone(), |bounds| shape.with(bounds.expanded(margins).polygon()))
}

/// # Errors
/// `22023` for a coordinate that is not finite.
pub fn centroid(shape: &Shape) -> Result<Shape> {
    check_finite(&shape.part)?;
    let center = to_geo(&shape.part).centroid().map(|center| [center.x(), center.y(), 0.0]);
    Ok(Shape { has_z: shape.has_z && center.is_none(), ..shape.with(Part::Point(center)) })
}

/// The ring runs clockwise from the leftmost of the lowest points. A corner keeps the Z of its first occurrence.
///
/// # Errors
/// `22023` for a coordinate that is not finite.
pub fn convex_hull(shape: &Shape) -> Result<Shape> {
    check_finite(&shape.part)?;
    let key = |x: f64, y: f64| [x + 0.0, y + 0.0].map(f64::to_bits);
    let (mut firsts, mut corners) = (HashMap::new(), Vec::new());
    let outline = if let Part::Polygon(rings) = &shape.part { rings.first().cloned().map(Part::Line) } else { None };
    outline.as_ref().unwrap_or(&shape.part).each_path(|path| {
        for point in path {
            firsts.entry(key(point[0], point[1])).or_insert_with(|| {
                corners.push(*point);
                *point
            });
        }
    });
    if corners.len() > 2 {
        // With fewer than four points, the library keeps those within an edge.
        let mut all = corners.iter().chain(&corners[..1]).map(coord).collect::<Vec<_>>();
        corners = graham_hull(&mut all, false).0[1..].iter().rev().map(|at| firsts[&key(at.x, at.y)]).collect();
        corners.dedup();
        let height = |at: usize| (corners[at][1], corners[at][0]);
        let lowest = (0..corners.len()).fold(0, |lowest, at| if height(at) < height(lowest) { at } else { lowest });
        corners.rotate_left(lowest);
    }
    let part = match corners[..] {
        [] => shape.part.clone(),
        [only] => Part::Point(Some(only)),
        [_, _] => Part::Line(corners),
        [first, ..] => Part::Polygon(vec![[corners, vec![first]].concat()]),
    };
    shape.with(part).within_limits()
}
