//! Connects shared rows with the subqueries that read them by a buffer, in two cases where DataFusion cannot.
//! ```text
//! WITH w AS MATERIALIZED (…) SELECT (SELECT v FROM w WHERE w.t < a.t LIMIT 1) FROM a
//! MaterializedCte w   =>   Buffered: fills the buffer with w
//!   Apply (Scan w)           Apply (Buffered: reads it)
//! ```
//! It is valid when the result serves only one physical plan. DataFusion connects a scan with its rows only within one plan, and an inner
//! plan is planned by itself. It also runs a scalar subquery that reads the rows at the same time as one that the rows need, so such rows
//! are planned apart.

use crate::rewrites::subqueries::node::Apply;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{DFSchemaRef, Result, Statistics};
use datafusion::logical_expr::logical_plan::{MaterializedCteId, MaterializedCtePlan};
use datafusion::logical_expr::{Expr, Extension, LogicalPlan, UserDefinedLogicalNodeCore};
use datafusion::physical_plan::materialized_cte::{
    MaterializedCteBuffer, MaterializedCteExec, MaterializedCteScanExec,
};
use semantics::plans::effects::all_nodes;
use semantics::plans::shared_rows::is_scan_of;
use semantics::plans::{Plan, any_node, replace_nodes};
use semantics::{incomparable, node_methods};
use std::borrow::Cow;
use std::sync::Arc;

/// With the rows and their readers, it owns the buffer. Without them, it reads it.
#[derive(Debug, Clone)]
pub(super) struct Buffered {
    buffer: Arc<MaterializedCteBuffer>,
    /// It is bound once, because the buffer reserves memory for each scan that was bound to it.
    scan: Arc<MaterializedCteScanExec>,
    /// The rows, if they are not the first input.
    pub apart: Option<Arc<LogicalPlan>>,
    inputs: Vec<LogicalPlan>,
    schema: DFSchemaRef,
}

/// `plan` is optimized, and the result serves for one physical plan.
pub fn buffer_shared_rows(plan: &LogicalPlan) -> Result<Cow<'_, LogicalPlan>> {
    if !needs_buffers(plan) {
        return Ok(Cow::Borrowed(plan));
    }
    let buffered = plan.clone().transform_down_with_subqueries(|node| {
        let LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(cte)) = &node else {
            return Ok(Transformed::no(node));
        };
        let (id, schema) = (MaterializedCteId::next().as_u64(), Arc::clone(cte.cte.schema()));
        let buffer = Arc::new(MaterializedCteBuffer::new(id, &cte.name));
        let scan = MaterializedCteScanExec::new(id, &cte.name, Arc::clone(schema.inner()), 1).bind(Arc::clone(&buffer));
        let reader = Buffered { buffer, scan: Arc::new(scan), apart: None, inputs: Vec::new(), schema };
        let readers = with_reader(LogicalPlan::clone(&cte.continuation), cte.id, &reader)?;
        let (apart, inputs) = match has_subquery(&cte.cte) {
            true => (Some(Arc::clone(&cte.cte)), vec![readers]),
            false => (None, vec![LogicalPlan::clone(&cte.cte), readers]),
        };
        Ok(Transformed::yes(Buffered { apart, inputs, schema: Arc::clone(node.schema()), ..reader }.node()))
    });
    buffered.data().map(Cow::Owned)
}

fn needs_buffers(plan: &LogicalPlan) -> bool {
    !all_nodes(plan, |node| match node {
        LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(cte)) if has_subquery(&cte.cte) => {
            all_nodes(&cte.continuation, |below| !matches!(below, LogicalPlan::Subquery(_)) || !has_scan(below))
        }
        node => Apply::of(node).is_none_or(|apply| !has_scan(&apply.inner)),
    })
}

fn has_subquery(plan: &LogicalPlan) -> bool {
    any_node(plan, |node| matches!(node, LogicalPlan::Subquery(_)))
}

fn has_scan(plan: &LogicalPlan) -> bool {
    !all_nodes(plan, |node| match Apply::of(node) {
        Some(apply) => !has_scan(&apply.inner),
        None => !matches!(node, LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(_))),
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
