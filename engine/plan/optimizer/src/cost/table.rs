//! What is known about a table, and how many rows a scan of it yields. Conditions on different columns count as independent,
//! unless the columns rise together: a year of a calendar is also a short range of its keys.

use crate::cost::column::{ColumnStatistics, hull};
use crate::cost::formulas::{PATTERN, RANGE, filtered};
use crate::cost::logical::selectivity;
use arrow::datatypes::{DataType, Schema};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::{Expr, Operator};
use definitions::{ChunkDef, SharedMap, TableDef};
use exec::fragment::comparisons::{compared, scalar};
use exec::fragment::estimate::{ColumnEstimate, Confidence, Estimate, Origin};
use exec::fragment::scan::ScanSource;
use proto::statistics::{ChunkExtent, ScalarKind, sample_key};
use proto::{ChunkId, ColumnId, ColumnPredicate, KeyList, PredicateKind, Scalar, TimeRanges};
use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;
use types::PgType;
use types::calendar::US_PER_DAY;

/// A sample may miss so many.
const SAMPLED_SHARE_MIN: f64 = 0.001;
/// A chunk whose newest row was younger than this when it was counted is taken to have grown since, at its former rate.
const GROWING_US: u64 = 600_000_000;

#[derive(Clone, Default)]
pub struct TableStatistics {
    pub(crate) chunks: SharedMap<ChunkId, ChunkExtent>,
    pub rows: f64,
    pub(crate) columns: HashMap<ColumnId, Arc<ColumnStatistics>>,
    pub(crate) counted_us: i64,
    /// Whether all nodes have answered.
    pub(crate) is_complete: bool,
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

