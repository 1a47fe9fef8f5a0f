//! Which statistics a statement uses, and how long it waits for them.
//!
//! Only joins, windows over whole partitions, repeated subplans and EXPLAIN need any. A statement that finds a cached plan or looks a row
//! up by a key takes what the server knows, and others wait briefly for recent counts. A statement from which rows are hidden gets none,
//! because its plan would tell about them.

use super::provider::{Located, scanned_relation, scanned_table};
use super::references::name_of;
use crate::constant_rows::is_constant_relation;
use crate::context::{Relation, Scope, StatisticsAccess};
use crate::parameters::TemplateValues;
use datafusion::catalog::Session;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, TableScan};
use exec::fragment::estimate::{Confidence, Estimate};
use optimizer::cost::{Demand, Freshness};
use optimizer::rewrites::joins::join_windows::partition_keys;
use optimizer::rewrites::stages;
use optimizer::rewrites::subqueries::unique_keys;
use proto::NodeName;
use semantics::plans::{PlanWalk, any_node};
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use tree::RelationName;

/// What a plan needs to know about its tables.
pub(crate) struct Needs {
    scope: Arc<Scope>,
    access: StatisticsAccess,
    demands: Vec<Demand>,
}

impl Needs {
    /// `None` if it gets no statistics. `is_wanted` asks for them even without a join.
    pub fn of(plan: &LogicalPlan, is_wanted: bool, session: &dyn Session) -> Result<Option<Needs>> {
        let Some(scope) = session.config().get_extension::<Scope>() else { return Ok(None) };
        let Some(access) = access_of(&scope).cloned() else { return Ok(None) };
        let may_join = |node: &LogicalPlan| matches!(node, LogicalPlan::Join(_)) || !partition_keys(node).is_empty();
        if !any_node(plan, may_join) && !is_wanted && !access.is_for_explain {
            return Ok(None);
        }
        let (mut names, mut relations, mut has_lookup) = (HashSet::new(), Vec::new(), false);
        plan.visit_nested(&mut |node| {
            note_deciding_columns(node, &mut names);
            if let LogicalPlan::TableScan(scan) = node {
                relations.extend(scanned_relation(scan));
                has_lookup |= is_lookup(scan);
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        let freshness = match (access.is_for_explain, has_lookup) {
            (true, _) => Freshness::Current,
            (false, true) => Freshness::Known,
            (false, false) => Freshness::Recent,
        };
        let demands = relations.iter().filter_map(|relation| demand(relation, &names, freshness, &scope));
        let demands =
            demands.map(|demand| (demand.table.id, demand)).collect::<BTreeMap<_, _>>().into_values().collect();
        Ok(Some(Needs { scope, access, demands }))
    }

    /// Puts the statistics into the statement's scope. All tables are refreshed at the same time.
    pub async fn gather(&self) {
        let mut since = None;
        // A refresh that was already running may lack something, and a second one then follows it.
        for _ in 0..2 {
            let mut is_served = true;
            for demand in &self.demands {
                is_served &= request(&self.access, demand, &self.scope);
            }
            for demand in &self.demands {
                self.access.cache.wait(demand, &mut since).await;
                self.scope.statistics.take(&self.access, demand.table.id);
            }
            if is_served {
                break;
            }
        }
    }

    /// A cheaper plan, if the gathered statistics show one.
    pub fn optimized(&self, plan: &LogicalPlan, session: &dyn Session) -> Result<Option<LogicalPlan>> {
        stages::by_cost(plan, &|scan| estimate(scan, session, &self.scope), self.scope.shortcuts())
    }
}

/// By the statistics that were gathered.
pub(crate) fn estimate(scan: &TableScan, session: &dyn Session, scope: &Scope) -> Option<Estimate> {
    if let Some(shared) = optimizer::rewrites::share_subplans::estimate(scan) {
        return Some(shared);
    }
    let template = TemplateValues::of(session);
    estimate_with(scan, template.as_ref().map_or(&[], |template| &template.0), scope)
}

pub(crate) fn estimate_with(scan: &TableScan, values: &[ScalarValue], scope: &Scope) -> Option<Estimate> {
    let schema = scan.projected_schema.as_arrow();
    let Some(name) = scanned_relation(scan) else {
        let name = Some(name_of(&scan.table_name)).filter(is_constant_relation)?;
        let Relation::Rows(rows) = scope.relation(&name)? else { return None };
        return Some(Estimate::of_rows(rows.num_rows() as f64, schema, Confidence::Counted));
    };
    Located::of(&name, schema, &scan.filters, None, values, scope).ok()?.source.estimate.map(Arc::unwrap_or_clone)
}

/// For a run of a cached plan: puts what the server knows of a table into the scope.
pub(crate) fn recall(relation: &RelationName, scope: &Scope) {
    if let Some(access) = access_of(scope)
        && let Some(demand) = demand(relation, &HashSet::new(), Freshness::Known, scope)
        && scope.statistics.of(demand.table.id).is_none()
    {
        request(access, &demand, scope);
        scope.statistics.take(access, demand.table.id);
    }
}

fn access_of(scope: &Scope) -> Option<&StatisticsAccess> {
    scope.statistics.access.get().filter(|_| !scope.hides_rows())
}

fn demand(relation: &RelationName, names: &HashSet<String>, freshness: Freshness, scope: &Scope) -> Option<Demand> {
    let (Relation::Table { def, chunks } | Relation::Target { def, chunks, .. } | Relation::Past { def, chunks, .. }) =
        scope.relation(relation)?
    else {
        return None;
    };
    let columns = def.columns.iter().filter(|column| names.contains(&column.name)).map(|column| column.id).collect();
    Some(Demand { table: def, chunks, columns, snapshot: scope.context.snapshot, freshness })
}

fn request(access: &StatisticsAccess, demand: &Demand, scope: &Scope) -> bool {
    let nodes = &scope.context.nodes;
    // A node of the previous release does not know the call.
    access.cache.request(demand, &|name: &NodeName| nodes.node(name).ok().filter(|_| !nodes.have_other_release()))
}

/// Adds the names of the columns whose values decide how many rows there are. The nodes above have been visited.
fn note_deciding_columns(node: &LogicalPlan, names: &mut HashSet<String>) {
    let exprs = match node {
        LogicalPlan::Join(_) | LogicalPlan::Filter(_) => node.expressions(),
        // Widening asks how many rows tie.
        LogicalPlan::Sort(sort) if sort.fetch.is_some() && sort.expr.len() > 1 => vec![sort.expr[0].expr.clone()],
        LogicalPlan::Aggregate(groups) => groups.group_expr.clone(),
        LogicalPlan::Window(_) => partition_keys(node),
        LogicalPlan::Projection(own) => {
            let wanted = own.expr.iter().zip(own.schema.fields()).filter(|(_, field)| names.contains(field.name()));
            wanted.map(|(expr, _)| expr.clone()).collect()
        }
        _ => return,
    };
    names.extend(exprs.iter().flat_map(Expr::column_refs).map(|column| column.name.clone()));
}

/// Whether the scan wants one value of a unique key.
fn is_lookup(scan: &TableScan) -> bool {
    let is_fixed = |name: &String| {
        scan.filters.iter().any(|filter| {
            let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = filter else { return false };
            left.try_as_col().is_some_and(|column| column.name == *name) && !right.any_column_refs()
        })
    };
    scanned_table(scan).is_some_and(|table| unique_keys(&table).iter().any(|key| key.iter().all(is_fixed)))
}
