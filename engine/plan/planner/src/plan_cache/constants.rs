//! The constants of a statement that may differ from run to run: the largest expressions that read no row and have a parameter or a
//! stable call in them. [`lift`] takes them out of a lowered plan, and each run computes them with an [`Evaluator`].
//!
//! Invariant: the optimizer can compute nothing of a lifted plan that another run would compute differently.

use super::{Options, lists};
use crate::parameters::{map_expressions, position};
use arrow::datatypes::{DataType, Field};
use datafusion::common::metadata::ScalarAndMetadata;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::{InList, Placeholder};
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::utils::{generate_sort_key, merge_schema};
use datafusion::logical_expr::{
    BinaryExpr, Expr, ExprSchemable, LogicalPlan, Operator, Volatility, binary_expr, cast, lit,
};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use exec::parameter::placeholder::parameter;
use functions::internal::in_set::LIST_ITEMS_MAX;
use functions::lists::innermost;
use functions::scalar::{Function, Overload};
use functions::types::{Class, class};
use functions::{LARGE_BYTES, ScalarKind, ScalarProperty};
use optimizer::rewrites::fallback::declined;
use semantics::plans::{PlanWalk, TreeWalk};
use std::sync::Arc;

/// `HELD(x, placeholder)` is `x`, but the optimizer cannot compute it, nor a call around it.
const HELD: &str = ScalarKind::Held.name();
/// The id of that placeholder.
const UNKNOWN: &str = "?";

pub(super) struct Constant {
    /// With the statement's own parameters.
    expr: Expr,
    role: Role,
}

enum Role {
    /// The plan has a parameter of this type for it. They are numbered in the order of the constants.
    Parameter(DataType),
    /// It is an array, and the plan has so many parameters of this type for its elements.
    List(DataType, usize),
    /// The plan has this value as a literal, and is for no other.
    Key(ScalarValue),
}

/// Computes constants for one run.
pub(crate) struct Evaluator<'a> {
    pub params: &'a [ScalarAndMetadata],
    pub config: Options<'a>,
}

impl Evaluator<'_> {
    /// The values of the parameters of a plan with these constants; `None` when the plan is not for this run.
    pub(super) fn values(&self, constants: &[Constant]) -> Option<Vec<ScalarValue>> {
        let mut values = Vec::with_capacity(constants.len());
        for Constant { expr, role } in constants {
            match (role, self.value(expr)?.value) {
                (Role::Parameter(ty), value) if !value.is_null() && value.data_type() == *ty => values.push(value),
                (Role::List(ty, length), array) => {
                    values.extend(lists::items(&array, ty).filter(|items| items.len() == *length)?)
                }
                (Role::Key(key), value) if value == *key => {}
                _ => return None,
            }
        }
        Some(values)
    }

    /// `None` when computing it fails, which is an error only if a row needs the value. Also for a value that is too large to be
    /// kept, or to be copied into each row unasked.
    fn value(&self, expr: &Expr) -> Option<ScalarAndMetadata> {
        let literal = |part: Expr| {
            let Expr::Placeholder(Placeholder { id, .. }) = &part else { return Ok(Transformed::no(part)) };
            let param = position(id).and_then(|position| self.params.get(position)).cloned();
            Ok(param.map_or(Transformed::no(part), |it| Transformed::yes(Expr::Literal(it.value, it.metadata))))
        };
        let mut value = expr.clone().transform_up(literal).data().ok()?;
        if value.as_literal().is_none() {
            value = self.simplifier().simplify(value).ok()?;
        }
        let Expr::Literal(value, metadata) = value else { return None };
        (value.size() < LARGE_BYTES).then(|| ScalarAndMetadata::new(value, metadata))
    }

    fn simplifier(&self) -> ExprSimplifier {
        ExprSimplifier::new(SimplifyContext::builder().with_config_options((self.config)()).build())
    }
}

/// Which constants become keys.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Keys {
    Deciding,
    All,
}

