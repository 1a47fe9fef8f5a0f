//! What a fragment learns while its statement runs, just before it leaves: rows of a join's other side that go along, results
//! of subqueries, and which values can match in its scans.

use super::bindings::Bindings;
use super::broadcast::SentRows;
use super::build_side::{Collected, CollectedExec, Head, Seen, Work};
use super::remote::{Fragment, NodePart};
use super::runtime_filter::covering;
use super::shuffle::{self, ExchangeInput, Publication, Started};
use super::subquery_results;
use crate::context::Scope;
use bytes::Bytes;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::logical_expr::physical_planning_context::ScalarSubqueryResults;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::Partitioning;
use datafusion::physical_plan::repartition::RepartitionExec;
use exec::fragment::codec;
use exec::fragment::scan::{ChunkScan, ScanSource};
use exec::fragment::shards::home;
use exec::fragment::shuffled_rows::ShuffledRows;
use exec::operators::{ColumnBounds, conditions_in_turn, hinted_values, on_coordinator_above, runnable};
use exec::parameter::rows::with_rows;
use exec::shuffle::SpoolExec;
use optimizer::lineage::Traced;
use proto::{ColumnPredicate, NodeName, PredicateKind, ReplicaId, ScanChunks, Shortcut};
use resources::shared::Shared;
use semantics::plans::{Plan, TreeWalk, replace_operators};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Of all sides together: a request must stay well below `proto::MESSAGE_BYTES_MAX`.
const SIDES_BYTES_MAX: usize = 24 << 20;

/// "Only values that those rows can match are wanted."
#[derive(Debug, Clone)]
pub(crate) struct KeyFilter {
    pub rows: Arc<Collected>,
    pub matching: Matching,
    pub scanned: Traced,
}

#[derive(Debug, Clone)]
pub(crate) enum Matching {
    /// The scanned column equals this expression of a row.
    Keys(Arc<dyn PhysicalExpr>),
    Ranges(ColumnBounds),
}

#[derive(Debug, Clone, Default)]
pub(crate) struct RuntimeInputs {
    /// Rows that go along, by the number their [`SentRows`] has.
    pub sides: Vec<(u32, Plan)>,
    pub filters: Vec<KeyFilter>,
    /// Results of scalar subqueries the plan uses.
    pub results: Option<ScalarSubqueryResults>,
    pub with_slots: subquery_results::WithSlots,
    /// What it reads of other fragments, which are to publish it.
    pub inputs: Vec<ExchangeInput>,
    /// The shared subplans that it reads.
    pub shared: Vec<Arc<Publication>>,
    /// How wide the coordinator runs what it has to do itself after all.
    pub parallelism: usize,
    /// If the plan is that of a template: what its slots, scans and subqueries stand for in this run.
    pub bindings: Option<Arc<Bindings>>,
}

/// How a fragment leaves.
pub(crate) enum Dispatch {
    /// To its nodes, with these bytes and chunks.
    Sent { bytes: Bytes, values: Bytes, parts: Vec<NodePart>, learnt: Vec<Learnt>, inputs: Vec<Arc<Started>> },
    /// Not at all: a side has too many rows, of this fragment or of one that was to publish for it, or rows that were to be
    /// shuffled are few; and the coordinator runs this in one stream instead. Where the plan still takes the rows that are in hand, they are kept here until
    /// then.
    Instead { plan: Plan, in_hand: Vec<(Arc<Collected>, Shared<Work>)> },
}

/// How a fragment left, without what it took along: for EXPLAIN.
#[derive(Debug, Clone)]
pub(crate) enum Outcome {
    Sent(Vec<Learnt>),
    Instead(Plan),
}

impl Dispatch {
    pub fn outcome(&self) -> Outcome {
        match self {
            Dispatch::Sent { learnt, .. } => Outcome::Sent(learnt.clone()),
            Dispatch::Instead { plan, .. } => Outcome::Instead(Arc::clone(plan)),
        }
    }
}

/// What a scan was told.
#[derive(Debug, Clone)]
pub(crate) struct Learnt {
    pub predicate: ColumnPredicate,
    pub scan: u32,
    pub chunks_left: usize,
}

