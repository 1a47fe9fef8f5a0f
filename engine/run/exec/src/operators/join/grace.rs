//! The grace hash join. Both sides are divided among buckets by a hash of their keys, and each pair of buckets is joined in memory.
//! A pair is divided again if its left side does not fit into memory. No hash divides the rows of one key: those are joined block by block.
//! So are all rows of a range join without keys.

use super::{block, unmetered};
use crate::joins::definition::{JoinDef, LEFT, RIGHT, values};
use crate::joins::range::RangeJoin;
use crate::operators::buckets::{
    BUCKETS_COUNT, Batches, Block, Bucket, DEPTH_MAX, Input, Workspace, by_hash, chained, deferred, keeping, listed,
    taken, with_columns,
};
use crate::operators::feed::Feed;
use crate::operators::repeats::{guarded_probe, partners_max, row_bytes_max};
use arrow::array::{Array, RecordBatch};
use arrow::datatypes::SchemaRef;
use arrow::row::{RowConverter, SortField};
use datafusion::common::{JoinType, NullEquality, Result};
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::joins::{HashJoinExecBuilder, PartitionMode};
use datafusion::physical_plan::metrics::Time;
use futures::{StreamExt, TryStreamExt, stream};
use resources::cooperative::interruptible;
use std::collections::HashSet;
use std::sync::Arc;

type Keys = Vec<Arc<dyn PhysicalExpr>>;

/// One input of a join, on disk.
#[derive(Clone)]
pub(super) struct Side {
    buckets: Vec<Bucket>,
    /// The rows that match nothing, because one of their keys is NULL.
    nulls: Bucket,
}

impl Side {
    pub fn rows_count(&self) -> usize {
        self.nulls.rows_count + self.buckets.iter().map(|bucket| bucket.rows_count).sum::<usize>()
    }

    pub fn append(&mut self, other: Side) {
        self.buckets.iter_mut().zip(other.buckets).for_each(|(own, other)| own.append(other));
        self.nulls.append(other.nulls);
    }
}

#[derive(Clone)]
pub(super) struct Grace {
    join: JoinDef,
    is_by_range: bool,
    schema: SchemaRef,
    workspace: Workspace,
}

impl Grace {
    pub fn new(plan: &dyn ExecutionPlan, is_by_range: bool, workspace: Workspace) -> Grace {
        Grace {
            join: JoinDef::of(plan).expect("only joins are divided"),
            is_by_range,
            schema: plan.schema(),
            workspace,
        }
    }

    pub async fn scatter_left(&self, rows: SendableRecordBatchStream, depth: u64) -> Result<Side> {
        self.scatter(rows, &self.join.keys[LEFT], depth).await
    }

    pub async fn scatter_right(&self, rows: SendableRecordBatchStream, depth: u64) -> Result<Side> {
        self.scatter(rows, &self.join.keys[RIGHT], depth).await
    }

    async fn scatter(&self, rows: SendableRecordBatchStream, keys: &Keys, depth: u64) -> Result<Side> {
        let choose = |batch: &RecordBatch| -> Result<Vec<usize>> {
            let keys = values(keys, batch)?;
            let mut chosen = by_hash(&keys, batch.num_rows(), depth)?;
            if self.join.null_equality == NullEquality::NullEqualsNothing {
                for nulls in keys.iter().filter_map(|key| key.logical_nulls()) {
                    (!nulls.inner()).set_indices().for_each(|row| chosen[row] = BUCKETS_COUNT);
                }
            }
            Ok(chosen)
        };
        let mut buckets = self.workspace.scatter(rows, BUCKETS_COUNT + 1, &choose).await?;
        let nulls = buckets.pop().expect("there is a bucket for NULL");
        Ok(Side { buckets, nulls })
    }

    /// The result of the join, in no particular order. The sides were divided at depth 0.
    pub fn joined(&self, mut left: Side, mut right: Side) -> Batches {
        if self.join.is_not_in {
            let (tested, set) =
                if self.join.kind == JoinType::LeftAnti { (&mut left, &right) } else { (&mut right, &left) };
            // Nothing is known to be outside of a set that has a NULL, and NULL is only outside of the empty set.
            if set.nulls.rows_count > 0 {
                return listed(Vec::new());
            }
            if set.rows_count() > 0 {
                tested.nulls = tested.nulls.emptied();
            }
        }
        // The parts of an outer join differ in which of their columns are nullable.
        let schema = Arc::clone(&self.schema);
        let conformed = move |batch: Result<RecordBatch>| -> Result<RecordBatch> {
            let (_, columns, rows_count) = batch?.into_parts();
            Ok(proto::batch_of(Arc::clone(&schema), columns, rows_count)?)
        };
        self.by_buckets(left, right, 0).map(conformed).boxed()
    }

