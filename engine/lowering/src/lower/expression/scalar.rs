//! Lowers scalar expressions: the dispatch by kind, and CASE.

use super::folding::constant_value;
use super::{arrays, comparisons, constants, domains, once, vectors};
use crate::lower::calls::{array_calls, dispatch, operators, ranges, routines};
use crate::lower::casts::cast::{self, range_call};
use crate::lower::casts::common_type::alike;
use crate::lower::casts::{objects, rows};
use crate::lower::conditions::joined;
use crate::lower::context::{Context, counted};
use crate::lower::query::subquery;
use crate::lower::value::Value;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::expr::Case;
use datafusion::logical_expr::{Expr, Operator, SortExpr, lit};
use functions::keys::canonical::CANONICAL;
use functions::ranges::CONSTRUCTOR;
use functions::{call, raise};
use semantics::plans::size::{expr_bytes, has_deep_cases};
use std::borrow::Cow;
use std::sync::Arc;
use tree::signatures::Kind;
use tree::stack::with_large_stack;
use tree::{ExprKind, Test};
use types::PgType;

impl Context<'_> {
    pub fn expr(&self, expr: &tree::Expr) -> Result<Expr> {
        Ok(expression(expr, self)?.expr)
    }

    pub fn sort_keys(&self, keys: &[tree::SortKey]) -> Result<Vec<SortExpr>> {
        keys.iter().map(|key| Ok(self.expr(&key.expr)?.sort(!key.descending, key.nulls_first))).collect()
    }
}

pub(crate) fn expression(expr: &tree::Expr, context: &Context) -> Result<Value> {
    let lower = || -> Result<Value> { once::operation(expr, context)?.map_or_else(|| lowered(expr, context), Ok) };
    let value = with_large_stack(|| counted(lower, |value| expr_bytes(&value.expr)))?;
    if !context.stores_as_text(&expr.ty) {
        return Ok(value);
    }
    let text = (0..expr.ty.innermost().1).fold(PgType::Text, |element, _| PgType::Array(element.into()));
    Ok(value.with_blanks_of(&expr.ty, &text).typed(&text))
}

pub(crate) fn expressions<'a>(
    exprs: impl IntoIterator<Item = &'a tree::Expr>,
    context: &Context,
) -> Result<Vec<Value>> {
    exprs.into_iter().map(|expr| expression(expr, context)).collect()
}

fn lowered(expr: &tree::Expr, context: &Context) -> Result<Value> {
    let ty = &expr.ty;
    match &expr.kind {
        ExprKind::Column(id) => context.column(*id),
        ExprKind::Subquery(subquery) => Ok(subquery::value(subquery, context)?.typed(ty)),
        ExprKind::Parameter(index) => Ok(constants::parameter(*index, ty)),
        ExprKind::Constant(constant) => constants::constant(constant, ty),
        ExprKind::Call(call) if matches!(call.function.implementation, domains::CHECK | domains::SUBJECT) => {
            let program = Arc::new(domains::program(call).map_err(raise)?);
            routines::run(&program, vec![expression(&call.args[0], context)?], ty, context)
        }
        ExprKind::Call(call) => {
            if let Some(routine) = call.function.routine() {
                return routines::value(call, routine, expressions(&call.args, context)?, ty, context);
            }
            let call = match objects::printed_arguments(&call.function, &call.args) {
                Cow::Borrowed(_) => Cow::Borrowed(call),
                Cow::Owned(args) => Cow::Owned(tree::Call { args, ..call.clone() }),
            };
            Ok(vectors::result(&call, called(&call, expressions(&call.args, context)?, ty, context)?))
        }
        ExprKind::Cast(value, coercion) => {
            rows::check_complete(value, ty)?;
            cast::cast(expression(value, context)?, &value.ty, ty, *coercion, context)
        }
        ExprKind::And(conditions) => Ok(joined(once::kept_apart(expressions(conditions, context)?), Operator::And)),
        ExprKind::Or(conditions) => Ok(joined(expressions(conditions, context)?, Operator::Or)),
        ExprKind::Not(condition) => Ok(Value::condition(!expression(condition, context)?.expr)),
        ExprKind::Is { value, test: Test::NullFields, negated } => null_fields(value, *negated, context),
        ExprKind::Checked(..) => {
            Err(raise(proto::Error::unsupported("a cast to a domain in this place").hint("Cast to its base type.")))
        }
        ExprKind::Is { value, test, negated } => Ok(tested(expression(value, context)?, *test, *negated)),
        ExprKind::Compare { left, op, right } => comparisons::compare(left, *op, right, context),
        ExprKind::InList { value, items, negated } => comparisons::in_list(value, items, *negated, context),
        ExprKind::Quantified { value, op, all, array } => arrays::quantified(value, op, *all, array, context),
        ExprKind::Case(branches) => case(branches, ty, context),
        ExprKind::Array(elements) => array_calls::array(expressions(elements, context)?, ty),
        ExprKind::Element { array, subscripts } => Ok(arrays::element(array, subscripts, ty, context)?.typed(ty)),
        ExprKind::Slice { array, bounds } => Ok(arrays::slice(array, bounds, context)?.typed(ty)),
        ExprKind::Row { fields, presence } => {
            let presence = presence.as_deref().map(|presence| expression(presence, context)).transpose()?;
            rows::row(expressions(fields, context)?, presence, ty)
        }
        ExprKind::Field(row, position) => match &row.kind {
            ExprKind::Row { fields, presence: None } => expression(&fields[*position], context),
            _ if matches!(row.ty, PgType::Row(_)) => {
                rows::packed_field(expression(row, context)?, &row.ty, *position, ty)
            }
            _ => Ok(rows::field(expression(row, context)?, *position)?.typed(ty)),
        },
    }
}

