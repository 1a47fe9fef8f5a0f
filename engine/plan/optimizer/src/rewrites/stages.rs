//! All rewrites, in the order in which a plan meets them. The planner calls one function for each stage.
//!
//! An `optional` rule only gains speed, and is left out without the shortcut `optimizer_rules`. A `required` one makes a plan runnable,
//! or decides as PostgreSQL's planner does which rows an expression is computed for. The rules that are types are DataFusion's.

use super::effects::guard_operands::guard_operands;
use super::effects::keep_effects::keep_effects;
use super::effects::place_calls::place_calls;
use super::effects::push_down_projections::push_down_projections;
use super::effects::run_unions_in_turn::run_unions_in_turn;
use super::expressions::defer_long_constants::defer_long_constants;
use super::expressions::hash_long_lists::hash_long_lists;
use super::expressions::hide_nested_constants::hide_nested_constants;
use super::expressions::share_common_parts::share_common_parts;
use super::filters::add_bucket_ranges::add_bucket_ranges;
use super::filters::compute_bounds_first::{NewParameter, compute_bounds_first};
use super::filters::fence_offsets::fence_offsets;
use super::filters::infer_join_conditions::infer_join_conditions;
use super::filters::inline_named_times::inline_named_times;
use super::filters::pass_barriers::pass_barriers;
use super::filters::push_down_filters::push_down_filters;
use super::first_rows::guess_first_rows::{Sources, guess_first_rows, may_widen};
use super::first_rows::limit_buckets::limit_buckets;
use super::first_rows::limit_ranks::limit_ranks;
use super::first_rows::read_last_points::read_last_points;
use super::first_rows::read_newest_samples::read_newest_samples;
use super::first_rows::simplify_first_values::simplify_first_values;
use super::first_rows::stream_recursions::stream_recursions;
use super::groups::answer_from_statistics::answer_from_statistics;
use super::groups::forget_false_keys::forget_false_keys;
use super::groups::group_below_unions::group_below_unions;
use super::groups::group_distinct_values::group_distinct_values;
use super::joins::choose_build_sides::choose_build_sides;
use super::joins::eliminate_joins::eliminate_joins;
use super::joins::group_before_joins::group_before_joins;
use super::joins::join_windows::join_windows;
use super::joins::order_joins::order_joins;
use super::joins::restrict_joins::restrict_joins;
use super::meaning::compare_by_keys::compare_by_keys;
use super::meaning::equate_signed_zeros::equate_signed_zeros;
use super::meaning::fill_gaps::fill_gaps;
use super::meaning::keep_null_types::keep_null_types;
use super::meaning::restore_union_names::restore_union_names;
use super::meaning::wrap_window_calls::wrap_window_calls;
use super::order::add_missing_sorts::add_missing_sorts;
use super::order::forget_unique_keys::forget_unique_keys;
use super::order::hide_circular_equalities::hide_circular_equalities;
use super::order::keep_visible_order::keep_visible_order;
use super::order::replan_missed_order::replan_missed_order;
use super::order::sort_before_sets::sort_before_sets;
use super::prune_columns::prune_columns;
use super::share_subplans::{IsStored, Sharing, share_subplans};
use super::subqueries::buffer_shared_rows::buffer_shared_rows;
use super::subqueries::lift_subqueries::lift_subqueries;
use super::subqueries::seal_subqueries::seal_subqueries;
use crate::cost::{Estimator, Scans};
use crate::rewrites::fallback::give_up;
use crate::rewrites::joins::has_large_scan;
use crate::rewrites::rule::{self, AnalysisRule, LogicalRule, PhysicalRule, analyzer, around, checked, instead_of};
use crate::rewrites::subqueries::Tables;
use datafusion::common::Result;
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::analyzer::type_coercion::TypeCoercion;
use datafusion::optimizer::common_subexpr_eliminate::CommonSubexprEliminate;
use datafusion::optimizer::eliminate_cross_join::EliminateCrossJoin;
use datafusion::optimizer::eliminate_duplicated_expr::EliminateDuplicatedExpr;
use datafusion::optimizer::eliminate_join::EliminateJoin;
use datafusion::optimizer::eliminate_limit::EliminateLimit;
use datafusion::optimizer::extract_equijoin_predicate::ExtractEquijoinPredicate;
use datafusion::optimizer::optimizer::ApplyOrder::{BottomUp, TopDown};
use datafusion::optimizer::propagate_empty_relation::PropagateEmptyRelation;
use datafusion::optimizer::push_down_filter::PushDownFilter;
use datafusion::optimizer::replace_distinct_aggregate::ReplaceDistinctWithAggregate;
use datafusion::optimizer::simplify_expressions::SimplifyExpressions;
use datafusion::optimizer::single_distinct_to_groupby::SingleDistinctToGroupBy;
use datafusion::optimizer::{AnalyzerRule, Optimizer, OptimizerContext};
use datafusion::physical_optimizer::aggregate_statistics::AggregateStatistics;
use datafusion::physical_optimizer::join_selection::JoinSelection;
use datafusion::physical_optimizer::projection_pushdown::ProjectionPushdown;
use datafusion::{optimizer, physical_optimizer};
use proto::{Shortcut, Shortcuts};
use semantics::plans::Plan;
use semantics::plans::computed_limit::with_computed_limits;
use std::borrow::Cow;
use std::sync::Arc;

