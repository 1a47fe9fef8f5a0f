//! A volatile operand is computed once for each row, however often its operation reads it.
//!
//! A scalar operation becomes a program of one step, which gets the operands as its arguments. Aggregates and windows, which sort by
//! their operands and make keys of them, read them from a projection.

use super::context::{Around, Context, Input};
use super::names::Names;
use super::value::Value;
use super::{constants, nodes, scalar};
use datafusion::common::Result;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr as logical;
use functions::identity::IDENTITY;
use std::borrow::Cow;
use std::collections::HashSet;
use std::sync::Arc;
use tree::program::{Step, Target};
use tree::signatures::{Kind, Place};
use tree::{Aggregate, Case, ColumnRef, Computed, Expr, ExprKind, Grouping, Program, Volatility, WindowCall};
use types::PgType;

/// `None` if the ordinary lowering computes each volatile operand once. That is found by trying it on parameters.
pub(super) fn operation(expr: &Expr, context: &Context) -> Result<Option<Value>> {
    let may_repeat = match &expr.kind {
        // An operator is one call, and long chains of them would make this search quadratic.
        ExprKind::Call(call) => call.function.place == Place::Anywhere && call.function.kind != Kind::Operator,
        ExprKind::Cast(..) | ExprKind::Quantified { .. } => true,
        _ => false,
    };
    if !may_repeat || !expr.children().into_iter().any(is_volatile) {
        return Ok(None);
    }
    let (mut body, mut operands) = (expr.clone(), Vec::new());
    take_operands(&mut body, &mut operands);
    let Ok(trial) = context.expr(&body) else { return Ok(None) };
    let mut is_exact = true;
    for (at, operand) in operands.iter().enumerate().filter(|(_, operand)| is_volatile(operand)) {
        let (parameter, mut count) = (constants::parameter(at, &operand.ty).untagged(), 0);
        trial.apply(|part| {
            count += usize::from(*part == parameter);
            Ok(TreeNodeRecursion::Continue)
        })?;
        is_exact &= count == 1;
    }
    if is_exact {
        return Ok(None);
    }
    let program = Program {
        name: "once".to_owned(),
        signature: None,
        strict: false,
        slots: operands.iter().chain([expr]).map(|it| it.ty.clone()).collect(),
        result: operands.len(),
        steps: vec![Step::Assign { target: Target::slot(operands.len()), value: 0 }, Step::End],
        expressions: vec![body],
        element_depth: 0,
    };
    let args = scalar::expressions(&operands, context)?.into_iter().map(|arg| arg.expr).collect();
    Ok(Some(Value::new(crate::routine::function(&Arc::new(program)).call(args), context.schema())?.typed(&expr.ty)))
}

/// Constants and `ARRAY[…]` stay, because some operations need to see them.
fn take_operands(operation: &mut Expr, operands: &mut Vec<Expr>) {
    for operand in operation.children_mut() {
        match (&operand.kind, &operand.ty) {
            (ExprKind::Constant(_), _) => {}
            (ExprKind::Array(_) | ExprKind::Cast(..), PgType::Array(_)) => take_operands(operand, operands),
            _ => {
                let parameter = Expr::new(operand.ty.clone(), ExprKind::Parameter(operands.len()));
                operands.push(std::mem::replace(operand, parameter));
            }
        }
    }
}

/// The operands of an AND. DataFusion would merge comparisons of equal volatile calls with constants, such as `f() >= 1 AND f() <= 1`.
pub(super) fn kept_apart(mut conditions: Vec<Value>) -> Vec<Value> {
    let compares = |condition: &&mut Value| {
        let logical::Expr::BinaryExpr(both) = &condition.expr else { return false };
        (both.left.as_literal().is_some() || both.right.as_literal().is_some()) && condition.expr.is_volatile()
    };
    for condition in conditions.iter_mut().filter(compares).skip(1) {
        condition.expr = functions::call(IDENTITY, vec![condition.expr.clone()]);
    }
    conditions
}

/// The input with a column for each volatile operand, and the grouping that reads those.
pub(super) fn grouping<'a>(input: Input, grouping: &'a Grouping, around: Around) -> Result<(Input, Cow<'a, Grouping>)> {
    let operands = grouping.aggregates.iter().flat_map(|call| call.value.expressions());
    if !operands.chain(grouping.keys.iter().map(|key| &key.value)).any(is_volatile) {
        return Ok((input, Cow::Borrowed(grouping)));
    }
    let (mut grouping, mut moved) = (grouping.clone(), Moved::new(is_volatile));
    grouping.keys.iter_mut().for_each(|key| moved.take(&mut key.value, None, usize::MAX));
    let calls = grouping.aggregates.iter_mut().map(|call| &mut call.value).collect();
    Ok((moved.with_calls(input, calls, around)?, Cow::Owned(grouping)))
}