impl RuntimeInputs {
    pub fn is_empty(&self) -> bool {
        self.is_known() && self.inputs.is_empty() && self.shared.is_empty()
    }

    /// Whether plan and chunks are as they were encoded.
    fn is_known(&self) -> bool {
        self.sides.is_empty() && self.filters.is_empty() && self.results.is_none()
    }

    fn side(&self, number: u32) -> &CollectedExec {
        let side = self.sides.iter().find(|(known, _)| *known == number);
        let (_, side) = side.expect("a fragment has all the sides its plan names");
        side.downcast_ref().expect("sides are collected")
    }
}

/// Waits for what the fragment needs.
///
/// # Errors
/// Of the sides' execution.
pub(crate) async fn resolve_inputs(fragment: &Fragment, context: &Arc<TaskContext>) -> Result<Dispatch> {
    let runtime = &fragment.runtime;
    // All sides are worked out at the same time.
    let refused = runtime.sides.iter().any(|(number, _)| runtime.side(*number).is_refused());
    let in_hand = runtime.sides.iter().filter(|_| !refused);
    let in_hand = in_hand.map(|(number, _)| runtime.side(*number).head(Arc::clone(context))).collect::<Vec<_>>();
    let heads = futures::future::try_join_all(in_hand.iter().cloned()).await.map_err(DataFusionError::Shared)?;
    let heads = runtime.sides.iter().map(|(number, _)| *number).zip(heads).collect::<BTreeMap<_, _>>();
    let sizes = heads.iter().map(|(number, head)| (head.bytes_count(), *number));
    if sizes.clone().map(|(bytes, _)| bytes).sum::<usize>() > SIDES_BYTES_MAX {
        let (_, largest) = sizes.max().expect("no sides have no bytes");
        runtime.side(largest).collected.refuse();
    }
    let mut stays = runtime.sides.iter().any(|(number, _)| runtime.side(*number).is_refused());
    let mut below = Vec::new();
    if !stays {
        let few = runtime.inputs.iter().filter_map(ExchangeInput::few).filter(|few| !few.is_refused());
        let few = few.map(|few| few.head(Arc::clone(context)));
        let heads = futures::future::try_join_all(few).await.map_err(DataFusionError::Shared)?;
        stays = heads.iter().any(|head| matches!(head.seen, Seen::All(_)));
    }
    if !stays {
        let resolving = runtime.inputs.iter().map(|input| input.producer().wait_for_inputs(context));
        below = futures::future::try_join_all(resolving).await.map_err(DataFusionError::Shared)?;
        stays = below.iter().any(|dispatch| matches!(**dispatch, Dispatch::Instead { .. }));
    }
    let scope = context.session_config().get_extension::<Scope>();
    let scope = scope.expect("the engine executes with its scope in the config");
    let shared = runtime
        .shared
        .iter()
        .filter(|_| !stays)
        .map(|shared| shared.started(context, &scope).result())
        .collect::<Vec<_>>();
    let shared = futures::future::try_join_all(shared).await?;
    if stays || shared.iter().any(Option::is_none) {
        let sides = runtime.sides.iter().map(|(number, _)| Arc::clone(&runtime.side(*number).collected));
        let mut in_hand = sides.zip(in_hand).collect::<Vec<_>>();
        for dispatch in below {
            if let Dispatch::Instead { in_hand: of_producer, .. } = &*dispatch {
                in_hand.extend_from_slice(of_producer);
            }
        }
        let plan = fragment.plan.downcast_ref::<SpoolExec>().map_or(&fragment.plan, |spool| &spool.input);
        let plan = whole(Arc::clone(plan), runtime)?;
        let plan = conditions_in_turn(crate::cut::recut(plan, runtime.parallelism, &scope)?)?;
        let plan = on_coordinator_above(plan, |side| side.is::<CollectedExec>(), scope.shortcuts())?;
        let plan = runnable(plan, scope.shortcuts())?;
        in_hand.retain(|(side, _)| side.is_in(&plan));
        return Ok(Dispatch::Instead { plan, in_hand });
    }
    let (bytes, values, parts, learnt) = match runtime.is_known() {
        true => (fragment.bytes.clone(), fragment.values.clone(), fragment.parts.clone(), Vec::new()),
        false => completed(fragment, &heads, &scope).await?,
    };
    let started = runtime.inputs.iter().zip(below).map(|(input, dispatch)| shuffle::start(input, dispatch, &scope));
    let inputs = futures::future::try_join_all(started).await?;
    let inputs = inputs.into_iter().map(Arc::new).chain(shared.into_iter().flatten()).collect();
    Ok(Dispatch::Sent { bytes, values, parts, learnt, inputs })
}

