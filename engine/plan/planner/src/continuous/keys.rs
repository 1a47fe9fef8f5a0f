//! The plan with which `DELETE` finds the stored rows of an aggregate by the bucket and the keys that its view shows.

use super::answer::{numbered, time_of_stored};
use super::answer_from_aggregates::Rewriter;
use super::calls::StoredCall;
use super::derivation::view_grouping;
use super::grouping::{Grouping, is_of_source, paired, replaced};
use super::layout::Layout;
use super::matching::Match;
use crate::context::{Relation, Scope};
use crate::scans::provider::HypertableProvider;
use crate::target::ADDRESS;
use aggregates::Kind;
use datafusion::common::{Column, Result, ScalarValue, internal_err};
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, ident, lit, not};
use definitions::continuous::{ContinuousDef, Imported, Shape};
use functions::error::raise;
use functions::scalar::cast_to;
use optimizer::rewrites::meaning::compare_by_keys::shown_value;
use proto::TimeRanges;
use semantics::continuous::in_ranges;
use semantics::plans::{filtered, has_part, projected};
use std::sync::Arc;
use tree::RelationName;

/// A column of the view that is a key of its `GROUP BY`, the bucket included.
struct ShownKey {
    position: usize,
    ty: arrow::datatypes::DataType,
    /// `None` in an aggregate without partials.
    key: Option<Expr>,
}

/// The positions of the view's columns that a condition may read. They are the last columns of `Maintenance::Keys`.
pub(super) fn positions(aggregate: &ContinuousDef, state: &SessionState, scope: &Scope) -> Result<Vec<usize>> {
    Ok(shown_keys(aggregate, state, scope)?.0.iter().map(|shown| shown.position).collect())
}

/// As `Maintenance::Keys` describes it.
pub(super) fn plan(
    aggregate: &ContinuousDef,
    layout: &Layout,
    (partials, shown): (Option<&(TimeRanges, TimeRanges)>, &TimeRanges),
    state: &SessionState,
    scope: &Scope,
) -> Result<LogicalPlan> {
    let (rewriter, (keys, grouping)) = (Rewriter::for_refresh(state, scope)?, shown_keys(aggregate, state, scope)?);
    let (live, history) = partials.cloned().unwrap_or_else(|| (TimeRanges::all(), TimeRanges::all()));
    let stored = rewriter.partials(aggregate, layout, (&live, &history), HypertableProvider::with_addresses)?;
    let start = ident(stored.schema().field(Layout::START).name());
    let is_partial = if aggregate.has_states() { layout.is_partial() } else { lit(false) };
    let time = time_of_stored(aggregate, layout)?;
    let head = ADDRESS.iter().map(|(name, _)| ident(*name)).chain([time.clone(), in_ranges(time, shown)]);
    let (rows, head, values) = match grouping.filter(|_| partials.is_some()) {
        Some(grouping) => {
            let found = Match::of(&grouping, layout, &TimeRanges::all(), &scope.context.settings.time_zone)
                .map_err(|why| rewriter.unanswerable(aggregate, why))?;
            let (of_rows, of_partials): (Vec<_>, Vec<_>) = found.keys.into_iter().chain(found.stored).unzip();
            let rows = projected(filtered(stored, vec![is_partial])?, numbered("stored", head.chain(of_partials)))?;
            let mut head = rows.schema().columns().into_iter().map(Expr::Column).collect::<Vec<_>>();
            let pairs = of_rows.into_iter().zip(head.split_off(ADDRESS.len() + 2)).collect::<Vec<_>>();
            let above = |expr: &Expr| replaced(expr.clone(), |part| paired(&pairs, part));
            let values = keys.iter().flat_map(|shown| &shown.key).map(above).collect::<Vec<_>>();
            (super::grouping::joined(rows, &grouping.steps, above)?, head, values)
        }
        None => {
            let table = rewriter.aggregates.unchecked(&RelationName::unchecked(aggregate.partials));
            let columns = table.as_ref().and_then(Relation::table).map_or(&[][..], |table| &table.columns);
            let bucket_column = aggregate.stored_rows().and_then(|rows| rows.columns.bucket_column);
            let value = |shown: &ShownKey| {
                let own = columns.iter().position(|column| column.id == Imported::column_id(shown.position));
                match own {
                    _ if bucket_column == Some(shown.position) => start.clone(),
                    Some(at) => ident(stored.schema().field(at).name()),
                    None => lit(ScalarValue::Null),
                }
            };
            let values = keys.iter().map(value).collect();
            (filtered(stored, vec![not(is_partial)])?, head.collect(), values)
        }
    };
    let typed = values.into_iter().zip(&keys).map(|(value, shown): (Expr, _)| {
        let ty = value.get_type(rows.schema())?;
        Ok(cast_to(value, &ty, &shown.ty))
    });
    let columns = numbered("column", head.into_iter().chain(typed.collect::<Result<Vec<_>>>()?));
    projected(rows, columns)
}