/// Stage 1 gets the lowered plan, before the plan cache turns its constants into parameters.
pub fn before_analysis(plan: LogicalPlan, shortcuts: Shortcuts) -> Result<LogicalPlan> {
    if shortcuts.allows(Shortcut::OptimizerRules) { inline_named_times(plan) } else { Ok(plan) }
}

/// Stage 2 gives the plan PostgreSQL's meaning. Each rule runs once.
pub fn analysis(tables: Tables) -> Vec<AnalysisRule> {
    vec![
        analyzer(place_calls),
        // It includes `join_as_of`.
        analyzer(move |plan, config| lift_subqueries(plan, config, &tables)),
        analyzer(wrap_window_calls),
        analyzer(compare_by_keys),
        analyzer(|plan, config| TypeCoercion::new().analyze(plan, config)),
        analyzer(add_bucket_ranges),
        analyzer(fill_gaps),
        analyzer(sort_before_sets),
        analyzer(keep_visible_order),
        analyzer(keep_effects),
    ]
}

/// Stage 3 follows the planner's own rewrite `answer_from_aggregates`, which binds and plans the views of continuous aggregates.
pub fn after_analysis(plan: LogicalPlan, config: &ConfigOptions) -> Result<LogicalPlan> {
    seal_subqueries(plan, config)
}

/// Stage 4 optimizes without statistics. DataFusion repeats the list a few times, or until the plan stays the same.
pub fn logical(shortcuts: Shortcuts) -> Vec<LogicalRule> {
    let required = Some::<LogicalRule>;
    let optional = |rule: LogicalRule| shortcuts.allows(Shortcut::OptimizerRules).then_some(rule);
    let rules = [
        optional(rule::logical(Some(BottomUp), hash_long_lists)),
        required(checked(optimizer::optimize_unions::OptimizeUnions::new())),
        optional(checked(optimizer::unions_to_filter::UnionsToFilter::new())),
        required(checked(SimplifyExpressions::new())),
        required(around(Arc::new(ReplaceDistinctWithAggregate::new()), forget_false_keys)),
        optional(around(around(Arc::new(EliminateJoin::new()), forget_false_keys), eliminate_joins)),
        required(rule::logical(None, equate_signed_zeros)),
        required(checked(ExtractEquijoinPredicate::new())),
        optional(around(Arc::new(EliminateDuplicatedExpr::new()), forget_false_keys)),
        required(checked(optimizer::eliminate_filter::EliminateFilter::new())),
        required(checked(EliminateCrossJoin::new())),
        required(around(Arc::new(EliminateLimit::new()), fence_offsets)),
        optional(around(Arc::new(PropagateEmptyRelation::new()), keep_null_types)),
        optional(checked(optimizer::filter_null_join_keys::FilterNullJoinKeys::default())),
        optional(checked(optimizer::eliminate_outer_join::EliminateOuterJoin::new())),
        required(checked(optimizer::push_down_limit::PushDownLimit::new())),
        required(filter_push_down()),
        optional(checked(optimizer::eliminate_aggregate_distinct::EliminateAggregateDistinct::new())),
        optional(around(Arc::new(SingleDistinctToGroupBy::new()), group_distinct_values)),
        optional(checked(optimizer::eliminate_group_by_constant::EliminateGroupByConstant::new())),
        optional(around(Arc::new(CommonSubexprEliminate::new()), share_common_parts)),
        optional(checked(optimizer::extract_leaf_expressions::ExtractLeafExpressions::new())),
        optional(checked(optimizer::extract_leaf_expressions::PushDownLeafProjections::new())),
        required(prune_columns()),
        required(rule::logical(Some(TopDown), pass_barriers)),
        required(rule::logical(Some(BottomUp), defer_long_constants)),
        required(rule::logical(Some(BottomUp), hide_circular_equalities)),
        required(rule::logical(Some(BottomUp), restore_union_names)),
        required(rule::logical(Some(BottomUp), simplify_first_values)),
        required(rule::logical(Some(BottomUp), guard_operands)),
        required(rule::logical(Some(BottomUp), hide_nested_constants)),
    ];
    rules.into_iter().flatten().collect()
}

