//! Cuts a physical plan into the fragments that data nodes run and the rest that the coordinator runs.
//!
//! DataFusion planned for many streams in one process and put an exchange wherever rows of several streams must
//! meet. The streams of all nodes together are just more streams, so everything between two exchanges may run on
//! the nodes as it is; an exchange either stays inside each node (the rows that must meet are on one node) or becomes a
//! gather. Joins have their own rules (`joins`). Nothing here relies on an operator it does not know: unknown ones run on
//! the coordinator.

use super::check::scans_declare_no_hash;
use super::placement::{Piece, cannot_travel, judge, whole};
use super::recursion::{KeptSidesExec, Term};
use super::row_by_row::row_by_row;
use crate::context::Scope;
use crate::exchange::broadcast::SentRows;
use crate::exchange::build_side::CollectedExec;
use crate::exchange::remote::{Fragment, NodePart, RemoteExec};
use crate::exchange::runtime_inputs::{KeyFilter, RuntimeInputs};
use crate::exchange::shuffle::{ExchangeInput, Publication};
use crate::exchange::subquery_results;
use bytes::Bytes;
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::config::{ConfigOptions, OptimizerOptions};
use datafusion::physical_expr::expressions::col;
use datafusion::physical_optimizer::sanity_checker::check_plan_tree_sanity;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::{Distribution, ExecutionPlanProperties, replace_children_if_necessary};
use definitions::ChunkDef;
use exec::fragment::codec;
use exec::fragment::scan::ChunkScan;
use exec::fragment::shards::{Shards, home};
use exec::fragment::shuffled_rows::ShuffledRows;
use exec::parameter::rows::RowsSlot;
use functions::error::{from_datafusion, raise};
use optimizer::join::Join;
use optimizer::rewrites::fallback::give_up_if_internal;
use optimizer::rewrites::order::add_missing_sorts::add_missing_sorts;
use optimizer::rewrites::order::forget_unique_keys::forget_unique_keys;
use proto::{NodeName, ReplicaId, ScanChunks, Shortcut};
use samples::{KEY, Mode, SeriesExec};
use semantics::plans::in_order::without_in_order;
use semantics::plans::{Plan, TreeWalk, replace_operators, replace_up};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Turns a plan with `ChunkScan` leaves into one the coordinator can execute. With push-down off, nodes return bare
/// rows.
///
/// # Errors
/// When not even the scans can be sent, or DataFusion refuses the cut plan.
pub(crate) fn fragment(plan: Plan, scope: &Scope, options: &ConfigOptions) -> Result<Plan> {
    if !scope.shortcuts().takes_always(Shortcut::PushDown) {
        let why = match scope.context.nodes.have_other_release() {
            true => "a data node runs another release",
            false => "push-down is off",
        };
        return cut(plan, Some(why.to_owned()), scope, options);
    }
    // A plan that cannot be encoded in part is run with bare scans; both ways give the same rows.
    cut(plan.clone(), None, scope, options).or_else(|error| {
        let error = from_datafusion(error);
        let bare = cut(plan, Some(format!("part of the plan cannot be sent ({})", error.message)), scope, options)?;
        // The encoder declines with "not supported", which is no failure.
        give_up_if_internal("push-down", error)?;
        Ok(bare)
    })
}

/// `bare`: why nodes are to return bare rows.
fn cut(plan: Plan, bare: Option<String>, scope: &Scope, options: &ConfigOptions) -> Result<Plan> {
    let mut cutter = Cutter::new(bare, options.execution.target_partitions, scope);
    let plan = match whole(&plan).filter(|_| cutter.bare.is_none()) {
        Some(shards) => cutter.gather(plan, &shards, false, "")?,
        // Had the statement asked for an order, the plan would end in a merge.
        None => cutter.placed(plan)?,
    };
    checked(plan, &options.optimizer, scope.shortcuts().allows(proto::Shortcut::FunctionInlining))
}

/// Completes a plan that has been cut. `may_batch` is as for [`row_by_row`].
pub(super) fn checked(plan: Plan, options: &OptimizerOptions, may_batch: bool) -> Result<Plan> {
    let plan = add_missing_sorts(forget_unique_keys(plan)?)?;
    scans_declare_no_hash(plan.as_ref())?;
    check_plan_tree_sanity(&plan, options)?;
    // Sorts that are seen were gathered as one stream.
    row_by_row(without_in_order(plan)?, may_batch)
}

/// Cuts a fragment's plan anew after it was learnt which of its inputs stay on the coordinator; in one stream.
///
/// # Errors
/// As of cutting.
pub(crate) fn recut(plan: Plan, parallelism: usize, scope: &Scope) -> Result<Plan> {
    let plan = Cutter::new(None, parallelism, scope).placed(plan)?;
    scans_declare_no_hash(plan.as_ref())?;
    Ok(one_stream(plan, true))
}

