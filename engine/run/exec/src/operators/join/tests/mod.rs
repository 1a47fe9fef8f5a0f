//! Every kind of join without memory, against DataFusion's join with all the memory it wants.

mod random;

use super::*;
use crate::executor::{EngineOptions, runtime, task};
use arrow::array::{ArrayRef, Int64Array, RecordBatch, StringArray};
use arrow::compute::concat_batches;
use arrow::datatypes::{DataType, Field, Schema};
use arrow::row::{RowConverter, SortField};
use datafusion::common::{JoinSide, NullEquality};
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, Column};
use datafusion::physical_expr::{LexOrdering, PhysicalSortExpr};
use datafusion::physical_plan::Partitioning;
use datafusion::physical_plan::collect;
use datafusion::physical_plan::joins::HashJoinExecBuilder;
use datafusion::physical_plan::joins::utils::{ColumnIndex, JoinFilter};
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::prelude::SessionConfig;
use proto::SystemClock;
use resources::Spill;
use resources::cooperative::Scheduling;
use semantics::plans::Plan;

fn column(name: &str, at: usize) -> Arc<dyn PhysicalExpr> {
    Arc::new(Column::new(name, at))
}

/// The columns are the key, the number of the row, and a text of `width` bytes. A single stream declares its order.
fn table(keys: &[Option<i64>], width: usize, streams_count: usize) -> Plan {
    let columns: [(&str, ArrayRef, bool); 3] = [
        ("k", Arc::new(Int64Array::from(keys.to_vec())), true),
        ("n", Arc::new(Int64Array::from_iter_values(0..keys.len() as i64)), false),
        ("t", Arc::new(StringArray::from(vec!["x".repeat(width); keys.len()])), false),
    ];
    let all = RecordBatch::try_from_iter_with_nullable(columns).unwrap();
    let mut streams = vec![Vec::new(); streams_count];
    (0..keys.len() / 10).for_each(|at| streams[at % streams_count].push(all.slice(at * 10, 10)));
    let order = LexOrdering::new([PhysicalSortExpr::new_default(column("n", 1))]).filter(|_| streams_count == 1);
    let source = MemorySourceConfig::try_new(&streams, all.schema(), None).unwrap();
    let source = source.try_with_sort_information(order.into_iter().collect()).unwrap();
    datafusion::datasource::source::DataSourceExec::from_data_source(source)
}

/// The rows with the key 0 are more than one block.
fn join(kind: JoinType, has_null: bool, right: &[Option<i64>], streams_count: usize) -> HashJoinExecBuilder {
    let left = (0..100).map(|n| (n != 50 || !has_null).then_some(if n % 10 == 1 { n } else { 0 })).collect::<Vec<_>>();
    let projection = match kind {
        JoinType::Inner | JoinType::Left | JoinType::Right | JoinType::Full => vec![4, 1],
        JoinType::LeftMark | JoinType::RightMark => vec![1, 3],
        _ => vec![1],
    };
    let on = vec![(column("k", 0), column("k", 0))];
    HashJoinExecBuilder::new(table(&left, 5000, 1), table(right, 1, streams_count), on, kind)
        .with_partition_mode(PartitionMode::CollectLeft)
        .with_projection(Some(projection))
}

async fn check(join: HashJoinExecBuilder) {
    let (join, dir) = (join.build_exec().unwrap(), tempfile::tempdir().unwrap());
    let runtime = runtime(&EngineOptions { memory_bytes: 1, spill: Some(Spill::open(dir.path(), 1 << 30).unwrap()) });
    let scheduling = Scheduling { clock: Arc::new(SystemClock::new()), admission: None };
    let own = SpillingJoinExec::in_place_of(&join, Shortcuts::NONE).unwrap();
    let found = collect(Arc::clone(&own), task(SessionConfig::new(), &runtime, scheduling)).await.unwrap();
    let expected = collect(Arc::clone(&join), Arc::default()).await.unwrap();
    assert_same(&join, found, expected);
    assert!(own.metrics().unwrap().spilled_bytes().unwrap() > 0);
    drop(own);
    assert_eq!((runtime.memory_pool.reserved(), runtime.disk_manager.used_disk_space()), (0, 0));
}

