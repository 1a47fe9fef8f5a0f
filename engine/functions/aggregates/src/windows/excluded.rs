//! Frames that leave out the current row, its peers, or both: `sum(x) OVER (… EXCLUDE CURRENT ROW)`. DataFusion's frames are
//! ranges of rows, so an aggregate over what is left of one is a window function of its own. As in PostgreSQL, each row's
//! frame is gone through anew.

use super::frame_aggregate::FrameAggregate;
use arrow::array::{ArrayRef, make_comparator, new_empty_array};
use arrow::compute::SortOptions;
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{AggregateUDF, PartitionEvaluator, Signature, WindowUDF, WindowUDFImpl};
use functions::scalar::copies::Copies;
use functions::scalar::slices::value_bytes;
use std::ops::Range;
use std::sync::Arc;
use tree::Exclusion;

const EXCLUSIONS: [Exclusion; 3] = [Exclusion::CurrentRow, Exclusion::Group, Exclusion::Ties];

/// The name of the window function that computes an aggregate over frames without these rows.
pub fn name(aggregate: &str, exclusion: Exclusion) -> String {
    let rows = match exclusion {
        Exclusion::CurrentRow => "current row",
        Exclusion::Group => "group",
        Exclusion::Ties => "ties",
    };
    format!("{aggregate} excluding {rows}")
}

/// Whether it is one of these functions.
pub fn is_excluding(function: &WindowUDF) -> bool {
    function.inner().is::<Excluded>()
}

/// The rows of a frame that are left.
fn leaves(exclusion: Exclusion, frame: &Range<usize>, row: usize, peers: &Range<usize>) -> Vec<Range<usize>> {
    let excluded = match exclusion {
        Exclusion::CurrentRow => [row..row + 1, 0..0],
        Exclusion::Group => [peers.clone(), 0..0],
        Exclusion::Ties => [peers.start..row, row + 1..peers.end],
    };
    let mut left = vec![frame.clone()];
    for hole in excluded.iter().filter(|hole| !hole.is_empty()) {
        let parts = |part: Range<usize>| [part.start..part.end.min(hole.start), part.start.max(hole.end)..part.end];
        left = left.into_iter().flat_map(parts).filter(|part| !part.is_empty()).collect();
    }
    left
}

/// Each aggregate with each exclusion.
pub fn functions(aggregates: &[Arc<AggregateUDF>]) -> impl Iterator<Item = Arc<WindowUDF>> {
    aggregates.iter().flat_map(|aggregate| {
        EXCLUSIONS.map(|exclusion| {
            let name = name(aggregate.name(), exclusion);
            Arc::new(WindowUDF::new_from_impl(Excluded { name, aggregate: Arc::clone(aggregate), exclusion }))
        })
    })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Excluded {
    name: String,
    aggregate: Arc<AggregateUDF>,
    exclusion: Exclusion,
}

impl WindowUDFImpl for Excluded {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        self.aggregate.signature()
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        self.aggregate.coerce_types(types)
    }

    fn field(&self, args: WindowUDFFieldArgs) -> Result<FieldRef> {
        let field = self.aggregate.return_field(args.input_fields())?;
        Ok(Arc::new(field.as_ref().clone().with_name(args.name())))
    }

    fn partition_evaluator(&self, args: PartitionEvaluatorArgs) -> Result<Box<dyn PartitionEvaluator>> {
        let mut aggregate = FrameAggregate::new(&self.aggregate, args.input_exprs(), args.input_fields())?;
        aggregate.ignore_nulls = args.ignore_nulls();
        Ok(Box::new(Evaluator { aggregate, exclusion: self.exclusion, args_count: args.input_fields().len() }))
    }
}

#[derive(Debug)]
struct Evaluator {
    aggregate: FrameAggregate,
    exclusion: Exclusion,
    args_count: usize,
}

impl PartitionEvaluator for Evaluator {
    fn uses_window_frame(&self) -> bool {
        true
    }

    /// Gets the frames of all rows of a window partition, because it does not support bounded execution.
    fn evaluate_ranges(&mut self, values: &[ArrayRef], frames: &[Range<usize>]) -> Result<ArrayRef> {
        let (args, order) = values.split_at(self.args_count);
        let (mut results, mut copies) = (Vec::with_capacity(frames.len()), Copies::default());
        for peers in peers(order, frames.len())? {
            for row in peers.clone() {
                let mut accumulator = self.aggregate.growing()?;
                for part in leaves(self.exclusion, &frames[row], row, &peers) {
                    let part = args.iter().map(|arg| arg.slice(part.start, part.len())).collect::<Vec<_>>();
                    accumulator.update_batch(&part)?;
                }
                let result = accumulator.evaluate()?;
                copies.add(1, value_bytes(&result))?;
                results.push(result);
            }
        }
        match results.is_empty() {
            true => Ok(new_empty_array(self.aggregate.result.data_type())),
            false => ScalarValue::iter_to_array(results),
        }
    }
}

/// Runs of rows that are equal in the window's order; without one, all rows are.
fn peers(order: &[ArrayRef], rows: usize) -> Result<Vec<Range<usize>>> {
    let compare = order.iter().map(|column| make_comparator(column, column, SortOptions::default()));
    let compare = compare.collect::<Result<Vec<_>, _>>()?;
    let begins = |row: &usize| *row == 0 || compare.iter().any(|compare| compare(row - 1, *row).is_ne());
    let starts = (0..rows).filter(begins).collect::<Vec<_>>();
    let ends = starts.iter().copied().skip(1).chain([rows]);
    Ok(starts.iter().copied().zip(ends).map(|(start, end)| start..end).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rows_that_are_left_lie_around_the_excluded_ones() {
        let left = |exclusion: Exclusion, frame: Range<usize>| {
            leaves(exclusion, &frame, 4, &(3..6)).into_iter().flatten().collect::<Vec<usize>>()
        };
        assert_eq!(left(Exclusion::CurrentRow, 2..8), [2, 3, 5, 6, 7]);
        assert_eq!(left(Exclusion::Group, 2..8), [2, 6, 7]);
        assert_eq!(left(Exclusion::Ties, 2..8), [2, 4, 6, 7]);
        assert_eq!(left(Exclusion::Ties, 4..5), [4]);
        assert!(left(Exclusion::Group, 4..5).is_empty());
        assert_eq!(left(Exclusion::CurrentRow, 5..7), [5, 6]);
        assert_eq!(left(Exclusion::Group, 0..2), [0, 1]);
    }
}
