//! What is known about a table, and how many rows a scan of it yields. Conditions on different columns count as independent.

use crate::formulas::{PATTERN, RANGE, filtered};
use crate::logical::selectivity;
use arrow::datatypes::{DataType, Schema};
use datafusion::common::DFSchema;
use datafusion::logical_expr::Expr;
use definitions::{ChunkDef, SharedMap, TableDef};
use exec::fragment::estimate::{ColumnEstimate, Confidence, Estimate};
use exec::fragment::scan::ScanSource;
use proto::statistics::{ChunkExtent, ColumnSample, ScalarKind, sample_key};
use proto::{ChunkId, ColumnId, ColumnPredicate, KeyList, PredicateKind, Scalar, TimeRanges};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use types::PgType;
use types::calendar::US_PER_DAY;

const QUANTILES_MAX: usize = 1_024;
/// A value that is this many of the quantiles is a common one, and they tell its share.
const COMMON_QUANTILES_MIN: usize = 4;
/// A chunk whose newest row was younger than this when it was counted is taken to have grown since, at its former rate.
const GROWING_US: u64 = 600_000_000;

#[derive(Clone, Default)]
pub struct TableStatistics {
    pub(crate) chunks: SharedMap<ChunkId, ChunkExtent>,
    pub(crate) rows: f64,
    pub(crate) columns: HashMap<ColumnId, Arc<ColumnStatistics>>,
    pub(crate) counted_us: i64,
    /// Whether all nodes have answered.
    pub(crate) is_complete: bool,
}

pub(crate) struct ColumnStatistics {
    /// The size of the table and the time when the sample was taken.
    pub rows: f64,
    pub sampled: Duration,
    distinct: f64,
    /// The share of rows that are not NULL.
    valid: f64,
    /// Evenly spaced keys of the sorted sample.
    quantiles: Vec<i64>,
    text_bytes: f64,
}

/// `None` for a type that is not sampled.
pub(crate) fn kind_of(ty: &PgType) -> Option<ScalarKind> {
    match ty.arrow() {
        DataType::Utf8 if !matches!(ty, PgType::Json | PgType::Jsonb) => Some(ScalarKind::Text),
        DataType::Float32 | DataType::Float64 | DataType::Decimal128(..) => Some(ScalarKind::Float),
        DataType::Boolean | DataType::Date32 | DataType::Time64(_) | DataType::Timestamp(..) => Some(ScalarKind::Int),
        ty => ty.is_integer().then_some(ScalarKind::Int),
    }
}

impl ColumnStatistics {
    pub fn of(ColumnSample { mut keys, nulls_count, text_bytes }: ColumnSample, rows: f64, sampled: Duration) -> Self {
        keys.sort_unstable();
        let count = (keys.len() as f64).max(1.0);
        let valid = count / (count + nulls_count as f64);
        let seen = keys.chunk_by(|a, b| a == b).count() as f64;
        let [once, twice] =
            [1, 2].map(|times| keys.chunk_by(|a, b| a == b).filter(|run| run.len() == times).count() as f64);
        // Chao's estimator for a sample without replacement. Unlike PostgreSQL's, it is not misled by a few very common values.
        let unsampled = (rows * valid - count).max(0.0);
        let unseen = once * once * unsampled / (2.0 * twice * unsampled + once * count).max(1.0);
        let distinct = (seen + unseen).max(1.0);
        let quantiles = keys.iter().copied().step_by(keys.len().div_ceil(QUANTILES_MAX).max(1)).collect();
        ColumnStatistics { rows, sampled, distinct, valid, quantiles, text_bytes: text_bytes as f64 * valid / count }
    }

    /// How many quantiles are between these keys, both included.
    fn between(&self, min: i64, max: i64) -> usize {
        self.quantiles.partition_point(|key| *key <= max) - self.quantiles.partition_point(|key| *key < min)
    }

    fn share_of(&self, value: &Scalar) -> f64 {
        let (key, all) = (sample_key(value), self.quantiles.len().max(1) as f64);
        match self.between(key, key) {
            count if count >= COMMON_QUANTILES_MIN => count as f64 / all,
            count => (1.0 / self.distinct).min((count + 1) as f64 / all),
        }
    }

    fn share_within(&self, keys: &TimeRanges) -> f64 {
        let count = keys.iter().map(|range| self.between(range.start(), range.end() - 1)).sum::<usize>();
        (count as f64).max(0.5) / self.quantiles.len().max(1) as f64
    }
}

/// What the predicates allow in one column.
#[derive(Default)]
struct Allowed<'a> {
    values: Option<&'a KeyList>,
    /// Of numbers, as sample keys.
    keys: Option<TimeRanges>,
    has_text_range: bool,
}

