//! The way from an operator down to a scan, through filters, joins and operators that only pass columns on.

use crate::join::{Join, Side};
use datafusion::common::JoinSide;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::utils::{collect_columns, split_conjunction};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use exec::fragment::scan::ChunkScan;
use exec::fragment::shards::{column, outputs};
use proto::ColumnId;
use semantics::plans::Plan;
use semantics::plans::class::{Classified, Property};
use std::sync::Arc;

type Expr = Arc<dyn PhysicalExpr>;

pub(super) struct ScanPath<'a> {
    pub scan: &'a ChunkScan,
    /// The operators from the scan upwards, each with the input that leads to the scan.
    steps: Vec<(&'a Plan, Side)>,
}

impl<'a> ScanPath<'a> {
    /// To all scans that can be reached from `plan`.
    pub fn all(plan: &'a Plan) -> Vec<ScanPath<'a>> {
        if let Some(scan) = plan.downcast_ref::<ChunkScan>() {
            return vec![ScanPath { scan, steps: Vec::new() }];
        }
        let only_picks = |list: &ProjectionExec| list.expr().iter().all(|output| column(&output.expr).is_some());
        let is_passed = plan.is::<FilterExec>()
            || plan.has(Property::Forwards)
            || plan.downcast_ref::<ProjectionExec>().is_some_and(only_picks)
            || Join::of(plan).is_some();
        let mut paths = Vec::new();
        if is_passed && plan.fetch().is_none() {
            for (input, side) in plan.children().into_iter().zip([Side::Left, Side::Right]) {
                for mut path in ScanPath::all(input) {
                    path.steps.push((plan, side));
                    paths.push(path);
                }
            }
        }
        paths
    }

    pub fn has_joins(&self) -> bool {
        self.steps.iter().any(|(operator, _)| Join::of(operator).is_some())
    }

    /// The scan's column that `expr` is, over the topmost operator.
    pub fn column(&self, expr: &Expr) -> Option<ColumnId> {
        self.column_at(self.steps.len(), column(expr)?)
    }

    /// The conditions of the filters, each with the columns of the scan that it reads.
    pub fn conditions(&self) -> Vec<(&'a Expr, Vec<ColumnId>)> {
        let mut conditions = Vec::new();
        for (height, (operator, _)) in self.steps.iter().copied().enumerate() {
            if let Some(filter) = operator.downcast_ref::<FilterExec>() {
                let parts = split_conjunction(filter.predicate()).into_iter();
                conditions.extend(parts.map(|part| (part, self.columns_of(height, part))));
            }
        }
        conditions
    }

    /// The scan's columns that decide which rows are joined. `None` if chance does too.
    pub fn joining_columns(&self) -> Option<Vec<ColumnId>> {
        let mut columns = Vec::new();
        for (height, (operator, side)) in self.steps.iter().copied().enumerate() {
            let Some(join) = Join::of(operator) else { continue };
            let own_side = if side == Side::Left { JoinSide::Left } else { JoinSide::Right };
            for (left, right) in &join.on {
                (!is_volatile(left) && !is_volatile(right)).then_some(())?;
                columns.extend(self.columns_of(height, if side == Side::Left { left } else { right }));
            }
            if let Some(filter) = &join.filter {
                (!is_volatile(filter.expression())).then_some(())?;
                let own = filter.column_indices().iter().filter(|read| read.side == own_side);
                columns.extend(own.filter_map(|read| self.column_at(height, read.index)));
            }
        }
        Some(columns)
    }

    fn columns_of(&self, height: usize, expr: &Expr) -> Vec<ColumnId> {
        collect_columns(expr).iter().filter_map(|read| self.column_at(height, read.index())).collect()
    }

    /// For a position in the output of so many steps. `None` if it comes from the other side of a join.
    fn column_at(&self, height: usize, mut at: usize) -> Option<ColumnId> {
        for (operator, side) in self.steps[..height].iter().copied().rev() {
            at = match Join::of(operator) {
                Some(join) => join.origin(at).filter(|(origin, _)| *origin == side)?.1,
                None if operator.has(Property::Forwards) => at,
                None => outputs(operator.as_ref())[at].expect("the operators of a path only pick columns"),
            };
        }
        Some(self.scan.columns[at].id)
    }
}
