//! Passes a filter's conditions on single columns to the scan below it. The store evaluates them once for each series or dictionary
//! entry, and decodes the other columns only for the rows that are left.
//!
//! The filter stays, and it alone reports errors: the store also has values that the statement does not see. Only the filter right
//! above the scan is used, so a query's own conditions never pass the filter of a row-level policy.

use super::json_substrings::JsonSubstrings;
use crate::bind::BoundScan;
use crate::operators::comparisons::vectorized;
use crate::parameter::Values;
use crate::store::ScanColumn;
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch, new_null_array};
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{
    BinaryExpr, CastExpr, Column, DynamicFilterPhysicalExpr, InListExpr, IsNotNullExpr, LikeExpr, Literal,
};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr, split_conjunction};
use datafusion::physical_plan::projection::ProjectionExec;
use functions::internal::in_set::InSet;
use functions::{ScalarKind, physical_call};
use lowering::routine::RoutineFunction;
use proto::{
    ColumnId, ColumnPredicate, JsonCondition, LabelCondition, LexemeCondition, PredicateKind, Scalar, SeriesSelector,
    TextCondition, ValueTest,
};
use samples::Compiled;
use semantics::plans::{Plan, TreeWalk, over_single_column, replace_input, replace_physical_columns};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

pub(super) type Expr = Arc<dyn PhysicalExpr>;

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

/// What `condition` adds to the `known` predicates of a scan of these columns. Tests come last.
pub(crate) fn scan_predicates(
    condition: &Expr,
    columns: &[ScanColumn],
    known: &[ColumnPredicate],
) -> Vec<ColumnPredicate> {
    let (mut ranges, mut tests) = (Vec::new(), Vec::new());
    let parts = split_conjunction(condition);
    let is_alone = parts.iter().filter(|part| !is_bound(part)).count() == 1;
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
        ranges.extend(prefix(part).and_then(starting_with).map(predicate));
        tests.extend(
            Condition::new(part, &column.field, is_alone).map(|test| predicate(PredicateKind::Test(Arc::new(test)))),
        );
    }
    ranges.append(&mut tests);
    ranges
}

/// `a = 1 OR b IN (2, 3)`. The planner has made a predicate already if the lists are all of one column.
fn any_of(part: &Expr, columns: &[ScanColumn]) -> Option<ColumnPredicate> {
    let mut lists = BTreeMap::<ColumnId, Vec<Scalar>>::new();
    for alternative in operands(part, Operator::Or) {
        let (column, keys) = operands(alternative, Operator::And).into_iter().find_map(|term| listed(term, columns))?;
        lists.entry(column).or_default().extend(keys);
    }
    (lists.len() > 1).then(|| {
        let lists =
            lists.into_iter().map(|(column, keys)| ColumnPredicate { column, kind: PredicateKind::one_of(keys) });
        ColumnPredicate { column: ColumnId::ROW, kind: PredicateKind::AnyOf(lists.collect()) }
    })
}

/// Those of a chain of one operator, from the left.
pub(super) fn operands(expr: &Expr, operator: Operator) -> Vec<&Expr> {
    let (mut open, mut found) = (vec![expr], Vec::new());
    while let Some(expr) = open.pop().map(lowering::lazy::original) {
        match expr.downcast_ref::<BinaryExpr>().filter(|both| *both.op() == operator) {
            Some(both) => open.extend([both.right(), both.left()]),
            None => found.push(expr),
        }
    }
    found
}

/// The value and the items of `value IN (…)` or `value = item`.
pub(super) fn equated(part: &Expr) -> Option<(&Expr, &[Expr])> {
    Some(match part.downcast_ref::<InListExpr>().filter(|list| !list.negated()) {
        Some(list) => (list.expr(), list.list()),
        None => match part.downcast_ref::<BinaryExpr>().filter(|part| *part.op() == Operator::Eq)? {
            equal if equal.left().is::<Literal>() => (equal.right(), std::slice::from_ref(equal.left())),
            equal => (equal.left(), std::slice::from_ref(equal.right())),
        },
    })
}

