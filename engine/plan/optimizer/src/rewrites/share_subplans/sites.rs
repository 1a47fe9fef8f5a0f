//! The places where a plan may repeat itself. A site is an operator together with the filters, projections and aliases directly above it.

use crate::rewrites::share_subplans::IsStored;
use aggregates::Kind;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{JoinType, TableReference};
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable, LogicalPlan, TableScan};
use functions::{ScalarKind, ScalarProperty};
use semantics::plans::{PlanWalk, TreeWalk, any_expr, any_node};
use semantics::security::is_barrier;
use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::rc::Rc;
use std::sync::Arc;

pub(crate) struct Site {
    pub operator: Rc<Place>,
    /// The highest of the steps above the operator.
    pub top: LogicalPlan,
    pub shape: Shape,
}

/// A node and the way from it to the top of its query.
pub(crate) struct Place {
    pub plan: LogicalPlan,
    /// Which input of the node above it is.
    pub position: usize,
    pub above: Option<Rc<Place>>,
}

/// Stands for the operators and tables of a subplan, without any expression.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Shape {
    hash: u64,
    operators_count: usize,
}

/// The sites of each shape that has several, the largest shape first.
pub(crate) fn groups(plans: &[LogicalPlan], is_stored: IsStored) -> Vec<Vec<Site>> {
    let (mut walk, is_repeated) = Walk::new(plans, is_stored);
    for plan in plans.iter().filter(|_| is_repeated) {
        walk.visit(plan, 0, None);
    }
    let (mut groups, mut positions) = (Vec::<Vec<Site>>::new(), HashMap::new());
    for site in walk.sites.into_iter().filter(|site| may_gain(&site.operator)) {
        let at = *positions.entry(site.shape).or_insert(groups.len());
        groups.resize_with(positions.len(), Vec::new);
        groups[at].push(site);
    }
    groups.retain(|group| group.len() > 1);
    groups.sort_by_key(|group| Reverse(group[0].shape.operators_count));
    groups
}

/// Whether it reads only stored tables, calls nothing volatile, and gives its rows in no order.
pub(crate) fn is_shareable(plan: &LogicalPlan, is_stored: IsStored) -> bool {
    Walk::new(std::slice::from_ref(plan), is_stored).0.visit(plan, 0, None).is_some()
}

#[derive(Default)]
struct Walk {
    /// DataFusion compares scans by name. So a name has no source here if it stands for several, such as a table and its past.
    sources: HashMap<TableReference, Option<usize>>,
    sites: Vec<Site>,
}

impl Walk {
    /// Also returns whether any table is read twice.
    fn new(plans: &[LogicalPlan], is_stored: IsStored) -> (Walk, bool) {
        let (mut walk, mut sources, mut is_repeated) = (Walk::default(), HashSet::new(), false);
        for plan in plans {
            any_node(plan, |node| {
                if let LogicalPlan::TableScan(scan) = node {
                    let source = is_stored(scan).then(|| source_of(scan));
                    is_repeated |= source.is_some_and(|source| !sources.insert(source));
                    let known = walk.sources.entry(scan.table_name.clone()).or_insert(source);
                    *known = source.filter(|_| *known == source);
                }
                false
            });
        }
        (walk, is_repeated)
    }