pub(crate) struct Cutter<'a> {
    pub scope: &'a Scope,
    /// Why nodes are to return bare rows; `None`: they do all they can.
    pub bare: Option<String>,
    pub parallelism: usize,
    /// Sides of joins that fragments take along.
    pub sides: Vec<Plan>,
    /// What scans will be told.
    pub filters: Vec<KeyFilter>,
    /// The leaves that read shared subplans, by their numbers.
    pub shared: BTreeMap<usize, Plan>,
}

impl<'a> Cutter<'a> {
    fn new(bare: Option<String>, parallelism: usize, scope: &'a Scope) -> Cutter<'a> {
        Cutter { scope, bare, parallelism, sides: Vec::new(), filters: Vec::new(), shared: BTreeMap::new() }
    }

    /// The whole of `plan` as the coordinator runs it.
    fn placed(mut self, plan: Plan) -> Result<Plan> {
        let plan = match self.place(plan)? {
            Piece { plan, shards: Some(shards) } => self.gather(plan, &shards, false, "")?,
            Piece { plan, shards: None } => plan,
        };
        self.told(plan)
    }

    /// Gives the fragments of a cut plan their filters.
    pub fn told(&self, plan: Plan) -> Result<Plan> {
        if self.filters.is_empty() {
            return Ok(plan);
        }
        replace_up(plan, |node| {
            let told = node.downcast_ref::<RemoteExec>().and_then(|remote| remote.with_filters(&self.filters));
            Ok(told.map(|remote| Arc::new(remote) as Plan))
        })
    }

    pub fn place(&mut self, plan: Plan) -> Result<Piece> {
        if let Some(scan) = plan.downcast_ref::<ChunkScan>() {
            return self.place_scan(&plan, scan);
        }
        if let Some(join) = Join::of(&plan) {
            return self.place_join(&plan, &join);
        }
        if let Some(join) = plan.downcast_ref() {
            return self.place_as_of(&plan, &Join::as_of(join));
        }
        if let Some(series) = plan.downcast_ref::<SeriesExec>() {
            return Ok(place_series(series, self.place(Arc::clone(&series.input))?));
        }
        if let Some(spool) = plan.downcast_ref() {
            return self.place_shared(spool);
        }
        if let Some(rows) = plan.downcast_ref::<ShuffledRows>() {
            let shards = rows.from.as_ref().map(|from| from.shards.clone());
            return Ok(Piece { plan, shards });
        }
        if let Some(union) = plan.downcast_ref()
            && let Some(term) = self.scope.shortcuts().attempt(Shortcut::KeptSides, || Term::of(union))
        {
            return Ok(Piece::local(KeptSidesExec::plan(self.place_above_inputs(plan)?.plan, Arc::new(term), None)));
        }
        // It has been cut, as the side of a join that is now cut again.
        if plan.is::<CollectedExec>() {
            return Ok(Piece::local(plan));
        }
        self.place_above_inputs(plan)
    }

    fn place_above_inputs(&mut self, plan: Plan) -> Result<Piece> {
        let pieces = plan.children().into_iter().cloned().map(|child| self.place(child)).collect::<Result<Vec<_>>>()?;
        if pieces.iter().all(|piece| piece.shards.is_none()) {
            let children = pieces.into_iter().map(|piece| piece.plan).collect();
            return Ok(Piece::local(replace_children_if_necessary(plan, children)?));
        }
        match judge(&plan, &pieces) {
            Ok(shards) => {
                let children = pieces.into_iter().map(|piece| piece.plan).collect();
                Ok(Piece { plan: replace_children_if_necessary(plan, children)?, shards: Some(shards) })
            }
            Err(why) => Ok(Piece::local(self.split(plan, pieces, &why)?)),
        }
    }

    fn place_scan(&mut self, plan: &Plan, scan: &ChunkScan) -> Result<Piece> {
        let source = scan.source.as_ref().expect("the coordinator's scans know their chunks");
        let Some(shards) = Shards::of(scan, source) else {
            // No chunks are left: it has no rows, wherever it is.
            return Ok(Piece::local(plan.clone()));
        };
        match self.bare.clone() {
            None => Ok(Piece { plan: plan.clone(), shards: Some(shards) }),
            Some(why) => Ok(Piece::local(self.gather(plan.clone(), &shards, false, &why)?)),
        }
    }

    /// `plan` runs on the coordinator; what can be done of it on the nodes is left there.
    pub fn split(&mut self, plan: Plan, mut pieces: Vec<Piece>, why: &str) -> Result<Plan> {
        if pieces.len() == 1 && cannot_travel(&plan).is_none() {
            let Piece { plan: input, shards: Some(shards) } = pieces.swap_remove(0) else {
                unreachable!("a plan without shards is not split");
            };
            return self.split_exchange(plan, input, &shards, why);
        }
        let ordered = ordered_inputs(&plan);
        let wanted = plan.input_distribution_requirements().into_per_child();
        let mut children = Vec::with_capacity(pieces.len());
        for (((piece, wanted), ordered), planned) in pieces.into_iter().zip(wanted).zip(ordered).zip(plan.children()) {
            let Some(shards) = piece.shards else {
                children.push(piece.plan);
                continue;
            };
            let remote = self.gather(piece.plan, &shards, ordered, why)?;
            children.push(redistributed(remote, wanted, planned.output_partitioning().partition_count())?);
        }
        replace_children_if_necessary(plan, children)
    }

    /// An exchange over several nodes: the same inside each node, then once more over what they return.
    fn split_exchange(&mut self, plan: Plan, input: Plan, shards: &Shards, why: &str) -> Result<Plan> {
        if let Some(merge) = plan.downcast_ref::<SortPreservingMergeExec>() {
            let merged = |input| SortPreservingMergeExec::new(merge.expr().clone(), input).with_fetch(merge.fetch());
            let remote = self.gather(Arc::new(merged(input)), shards, true, why)?;
            return Ok(Arc::new(merged(remote)));
        }
        if plan.is::<CoalescePartitionsExec>() {
            let merged = |input| CoalescePartitionsExec::new(input).with_fetch(plan.fetch());
            let remote = self.gather(Arc::new(merged(input)), shards, true, why)?;
            return Ok(Arc::new(merged(remote)));
        }
        if let Some(exchange) = plan.downcast_ref::<RepartitionExec>() {
            let shipped = match exchange.preserve_order() {
                true => input,
                false => reduced(input)?,
            };
            let remote = self.gather(shipped, shards, exchange.preserve_order(), why)?;
            let again = RepartitionExec::try_new(remote, exchange.partitioning().clone())?;
            return Ok(match exchange.preserve_order() {
                true => Arc::new(again.with_preserve_order()),
                false => Arc::new(again),
            });
        }
        let wanted = plan.input_distribution_requirements().into_per_child().swap_remove(0);
        let remote = self.gather(input, shards, ordered_inputs(&plan)[0], why)?;
        let child = redistributed(remote, wanted, plan.children()[0].output_partitioning().partition_count())?;
        replace_children_if_necessary(plan, vec![child])
    }

    /// Ships `plan` to the nodes of `shards`; each returns one stream, `ordered` if those of the plan are.
    pub fn gather(&mut self, plan: Plan, shards: &Shards, ordered: bool, why: &str) -> Result<Plan> {
        Ok(Arc::new(self.ship(one_stream(plan, ordered), &shards.nodes, why)?))
    }

    /// Ships `plan` as it is.
    pub fn ship(&mut self, plan: Plan, nodes: &BTreeSet<NodeName>, why: &str) -> Result<RemoteExec> {
        let mut parts: Vec<NodePart> =
            nodes.iter().map(|node| NodePart { node: node.clone(), scans: Vec::new() }).collect();
        let results = subquery_results::results_used(&plan)?;
        let mut runtime = RuntimeInputs { parallelism: self.parallelism, results, ..RuntimeInputs::default() };
        plan.apply(|node| {
            if let Some(scan) = node.downcast_ref::<ChunkScan>() {
                parts.iter_mut().for_each(|part| part.scans.push(chunks_on(scan, &part.node)));
            }
            if let Some(sent) = node.downcast_ref::<SentRows>() {
                runtime.sides.push((sent.side, self.sides[sent.side as usize].clone()));
            }
            runtime.inputs.extend(node.downcast_ref().and_then(ExchangeInput::of));
            runtime.shared.extend(node.downcast_ref().and_then(Publication::of));
            Ok(TreeNodeRecursion::Continue)
        })?;
        let (bytes, values) = (Cutter::encoded(&plan, &runtime)?, Bytes::new());
        Ok(RemoteExec::new(Fragment { plan, bytes, values, parts, why: why.to_owned(), runtime }))
    }

    pub fn encoded(plan: &Plan, runtime: &RuntimeInputs) -> Result<Bytes> {
        let travelling = match runtime.sides.is_empty() {
            true => plan.clone(),
            false => {
                replace_operators(plan.clone(), |sent: &SentRows| Ok(RowsSlot::plan(sent.side, sent.rows.schema())))?
            }
        };
        codec::encode(&travelling).map_err(raise)
    }
}

/// Gives `remote` the distribution its consumer relies on, and keeps its order. `streams` is how many the input had as it was
/// planned. One stream stays one, because no operator further up has been given a merge.
pub(super) fn redistributed(remote: Plan, wanted: Distribution, streams: usize) -> Result<Plan> {
    let ordering = remote.output_ordering().cloned();
    match if streams == 1 { Distribution::SinglePartition } else { wanted } {
        Distribution::UnspecifiedDistribution => Ok(remote),
        Distribution::SinglePartition => Ok(match ordering {
            _ if remote.output_partitioning().partition_count() == 1 => remote,
            Some(ordering) => Arc::new(SortPreservingMergeExec::new(ordering, remote)),
            None => Arc::new(CoalescePartitionsExec::new(remote)),
        }),
        keyed => {
            let exchange = RepartitionExec::try_new(remote, keyed.create_partitioning(streams))?;
            Ok(match ordering {
                Some(_) => Arc::new(exchange.with_preserve_order()),
                None => Arc::new(exchange),
            })
        }
    }
}

/// Which inputs of `plan` must keep their order: it needs it, or passes it on to somebody who may.
pub(crate) fn ordered_inputs(plan: &Plan) -> Vec<bool> {
    let required = plan.required_input_ordering().into_iter().map(|order| order.is_some());
    required.zip(plan.maintains_input_order()).map(|(required, passed_on)| required || passed_on).collect()
}

fn chunks_on(scan: &ChunkScan, node: &NodeName) -> ScanChunks {
    let chunks = scan.source.as_ref().map_or(&[][..], |source| &source.chunks);
    let as_of = scan.source.as_ref().and_then(|source| source.as_of);
    let window = scan.source.as_ref().and_then(|source| source.window.as_deref().cloned());
    ScanChunks { scan: scan.scan, as_of, window, chunks: ids_on(chunks, node), predicates: scan.predicates.clone() }
}

/// Those that the node reads.
pub(crate) fn ids_on(chunks: &[Arc<ChunkDef>], node: &NodeName) -> Vec<ReplicaId> {
    chunks.iter().filter(|chunk| home(chunk) == node).map(|chunk| chunk.preferred().id).collect()
}

pub(crate) fn one_stream(plan: Plan, ordered: bool) -> Plan {
    // Spreading rows over streams just before they are merged is of no use.
    if let Some(exchange) = plan.downcast_ref::<RepartitionExec>() {
        return one_stream(exchange.input().clone(), ordered);
    }
    match plan.output_ordering().filter(|_| ordered) {
        _ if plan.output_partitioning().partition_count() == 1 => plan,
        Some(ordering) => Arc::new(SortPreservingMergeExec::new(ordering.clone(), plan)),
        None => Arc::new(CoalescePartitionsExec::new(plan)),
    }
}

/// Below a hash exchange, the groups of a partial aggregate are united inside each node: one state row per group and
/// node crosses the wire, not one per group and stream.
fn reduced(input: Plan) -> Result<Plan> {
    let Some(partial) = input.downcast_ref::<AggregateExec>() else { return Ok(input) };
    let states_only = *partial.mode() == AggregateMode::Partial;
    let ordered = partial.aggr_expr().iter().any(|aggregate| !aggregate.order_bys().is_empty());
    // Uniting hashes all states once more, so it has to leave fewer than half. With grouping sets, even one stream repeats its groups.
    let may_pay = input.output_partitioning().partition_count() > 2 || !partial.group_expr().is_single();
    if !states_only || ordered || partial.group_expr().is_empty() || !may_pay {
        return Ok(input);
    }
    let groups = partial.group_expr().as_final();
    let (aggregates, schema) = (partial.aggr_expr().to_vec(), partial.input_schema());
    let filters = vec![None; aggregates.len()];
    let mode = AggregateMode::PartialReduce;
    Ok(Arc::new(AggregateExec::try_new(mode, groups, aggregates, filters, one_stream(input, false), schema)?))
}

/// The operator runs wherever its input is. It is the root of its plan, so nothing relies on its having one stream.
fn place_series(series: &SeriesExec, Piece { plan, shards }: Piece) -> Piece {
    let schema = plan.schema();
    let is_by_key = |shards: &Shards| col(KEY, &schema).is_ok_and(|key| shards.together(&[key], &schema).is_ok());
    let has_whole_series = shards.as_ref().is_none_or(|shards| shards.nodes.len() == 1 || is_by_key(shards));
    Piece { plan: SeriesExec::plan(plan, Arc::clone(&series.task), Mode { has_whole_series, ..series.mode }), shards }
}
