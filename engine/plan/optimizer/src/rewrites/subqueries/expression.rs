//! Sub-queries inside an expression: each is replaced by a column, or by a sub-query that runs once.

use crate::rewrites::meaning::wrap_window_calls::wrap_window_calls;
use crate::rewrites::subqueries::answer::Question;
use crate::rewrites::subqueries::columns::extended;
use crate::rewrites::subqueries::guard::{Tried, asked, both, only_where};
use crate::rewrites::subqueries::node::{Apply, Kind, Parts};
use crate::rewrites::subqueries::orders::Orders;
use crate::rewrites::subqueries::outer::{as_scalar_subquery, bound, from_inside, once_if_read, used};
use crate::rewrites::subqueries::outer_order::{Reader, stops_recursion};
use crate::rewrites::subqueries::tables::Tables;
use crate::rewrites::subqueries::unnest::{self, Asking, Numbers, has_fixed_rows};
use crate::rewrites::subqueries::volatile_counts::moved_out;
use arrow::datatypes::{Field, Schema};
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Column, DFSchema, ExprSchema, Result};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::expr::{Case, InSubquery, SetComparison, SetQuantifier, in_subquery_tuple_values};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, Subquery, lit, when};
use datafusion::optimizer::AnalyzerRule;
use datafusion::optimizer::analyzer::type_coercion::TypeCoercion;
use functions::effects::Rewrite;
use functions::options::shortcuts;
use functions::{ScalarKind, raise};
use proto::budget::allowance;
use proto::{Error, Shortcut};
use semantics::host::calls_session;
use semantics::plans::effects::{all_nodes, expr_may, plan_may};
use semantics::plans::shared_rows::SharedRows;
use semantics::plans::size::{expr_bytes, has_deep_cases};
use semantics::plans::{TreeWalk, filtered, has_part, replace_up};
use std::rc::Rc;
use std::sync::Arc;

/// Takes the sub-queries out of one statement.
#[derive(Clone)]
pub struct Lifter<'a> {
    config: &'a ConfigOptions,
    pub numbers: Rc<Numbers>,
    pub tables: &'a Tables,
    pub orders: &'a Orders<'a>,
    /// Whether sub-queries may become joins.
    pub unnest: bool,
    /// The sub-queries of the current operator must take its rows as they come.
    is_in_turn: bool,
}

/// Where an expression is computed.
pub struct Place<'a> {
    /// What it reads; it grows by what the expression needs.
    pub input: &'a mut LogicalPlan,
    /// Where this is not true, nobody needs the value.
    pub guard: Option<Expr>,
    /// NULL is as good as false.
    pub truth: bool,
    /// Rows of the input that fail one of these conditions are dropped later.
    pub wanted: &'a [Expr],
    /// A volatile sub-query must wait for the first row, because there may be none.
    pub waits: bool,
    /// No condition above can fail on the value. The optimizer may move such a condition below a join.
    pub is_read_safely: bool,
}

impl<'a> Place<'a> {
    pub fn new(input: &'a mut LogicalPlan, wanted: &'a [Expr]) -> Place<'a> {
        Place { input, guard: None, truth: false, wanted, waits: false, is_read_safely: true }
    }

    fn guarded(&mut self, guard: Option<Expr>) -> Place<'_> {
        let guard = both(self.guard.as_ref(), guard);
        Place {
            input: &mut *self.input,
            guard,
            truth: false,
            wanted: self.wanted,
            waits: self.waits,
            is_read_safely: self.is_read_safely,
        }
    }

    fn asking<'b>(&'b self, lifter: &'b Lifter<'_>) -> Asking<'b> {
        lifter.asking(self.input, self.guard.as_ref(), self.wanted).below(self.is_read_safely)
    }
}

/// A question about the rows of an inner plan.
pub struct Asked {
    pub question: Question,
    pub inner: LogicalPlan,
    /// The answer is turned round.
    pub negated: bool,
}

pub fn has_subquery(expr: &Expr) -> bool {
    let nested = |part: &Expr| {
        matches!(part, Expr::ScalarSubquery(_) | Expr::Exists(_) | Expr::InSubquery(_) | Expr::SetComparison(_))
    };
    has_part(expr, nested)
}