    /// The number of the site that `plan` is the top of. `None` if it cannot be shared.
    fn visit(&mut self, plan: &LogicalPlan, position: usize, above: Option<&Rc<Place>>) -> Option<usize> {
        if matches!(plan, LogicalPlan::RecursiveQuery(_)) {
            return None;
        }
        let place = Rc::new(Place { plan: plan.clone(), position, above: above.cloned() });
        let mut is_fit = !any_expr(plan, |expr| expr.is_volatile() || expr.contains_outer());
        let subqueries = plan.visit_subqueries(&mut |subquery| {
            is_fit &= self.visit(subquery.inputs()[0], 0, None).is_some();
            Ok(TreeNodeRecursion::Continue)
        });
        let inputs = plan.inputs().into_iter().enumerate().map(|(at, input)| self.visit(input, at, Some(&place)));
        // All inputs are visited, also those after one that cannot be shared.
        let inputs = inputs.collect::<Vec<_>>();
        let inputs = inputs.into_iter().collect::<Option<Vec<_>>>().filter(|_| is_fit && subqueries.is_ok())?;
        let mut hasher = DefaultHasher::new();
        match plan {
            _ if is_step(plan) => {
                self.sites[inputs[0]].top = plan.clone();
                return Some(inputs[0]);
            }
            LogicalPlan::TableScan(scan) if scan.fetch.is_none() && scan.skip.is_none() => {
                self.sources.get(&scan.table_name).copied().flatten()?.hash(&mut hasher);
            }
            LogicalPlan::Join(join) => (join.join_type, join.on.len()).hash(&mut hasher),
            LogicalPlan::Aggregate(groups) => groups.group_expr.len().hash(&mut hasher),
            LogicalPlan::Extension(own) if is_barrier(own.node.as_ref()) => {}
            LogicalPlan::Union(_) | LogicalPlan::Window(_) | LogicalPlan::Values(_) => {}
            _ => return None,
        }
        let below = inputs.iter().map(|input| self.sites[*input].shape).collect::<Vec<_>>();
        (std::mem::discriminant(plan), &below).hash(&mut hasher);
        let operators_count = 1 + below.iter().map(|shape| shape.operators_count).sum::<usize>();
        self.sites.push(Site {
            operator: place,
            top: plan.clone(),
            shape: Shape { hash: hasher.finish(), operators_count },
        });
        Some(self.sites.len() - 1)
    }
}

/// All scans of one relation in a statement have the same source.
pub(crate) fn source_of(scan: &TableScan) -> usize {
    Arc::as_ptr(&scan.source).cast::<()>().addr()
}

/// Whether it is one of the nodes in which the copies of a subplan may differ.
pub(crate) fn is_step(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::Filter(_) | LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_))
}

fn may_gain(place: &Place) -> bool {
    let is_inner = |plan: &LogicalPlan| matches!(plan, LogicalPlan::Join(join) if join.join_type == JoinType::Inner);
    match &place.plan {
        LogicalPlan::TableScan(scan) => scan.filters.iter().any(is_costly),
        LogicalPlan::Aggregate(groups) => !skips_rows(groups),
        LogicalPlan::Window(_) => true,
        // The joins of one FROM clause have not been ordered yet, so they are shared together or not at all.
        LogicalPlan::Join(_) => {
            let mut above = std::iter::successors(place.above.as_deref(), |place| place.above.as_deref());
            let next = above.find(|place| !matches!(place.plan, LogicalPlan::Filter(_) | LogicalPlan::Projection(_)));
            !is_inner(&place.plan) || !next.is_some_and(|next| is_inner(&next.plan))
        }
        _ => false,
    }
}

/// Whether a scan has to compute the condition for each row, because it looks into texts or documents.
pub(crate) fn is_costly(condition: &Expr) -> bool {
    let found = condition.exists(|part| {
        Ok(match part {
            Expr::ScalarFunction(call) => ScalarKind::of(&call.func).has(ScalarProperty::Costly),
            _ => matches!(part, Expr::Like(_) | Expr::SimilarTo(_)),
        })
    });
    matches!(found, Ok(true))
}

/// Whether metadata, or the first or last row of each series, may be all that it reads.
pub(crate) fn skips_rows(groups: &Aggregate) -> bool {
    let is_time = |expr: &Expr| expr.get_type(groups.input.schema()).is_ok_and(|ty| ty.is_temporal());
    let skips = |call: &Expr| {
        let Expr::AggregateFunction(call) = call.clone().unalias() else { return false };
        match Kind::of(&call.func) {
            Kind::First | Kind::Last | Kind::FirstValue | Kind::LastValue => true,
            Kind::Min | Kind::Max if call.params.args.iter().all(is_time) => true,
            kind => matches!(kind, Kind::Min | Kind::Max | Kind::Count) && groups.group_expr.is_empty(),
        }
    };
    !groups.aggr_expr.is_empty()
        && groups.aggr_expr.iter().all(skips)
        && !groups.group_expr.iter().any(is_time)
        && !any_node(&groups.input, |node| matches!(node, LogicalPlan::Join(_) | LogicalPlan::Aggregate(_)))
}
