//! Which constants of a plan may be exchanged when it is used again, and what they are in a run. Marks them in an analyzed
//! logical plan.
//!
//! Only constants that stand beside a column of their own type, in a condition of a filter, are marked, and parameters that
//! columns are computed with; those that are the
//! same in each run too, because an optimizer may drop them in favour of one that is not. What is left must
//! be the same in the next run: it names no parameter without being bound to its value, no clock, and no day.

use crate::context::{Relation, Scope};
use arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, ExprSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::{Between, InList, Placeholder};
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{
    BinaryExpr, Expr, ExprSchemable, Filter, LogicalPlan, Operator, Projection, UserDefinedLogicalNode, Volatility,
};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use exec::fragment::parameter;
use functions::arrays::innermost;
use functions::cast::TIME_CASTS;
use functions::in_set::LIST_ITEMS_MAX;
use functions::types::{Class, class};
use semantics::rules::order::is_in_order;
use std::collections::HashSet;
use std::sync::Arc;

/// Functions of which no value of an argument makes another plan.
const COMPUTING: [&str; 9] = [
    "int_add",
    "int_sub",
    "int_mul",
    "float_add",
    "float_sub",
    "float_mul",
    "numeric_add",
    "numeric_sub",
    "numeric_mul",
];

/// What was marked in a logical plan that is on its way to a template.
pub(crate) struct Marks {
    /// What gives the values of the marked constants, by number.
    pub exchanged: Vec<Expr>,
    /// Parameters that were not marked, and their values.
    pub fixed: Vec<(usize, ScalarValue)>,
}

/// Marks what may be exchanged in an analyzed plan whose parameters are typed and not filled in.
///
/// # Errors
/// `None` when it cannot become a template.
pub(crate) fn mark(plan: LogicalPlan, params: &[ScalarValue], scope: &Scope) -> Result<Option<(LogicalPlan, Marks)>> {
    let tables = scope.used().into_iter().all(|(_, used)| match used {
        Relation::Table { .. } | Relation::View { .. } | Relation::Restricted(_) => true,
        Relation::Target { only, .. } => only.is_empty(),
        Relation::Rows(_) | Relation::Catalog(_) | Relation::Changed { .. } => false,
    });
    // An operator of our own may hold what it found in a condition.
    let is_plain = |node: &dyn UserDefinedLogicalNode| is_in_order(node) || semantics::security::is_barrier(node);
    if !tables || plan.exists(|node| Ok(matches!(node, LogicalPlan::Extension(own) if !is_plain(own.node.as_ref()))))? {
        return Ok(None);
    }
    let mut marker = Marker { params, scope, shared: HashSet::new(), exchanged: Vec::new() };
    let filters = marker.look_over(&plan)?;
    // Under another name a column may be in any of them.
    if filters > 1 && !marker.shared.is_empty() {
        return Ok(None);
    }
    let plan = plan.transform_up(|node| match node {
        LogicalPlan::Filter(filter) => {
            let predicate = marker.condition(filter.predicate, filter.input.schema())?;
            Ok(Transformed::yes(LogicalPlan::Filter(Filter::try_new(predicate, filter.input)?)))
        }
        LogicalPlan::Projection(Projection { expr, input, schema, .. }) => {
            let exprs = expr.into_iter().map(|expr| marker.computed(expr)).collect::<Result<_>>()?;
            Ok(Transformed::yes(LogicalPlan::Projection(Projection::try_new_with_schema(exprs, input, schema)?)))
        }
        other => Ok(Transformed::no(other)),
    })?;
    let exchanged = marker.exchanged;
    let mut fixed = Vec::new();
    for id in plan.data.get_parameter_names()? {
        let Some(position) = crate::prepare::position(&id) else { return Ok(None) };
        let Some(value) = params.get(position) else { return Ok(None) };
        fixed.push((position, value.clone()));
    }
    // Analysis has settled all types; a value of another (a `bigint` beside a count of rows) would need it again.
    let unsettled = any_expr(&plan.data, |part, _| match part {
        Expr::Placeholder(Placeholder { id, field }) => {
            let value = crate::prepare::position(id).and_then(|position| params.get(position));
            value.map(ScalarValue::data_type) != field.as_ref().map(|field| field.data_type().clone())
        }
        _ => false,
    })?;
    match unsettled || volatile(&plan.data)? || !marks_are_unlike(&plan.data)? {
        true => Ok(None),
        false => Ok(Some((plan.data, Marks { exchanged, fixed }))),
    }
}

