//! Random hash and range joins of every kind, in memory and spilled, against DataFusion's joins; and how many pairs they try.

use crate::executor::{EngineOptions, runtime, task};
use crate::joins::definition::Expr;
use crate::operators::join::SpillingJoinExec;
use JoinType::*;
use Operator::{Gt, GtEq, Lt, LtEq};
use arrow::array::{ArrayRef, AsArray, BooleanArray, Int64Array, RecordBatch, StringArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use datafusion::common::{JoinType, NullEquality};
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::logical_expr::{ColumnarValue, Operator, Volatility, create_udf};
use datafusion::physical_expr::expressions::{BinaryExpr, Column, IsNullExpr, lit};
use datafusion::physical_expr::{ScalarFunctionExpr, conjunction};
use datafusion::physical_plan::collect;
use datafusion::physical_plan::joins::utils::{JoinFilter, build_join_schema};
use datafusion::physical_plan::joins::{HashJoinExec, HashJoinExecBuilder, NestedLoopJoinExec, PartitionMode};
use datafusion::prelude::SessionConfig;
use functions::internal::first_of_group::NEAREST_MATCHES;
use proptest::prelude::*;
use proptest::sample::select;
use proto::{Shortcuts, SystemClock};
use resources::Spill;
use resources::cooperative::Scheduling;
use semantics::plans::Plan;
use semantics::registry::FUNCTIONS;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A key and two values.
type Row = [Option<i64>; 3];
const NAMES: [&str; 5] = ["key", "a", "b", "number", "padding"];

fn table(rows: &[Row], ty: &DataType, width: usize, streams_count: usize) -> Plan {
    let column = |at: usize| cast(&rows.iter().map(|row| row[at]).collect::<Int64Array>(), ty).unwrap();
    let numbers: ArrayRef = Arc::new(Int64Array::from_iter_values(0..rows.len() as i64));
    let columns =
        [column(0), column(1), column(2), numbers, Arc::new(StringArray::from(vec!["x".repeat(width); rows.len()]))];
    let all =
        RecordBatch::try_from_iter_with_nullable(NAMES.iter().zip(columns).map(|(name, it)| (name, it, true))).unwrap();
    let mut streams = vec![Vec::new(); streams_count];
    for (at, start) in (0..rows.len()).step_by(25).enumerate() {
        streams[at % streams_count].push(all.slice(start, 25.min(rows.len() - start)));
    }
    MemorySourceConfig::try_new_exec(&streams, all.schema(), None).unwrap()
}

/// Those of the right side begin at 5.
fn column(at: usize) -> Expr {
    Arc::new(Column::new(NAMES[at % 5], at))
}

fn binary(left: Expr, op: Operator, right: Expr) -> Expr {
    Arc::new(BinaryExpr::new(left, op, right))
}

/// It gives the numbers of its rows, and its mark.
fn join([left, right]: [Plan; 2], kind: JoinType, key: Option<NullEquality>, parts: Vec<Expr>) -> Plan {
    let (schema, columns) = build_join_schema(&left.schema(), &right.schema(), &Inner);
    let filter = Some(JoinFilter::new(conjunction(parts), columns, Arc::new(schema)));
    let projection = Some(match kind {
        Inner | Left | Right | Full => vec![3, 8],
        LeftMark | RightMark => vec![3, 5],
        _ => vec![3],
    });
    let Some(nulls) = key else {
        return Arc::new(NestedLoopJoinExec::try_new(left, right, filter, &kind, projection).unwrap());
    };
    let join = HashJoinExecBuilder::new(left, right, vec![(column(0), column(0))], kind).with_null_equality(nulls);
    join.with_partition_mode(PartitionMode::CollectLeft)
        .with_filter(filter)
        .with_projection(projection)
        .build_exec()
        .unwrap()
}

fn ours(join: &Plan) -> Plan {
    SpillingJoinExec::in_place_of(join, Shortcuts::default()).unwrap()
}

fn rows(plan: Plan, memory_bytes: usize) -> Vec<Vec<Option<i64>>> {
    let dir = tempfile::tempdir().unwrap();
    let runtime = runtime(&EngineOptions { memory_bytes, spill: Some(Spill::open(dir.path(), 1 << 30).unwrap()) });
    let scheduling = Scheduling { clock: Arc::new(SystemClock::new()), admission: None };
    let work = collect(plan, task(SessionConfig::new().with_batch_size(50), &runtime, scheduling));
    let mut rows = Vec::new();
    for batch in tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(work).unwrap() {
        let start = rows.len();
        rows.resize(start + batch.num_rows(), Vec::new());
        for column in batch.columns().iter().map(|column| cast(column, &DataType::Int64).unwrap()) {
            rows[start..].iter_mut().zip(column.as_primitive::<Int64Type>()).for_each(|(row, value)| row.push(value));
        }
    }
    assert_eq!(runtime.memory_pool.reserved(), 0);
    rows.sort();
    rows
}

fn side() -> impl Strategy<Value = Vec<Row>> {
    let value =
        || prop_oneof![6 => (-9_i64..9).prop_map(Some), 1 => select(vec![None, Some(i64::MIN), Some(i64::MAX)])];
    let row = (prop::option::weighted(0.9, 0_i64..2), value(), value()).prop_map(|(key, a, b)| [key, a, b]);
    prop::collection::vec(row, 0..70)
}

fn inequality() -> impl Strategy<Value = Expr> {
    let exception = prop::option::weighted(0.2, select(vec![1_usize, 2, 6, 7]));
    (1_usize..3, select(vec![Lt, LtEq, Gt, GtEq]), 6_usize..8, any::<bool>(), exception).prop_map(
        |(a, op, b, turns, exception)| {
            let rule = if turns { binary(column(b), op, column(a)) } else { binary(column(a), op, column(b)) };
            exception
                .into_iter()
                .fold(rule, |rule, at| binary(Arc::new(IsNullExpr::new(column(at))), Operator::Or, rule))
        },
    )
}

proptest! {
    /// The steps between keys lead to an array, a bitmap, a hash table, and ranges whose product is too large.
    #[test]
    fn a_hash_join_gives_the_rows_of_a_plain_one(
        (mut left, mut right) in (side(), side()),
        kind in select(vec![Inner, Left, Right, Full, LeftSemi, RightSemi, LeftAnti, RightAnti, LeftMark, RightMark]),
        nulls in select(vec![NullEquality::NullEqualsNothing, NullEquality::NullEqualsNull]),
        ty in select(vec![DataType::Int32, DataType::Int64, DataType::Date32, DataType::Float64, DataType::Utf8]),
        step in select(vec![1, 10_007, 100_000_000, 1 << 59]),
        keys in select(vec![&[0][..], &[1], &[3], &[1, 0], &[0, 1, 2]]),
        (has_filter, has_extremes) in any::<(bool, bool)>(),
    ) {
        left.retain(|row| has_extremes || row.iter().flatten().all(|value| (-5..5).contains(value)));
        left.iter_mut().chain(&mut right).flatten().flatten().for_each(|value| *value = value.saturating_mul(step));
        let plan = || {
            let parts = vec![binary(column(2), Operator::NotEq, column(7))];
            let plan = join([table(&left, &ty, 0, 1), table(&right, &ty, 0, 2)], kind, Some(nulls), parts);
            let join = plan.downcast_ref::<HashJoinExec>().unwrap();
            let on = keys.iter().map(|at| (column(*at), column(*at))).collect();
            join.builder().with_on(on).with_filter(join.filter.clone().filter(|_| has_filter)).build_exec().unwrap()
        };
        prop_assert_eq!(rows(ours(&plan()), 1 << 30), rows(plan(), 1 << 30));
    }

    #[test]
    fn a_range_join_gives_the_rows_of_a_plain_one(
        (left, right) in (side(), side()),
        kind in select(vec![Inner, Left, Right, Full, LeftSemi, RightSemi, LeftAnti, RightAnti, LeftMark, RightMark]),
        key in select(vec![None, Some(NullEquality::NullEqualsNothing), Some(NullEquality::NullEqualsNull)]),
        ty in select(vec![DataType::Int64, DataType::Float64, DataType::Utf8]),
        parts in prop::collection::vec(inequality(), 1..4),
        spills in prop::bool::weighted(0.2),
    ) {
        let plan = |width| join([table(&left, &ty, width, 1), table(&right, &ty, width, 2)], kind, key, parts.clone());
        let found = if spills { rows(ours(&plan(10_000)), 1) } else { rows(ours(&plan(0)), 1 << 30) };
        prop_assert_eq!(found, rows(plan(0), 1 << 30));
    }
}

#[test]
fn only_the_wanted_matches_are_tried() {
    static TRIED: AtomicUsize = AtomicUsize::new(0);
    let count = |args: &[ColumnarValue]| {
        let rows_count = ColumnarValue::values_to_arrays(args)?[0].len();
        TRIED.fetch_add(rows_count, Ordering::Relaxed);
        Ok(ColumnarValue::Array(Arc::new(BooleanArray::from(vec![true; rows_count]))))
    };
    let count =
        Arc::new(create_udf("count", vec![DataType::Int64], DataType::Boolean, Volatility::Immutable, Arc::new(count)));
    for size in [100, 1000] {
        // The first interval is long, so that each search has to pass all others.
        let all =
            (0..size as i64).map(|n| [None, Some(n), Some(if n == 0 { i64::MAX } else { n })]).collect::<Vec<_>>();
        let side = table(&all, &DataType::Int64, 0, 1);
        let (schema, _) = build_join_schema(&side.schema(), &side.schema(), &Inner);
        let call = |function, args| -> Expr {
            Arc::new(ScalarFunctionExpr::try_new(Arc::clone(function), args, &schema, Arc::default()).unwrap())
        };
        let nearest = |at, is_descending: bool| {
            call(FUNCTIONS.scalar(NEAREST_MATCHES).unwrap(), vec![column(at), lit(is_descending), lit(2_i64)])
        };
        for (kind, part, expected) in [
            (Inner, binary(column(2), GtEq, column(6)), 2 * size - 1),
            (Inner, nearest(1, true), 2 * size - 1),
            (Left, nearest(6, false), 2 * size - 1),
            (LeftSemi, lit(true), size),
            (RightMark, lit(true), size),
        ] {
            let parts = vec![call(&count, vec![column(3)]), binary(column(1), LtEq, column(6)), part];
            let found = rows(ours(&join([Arc::clone(&side), Arc::clone(&side)], kind, None, parts)), 1 << 30);
            assert_eq!((found.len(), TRIED.swap(0, Ordering::Relaxed)), (expected, expected), "{kind}");
        }
    }
}
