//! Finds the scale of sums that a plan holds as `numeric` without limits.
//!
//! A sum of decimals has ten digits more than its values, so a sum of sums soon passes the 38 digits of a decimal. The plan then
//! computes it without a limit, as PostgreSQL does. Its scale is still known, which lets Arrow clients get it as a decimal.

use crate::context::Scope;
use crate::scans::references::name_of;
use aggregates::Kind;
use arrow::datatypes::DataType;
use datafusion::common::{Column, DFSchema, ScalarValue};
use datafusion::logical_expr::logical_plan::{MaterializedCteId, MaterializedCtePlan};
use datafusion::logical_expr::utils::grouping_set_to_exprlist;
use datafusion::logical_expr::{Distinct, Expr, ExprSchemable, LogicalPlan};
use functions::ScalarKind;
use functions::types::NUMERIC;
use std::collections::HashMap;
use tree::RelationName;
use tree::stack::with_large_stack;

/// A greater scale leaves too few of the 38 digits before the point.
const SCALE_MAX: u8 = 20;

/// For each column of the plan, its scale if it is such a sum or is computed from one.
pub(super) fn sum_scales(plan: &LogicalPlan, scope: &Scope) -> Vec<Option<u8>> {
    let fields = plan.schema().fields();
    if fields.iter().all(|field| *field.data_type() != NUMERIC) {
        return Vec::new();
    }
    let scales = Walk { scope, shared: HashMap::new() }.columns(plan);
    let of_sum =
        |scale: Option<Scale>| scale.filter(|scale| scale.has_sum)?.digits.filter(|digits| *digits <= SCALE_MAX);
    scales
        .into_iter()
        .zip(fields)
        .map(|(scale, field)| of_sum(scale).filter(|_| *field.data_type() == NUMERIC))
        .collect()
}

/// What all values of an expression have in common.
#[derive(Clone, Copy, Default)]
struct Scale {
    /// How many digits they have after the point. `None` goes with any number, as a NULL does.
    digits: Option<u8>,
    has_sum: bool,
}

impl Scale {
    fn of_type(ty: &DataType) -> Option<Scale> {
        let digits = match ty {
            DataType::Decimal128(_, scale) => u8::try_from(*scale).unwrap_or(0),
            integer if integer.is_integer() => 0,
            _ => return None,
        };
        Some(Scale { digits: Some(digits), has_sum: false })
    }

    /// The scale of a value that is one of these.
    fn common(scales: impl IntoIterator<Item = Option<Scale>>) -> Option<Scale> {
        Scale::combined(scales, |a, b| (a == b).then_some(a))
    }

    fn combined(scales: impl IntoIterator<Item = Option<Scale>>, both: fn(u8, u8) -> Option<u8>) -> Option<Scale> {
        scales.into_iter().try_fold(Scale::default(), |known, next| {
            let next = next?;
            let digits = match (known.digits, next.digits) {
                (Some(a), Some(b)) => Some(both(a, b)?),
                (a, b) => a.or(b),
            };
            Some(Scale { digits, has_sum: known.has_sum || next.has_sum })
        })
    }
}

struct Walk<'a> {
    scope: &'a Scope,
    /// The columns of the WITH queries that have been passed.
    shared: HashMap<MaterializedCteId, Vec<Option<Scale>>>,
}

/// The inputs of an operator, with the scales of their columns.
type Inputs<'a> = [(&'a DFSchema, Vec<Option<Scale>>)];

