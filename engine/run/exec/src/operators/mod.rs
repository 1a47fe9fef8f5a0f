//! What runs in place of DataFusion's operators. Each has the schema, the output and the place in the plan of the one it stands
//! for, so that neither its consumer nor EXPLAIN sees a difference.
//!
//! Rows of a scan lie in runs: a segment is sorted by series and time, so the rows of one group mostly follow each other. No
//! operator relies on that order.
//!
//! `substitute` puts an operator into another's place: an `aggregate`, a `filter`, a `projection`, a `sort` or a `window`. A `join`
//! spills or searches ranges, and a `recursion` compares rows by their keys or runs small steps without operators.
//! A scan for the first rows of an order reads `best_first`. `index_forecast` tells EXPLAIN which indexes a scan will use.
//!
//! They share the hash tables of `grouping`, the spill files in `buckets`, and `feed`, which hands rows to DataFusion's operators.
//! In their `expressions`, `comparisons` use vector instructions, `steps` computes a function of time once for each hour, day or bucket,
//! and `dictionary` a function of a text once for each entry. `coded_answer` sends texts with their dictionaries.

mod aggregate;
pub(crate) mod best_first;
mod buckets;
mod coded_answer;
mod comparisons;
mod dictionary;
mod expressions;
mod feed;
mod filter;
mod index_forecast;
mod join;
mod projection;
mod recursion;
mod repeats;
mod sort;
mod steps;
mod substitute;
mod window;

pub(crate) use aggregate::bounds::BoundExec;
pub(crate) use coded_answer::{coded_batches, has_codes};
pub(crate) use dictionary::coded_type;
pub use feed::Feed;
pub use filter::in_turn::conditions_in_turn;
pub(crate) use filter::in_turn::{in_turn, operands_in_turn};
pub(crate) use filter::ranges::filter_ranges;
pub(crate) use filter::scan_predicates::scan_predicates;
pub(crate) use filter::sieve::{passed, with_schema};
pub use index_forecast::forecast_keys;
pub(crate) use join::keyed_scans;
pub use join::{ColumnBounds, Inequality, JoinDef, hinted_values, with_kept_side};
pub(crate) use sort::sequence::{SequenceExec, stretches};
pub(crate) use sort::top_rows::SortBound;
pub use substitute::SubstituteExec;

use crate::grouping::lists::{Lists, with_lists};
use crate::parameter::Values;
use aggregate::distinct::has_lists;
use aggregate::from_metadata::FromMetadata;
use aggregate::grouping_sets::GroupingSets;
use aggregate::hashed::Aggregation;
use aggregate::ungrouped::Ungrouped;
use aggregate::uniting::Uniting;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::replace_children_if_necessary;
use datafusion::physical_plan::sorts::sort::SortExec;
use dictionary::coded;
use filter::first_of_group::FirstOfGroup;
use filter::sieve::{Sieve, SieveExec};
use join::SpillingJoinExec;
use projection::Projection;
use proto::{Shortcut, Shortcuts};
use resources::cooperative::interruptible;
use samples::SeriesExec;
use semantics::plans::class::{Classified, Property};
use semantics::plans::{Plan, TreeWalk, replace_input, replace_up};
use sort::in_memory::Sort;
use std::sync::Arc;
use window::functions::WindowFunctions;

/// One operator of a fragment with the values of this run. What DataFusion knows of its rows is not worked out anew: it holds for
/// any values.
pub(crate) fn with_values(node: Plan, values: &dyn Values) -> Result<Plan> {
    if let Some(filter) = node.downcast_ref::<FilterExec>() {
        let predicate = crate::parameter::with_values(filter.predicate(), &filter.input().schema(), values)?;
        if let Some(scan) = filter.input().downcast_ref::<crate::bind::BoundScan>() {
            scan.require(&predicate, filter.projection().as_deref());
        }
        let scan = filter::scan_predicates::filtered(filter.input(), &predicate, values);
        return Ok(match SieveExec::of(filter, Arc::clone(&predicate)) {
            Some(sieve) if let Some(scan) = &scan => Arc::new(sieve.over(Arc::clone(scan))),
            Some(sieve) => Arc::new(sieve),
            None => Sieve::in_place_of(filter, scan.unwrap_or_else(|| Arc::clone(filter.input())), predicate),
        });
    }
    if let Some(series) = node.downcast_ref::<SeriesExec>() {
        let task = crate::parameter::with_values(&series.task, &series.input.schema(), values)?;
        return Ok(series.over(Arc::clone(&series.input), task, None));
    }
    let projection = node.downcast_ref::<ProjectionExec>().filter(|_| crate::parameter::has_any(node.as_ref()));
    let Some(projection) = projection else { return Ok(node) };
    let schema = projection.input().schema();
    let exprs = projection.expr().iter().map(|column| crate::parameter::with_values(&column.expr, &schema, values));
    Ok(SubstituteExec::plan(&node, Arc::clone(projection.input()), Projection(exprs.collect::<Result<_>>()?)))
}