    fn by_buckets(&self, left: Side, right: Side, depth: u64) -> Batches {
        let (all_count, mut parts) = (left.rows_count(), Vec::new());
        parts.push(deferred(self.clone().pair(left.nulls.clone(), right.nulls.emptied(), None)));
        parts.push(deferred(self.clone().pair(left.nulls.emptied(), right.nulls, None)));
        for (left, right) in left.buckets.into_iter().zip(right.buckets) {
            let may_divide = left.rows_count < all_count && right.rows_count > 0 && depth < DEPTH_MAX;
            parts.push(deferred(self.clone().pair(left, right, may_divide.then_some(depth + 1))));
        }
        chained(parts)
    }

    /// `deeper` is the depth at which they are divided again, if that can help.
    async fn pair(self, left: Bucket, right: Bucket, deeper: Option<u64>) -> Result<Batches> {
        if left.rows_count + right.rows_count == 0 {
            return Ok(listed(Vec::new()));
        }
        let Block { batches, memory, rest } =
            block(Input::new(left.read()), self.is_by_range, &self.workspace.context).await?;
        if rest.is_none() {
            return Ok(keeping(self.in_memory(batches, right.read())?, memory));
        }
        drop((batches, memory, rest));
        let Some(depth) = deeper else { return self.undivided(left, right) };
        let left = self.scatter_left(left.read(), depth).await?;
        let right = self.scatter_right(right.read(), depth).await?;
        Ok(self.by_buckets(left, right, depth))
    }

    /// A block knows which of its own rows have a match. So if that is asked of the right side, the blocks are made of that side.
    fn undivided(&self, left: Bucket, right: Bucket) -> Result<Batches> {
        let matches = match self.join.kind {
            JoinType::Right => JoinType::Inner,
            JoinType::Full => JoinType::Left,
            JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark => {
                return Ok(self.with(self.join.swapped()).by_blocks(right, left));
            }
            _ => return Ok(self.clone().by_blocks(left, right)),
        };
        let anti = self.with(JoinDef { kind: JoinType::LeftAnti, projection: None, ..self.join.swapped() });
        let unmatched = with_columns(right.schema(), anti.by_blocks(right.clone(), left.clone()));
        let padded = self.in_memory(Vec::new(), unmatched)?;
        Ok(chained(vec![self.with(JoinDef { kind: matches, ..self.join.clone() }).by_blocks(left, right), padded]))
    }

    fn with(&self, join: JoinDef) -> Grace {
        Grace { join, ..self.clone() }
    }

    /// Reads all of `right` for each block of `left`.
    fn by_blocks(self, left: Bucket, right: Bucket) -> Batches {
        let all = Some(Input::new(left.read()));
        let next = move |rest| self.clone().next_block(rest, right.clone());
        stream::try_unfold(all, next).try_flatten().boxed()
    }

    /// The result for the first block of `left`, and the rest of `left`.
    async fn next_block(self, left: Option<Input>, right: Bucket) -> Result<Option<(Batches, Option<Input>)>> {
        let Some(left) = left else { return Ok(None) };
        let Block { batches, memory, rest } = block(left, self.is_by_range, &self.workspace.context).await?;
        Ok(Some((keeping(self.in_memory(batches, right.read())?, memory), rest)))
    }

    fn in_memory(&self, left: Vec<RecordBatch>, mut right: SendableRecordBatchStream) -> Result<Batches> {
        if self.is_by_range {
            let join = RangeJoin::new(self.join.clone(), LEFT, left, 1)?;
            return Ok(join.joined(right, Arc::clone(&self.workspace.context), Time::new()));
        }
        let row_bytes = row_bytes_max(&left);
        right = guarded_probe(right, partners_max(&self.join, &left)?, &self.workspace.context);
        let mut left = with_columns(Arc::clone(&self.join.inputs[LEFT]), listed(left));
        match self.join.kind {
            _ if self.join.filter.is_some() => {}
            JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => {
                right = without_repeats(right, self.join.keys[RIGHT].clone());
            }
            JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark => {
                left = without_repeats(left, self.join.keys[LEFT].clone());
            }
            _ => {}
        }
        let join = HashJoinExecBuilder::new(Feed::of(left), Feed::of(right), self.join.on(), self.join.kind)
            .with_filter(self.join.filter.clone())
            .with_projection(self.join.projection.clone())
            .with_null_equality(self.join.null_equality)
            .with_partition_mode(PartitionMode::CollectLeft);
        unmetered(interruptible(join.build_exec()?)?.as_ref(), 0, row_bytes, &self.workspace.context)
    }
}

/// Keeps one row for each key of a batch. Where one match is enough, a frequent key would else cost the product of its rows.
fn without_repeats(rows: SendableRecordBatchStream, keys: Keys) -> SendableRecordBatchStream {
    let firsts = move |batch: Result<RecordBatch>| -> Result<RecordBatch> {
        let batch = batch?;
        let keys = values(&keys, &batch)?;
        let fields = keys.iter().map(|key| SortField::new(key.data_type().clone())).collect();
        let keys = RowConverter::new(fields)?.convert_columns(&keys)?;
        let mut seen = HashSet::with_capacity(batch.num_rows());
        taken(&batch, (0..batch.num_rows() as u32).filter(|row| seen.insert(keys.row(*row as usize))).collect())
    };
    with_columns(rows.schema(), rows.map(firsts))
}
