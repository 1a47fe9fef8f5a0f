//! Tells a scan that only the first buckets are wanted, because their sort mostly runs on the coordinator, where a node cannot see it.
//! ```text
//! SELECT time_bucket('1h', time), avg(v) FROM t GROUP BY 1 ORDER BY 1 LIMIT 5
//! Aggregate by bucket   =>   Aggregate by bucket
//!   Scan t                     Scan t, first 5 buckets
//! ```
//! It is valid when the first sort key is a group key, no filter drops groups, and nothing that can fail is computed from a group before
//! the limit. Each node completes its own first buckets, which include the first ones of all nodes, and later buckets may lack rows.
//!
//! The same holds for another key, whose later rows are read but not grouped. A limit without an order gets one by such a key.

use arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::Result;
use datafusion::physical_expr::expressions::{Column, Literal};
use datafusion::physical_expr::{LexOrdering, PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateInputMode};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::limit::LocalLimitExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use exec::fragment::scan::{ChunkScan, FirstBuckets};
use functions::effects::{Rewrite, may_physical};
use functions::time::bucket_ranges::Buckets;
use functions::{ScalarKind, physical_call};
use semantics::plans::class::{Classified, Property};
use semantics::plans::{Plan, replace_input, replace_physical_columns, replace_up};
use std::sync::Arc;

type Expr = Arc<dyn PhysicalExpr>;

/// Each stream remembers so many buckets at most.
const BUCKETS_MAX: usize = 100_000;
/// The same for other keys, which may be long.
const KEYS_MAX: usize = 4096;

pub fn limit_buckets(plan: Plan) -> Result<Plan> {
    replace_up(plan, |node| {
        let marked = node.downcast_ref::<SortExec>().and_then(|sort| sorted(sort, sort.expr(), sort.input()));
        Ok(marked.or_else(|| limited(node)))
    })
}

fn limited(limit: &Plan) -> Option<Plan> {
    let skipped =
        limit.downcast_ref().map(GlobalLimitExec::skip).or(limit.is::<CoalescePartitionsExec>().then_some(0))?;
    let below = in_some_order(limit.children()[0], limit.fetch()?.checked_add(skipped)?)?;
    replace_input(limit, below).ok()
}

/// Any `count` of the groups that `plan` gives.
fn in_some_order(plan: &Plan, count: usize) -> Option<Plan> {
    if plan.is::<ProjectionExec>() || (plan.is::<LocalLimitExec>() && plan.fetch() == Some(count)) {
        return replace_input(plan, in_some_order(plan.children()[0], count)?).ok();
    }
    let aggregate = plan.downcast_ref::<AggregateExec>().filter(|_| plan.output_ordering().is_none())?;
    aggregate.output_group_expr().into_iter().find_map(|key| {
        let keys = LexOrdering::from([PhysicalSortExpr::new_default(key)]);
        let sort = SortExec::new(keys.clone(), Arc::clone(plan)).with_preserve_partitioning(true);
        let first = sorted(&sort.with_fetch(Some(count)), &keys, plan)?;
        Some(Arc::new(SortPreservingMergeExec::new(keys, first).with_fetch(Some(count))) as Plan)
    })
}

/// The rows of `sort`, whose `keys` are over `plan`. Projections move above the limit.
fn sorted(sort: &SortExec, keys: &LexOrdering, plan: &Plan) -> Option<Plan> {
    let count = sort.fetch().filter(|count| (1..=BUCKETS_MAX).contains(count))?;
    if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        let inlined = keys.iter().map(|key| {
            let expr =
                replace_physical_columns(&key.expr, |column| Ok(Arc::clone(&projection.expr()[column.index()].expr)));
            Some(PhysicalSortExpr::new(expr.ok()?, key.options))
        });
        let below = sorted(sort, &LexOrdering::new(inlined.collect::<Option<Vec<_>>>()?)?, projection.input())?;
        return replace_input(plan, below).ok();
    }
    let (first, options) = (keys.first().expr.downcast_ref::<Column>()?, keys.first().options);
    keys.iter().all(|key| may_physical(Rewrite::Move, &key.expr, &plan.schema())).then_some(())?;
    let (descending, nulls_first) = (options.descending, options.nulls_first);
    // A time by itself is a bucket of one microsecond.
    let wanted =
        FirstBuckets { key: first.index(), time: 0, width_us: 1, is_of_time: true, count, descending, nulls_first };
    let own =
        SortExec::new(keys.clone(), groups(plan, wanted)?).with_preserve_partitioning(sort.preserve_partitioning());
    let own: Plan = Arc::new(own.with_fetch(Some(count)));
    Some(match sort.preserve_partitioning() && sort.input().is::<ProjectionExec>() {
        true => Arc::new(SortPreservingMergeExec::new(keys.clone(), own).with_fetch(Some(count))),
        false => own,
    })
}

/// `plan` with its scan told, if its rows are the groups of one aggregation.
fn groups(plan: &Plan, wanted: FirstBuckets) -> Option<Plan> {
    let [input] = plan.children()[..] else { return None };
    let below = if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
        let is_plain = aggregate.group_expr().is_single() && aggregate.limit_options().is_none();
        let (key, _) = aggregate.group_expr().expr().get(wanted.key).filter(|_| is_plain)?;
        match aggregate.mode().input_mode() == AggregateInputMode::Partial {
            true => groups(input, FirstBuckets { key: key.downcast_ref::<Column>()?.index(), ..wanted })?,
            false => rows(input, through(key, wanted)?)?,
        }
    } else {
        (plan.has(Property::Forwards) && plan.fetch().is_none()).then(|| groups(input, wanted))??
    };
    replace_input(plan, below).ok()
}

/// The same for the aggregation's input.
fn rows(plan: &Plan, wanted: FirstBuckets) -> Option<Plan> {
    plan.fetch().is_none().then_some(())?;
    if let Some(scan) = plan.downcast_ref::<ChunkScan>() {
        let is_of_time = match scan.schema().field(wanted.time).data_type() {
            DataType::Timestamp(TimeUnit::Microsecond, _) => true,
            DataType::Int16 | DataType::Int32 | DataType::Int64 | DataType::Date32 | DataType::Utf8
                if wanted.width_us == 1 && wanted.count <= KEYS_MAX =>
            {
                false
            }
            _ => return None,
        };
        return Some(Arc::new(scan.clone().with_first_buckets(Some(FirstBuckets { is_of_time, ..wanted }))));
    }
    let wanted = match plan.downcast_ref::<FilterExec>().map(FilterExec::projection) {
        Some(None) => wanted,
        Some(Some(columns)) => FirstBuckets { time: *columns.get(wanted.time)?, ..wanted },
        None => through(&plan.downcast_ref::<ProjectionExec>()?.expr().get(wanted.time)?.expr, wanted)?,
    };
    replace_input(plan, rows(plan.children()[0], wanted)?).ok()
}

/// What is wanted of the column that `expr` is, or is the bucket of.
fn through(expr: &Expr, wanted: FirstBuckets) -> Option<FirstBuckets> {
    if let Some(column) = expr.downcast_ref::<Column>() {
        return Some(FirstBuckets { time: column.index(), ..wanted });
    }
    let ((ScalarKind::TimeBucket, [width, time]), 1) = (physical_call(expr)?, wanted.width_us) else { return None };
    let width_us = Buckets::new(width.downcast_ref::<Literal>()?.value())?.width_us()?;
    Some(FirstBuckets { time: time.downcast_ref::<Column>()?.index(), width_us, ..wanted })
}
