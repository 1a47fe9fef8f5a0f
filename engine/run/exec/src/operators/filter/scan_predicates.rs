//! Passes a filter's conditions on single columns to the scan below it. The store evaluates them once for each series or dictionary
//! entry, and decodes the other columns only for the rows that are left. Its indexes get what `indexes` makes of the whole condition.
//!
//! The filter stays, and it alone reports errors: the store also has values that the statement does not see. Only the filter right
//! above the scan is used, so a query's own conditions never pass the filter of a row-level policy.

use super::json_substrings::JsonSubstrings;
use crate::bind::BoundScan;
use crate::conditions::{Expr, call_with_text, listed, operands, prefixed};
use crate::indexes::{Indexes, Inputs};
use crate::operators::comparisons::vectorized;
use crate::parameter::Values;
use crate::store::ScanColumn;
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch, new_null_array};
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{
    BinaryExpr, CastExpr, Column, DynamicFilterPhysicalExpr, IsNotNullExpr, Literal,
};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{ScalarFunctionExpr, split_conjunction};
use datafusion::physical_plan::projection::ProjectionExec;
use functions::ScalarKind;
use lowering::routine::RoutineFunction;
use proto::{ColumnId, ColumnPredicate, LabelCondition, PredicateKind, Scalar, SeriesSelector, ValueTest};
use samples::Compiled;
use semantics::plans::{Plan, TreeWalk, over_single_column, replace_input, replace_physical_columns};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Rows that pass are tested again by the filter. If more than one in so many does, the store's test pauses.
const PASSING_ONE_IN: usize = 4;
/// It then lets so many rows through for each one that it has just tested.
const PAUSE_FACTOR: usize = 16;

/// The input of a filter, with a scan that knows the condition. `None` if nothing changes. A projection may lie between them: it
/// computes what the condition uses several times.
pub(crate) fn filtered(input: &Plan, condition: &Expr, values: &dyn Values) -> Option<Plan> {
    let Some(projection) = input.downcast_ref::<ProjectionExec>() else {
        return input.downcast_ref::<BoundScan>()?.below_filter(condition);
    };
    let (scan, schema) = (projection.input().downcast_ref::<BoundScan>()?, projection.input().schema());
    let inlined = replace_physical_columns(condition, |column| {
        crate::parameter::with_values(&projection.expr()[column.index()].expr, &schema, values)
    });
    replace_input(input, scan.below_filter(&inlined.ok()?)?).ok()
}

/// What `condition` adds to the `known` predicates of a scan. Tests come last.
pub(crate) fn scan_predicates(
    condition: &Expr,
    inputs: Inputs<'_>,
    known: &[ColumnPredicate],
    indexes: &Indexes,
) -> Vec<ColumnPredicate> {
    let (columns, mut ranges, mut tests) = (inputs.columns, Vec::new(), Vec::new());
    let parts = split_conjunction(condition);
    let is_alone = parts.iter().filter(|part| !is_bound(part)).count() == 1;
    // The store looks up the planner's predicates by itself, and most short statements have no other conditions.
    let searches = indexes.has_recipes() || parts.iter().any(|part| !is_trivial(part) || part.is::<IsNotNullExpr>());
    for part in parts.into_iter().filter(|part| !is_trivial(part)) {
        let mut read = collect_columns(part).into_iter();
        let (Some(column), None) = (read.next().and_then(|column| columns.get(column.index())), read.next()) else {
            ranges.extend(any_of(part, columns));
            continue;
        };
        let is_listed =
            known.iter().any(|known| known.column == column.id && matches!(known.kind, PredicateKind::OneOf(_)));
        let ty = column.field.data_type();
        if is_listed || !(*ty == DataType::Utf8 || ty.is_signed_integer()) {
            continue;
        }
        let predicate = |kind| ColumnPredicate { column: column.id, kind };
        ranges.extend(prefixed(part).filter(|(value, _)| value.is::<Column>()).map(|(_, range)| predicate(range)));
        tests.extend(
            Condition::new(part, &column.field, is_alone).map(|test| predicate(PredicateKind::Test(Arc::new(test)))),
        );
    }
    if searches {
        let searched = indexes.predicate(condition, inputs, &[known, &ranges[..]].concat());
        ranges.extend(searched);
    }
    ranges.append(&mut tests);
    ranges
}

/// `a = 1 OR b IN (2, 3)`. The planner has made a predicate already if the lists are all of one column.
fn any_of(part: &Expr, columns: &[ScanColumn]) -> Option<ColumnPredicate> {
    let mut lists = BTreeMap::<ColumnId, Vec<Scalar>>::new();
    for alternative in operands(part, Operator::Or) {
        let (column, keys) =
            operands(alternative, Operator::And).into_iter().find_map(|term| listed_column(term, columns))?;
        lists.entry(column).or_default().extend(keys);
    }
    (lists.len() > 1).then(|| {
        let lists =
            lists.into_iter().map(|(column, keys)| ColumnPredicate { column, kind: PredicateKind::one_of(keys) });
        ColumnPredicate { column: ColumnId::ROW, kind: PredicateKind::AnyOf(lists.collect()) }
    })
}

/// The column that must equal one of some constants, and these.
fn listed_column(term: &Expr, columns: &[ScanColumn]) -> Option<(ColumnId, Vec<Scalar>)> {
    let (value, keys) = listed(term)?;
    let column = columns.get(value.downcast_ref::<Column>()?.index())?;
    (column.field.data_type() == keys.data_type()).then_some(())?;
    Some((column.id, PredicateKind::covering(&keys, usize::MAX)?.keys()?.iter().collect()))
}