/// A condition over two relations as a plan over `right` spells it.
pub fn inside(condition: Expr, left: &DFSchema, right: &DFSchema) -> Result<Expr> {
    replace_up(condition, |part| {
        let is_left = part.try_as_col().is_some_and(|column| left.has_column(column) && !right.has_column(column));
        is_left.then(|| from_inside(part.clone(), left)).transpose()
    })
}

impl<'a> Lifter<'a> {
    pub fn new(config: &'a ConfigOptions, tables: &'a Tables, orders: &'a Orders<'a>) -> Lifter<'a> {
        let unnest = shortcuts(config).allows(Shortcut::Unnest);
        Lifter { config, tables, orders, numbers: Rc::default(), unnest, is_in_turn: false }
    }

    pub fn in_turn(&self, is_in_turn: bool) -> Lifter<'a> {
        Lifter { is_in_turn, ..self.clone() }
    }

    pub fn without_joins(&self) -> Lifter<'a> {
        Lifter { unnest: false, ..self.in_turn(true) }
    }

    pub fn asking<'b>(&'b self, rows: &'b LogicalPlan, guard: Option<&'b Expr>, wanted: &'b [Expr]) -> Asking<'b> {
        Asking::new(rows, guard, wanted, &self.numbers, self.tables, !self.is_in_turn)
    }

    /// `expr` without sub-queries that would have to run more than once.
    pub fn expr(&self, expr: Expr, place: &mut Place<'_>) -> Result<Expr> {
        if !has_subquery(&expr) {
            return Ok(expr);
        }
        match expr {
            Expr::ScalarSubquery(subquery) => {
                let inner = self.plan(Arc::unwrap_or_clone(subquery.subquery), Reader::EXPRESSION)?;
                self.value(inner, place)
            }
            Expr::Exists(_) | Expr::InSubquery(_) | Expr::SetComparison(_) => self.answer(&expr, place),
            Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::And | Operator::Or), right }) => {
                let left = self.deciding(*left, has_subquery(&right), place)?;
                let is_open =
                    if op == Operator::And { left.clone().is_not_false() } else { left.clone().is_not_true() };
                let truth = place.truth;
                let right = self.expr(*right, &mut Place { truth, ..place.guarded(Some(is_open)) })?;
                Ok(Expr::BinaryExpr(BinaryExpr::new(Box::new(left), op, Box::new(right))))
            }
            Expr::Case(case) => self.case(case, place),
            Expr::ScalarFunction(mut call) if ScalarKind::of(&call.func) == ScalarKind::Coalesce => {
                let (mut tried, mut args) = (Tried::default(), Vec::with_capacity(call.args.len()));
                let last = call.args.iter().rposition(has_subquery);
                for (at, arg) in call.args.into_iter().enumerate() {
                    let arg = self.deciding(arg, Some(at) < last, &mut place.guarded(tried.then(None)))?;
                    tried.failed(arg.clone().is_not_null());
                    args.push(arg);
                }
                call.args = args;
                Ok(Expr::ScalarFunction(call))
            }
            Expr::AggregateFunction(mut call) if call.params.filter.is_some() => {
                let filter = *call.params.filter.take().expect("it has one");
                let filter = self.deciding(filter, true, &mut place.guarded(None))?;
                let mut lifted = self.expr(Expr::AggregateFunction(call), &mut place.guarded(Some(filter.clone())))?;
                if let Expr::AggregateFunction(call) = &mut lifted {
                    call.params.filter = Some(Box::new(filter));
                }
                Ok(lifted)
            }
            // With DISTINCT, each sort key must stay one of the arguments.
            Expr::AggregateFunction(mut call) if call.params.distinct => {
                let (given, place) = (std::mem::take(&mut call.params.args), &mut place.guarded(None));
                call.params.args = given.iter().map(|arg| self.expr(arg.clone(), place)).collect::<Result<_>>()?;
                for key in &mut call.params.order_by {
                    key.expr = match given.iter().position(|arg| *arg == key.expr) {
                        Some(at) => call.params.args[at].clone(),
                        None => self.expr(key.expr.clone(), place)?,
                    };
                }
                Ok(Expr::AggregateFunction(call))
            }
            // A key that is in several sets must stay one key.
            Expr::GroupingSet(sets) => {
                let keys = sets.distinct_expr().into_iter().map(|key| {
                    let name = NamePreserver::new_for_projection().save(key);
                    Ok((key.clone(), name.restore(self.expr(key.clone(), place)?)))
                });
                let keys = keys.collect::<Result<Vec<_>>>()?;
                let lifted = |key: Expr| keys.iter().find(|(known, _)| *known == key).map_or(key, |(_, it)| it.clone());
                Expr::GroupingSet(sets).map_children(|key| Ok(Transformed::yes(lifted(key)))).data()
            }
            other => {
                let place = &mut place.guarded(None);
                other.map_children(|part| self.expr(part, place).map(Transformed::yes)).data()
            }
        }
    }

    /// As [`Lifter::expr`]. If it `guards` a sub-query, the result can be computed a second time.
    fn deciding(&self, expr: Expr, guards: bool, place: &mut Place<'_>) -> Result<Expr> {
        let expr = self.expr(expr, place)?;
        match guards && !expr_may(Rewrite::Repeat, &expr, place.input.schema()) {
            true => self.column(expr, place),
            false => Ok(expr),
        }
    }

    fn case(&self, case: Case, place: &mut Place<'_>) -> Result<Expr> {
        let operand = match case.expr {
            Some(operand) => Some(Box::new(self.deciding(*operand, true, &mut place.guarded(None))?)),
            None => None,
        };
        let (mut tried, mut branches) = (Tried::default(), Vec::with_capacity(case.when_then_expr.len()));
        for (when, then) in case.when_then_expr {
            // A guard repeats all earlier conditions, so only the parts that need one get it.
            let is_plain = !has_subquery(&when) && expr_may(Rewrite::Repeat, &when, place.input.schema());
            let when = if is_plain { *when } else { self.deciding(*when, true, &mut place.guarded(tried.then(None)))? };
            let condition = asked(operand.as_deref(), &when);
            let then = if has_subquery(&then) {
                self.expr(*then, &mut place.guarded(tried.then(Some(&condition))))?
            } else {
                *then
            };
            tried.failed(condition);
            branches.push((Box::new(when), Box::new(then)));
        }
        let else_expr = match case.else_expr {
            Some(otherwise) => Some(Box::new(self.expr(*otherwise, &mut place.guarded(tried.then(None)))?)),
            None => None,
        };
        Ok(Expr::Case(Case { expr: operand, when_then_expr: branches, else_expr }))
    }

    /// What `expr`, perhaps under NOT, asks of a sub-query; `None` when it does not.
    pub fn question(&self, expr: &Expr, place: &mut Place<'_>) -> Result<Option<Asked>> {
        let asked = |question: Question, subquery: &Subquery, negated: bool| {
            let reader = match question {
                Question::Exists => Reader::of_exists(&subquery.subquery),
                Question::Any { .. } => Reader::EXPRESSION,
            };
            let inner = self.plan(subquery.subquery.as_ref().clone(), reader)?;
            Ok(Some(Asked { question, inner, negated }))
        };
        match expr {
            Expr::Not(inner) => {
                Ok(self.question(inner, place)?.map(|asked| Asked { negated: !asked.negated, ..asked }))
            }
            Expr::Exists(exists) => asked(Question::Exists, &exists.subquery, exists.negated),
            Expr::InSubquery(InSubquery { expr, subquery, negated }) => {
                let values = match in_subquery_tuple_values(expr, &subquery.subquery)? {
                    Some(values) => values.into_owned(),
                    None => vec![expr.as_ref().clone()],
                };
                let values = self.values_of(values, place)?;
                asked(Question::Any { values, op: Operator::Eq }, subquery, *negated)
            }
            Expr::SetComparison(SetComparison { expr, subquery, op, quantifier }) => {
                let all = *quantifier == SetQuantifier::All;
                let op = if all { op.negate() } else { Some(*op) };
                let op = op.ok_or_else(|| {
                    raise(
                        Error::unsupported("this operator with ALL")
                            .hint("Write the comparison in the WHERE of an EXISTS or NOT EXISTS subquery."),
                    )
                })?;
                let values = self.values_of(vec![expr.as_ref().clone()], place)?;
                asked(Question::Any { values, op }, subquery, all)
            }
            _ => Ok(None),
        }
    }

    fn values_of(&self, values: Vec<Expr>, place: &mut Place<'_>) -> Result<Vec<Expr>> {
        let lifted = values.into_iter().map(|value| {
            let value = self.expr(value, &mut place.guarded(None))?;
            // The answer may mention it several times, and in the conditions of a CASE.
            allowance::count(expr_bytes(&value)?);
            if has_deep_cases(&value) { self.column(value, place) } else { Ok(value) }
        });
        lifted.collect()
    }

    fn answer(&self, expr: &Expr, place: &mut Place<'_>) -> Result<Expr> {
        let asked = self.question(expr, place)?.expect("it asks about a sub-query");
        self.answered(asked, place)
    }

    pub fn may_join(&self, inner: &LogicalPlan) -> bool {
        self.unnest && !stops_recursion(inner)
    }

    pub fn answered(&self, asked: Asked, place: &mut Place<'_>) -> Result<Expr> {
        let Asked { question, inner, negated } = asked;
        let turned = |answer: Expr| if negated { !answer } else { answer };
        if self.may_join(&inner) && !question.is_asked_once(&inner, place.input.schema())? {
            let marked = unnest::mark(&place.asking(self), &question, &inner, place.truth && !negated)?;
            Shortcut::Unnest.note(marked.is_some());
            if let Some((input, mark)) = marked {
                *place.input = input;
                return Ok(turned(mark));
            }
            if let Some(answer) = self.marked_unless_null(&question, &inner, place)? {
                return Ok(turned(answer));
            }
        }
        self.by_runs(question, inner, place).map(turned)
    }

    /// IN over several columns, or over rows that depend on the outer one. A mark join has the answer, except for a row
    /// without a match where either side has a NULL. Only for those rows is the inner plan run.
    fn marked_unless_null(
        &self,
        question: &Question,
        inner: &LogicalPlan,
        place: &mut Place<'_>,
    ) -> Result<Option<Expr>> {
        let Question::Any { values, op: Operator::Eq } = question else { return Ok(None) };
        if !has_fixed_rows(inner) {
            return Ok(None);
        }
        let Some((input, mark)) = unnest::mark(&place.asking(self), question, inner, true)? else {
            return Ok(None);
        };
        *place.input = input;
        let outputs =
            inner.schema().columns().into_iter().take(values.len()).map(|column| Expr::Column(column).is_null());
        let with_null = filtered(inner.clone(), Vec::from_iter(outputs.reduce(Expr::or)))?;
        let has_null = self.answered(Asked { question: Question::Exists, inner: with_null, negated: false }, place)?;
        let is_open = (!mark.clone()).and(values.iter().cloned().map(Expr::is_null).fold(has_null, Expr::or));
        let is_open = self.column(is_open, place)?;
        let answer = self.by_runs(question.clone(), inner.clone(), &mut place.guarded(Some(is_open.clone())))?;
        when(is_open, answer).otherwise(mark).map(Some)
    }

    fn by_runs(&self, question: Question, inner: LogicalPlan, place: &mut Place<'_>) -> Result<Expr> {
        // Rows that do not depend on the outer one are the same for all of them, also if they are volatile.
        let is_shared = !plan_may(Rewrite::Repeat, &inner)
            && used(&inner, place.input.schema())?.is_empty()
            && !question.is_asked_once(&inner, place.input.schema())?;
        if is_shared {
            let shared = SharedRows::new("sub-query", inner);
            let answer = self.by_runs(question, shared.scan(), place)?;
            *place.input = shared.around(std::mem::take(place.input))?;
            return Ok(answer);
        }
        let question = match question {
            Question::Exists => Question::Exists,
            Question::Any { values, op } => {
                // Computed once for each row, not for each pair.
                let values = values.into_iter().map(|value| match value.is_volatile() {
                    true => self.column(value, place),
                    false => Ok(value),
                });
                let values = values.collect::<Result<Vec<_>>>()?;
                let outer = place.input.schema();
                let values = values.into_iter().map(|value| from_inside(value, outer)).collect::<Result<Vec<_>>>()?;
                Question::Any { values, op }
            }
        };
        self.value(question.answered(inner)?, place)
    }

    /// `expr` as a column of the input, which is NULL for the rows that do not need it.
    fn column(&self, expr: Expr, place: &mut Place<'_>) -> Result<Expr> {
        let (name, expr) = (self.numbers.name(), only_where(place.guard.as_ref(), expr, place.input.schema()));
        *place.input = extended(std::mem::take(place.input), [expr.alias(&name)])?;
        Ok(Expr::Column(Column::new_unqualified(name)))
    }

    /// The one value of an inner plan.
    fn value(&self, inner: LogicalPlan, place: &mut Place<'_>) -> Result<Expr> {
        if used(&inner, place.input.schema())?.is_empty() {
            let is_volatile = !plan_may(Rewrite::Repeat, &inner);
            if place.guard.is_none() && !(is_volatile && place.waits) {
                return Ok(as_scalar_subquery(inner));
            }
            if !is_volatile && all_nodes(&inner, |node| !node.expressions().iter().any(calls_session)) {
                return once_if_read(inner, self.numbers.next());
            }
        } else if self.may_join(&inner) {
            let found = unnest::looked_up(&place.asking(self), &inner, Kind::Value)?;
            Shortcut::Unnest.note(found.is_some());
            if let Some((input, mut values)) = found {
                *place.input = input;
                return Ok(values.swap_remove(0));
            }
        }
        let guard = match place.guard {
            Some(_) => self.column(lit(true), place)?.try_as_col().cloned(),
            None => None,
        };
        let apply = self.apply(std::mem::take(place.input), inner, Kind::Value, guard)?;
        let value = Expr::Column(Apply::column(apply.number));
        *place.input = apply.node();
        Ok(value)
    }

    pub fn apply(&self, outer: LogicalPlan, inner: LogicalPlan, kind: Kind, guard: Option<Column>) -> Result<Apply> {
        let keys = used(&inner, outer.schema())?;
        let why = match self.unnest {
            _ if keys.is_empty() => "the sub-query runs as_scalar_subquery, when a row needs it",
            _ if self.is_in_turn => "a join would not take the outer rows in their order",
            true => unnest::obstacle(&inner, outer.schema(), self.tables)?,
            false => "unnesting is off",
        };
        let may_batch = !keys.is_empty() && shortcuts(self.config).allows(Shortcut::SubqueryBatches);
        let (keys, outer, inner) =
            if may_batch && let Some((outer, inner)) = moved_out(&outer, &inner, guard.as_ref(), &self.numbers)? {
                (used(&inner, outer.schema())?, outer, inner)
            } else {
                (keys, outer, inner)
            };
        let (number, repeatable) = (self.numbers.next(), plan_may(Rewrite::Repeat, &inner));
        let row = Arc::new(Schema::new(self.fields(&outer, &keys)?));
        let inner = bound(inner, &keys, Arc::clone(&row), number)?;
        Apply::new(Parts { outer, inner, kind, number, keys, row, guard, repeatable, why })
    }

    /// The columns in the types they will have: analysis may still widen those of a UNION or a CASE.
    fn fields(&self, outer: &LogicalPlan, keys: &[Column]) -> Result<Vec<Field>> {
        let has_final_types = !outer.exists(|node| {
            Ok(matches!(node, LogicalPlan::Projection(_) | LogicalPlan::Union(_) | LogicalPlan::Aggregate(_)))
        })?;
        let coerced = if has_final_types { None } else { coerced(outer.clone(), self.config).ok() };
        let schema = coerced.as_ref().unwrap_or(outer).schema();
        let field = |(at, key): (usize, &Column)| {
            let field = schema.field_from_column(key).or_else(|_| outer.schema().field_from_column(key))?;
            Ok(field.as_ref().clone().with_name(format!("outer{at}")).with_nullable(true))
        };
        keys.iter().enumerate().map(field).collect()
    }
}

/// `plan` with the types that analysis gives its columns.
fn coerced(plan: LogicalPlan, config: &ConfigOptions) -> Result<LogicalPlan> {
    TypeCoercion::new().analyze(wrap_window_calls(plan, config)?, config)
}
