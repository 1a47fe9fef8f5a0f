//! What filters say about single columns: a conservative extraction of ranges and value lists from logical
//! expressions, and the chunks they exclude. It is not a filter: the conditions stay in the plan.
//!
//! Invariants
//! - Whatever is not understood says nothing, so no matching row is ever excluded.

mod calendar_bounds;

use arrow::array::ArrayRef;
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::{Between, BinaryExpr, Expr, Operator};
use definitions::placement::slot_of_value;
use definitions::{ChunkDef, Hypertable, Slices, TableChunks, TableDef};
use exec::fragment::comparisons::{compared, is_same_kind, scalar, united};
use functions::ScalarKind;
use functions::internal::in_set;
use functions::time::uuid_v7;
use proto::{ColumnId, ColumnPredicate, PredicateKind, Scalar, Slot, SlotSet, TimeRange, TimeRanges};
use semantics::continuous::{bucket_of, compared_times, ranges_of};
use semantics::plans::TreeWalk;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::{PgType, uuid_time};

const DAY_US: i64 = 86_400_000_000;

/// The conjunctive bounds on columns of `table` that `filters` imply in the session's `zone`.
pub fn predicates(table: &TableDef, zone: &str, filters: &[Expr]) -> Vec<ColumnPredicate> {
    let mut found = Vec::new();
    filters.iter().for_each(|filter| collect(table, zone, filter, &mut found));
    found
}

/// The lists that `filters` give for `citext` columns, in any case. They can exclude chunks, whose rows are placed by their folded
/// values, but a scan must not get them.
pub fn caseless_lists(table: &TableDef, zone: &str, filters: &[Expr]) -> Vec<ColumnPredicate> {
    let is_caseless = |column: &definitions::ColumnDef| column.ty == PgType::Citext;
    if !table.columns.iter().any(is_caseless) {
        return Vec::new();
    }
    let bare = |part: Expr| match part {
        // `lower` is the key by which a `citext` is compared.
        Expr::ScalarFunction(mut call)
            if ScalarKind::of(&call.func) == ScalarKind::Lower && call.args[0].try_as_col().is_some() =>
        {
            Ok(Transformed::yes(call.args.remove(0)))
        }
        part => Ok(Transformed::no(part)),
    };
    let filters = filters.iter().filter_map(|filter| Some(filter.clone().transform_up(bare).ok()?.data));
    let mut found = predicates(table, zone, &filters.collect::<Vec<_>>());
    found.retain(|it| {
        matches!(it.kind, PredicateKind::OneOf(_)) && table.column_by_id(it.column).is_some_and(is_caseless)
    });
    found
}

fn collect(table: &TableDef, zone: &str, filter: &Expr, found: &mut Vec<ColumnPredicate>) {
    match filter {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::And, right }) => {
            collect(table, zone, left, found);
            collect(table, zone, right, found);
        }
        Expr::BinaryExpr(BinaryExpr { op: Operator::Or, .. }) => found.extend(one_of_several(table, zone, filter)),
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match (literal(left), literal(right)) {
            (None, Some(value)) => found.extend(comparison(table, zone, left, *op, value)),
            (Some(value), None) => found.extend(op.swap().and_then(|op| comparison(table, zone, right, op, value))),
            _ => {}
        },
        Expr::Between(Between { expr, negated: false, low, high }) => {
            found.extend(literal(low).and_then(|low| comparison(table, zone, expr, Operator::GtEq, low)));
            found.extend(literal(high).and_then(|high| comparison(table, zone, expr, Operator::LtEq, high)));
        }
        Expr::InList(InList { expr, list, negated: false }) => {
            found.extend(in_list(table, expr, list));
        }
        _ if let Some((expr, values)) = in_set::parts(filter) => found.extend(of_set(table, expr, values)),
        _ => found.extend(ranges_of(filter).and_then(|(time, ranges)| within(table, time, ranges))),
    }
}

/// As [`bucket_of`]. Bounds follow only from buckets of a column and of its buckets, which all have the column's type.
fn bucket_in<'a>(table: &TableDef, expr: &'a Expr) -> Option<(definitions::continuous::Bucket, &'a Expr)> {
    let Expr::ScalarFunction(_) = expr else { return None };
    bucket_of(expr, &table.column(&expr.column_refs().into_iter().next()?.name)?.ty.arrow())
}