/// Puts our operators into a fragment whose scans are bound and whose parameters have their values.
pub(crate) fn on_node(plan: Plan, values: &dyn Values, takes_dictionaries: bool, shortcuts: Shortcuts) -> Result<Plan> {
    let by_time = replace_up(plan, |node| {
        let Some(sort) = node.downcast_ref::<SortExec>() else { return Ok(None) };
        match shortcuts.try_attempt(Shortcut::OwnSorts, || SequenceExec::in_place_of(sort))? {
            Some(sequence) => Ok(Some(Arc::new(sequence) as Plan)),
            None => shortcuts.try_attempt(Shortcut::TimeLimits, || sort::top_rows::bounded(sort, values)),
        }
    })?;
    // The walk starts at the top, so that an operator that takes codes asks for them before a filter below makes texts.
    let answer = if takes_dictionaries { coded_answer::coded_plan(&by_time)? } else { None };
    let substituted = join::texts::prepared(answer.unwrap_or(by_time), shortcuts)?.transform_down(|node| {
        let own = match node.downcast_ref::<SieveExec>() {
            None if let Some(join) = SpillingJoinExec::for_codes(&node) => {
                coded(node.children()[1])?.map(|probe| join.over_codes(probe))
            }
            Some(sieve) if sieve.looks_at_texts() => coded(sieve.input())?
                .map(|input| sieve.in_texts(input))
                .transpose()?
                .map(|sieve| Arc::new(sieve) as Plan),
            None if node.is::<ProjectionExec>() => Projection::in_place_of(&node)?,
            _ => substitute(&node, shortcuts)?,
        };
        Ok(own.map_or(Transformed::no(node), Transformed::yes))
    });
    substituted.data()
}

/// Puts our operators into what a coordinator runs. Some of them may run several times.
pub fn on_coordinator(plan: Plan, shortcuts: Shortcuts) -> Result<Plan> {
    let reads_tables = plan.exists(|node| Ok(node.has(Property::Remote)))?;
    let plan = if reads_tables { join::texts::prepared(plan, shortcuts)? } else { plan };
    on_coordinator_above(plan, |_| false, shortcuts)
}

/// The same for a plan of which some parts have their operators already.
pub fn on_coordinator_above(plan: Plan, is_finished: fn(&Plan) -> bool, shortcuts: Shortcuts) -> Result<Plan> {
    let substituted = plan.transform_down(|node| {
        if is_finished(&node) {
            return Ok(Transformed::new(node, false, TreeNodeRecursion::Jump));
        }
        let own = match node.downcast_ref::<FilterExec>() {
            Some(filter) if FirstOfGroup::of(filter.predicate()).is_some() => {
                Some(Sieve::in_place_of(filter, Arc::clone(node.children()[0]), Arc::clone(filter.predicate())))
            }
            _ if let Some(own) = projection::with_kernels(&node, shortcuts) => Some(own),
            None if let Some(join) = SpillingJoinExec::for_codes(&node) => {
                coded(node.children()[1])?.map(|probe| join.over_codes(probe))
            }
            _ => substitute(&node, shortcuts)?,
        };
        Ok(own.map_or(Transformed::no(node), Transformed::yes))
    });
    substituted.data()
}