/// With the grouping of the view, unless the aggregate has no partials.
fn shown_keys(
    aggregate: &ContinuousDef,
    state: &SessionState,
    scope: &Scope,
) -> Result<(Vec<ShownKey>, Option<Grouping>)> {
    let Some(Relation::View { query, .. }) = scope.relation(&RelationName::unchecked(aggregate.view)) else {
        return internal_err!("a continuous aggregate has lost its view");
    };
    let stored = query.bound().map_err(raise)?;
    let shown = |position: usize, key| ShownKey { position, ty: stored.query.columns[position].ty.arrow(), key };
    let positions = 0..stored.query.columns.len();
    if let Some(shape) = Shape::of(stored, aggregate.source).filter(|_| !aggregate.has_states()) {
        return Ok((positions.filter(|at| shape.shows_key(*at)).map(|at| shown(at, None)).collect(), None));
    }
    let (view, grouping) = view_grouping(aggregate.view, aggregate.source, &query, state, scope)?;
    let calls = StoredCall::all_of(&grouping)?;
    let keys =
        positions.filter_map(|at| Some(shown(at, Some(key_at(&grouping, &calls, origin(&view, at, &grouping)?)?))));
    Ok((keys.collect(), Some(grouping)))
}

/// The key in this column of the `GROUP BY`, in terms of what partials store. A value whose equal forms differ, such as a `numeric`, is
/// grouped by a canonical form, and shown by the first value of its group.
fn key_at(grouping: &Grouping, calls: &[StoredCall], index: usize) -> Option<Expr> {
    let Some(at) = index.checked_sub(grouping.keys.len()) else { return Some(grouping.keys[index].clone()) };
    let Expr::AggregateFunction(call) = &grouping.calls[at] else { return None };
    let value = call
        .params
        .args
        .first()
        .filter(|_| Kind::of(&call.func) == Kind::FirstValue && call.params.order_by.is_empty())?;
    grouping.keys.iter().find(|key| has_part(key, |part| part == value))?;
    match is_of_source(value) {
        true => calls[at].as_states().map(|states| states.finished(states.calls.clone())),
        false => Some(value.clone()),
    }
}

/// The column of the `GROUP BY` of which this column of the plan is a copy.
fn origin(plan: &LogicalPlan, index: usize, grouping: &Grouping) -> Option<usize> {
    let column: Column = match plan {
        LogicalPlan::Aggregate(groups) if Arc::ptr_eq(&groups.schema, &grouping.output) => return Some(index),
        LogicalPlan::SubqueryAlias(alias) => return origin(&alias.input, index, grouping),
        LogicalPlan::Projection(projection) => {
            let expr = projection.expr[index].clone().unalias_nested().data;
            expr.try_as_col().or_else(|| shown_value(&expr))?.clone()
        }
        LogicalPlan::Aggregate(groups) => {
            groups.group_expr.get(index)?.clone().unalias_nested().data.try_as_col()?.clone()
        }
        LogicalPlan::Union(_) => return None,
        _ => plan.schema().qualified_field(index).into(),
    };
    plan.inputs().into_iter().find_map(|input| origin(input, input.schema().maybe_index_of_column(&column)?, grouping))
}