/// Runs the part of stage 4 that puts conditions and keys where the estimator looks for them. The result is not fit for running.
pub fn for_estimates(plan: LogicalPlan, config: &Arc<ConfigOptions>) -> Result<LogicalPlan> {
    let optimizer = Optimizer::with_rules(vec![
        checked(SimplifyExpressions::new()),
        checked(ExtractEquijoinPredicate::new()),
        checked(EliminateCrossJoin::new()),
        filter_push_down(),
    ]);
    optimizer.optimize(plan, &OptimizerContext::new_with_config_options(Arc::clone(config)), |_, _| {})
}

fn filter_push_down() -> LogicalRule {
    around(around(Arc::new(PushDownFilter::new()), infer_join_conditions), push_down_filters)
}

/// Stage 5 adds guesses, or returns `None`. The guesses themselves, and plans over continuous aggregates, skip stages 5 and 6.
pub fn widening(
    plan: &LogicalPlan,
    sources: &dyn Sources,
    scans: &Scans<'_>,
    parameter: &NewParameter<'_>,
    shortcuts: Shortcuts,
) -> Result<Option<LogicalPlan>> {
    shortcuts.try_attempt(Shortcut::Widening, || {
        if !may_widen(plan) {
            return Ok(None);
        }
        let new = guess_first_rows(plan.clone(), sources, scans)?;
        Ok(compute_bounds_first(&new.data, sources, parameter)?.or(new.transformed.then_some(new.data)))
    })
}

/// Stage 6 takes out shared subplans, each of which passes stages 7 to 9 by itself. The inner plan of a subquery skips it.
pub fn sharing(
    plan: LogicalPlan,
    is_stored: IsStored,
    scans: &Scans<'_>,
    bytes_max: usize,
    shortcuts: Shortcuts,
) -> Result<Option<Sharing>> {
    let estimator = Estimator::new(scans);
    shortcuts.try_attempt(Shortcut::SharedSubplans, || share_subplans(plan, is_stored, &estimator, bytes_max))
}

/// Stage 7 looks for a cheaper plan with the same columns, if there are statistics.
pub fn by_cost(plan: &LogicalPlan, scans: &Scans<'_>, shortcuts: Shortcuts) -> Result<Option<LogicalPlan>> {
    let estimator = &Estimator::new(scans);
    if !has_large_scan(plan, estimator) {
        return Ok(None);
    }
    let search = || -> Result<Option<LogicalPlan>> {
        let new = order_joins(plan.clone(), estimator, shortcuts)?
            .transform_data(|plan| match restrict_joins(plan, estimator, shortcuts)? {
                new if new.transformed => new.transform_data(|plan| order_joins(plan, estimator, shortcuts)),
                same => Ok(same),
            })?
            .transform_data(|plan| join_windows(plan, estimator, shortcuts))?;
        let grouped = group_before_joins(new.data, estimator, shortcuts)?;
        if !new.transformed && !grouped.transformed {
            return Ok(None);
        }
        // They leave columns that nobody reads.
        Ok(Some(prune_columns().rewrite(grouped.data, &OptimizerContext::new())?.data))
    };
    search().or_else(|error| give_up("planning joins by cost", error).map(|()| None))
}

/// Stage 8 adds what belongs to a single physical plan. The planner supplies its first rewrite, which reads the catalog.
pub fn before_operators(
    plan: &LogicalPlan,
    narrow_catalog_scans: impl FnOnce(&LogicalPlan) -> Result<Option<LogicalPlan>>,
) -> Result<Cow<'_, LogicalPlan>> {
    let narrowed = narrow_catalog_scans(plan)?;
    let limited = with_computed_limits(narrowed.as_ref().unwrap_or(plan))?;
    match limited.or(narrowed) {
        Some(changed) => Ok(Cow::Owned(buffer_shared_rows(&changed)?.into_owned())),
        None => buffer_shared_rows(plan),
    }
}