/// The planner has made a predicate of it already, or it excludes too little.
fn is_trivial(part: &Expr) -> bool {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq};
    let compares =
        part.downcast_ref::<BinaryExpr>().is_some_and(|part| matches!(part.op(), Eq | Lt | LtEq | Gt | GtEq));
    (compares || part.is::<IsNotNullExpr>()) && part.children().into_iter().all(is_operand)
}

/// Whether it is one end of a range that the store applies exactly.
fn is_bound(part: &Expr) -> bool {
    part.downcast_ref::<BinaryExpr>().is_some_and(|part| {
        matches!(part.op(), Operator::GtEq | Operator::LtEq)
            && part.left().is::<Column>()
            && part.right().is::<Literal>()
    })
}

/// The result of a subquery arrives as a constant, and may still have to be cast.
fn is_operand(expr: &Expr) -> bool {
    expr.is::<Column>() || expr.downcast_ref::<CastExpr>().map_or(expr, CastExpr::expr).is::<Literal>()
}

#[derive(Debug)]
struct Condition {
    /// Over a batch of its column alone.
    expr: Expr,
    schema: SchemaRef,
    substrings: Option<JsonSubstrings>,
    /// The matchers, if it applies a selector of PromQL.
    selector: Option<Arc<Compiled>>,
    /// The rest of the filter consists of bounds.
    is_alone: bool,
    pause_rows: AtomicUsize,
}

impl Condition {
    /// `None` unless it depends on the value alone, and rejects NULL.
    fn new(expr: &Expr, field: &Field, is_alone: bool) -> Option<Condition> {
        if expr.exists(|part| Ok(needs_filter(part))).ok()? {
            return None;
        }
        let alone = over_single_column(expr);
        let schema = Arc::new(Schema::new(vec![field.clone().with_nullable(true)]));
        let selector = call_with_text(expr, ScalarKind::SeriesMatches).filter(|(key, _)| key.is::<Column>());
        let selector = selector.and_then(|(_, selection)| Compiled::of(selection).ok());
        let condition = Condition {
            is_alone,
            expr: vectorized(&alone.ok()?),
            schema,
            substrings: JsonSubstrings::of(expr),
            selector,
            pause_rows: AtomicUsize::new(0),
        };
        let accepts_null = field.is_nullable() && condition.matches(&new_null_array(field.data_type(), 1))?.value(0);
        (!accepts_null).then_some(condition)
    }
}

/// Whether only the filter may evaluate it. PL/pgSQL could loop for ever on the value of a removed row.
pub(crate) fn needs_filter(part: &Expr) -> bool {
    let call = part.downcast_ref::<ScalarFunctionExpr>();
    part.is_volatile_node()
        || part.is::<DynamicFilterPhysicalExpr>()
        || (part.children().is_empty() && !is_operand(part))
        || call.is_some_and(|call| {
            ScalarKind::of(call.fun()) == ScalarKind::FirstOfGroup || RoutineFunction::program_of(call.fun()).is_some()
        })
}

impl ValueTest for Condition {
    fn matches(&self, values: &ArrayRef) -> Option<BooleanBuffer> {
        let batch = RecordBatch::try_new(Arc::clone(&self.schema), vec![Arc::clone(values)]).ok()?;
        let answers = self.expr.evaluate(&batch).ok()?.into_array(values.len()).ok()?;
        let answers = answers.as_boolean_opt()?;
        Some(answers.nulls().map_or_else(|| answers.values().clone(), |nulls| answers.values() & nulls.inner()))
    }

    fn matches_rows(&self, values: &ArrayRef) -> Option<BooleanBuffer> {
        // Streams may overwrite each other's count, which only moves the end of a pause.
        if let Some(left) = self.pause_rows.load(Ordering::Relaxed).checked_sub(values.len()) {
            self.pause_rows.store(left, Ordering::Relaxed);
            return None;
        }
        // If that leaves at most half of the rows, only the filter looks into their documents.
        if let Some((substrings, documents)) = self.substrings.as_ref().zip(values.as_string_opt::<i32>())
            && let Some(found) = substrings.found_in(documents)
            && found.count_set_bits() * 2 <= values.len()
        {
            proto::mark!("scan: documents were rejected by their text");
            return Some(found);
        }
        let found = self.matches(values);
        let pays = found.as_ref().is_some_and(|found| found.count_set_bits() * PASSING_ONE_IN <= values.len());
        self.pause_rows.store(if pays { 0 } else { values.len() * PAUSE_FACTOR }, Ordering::Relaxed);
        found
    }

    fn skip_to(&self, text: &str) -> Option<String> {
        self.selector.as_ref()?.skip_to(text)
    }

    fn labels(&self) -> &[LabelCondition] {
        self.selector.as_deref().map_or(&[], Compiled::listed_labels)
    }

    fn selector(&self) -> Option<SeriesSelector<'_>> {
        let compiled = self.selector.as_ref()?;
        Some(SeriesSelector {
            text: call_with_text(&self.expr, ScalarKind::SeriesMatches)?.1,
            has_one_metric: compiled.metrics().is_some_and(|names| names.len() == 1),
            is_listing: self.is_alone && compiled.is_listing(),
        })
    }

    fn class_of(&self, key: &str) -> Option<u128> {
        self.selector.as_ref()?.class_of(key)
    }
}
