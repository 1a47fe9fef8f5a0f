//! The table of samples, as the role of a statement may read it.

use super::node::{Node, Operation};
use crate::context::Relation;
use crate::prepare::Planner;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::LogicalPlan;
use functions::error::from_datafusion;
use lowering::lower::{PROMQL_REQUEST, Relations};
use proto::Result;
use samples::{Identity, KEY, LABELS, METRIC};
use semantics::host;
use tree::{RelationName, StoredRelation};
use types::PgType;

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Table {
    pub name: RelationName,
    /// The fastest that the table and the role's privileges allow.
    pub identity: Identity,
    /// It has the columns for the constraint on its key, but not the constraint.
    pub lacks_constraint: bool,
    /// A row-level policy calls a function that the session runs.
    pub calls_session: bool,
}

impl Planner<'_> {
    /// The plan of a call, given the row of its arguments.
    pub(crate) fn promql_call(&self, function: &str, arguments: LogicalPlan) -> Result<LogicalPlan> {
        let operation = Operation::Call { table: self.samples_table()?, is_request: function == PROMQL_REQUEST };
        Node::plan(operation, arguments, Vec::new()).map_err(from_datafusion)
    }

    /// `None` until the first samples are written.
    fn samples_table(&self) -> Result<Option<Table>> {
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
        binder::Catalog::check_trusted(self, &name)?;
        let Some(relation) = self.scope.relation(&name) else { return Ok(None) };
        let is_readable = |name: &str, ty: PgType| {
            relation.table().and_then(|def| def.column(name)).is_some_and(|column| column.ty == ty)
                && !matches!(&relation, Relation::Restricted(part) if part.hidden_columns.iter().any(|it| it == name))
        };
        let has_key =
            is_readable(KEY, PgType::Text) && is_readable(METRIC, PgType::Text) && is_readable(LABELS, PgType::Jsonb);
        let lacks_constraint = has_key && !relation.table().is_some_and(|def| samples::constraint::holds(def));
        let identity = if has_key && !lacks_constraint { Identity::Key } else { Identity::MetricAndLabels };
        let walk = Relations::plan(self, &name).map_err(from_datafusion)?.apply_with_subqueries(|node| {
            let calls = node.expressions().iter().any(host::calls_session);
            Ok(if calls { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        });
        Ok(Some(Table {
            name,
            identity,
            lacks_constraint,
            calls_session: walk.map_err(from_datafusion)? == TreeNodeRecursion::Stop,
        }))
    }
}