/// The plan of a fragment that does not leave, with all that it was to be sent or to read from others below it.
pub(crate) fn whole(plan: Plan, runtime: &RuntimeInputs) -> Result<Plan> {
    let plan = match &runtime.bindings {
        Some(bindings) => {
            proto::mark!("query: a kept broadcast has too many rows in this run");
            bindings.applied(&plan)?
        }
        None => plan,
    };
    let plan = replace_operators(plan, |sent: &SentRows| {
        let side = runtime.sides.iter().find(|(number, _)| *number == sent.side);
        Ok(Arc::clone(&side.expect("a fragment has all the sides its plan names").1))
    })?;
    replace_operators(plan, |rows: &ShuffledRows| {
        match rows.from.as_ref().zip(Publication::of(rows)) {
            Some((from, shared)) if shared.has_stayed() => {
                proto::mark!("query: a shared subplan is kept on the coordinator after all");
                return Ok(Arc::clone(&from.producer));
            }
            Some(_) => return Ok(Arc::new(rows.clone()) as Plan),
            None => {}
        }
        let input = runtime.inputs.iter().find(|input| input.number == rows.input);
        let input = input.expect("a fragment has all the inputs its plan names");
        let published = &input.producer().fragment;
        let exchange = published.plan.downcast_ref::<RepartitionExec>().expect("what is published ends in an exchange");
        let below = match input.is_few() {
            true => Arc::clone(input.few.as_ref().expect("it was collected")),
            false => whole(Arc::clone(exchange.input()), &published.runtime)?,
        };
        match exchange.partitioning() {
            // Gathered rows are spread over as many streams as the rows that they meet.
            Partitioning::Hash(keys, _) if input.exchanges || (input.is_few() && rows.streams() > 1) => {
                let again = Partitioning::Hash(keys.clone(), rows.streams());
                Ok(Arc::new(RepartitionExec::try_new(below, again)?))
            }
            _ => Ok(below),
        }
    })
}

/// The fragment with what it has waited for.
async fn completed(
    fragment: &Fragment,
    heads: &BTreeMap<u32, Head>,
    scope: &Scope,
) -> Result<(Bytes, Bytes, Vec<NodePart>, Vec<Learnt>)> {
    let Fragment { plan, runtime, .. } = fragment;
    let mut predicates: BTreeMap<u32, Vec<ColumnPredicate>> = BTreeMap::new();
    for filter in &runtime.filters {
        let Seen::All(rows) = filter.rows.seen().await else { continue };
        let kind = match &filter.matching {
            Matching::Keys(key) => hinted_values(key, &[rows]).and_then(|keys| covering(&keys, plan, filter.scanned)),
            Matching::Ranges(bounds) => bounds.matching(&[rows]),
        };
        if let Some(kind) = kind {
            let predicate = ColumnPredicate { column: filter.scanned.column, kind };
            predicates.entry(filter.scanned.scan).or_default().push(predicate);
        }
    }
    if runtime.results.is_some() && scope.shortcuts().allows(Shortcut::RuntimeFilters) {
        for (scanned, predicate) in subquery_results::predicates(plan, runtime.bindings.as_deref())? {
            predicates.entry(scanned.scan).or_default().push(predicate);
        }
    }
    let (mut parts, mut learnt) = (fragment.parts.clone(), Vec::new());
    narrow(fragment, &mut parts, &mut learnt, &predicates)?;
    let rows = |side: u32| match &heads[&side].seen {
        Seen::All(rows) => rows,
        Seen::TooMany => unreachable!("too many rows are refused"),
    };
    let beside_plan = || -> Option<(Bytes, Bytes)> {
        let (bytes, values) = match &runtime.results {
            Some(results) => runtime.with_slots.encoded(plan, runtime, results)?,
            None => (fragment.bytes.clone(), fragment.values.clone()),
        };
        let sides = heads.keys().map(|side| (*side, rows(*side)));
        Some((bytes, if heads.is_empty() { values } else { with_rows(&values, sides)? }))
    };
    if let Some((bytes, values)) = scope.shortcuts().allows(Shortcut::NodeCache).then(beside_plan).flatten() {
        return Ok((bytes, values, parts, learnt));
    }
    let plan = replace_operators(Arc::clone(plan), |sent: &SentRows| sent.filled(vec![rows(sent.side).clone()]))?;
    let plan = match &runtime.results {
        Some(results) => subquery_results::with_results(plan, results)?,
        None => plan,
    };
    let bytes = codec::encode(&plan).map_err(functions::error::raise)?;
    Ok((bytes, fragment.values.clone(), parts, learnt))
}

