//! What the edges of two shapes have in common. Only vertices and orientations decide, so nothing is rounded.

use crate::Part;
use crate::plane::{coord, edges};
use geo::sweep::{Cross, Intersections};
use geo::{Coord, Intersects, Line, LineIntersection};
use proto::budget::allowance;

pub(crate) enum Contact {
    /// They meet at most at the loose ends of lines.
    None,
    Points,
    /// For each shape, `are_covered` tells whether the shared pieces make up all its edges.
    Pieces {
        are_covered: [bool; 2],
    },
}

/// An edge of one of the two shapes, and its position among the edges of both.
#[derive(Debug, Clone, Copy)]
struct Edge {
    line: Line,
    side: usize,
    at: usize,
}

impl Cross for Edge {
    type Scalar = f64;

    fn line(&self) -> Line {
        self.line
    }
}

impl Contact {
    /// All coordinates must be finite.
    pub(crate) fn of(a: &Part, b: &Part) -> Contact {
        let mut all = Vec::new();
        for (side, part) in [a, b].into_iter().enumerate() {
            part.each_path(|path| {
                edges(path)
                    .filter(|line| line.start != line.end)
                    .for_each(|line| all.push(Edge { line, side, at: all.len() }))
            });
        }
        let (loose, mut pieces, mut has_points) = ([a, b].map(loose_ends).concat(), Vec::new(), false);
        for (own, other, common) in Intersections::from_iter(all.clone()) {
            allowance::checkpoint();
            match common {
                _ if own.side == other.side => {}
                LineIntersection::Collinear { intersection } if intersection.start != intersection.end => {
                    pieces.extend([own.at, other.at].map(|at| (at, ends(intersection))));
                }
                _ if has_points => {}
                _ => has_points = !loose.iter().any(|end| own.line.intersects(end) && other.line.intersects(end)),
            }
        }
        if pieces.is_empty() {
            return if has_points { Contact::Points } else { Contact::None };
        }
        pieces.sort_by(|a, b| a.partial_cmp(b).expect("the coordinates are finite"));
        let mut covered_to = all.iter().map(|edge| ends(edge.line)[0]).collect::<Vec<_>>();
        for (at, [start, end]) in pieces {
            if start <= covered_to[at] && covered_to[at] < end {
                covered_to[at] = end;
            }
        }
        let is_covered =
            |side: usize| all.iter().all(|edge| edge.side != side || covered_to[edge.at] == ends(edge.line)[1]);
        Contact::Pieces { are_covered: [0, 1].map(is_covered) }
    }
}

/// The points at which an odd number of lines end. They are the boundary of the lines.
fn loose_ends(part: &Part) -> Vec<Coord> {
    let mut all = Vec::new();
    part.each_path(|path| all.extend([&path[0], &path[path.len() - 1]].map(coord)));
    all.sort_by(|a, b| a.x.total_cmp(&b.x).then(a.y.total_cmp(&b.y)));
    all.chunk_by(|a, b| a == b).filter(|same| same.len() % 2 == 1).map(|same| same[0]).collect()
}

/// The lower end comes first.
fn ends(line: Line) -> [(f64, f64); 2] {
    let [start, end] = [line.start, line.end].map(|at| at.x_y());
    if start < end { [start, end] } else { [end, start] }
}
