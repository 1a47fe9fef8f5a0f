//! A template: the physical plan of a generic plan, with slots for its parameters. It is never executed. Each run excludes chunks
//! with its own values, and gets a copy with these values and with fresh state in each operator.
//!
//! The cut and its encoded fragments are kept for all chunks on the same nodes, unless the fragments wait for shuffles. A cut with a
//! broadcast serves only small runs. A large one is cut anew, and so decides again between broadcast and shuffle.
//!
//! The steps of a recursion and the inner plans of subqueries run many times in one run, so each learns by itself how much it reads.

use super::Options;
use super::subqueries::Subquery;
use crate::apply::ApplyExec;
use crate::context::Scope;
use crate::cut::{fragment, makes_call};
use crate::exchange::bindings::{Bindings, Tables, located};
use crate::exchange::build_side::CollectedExec;
use crate::exchange::remote::RemoteExec;
use crate::exchange::rerun::Rerun;
use crate::exchange::small_query::{Forecast, Load};
use crate::parameters::first_equals;
use crate::scans::provider::Located;
use crate::scans::rows_scan::{CatalogRows, RowsScan};
use arrow::array::RecordBatch;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{TransformedResult, TreeNodeRecursion};
use datafusion::common::{Result, ScalarValue};
use datafusion::datasource::source::DataSourceExec;
use datafusion::logical_expr::ScalarUDF;
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::placeholder_row::PlaceholderRowExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;
use definitions::ChunkDef;
use exec::fragment::narrow::narrow;
use exec::fragment::scan::ChunkScan;
use exec::fragment::shards::{Homes, home, homes};
use exec::light::is_light;
use exec::parameter::placeholder::slot_for;
use exec::parameter::results::OwnResults;
use exec::shuffle::SpoolExec;
use exec::widening::WideningExec;
use functions::options::shortcuts;
use optimizer::join::Join;
use optimizer::rewrites::stages::{self, Purpose};
use parking_lot::Mutex;
use proto::{NodeName, Shortcut};
use semantics::host::HostFunction;
use semantics::plans::class::{Classified, Property};
use semantics::plans::{Plan, TreeWalk, replace_up};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use tree::stack::with_large_stack;

/// Of one template, for other sets of nodes. Three nodes have eight such sets.
const CUTS_MAX: usize = 8;
/// Bounds the memory of a template with those of its subqueries, and the stack that copying them needs.
const OPERATORS_MAX: usize = 200;
/// Joins are planned again when an input has grown or shrunk by this factor. Fewer rows than `FEW_ROWS` are all alike.
const GROWTH_MAX: usize = 4;
const FEW_ROWS: usize = 1_000;

pub(crate) struct Template {
    /// Not cut yet.
    pub plan: Plan,
    /// Its `ChunkScan`s and `RowsScan`s.
    leaves: Vec<Plan>,
    widenings: Vec<WideningExec>,
    /// One for each `ApplyExec`.
    inners: Vec<Arc<Subquery>>,
    operators_count: usize,
    has_joins: bool,
    has_recursion: bool,
    has_subqueries: bool,
    has_locks: bool,
    /// If it shares subplans: for each parameter, the one that has taken its place because their values were equal.
    equals: Option<Vec<usize>>,
    /// The last used first.
    cuts: Mutex<Vec<Arc<Cut>>>,
    /// What its last runs have read, on whichever nodes.
    load: Arc<Load>,
    /// The same for the last steps of its recursions.
    steps_load: Arc<Load>,
}

/// A template's plan for chunks at certain places.
struct Cut {
    places: Places,
    /// `None` when each run needs a cut of its own.
    plan: Option<Plan>,
    /// The same in one stream.
    narrow: OnceLock<Plan>,
    /// So many answers in a row include one for each of its fragments.
    answers_count: usize,
    /// The numbers of the scans of each fragment. Like that count, they leave out the steps of recursions.
    scans: Vec<Vec<u32>>,
    /// The step of a recursion has a fragment.
    has_steps: bool,
    /// It collects the side of a join.
    collects: bool,
    /// It reads no table, and computes little for each row.
    is_light: bool,
}

/// Where chunks lie, as far as the cut of a plan depends on it.
#[derive(PartialEq)]
enum Places {
    /// All on one node.
    One(NodeName),
    /// By scan.
    Several(Vec<Homes>),
}

