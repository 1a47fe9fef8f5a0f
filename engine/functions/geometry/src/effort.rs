//! Bounds the work of one call of the library `geo`, which cannot be cancelled. Each check refuses the inputs for which one of the
//! library's steps would take more than seconds.

use crate::plane::{check_finite, edges};
use crate::{Part, invalid};
use geo::Line;
use geo::sweep::Intersections;
use proto::budget::allowance;
use proto::{Error, Result, SqlState};
use std::panic::{UnwindSafe, catch_unwind};

/// The library keeps each crossing of two edges in memory.
const CROSSINGS_MAX: usize = 250_000;
/// What it takes for a point or a crossing.
const NODE_BYTES: usize = 400;
/// How often one call may compare an edge with another edge or with a point.
pub(crate) const COMPARISONS_MAX: usize = 500_000_000;

pub(crate) fn too_complex(message: impl Into<String>) -> Error {
    Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
}

/// The library locates each line, ring and point of one shape by a pass over the whole other shape.
pub(crate) fn check_paths(a: &Part, b: &Part) -> Result<()> {
    let passes = |own: &Part, other: &Part| {
        let mut paths_count = 0;
        own.each_path(|_| paths_count += 1);
        paths_count * other.points_count()
    };
    if passes(a, b) + passes(b, a) > COMPARISONS_MAX {
        return Err(too_complex("the shapes have too many parts for this relation")
            .hint("Use ST_Intersects, or test each member with ST_GeometryN."));
    }
    Ok(())
}

pub(crate) fn check_edges(parts: &[&Part]) -> Result<()> {
    const HINT: &str = "ST_Intersects and ST_DWithin have no such limit.";
    allowance::checkpoint();
    let mut all = Vec::new();
    for part in parts {
        check_finite(part)?;
        part.each_path(|path| all.extend(edges(path).filter(|edge| edge.start != edge.end)));
    }
    if all.len().pow(2) <= CROSSINGS_MAX {
        return Ok(());
    }
    if swept_pairs_count(&all) > COMPARISONS_MAX {
        return Err(too_complex("too many edges span the same range of X").hint(HINT));
    }
    // Each edge meets its neighbor, and three more where the shapes share a border.
    let count_max = 3 * all.len() + CROSSINGS_MAX;
    let count = Intersections::from_iter(all).take(count_max).inspect(|_| allowance::checkpoint()).count();
    if count == count_max {
        return Err(too_complex(format!("the edges cross more than {CROSSINGS_MAX} times")).hint(HINT));
    }
    allowance::require(count * NODE_BYTES);
    Ok(())
}

/// The library finds crossings by comparing all edges whose ranges of X overlap.
fn swept_pairs_count(edges: &[Line]) -> usize {
    let mut ranges = Vec::from_iter(edges.iter().map(|it| (it.start.x.min(it.end.x), it.start.x.max(it.end.x))));
    ranges.sort_unstable_by(|a, b| a.0.total_cmp(&b.0));
    let overlapping = |at: usize| ranges[at + 1..].partition_point(|later| later.0 <= ranges[at].1);
    (0..ranges.len()).map(overlapping).sum()
}

/// The library asserts that the topology is consistent, which it need not be for an invalid shape.
pub(crate) fn guarded<T>(work: impl FnOnce() -> T + UnwindSafe) -> Result<T> {
    catch_unwind(work)
        .map_err(|_| invalid("the topology of the shapes is inconsistent").hint("Check them with ST_IsValid."))
}
