//! Each operator that may travel is encoded and decoded. What comes back must look the same and give the same rows: a property
//! that the encoding drops is lost without any error.

use super::cluster::{Cluster, statement, text};
use crate::bindable::Written;
use crate::context::Scope;
use crate::prepare::Planner;
use crate::state::session_state;
use arrow::compute::{SortOptions, concat_batches};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::SessionState;
use datafusion::physical_expr::expressions::{Column, lit};
use datafusion::physical_expr::{LexOrdering, PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode, PhysicalGroupBy};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::joins::CrossJoinExec;
use datafusion::physical_plan::limit::{GlobalLimitExec, LocalLimitExec};
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{Partitioning, collect, displayable};
use definitions::Settings;
use exec::fragment::codec::{decode, encode};
use functions::options::QueryMemory;
use samples::{Goal, Identity, Listing, Mode, Selection, SeriesExec, Task};
use semantics::as_of::{AsOfMergeExec, Columns, Matching};
use semantics::plans::class::{CLASSES, Property};
use semantics::plans::{Plan, TreeWalk};
use std::any::{Any, TypeId};
use std::collections::BTreeSet;
use std::sync::Arc;
use tree::stack::{with_large_stack, with_large_stack_async};

const ROWS: &str = "(VALUES (1, 1, 10, 'a'), (2, 2, NULL, 'B'), (3, 1, 40, NULL), (4, NULL, 20, 'b'), (6, 1, NULL, 'c'), \
                    (7, 2, 70, 'a')) AS given (t, k, v, s)";

/// `$m` stands for the rows above.
const STATEMENTS: &[&str] = &[
    "SELECT 1 AS one",
    "SELECT t, -v AS negated, CASE k WHEN 1 THEN s ELSE 'other' END AS chosen FROM $m WHERE s NOT ILIKE 'b%' OR v IS NULL",
    "SELECT t, v::numeric(5, 1) AS exact, v::float8 / 3 AS third FROM $m WHERE k NOT IN (2, 5, 8, 9)",
    "SELECT t, unnest(ARRAY[k, v]) AS element FROM $m",
    "SELECT k, count(DISTINCT s) AS n, sum(v) FILTER (WHERE t > 1) AS total FROM $m GROUP BY k",
    "SELECT k, s, count(*) AS n FROM $m GROUP BY GROUPING SETS ((k), (s), ())",
    "SELECT array_agg(t ORDER BY t) AS up, string_agg(s, ',' ORDER BY t DESC) AS down FROM $m",
    "SELECT array_agg(t ORDER BY t) AS up FROM (SELECT * FROM $m ORDER BY t DESC LIMIT 4) AS z",
    "SELECT percentile_disc(0.25) WITHIN GROUP (ORDER BY v DESC) AS high FROM $m",
    "SELECT time_bucket_gapfill(1, t, 0, 9) AS b, locf(max(v)) AS carried FROM $m GROUP BY 1",
    "SELECT t, lag(v, 2, -1) OVER (ORDER BY t) AS earlier, nth_value(v, 3) OVER (ORDER BY t) AS third \
     FROM (SELECT * FROM $m ORDER BY t DESC LIMIT 5) AS z",
    "SELECT t, lead(v) OVER (PARTITION BY k ORDER BY t) AS later, rank() OVER (PARTITION BY k ORDER BY t DESC) AS n FROM $m",
    "SELECT t, lag(v) IGNORE NULLS OVER (ORDER BY t) AS known, last_value(v) IGNORE NULLS OVER (ORDER BY t) AS kept FROM $m",
    "SELECT t, sum(v) FILTER (WHERE k = 1) OVER (ORDER BY t ROWS 2 PRECEDING) AS total FROM $m",
    "SELECT t, count(v) OVER (ORDER BY t DESC RANGE BETWEEN 2 PRECEDING AND 1 FOLLOWING) AS near FROM $m",
    "SELECT t, max(v) OVER (PARTITION BY k) AS most, cume_dist() OVER (ORDER BY k NULLS FIRST) AS share FROM $m",
    "SELECT a.t AS x, b.t AS y FROM (SELECT * FROM $m) AS a FULL JOIN (SELECT * FROM $m) AS b ON a.k = b.k AND a.t < b.t",
    "SELECT a.t AS x, b.t AS y FROM (SELECT * FROM $m) AS a LEFT JOIN (SELECT * FROM $m) AS b ON a.v < b.v",
    "SELECT k FROM $m INTERSECT SELECT v FROM $m",
    "SELECT t FROM $m WHERE v > (SELECT min(v) FROM $m)",
];

fn state() -> SessionState {
    let mut state = session_state(&Settings::default(), QueryMemory::default());
    let options = state.config_mut().options_mut();
    options.execution.target_partitions = 2;
    options.optimizer.prefer_existing_union = true;
    options.optimizer.enable_dynamic_filter_pushdown = false;
    options.optimizer.enable_topk_dynamic_filter_pushdown = false;
    options.optimizer.enable_join_dynamic_filter_pushdown = false;
    options.optimizer.enable_aggregate_dynamic_filter_pushdown = false;
    state
}