impl<'a> Allowed<'a> {
    fn of(column: ColumnId, predicates: &'a [ColumnPredicate]) -> Allowed<'a> {
        let is_number = |bound: &Scalar| matches!(bound, Scalar::Int(_) | Scalar::Float(_));
        let mut allowed = Allowed::default();
        for predicate in predicates.iter().filter(|predicate| predicate.column == column) {
            match &predicate.kind {
                PredicateKind::OneOf(values) => allowed.values = Some(values),
                PredicateKind::Within(keys) => allowed.narrow(keys.clone()),
                PredicateKind::Range { min, max } if min.iter().chain(max).all(is_number) => {
                    let (min, max) =
                        (min.as_ref().map_or(i64::MIN, sample_key), max.as_ref().map_or(i64::MAX, sample_key));
                    allowed.narrow(TimeRanges::between(min, max.saturating_add(1)));
                }
                _ => allowed.has_text_range = true,
            }
        }
        allowed
    }

    fn narrow(&mut self, keys: TimeRanges) {
        self.keys = Some(self.keys.iter().fold(keys, |keys, known| keys.intersection(known)));
    }

    /// The share of the rows that pass, if there is a condition. Lowers the distinct values of `column` accordingly.
    fn apply(&self, known: Option<&ColumnStatistics>, column: &mut ColumnEstimate) -> Option<f64> {
        let share = match (self.values, &self.keys, known) {
            (Some(values), _, Some(known)) => values.iter().map(|value| known.share_of(&value)).sum::<f64>(),
            (Some(values), _, None) => values.len() as f64 / column.distinct,
            (_, Some(keys), _) => known.map_or(RANGE, |known| known.share_within(keys)),
            _ if self.has_text_range => PATTERN,
            _ => return None,
        };
        column.distinct =
            self.values.map_or(column.distinct * share, |values| values.len() as f64).clamp(1.0, column.distinct);
        Some(share * known.map_or(1.0, |known| known.valid))
    }
}

impl TableStatistics {
    /// The rows that pass `predicates` and the `others` of the scan's conditions. `None` if no chunk has been counted.
    pub fn scan(
        &self,
        source: &ScanSource,
        schema: &Schema,
        predicates: &[ColumnPredicate],
        others: &[Expr],
        now_us: i64,
    ) -> Option<Estimate> {
        if self.chunks.is_empty() {
            return None;
        }
        let table = &*source.table;
        let times = table.stored_time().and_then(|time| Allowed::of(time, predicates).keys);
        let (rows, time_span) = self.rows_within(&source.chunks, times.as_ref(), now_us);
        let mut estimate = Estimate::of_rows(rows, schema, Confidence::Counted);
        estimate.is_spread = table.hypertable.is_some() || table.is_partitioned();
        let (sort, mut share) = (table.layout().sort, 1.0);
        for (field, column) in schema.fields().iter().zip(&mut estimate.columns) {
            let Some(id) = table.column(field.name()).map(|column| column.id) else { continue };
            let (known, mut allowed) = (self.columns.get(&id).map(|known| &**known), Allowed::of(id, predicates));
            if let Some(known) = known {
                column.distinct = known.distinct;
                match (field.data_type(), &known.quantiles[..]) {
                    (DataType::Utf8, _) => column.bytes = known.text_bytes + size_of::<i32>() as f64,
                    (DataType::Timestamp(..), [min, .., max]) => column.span = Some(max.abs_diff(*min) as f64),
                    _ => {}
                }
            }
            column.is_clustered = sort.len() > 1 && sort[0] == id;
            if Some(id) == table.stored_time() {
                let unit = if *field.data_type() == DataType::Date32 { US_PER_DAY } else { 1 };
                column.span = time_span.map(|span| span * unit as f64);
                if allowed.keys.take().is_some() {
                    column.distinct = (column.distinct * rows / self.rows.max(1.0)).max(1.0);
                }
            }
            share *=
                allowed.apply(known, column).map_or(1.0, |own| (own * concentration(table, id, &allowed)).min(1.0));
        }
        if table.is_partitioned() {
            // The same conditions have excluded the other partitions.
            share = (share * self.rows / estimate.rows).min(1.0);
        }
        if !others.is_empty() {
            let schema = DFSchema::try_from(schema.clone()).ok()?;
            share *= others.iter().map(|condition| selectivity(condition, &schema, &estimate)).product::<f64>();
        }
        Some(if predicates.is_empty() && others.is_empty() { estimate } else { filtered(estimate, share) })
    }

    /// The rows of the chunks at these times, and the time from the first of them to the last.
    fn rows_within(&self, chunks: &[Arc<ChunkDef>], times: Option<&TimeRanges>, now_us: i64) -> (f64, Option<f64>) {
        let (mut rows, mut first, mut last) = (0.0, i64::MAX, i64::MIN);
        let all = TimeRanges::all();
        for chunk in chunks {
            let extent = self.chunks.get(&chunk.id);
            let count = extent.map_or(self.rows / self.chunks.len() as f64, |extent| extent.rows as f64);
            let Some((min, max)) = extent.and_then(|extent| extent.time) else {
                rows += count;
                continue;
            };
            let is_growing = times.is_some() && max.abs_diff(self.counted_us) < GROWING_US;
            let newest = if is_growing { max + (now_us - self.counted_us).max(0) } else { max };
            let mut covered = 0.0;
            for range in times.unwrap_or(&all).iter() {
                let (start, end) = (range.start().max(min), (range.end() - 1).min(newest));
                if start <= end {
                    covered += end.abs_diff(start) as f64 + 1.0;
                    (first, last) = (first.min(start), last.max(end));
                }
            }
            rows += count * f64::min(covered / (max.abs_diff(min) as f64 + 1.0), 1.0);
        }
        (rows, (first <= last).then(|| last.abs_diff(first) as f64))
    }
}

/// How many times more common some values of the space column are in the chunks that can hold them than in the whole table.
fn concentration(table: &TableDef, column: ColumnId, allowed: &Allowed<'_>) -> f64 {
    let space = table.hypertable.as_ref().and_then(|own| own.space.as_ref()).filter(|space| space.column == column);
    space
        .zip(allowed.values)
        .map_or(1.0, |(space, values)| (f64::from(space.hash_slices) / values.len().max(1) as f64).max(1.0))
}
