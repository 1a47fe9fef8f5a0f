//! The leaf of a distributed plan: "rows of this table", not yet bound to chunks or to a store.
//!
//! On the coordinator it carries the chunks that survived exclusion, for the fragmenter; they do not travel in the
//! plan's bytes but in `FragmentRequest::scans`. On the node `bind` replaces it. It cannot be executed itself, unless no
//! chunk is left: then it has no rows.
//!
//! Invariant: its partitioning is unknown, never `Hash`. DataFusion would take our slots for its own hash.

use crate::fragment::estimate::Estimate;
use arrow::datatypes::{Field, SchemaRef};
use datafusion::common::stats::Precision;
use datafusion::common::{Result, Statistics};
use datafusion::execution::TaskContext;
use datafusion::logical_expr::Expr;
use datafusion::physical_plan::execution_plan::SchedulingType;
use datafusion::physical_plan::statistics::StatisticsArgs;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, EmptyRecordBatchStream, ExecutionPlan, ExecutionPlanProperties, Partitioning,
    PlanProperties, SendableRecordBatchStream,
};
use definitions::{ChunkDef, Slices, TableDef};
use functions::error::raise;
use proto::{ColumnId, ColumnPredicate, CommitSeq, Error, LastPoint, ReplicaId, ScanWindow};
use semantics::plans::{Plan, unordered};
use semantics::{classify, operator_methods};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;
pub use tree::RelationName;

/// Rows of a chunk and of a plain table when there are no statistics. A plain table beside a hypertable is then
/// the one to build a join's hash table of.
const ROWS_PER_CHUNK: usize = 10_000_000;
const ROWS_PER_TABLE: usize = 1_000;

/// A column of the scan's output. Its field is the schema's at the same place.
#[derive(Debug, Clone, PartialEq)]
pub struct ScannedColumn {
    pub id: ColumnId,
    /// As `ColumnDef::missing`, parsed: what rows written before the column existed hold.
    pub missing: datafusion::common::ScalarValue,
}

/// Only the groups in the first time buckets are of use, of the aggregate above the scan's filters and projections.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct FirstBuckets {
    /// The position of the bucket among the aggregate's keys.
    pub key: usize,
    /// The position of the time among the scan's columns.
    pub time: usize,
    pub width_us: i64,
    /// Otherwise the column has integers, dates or texts. Each value is then a bucket, and all rows are read.
    pub is_of_time: bool,
    pub count: usize,
    pub descending: bool,
    pub nulls_first: bool,
}

/// The coordinator's side of a scan.
#[derive(Debug, Clone)]
pub struct ScanSource {
    pub table: Arc<TableDef>,
    /// The name of the continuous aggregate whose partials the table holds.
    pub aggregate: Option<String>,
    pub chunks: Vec<Arc<ChunkDef>>,
    /// How many chunks the table has; the others were excluded.
    pub chunks_total: usize,
    /// As the statement names the table.
    pub relation: RelationName,
    /// What excluded them, and what the scan's predicates were made of. In a template they have parameters.
    pub filters: Vec<Expr>,
    /// The guess of a widening, which has excluded further chunks.
    pub slices: Option<Slices>,
    /// The snapshot of a table that is read as it was earlier.
    pub as_of: Option<CommitSeq>,
    /// The changes up to that snapshot are read instead of its rows.
    pub window: Option<Arc<ScanWindow>>,
    /// The rows that `filters` leave. `None` if the statement has no statistics of the table.
    pub estimate: Option<Arc<Estimate>>,
}

impl ScanSource {
    /// The name that users know the table by.
    pub fn shown_name(&self) -> &str {
        self.aggregate.as_ref().unwrap_or(&self.table.name)
    }

    fn table_oids(&self, columns: &[ScannedColumn]) -> Arc<[(ReplicaId, u32)]> {
        if columns.iter().all(|column| column.id != ColumnId::TABLE_OID) {
            return Arc::default();
        }
        let mut oids = Vec::new();
        for chunk in &self.chunks {
            let oid = if self.table.hypertable.is_some() { chunk.id.oid() } else { chunk.table.0 };
            oids.extend(chunk.replicas.iter().map(|replica| (replica.id, oid)));
        }
        oids.sort_unstable();
        oids.into()
    }

    pub fn estimated_rows(&self) -> usize {
        if let Some(estimate) = &self.estimate {
            return estimate.rows as usize;
        }
        let is_large = self.table.hypertable.is_some() || self.table.is_partitioned();
        self.chunks.len() * if is_large { ROWS_PER_CHUNK } else { ROWS_PER_TABLE }
    }
}