fn assert_same(join: &Plan, found: Vec<RecordBatch>, expected: Vec<RecordBatch>) {
    let [found, expected] = [found, expected].map(|batches| {
        let all = concat_batches(&join.schema(), &batches).unwrap();
        let fields = all.columns().iter().map(|column| SortField::new(column.data_type().clone())).collect();
        let rows = RowConverter::new(fields).unwrap().convert_columns(all.columns()).unwrap();
        let mut rows = rows.iter().map(|row| row.data().to_vec()).collect::<Vec<_>>();
        if join.output_ordering().is_none() {
            rows.sort();
        }
        rows
    });
    assert!(found == expected, "{}", datafusion::physical_plan::displayable(join.as_ref()).one_line());
}

fn probes(has_null: bool) -> Vec<Option<i64>> {
    (0..40).map(|n| (n != 7 || !has_null).then_some(if n % 13 == 0 { 0 } else { n })).collect()
}

#[tokio::test]
async fn a_spilled_join_with_a_frequent_key_has_the_same_rows_and_order() {
    use JoinType::*;
    let fields = ["a", "b"].map(|name| Field::new(name, DataType::Int64, false));
    let filter = JoinFilter::new(
        Arc::new(BinaryExpr::new(column("a", 0), Operator::Lt, column("b", 1))),
        [JoinSide::Left, JoinSide::Right].map(|side| ColumnIndex { index: 1, side }).to_vec(),
        Arc::new(Schema::new(fields.to_vec())),
    );
    for kind in [Inner, Left, Right, Full, LeftSemi, RightSemi, LeftAnti, RightAnti, LeftMark, RightMark] {
        check(join(kind, true, &probes(true), 1)).await;
        check(join(kind, true, &probes(true), 2).with_filter(Some(filter.clone()))).await;
        check(join(kind, true, &probes(true), 2).with_null_equality(NullEquality::NullEqualsNull)).await;
    }
}

#[tokio::test]
async fn a_null_in_one_bucket_decides_not_in_for_all() {
    for kind in [JoinType::LeftAnti, JoinType::RightAnti] {
        for right in [probes(true), probes(false), Vec::new()] {
            check(join(kind, true, &right, 2).with_null_aware(true)).await;
            check(join(kind, false, &right, 2).with_null_aware(true)).await;
        }
    }
}

#[tokio::test]
async fn a_far_smaller_probe_side_is_built_unless_its_streams_or_its_order_matter() {
    use JoinType::*;
    let keys = (0..swap::BUILD_ROWS_MIN as i64 + 10).map(|n| (n != 5).then_some(n / 2 + 3)).collect::<Vec<_>>();
    let (left, few) = (table(&keys, 0, 1), probes(true));
    let (by_chance, by_hash) = (Partitioning::RoundRobinBatch(2), Partitioning::Hash(vec![column("k", 0)], 2));
    let kinds = [Inner, Left, Right, Full, LeftSemi, RightSemi, LeftAnti, RightAnti, LeftMark, RightMark];
    let others = [
        (Inner, &few[..], Some(&by_hash), false),
        (Inner, &few[..], None, false),
        (Inner, &keys[..9000], Some(&by_chance), false),
    ];
    for (kind, right, streams, is_swapped) in
        kinds.map(|kind| (kind, &few[..], Some(&by_chance), true)).into_iter().chain(others)
    {
        let [planned, model] = [(); 2].map(|()| {
            let right = match streams {
                Some(streams) => Arc::new(RepartitionExec::try_new(table(right, 1, 2), streams.clone()).unwrap()),
                None => table(right, 1, 1),
            };
            let join = HashJoinExecBuilder::new(Arc::clone(&left), right, vec![(column("k", 0), column("k", 0))], kind);
            join.with_partition_mode(PartitionMode::CollectLeft).build_exec().unwrap()
        });
        let own = SpillingJoinExec::in_place_of(&planned, Shortcuts::default()).unwrap();
        let scheduling = Scheduling { clock: Arc::new(SystemClock::new()), admission: None };
        let context = task(SessionConfig::new(), &runtime(&EngineOptions::default()), scheduling);
        let found = collect(Arc::clone(&own), context).await.unwrap();
        assert_same(&planned, found, collect(model, Arc::default()).await.unwrap());
        assert_eq!(own.metrics().unwrap().sum_by_name("swaps").is_some(), is_swapped, "{kind}");
    }
}