impl Walk<'_> {
    fn columns(&mut self, plan: &LogicalPlan) -> Vec<Option<Scale>> {
        let found = with_large_stack(|| self.computed_columns(plan));
        let fields = plan.schema().fields().iter().enumerate();
        fields
            .map(|(at, field)| found.get(at).copied().flatten().or_else(|| Scale::of_type(field.data_type())))
            .collect()
    }

    /// Columns that are missing at the end are not known.
    fn computed_columns(&mut self, plan: &LogicalPlan) -> Vec<Option<Scale>> {
        if let LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(query)) = plan {
            let columns = self.columns(&query.cte);
            self.shared.insert(query.id, columns);
            return self.columns(&query.continuation);
        }
        let mut inputs = Vec::new();
        for input in plan.inputs() {
            inputs.push((&**input.schema(), self.columns(input)));
        }
        let count = plan.schema().fields().len();
        match plan {
            LogicalPlan::Projection(list) => self.all(&list.expr, &inputs),
            LogicalPlan::Distinct(Distinct::On(distinct)) => self.all(&distinct.select_expr, &inputs),
            LogicalPlan::Window(window) => [inputs[0].1.clone(), self.all(&window.window_expr, &inputs)].concat(),
            LogicalPlan::Aggregate(groups) => {
                let keys = grouping_set_to_exprlist(&groups.group_expr).unwrap_or_default();
                let mut columns = self.all(keys, &inputs);
                // Grouping sets have a further column before the calls.
                columns.resize(count - groups.aggr_expr.len(), None);
                columns.extend(self.all(&groups.aggr_expr, &inputs));
                columns
            }
            LogicalPlan::Union(_) => {
                (0..count).map(|at| Scale::common(inputs.iter().map(|(_, columns)| *columns.get(at)?))).collect()
            }
            LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(scan)) => {
                self.shared.get(&scan.id).cloned().unwrap_or_default()
            }
            // The stored rows of a continuous aggregate are united with its query, which tells their scale.
            LogicalPlan::TableScan(scan) if self.is_of_aggregate(&name_of(&scan.table_name)) => {
                vec![Some(Scale::default()); count]
            }
            LogicalPlan::Join(_) => plan.schema().columns().iter().map(|column| read(column, &inputs)).collect(),
            LogicalPlan::SubqueryAlias(_)
            | LogicalPlan::Subquery(_)
            | LogicalPlan::Filter(_)
            | LogicalPlan::Sort(_)
            | LogicalPlan::Limit(_)
            | LogicalPlan::Distinct(Distinct::All(_)) => inputs.swap_remove(0).1,
            LogicalPlan::Extension(own) if semantics::security::is_barrier(&*own.node) => inputs.swap_remove(0).1,
            _ => Vec::new(),
        }
    }

    fn is_of_aggregate(&self, table: &RelationName) -> bool {
        let (RelationName::Id { id, .. }, Some(aggregates)) = (table, self.scope.context.relations.aggregates()) else {
            return false;
        };
        aggregates.using(*id).iter().any(|aggregate| aggregate.partials == *id)
    }

    fn all<'e>(&mut self, exprs: impl IntoIterator<Item = &'e Expr>, inputs: &Inputs<'_>) -> Vec<Option<Scale>> {
        exprs.into_iter().map(|expr| self.value(expr, inputs)).collect()
    }

    fn value(&mut self, expr: &Expr, inputs: &Inputs<'_>) -> Option<Scale> {
        let computed = with_large_stack(|| self.computed_value(expr, inputs));
        computed.or_else(|| Scale::of_type(&expr.get_type(inputs.first()?.0).ok()?))
    }

    fn computed_value(&mut self, expr: &Expr, inputs: &Inputs<'_>) -> Option<Scale> {
        match expr {
            Expr::Column(column) => read(column, inputs),
            Expr::Alias(alias) => self.value(&alias.expr, inputs),
            Expr::Literal(value, _) if value.is_null() => Some(Scale::default()),
            Expr::Literal(value, _) if value.data_type() == NUMERIC => {
                let number = types::numeric::Numbers::new(&value.to_array().ok()?).ok()?.get(0).ok()??;
                Some(Scale { digits: Some(u8::try_from(number.scale()?).ok()?), has_sum: false })
            }
            Expr::ScalarSubquery(query) => *self.columns(&query.subquery).first()?,
            Expr::Case(case) => {
                let results = case.when_then_expr.iter().map(|(_, result)| &**result);
                Scale::common(self.all(results.chain(case.else_expr.as_deref()), inputs))
            }
            Expr::AggregateFunction(call) => self.call(Kind::of(&call.func), &call.params.args, inputs),
            Expr::WindowFunction(call) => self.call(Kind::over_window(&call.fun), &call.params.args, inputs),
            Expr::ScalarFunction(call) => self.function(ScalarKind::of(&call.func), &call.args, inputs),
            _ => None,
        }
    }

    fn function(&mut self, kind: ScalarKind, arguments: &[Expr], inputs: &Inputs<'_>) -> Option<Scale> {
        match kind {
            ScalarKind::CastNumeric | ScalarKind::NumericNeg | ScalarKind::Abs | ScalarKind::NullIf => {
                self.value(arguments.first()?, inputs)
            }
            ScalarKind::Coalesce | ScalarKind::Greatest | ScalarKind::Least => {
                Scale::common(self.all(arguments, inputs))
            }
            ScalarKind::Locf => Scale::common(self.all(arguments.iter().take(2), inputs)),
            ScalarKind::NumericAdd | ScalarKind::NumericSub => {
                Scale::combined(self.all(arguments, inputs), |a, b| Some(a.max(b)))
            }
            ScalarKind::NumericMul => Scale::combined(self.all(arguments, inputs), u8::checked_add),
            ScalarKind::Round | ScalarKind::Trunc => {
                let digits = match arguments.get(1).map(Expr::as_literal) {
                    None => 0,
                    Some(Some(ScalarValue::Int32(Some(digits)))) => i64::from(*digits),
                    Some(Some(ScalarValue::Int64(Some(digits)))) => *digits,
                    Some(_) => return None,
                };
                Some(Scale {
                    digits: Some(u8::try_from(digits.max(0)).ok()?),
                    ..self.value(arguments.first()?, inputs)?
                })
            }
            _ => None,
        }
    }

    fn call(&mut self, kind: Kind, arguments: &[Expr], inputs: &Inputs<'_>) -> Option<Scale> {
        let first = self.value(arguments.first()?, inputs)?;
        match kind {
            Kind::Sum => Some(Scale { has_sum: true, ..first }),
            Kind::Min | Kind::Max | Kind::First | Kind::Last | Kind::FirstValue | Kind::LastValue => Some(first),
            // The third argument is the default.
            Kind::Lag | Kind::Lead => Scale::common(self.all(arguments.iter().step_by(2), inputs)),
            _ => None,
        }
    }
}

fn read(column: &Column, inputs: &Inputs<'_>) -> Option<Scale> {
    inputs.iter().find_map(|(schema, columns)| Some(columns[schema.maybe_index_of_column(column)?]))?
}