/// A time, or its bucket, lies in these ranges.
fn within(table: &TableDef, expr: &Expr, ranges: &TimeRanges) -> Option<ColumnPredicate> {
    if let Some((bucket, time)) = bucket_in(table, expr) {
        // Of a bucket's bucket it is the same column.
        let column = table.column(&time.column_refs().into_iter().next()?.name)?;
        let ty = if column.ty == PgType::Uuid { &PgType::Timestamptz } else { &column.ty };
        return bucket.suits(&ty.arrow()).then(|| within(table, time, &bucket.times_of(ranges)))?;
    }
    if let Some(uuid) = uuid_v7::source_of(expr) {
        let column = table.column(&uuid.try_as_col()?.name).filter(|column| column.ty == PgType::Uuid)?;
        let min = Some(Scalar::Text(uuid_time::lowest(ranges.iter().next()?.start())));
        let max = Some(Scalar::Text(uuid_time::highest(ranges.iter().next_back()?.end() - 1)));
        return Some(ColumnPredicate { column: column.id, kind: PredicateKind::Range { min, max } });
    }
    let column = table.column(&expr.try_as_col()?.name)?;
    let stored = |us: i64| match column.ty.arrow() {
        DataType::Date32 if types::is_finite(us) => (us - 1).div_euclid(DAY_US) + 1,
        _ => us,
    };
    let ranges = ranges.iter().filter_map(|range| TimeRange::new(stored(range.start()), stored(range.end())));
    Some(ColumnPredicate { column: column.id, kind: PredicateKind::Within(ranges.collect()) })
}

fn literal(expr: &Expr) -> Option<&ScalarValue> {
    match expr {
        Expr::Literal(value, _) => Some(value),
        Expr::Alias(alias) => literal(&alias.expr),
        _ => None,
    }
}

/// The column behind `expr`, and the type it has there. A cast of a date to a timestamp is looked through.
fn column(table: &TableDef, expr: &Expr) -> Option<(ColumnId, DataType, Exactness)> {
    match expr {
        Expr::Column(column) => match table.column(&column.name) {
            Some(column) => Some((column.id, column.ty.arrow(), Exactness::AsIs)),
            None => (column.name == "ctid").then(|| (ColumnId::CTID, PgType::Tid.arrow(), Exactness::AsIs)),
        },
        Expr::Cast(cast) if matches!(cast.field.data_type(), DataType::Timestamp(..)) => date_column(table, &cast.expr),
        Expr::ScalarFunction(call) => match call.args.as_slice() {
            [date] if matches!(ScalarKind::of(&call.func), ScalarKind::CastTimestamp | ScalarKind::CastTimestamptz) => {
                date_column(table, date)
            }
            _ => None,
        },
        _ => None,
    }
}

fn date_column(table: &TableDef, expr: &Expr) -> Option<(ColumnId, DataType, Exactness)> {
    let Expr::Column(inner) = expr else { return None };
    let column = table.column(&inner.name)?;
    (column.ty.arrow() == DataType::Date32).then_some((column.id, DataType::Date32, Exactness::DateAsTimestamp))
}

#[derive(Clone, Copy, PartialEq)]
enum Exactness {
    AsIs,
    /// Midnight of the date, in whatever zone the session has: bounds are widened by a day.
    DateAsTimestamp,
}

fn comparison(table: &TableDef, zone: &str, expr: &Expr, op: Operator, value: &ScalarValue) -> Option<ColumnPredicate> {
    if bucket_in(table, expr).is_some() || uuid_v7::source_of(expr).is_some() {
        return within(table, expr, &compared_times(op, value)?);
    }
    let Some((column, ty, exactness)) = column(table, expr) else {
        return calendar_bounds::implied(table, expr, op, value, zone);
    };
    let kind = match exactness {
        Exactness::AsIs => compared(op, scalar(value, &ty)?)?,
        Exactness::DateAsTimestamp => {
            let Scalar::Int(us) = timestamp_us(value)? else { return None };
            let day = us.div_euclid(DAY_US);
            let (before, after) = (Scalar::Int(day.saturating_sub(1)), Scalar::Int(day.saturating_add(2)));
            match op {
                Operator::Eq => PredicateKind::Range { min: Some(before), max: Some(after) },
                Operator::Gt | Operator::GtEq => PredicateKind::Range { min: Some(before), max: None },
                Operator::Lt | Operator::LtEq => PredicateKind::Range { min: None, max: Some(after) },
                _ => return None,
            }
        }
    };
    Some(ColumnPredicate { column, kind })
}