/// A call of a function or an operator, whose arguments are lowered already.
pub(super) fn called(call: &tree::Call, mut args: Vec<Value>, ty: &PgType, context: &Context) -> Result<Value> {
    // Such a result is made of the arguments, as in `array_append`, and no longer tells their lengths.
    if *ty.innermost().0 == PgType::Bpchar(None) {
        args = args.into_iter().zip(&call.args).map(|(value, arg)| value.typed(&arg.ty.without_modifiers())).collect();
    }
    if call.function.implementation == "with_bounds" {
        args = with_bounds_apart(&call.args, args, context)?;
    }
    let value = match call.function.kind {
        _ if let Some(range) = ranges::type_of(call, ty) => ranges::function(call, args, range)?,
        Kind::Operator => operators::operator(call, args, ty, context)?,
        _ => dispatch::function(call, args, ty, context)?,
    };
    Ok(value.typed(ty))
}

/// Whether all fields of the row are NULL, or with `negated` none is.
fn null_fields(row: &tree::Expr, negated: bool, context: &Context) -> Result<Value> {
    // Tests of columns can reach a scan.
    if let ExprKind::Row { fields, .. } = &row.kind {
        let tests = fields.iter().map(|field| field.clone().is(Test::Null, negated));
        return expression(&tree::Expr::all(tests.collect()), context);
    }
    let value = expression(row, context)?;
    let value = if row.ty.has_fields() { value } else { rows::unpacked(value, &row.ty)? };
    let wanted = if negated { 0 } else { row.ty.row_fields().unwrap_or_default().len() as i32 };
    Ok(Value::condition(Value::call("null_fields_count", vec![value])?.expr.eq(lit(wanted))))
}

fn tested(value: Value, test: Test, negated: bool) -> Value {
    let value = value.untagged();
    Value::condition(match (test, negated) {
        (Test::Null | Test::NullFields, false) => value.is_null(),
        (Test::Null | Test::NullFields, true) => value.is_not_null(),
        (Test::True, false) => value.is_true(),
        (Test::True, true) => value.is_not_true(),
        (Test::False, false) => value.is_false(),
        (Test::False, true) => value.is_not_false(),
    })
}

fn case(case: &tree::Case, ty: &PgType, context: &Context) -> Result<Value> {
    let tests = case.branches.iter().map(|(test, _)| test);
    let (operand, tests) = match &case.operand {
        Some(given) => {
            let (operand, values) = comparisons::operands(given, tests, false, context)?;
            match given.ty {
                // Unlike `=`, DataFusion's CASE tells -0 from 0.
                PgType::Float4 | PgType::Float8 => {
                    let canonical = |float| call(CANONICAL, vec![float]);
                    (Some(Box::new(canonical(operand))), values.into_iter().map(canonical).collect())
                }
                _ => (Some(Box::new(operand)), values),
            }
        }
        None => {
            let tests: Vec<Expr> = expressions(tests, context)?.into_iter().map(|test| test.expr).collect();
            // Without an operand, DataFusion runs the conditions while it plans, to learn whether the result can be NULL.
            let needs_operand = tests.iter().any(|test| test.is_volatile() || has_deep_cases(test));
            (needs_operand.then(|| Box::new(lit(true))), tests)
        }
    };
    let results = case.branches.iter().map(|(_, result)| result).chain(&case.otherwise);
    let results = results.enumerate().map(|(position, result)| match expression(result, context) {
        // A cast of a constant is computed here, and must not fail in a branch that is never taken.
        Err(_) if is_never_taken(case, position, context) => Value::null(ty),
        result => result,
    });
    let results = alike(results.collect::<Result<_>>()?, ty)?;
    let arrow = results.first().map_or_else(|| ty.arrow(), |result| result.data_type().clone());
    // The optimizer may put a result in the place of the CASE, so each keeps its type.
    let mut results = results.into_iter().map(|result| Box::new(result.expr));
    let branches = tests.into_iter().map(Box::new).zip(results.by_ref()).collect();
    Ok(Value::of_type(Expr::Case(Case::new(operand, branches, results.next())), arrow).typed(ty))
}

/// Whether constant conditions rule out the result at `position`. ELSE comes after the last branch.
fn is_never_taken(case: &tree::Case, position: usize, context: &Context) -> bool {
    let is_taken = |(test, _): &(tree::Expr, tree::Expr)| {
        let value = match &case.operand {
            Some(operand) => {
                let (left, right) = (Box::new(operand.clone()), Box::new(test.clone()));
                let equal = ExprKind::Compare { left, op: tree::Comparison::Eq, right };
                constant_value(&tree::Expr::condition(equal), context)
            }
            None => constant_value(test, context),
        };
        Some(value.ok()?? == ScalarValue::Boolean(Some(true)))
    };
    case.branches.get(position).and_then(is_taken) == Some(false)
        || case.branches[..position].iter().any(|branch| is_taken(branch) == Some(true))
}

/// If the last argument is a range, puts its inclusive start and its exclusive end in its place. A missing bound is NULL.
pub(crate) fn with_bounds_apart(written: &[tree::Expr], mut args: Vec<Value>, context: &Context) -> Result<Vec<Value>> {
    let Some((last, range)) = written.last().and_then(|last| Some((last, last.ty.as_range()?))) else {
        return Ok(args);
    };
    let bounds = args.split_off(args.len() - 1);
    match &last.kind {
        // This saves making and parsing a range for each row.
        ExprKind::Call(call) if call.function.implementation == CONSTRUCTOR && call.args.len() == 2 => {
            args.extend(expressions(&call.args, context)?);
        }
        _ => args.extend([range_call("range_start", bounds.clone(), range)?, range_call("range_end", bounds, range)?]),
    }
    Ok(args)
}