/// The same for windows. Their operators do not compute AND and OR from left to right, so such operands become columns too.
pub(super) fn windows(input: Input, windows: &mut [Computed<WindowCall>], around: Around) -> Result<Input> {
    let mut moved = Moved::new(|operand| {
        let has_logic = has(operand, |kind| matches!(kind, ExprKind::And(_) | ExprKind::Or(_)));
        is_volatile(operand) || (has_logic && has(operand, |kind| matches!(kind, ExprKind::Column(_))))
    });
    for Computed { value: WindowCall { partition_by, order_by, .. }, .. } in &mut *windows {
        let keys = partition_by.iter_mut().chain(order_by.iter_mut().map(|key| &mut key.expr));
        keys.for_each(|key| moved.take(key, None, 0));
    }
    moved.with_calls(input, windows.iter_mut().map(|window| &mut window.value.call).collect(), around)
}

/// The operands that have been replaced by columns.
struct Moved {
    is_wanted: fn(&Expr) -> bool,
    operands: Vec<Expr>,
}

impl Moved {
    fn new(is_wanted: fn(&Expr) -> bool) -> Moved {
        Moved { is_wanted, operands: Vec::new() }
    }

    /// The conditions of FILTER come first, because they decide which arguments are computed.
    fn with_calls(mut self, input: Input, mut calls: Vec<&mut Aggregate>, around: Around) -> Result<Input> {
        calls.iter_mut().filter_map(|call| call.filter.as_mut()).for_each(|filter| self.take(filter, None, usize::MAX));
        let (input, done) = (self.projected(input, 0, around)?, self.operands.len());
        for Aggregate { function, args, order_by, filter, .. } in calls {
            let own = self.operands.len();
            if function.kind != Kind::OrderedSet {
                args.iter_mut().for_each(|arg| self.take(arg, filter.as_ref(), usize::MAX));
            }
            order_by.iter_mut().for_each(|key| self.take(&mut key.expr, filter.as_ref(), own));
        }
        self.projected(input, done, around)
    }

    /// It shares the column of an equal operand, if that has at least the position `shared`.
    fn take(&mut self, operand: &mut Expr, filter: Option<&Expr>, shared: usize) {
        if !(self.is_wanted)(operand) || has(operand, fills_gaps) {
            return;
        }
        let value = filter.into_iter().fold(operand.clone(), |value, filter| {
            let case = Case { operand: None, branches: vec![(filter.clone(), value)], otherwise: None };
            Expr::new(operand.ty.clone(), ExprKind::Case(Box::new(case)))
        });
        let known = (shared..self.operands.len()).find(|at| self.operands[*at] == value);
        operand.kind = ExprKind::Column(column_at(known.unwrap_or(self.operands.len())));
        self.operands.extend(known.is_none().then_some(value));
    }

    /// Adds the columns from the position `start` on.
    fn projected(&self, input: Input, start: usize, around: Around) -> Result<Input> {
        if start == self.operands.len() {
            return Ok(input);
        }
        let mut columns = input.columns.clone();
        columns.retain(|id, _| around.statement.reads(*id) || *id > column_at(start));
        let read = columns.values().flat_map(logical::Expr::column_refs).collect::<HashSet<_>>();
        let kept = input.plan.schema().columns().into_iter().filter(|column| read.contains(column));
        let mut exprs = kept.map(logical::Expr::Column).collect::<Vec<_>>();
        let mut names = Names::beside(input.plan.schema(), around);
        for (at, operand) in self.operands.iter().enumerate().skip(start) {
            let (expr, column) = names.aliased(around.over(&input).expr(operand)?, "operand");
            exprs.push(expr);
            columns.insert(column_at(at), column);
        }
        Ok(Input { plan: nodes::projected(input.plan, exprs)?, columns })
    }
}

/// The binder counts upwards, and only the one operator reads these columns.
fn column_at(position: usize) -> ColumnRef {
    ColumnRef(u32::MAX - position as u32)
}

fn is_volatile(expr: &Expr) -> bool {
    expr.volatility() == Volatility::Volatile
}

/// Gap filling looks for these calls where they were written.
fn fills_gaps(kind: &ExprKind) -> bool {
    matches!(kind, ExprKind::Call(call) if matches!(call.function.name, "time_bucket_gapfill" | "locf" | "interpolate"))
}

fn has(expr: &Expr, is_one: fn(&ExprKind) -> bool) -> bool {
    is_one(&expr.kind) || expr.children().into_iter().any(|child| has(child, is_one))
}
