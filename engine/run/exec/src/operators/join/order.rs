//! A spilled join whose result is in the order of its probe side, as the operators above it expect. The probe rows are numbered,
//! and the result is sorted by these numbers with a stable distribution sort.

use super::grace::{Grace, Side};
use crate::operators::buckets::{
    BUCKETS_COUNT, Batches, Block, Bucket, Input, Workspace, chained, deferred, keeping, listed, with_columns,
};
use crate::operators::feed::Feed;
use arrow::array::{AsArray, RecordBatch, UInt64Array};
use arrow::compute::interleave_record_batch;
use arrow::datatypes::{DataType, Field, Schema, UInt64Type};
use datafusion::common::{JoinType, Result};
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::joins::HashJoinExec;
use futures::{StreamExt, stream};
use std::ops::Range;
use std::sync::Arc;

pub(super) async fn joined(
    join: &HashJoinExec,
    is_by_range: bool,
    left: Side,
    right: SendableRecordBatchStream,
    workspace: Workspace,
) -> Result<Batches> {
    let right = numbered(right);
    let all_count = join.join_schema().fields().len();
    // Only a mark follows the columns of the probe side.
    let number = all_count - usize::from(join.join_type == JoinType::RightMark);
    let wanted = join.projection.as_ref().map_or_else(|| (0..all_count).collect(), |columns| columns.to_vec());
    let projection = wanted.iter().map(|at| at + usize::from(*at >= number)).chain([number]).collect::<Vec<_>>();
    let inputs = vec![Arc::clone(&join.left), Feed::of(with_columns(right.schema(), listed(Vec::new())))];
    let join = join.builder().with_new_children(inputs)?.with_projection(Some(projection)).build()?;

    let grace = Grace::new(&join, is_by_range, workspace.clone());
    let right = grace.scatter_right(right, 0).await?;
    let range = 0..right.rows_count() as u64;
    let rows = sorted(with_columns(join.schema(), grace.joined(left, right)), range, workspace);
    let columns = (0..wanted.len()).collect::<Vec<_>>();
    Ok(rows.map(move |batch| -> Result<RecordBatch> { Ok(batch?.project(&columns)?) }).boxed())
}

/// With the number of each row as a last column.
fn numbered(rows: SendableRecordBatchStream) -> SendableRecordBatchStream {
    let mut fields = rows.schema().fields().to_vec();
    fields.push(Arc::new(Field::new("row number", DataType::UInt64, false)));
    let (schema, mut end) = (Arc::new(Schema::new(fields)), 0);
    let output = Arc::clone(&schema);
    let number = move |batch: Result<RecordBatch>| -> Result<RecordBatch> {
        let ((_, mut columns, rows_count), start) = (batch?.into_parts(), end);
        end += rows_count as u64;
        columns.push(Arc::new(UInt64Array::from_iter_values(start..end)));
        Ok(RecordBatch::try_new(Arc::clone(&schema), columns)?)
    };
    with_columns(output, rows.map(number))
}

fn numbers(batch: &RecordBatch) -> &[u64] {
    batch.column(batch.num_columns() - 1).as_primitive::<UInt64Type>().values()
}

/// All numbers are within `range`.
fn sorted(rows: SendableRecordBatchStream, range: Range<u64>, workspace: Workspace) -> Batches {
    deferred(async move {
        let width = (range.end - range.start).div_ceil(BUCKETS_COUNT as u64);
        let choose = |batch: &RecordBatch| -> Result<Vec<usize>> {
            Ok(numbers(batch).iter().map(|number| ((number - range.start) / width) as usize).collect())
        };
        let buckets = workspace.scatter(rows, BUCKETS_COUNT, &choose).await?;
        let mut parts = Vec::new();
        for (at, bucket) in buckets.into_iter().enumerate() {
            let start = range.start + at as u64 * width;
            parts.push(match width {
                1 => bucket.read().boxed(),
                _ => deferred(sorted_bucket(bucket, start..start + width, workspace.clone())),
            });
        }
        Ok(chained(parts))
    })
}

async fn sorted_bucket(bucket: Bucket, range: Range<u64>, workspace: Workspace) -> Result<Batches> {
    let Block { batches, memory, rest } = Block::read(Input::new(bucket.read()), &workspace.context).await?;
    if rest.is_some() {
        return Ok(sorted(bucket.read(), range, workspace));
    }
    let mut entries = Vec::with_capacity(bucket.rows_count);
    for (at, batch) in batches.iter().enumerate() {
        entries.extend(numbers(batch).iter().enumerate().map(|(row, number)| (*number, (at, row))));
    }
    entries.sort_unstable();
    let batch_rows = workspace.context.session_config().batch_size();
    let gathered = (0..entries.len()).step_by(batch_rows).map(move |start| -> Result<RecordBatch> {
        let rows = entries[start..].iter().take(batch_rows).map(|(_, row)| *row).collect::<Vec<_>>();
        Ok(interleave_record_batch(&batches.iter().collect::<Vec<_>>(), &rows)?)
    });
    Ok(keeping(stream::iter(gathered).boxed(), memory))
}
