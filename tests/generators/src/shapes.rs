//! Random shapes as WKT, and random vectors. Some shapes are not valid, but all can be read.
//!
//! All vertices are nodes of a small grid, so shapes often share vertices and edges. A `Grid` decides where its nodes lie.

use dice::Dice;

const KINDS: [&str; 7] =
    ["POINT", "LINESTRING", "POLYGON", "MULTIPOINT", "MULTILINESTRING", "MULTIPOLYGON", "GEOMETRYCOLLECTION"];
const DEPTH_MAX: usize = 3;
const CENTERS: [[f64; 2]; 8] =
    [[0.0, 90.0], [40.0, -90.0], [180.0, 0.0], [-180.0, 65.0], [179.5, -30.0], [-70.0, 88.0], [0.0, 0.0], [10.0, 60.0]];

/// The names of a case's values.
///
/// | Name | Value |
/// |---|---|
/// | `a`, `b` | Two geometries on one grid |
/// | `wild` | A geometry with very small or very large coordinates |
/// | `g`, `p`, `q` | A geography, a point on its grid, and a point that may be anywhere |
/// | `flat` | A geometry that is valid in the plane if `g` is valid on the sphere |
/// | `u`, `v` | Two vectors of one size |
pub const COLUMNS: [&str; 9] = ["a", "b", "wild", "g", "p", "q", "flat", "u", "v"];

pub type Case = [String; COLUMNS.len()];

/// Draws cases whose `a` and `b` have one SRID, and returns the shortest first.
pub fn cases(seed: u64, count: usize) -> Vec<Case> {
    let (dice, srid) = (Dice::new(seed), ["", "SRID=4326;", "SRID=3857;"][(seed % 3) as usize]);
    let mut cases = (0..count).map(|_| case(&dice, srid)).collect::<Vec<_>>();
    cases.sort_by_cached_key(|case| case.concat().len());
    cases
}

fn case(dice: &Dice, srid: &str) -> Case {
    let whole = Grid { center: [0.0, 0.0], step: 1.0, noise: None, is_tangent: false, has_z: dice.one_in(5) };
    let noisy = Grid { noise: Some(dice.roll()), ..whole };
    let plane = dice.pick(&[whole, whole, whole, noisy, Grid { center: [10.0, 60.0], step: 0.001, ..noisy }]);
    let [a, b] = [(); 2].map(|()| format!("{srid}{}", plane.shape(dice, 0)));
    let wild = Grid { step: 10_f64.powi(dice.between(-20..21)), ..dice.pick(&[whole, noisy]) }.shape(dice, 0);

    let anywhere = || [180.0 * fraction(dice), 90.0 * fraction(dice)];
    let (earth, flat, g) = if dice.one_in(5) {
        // These sides follow meridians or the equator, and longitudes may exceed 180.
        let earth = Grid { center: dice.pick(&[[0.0, 0.0], [10.0, 60.0], [180.0, -40.0]]), ..whole };
        let polygon = format!("POLYGON({})", earth.ring(dice, rectangle(dice)));
        (earth, polygon.clone(), polygon)
    } else {
        let center = if dice.one_in(4) { anywhere() } else { dice.pick(&CENTERS) };
        let earth = Grid { center, step: dice.pick(&[0.0001, 0.01, 0.1, 0.4]), is_tangent: true, ..noisy };
        (earth, noisy.shape(&dice.clone(), 0), earth.shape(dice, 0))
    };
    let antipode = [earth.center[0] - 180_f64.copysign(earth.center[0]), 0.0 - earth.center[1]];
    let far = Grid { center: dice.pick(&[earth.center, antipode, anywhere()]), is_tangent: true, ..earth };
    let [p, q] = [earth, far].map(|grid| format!("POINT {}", grid.body(dice, "POINT", 0)));
    let size = dice.pick(&[1, 2, 3, 3, 8, 19]);
    [a, b, wild, g, p, q, flat, vector(dice, size), vector(dice, size)]
}

/// Both numbers are from -3 to 3.
type Node = [i32; 2];