/// The column that must equal one of some constants, and these.
fn listed(term: &Expr, columns: &[ScanColumn]) -> Option<(ColumnId, Vec<Scalar>)> {
    let (value, keys) = match term.downcast_ref::<ScalarFunctionExpr>() {
        Some(call) => (call.args().first()?, Arc::clone(InSet::of(call.fun())?.values())),
        None => {
            let (value, items) = equated(term)?;
            let items = items.iter().map(|item| Some(item.downcast_ref::<Literal>()?.value().clone()));
            (value, ScalarValue::iter_to_array(items.collect::<Option<Vec<_>>>()?).ok()?)
        }
    };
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
    json: Option<JsonCondition>,
    substrings: Option<JsonSubstrings>,
    text: Option<TextCondition>,
    lexemes: Option<LexemeCondition>,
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
            json: json(expr),
            substrings: JsonSubstrings::of(expr),
            text: super::text_conditions::of(expr),
            lexemes: super::lexeme_conditions::of(expr),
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

    fn text(&self) -> Option<&TextCondition> {
        self.text.as_ref()
    }

    fn lexemes(&self) -> Option<&LexemeCondition> {
        self.lexemes.as_ref()
    }

    fn json(&self) -> Option<&JsonCondition> {
        self.json.as_ref()
    }
}

pub(super) fn text(expr: &Expr) -> Option<&str> {
    expr.downcast_ref::<Literal>()?.value().try_as_str()?
}

/// The arguments of `function(value, 'text')`.
pub(super) fn call_with_text(expr: &Expr, function: ScalarKind) -> Option<(&Expr, &str)> {
    let (_, [value, constant]) = physical_call(expr).filter(|(kind, _)| *kind == function)? else {
        return None;
    };
    Some((value, text(constant)?))
}

/// What the column must start with.
fn prefix(part: &Expr) -> Option<String> {
    let (value, prefix) = if let Some(like) = part.downcast_ref::<LikeExpr>() {
        let mut pattern = text(like.pattern()).filter(|_| !like.negated() && !like.case_insensitive())?.chars();
        let literal = std::iter::from_fn(|| match pattern.next()? {
            '%' | '_' => None,
            '\\' => pattern.next(),
            other => Some(other),
        });
        (like.expr(), literal.collect::<String>())
    } else if let Some((value, pattern)) = call_with_text(part, ScalarKind::RegexpIsMatch) {
        let pattern = pattern.strip_prefix('^').filter(|pattern| !pattern.contains('|'))?;
        let mut literal =
            pattern.chars().take_while(|c| c.is_alphanumeric() || "_-/:".contains(*c)).collect::<String>();
        // A quantifier may follow the last character.
        literal.pop();
        (value, literal)
    } else if let Some(equal) = part.downcast_ref::<BinaryExpr>().filter(|part| *part.op() == Operator::Eq) {
        let (ScalarKind::WithoutBlanks, [padded, ..]) = physical_call(equal.left())? else { return None };
        (padded, text(equal.right())?.to_owned())
    } else {
        call_with_text(part, ScalarKind::StartsWith).map(|(value, prefix)| (value, prefix.to_owned()))?
    };
    value.is::<Column>().then_some(prefix)
}

fn starting_with(prefix: String) -> Option<PredicateKind> {
    let mut above = prefix.clone();
    let next = (above.pop()?..=char::MAX).nth(1)?;
    above.push(next);
    Some(PredicateKind::Range { min: Some(Scalar::Text(prefix)), max: Some(Scalar::Text(above)) })
}

fn json(part: &Expr) -> Option<JsonCondition> {
    if let Some((whole, document)) = call_with_text(part, ScalarKind::JsonbContains) {
        return whole.is::<Column>().then(|| JsonCondition::Contains(document.to_owned()));
    }
    if let Some(either) =
        lowering::lazy::original(part).downcast_ref::<BinaryExpr>().filter(|part| *part.op() == Operator::Or)
    {
        let JsonCondition::Member { path, mut texts } = json(either.left())? else { return None };
        let JsonCondition::Member { path: other, texts: more } = json(either.right())? else { return None };
        texts.extend(more);
        return (path == other).then_some(JsonCondition::Member { path, texts });
    }
    let (member, items) = equated(part)?;
    let texts = items.iter().map(|item| text(item).map(str::to_owned)).collect::<Option<Vec<_>>>()?;
    Some(JsonCondition::Member { path: path(member, ScalarKind::JsonbGetText)?, texts })
}

/// The names of `column -> 'a' ->> 'b'`. `function` implements the last operator.
fn path(expr: &Expr, function: ScalarKind) -> Option<Vec<String>> {
    let (whole, name) = call_with_text(expr, function)?;
    let mut names = if whole.is::<Column>() { Vec::new() } else { path(whole, ScalarKind::JsonbGet)? };
    names.push(name.to_owned());
    Some(names)
}
