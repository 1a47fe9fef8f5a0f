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
    empty::EmptyExec as "Result": [Streams, Travels, Light, Reusable];
    placeholder_row::PlaceholderRowExec as "Result": [Streams, Travels, Light, Reusable];
    memory::LazyMemoryExec as "Function Scan": [ReadsMuch, Repeatable];
    streaming::StreamingTableExec as "Function Scan": [ReadsMuch];
    work_table::WorkTableExec as "WorkTable Scan": [ReadsMuch];
    materialized_cte::MaterializedCteScanExec: [Repeatable];

    // Moving, sorting and counting rows
    coop::CooperativeExec: [KeepsRows, KeepsColumns, KeepsOrder, Forwards, Divisible, Streams, Travels, Light, Reusable, Minor];
    coalesce_partitions::CoalescePartitionsExec as "Gather":
        [KeepsRows, KeepsColumns, KeepsOrder, Forwards, Gathers, Streams, Travels, Light, Reusable, Minor];
    repartition::RepartitionExec: [KeepsRows, KeepsColumns, Forwards, Streams, Travels, Reusable, Minor];
    sorts::sort::SortExec: [KeepsRows, KeepsColumns, Travels, Light, Reusable];
    sorts::sort_preserving_merge::SortPreservingMergeExec as "Merge Append":
        [KeepsRows, KeepsColumns, KeepsOrder, Gathers, Travels, Light, Reusable];
    sorts::partial_sort::PartialSortExec: [];
    sorts::partitioned_topk::PartitionedTopKExec: [];
    limit::LocalLimitExec as "Limit": [KeepsRows, KeepsColumns, KeepsOrder, Divisible, Streams, Travels, Light, Reusable];
    // It may skip rows without having a `fetch`.
    limit::GlobalLimitExec as "Limit": [KeepsColumns, KeepsOrder, Streams, Travels, Light, Reusable];

    // Computing
    filter::FilterExec: [KeepsOrder, Divisible, Streams, Travels, Light, Reusable, TakesParameters];
    projection::ProjectionExec: [KeepsOrder, Divisible, Streams, Travels, Light, Reusable, TakesParameters, Minor];
    async_func::AsyncFuncExec: [];
    unnest::UnnestExec as "ProjectSet": [KeepsOrder, Divisible, Travels];
    aggregates::AggregateExec: [Travels, Light, Reusable];
    windows::WindowAggExec as "WindowAgg": [KeepsColumns, KeepsOrder, Travels];
    windows::BoundedWindowAggExec as "WindowAgg": [KeepsColumns, KeepsOrder, Travels];

    // Several inputs
    joins::HashJoinExec: [Travels, Light];
    joins::NestedLoopJoinExec as "Nested Loop": [Travels];
    joins::CrossJoinExec as "Nested Loop": [Travels];
    union::UnionExec as "Append": [Travels];
    union::InterleaveExec as "Append": [];
    recursive_query::RecursiveQueryExec as "Recursive Union": [];
    materialized_cte::MaterializedCteExec: [];
    // It travels only as part of a whole plan, together with all readers of its results.
    scalar_subquery::ScalarSubqueryExec as "InitPlan": [Light, Copyable, Reusable];

    resources::cooperative::InterruptibleExec: [KeepsOrder, Forwards, Hidden];
}
