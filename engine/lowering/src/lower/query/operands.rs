//! Aggregates and windows sort by their operands and make keys of them. They read a volatile operand from a projection, so that it
//! is computed once for each row.

use crate::lower::context::{Around, Input};
use crate::lower::expression::once::is_volatile;
use crate::lower::names::Names;
use datafusion::common::Result;
use datafusion::logical_expr as logical;
use semantics::plans::projected;
use std::borrow::Cow;
use std::collections::HashSet;
use tree::signatures::Kind;
use tree::{Aggregate, Case, ColumnRef, Computed, Expr, ExprKind, Grouping, WindowCall};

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
        // An aggregate must still see that it gets the key of a collation.
        if operand.is_collation_key() {
            return self.take(operand.children_mut().swap_remove(0), filter, shared);
        }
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
        Ok(Input { plan: projected(input.plan, exprs)?, columns })
    }
}

/// The binder counts upwards, and only the one operator reads these columns.
fn column_at(position: usize) -> ColumnRef {
    ColumnRef(u32::MAX - position as u32)
}

/// Gap filling looks for these calls where they were written.
pub(super) fn fills_gaps(kind: &ExprKind) -> bool {
    matches!(kind, ExprKind::Call(call) if matches!(call.function.name, "time_bucket_gapfill" | "locf" | "interpolate"))
}

pub(super) fn has(expr: &Expr, is_one: fn(&ExprKind) -> bool) -> bool {
    is_one(&expr.kind) || expr.children().into_iter().any(|child| has(child, is_one))
}