/// `plan` with parameters or literals in the place of its constants.
///
/// # Errors
/// When a constant has no value in this run, or the plan cannot have parameters.
pub(super) fn lift(plan: LogicalPlan, keys: Keys, evaluator: &Evaluator) -> Result<(LogicalPlan, Vec<Constant>)> {
    let mut lifter = Lifter { evaluator, constants: Vec::new(), parameters_count: 0, known: Vec::new() };
    let lifted = plan.change_nested_up(&mut |node| {
        if has_unequal_keys(&node)? {
            return Err(declined("window calls whose keys have subqueries with constants"));
        }
        let place = Place {
            schema: merge_schema(&node.inputs()),
            is_condition: matches!(node, LogicalPlan::Filter(_) | LogicalPlan::Join(_)),
            decides: keys == Keys::All || is_limit(&node),
        };
        lifter.known.clear();
        let node = map_expressions(node, |expr| expr.transform_down(|part| lifter.part(part, &place)))?;
        // A value may have a narrower type than its expression.
        if lifter.constants.is_empty() { Ok(node) } else { node.map_data(LogicalPlan::recompute_schema) }
    });
    Ok((lifted?.data, lifter.constants))
}

/// The calls of one window operator must have equal keys, but each copy of a subquery gets parameters of its own.
fn has_unequal_keys(node: &LogicalPlan) -> Result<bool> {
    let LogicalPlan::Window(window) = node else { return Ok(false) };
    let keys = window.window_expr.iter().filter_map(|call| match call.clone().unalias() {
        Expr::WindowFunction(call) => Some(generate_sort_key(&call.params.partition_by, &call.params.order_by)),
        _ => None,
    });
    Ok(keys.collect::<Result<Vec<_>>>()?.windows(2).any(|pair| pair[0] != pair[1]))
}

/// `WITH TIES` is a condition right above a window. One that a user has written is above a select list.
fn is_limit(node: &LogicalPlan) -> bool {
    match node {
        LogicalPlan::Filter(filter) => matches!(*filter.input, LogicalPlan::Window(_)),
        _ => matches!(node, LogicalPlan::Limit(_)),
    }
}

/// An expression of an optimized plan without what kept its stable calls from being computed.
pub(super) fn released(expr: Expr) -> Result<Transformed<Expr>> {
    expr.transform_up(|part| match part {
        Expr::ScalarFunction(mut call) if ScalarKind::of(&call.func) == ScalarKind::Held => {
            Ok(Transformed::yes(call.args.swap_remove(0)))
        }
        // The optimizer makes a column of one that it sees twice.
        Expr::Placeholder(Placeholder { id, .. }) if id == UNKNOWN => Ok(Transformed::yes(lit(true))),
        part => Ok(Transformed::no(part)),
    })
}

/// Whether `part` is a call that may give another value for the same arguments in another run. A text may be `'today'`.
pub(super) fn is_stable_call(part: &Expr, schema: &DFSchema) -> bool {
    let Expr::ScalarFunction(call) = part else { return false };
    match ScalarKind::of(&call.func) {
        kind if kind.has(ScalarProperty::CastsToTime) => {
            call.args[0].get_type(schema).map_or(true, |ty| class(&ty) == Class::Text)
        }
        ScalarKind::CastArray => part.get_type(schema).map_or(true, |ty| innermost(&ty).0.is_temporal()),
        _ => call.func.signature().volatility == Volatility::Stable,
    }
}

/// The node that an expression stands in.
struct Place {
    schema: DFSchema,
    is_condition: bool,
    /// All its constants are keys.
    decides: bool,
}

/// What a plan does with a constant.
#[derive(Clone, Copy, PartialEq)]
enum Use {
    Decides,
    Value,
    /// It is an array whose elements `@>` or `&&` looks for.
    Searched,
}

struct Lifter<'a> {
    evaluator: &'a Evaluator<'a>,
    constants: Vec<Constant>,
    parameters_count: usize,
    /// The constants of the current node and their parameters: equal expressions of one node must stay equal. Not so in conditions,
    /// where the optimizer would make a column of a parameter that it sees twice.
    known: Vec<(Expr, Expr)>,
}