/// A marked constant is not equal to another of the same value, marked or not: an optimizer would take `a = 4 AND a = 4`
/// for a contradiction.
fn marks_are_unlike(plan: &LogicalPlan) -> Result<bool> {
    let (mut marked, mut plain) = (Vec::new(), HashSet::new());
    plan.apply_with_subqueries(|node| {
        node.apply_expressions(|expr| {
            expr.apply(|part| {
                match part {
                    Expr::Literal(value, Some(metadata)) if parameter::is_mark(metadata) => marked.push(value.clone()),
                    Expr::Literal(value, _) => {
                        plain.insert(value.clone());
                    }
                    _ => {}
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    Ok(marked.into_iter().all(|value| plain.insert(value)))
}

/// Whether any expression that is left may have another value in the next run.
fn volatile(plan: &LogicalPlan) -> Result<bool> {
    any_expr(plan, |part, schema| match part {
        Expr::ScalarFunction(call) if TIME_CASTS.contains(&call.func.name()) => {
            call.args.iter().any(|arg| arg.get_type(schema).map_or(true, |ty| class(&ty) == Class::Text))
        }
        // Its elements may be read as `'today'`, too.
        Expr::ScalarFunction(call) if call.func.name() == "cast_array" => {
            part.get_type(schema).map_or(true, |ty| innermost(&ty).0.is_temporal())
        }
        Expr::ScalarFunction(call) => call.func.signature().volatility != Volatility::Immutable,
        Expr::ScalarVariable(..) => true,
        _ => false,
    })
}

fn any_expr(plan: &LogicalPlan, is: impl Fn(&Expr, &DFSchema) -> bool) -> Result<bool> {
    let mut any = false;
    plan.apply_with_subqueries(|node| {
        let schema = merge_schema(&node.inputs());
        node.apply_expressions(|expr| {
            expr.apply(|part| {
                any |= is(part, &schema);
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    Ok(any)
}

struct Marker<'a> {
    params: &'a [ScalarValue],
    scope: &'a Scope,
    /// Columns that other conditions speak of, too: an optimizer may drop one of those, or make another of it, because of
    /// a constant, and nothing would be missed. Their constants are not marked.
    shared: HashSet<Column>,
    exchanged: Vec<Expr>,
}

impl Marker<'_> {
    /// Finds the columns of conditions that are more than a column beside constants. Returns how many filters there are.
    fn look_over(&mut self, plan: &LogicalPlan) -> Result<usize> {
        let mut filters = 0;
        plan.apply(|node| {
            if let LogicalPlan::Filter(filter) = node {
                filters += 1;
                self.look_into(&filter.predicate, filter.input.schema());
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(filters)
    }

    fn look_into(&mut self, condition: &Expr, schema: &DFSchema) {
        let plain = |marker: &Self, column: &Expr, constants: &[&Expr]| {
            let ty = column_type(column, schema);
            ty.is_some_and(|ty| constants.iter().all(|constant| marker.value(constant, &ty).is_some()))
        };
        let is_plain = match condition {
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::And | Operator::Or, right }) => {
                self.look_into(left, schema);
                self.look_into(right, schema);
                return;
            }
            Expr::Not(inner) => return self.look_into(inner, schema),
            Expr::BinaryExpr(BinaryExpr { left, op, right }) if is_comparison(*op) => {
                plain(self, left, &[right]) || plain(self, right, &[left])
            }
            Expr::Between(Between { expr, low, high, .. }) => plain(self, expr, &[low, high]),
            // A long list becomes a set, whose values cannot be exchanged.
            Expr::InList(InList { expr, list, .. }) if list.len() <= LIST_ITEMS_MAX => {
                plain(self, expr, &list.iter().collect::<Vec<_>>())
            }
            _ => false,
        };
        if !is_plain {
            self.shared.extend(condition.column_refs().into_iter().cloned());
        }
    }

    /// What a constant beside a column of the type is now.
    fn value(&self, expr: &Expr, ty: &DataType) -> Option<ScalarValue> {
        let value = is_constant(expr).then(|| value_of(expr, self.params, self.scope))?;
        value.filter(|value| value.data_type() == *ty && parameter::travels(value))
    }

    /// The type of a column whose constants may be marked.
    fn own_column(&self, expr: &Expr, schema: &DFSchema) -> Option<DataType> {
        let is_shared = matches!(expr, Expr::Column(column) if self.shared.contains(column));
        if is_shared { None } else { column_type(expr, schema) }
    }

    /// Goes into what is combined by AND, OR and NOT only.
    fn condition(&mut self, expr: Expr, schema: &DFSchema) -> Result<Expr> {
        Ok(match expr {
            Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::And | Operator::Or), right }) => {
                let (left, right) = (self.condition(*left, schema)?, self.condition(*right, schema)?);
                Expr::BinaryExpr(BinaryExpr { left: Box::new(left), op, right: Box::new(right) })
            }
            Expr::Not(inner) => Expr::Not(Box::new(self.condition(*inner, schema)?)),
            Expr::BinaryExpr(BinaryExpr { left, op, right }) if is_comparison(op) => {
                let (left, right) = match (self.own_column(&left, schema), self.own_column(&right, schema)) {
                    (Some(ty), None) => (*left, self.constant(*right, &ty)),
                    (None, Some(ty)) => (self.constant(*left, &ty), *right),
                    _ => (*left, *right),
                };
                Expr::BinaryExpr(BinaryExpr { left: Box::new(left), op, right: Box::new(right) })
            }
            Expr::Between(between) => match self.own_column(&between.expr, schema) {
                Some(ty) => {
                    let (low, high) = (self.constant(*between.low, &ty), self.constant(*between.high, &ty));
                    Expr::Between(Between { low: Box::new(low), high: Box::new(high), ..between })
                }
                None => Expr::Between(between),
            },
            Expr::InList(list) => match self.own_column(&list.expr, schema) {
                Some(ty) => {
                    let values = list.list.into_iter().map(|value| self.constant(value, &ty)).collect();
                    Expr::InList(InList { list: values, ..list })
                }
                None => Expr::InList(list),
            },
            other => other,
        })
    }

    /// Parameters beside something that reads a row.
    fn computed(&mut self, expr: Expr) -> Result<Expr> {
        let marked = expr.transform_up(|part| {
            let computes = matches!(&part, Expr::ScalarFunction(call) if COMPUTING.contains(&call.func.name()));
            if !computes || part.column_refs().is_empty() {
                return Ok(Transformed::no(part));
            }
            part.map_children(|argument| match &argument {
                Expr::Placeholder(Placeholder { field: Some(field), .. }) => {
                    let ty = field.data_type().clone();
                    Ok(Transformed::yes(self.constant(argument, &ty)))
                }
                _ => Ok(Transformed::no(argument)),
            })
        });
        Ok(marked?.data)
    }

    /// `expr` as a marked constant, if it may be exchanged and has a value of that type now.
    fn constant(&mut self, expr: Expr, ty: &DataType) -> Expr {
        match self.value(&expr, ty) {
            Some(value) => {
                let marked = parameter::marked(self.exchanged.len(), value);
                self.exchanged.push(expr);
                marked
            }
            None => expr,
        }
    }
}

fn is_comparison(op: Operator) -> bool {
    matches!(op, Operator::Eq | Operator::NotEq | Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq)
}

fn column_type(expr: &Expr, schema: &DFSchema) -> Option<DataType> {
    let Expr::Column(column) = expr else { return None };
    schema.field_from_column(column).ok().map(|field| field.data_type().clone())
}

/// Constants, parameters, `now()` and `current_user`, with functions around them; nothing that reads a row.
fn is_constant(expr: &Expr) -> bool {
    let mut constant = true;
    let look = expr.apply(|part| {
        match part {
            Expr::Placeholder(_) | Expr::Literal(..) | Expr::BinaryExpr(_) | Expr::Negative(_) | Expr::Cast(_) => {}
            Expr::ScalarFunction(call) => constant = call.func.signature().volatility != Volatility::Volatile,
            _ => constant = false,
        }
        Ok(if constant { TreeNodeRecursion::Continue } else { TreeNodeRecursion::Stop })
    });
    look.is_ok() && constant
}

pub(crate) fn values_of(exprs: &[Expr], params: &[ScalarValue], scope: &Scope) -> Option<Vec<ScalarValue>> {
    exprs.iter().map(|expr| value_of(expr, params, scope)).collect()
}

/// What a constant is in this run. NULL is none: planners know what becomes of a comparison with it.
fn value_of(expr: &Expr, params: &[ScalarValue], scope: &Scope) -> Option<ScalarValue> {
    let param = |placeholder: &Placeholder| params.get(crate::prepare::position(&placeholder.id)?).cloned();
    let value = match expr {
        Expr::Placeholder(placeholder) => param(placeholder)?,
        other => {
            let filled = other.clone().transform_up(|part| match &part {
                Expr::Placeholder(placeholder) => match param(placeholder) {
                    Some(value) => Ok(Transformed::yes(Expr::Literal(value, None))),
                    None => Ok(Transformed::no(part)),
                },
                _ => Ok(Transformed::no(part)),
            });
            let mut config = functions::options::config(&scope.context.settings);
            if let Some(host) = scope.context.relations.host() {
                semantics::host::attach(config.options_mut(), host);
            }
            let context = SimplifyContext::builder().with_config_options(Arc::clone(config.options())).build();
            match ExprSimplifier::new(context).simplify(filled.ok()?.data).ok()? {
                Expr::Literal(value, _) => value,
                _ => return None,
            }
        }
    };
    (!value.is_null()).then_some(value)
}