#[derive(Debug, Clone)]
pub struct ChunkScan {
    /// Its number in the plan.
    pub scan: u32,
    pub columns: Vec<ScannedColumn>,
    /// They travel beside the plan.
    pub predicates: Vec<ColumnPredicate>,
    /// No more rows than this are of use from each stream.
    pub limit: Option<usize>,
    /// Only the last rows are of use.
    pub last_point: Option<LastPoint>,
    pub first_buckets: Option<FirstBuckets>,
    /// The `tableoid` of each replica's rows, sorted by replica. Empty unless that column is read.
    pub table_oids: Arc<[(ReplicaId, u32)]>,
    /// `None` on a node.
    pub source: Option<ScanSource>,
    properties: Arc<PlanProperties>,
}

impl ChunkScan {
    pub fn new(
        scan: u32,
        schema: SchemaRef,
        columns: Vec<ScannedColumn>,
        predicates: Vec<ColumnPredicate>,
        limit: Option<usize>,
        streams: usize,
        source: Option<ScanSource>,
    ) -> ChunkScan {
        assert_eq!(schema.fields().len(), columns.len(), "a field per column");
        let properties = Arc::new(scan_properties(schema, streams));
        let table_oids = source.as_ref().map(|source| source.table_oids(&columns)).unwrap_or_default();
        ChunkScan {
            scan,
            columns,
            predicates,
            limit,
            last_point: None,
            first_buckets: None,
            table_oids,
            source,
            properties,
        }
    }

    pub fn with_source(self, source: ScanSource, predicates: Vec<ColumnPredicate>) -> ChunkScan {
        ChunkScan { table_oids: source.table_oids(&self.columns), source: Some(source), predicates, ..self }
    }

    pub fn with_last_point(self, last_point: Option<LastPoint>) -> ChunkScan {
        ChunkScan { last_point, ..self }
    }

    pub fn with_first_buckets(self, first_buckets: Option<FirstBuckets>) -> ChunkScan {
        ChunkScan { first_buckets, ..self }
    }

    pub fn in_one_stream(self) -> ChunkScan {
        let properties = Arc::new(scan_properties(self.schema(), 1));
        ChunkScan { properties, ..self }
    }

    pub fn streams(&self) -> usize {
        self.properties.partitioning.partition_count()
    }

    pub fn fields(&self) -> impl Iterator<Item = Field> {
        let schema = self.schema();
        (0..schema.fields().len()).map(move |i| schema.field(i).clone())
    }
}

/// Of a scan of chunks, bound or not: rows in no order, in streams that mean nothing. A scan yields between its reads, and says
/// so: DataFusion would otherwise put an operator between it and its filter.
pub fn scan_properties(schema: SchemaRef, streams: usize) -> PlanProperties {
    unordered(schema, streams).with_scheduling_type(SchedulingType::Cooperative)
}

impl DisplayAs for ChunkScan {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ChunkScan: scan={}", self.scan)?;
        if let Some(source) = &self.source {
            write!(f, ", table={}, chunks={}/{}", source.table.name, source.chunks.len(), source.chunks_total)?;
        }
        Ok(())
    }
}

classify!(ChunkScan: [Streams, Light, Copyable, Repeatable]);

impl ExecutionPlan for ChunkScan {
    operator_methods!(name("ChunkScan"), properties, leaf, no_expressions);

    fn statistics_from_inputs(&self, _: &[Arc<Statistics>], _: &StatisticsArgs) -> Result<Arc<Statistics>> {
        let mut statistics = Statistics::new_unknown(&self.schema());
        if let Some(source) = &self.source {
            statistics.num_rows = Precision::Inexact(source.estimated_rows());
        }
        Ok(Arc::new(statistics))
    }

    fn supports_limit_pushdown(&self) -> bool {
        false
    }

    fn with_fetch(&self, limit: Option<usize>) -> Option<Plan> {
        Some(Arc::new(ChunkScan { limit, ..self.clone() }))
    }

    fn fetch(&self) -> Option<usize> {
        self.limit
    }

    fn execute(&self, _: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        if self.source.as_ref().is_some_and(|source| source.chunks.is_empty()) {
            return Ok(Box::pin(EmptyRecordBatchStream::new(self.schema())));
        }
        Err(raise(Error::internal(format!("scan {} was not bound to chunks", self.scan))))
    }
}

/// No leaf may claim that its rows are spread by hash: see the invariant above.
///
/// # Errors
/// `XX000` that names the leaf.
pub fn leaves_declare_no_hash(plan: &dyn ExecutionPlan) -> Result<()> {
    let children = plan.children();
    if children.is_empty() && matches!(plan.output_partitioning(), Partitioning::Hash(..)) {
        return Err(raise(Error::internal(format!("{} declares hash partitioning", plan.name()))));
    }
    children.into_iter().try_for_each(|child| leaves_declare_no_hash(child.as_ref()))
}