fn in_list(table: &TableDef, expr: &Expr, list: &[Expr]) -> Option<ColumnPredicate> {
    let (column, ty, Exactness::AsIs) = column(table, expr)? else { return None };
    let values = list.iter().map(literal).collect::<Option<Vec<_>>>()?;
    let values = values.into_iter().filter(|value| !value.is_null()).map(|value| scalar(value, &ty));
    Some(ColumnPredicate { column, kind: PredicateKind::OneOf(values.collect::<Option<_>>()?) })
}

fn of_set(table: &TableDef, expr: &Expr, values: &ArrayRef) -> Option<ColumnPredicate> {
    // An array of `bigint` beside an `integer` column has widened the column. Values that it cannot hold match no row.
    let (expr, values) = match expr {
        Expr::Cast(widened) if values.data_type().is_integer() => {
            let ty = table.column(&widened.expr.try_as_col()?.name)?.ty.arrow();
            (&*widened.expr, ty.is_integer().then(|| arrow::compute::cast(values, &ty).ok())??)
        }
        _ => (expr, Arc::clone(values)),
    };
    let (column, ty, Exactness::AsIs) = column(table, expr)? else { return None };
    is_same_kind(&ty, values.data_type()).then_some(())?;
    Some(ColumnPredicate { column, kind: PredicateKind::covering(&values, usize::MAX)? })
}

/// What the terms of an `OR` have in common, as in `a = 1 OR a IN (3, 4)`, `(a, b) IN ((1, 2), (3, 4))` or `(a, b) > (1, 2)`.
fn one_of_several(table: &TableDef, zone: &str, filter: &Expr) -> Vec<ColumnPredicate> {
    let (mut open, mut terms) = (vec![filter], Vec::new());
    while let Some(term) = open.pop() {
        match term {
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => open.extend([&**left, &**right]),
            _ => terms.push(predicates(table, zone, std::slice::from_ref(term))),
        }
    }
    let columns = terms[0].iter().map(|predicate| predicate.column).collect::<BTreeSet<_>>();
    let common = columns.into_iter().filter_map(|column| {
        let own = terms.iter().map(|term| term.iter().filter(|it| it.column == column).map(|it| &it.kind).collect());
        Some(ColumnPredicate { column, kind: united(&own.collect::<Vec<Vec<_>>>())? })
    });
    common.collect()
}

fn timestamp_us(value: &ScalarValue) -> Option<Scalar> {
    Some(Scalar::Int(match value {
        ScalarValue::TimestampSecond(Some(v), _) => v.saturating_mul(1_000_000),
        ScalarValue::TimestampMillisecond(Some(v), _) => v.saturating_mul(1_000),
        ScalarValue::TimestampMicrosecond(Some(v), _) => *v,
        ScalarValue::TimestampNanosecond(Some(v), _) => v.div_euclid(1_000),
        _ => return None,
    }))
}

/// The chunks that may hold rows satisfying all `predicates`.
pub fn surviving(table: &TableDef, chunks: &TableChunks, predicates: &[ColumnPredicate]) -> Vec<Arc<ChunkDef>> {
    surviving_in(None, table, chunks, predicates)
}

pub fn surviving_in(
    slices: Option<Slices>,
    table: &TableDef,
    chunks: &TableChunks,
    predicates: &[ColumnPredicate],
) -> Vec<Arc<ChunkDef>> {
    if let Some((scheme, slices)) = table.partition.scheme.as_ref().zip(slices)
        && scheme.ordering_column(table).is_some()
    {
        let each = scheme.surviving_in_order(table, predicates, slices.are_newest).map(|it| chunks.of_partitions(&it));
        return each.filter(|chunks| !chunks.is_empty()).take(slices.count).flatten().collect();
    }
    if let Some(scheme) = table.partition.scheme.as_ref().filter(|_| !predicates.is_empty()) {
        return chunks.of_partitions(&scheme.surviving(table, predicates));
    }
    let Some(hypertable) = &table.hypertable else { return chunks.all() };
    let times = time_bounds(table, hypertable, predicates);
    let slots = slot_bounds(table, hypertable, predicates);
    chunks.matching_in(slices, &times, |chunk| slots.iter().all(|set| set.overlaps(&chunk.slots)))
}

