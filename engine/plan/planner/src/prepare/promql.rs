//! Looks up the table of samples for a call of PromQL.

use super::planner::Planner;
use crate::context::Relation;
use crate::prometheus::{Node, Operation, Sources};
use datafusion::logical_expr::LogicalPlan;
use functions::error::from_datafusion;
use lowering::lower::{PROMQL_REQUEST, Relations};
use proto::Result;
use samples::{HISTOGRAM, Identity, KEY, LABELS, METRIC, SampleTable};
use semantics::host;
use semantics::plans::{any_expr, any_node};
use std::sync::atomic::Ordering;
use tree::{RelationName, StoredRelation};
use types::PgType;

impl Planner<'_> {
    /// The plan of a call, given the row of its arguments.
    pub(crate) fn promql_call(&self, function: &str, arguments: LogicalPlan) -> Result<LogicalPlan> {
        self.scope.reads_measurements.store(true, Ordering::Relaxed);
        let operation = Operation::Call { sources: self.promql_sources()?, is_request: function == PROMQL_REQUEST };
        Node::plan(operation, arguments, Vec::new()).map_err(from_datafusion)
    }

    fn promql_sources(&self) -> Result<Sources> {
        let written = |table: &str| RelationName::written(Some("public"), table);
        // Choosing between the tables takes no privilege on either. A stranger's table has no say in it.
        let name = written(samples::table_name(|table, column| {
            let name = written(table);
            if binder::Catalog::check_trusted(self, &name).is_err() {
                return false;
            }
            let stored = self.asked(format!("samples {table}"), move |catalog| catalog.stored_relation(&name));
            let Some(StoredRelation::Id { id, .. }) = stored else { return false };
            let relation = self.scope.context.relations.relation(&RelationName::unchecked(id));
            relation.as_ref().and_then(Relation::table).is_some_and(|def| def.column(column).is_some())
        }));
        let calls_session = self.asked("measurements".to_owned(), |catalog| catalog.measurements_call_session());
        let own = name.clone();
        if self.asked(format!("readable {name:?}"), move |catalog| catalog.check_readable_source(&own).is_err()) {
            return Ok(Sources { samples: None, refused: Some(name), calls_session });
        }
        let Some(relation) = self.scope.relation(&name) else {
            return Ok(Sources { samples: None, refused: None, calls_session });
        };
        let is_readable = |name: &str, ty: PgType| {
            relation.table().and_then(|def| def.column(name)).is_some_and(|column| column.ty == ty)
                && !matches!(&relation, Relation::Restricted(part) if part.hidden_columns.iter().any(|it| it == name))
        };
        let has_key =
            is_readable(KEY, PgType::Text) && is_readable(METRIC, PgType::Text) && is_readable(LABELS, PgType::Jsonb);
        let lacks_constraint = has_key && !relation.table().is_some_and(|def| samples::constraint::holds(def));
        let identity = if has_key && !lacks_constraint { Identity::Key } else { Identity::MetricAndLabels };
        let has_histograms = is_readable(HISTOGRAM, PgType::Bytea);
        let plan = Relations::plan(self, &name).map_err(from_datafusion)?;
        let calls_session = calls_session || any_node(&plan, |node| any_expr(node, host::calls_session));
        let samples = Some(SampleTable { name, identity, lacks_constraint, has_histograms });
        Ok(Sources { samples, refused: None, calls_session })
    }
}