/// A plan to be run once.
pub(crate) struct Instance {
    pub plan: Plan,
    /// It is expected to read little, and has one stream.
    pub small: bool,
}

/// What the leaves of a template read in one run.
#[derive(Default)]
struct Inputs<'a> {
    tables: Tables,
    /// For each `RowsScan`, the operator that has its rows.
    rows: Vec<(&'a Plan, Plan)>,
    /// Of all these operators.
    rows_count: usize,
}

impl Template {
    /// `plan` was made of `GenericPlan::for_template`. `None` when a run could not get a copy of its own.
    pub fn new(
        plan: Plan,
        values: &[ScalarValue],
        purpose: Purpose,
        config: &Arc<ConfigOptions>,
    ) -> Result<Option<Template>> {
        let slot = |part: &Arc<dyn PhysicalExpr>| Ok(slot_for(part).map(|slot| Arc::new(slot.clone()) as _));
        let plan = plan.transform_up(|node| exec::parameter::replaced_in(node, &slot)).data()?;
        let plan = stages::before_cut(plan, purpose, config, shortcuts(config))?;
        let (mut leaves, mut count, mut has_joins, mut has_subqueries) = (Vec::new(), 0, false, false);
        let (mut widenings, mut inners, mut has_locks, mut has_recursion) = (Vec::new(), Vec::new(), false, false);
        let is_unfit = plan.exists(|node| {
            count += 1;
            widenings.extend(node.downcast_ref::<WideningExec>().cloned());
            has_joins |= Join::of(node).is_some();
            has_subqueries |= node.is::<ScalarSubqueryExec>();
            has_recursion |= node.is::<RecursiveQueryExec>();
            let generic = node.downcast_ref::<ApplyExec>().and_then(ApplyExec::generic);
            if let Some(generic) = generic {
                let uncut = Arc::clone(&generic.uncut);
                let Some(template) = Template::new(uncut, values, Purpose::OuterRow, config)? else { return Ok(true) };
                count += template.operators_count;
                inners.push(Arc::new(Subquery { generic: Arc::clone(generic), template }));
            }
            if node.is::<ChunkScan>() || node.is::<RowsScan>() {
                leaves.push(Arc::clone(node));
            }
            // The oids of its chunks are part of the encoded fragment, which would be kept for other chunks.
            if node
                .downcast_ref::<ChunkScan>()
                .is_some_and(|scan| scan.columns.iter().any(|it| it.id == proto::ColumnId::TABLE_OID))
            {
                return Ok(true);
            }
            let is_replaced = node.has(Property::TakesParameters);
            let locks = makes_call(node, |function| function.lock_wait().is_some());
            has_locks |= locks;
            let is_stuck = |part: &Arc<dyn PhysicalExpr>| {
                let is_in_join = part.is::<exec::parameter::Slot>() && Join::of(node).is_some();
                Ok(slot_for(part).is_some() || is_in_join || (part.is::<ScalarSubqueryExpr>() && !is_replaced))
            };
            let walk = node.apply_expressions(&mut |expr| {
                Ok(if expr.exists(is_stuck)? { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
            });
            let is_copied = node.has(Property::Copyable) || generic.is_some();
            Ok(walk? == TreeNodeRecursion::Stop || !is_copied || (locks && !is_replaced) || count > OPERATORS_MAX)
        })?;
        let equals = plan.exists(|node| Ok(node.is::<SpoolExec>()))?.then(|| first_equals(values));
        // Sharing depends on sizes as a join does.
        has_joins |= equals.is_some();
        let (cuts, load, steps_load) = Default::default();
        Ok((!is_unfit).then_some(Template {
            plan,
            leaves,
            widenings,
            inners,
            operators_count: count,
            has_joins,
            has_recursion,
            has_subqueries,
            has_locks,
            equals,
            cuts,
            load,
            steps_load,
        }))
    }

    /// The plan of one run, cut. `None` when it was planned for inputs of very different sizes, or for equal values.
    pub fn instance(&self, values: &[ScalarValue], scope: &Scope, options: Options<'_>) -> Result<Option<Instance>> {
        if self.equals.iter().flatten().zip(values).any(|(first, value)| values[*first] != *value) {
            proto::mark!("query: the copies of a shared subplan differ in this run");
            return Ok(None);
        }
        let Some(mut inputs) = self.inputs(values, scope, options)? else { return Ok(None) };
        if self.runs_other_plans() {
            scope.values.get_or_init(|| values.to_vec());
        }
        let (mut inners, mut are_inners_small) = (Vec::new(), true);
        for subquery in &self.inners {
            let Some(Instance { plan, small }) = subquery.instance(scope, options)? else { return Ok(None) };
            let own = subquery.generic.for_run(Arc::<Subquery>::clone(subquery), plan, scope.shortcuts());
            inners.push((Arc::clone(&subquery.generic), Arc::new(own)));
            are_inners_small &= small;
        }
        let is_narrowed = inputs.tables.values().any(|table| table.narrowing.is_some());
        // The cut must see the rows in memory to let the steps of a recursion keep them.
        let may_keep_rows = self.has_recursion && !inputs.rows.is_empty();
        let shares_cut = !is_narrowed && !may_keep_rows && self.equals.is_none();
        let cut = shares_cut.then(|| self.cut(&inputs, scope, options)).transpose()?;
        let small = cut
            .as_ref()
            .is_some_and(|cut| scope.shortcuts().takes(Shortcut::SmallQueries, self.is_small(cut, &inputs)));
        let cut = cut.filter(|cut| !cut.collects || (small && inputs.rows_count <= FEW_ROWS));
        let results = if self.has_subqueries { OwnResults::new(&self.plan) } else { OwnResults::default() };
        let tables = std::mem::take(&mut inputs.tables);
        let own = Arc::new(Bindings { values: values.to_vec(), tables, results, inners });
        let Some((Some(wide), cut)) = cut.as_ref().map(|cut| (&cut.plan, cut)) else {
            let plan = with_large_stack(|| {
                let leaf = &mut |leaf: &Plan| Ok(located(leaf, &own.tables)?.or_else(|| inputs.rows(leaf)));
                let plan = exec::parameter::instance(&self.plan, &*own, leaf)?;
                let plan = if self.has_locks { with_own_locks(plan, &options())? } else { plan };
                fragment(plan, scope, &options())
            });
            return Ok(Some(self.with_forecast(plan?, &inputs, scope)));
        };
        if small && cut.narrow.get().is_none() {
            // Whoever comes second made the same.
            cut.narrow.set(narrow(Arc::clone(wide))?).ok();
        }
        let plan = cut.narrow.get().filter(|_| small).unwrap_or(wide);
        let mut rerun = Rerun {
            bindings: &own,
            encoded: exec::parameter::encode(values)?,
            rows: &|leaf| inputs.rows(leaf),
            forecast: Forecast { load: Arc::clone(&self.load), is_small: small },
            collected: Vec::new(),
        };
        let plan = rerun.copy(plan)?;
        let plan = if self.has_locks { with_own_locks(plan, &options())? } else { plan };
        Ok(Some(Instance { plan, small: small && are_inners_small }))
    }

    fn runs_other_plans(&self) -> bool {
        !self.widenings.is_empty() || !self.inners.is_empty()
    }

    #[cfg(test)]
    pub fn cuts_count(&self) -> usize {
        self.cuts.lock().len()
    }

    fn is_small(&self, cut: &Cut, inputs: &Inputs) -> bool {
        let of_scan = |scan: &u32| most_on_a_node(&inputs.tables[scan].source.chunks);
        let chunks_count = cut.scans.iter().map(|scans| scans.iter().map(of_scan).sum::<usize>()).max().unwrap_or(0);
        let others_read_all =
            (self.leaves.is_empty() && self.runs_other_plans()) || (cut.has_steps && cut.scans.is_empty());
        let is_light = cut.is_light && inputs.rows_count <= if self.has_joins { 1 } else { FEW_ROWS };
        (others_read_all || is_light || self.load.are_small(cut.answers_count, chunks_count))
            && (!cut.has_steps || self.steps_load.is_small(0))
            && self.widenings.iter().all(WideningExec::is_small)
    }

    /// The whole answer, if the plan only lists constants.
    pub fn constant_row(&self, values: &[ScalarValue]) -> Option<RecordBatch> {
        let list = self.plan.downcast_ref::<ProjectionExec>().filter(|it| it.input().is::<PlaceholderRowExec>())?;
        let columns =
            list.expr().iter().map(|column| exec::parameter::constant(&column.expr, &values)?.to_array().ok());
        proto::batch_of(list.schema(), columns.collect::<Option<_>>()?, 1).ok()
    }

    /// Tells the fragments of a plan that was cut for this run what those of the last runs have read.
    fn with_forecast(&self, plan: Plan, inputs: &Inputs, scope: &Scope) -> Instance {
        let (remotes, _) = self.remotes(&plan);
        let parts = || remotes.iter().flat_map(|remote| &remote.fragment.parts);
        let chunks_count = parts().map(|part| part.chunks_count()).max().unwrap_or(0);
        let shuffles = remotes.iter().any(|remote| !remote.fragment.runtime.inputs.is_empty());
        let is_small = !shuffles
            && inputs.rows_count <= FEW_ROWS
            && self.equals.is_none()
            && self.load.are_small(parts().count(), chunks_count);
        let is_small = scope.shortcuts().takes(Shortcut::SmallQueries, is_small);
        let forecast = Forecast { load: Arc::clone(&self.load), is_small };
        remotes.iter().for_each(|remote| remote.set_forecast(&forecast));
        Instance { small: forecast.is_brief() && is_light(&plan), plan }
    }

    fn inputs(&self, values: &[ScalarValue], scope: &Scope, options: Options<'_>) -> Result<Option<Inputs<'_>>> {
        let catalogs = CatalogRows::of(&self.leaves, values, scope, options)?;
        let mut inputs = Inputs::default();
        for leaf in &self.leaves {
            let sizes = if let Some(scan) = leaf.downcast_ref::<ChunkScan>() {
                let planned = scan.source.as_ref().expect("the coordinator's scans know their chunks");
                if self.has_joins {
                    crate::scans::statistics::recall(&planned.relation, scope);
                }
                let table =
                    Located::of(&planned.relation, &scan.schema(), &planned.filters, planned.slices, values, scope)?;
                // It may have enough chunks for guesses now.
                if table.source.chunks_total / GROWTH_MAX > planned.chunks_total.max(GROWTH_MAX) {
                    return Ok(None);
                }
                if self.has_joins && planned.estimate.is_some() != table.source.estimate.is_some() {
                    return Ok(None);
                }
                let sizes = [planned.estimated_rows(), table.source.estimated_rows()];
                let has_same_size = planned.chunks_total > 1 && planned.chunks_total == table.source.chunks_total;
                inputs.tables.insert(scan.scan, table);
                // The cut numbers the inputs of shuffles after the scans.
                scope.note_scan(scan.scan);
                // Last points are about as many in any range of time.
                if scan.last_point.is_some() && has_same_size {
                    continue;
                }
                sizes
            } else {
                let scan = leaf.downcast_ref::<RowsScan>().expect("there are two kinds of leaves");
                let (rows, rows_count) = scan.read(catalogs.as_ref(), scope)?;
                inputs.rows.push((leaf, rows));
                inputs.rows_count += rows_count;
                [scan.rows_count, rows_count]
            };
            let [then, now] = sizes.map(|rows| rows.max(FEW_ROWS));
            if self.has_joins && then.max(now) / GROWTH_MAX >= then.min(now) {
                return Ok(None);
            }
        }
        Ok(Some(inputs))
    }

    fn cut(&self, inputs: &Inputs, scope: &Scope, options: Options<'_>) -> Result<Arc<Cut>> {
        let places = Places::of(inputs.tables.values().map(|table| &table.source.chunks));
        let mut cuts = self.cuts.lock();
        if let Some(found) = cuts.iter().position(|cut| cut.places == places) {
            cuts[..=found].rotate_right(1);
            return Ok(Arc::clone(&cuts[0]));
        }
        drop(cuts);
        let placed = || replace_up(Arc::clone(&self.plan), |node| located(node, &inputs.tables));
        let plan = with_large_stack(|| fragment(placed()?, scope, &options()))?;
        let ((remotes, of_steps), collects) =
            (self.remotes(&plan), plan.exists(|node| Ok(node.is::<CollectedExec>()))?);
        let is_light =
            is_light(&plan) && !plan.exists(|node| Ok(node.has(Property::Remote) || node.is::<DataSourceExec>()))?;
        let answers_count = match &remotes[..] {
            [_] => 1,
            several => several.iter().map(|remote| remote.fragment.parts.len()).sum(),
        };
        let parts = remotes.iter().filter_map(|remote| remote.fragment.parts.first());
        let scans = parts.map(|part| part.scans.iter().map(|chunks| chunks.scan).collect()).collect();
        let has_steps = !of_steps.is_empty();
        let is_kept = remotes.into_iter().chain(of_steps).all(Rerun::can_copy);
        let (plan, narrow) = (is_kept.then_some(plan), OnceLock::new());
        let cut = Arc::new(Cut { places, plan, narrow, answers_count, scans, has_steps, collects, is_light });
        let mut cuts = self.cuts.lock();
        cuts.insert(0, Arc::clone(&cut));
        cuts.truncate(CUTS_MAX);
        Ok(cut)
    }

    /// The fragments of a new cut that run once, and those in the steps of recursions. The latter are given their load.
    fn remotes<'a>(&self, plan: &'a Plan) -> (Vec<&'a RemoteExec>, Vec<&'a RemoteExec>) {
        let (mut open, mut once, mut of_steps) = (vec![(plan, false)], Vec::new(), Vec::new());
        while let Some((node, is_step)) = open.pop() {
            match node.downcast_ref::<RemoteExec>() {
                Some(remote) if is_step => {
                    // Each step begins with a reset, which asks the load.
                    remote.set_forecast(&Forecast { load: Arc::clone(&self.steps_load), is_small: false });
                    of_steps.push(remote);
                }
                remote => once.extend(remote),
            }
            let is_union = node.is::<RecursiveQueryExec>();
            let children = node.children().into_iter().enumerate();
            open.extend(children.map(|(at, child)| (child, is_step || (is_union && at > 0))));
        }
        (once, of_steps)
    }
}

impl Inputs<'_> {
    /// What replaces `leaf` if it is a scan of rows in memory.
    fn rows(&self, leaf: &Plan) -> Option<Plan> {
        self.rows.iter().find(|(scan, _)| Arc::ptr_eq(scan, leaf)).map(|(_, rows)| Arc::clone(rows))
    }
}

pub(super) fn locks_row(function: &ScalarUDF) -> bool {
    HostFunction::of(function).is_some_and(|own| own.lock_wait().is_some())
}

/// A call finds its session in the options that it was made with.
fn with_own_locks(plan: Plan, options: &ConfigOptions) -> Result<Plan> {
    let own = plan.transform_up(|node| {
        let schema = node.schema();
        exec::parameter::replaced_in(node, &|part| {
            let call = part.downcast_ref::<ScalarFunctionExpr>().filter(|call| locks_row(call.fun()));
            let Some(call) = call else { return Ok(None) };
            let (function, args, field) =
                (Arc::new(call.fun().clone()), call.args().to_vec(), call.return_field(&schema)?);
            Ok(Some(Arc::new(ScalarFunctionExpr::new(call.name(), function, args, field, Arc::new(options.clone())))))
        })
    });
    own.data()
}

impl Places {
    fn of<'a>(scans: impl Iterator<Item = &'a Vec<Arc<ChunkDef>>>) -> Places {
        let scans = scans.collect::<Vec<_>>();
        let mut nodes = scans.iter().flat_map(|chunks| chunks.iter()).map(|chunk| home(chunk));
        let first = nodes.next().filter(|_| scans.iter().all(|chunks| !chunks.is_empty()));
        match first {
            Some(first) if nodes.all(|node| node == first) => Places::One(first.clone()),
            _ => Places::Several(scans.iter().map(|chunks| homes(chunks)).collect()),
        }
    }
}

/// How many chunks lie on the node that has most of them.
fn most_on_a_node(chunks: &[Arc<ChunkDef>]) -> usize {
    let mut counts = BTreeMap::<_, usize>::new();
    chunks.iter().for_each(|chunk| *counts.entry(home(chunk)).or_default() += 1);
    counts.into_values().max().unwrap_or(0)
}
