//! Connects shared rows with the subqueries that read them by a buffer, in three cases where DataFusion cannot.
//! ```text
//! WITH w AS MATERIALIZED (…) SELECT (SELECT v FROM w WHERE w.t < a.t LIMIT 1) FROM a
//! MaterializedCte w   =>   Buffered: fills the buffer with w
//!   Apply (Scan w)           Apply (Buffered: reads it)
//! ```
//! It is valid when the result serves only one physical plan. DataFusion connects a scan with its rows only within one plan, and an inner
//! plan is planned by itself. It also runs a scalar subquery that reads the rows at the same time as one that the rows need, so such rows
//! are planned apart. And it runs all scalar subqueries before their plan begins. If the rows come from the work table of a recursion, their
//! readers are therefore planned apart, and each step runs all scalar subqueries of these again.

use crate::rewrites::subqueries::node::Apply;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{DFSchemaRef, Result, Statistics};
use datafusion::datasource::cte_worktable::CteWorkTable;
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::logical_plan::{MaterializedCteId, MaterializedCtePlan};
use datafusion::logical_expr::{Expr, Extension, LogicalPlan, UserDefinedLogicalNodeCore};
use datafusion::physical_plan::materialized_cte::{
    MaterializedCteBuffer, MaterializedCteExec, MaterializedCteScanExec,
};
use semantics::plans::shared_rows::is_scan_of;
use semantics::plans::{Plan, PlanWalk, any_node, replace_nodes};
use semantics::{incomparable, node_methods};
use std::borrow::Cow;
use std::sync::Arc;

/// With the rows and their readers, it owns the buffer. Without them, it reads it.
#[derive(Debug, Clone)]
pub struct Buffered {
    buffer: Arc<MaterializedCteBuffer>,
    /// It is bound once, because the buffer reserves memory for each scan that was bound to it.
    scan: Arc<MaterializedCteScanExec>,
    /// The rows and their readers, as far as they are not among the inputs.
    pub apart: [Option<Arc<LogicalPlan>>; 2],
    inputs: Vec<LogicalPlan>,
    schema: DFSchemaRef,
}

/// `plan` is optimized, and the result serves for one physical plan.
pub fn buffer_shared_rows(plan: &LogicalPlan) -> Result<Cow<'_, LogicalPlan>> {
    if !needs_buffers(plan) {
        return Ok(Cow::Borrowed(plan));
    }
    let buffered = plan.clone().change_nested_down(&mut |node| {
        let LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(cte)) = &node else {
            return Ok(Transformed::no(node));
        };
        let (id, schema) = (MaterializedCteId::next().as_u64(), Arc::clone(cte.cte.schema()));
        let buffer = Arc::new(MaterializedCteBuffer::new(id, &cte.name));
        let scan = MaterializedCteScanExec::new(id, &cte.name, Arc::clone(schema.inner()), 1).bind(Arc::clone(&buffer));
        let reader = Buffered { buffer, scan: Arc::new(scan), apart: [None, None], inputs: Vec::new(), schema };
        let readers = with_reader(LogicalPlan::clone(&cte.continuation), cte.id, &reader)?;
        let mut inputs = Vec::new();
        let mut place = |plan: Arc<LogicalPlan>, is_apart: bool| {
            if is_apart {
                return Some(plan);
            }
            inputs.push(Arc::unwrap_or_clone(plan));
            None
        };
        let apart = [
            place(Arc::clone(&cte.cte), has_subquery(&cte.cte)),
            place(Arc::new(readers), reads_work_table(&cte.cte) && has_scan_in_subquery(&cte.continuation)),
        ];
        Ok(Transformed::yes(Buffered { apart, inputs, schema: Arc::clone(node.schema()), ..reader }.node()))
    });
    buffered.data().map(Cow::Owned)
}

fn needs_buffers(plan: &LogicalPlan) -> bool {
    any_node(plan, |node| match node {
        LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(cte)) => {
            (has_subquery(&cte.cte) || reads_work_table(&cte.cte)) && has_scan_in_subquery(&cte.continuation)
        }
        node => Apply::of(node).is_some_and(|apply| has_scan(&apply.inner)),
    })
}