    /// The least and the greatest sample key.
    fn range(&self) -> Option<(i64, i64)> {
        match self.values {
            Some(values) => hull(values.iter().map(|value| sample_key(&value)).map(|key| (key, key))),
            None => hull(self.keys.as_ref()?.iter().map(|range| (range.start(), range.end() - 1))),
        }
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

/// The part of a table that the conditions on its rising columns leave.
struct Stretch {
    share: f64,
    /// Where it begins and ends, from 0 to 1.
    ranks: Option<(f64, f64)>,
}

impl Stretch {
    fn narrow(&mut self, share: f64, ranks: Option<(f64, f64)>) {
        if share < self.share {
            *self = Stretch { share, ranks };
        }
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
        let mut predicates = Cow::Borrowed(predicates);
        let mut others = Vec::from_iter(others);
        others.retain(|condition| of_decimal(table, condition).map(|found| predicates.to_mut().push(found)).is_none());
        let predicates = &*predicates;
        let times = table.stored_time().and_then(|time| Allowed::of(time, predicates).keys);
        let (rows, time_range) = self.rows_within(&source.chunks, times.as_ref(), now_us);
        let mut estimate = Estimate::of_rows(rows, schema, Confidence::Counted);
        estimate.is_spread = table.hypertable.is_some() || table.is_partitioned();
        let (sort, mut share) = (table.layout().sort, 1.0);
        let by_time = if times.is_some() { rows / self.rows.max(1.0) } else { 1.0 };
        let (mut stretch, mut rising) = (Stretch { share: by_time, ranks: None }, Vec::new());
        for (at, (field, column)) in schema.fields().iter().zip(&mut estimate.columns).enumerate() {
            column.origin = Origin { has_events: table.hypertable.is_some(), ..Origin::of(self.rows) };
            let Some(id) = table.column(field.name()).map(|column| column.id) else { continue };
            let (known, mut allowed) = (self.columns.get(&id).map(|known| &**known), Allowed::of(id, predicates));
            let (mut range, wanted) = (known.and_then(|known| known.range), allowed.range());
            if let Some(known) = known {
                (column.distinct, column.is_even) = (known.distinct, known.is_even);
                column.is_rising =
                    if column.origin.has_events { known.rises_with_time } else { known.rises_with_position };
                if *field.data_type() == DataType::Utf8 {
                    column.bytes = known.text_bytes + size_of::<i32>() as f64;
                }
            }
            column.is_clustered = sort.len() > 1 && sort[0] == id;
            if Some(id) == table.stored_time() {
                (range, allowed.keys) = (time_range, None);
                column.distinct = (column.distinct * known.map_or(1.0, |_| by_time)).max(1.0);
            }
            let own = allowed.apply(known, column);
            share *= own.map_or(1.0, |own| (own * concentration(table, id, &allowed)).min(1.0));
            let (min, max) = wanted.unwrap_or((i64::MIN, i64::MAX));
            set_range(column, field.data_type(), range.map(|all| (all.0.max(min), all.1.min(max))));
            match (known.filter(|_| column.is_rising), own) {
                (Some(known), Some(own)) => {
                    // The narrowest of these conditions implies the others.
                    share /= own.max(stretch.share).clamp(f64::MIN_POSITIVE, 1.0);
                    stretch.narrow(own, wanted.filter(|_| column.range.is_some()).map(|keys| known.ranks_of(keys)));
                }
                (Some(known), None) if wanted.is_none() => rising.push((at, known)),
                _ => {}
            }
        }
        if table.is_partitioned() {
            // The same conditions have excluded the other partitions.
            share = (share * self.rows / estimate.rows).min(1.0);
        }
        if !others.is_empty() {
            let schema = DFSchema::try_from(schema.clone()).ok()?;
            for condition in &others {
                let own =
                    self.sampled_share(table, condition).unwrap_or_else(|| selectivity(condition, &schema, &estimate));
                let read = condition.column_refs();
                let rises = |name: &String| rising.iter().any(|(at, _)| schema.field(*at).name() == name);
                if read.len() == 1 && read.iter().all(|column| rises(&column.name)) {
                    stretch.narrow(own, None);
                }
                share *= own;
            }
        }
        for (at, known) in rising.into_iter().filter(|_| stretch.share < 1.0) {
            let column = &mut estimate.columns[at];
            column.narrow(stretch.share);
            if let Some(keys) = stretch.ranks.and_then(|ranks| known.keys_at(ranks)) {
                column.is_even = known.is_even;
                set_range(column, schema.field(at).data_type(), Some(keys));
            }
        }
        Some(if predicates.is_empty() && others.is_empty() { estimate } else { filtered(estimate, share) })
    }

    /// The share of rows that pass `IS NULL`, `IS NOT NULL` or `<>`.
    fn sampled_share(&self, table: &TableDef, condition: &Expr) -> Option<f64> {
        let known = |tested: &Expr| self.columns.get(&table.column(&tested.try_as_col()?.name)?.id);
        let share = match condition {
            Expr::IsNull(tested) => 1.0 - known(tested)?.valid,
            Expr::IsNotNull(tested) => known(tested)?.valid,
            Expr::BinaryExpr(both) if both.op == Operator::NotEq => {
                let (known, value) = (known(&both.left)?, both.right.as_literal()?);
                known.valid * (1.0 - known.share_of(&scalar(value, &value.data_type())?))
            }
            _ => return None,
        };
        Some(share.max(SAMPLED_SHARE_MIN))
    }

    /// The rows of the chunks at these times, and the first and the last of their times.
    fn rows_within(
        &self,
        chunks: &[Arc<ChunkDef>],
        times: Option<&TimeRanges>,
        now_us: i64,
    ) -> (f64, Option<(i64, i64)>) {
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
        (rows, (first <= last).then_some((first, last)))
    }
}

/// A comparison of a decimal column with a constant, in floats. That is too rough for a scan, but it is how decimals are sampled.
fn of_decimal(table: &TableDef, condition: &Expr) -> Option<ColumnPredicate> {
    let Expr::BinaryExpr(both) = condition else { return None };
    let ScalarValue::Decimal128(Some(digits), _, scale) = *both.right.as_literal()? else { return None };
    let kind = compared(both.op, Scalar::Float(digits as f64 / 10_f64.powi(scale.into())))?;
    Some(ColumnPredicate { column: table.column(&both.left.try_as_col()?.name)?.id, kind })
}

/// Only integers, dates and times get one.
fn set_range(column: &mut ColumnEstimate, ty: &DataType, keys: Option<(i64, i64)>) {
    let Some((min, max)) = keys.filter(|(min, max)| min <= max && (ty.is_integer() || ty.is_temporal())) else {
        return;
    };
    let unit = if *ty == DataType::Date32 { US_PER_DAY as f64 } else { 1.0 };
    column.range = Some((min as f64 * unit, max as f64 * unit));
    column.distinct = column.distinct.min(max.abs_diff(min) as f64 + 1.0);
}

/// How many times more common some values of the space column are in the chunks that can hold them than in the whole table.
fn concentration(table: &TableDef, column: ColumnId, allowed: &Allowed<'_>) -> f64 {
    let space = table.hypertable.as_ref().and_then(|own| own.space.as_ref()).filter(|space| space.column == column);
    space
        .zip(allowed.values)
        .map_or(1.0, |(space, values)| (f64::from(space.hash_slices) / values.len().max(1) as f64).max(1.0))
}
