//! Which operators are shown, and the words for what they do.

use super::tree::Value;
use crate::exchange::remote::RemoteExec;
use chrono::DateTime;
use datafusion::common::tree_node::Transformed;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Literal;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::scalar::ScalarValue;
use exec::fragment::scan::ChunkScan;
use exec::fragment::shards::plain;
use exec::fragment::shuffled_rows::ShuffledRows;
use exec::operators::JoinDef;
use exec::shuffle::{SpoolExec, SpoolScan};
use functions::keys::canonical::original;
use lowering::lower::without_numbers;
use samples::{Goal, SeriesExec};
use semantics::plans::TreeWalk;
use semantics::plans::class::{Classified, Property};
use std::sync::Arc;

/// What only brings rows from here to there.
pub(crate) fn plumbing(plan: &dyn ExecutionPlan) -> bool {
    plan.has(Property::Forwards)
        || plan.has(Property::Gathers)
        || (plan.has(Property::Minor) && !plan.is::<ProjectionExec>())
}

/// What the operator does in particular.
pub(crate) fn details(plan: &dyn ExecutionPlan) -> Vec<(&'static str, Value)> {
    let mut details = Vec::new();
    if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
        let keys = aggregate.group_expr().expr().iter().map(|(_, name)| unwrapped(&plain(name)));
        let keys = keys.collect::<Vec<_>>();
        if !keys.is_empty() {
            details.push(("Group Key", Value::List(keys)));
        }
    }
    if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        details.push(("Filter", Value::Text(shown(filter.predicate()))));
    }
    if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        let pairs = join.on().iter().map(|(left, right)| format!("({} = {})", shown(left), shown(right)));
        details.push(("Hash Cond", Value::Text(pairs.collect::<Vec<_>>().join(" AND "))));
    }
    if let Some(filter) = JoinDef::of(plan).and_then(|join| join.filter) {
        details.push(("Join Filter", Value::Text(shown(filter.expression()))));
    }
    let order = plan.downcast_ref::<SortExec>().map(SortExec::expr);
    if let Some(order) = order.or(plan.downcast_ref::<SortPreservingMergeExec>().map(SortPreservingMergeExec::expr)) {
        let keys = order.iter().map(|key| {
            let options = match (key.options.descending, key.options.nulls_first) {
                (false, false) => "",
                (true, true) => " DESC",
                (false, true) => " NULLS FIRST",
                (true, false) => " DESC NULLS LAST",
            };
            format!("{}{options}", shown(original(&key.expr)))
        });
        details.push(("Sort Key", Value::List(keys.collect())));
    }
    details.extend(spool_of(plan).map(|spool| ("Subplan", Value::Count(spool.number as u64))));
    details.extend(plan.downcast_ref().and_then(series_details));
    if let Some(rows) = plan.fetch() {
        details.push(("Limit", Value::Count(rows as u64)));
    }
    details
}

/// The shared subplan that a leaf reads.
pub(crate) fn spool_of(plan: &dyn ExecutionPlan) -> Option<&SpoolExec> {
    match plan.downcast_ref::<ShuffledRows>() {
        Some(rows) => spool_of(rows.from.as_ref()?.producer.as_ref()),
        None => plan.downcast_ref::<SpoolScan>()?.spool.downcast_ref(),
    }
}

/// `rows of a, b`: the tables a side of a join is made of.
pub(crate) fn rows_of(plan: &dyn ExecutionPlan) -> String {
    fn tables(plan: &dyn ExecutionPlan, names: &mut Vec<String>) {
        if let Some(source) = plan.downcast_ref::<ChunkScan>().and_then(|scan| scan.source.as_ref()) {
            names.push(source.shown_name().to_owned());
        }
        if let Some(remote) = plan.downcast_ref::<RemoteExec>() {
            tables(remote.fragment.plan.as_ref(), names);
        }
        names.extend(spool_of(plan).map(|spool| format!("subplan {}", spool.number)));
        plan.children().into_iter().for_each(|child| tables(child.as_ref(), names));
    }
    let mut names = Vec::new();
    tables(plan, &mut names);
    names.sort();
    names.dedup();
    match names.is_empty() {
        true => "rows of the access node".to_owned(),
        false => format!("rows of {}", names.join(", ")),
    }
}

/// An expression with its constants as SQL spells them.
pub(crate) fn shown(expr: &Arc<dyn PhysicalExpr>) -> String {
    let spelled = Arc::clone(expr).transform_down(|part| {
        let Some(literal) = part.downcast_ref::<Literal>() else { return Ok(Transformed::no(part)) };
        let text = match literal.value() {
            ScalarValue::Utf8(Some(text)) | ScalarValue::LargeUtf8(Some(text)) | ScalarValue::Utf8View(Some(text)) => {
                text.clone()
            }
            ScalarValue::TimestampMicrosecond(Some(us), zone) => match DateTime::from_timestamp_micros(*us) {
                Some(time) => {
                    let zone = if zone.is_some() { "+00" } else { "" };
                    format!("{}{zone}", time.format("%Y-%m-%d %H:%M:%S%.f"))
                }
                None => return Ok(Transformed::no(part)),
            },
            _ => return Ok(Transformed::no(part)),
        };
        let quoted = format!("'{}'", text.replace('\'', "''"));
        Ok(Transformed::yes(Arc::new(Literal::new(ScalarValue::Utf8(Some(quoted)))) as Arc<dyn PhysicalExpr>))
    });
    let text = spelled.map_or_else(|_| expr.to_string(), |spelled| spelled.data.to_string());
    // Its value, once there is one.
    let text = text.replace("scalar_subquery(<pending>)", "(InitPlan)").replace("scalar_subquery(", "(");
    unwrapped(&plain(&text))
}

/// Names of computed columns keep the planner's spelling of constants: `Utf8("1 day")` becomes `'1 day'`, `Int64(1)`
/// becomes `1`.
pub(crate) fn unwrapped(name: &str) -> String {
    let mut text = without_numbers(name);
    for (open, close, quote) in [("Utf8(\"", "\")", "'"), ("Int64(", ")", "")] {
        let mut from = 0;
        while let Some(start) = text[from..].find(open).map(|at| from + at) {
            let inner = start + open.len();
            let Some(end) = text[inner..].find(close).map(|at| inner + at) else { break };
            let constant = format!("{quote}{}{quote}", &text[inner..end]);
            text.replace_range(start..end + close.len(), &constant);
            from = start + constant.len();
        }
    }
    text
}

/// How much of a PromQL selector's work the nodes do.
fn series_details(series: &SeriesExec) -> Option<(&'static str, Value)> {
    let Goal::Leaf(leaf) = series.decoded_task()?.goal else { return None };
    Some(match series.mode.has_whole_series {
        true => ("Computes", Value::Text(leaf.to_string())),
        false => ("Not pushed down", Value::Text("samples of one series may lie on several data nodes".to_owned())),
    })
}
