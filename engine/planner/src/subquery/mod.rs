//! Sub-queries with PostgreSQL's meaning. DataFusion never sees one that it could misread: its own rules for them are
//! switched off (`semantics::rules::optimizer`), and what none of the ways below takes ends as "not supported".
//!
//! The life of a sub-query: [`Lift`] (the first analyzer rule) takes it out of its expression, innermost first, and puts
//! what it yields there instead.
//! - Without columns of the query around it, it becomes a scalar sub-query that DataFusion runs once (`answer` makes one
//!   value of EXISTS, IN, ANY and ALL).
//! - `unnest` makes an ordinary join of it where both are provably the same.
//! - All others become an [`Apply`] below the operator that asks, and a column of it. [`Seal`] (the last
//!   analyzer rule) hides its inner plan from the optimizer, [`ApplyPlanner`] plans that by itself, and [`ApplyExec`] (`exec`)
//!   runs it once for each distinct set of outer values (`runs`, `memo`). `shared` lets it read a WITH query.
//!
//! Inside an inner plan an outer column is a scalar sub-query over a relation of one row (`outer`): expressions, fragments
//! and scans know such values already.
//!
//! Invariants
//! - A column belongs to the nearest query that has it.
//! - An `Apply` neither adds, drops nor reorders outer rows, unless it is a LATERAL join. UPDATE and DELETE rely on it.
//! - A value that no row asks for (`guard`, `wanted`) raises no error and makes no volatile call. There are two exceptions among
//!   sub-queries without outer columns: one that nothing guards runs first, and the rows of an IN are read by its join.

mod answer;
mod exec;
mod expression;
mod guard;
mod lift;
mod memo;
mod node;
mod outer;
mod planner;
mod runs;
mod shared;
mod unnest;
mod wanted;

pub use exec::ApplyExec;
pub use lift::{Lift, Seal};
pub use node::Apply;
pub use outer::OuterRowExec;
pub use planner::ApplyPlanner;
pub use shared::with_buffers;

use datafusion::common::{Column, Result};
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Expr, Filter, LogicalPlan, Projection};
use std::sync::Arc;

/// Begins the names of columns that are made here: no statement has it, and nobody sees them.
const MARK: char = '\u{2063}';

/// `plan` with further columns behind its own.
fn extended(plan: LogicalPlan, more: impl IntoIterator<Item = Expr>) -> Result<LogicalPlan> {
    let own = plan.schema().columns().into_iter().map(Expr::Column);
    projected(plan, own.chain(more).collect())
}

fn projected(plan: LogicalPlan, exprs: Vec<Expr>) -> Result<LogicalPlan> {
    Ok(LogicalPlan::Projection(Projection::try_new(exprs, Arc::new(plan))?))
}

/// `plan` with these columns only; as it is when it has no others.
fn narrowed(plan: LogicalPlan, columns: Vec<Column>) -> Result<LogicalPlan> {
    match plan.schema().fields().len() == columns.len() {
        true => Ok(plan),
        false => projected(plan, columns.into_iter().map(Expr::Column).collect()),
    }
}

fn filtered(plan: LogicalPlan, conditions: Vec<Expr>) -> Result<LogicalPlan> {
    match conjunction(conditions) {
        Some(condition) => Ok(LogicalPlan::Filter(Filter::try_new(condition, Arc::new(plan))?)),
        None => Ok(plan),
    }
}