fn has_subquery(plan: &LogicalPlan) -> bool {
    any_node(plan, |node| matches!(node, LogicalPlan::Subquery(_)))
}

/// Whether it reads the work table of a recursion around it.
fn reads_work_table(plan: &LogicalPlan) -> bool {
    let is_own = |name: &str| any_node(plan, |it| matches!(it, LogicalPlan::RecursiveQuery(own) if own.name == name));
    any_node(plan, |node| {
        let LogicalPlan::TableScan(scan) = node else { return false };
        source_as_provider(&scan.source).is_ok_and(|table| table.downcast_ref::<CteWorkTable>().is_some())
            && !is_own(scan.table_name.table())
    })
}

fn has_scan_in_subquery(plan: &LogicalPlan) -> bool {
    any_node(plan, |node| matches!(node, LogicalPlan::Subquery(_)) && has_scan(node))
}

fn has_scan(plan: &LogicalPlan) -> bool {
    has_node(plan, &mut |node| matches!(node, LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(_))))
}

/// Whether it scans shared rows that it does not compute.
pub fn has_unbound_scan(plan: &LogicalPlan) -> bool {
    let mut computed = Vec::new();
    has_node(plan, &mut |node| {
        if let LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(cte)) = node {
            computed.push(cte.id);
        }
        matches!(node, LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(scan)) if !computed.contains(&scan.id))
    })
}

/// Whether an inner plan reads shared rows of a plan around it.
pub fn reads_buffer(plan: &LogicalPlan) -> bool {
    has_node(plan, &mut |node| matches!(node, LogicalPlan::Extension(own) if own.node.as_any().is::<Buffered>()))
}

/// It also looks into sealed inner plans.
fn has_node(plan: &LogicalPlan, is_one: &mut dyn FnMut(&LogicalPlan) -> bool) -> bool {
    any_node(plan, |node| match Apply::of(node) {
        Some(apply) => has_node(&apply.inner, is_one),
        None => is_one(node),
    })
}

fn with_reader(plan: LogicalPlan, id: MaterializedCteId, reader: &Buffered) -> Result<LogicalPlan> {
    replace_nodes(plan, |node| {
        if is_scan_of(node, id) {
            return Ok(Some(Buffered { schema: Arc::clone(node.schema()), ..reader.clone() }.node()));
        }
        let Some(mut apply) = Apply::of(node).cloned() else { return Ok(None) };
        apply.inner = Arc::new(with_reader(LogicalPlan::clone(&apply.inner), id, reader)?);
        Ok(Some(apply.node()))
    })
}

impl Buffered {
    fn node(self) -> LogicalPlan {
        LogicalPlan::Extension(Extension { node: Arc::new(self) })
    }

    pub fn planned(&self, inputs: &[Plan]) -> Plan {
        match inputs {
            [rows, readers] => {
                Arc::new(MaterializedCteExec::new(Arc::clone(rows), Arc::clone(readers), Arc::clone(&self.buffer)))
            }
            _ => Arc::new(self.scan.with_body_statistics(Arc::new(Statistics::new_unknown(self.schema.inner())))),
        }
    }
}

impl PartialEq for Buffered {
    fn eq(&self, other: &Buffered) -> bool {
        self.buffer.id() == other.buffer.id() && self.inputs == other.inputs
    }
}

impl Eq for Buffered {}

functions::hashed_by!(Buffered, |it| it.buffer.id());

incomparable!(Buffered);

impl UserDefinedLogicalNodeCore for Buffered {
    node_methods!(name("Buffered"), schema, no_expressions, shows_name);

    fn inputs(&self) -> Vec<&LogicalPlan> {
        self.inputs.iter().collect()
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, inputs: Vec<LogicalPlan>) -> Result<Buffered> {
        Ok(Buffered { inputs, ..self.clone() })
    }
}
