//! Which operators can run on data nodes, and over which inputs. It decides, and changes no plan.

use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{Distribution, ExecutionPlanProperties, Partitioning};
use exec::fragment::scan::ChunkScan;
use exec::fragment::shards::Shards;
use functions::{ScalarKind, ScalarProperty};
use semantics::host::HostFunction;
use semantics::plans::class::{Classified, Property};
use semantics::plans::{Plan, TreeWalk};

/// Part of the plan, and where its rows are: `None` is the coordinator.
#[derive(Clone)]
pub(crate) struct Piece {
    pub plan: Plan,
    pub shards: Option<Shards>,
}

impl Piece {
    pub fn local(plan: Plan) -> Piece {
        Piece { plan, shards: None }
    }
}

/// The shards of a plan that can go to one node as it stands.
pub(crate) fn whole(plan: &Plan) -> Option<Shards> {
    let mut scans = Vec::new();
    let mut travels = true;
    plan.apply(|node| {
        match node.downcast_ref::<ChunkScan>() {
            Some(scan) => scans.extend(scan.source.as_ref().and_then(|source| Shards::of(scan, source))),
            None => {
                travels &= node.has(Property::Travels) || node.is::<ScalarSubqueryExec>();
                travels &= calls_coordinator(node).is_none();
            }
        }
        Ok(if travels { TreeNodeRecursion::Continue } else { TreeNodeRecursion::Stop })
    })
    .ok()?;
    let shards = Shards::union(&scans.iter().collect::<Vec<_>>());
    (travels && shards.nodes.len() == 1).then_some(shards)
}

/// Whether `plan` stops after some rows and nothing above it will count again.
pub(crate) fn limits_all(plan: &Plan) -> bool {
    plan.fetch().is_some() && plan.output_partitioning().partition_count() == 1
}

/// Why an operator must stay on the coordinator whatever its inputs are.
pub(crate) fn cannot_travel(plan: &Plan) -> Option<String> {
    if !plan.has(Property::Travels) {
        return Some(format!("{} runs on the access node only", crate::titles::operator(plan.as_ref())));
    }
    calls_coordinator(plan)
}

/// Why the operator's expressions cannot be computed on a node.
fn calls_coordinator(plan: &Plan) -> Option<String> {
    let mut why = None;
    let looked = plan.apply_expressions(&mut |expr| {
        expr.apply(|part| {
            why = match part.downcast_ref::<ScalarFunctionExpr>() {
                Some(call) if HostFunction::of(call.fun()).is_some() => {
                    Some(format!("{} runs on the access node only", call.name()))
                }
                Some(call) if ScalarKind::of(call.fun()).has(ScalarProperty::UsesSequence) => {
                    Some("the access node gives the numbers of sequences".to_owned())
                }
                _ => return Ok(TreeNodeRecursion::Continue),
            };
            Ok(TreeNodeRecursion::Stop)
        })
    });
    why.or_else(|| looked.err().map(|_| "its expressions are not known".to_owned()))
}

/// Whether `plan` can run on the nodes over the pieces as they lie.
pub(super) fn judge(plan: &Plan, pieces: &[Piece]) -> Result<Shards, String> {
    if let Some(why) = cannot_travel(plan) {
        return Err(why);
    }
    let inputs = pieces.iter().map(|piece| piece.shards.as_ref()).collect::<Option<Vec<_>>>();
    let inputs = inputs.ok_or("not all of its inputs are on data nodes")?;
    let all = Shards::union(&inputs);
    if plan.is::<UnionExec>() {
        // Each node would run all sides, also those of which it has no chunks.
        let mut sides = pieces.iter().zip(&inputs);
        return match sides.any(|(side, own)| own.nodes.len() < all.nodes.len() && has_rows_without_input(&side.plan)) {
            true => Err("a side of the union would give rows on other data nodes too".to_owned()),
            false => Ok(all),
        };
    }
    if all.nodes.len() == 1 {
        return Ok(match inputs[..] {
            [input] => input.after(plan.as_ref()),
            _ => Shards { spaces: Default::default(), keys: Vec::new(), ..all },
        });
    }
    let [input] = inputs[..] else {
        return Err("joined rows lie on several data nodes".to_owned());
    };
    judge_unary(plan, input)?;
    Ok(input.after(plan.as_ref()))
}

/// Whether it may give rows although its scans give none, as `count(*)` and the total of a `ROLLUP` do.
fn has_rows_without_input(plan: &Plan) -> bool {
    let has_total = |aggregate: &AggregateExec| {
        let keys = aggregate.group_expr();
        keys.is_empty() || keys.groups().iter().any(|left_out| !left_out.contains(&false))
    };
    plan.downcast_ref::<AggregateExec>().is_some_and(has_total)
        || matches!(needed_distribution(plan), Some(Distribution::SinglePartition))
        || plan.children().into_iter().any(has_rows_without_input)
}

/// An operator of ours needs its rows divided among nodes as it needs them divided among streams.
fn needed_distribution(plan: &Plan) -> Option<Distribution> {
    plan.has(Property::CustomScan).then(|| plan.input_distribution_requirements().child_distribution(0).cloned())?
}

/// One input on several nodes.
fn judge_unary(plan: &Plan, input: &Shards) -> Result<(), String> {
    let below = plan.children()[0].schema();
    if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
        return match aggregate.mode() {
            AggregateMode::Partial => Ok(()),
            AggregateMode::FinalPartitioned => input.together(&aggregate.output_group_expr(), &below),
            AggregateMode::SinglePartitioned => input.together(&aggregate.group_expr().input_exprs(), &below),
            _ => Err("one result over all data nodes is wanted".to_owned()),
        };
    }
    if let Some(exchange) = plan.downcast_ref::<RepartitionExec>() {
        return match exchange.partitioning() {
            Partitioning::Hash(keys, _) => input.together(keys, &below),
            Partitioning::RoundRobinBatch(_) => Ok(()),
            _ => Err("its distribution is not known on data nodes".to_owned()),
        };
    }
    if let Some(window) = plan.downcast_ref::<WindowAggExec>() {
        return input.together(&window.partition_keys(), &below);
    }
    if let Some(window) = plan.downcast_ref::<BoundedWindowAggExec>() {
        return input.together(&window.partition_keys(), &below);
    }
    match needed_distribution(plan) {
        Some(Distribution::KeyPartitioned(keys)) => return input.together(&keys, &below),
        Some(Distribution::SinglePartition) => return Err("one series over all data nodes is wanted".to_owned()),
        _ => (),
    }
    if let Some(sort) = plan.downcast_ref::<SortExec>() {
        let parted = sort.preserve_partitioning();
        return parted.then_some(()).ok_or_else(|| "one order over all data nodes is wanted".to_owned());
    }
    // With one stream, a limit is taken for one over all rows.
    if limits_all(plan) {
        return Err("one limit over all data nodes is wanted".to_owned());
    }
    plan.has(Property::Divisible).then_some(()).ok_or_else(|| "rows of all data nodes are wanted together".to_owned())
}
