//! The classes of the operators that are defined below this crate. All but the last are DataFusion's.

use datafusion::datasource::source::DataSourceExec;
use datafusion::physical_plan::{
    aggregates, async_func, coalesce_partitions, coop, empty, filter, joins, limit, materialized_cte, memory,
    placeholder_row, projection, recursive_query, repartition, scalar_subquery, sorts, streaming, union, unnest,
    windows, work_table,
};

crate::classify! {
    // Sources
    DataSourceExec as "Values Scan": [Light, Copyable, Repeatable];
    empty::EmptyExec as "Result": [Streams, Travels, Light];
    placeholder_row::PlaceholderRowExec as "Result": [Streams, Travels, Light];
    memory::LazyMemoryExec as "Function Scan": [ReadsMuch, Reusable, Repeatable];
    streaming::StreamingTableExec as "Function Scan": [ReadsMuch, Reusable];
    // A copy of its recursive union gives it a new table.
    work_table::WorkTableExec as "WorkTable Scan": [ReadsMuch, Copyable];
    materialized_cte::MaterializedCteScanExec: [Reusable, Repeatable];

    // Moving, sorting and counting rows
    coop::CooperativeExec: [KeepsRows, KeepsColumns, KeepsOrder, Forwards, Divisible, Streams, Travels, Light, Minor];
    coalesce_partitions::CoalescePartitionsExec as "Gather":
        [KeepsRows, KeepsColumns, KeepsOrder, Forwards, Gathers, Streams, Travels, Light, Minor];
    repartition::RepartitionExec: [KeepsRows, KeepsColumns, Forwards, Streams, Travels, Minor];
    sorts::sort::SortExec: [KeepsRows, KeepsColumns, Travels, Light];
    sorts::sort_preserving_merge::SortPreservingMergeExec as "Merge Append":
        [KeepsRows, KeepsColumns, KeepsOrder, Gathers, Travels, Light];
    sorts::partial_sort::PartialSortExec: [Reusable];
    sorts::partitioned_topk::PartitionedTopKExec: [];
    limit::LocalLimitExec as "Limit": [KeepsRows, KeepsColumns, KeepsOrder, Divisible, Streams, Travels, Light];
    // It may skip rows without having a `fetch`.
    limit::GlobalLimitExec as "Limit": [KeepsColumns, KeepsOrder, Streams, Travels, Light];

    // Computing
    filter::FilterExec: [KeepsOrder, Divisible, Streams, Travels, Light, TakesParameters];
    projection::ProjectionExec: [KeepsOrder, Divisible, Streams, Travels, Light, TakesParameters, Minor];
    async_func::AsyncFuncExec: [];
    unnest::UnnestExec as "ProjectSet": [KeepsOrder, Divisible, Travels];
    aggregates::AggregateExec: [Travels, Light];
    windows::WindowAggExec as "WindowAgg": [KeepsColumns, KeepsOrder, Travels];
    windows::BoundedWindowAggExec as "WindowAgg": [KeepsColumns, KeepsOrder, Travels];

    // Several inputs
    joins::HashJoinExec: [Travels, Light];
    joins::NestedLoopJoinExec as "Nested Loop": [Travels];
    joins::CrossJoinExec as "Nested Loop": [Travels];
    union::UnionExec as "Append": [Travels];
    union::InterleaveExec as "Append": [Reusable];
    recursive_query::RecursiveQueryExec as "Recursive Union": [Copyable];
    materialized_cte::MaterializedCteExec: [Reusable];
    // It travels only as part of a whole plan, together with all readers of its results.
    scalar_subquery::ScalarSubqueryExec as "InitPlan": [Light, Copyable];

    resources::cooperative::InterruptibleExec: [KeepsOrder, Forwards, Reusable, Hidden];
}