impl Lifter<'_> {
    fn part(&mut self, part: Expr, place: &Place) -> Result<Transformed<Expr>> {
        if is_constant(&part) {
            let lifted = self.constant(part, if place.decides { Use::Decides } else { Use::Value }, place)?;
            return Ok(Transformed { tnr: TreeNodeRecursion::Jump, ..lifted });
        }
        if is_stable_call(&part, &place.schema) {
            return Ok(Transformed::yes(held(part)));
        }
        if let Some(list) = self.list(&part, place) {
            return Ok(Transformed::new(list, true, TreeNodeRecursion::Jump));
        }
        let part = with_bare_column(part, &place.schema);
        let deciding = deciding_children(&part.data, &place.schema);
        let searches = place.is_condition
            && !place.decides
            && matches!(ScalarKind::called_by(&part.data), ScalarKind::ArrayContains | ScalarKind::ArrayOverlaps);
        let mut positions = 0..;
        part.transform_data(|part| {
            let part =
                part.map_children(|child| match positions.next().is_some_and(&deciding) && is_constant(&child) {
                    true => self.constant(child, Use::Decides, place),
                    false if searches && is_constant(&child) => self.constant(child, Use::Searched, place),
                    false => Ok(Transformed::no(child)),
                });
            part.map(|part| Transformed { tnr: TreeNodeRecursion::Continue, ..part })
        })
    }

    /// `column = ANY (array)` as a list of parameters.
    fn list(&mut self, condition: &Expr, place: &Place) -> Option<Expr> {
        let (column, ty, array) = lists::operands(condition, &place.schema)?;
        (place.is_condition && !place.decides && is_constant(array) && varies(array)).then_some(())?;
        let expr = self.evaluator.simplifier().coerce(array.clone(), &DFSchema::empty()).ok()?;
        let (first, length) = (self.parameters_count, lists::items(&self.evaluator.value(&expr)?.value, &ty)?.len());
        let field = Arc::new(Field::new("", ty.clone(), false));
        self.constants.push(Constant { expr, role: Role::List(ty, length) });
        self.parameters_count += length;
        let items = (first..first + length).map(|number| parameter(number, Arc::clone(&field)));
        Some(column.clone().in_list(items.collect(), false))
    }

    fn constant(&mut self, expr: Expr, used: Use, place: &Place) -> Result<Transformed<Expr>> {
        let decides = used == Use::Decides;
        if !varies(&expr) {
            return Ok(Transformed::no(expr));
        }
        if let Some((_, parameter)) = self.known.iter().find(|(known, _)| !decides && *known == expr) {
            return Ok(Transformed::yes(parameter.clone()));
        }
        let coerced = self.evaluator.simplifier().coerce(expr.clone(), &DFSchema::empty())?;
        let value = self.evaluator.value(&coerced).ok_or_else(|| declined("a constant without a value"))?;
        let (ScalarAndMetadata { value, metadata }, number) = (value, self.parameters_count);
        let ty = value.data_type();
        // A NULL or a truth value removes conditions and scans, and an array becomes an IN list.
        let may_be_list = ty.is_nested() && used != Use::Searched;
        if decides || value.is_null() || may_be_list || (place.is_condition && ty == DataType::Boolean) {
            self.constants.push(Constant { expr: coerced, role: Role::Key(value.clone()) });
            return Ok(Transformed::yes(Expr::Literal(value, metadata)));
        }
        let field = metadata.iter().fold(Field::new("", ty.clone(), false), |field, it| it.add_to_field(field));
        let parameter = parameter(number, Arc::new(field));
        self.constants.push(Constant { expr: coerced, role: Role::Parameter(ty) });
        self.parameters_count += 1;
        if !place.is_condition {
            self.known.push((expr, parameter.clone()));
        }
        Ok(Transformed::yes(parameter))
    }
}

/// Whether it has one value throughout a run, which an [`Evaluator`] can compute.
fn is_constant(expr: &Expr) -> bool {
    let is_other = expr.exists(|part| {
        Ok(!match part {
            Expr::Placeholder(placeholder) => position(&placeholder.id).is_some(),
            Expr::ScalarFunction(call) => call.func.signature().volatility != Volatility::Volatile,
            Expr::Literal(..) | Expr::BinaryExpr(_) | Expr::Negative(_) | Expr::Not(_) | Expr::Cast(_) => true,
            Expr::Case(_) | Expr::Between(_) | Expr::InList(_) | Expr::Like(_) | Expr::SimilarTo(_) => true,
            Expr::IsNull(_) | Expr::IsTrue(_) | Expr::IsFalse(_) | Expr::IsUnknown(_) | Expr::TryCast(_) => true,
            Expr::IsNotNull(_) | Expr::IsNotTrue(_) | Expr::IsNotFalse(_) | Expr::IsNotUnknown(_) => true,
            _ => false,
        })
    });
    matches!(is_other, Ok(false))
}