/// Bounds on the time dimension, in the units of chunk ranges.
fn time_bounds(table: &TableDef, hypertable: &Hypertable, predicates: &[ColumnPredicate]) -> Vec<TimeRanges> {
    let inclusive = |min: i64, max: i64| TimeRanges::between(min.min(i64::MAX - 1), max.saturating_add(1));
    let days = table.column_by_id(hypertable.time_column).is_some_and(|c| c.ty.arrow() == DataType::Date32);
    let units = |value: &Scalar| match value {
        Scalar::Int(v) if days => Some(v.saturating_mul(DAY_US)),
        Scalar::Int(v) => Some(*v),
        Scalar::Text(uuid) => uuid_time::prefix_us(uuid),
        _ => None,
    };
    let bound = |predicate: &ColumnPredicate| match &predicate.kind {
        PredicateKind::Range { min, max } => {
            Some(inclusive(min.as_ref().map_or(Some(i64::MIN), units)?, max.as_ref().map_or(Some(i64::MAX), units)?))
        }
        PredicateKind::OneOf(values) => {
            let point = |time: i64| TimeRange::new(time.min(i64::MAX - 1), time.saturating_add(1));
            values.iter().map(|value| point(units(&value)?)).collect()
        }
        PredicateKind::Test(_) | PredicateKind::AnyOf(_) | PredicateKind::Indexed(_) => None,
        PredicateKind::Within(ranges) => {
            let units = |time| units(&Scalar::Int(time));
            ranges.iter().map(|range| TimeRange::new(units(range.start())?, units(range.end())?)).collect()
        }
    };
    predicates.iter().filter(|p| p.column == hypertable.time_column).filter_map(bound).collect()
}

fn slot_bounds(table: &TableDef, hypertable: &Hypertable, predicates: &[ColumnPredicate]) -> Vec<SlotSet> {
    let Some(space) = &hypertable.space else { return Vec::new() };
    let slot = slot_by(table, space.column);
    let slots = |predicate: &ColumnPredicate| match &predicate.kind {
        PredicateKind::OneOf(values) => Some(values.iter().map(|value| slot(&value)).collect()),
        PredicateKind::Range { .. }
        | PredicateKind::Within(_)
        | PredicateKind::Test(_)
        | PredicateKind::AnyOf(_)
        | PredicateKind::Indexed(_) => None,
    };
    predicates.iter().filter(|p| p.column == space.column).filter_map(slots).collect()
}

/// Takes the keys that none of the chunks can hold out of the lists of the space column.
pub fn keep_keys_of(chunks: &[&Arc<ChunkDef>], table: &TableDef, predicates: &mut [ColumnPredicate]) {
    let Some(space) = table.hypertable.as_ref().and_then(|hypertable| hypertable.space.as_ref()) else { return };
    let (slot, mut sets) = (slot_by(table, space.column), Vec::<&SlotSet>::new());
    for chunk in chunks {
        if !sets.contains(&&chunk.slots) {
            sets.push(&chunk.slots);
        }
    }
    let is_held = |slot: Slot| sets.iter().any(|set| set.contains(slot));
    for predicate in predicates.iter_mut().filter(|predicate| predicate.column == space.column) {
        if let PredicateKind::OneOf(keys) = &mut predicate.kind {
            let held = keys.iter().filter(|key| is_held(slot(key))).collect();
            *keys = held;
        }
    }
}

fn slot_by(table: &TableDef, space: ColumnId) -> impl Fn(&Scalar) -> Slot {
    let folding = table.column_by_id(space).and_then(|column| column.ty.folding());
    move |value: &Scalar| match (value, folding) {
        (Scalar::Text(text), Some(fold)) => slot_of_value(&Scalar::Text(fold(text))),
        _ => slot_of_value(value),
    }
}