async fn planned(sql: &str, state: &SessionState) -> Plan {
    let scope = Scope::new(&Arc::new(Cluster::empty(&[])).context(true));
    let written = Written { statement: statement(&sql.replace("$m", ROWS)).into(), parameters: Vec::new() };
    let planned = with_large_stack(|| Planner::new(state, &scope)?.plan(&written));
    let logical = planned.unwrap_or_else(|error| panic!("{sql}: {error}")).plan;
    with_large_stack_async(state.create_physical_plan(&logical)).await.unwrap_or_else(|error| panic!("{sql}: {error}"))
}

/// Operators that the planner makes only of some statements, with other properties than their defaults.
fn built(rows: &Plan) -> Vec<Plan> {
    let rows = || Arc::clone(rows);
    let column = |name: &str, at: usize| Arc::new(Column::new(name, at)) as Arc<dyn PhysicalExpr>;
    let descending = SortOptions { descending: true, nulls_first: false };
    let order = || LexOrdering::new([PhysicalSortExpr::new(column("t", 0), descending)]).unwrap();
    let spread =
        || -> Plan { Arc::new(RepartitionExec::try_new(rows(), Partitioning::Hash(vec![column("k", 1)], 3)).unwrap()) };
    let sorted = || -> Plan { Arc::new(SortExec::new(order(), spread()).with_preserve_partitioning(true)) };
    let side = || Columns { keys: vec![1], time: 0, shown: 3 };
    let matching = Matching { sides: [side(), side()], looks_ahead: false, takes_equal: false };
    let resorted = RepartitionExec::try_new(sorted(), Partitioning::Hash(vec![column("v", 2)], 2)).unwrap();
    vec![
        Arc::new(SortPreservingMergeExec::new(order(), Arc::new(resorted.with_preserve_order())).with_fetch(Some(4))),
        Arc::new(SortExec::new(order(), rows()).with_fetch(Some(2))),
        Arc::new(CoalescePartitionsExec::new(rows()).with_fetch(Some(2))),
        Arc::new(GlobalLimitExec::new(rows(), 1, Some(3))),
        Arc::new(LocalLimitExec::new(rows(), 2)),
        Arc::new(CooperativeExec::new(rows())),
        Arc::new(EmptyExec::new(rows().schema()).with_partitions(2)),
        Arc::new(CrossJoinExec::new(rows(), rows())),
        UnionExec::try_new(vec![rows(), rows()]).unwrap(),
        AsOfMergeExec::over(&[rows(), rows()], matching).unwrap(),
    ]
}

async fn answer(plan: Plan, state: &SessionState) -> Vec<String> {
    let batches = collect(plan, state.task_ctx()).await.unwrap();
    let Some(first) = batches.first() else { return Vec::new() };
    text(&concat_batches(first.schema_ref(), &batches).unwrap(), false)
}

/// Compares `plan` with what is decoded of it, and notes its operators.
async fn compare(plan: Plan, state: &SessionState, operators: &mut BTreeSet<TypeId>) {
    let shown = |plan: &Plan| displayable(plan.as_ref()).indent(true).to_string();
    let before = shown(&plan);
    let bytes = encode(&plan).unwrap_or_else(|error| panic!("{}\n{before}", error.message));
    let decoded = decode(&bytes, &state.task_ctx()).unwrap_or_else(|error| panic!("{}\n{before}", error.message));
    assert_eq!(shown(&decoded), before);
    let note = |node: &Plan| {
        operators.insert((node.as_ref() as &dyn Any).type_id());
        Ok(TreeNodeRecursion::Continue)
    };
    plan.apply(note).unwrap();
    assert_eq!(answer(decoded, state).await, answer(plan, state).await, "{before}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_operator_that_travels_is_the_same_when_it_is_decoded() {
    let mut operators = BTreeSet::new();
    let state = state();
    for sql in STATEMENTS {
        compare(planned(sql, &state).await, &state, &mut operators).await;
    }
    for plan in built(&planned("SELECT * FROM $m", &state).await) {
        compare(plan, &state, &mut operators).await;
    }
    let keys = planned("SELECT 'up{}' AS _series", &state).await;
    let task = Task { selection: Selection::of(Vec::new()), goal: Goal::List(Listing::Names) };
    let mode = Mode { identity: Identity::Key, is_newest_only: true, has_whole_series: false };
    compare(SeriesExec::plan(keys, lit(task.encode()), mode), &state, &mut operators).await;
    let untried = CLASSES.iter().filter(|(id, (class, _))| class.has(Property::Travels) && !operators.contains(id));
    let untried = untried.map(|(_, (_, entry))| entry.type_name).collect::<Vec<_>>();
    assert!(untried.is_empty(), "no plan of this test has {untried:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grouping_sets_without_columns_do_not_travel() {
    let rows = planned("SELECT * FROM $m", &state()).await;
    let (sets, schema) = (PhysicalGroupBy::new(Vec::new(), Vec::new(), vec![Vec::new(); 2], true), rows.schema());
    let aggregate = AggregateExec::try_new(AggregateMode::Single, sets, Vec::new(), Vec::new(), rows, schema);
    let plan: Plan = Arc::new(aggregate.unwrap());
    assert!(encode(&plan).is_err());
}
