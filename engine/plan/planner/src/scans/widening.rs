//! What `guess_first_rows` must know about a statement's tables and subqueries.

use crate::context::{Relation, Scope};
use crate::scans::provider::{scanned_relation, scanned_table, with_slices};
use datafusion::logical_expr::{Expr, LogicalPlan, TableScan};
use definitions::Slices;
use exec::widening::Widening;
use optimizer::rewrites::first_rows::guess_first_rows::Sources;
use optimizer::rewrites::subqueries::{Apply, outer_row_number};
use semantics::plans::effects::all_nodes;
use semantics::plans::in_order::is_in_order;
use semantics::plans::{any_expr, any_node};
use semantics::security::is_barrier;

impl Sources for Scope {
    fn may_repeat(&self, plan: &LogicalPlan) -> bool {
        may_repeat(plan, None)
    }

    fn is_sorted_by(&self, scan: &TableScan, column: &str) -> bool {
        let plain = scanned_table(scan).filter(|table| table.hypertable.is_none() && !table.is_partitioned());
        plain.is_some_and(|table| table.column(column).is_some_and(|it| table.layout().sort.first() == Some(&it.id)))
    }

    fn slices_count(&self, scan: &TableScan, column: &str) -> Option<usize> {
        let (Relation::Table { def, chunks }
        | Relation::Target { def, chunks, .. }
        | Relation::Past { def, chunks, .. }) = self.relation(&scanned_relation(scan)?)?
        else {
            return None;
        };
        if let Some(scheme) = &def.partition.scheme {
            return (def.column(column)?.id == scheme.ordering_column(&def)?).then(|| chunks.rough_count());
        }
        (def.column(column)?.id == def.stored_time()?).then(|| chunks.slices_count())?
    }

    fn sliced(&self, scan: TableScan, slices: Slices) -> TableScan {
        with_slices(scan, slices)
    }

    fn is_in_utc(&self) -> bool {
        matches!(&*self.context.settings.time_zone, "UTC" | "Etc/UTC")
    }
}

/// `within` is the number of the `Apply` whose inner plan this is. Calls of the session count as volatile.
fn may_repeat(plan: &LogicalPlan, within: Option<usize>) -> bool {
    let is_hypertable = |node: &LogicalPlan| match node {
        LogicalPlan::TableScan(scan) => scanned_table(scan).is_some_and(|table| table.hypertable.is_some()),
        _ => false,
    };
    all_nodes(plan, |node| match node {
        _ if any_expr(node, Expr::is_volatile) => false,
        _ if let Some(apply) = Apply::of(node) => may_repeat(&apply.inner, Some(apply.number)),
        LogicalPlan::TableScan(scan) => {
            scanned_table(scan).is_some() || (within.is_some() && outer_row_number(scan) == within)
        }
        LogicalPlan::Extension(own) if own.node.as_any().is::<Widening>() => true,
        LogicalPlan::Extension(own) => is_barrier(own.node.as_ref()) || is_in_order(own.node.as_ref()),
        // It may cost more than the guesses save.
        LogicalPlan::Subquery(_) => !any_node(node, is_hypertable),
        LogicalPlan::MaterializedCte(_) | LogicalPlan::RecursiveQuery(_) => false,
        _ => true,
    })
}