/// Stage 9 gets the operators. The list runs once.
pub fn physical(shortcuts: Shortcuts) -> Vec<PhysicalRule> {
    let required = Some::<PhysicalRule>;
    let optional = |rule: PhysicalRule| shortcuts.allows(Shortcut::OptimizerRules).then_some(rule);
    let without_keys = || required(rule::physical(|plan, _| forget_unique_keys(plan)));
    let rules = [
        required(rule::physical(run_unions_in_turn)),
        required(Arc::new(physical_optimizer::output_requirements::OutputRequirements::new_add_mode())),
        optional(instead_of(AggregateStatistics::new(), answer_from_statistics)),
        optional(Arc::new(physical_optimizer::eliminate_constant_join::EliminateConstantJoin::new())),
        required(instead_of(JoinSelection::new(), choose_build_sides)),
        optional(Arc::new(physical_optimizer::limited_distinct_aggregation::LimitedDistinctAggregation::new())),
        without_keys(),
        optional(Arc::new(physical_optimizer::filter_pushdown::FilterPushdown::new())),
        optional(Arc::new(physical_optimizer::window_topn::WindowTopN::new())),
        required(Arc::new(physical_optimizer::ensure_requirements::EnsureRequirements::new())),
        optional(Arc::new(physical_optimizer::combine_partial_final_agg::CombinePartialFinalAggregate::new())),
        without_keys(),
        optional(Arc::new(physical_optimizer::update_aggr_exprs::OptimizeAggregateOrder::new())),
        without_keys(),
        required(instead_of(ProjectionPushdown::new(), push_down_projections)),
        required(rule::physical(replan_missed_order)),
        required(Arc::new(physical_optimizer::output_requirements::OutputRequirements::new_remove_mode())),
        optional(Arc::new(physical_optimizer::limit_pushdown_past_window::LimitPushPastWindows::new())),
        required(Arc::new(physical_optimizer::hash_join_buffering::HashJoinBuffering::new())),
        required(Arc::new(physical_optimizer::limit_pushdown::LimitPushdown::new())),
        optional(Arc::new(physical_optimizer::topk_repartition::TopKRepartition::new())),
        required(instead_of(ProjectionPushdown::new(), push_down_projections)),
        optional(Arc::new(physical_optimizer::pushdown_sort::PushdownSort::new())),
        required(Arc::new(physical_optimizer::ensure_coop::EnsureCooperative::new())),
        optional(Arc::new(physical_optimizer::filter_pushdown::FilterPushdown::new_post_optimization())),
        required(rule::physical(stream_recursions)),
        // The cut runs it once more.
        required(rule::physical(|plan, _| add_missing_sorts(plan))),
    ];
    rules.into_iter().flatten().collect()
}

/// Stage 10 is only for plans that read the partials of a continuous aggregate.
pub fn over_partials(plan: Plan) -> Result<Plan> {
    group_below_unions(plan)
}

/// What a plan is run for.
#[derive(Clone, Copy, PartialEq)]
pub enum Purpose {
    Statement,
    /// It is the inner plan of a subquery, for many outer rows at once.
    Batch,
    /// It is an inner plan that is reset for each outer row, which `limit_ranks` would prevent.
    OuterRow,
}

/// Stage 11 tells scans and nodes which rows they may leave out.
pub fn before_cut(mut plan: Plan, purpose: Purpose, config: &Arc<ConfigOptions>, shortcuts: Shortcuts) -> Result<Plan> {
    if purpose != Purpose::OuterRow {
        // It includes `limit_matches`.
        plan = attempt(shortcuts, Shortcut::RankedRows, plan, |plan| limit_ranks(plan, config))?;
    }
    plan = attempt(shortcuts, Shortcut::LastPoints, plan, |plan| {
        let plan = read_last_points(plan)?;
        if purpose == Purpose::Statement { read_newest_samples(plan) } else { Ok(plan) }
    })?;
    attempt(shortcuts, Shortcut::TimeLimits, plan, limit_buckets)
}

/// Applies a rewrite if its shortcut is allowed. The rewrite declines by returning the plan that it was given.
fn attempt(allowed: Shortcuts, shortcut: Shortcut, plan: Plan, rewrite: impl Fn(Plan) -> Result<Plan>) -> Result<Plan> {
    let changed = || rewrite(Arc::clone(&plan)).map(|new| (!Arc::ptr_eq(&new, &plan)).then_some(new));
    Ok(allowed.try_attempt(shortcut, changed)?.unwrap_or(plan))
}
