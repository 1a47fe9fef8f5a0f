//! Which indexes a scan of a fragment will use, for EXPLAIN. The coordinator finds out what the node would tell its store.

use super::filter::scan_predicates::scan_predicates;
use super::join::{JoinDef, keyed_scans};
use super::sort::top_rows::{scanned, sorted_column};
use crate::conditions::Expr;
use crate::fragment::scan::ChunkScan;
use crate::indexes::{Indexes, Inputs, serving_keys};
use crate::scan_start::scan_columns;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use proto::{ColumnId, ColumnPredicate, IndexKey, KeyPart, PredicateKind, Scalar, Shortcut, Shortcuts};
use semantics::plans::Plan;

/// As [`serving_keys`], of the `keys` of the scan's table. `above` has the operators from the top of the fragment down to the scan.
/// Joins count only if `joined` is given, which has the columns whose values the coordinator has sent.
pub fn forecast_keys(
    scan: &ChunkScan,
    above: &[&dyn ExecutionPlan],
    keys: Vec<IndexKey>,
    joined: Option<Vec<ColumnId>>,
    shortcuts: Shortcuts,
) -> Vec<Vec<KeyPart>> {
    let (Some(source), Ok(columns), true) =
        (&scan.source, scan_columns(scan), shortcuts.allows(Shortcut::ScanPredicates))
    else {
        return Vec::new();
    };
    let indexes = if scan.last_point.is_some() { Indexes::default() } else { Indexes::new(keys.clone()) };
    let (schema, mut predicates) = (scan.schema(), scan.predicates.clone());
    let inputs = Inputs { columns: &columns, schema: &schema };
    let is_own = |leaf: &Plan| leaf.downcast_ref::<ChunkScan>().is_some_and(|other| other.scan == scan.scan);
    let over_scan = |input: &Plan, expr: &Expr| {
        scanned(input, expr, &Vec::<Scalar>::new()).filter(|(leaf, _)| is_own(leaf)).map(|(_, expr)| expr)
    };

    // At most a projection lies between a scan and the filter that it learns of.
    let filter = above.iter().rev().take(2).find_map(|plan| plan.downcast_ref::<FilterExec>());
    if let Some(condition) = filter.and_then(|filter| over_scan(filter.input(), filter.predicate())) {
        predicates.extend(scan_predicates(&condition, inputs, &scan.predicates, &indexes));
    }
    if let Some(mut joined) = joined {
        for (plan, join) in above.iter().filter_map(|plan| Some((plan, JoinDef::of(*plan)?))) {
            let told = keyed_scans(&join, plan.children()[1]).filter(|(_, leaf, _)| is_own(leaf));
            joined.extend(told.map(|(.., at)| columns[at].id));
        }
        let kind = PredicateKind::Range { min: None, max: None };
        predicates.extend(joined.into_iter().map(|column| ColumnPredicate { column, kind: kind.clone() }));
    }
    let sort = above.iter().rev().find_map(|plan| plan.downcast_ref::<SortExec>());
    let order = sort.filter(|sort| sort.fetch().is_some() && shortcuts.allows(Shortcut::TimeLimits)).and_then(|sort| {
        let value = over_scan(sort.input(), &sort.expr().first().expr)?;
        let stored = sorted_column(&value).map(|column| KeyPart::Column(columns[column.index()].id));
        indexes.ordering(&value, inputs, stored.is_some()).map(|recipe| recipe.part.clone()).or(stored)
    });
    let layout = source.table.layout();
    serving_keys(keys, (&layout.sort, layout.time), &predicates, order.as_ref())
}