/// Whether a constant may have another value in another run.
fn varies(constant: &Expr) -> bool {
    let schema = DFSchema::empty();
    !matches!(
        constant.exists(|part| Ok(matches!(part, Expr::Placeholder(_)) || is_stable_call(part, &schema))),
        Ok(false)
    )
}

/// A stable call that reads a column. The optimizer may find that the column is a literal, and must not compute the call then.
fn held(call: Expr) -> Expr {
    let Expr::ScalarFunction(mut call) = call else { return call };
    if let Some(argument) = call.args.iter_mut().find(|argument| !is_constant(argument)) {
        let function = Function::new(HELD, |types| Some(Overload::new(types, types[0].clone())), |call| call.array(0));
        let unknown =
            Placeholder::new_with_field(UNKNOWN.to_owned(), Some(Arc::new(Field::new("", DataType::Boolean, false))));
        let function = function.field(|args| Ok(args.arg_fields.first().cloned())).udf();
        *argument = function.call(vec![std::mem::take(argument), Expr::Placeholder(unknown)]);
    }
    Expr::ScalarFunction(call)
}

/// By its position, whether a child of `expr` decides the plan if it is a constant.
fn deciding_children(expr: &Expr, schema: &DFSchema) -> impl Fn(usize) -> bool + use<> {
    let count = match expr {
        Expr::Like(_) | Expr::SimilarTo(_) | Expr::AggregateFunction(_) | Expr::WindowFunction(_) => usize::MAX,
        Expr::InList(list) if list.list.len() > LIST_ITEMS_MAX => usize::MAX,
        Expr::ScalarFunction(call) if ScalarKind::of(&call.func).has(ScalarProperty::PlannedByConstants) => usize::MAX,
        // The width and the zone, but not the range.
        Expr::ScalarFunction(call) if ScalarKind::of(&call.func) == ScalarKind::TimeBucketGapfill => {
            let is_zone = |argument: &Expr| argument.get_type(schema).is_ok_and(|ty| ty.is_string());
            if call.args.get(2).is_some_and(is_zone) { 3 } else { 1 }
        }
        _ => 0,
    };
    move |position| position < count
}

/// An `integer` column beside `bigint` constants is compared in its own type, so that chunks are excluded and keys are looked up.
/// The optimizer does that for literals only. A run whose value does not fit the column does not use the plan.
fn with_bare_column(comparison: Expr, schema: &DFSchema) -> Transformed<Expr> {
    use DataType::{Int16, Int32, Int64, UInt32};
    use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let narrowed = |widened: &Expr, constants: &[Expr]| {
        let Expr::Cast(widened) = widened else { return None };
        let ty = Some(&widened.expr).filter(|column| column.try_as_col().is_some())?.get_type(schema).ok()?;
        let is_wider = matches!((&ty, widened.field.data_type()), (Int16, Int32) | (Int16 | Int32 | UInt32, Int64));
        let narrow = |constant: &Expr| cast(constant.clone(), ty.clone());
        (is_wider && constants.iter().all(is_constant) && constants.iter().any(varies))
            .then(|| (Expr::clone(&widened.expr), constants.iter().map(narrow).collect::<Vec<_>>()))
    };
    let compared = |column: &Expr, op: Option<Operator>, constant: &Expr| {
        let (column, mut constants) = narrowed(column, std::slice::from_ref(constant))?;
        Some(binary_expr(column, op?, constants.pop()?))
    };
    let bare = match &comparison {
        Expr::BinaryExpr(BinaryExpr { left, op: op @ (Eq | NotEq | Lt | LtEq | Gt | GtEq), right }) => {
            compared(left, Some(*op), right).or_else(|| compared(right, op.swap(), left))
        }
        Expr::InList(InList { expr, list, negated }) => {
            narrowed(expr, list).map(|(column, list)| column.in_list(list, *negated))
        }
        _ => None,
    };
    bare.map_or(Transformed::no(comparison), Transformed::yes)
}