/// Leaves each scan for last rows only the series that the node can have. It would search its whole history for the others.
pub(crate) fn keep_own_series(fragment: &Fragment, node: &NodeName, scans: &mut [ScanChunks]) {
    let has_list = |it: &ColumnPredicate| matches!(&it.kind, PredicateKind::OneOf(keys) if keys.len() > 1);
    for chunks in scans.iter_mut().filter(|chunks| chunks.predicates.iter().any(has_list)) {
        let Some(source) = last_rows_source(&fragment.plan, chunks.scan) else { continue };
        let source = fragment.runtime.bindings.as_ref().map_or(source, |own| &own.tables[&chunks.scan].source);
        let own = source.chunks.iter().filter(|chunk| home(chunk) == node).collect::<Vec<_>>();
        optimizer::exclusion::keep_keys_of(&own, &source.table, &mut chunks.predicates);
    }
}

fn last_rows_source(plan: &Plan, number: u32) -> Option<&ScanSource> {
    match plan.downcast_ref::<ChunkScan>() {
        Some(scan) => scan.source.as_ref().filter(|_| scan.scan == number && scan.last_point.is_some()),
        None => plan.children().into_iter().find_map(|child| last_rows_source(child, number)),
    }
}

/// Tells the scans of the fragment their `predicates`, and leaves in `parts` the chunks that may match.
fn narrow(
    fragment: &Fragment,
    parts: &mut [NodePart],
    learnt: &mut Vec<Learnt>,
    predicates: &BTreeMap<u32, Vec<ColumnPredicate>>,
) -> Result<()> {
    let mut left: BTreeMap<u32, BTreeSet<ReplicaId>> = BTreeMap::new();
    fragment.plan.apply(|node| {
        let scan = node.downcast_ref::<ChunkScan>();
        let told = scan.and_then(|scan| Some((scan, predicates.get(&scan.scan)?, scan.source.as_ref()?)));
        if let Some((scan, more, source)) = told {
            let source = fragment.runtime.bindings.as_ref().map_or(source, |own| &own.tables[&scan.scan].source);
            let surviving =
                optimizer::exclusion::surviving(&source.table, &source.chunks.iter().cloned().collect(), more);
            let told = more.iter().map(|predicate| Learnt {
                predicate: predicate.clone(),
                scan: scan.scan,
                chunks_left: surviving.len(),
            });
            learnt.extend(told);
            left.insert(scan.scan, surviving.iter().map(|chunk| chunk.preferred().id).collect());
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    for chunks in parts.iter_mut().flat_map(|part| &mut part.scans) {
        if let Some(left) = left.get(&chunks.scan) {
            chunks.chunks.retain(|chunk| left.contains(chunk));
        }
        chunks.predicates.extend(predicates.get(&chunks.scan).into_iter().flatten().cloned());
    }
    Ok(())
}