/// The last step before a plan runs, on a node or the coordinator: its joins can be interrupted, and they and its DISTINCT
/// aggregates spill. The copies of long values are bounded by `repeats`. Such a plan does not travel.
pub fn runnable(plan: Plan, shortcuts: Shortcuts) -> Result<Plan> {
    let spilling = replace_up(interruptible(plan)?, |node| {
        Ok(match node.downcast_ref::<AggregateExec>() {
            Some(_) if !shortcuts.allows(Shortcut::OwnAggregates) => None,
            Some(aggregate) if SubstituteExec::is(node) || !has_lists(aggregate) => None,
            Some(aggregate) if aggregate.group_expr().is_true_no_grouping() => {
                let own = Ungrouped(Arc::new(aggregate.clone()));
                Some(SubstituteExec::plan(node, Arc::clone(aggregate.input()), own))
            }
            Some(_) => substitute(node, shortcuts)?,
            None if let Some(own) = recursion::RecursionExec::in_place_of(node, shortcuts) => Some(own),
            None => SpillingJoinExec::in_place_of(node, shortcuts),
        })
    })?;
    replace_up(spilling, repeats::guarded)
}

/// Ours in the place of an aggregate, a sort or a window.
fn substitute(node: &Plan, shortcuts: Shortcuts) -> Result<Option<Plan>> {
    let [input] = node.children()[..] else { return Ok(None) };
    if let Some(aggregate) = node.downcast_ref::<AggregateExec>() {
        let bound = shortcuts.try_attempt(Shortcut::TimeLimits, || BoundExec::of(aggregate))?;
        let input = streaming(bound.as_ref().map_or(input, |bound| &bound.input))?;
        let own = match shortcuts.attempt(Shortcut::MetadataAggregates, || FromMetadata::in_place_of(node, &input)) {
            None => {
                shortcuts.try_attempt(Shortcut::OwnAggregates, || own_aggregate(node, aggregate, Arc::clone(&input)))?
            }
            own => own,
        };
        let own = own.map_or_else(|| replace_input(node, input), Ok)?;
        return Ok(Some(if let Some(bound) = bound { bound.below(own)? } else { own }));
    }
    if node.is::<SeriesExec>() {
        return coded(input)?.map(|input| replace_input(node, input)).transpose();
    }
    if let Some(sort) = node.downcast_ref::<SortExec>() {
        let own = shortcuts.try_attempt(Shortcut::OwnSorts, || Sort::of(sort))?;
        return Ok(own.map(|own| SubstituteExec::plan(node, Arc::clone(input), own)));
    }
    let window =
        node.downcast_ref().and_then(|window| shortcuts.attempt(Shortcut::OwnWindows, || WindowFunctions::of(window)));
    Ok(match window {
        Some(own) => Some(SubstituteExec::plan(node, Arc::clone(input), own)),
        None => window::held::in_place_of(node, input).filter(|_| shortcuts.allows(Shortcut::OwnWindows)),
    })
}

fn own_aggregate(node: &Plan, aggregate: &AggregateExec, input: Plan) -> Result<Option<Plan>> {
    Ok(Some(match Aggregation::of(aggregate) {
        Some(_) if let Some(own) = Uniting::of(aggregate) => SubstituteExec::plan(node, input, own),
        Some(own) => SubstituteExec::plan(node, coded(&input)?.unwrap_or(input), own),
        None if let Some(own) = GroupingSets::of(aggregate)? => {
            SubstituteExec::plan(node, coded(&input)?.unwrap_or(input), own)
        }
        None if let Some(input) = Ungrouped::coded_input(aggregate, &input)? => {
            SubstituteExec::plan(node, input, Ungrouped(Arc::new(aggregate.clone())))
        }
        None if Ungrouped::is_quicker(aggregate) || Ungrouped::has_own_expressions(aggregate) => {
            SubstituteExec::plan(node, input, Ungrouped(Arc::new(aggregate.clone())))
        }
        None if !aggregate.group_expr().is_empty()
            && aggregate.aggr_expr().iter().any(|it| Lists::of(it).is_some()) =>
        {
            let calls = aggregate.aggr_expr().iter().map(|call| with_lists(call, aggregate.input_schema()));
            let own = aggregate.with_new_aggr_exprs(calls.collect::<Result<Vec<_>>>()?);
            replace_children_if_necessary(Arc::new(own), vec![input])?
        }
        None => return Ok(None),
    }))
}

/// An aggregate or a sort with a limit takes batches of any size: the filters right below it need not gather them.
fn streaming(plan: &Plan) -> Result<Plan> {
    if let Some(sieve) = plan.downcast_ref::<SieveExec>() {
        return Ok(Arc::new(sieve.over(streaming(sieve.input())?).streaming()));
    }
    match plan.children()[..] {
        [input] if plan.is::<ProjectionExec>() => replace_input(plan, streaming(input)?),
        _ => Ok(Arc::clone(plan)),
    }
}