#[derive(Clone, Copy)]
struct Grid {
    center: [f64; 2],
    step: f64,
    /// The seed that moves each node a little, except for the central one.
    noise: Option<u64>,
    /// The grid touches the unit sphere at its center, and is projected onto it so that straight lines become great circles.
    is_tangent: bool,
    has_z: bool,
}

impl Grid {
    fn shape(&self, dice: &Dice, depth: usize) -> String {
        let kind = dice.pick(&KINDS[..KINDS.len() - usize::from(depth == DEPTH_MAX)]);
        format!("{kind} {}{}", if self.has_z { "Z " } else { "" }, self.body(dice, kind, depth))
    }

    fn body(&self, dice: &Dice, kind: &str, depth: usize) -> String {
        let nodes =
            |count: usize| (0..count).map(|_| [dice.between(-3..4), dice.between(-3..4)]).collect::<Vec<Node>>();
        match kind {
            _ if dice.one_in(20) => "EMPTY".to_owned(),
            "POINT" => self.path(&nodes(1)),
            "LINESTRING" if dice.one_in(8) => self.ring(dice, nodes(3)),
            "LINESTRING" => self.path(&nodes(dice.between(2..5))),
            "POLYGON" => {
                let frame = vec![[-3, -3], [3, -3], [3, 3], [-3, 3]];
                let rings = match dice.below(8) {
                    0 => vec![frame, rectangle(dice)],
                    1 => vec![frame, nodes(3)],
                    2 => vec![frame, vec![[-2, -2], [-1, -2], [-2, 0]], nodes(3)],
                    3..6 => vec![rectangle(dice)],
                    _ => vec![nodes(dice.between(3..6))],
                };
                list(rings.into_iter().map(|ring| self.ring(dice, ring)))
            }
            _ => list((0..dice.between(1..4)).map(|_| match kind.strip_prefix("MULTI") {
                Some(part) => self.body(dice, part, depth),
                None => self.shape(dice, depth + 1),
            })),
        }
    }

    fn ring(&self, dice: &Dice, mut nodes: Vec<Node>) -> String {
        nodes.rotate_left(dice.below(3));
        if dice.one_in(2) {
            nodes.reverse();
        }
        nodes.push(nodes[0]);
        self.path(&nodes)
    }

    fn path(&self, nodes: &[Node]) -> String {
        list(nodes.iter().map(|&node| {
            let [x, y] = self.position(node);
            if self.has_z { format!("{x} {y} {}", node[0] * node[1]) } else { format!("{x} {y}") }
        }))
    }

    fn position(&self, node: Node) -> [f64; 2] {
        if node == [0, 0] {
            return self.center;
        }
        let noise = self.noise.map(|seed| Dice::for_purpose(seed, &format!("{node:?}")));
        let [east, north] = node.map(|n| (f64::from(n) + 0.4 * noise.as_ref().map_or(0.0, fraction)) * self.step);
        if !self.is_tangent {
            return [self.center[0] + east, self.center[1] + north];
        }
        let (sin, cos) = self.center[1].to_radians().sin_cos();
        let (outward, up) = (cos - north * sin, sin + north * cos);
        let longitude = self.center[0] + east.atan2(outward).to_degrees();
        [(longitude + 180.0).rem_euclid(360.0) - 180.0, up.atan2(east.hypot(outward)).to_degrees()]
    }
}

fn rectangle(dice: &Dice) -> Vec<Node> {
    let [left, bottom]: Node = [dice.between(-3..3), dice.between(-3..3)];
    let [right, top] = [left, bottom].map(|start| dice.between(start + 1..4));
    vec![[left, bottom], [right, bottom], [right, top], [left, top]]
}

fn vector(dice: &Dice, size: usize) -> String {
    let scale = dice.pick(&[None, Some(1.0), Some(1.0), Some(1e-6)]);
    let element = |_| scale.map_or_else(|| f64::from(dice.between(-1..2_i32)), |scale: f64| scale * fraction(dice));
    format!("{:?}", (0..size).map(element).collect::<Vec<_>>())
}

/// A number from -1 to 1.
fn fraction(dice: &Dice) -> f64 {
    dice.roll() as i64 as f64 / i64::MAX as f64
}

fn list(items: impl Iterator<Item = String>) -> String {
    format!("({})", items.collect::<Vec<_>>().join(","))
}
